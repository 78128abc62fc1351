//! A configuration file, read as a node reads it, together with the options that it mentions.

pub(super) mod ports;
mod previous;

use std::collections::{BTreeMap, BTreeSet};

use shoal_config::options::{self, Id};
use shoal_config::{Config, FatalError, Host, read_text, split_args};
use shoal_settings::managed_options::{UNEXPANDED, check_options, unexpanded_secrets};
use shoal_settings::shoal_acl::{Catalog, PasswordHash, Policy};

use super::editor::Editor;
use super::omitted;
use super::users::DEFAULT;
use crate::error::{Error, refuse};
use crate::io::printable;
use previous::Mentions;

/// The lines that every member of a managed cluster has, and that a part of a file may omit.
const MANAGED: &[u8] = b"cluster-enabled yes\ncluster-managed yes\ncluster-auth require\n\
    cluster-name unknown\ncluster-auth-secret unknown\n";
/// The lines that set no option.
const DIRECTIVES: [&str; 5] = [
    "include",
    "user",
    "rename-command",
    "loadmodule",
    "sentinel",
];
/// The normalized edit similarity from which a word counts as a misspelling of an option.
#[cfg(feature = "suggestions")]
const SIMILARITY_MIN: f64 = 0.7;

/// A valid configuration file. `Debug` shows no secret.
#[derive(Clone)]
pub struct ConfigFile {
    pub(super) config: Config,
    /// The options that the file mentions, even with their default values. A complete file also
    /// states those in `omitted`.
    pub(super) stated: BTreeSet<Id>,
    /// The options that have their default because a complete file omits them.
    pub(super) omitted: BTreeSet<Id>,
    pub(super) is_complete: bool,
    /// The reasons why the file's password or users cannot be put into effect.
    pub(super) unverified_logins: Vec<String>,
    /// The rules of each user of the file, or of its `aclfile`.
    pub(super) users: BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    /// The users of the file that this one [replaces](Self::replacing).
    previous_users: BTreeSet<Vec<u8>>,
    pub(super) catalog: Catalog,
    warnings: Vec<String>,
}

impl ConfigFile {
    /// Parses a file that describes the whole cluster. An option that it omits has its default, and
    /// a user that it omits must not exist. `path` names `text` in errors, `host` reads the files
    /// that it refers to, and `catalog` has the commands that ACL rules may name.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] with the file, the line and the reason if a node could not start
    /// with the file, if the file lacks the cluster's identity, if its `aclfile` cannot be read, or
    /// if its users override its `requirepass`. The text has no secret.
    pub fn parse(
        path: &[u8],
        text: &[u8],
        host: &mut dyn Host,
        catalog: Catalog,
    ) -> Result<Self, Error> {
        Self::parse_part(path, text, host, catalog)?.into_complete()
    }

    /// Like [`Self::parse`], but `text` has only the lines to change. The options and users that it
    /// omits are left alone.
    ///
    /// # Errors
    /// Returns [`Error::Refused`] if a line is invalid.
    pub fn parse_part(
        path: &[u8],
        text: &[u8],
        host: &mut dyn Host,
        catalog: Catalog,
    ) -> Result<Self, Error> {
        let mut config = Config::new();
        let loaded = config.load(None, MANAGED, host);
        loaded.expect("the lines of a managed node are valid");
        Self::load(config, path, text, host, catalog)
    }

    /// Declares that a [part](Self::parse_part) replaces the file `previous`. The options that only
    /// `previous` has then return to their defaults, and the users that only it has are deleted.
    /// The invalid lines of `previous` are ignored, so that a mistake in it can be corrected.
    #[must_use]
    pub fn replacing(mut self, previous: &[u8], host: &mut dyn Host) -> Self {
        let previous = Mentions::of(previous, host);
        let options = omitted::options_with_defaults().filter(|id| {
            previous.options.contains(id)
                && !omitted::LAYOUT.contains(id)
                && !id.definition().is_sensitive()
        });
        self.stated.extend(options);
        self.previous_users = previous.users;
        self
    }

    /// Returns whether the user `name` must lose its rules, because the file no longer has it.
    pub(super) fn revokes(&self, name: &[u8]) -> bool {
        !self.users.contains_key(name) && (self.is_complete || self.previous_users.contains(name))
    }

    /// Returns whether the file says anything about users or passwords.
    pub(super) fn has_logins(&self) -> bool {
        !self.users.is_empty()
            || !self.previous_users.is_empty()
            || self.stated.contains(&Id::REQUIREPASS)
    }

    fn into_complete(mut self) -> Result<Self, Error> {
        if let Some(id) = (omitted::REQUIRED.iter()).find(|id| !self.stated.contains(id)) {
            refuse!(
                "The file is not complete, because it lacks {}. Include the file with which the \
                 nodes start, or add --partial to change only these lines",
                id.definition().name
            );
        }
        if !self.unverified_logins.is_empty() {
            return Err(Error::Refused(self.unverified_logins.join("\n")));
        }
        ports::check(|id| self.config.display(id)).map_err(Error::Refused)?;
        // The follower gives a standby the layout of its source.
        let is_standby = self.config.read(options::STANDBY);
        let ids = omitted::options_with_defaults()
            .filter(|id| !(self.stated.contains(id) || is_standby && omitted::LAYOUT.contains(id)));
        self.omitted.extend(ids);
        self.stated.extend(&self.omitted);
        let omits_shards = self.omitted.contains(&Id::CLUSTER_AUTOPILOT_SHARDS);
        if !is_standby {
            omitted::add_initial_layout(&mut self.config, omits_shards);
        }
        self.is_complete = true;
        Ok(self)
    }

    /// Returns the remarks that a node would log about the file.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// Returns the reasons why the password or the users of a [part](Self::parse_part) cannot be put
    /// into effect.
    #[must_use]
    pub fn unverified_logins(&self) -> &[String] {
        &self.unverified_logins
    }

    /// Returns the file's value of the option `name`, if it mentions that option.
    #[must_use]
    pub fn value(&self, name: &str) -> Option<Vec<u8>> {
        let id = options::find(name.as_bytes())?.0.id;
        self.stated_value(id).filter(|_| self.has_line(id))
    }

    /// Returns whether the file has a line for the option `id`.
    pub(super) fn has_line(&self, id: Id) -> bool {
        self.stated.contains(&id) && !self.omitted.contains(&id)
    }

    /// Returns the value of an option as `CONFIG GET` formats it, if the file states it.
    pub(super) fn stated_value(&self, id: Id) -> Option<Vec<u8>> {
        self.stated.contains(&id).then(|| self.config.display(id))
    }

    fn load(
        mut config: Config,
        path: &[u8],
        text: &[u8],
        host: &mut dyn Host,
        catalog: Catalog,
    ) -> Result<Self, Error> {
        let mut recorder = Recorder {
            host,
            editor: Editor::new(Policy::default(), catalog.clone()),
            path: path.to_vec(),
            stated: BTreeSet::new(),
        };
        let loaded = config.load(Some(path), text, &mut recorder);
        let warnings = loaded.map_err(|error| explain(error, path, &recorder.path))?;
        let shown = printable(path);
        check_options(&config).map_err(|reason| Error::Refused(format!("{shown}: {reason}")))?;
        if !unexpanded_secrets(&config).is_empty() {
            refuse!("{shown}: {UNEXPANDED}");
        }
        let mut lines = config.directives().users.clone();
        let mut unverified_logins = Vec::new();
        if let Some(acl_path) = config.read_bytes(options::ACLFILE) {
            if !lines.is_empty() {
                refuse!("{shown}: aclfile cannot be combined with user lines");
            }
            // A node ignores the option in this case.
            recorder.stated.remove(&Id::REQUIREPASS);
            match recorder.host.read(acl_path) {
                Ok(text) => lines = parse_acl_file(acl_path, &text, &recorder.editor)?,
                Err(reason) => unverified_logins.push(format!(
                    "The users of {} cannot be compared: {reason}. Run the command where that file \
                     can be read",
                    printable(acl_path)
                )),
            }
        }
        let users = lines.into_iter().map(|mut rules| (rules.remove(0), rules));
        let users = BTreeMap::from_iter(users);
        // With open channels, a rule can be invalid although its line was valid when it was read.
        if config.read(options::ACL_PUBSUB_DEFAULT) == "allchannels" {
            let policy = Policy {
                open_channels: true,
                ..Policy::default()
            };
            let editor = Editor::new(policy, catalog.clone());
            for (name, rules) in &users {
                if let Err(reason) = editor.user(name, rules) {
                    refuse!("{shown}: user {}: {reason}", printable(name));
                }
            }
        }
        unverified_logins.extend(overridden_password(&config, &users, &recorder.editor));
        Ok(Self {
            stated: recorder.stated,
            omitted: BTreeSet::new(),
            is_complete: false,
            unverified_logins,
            users,
            previous_users: BTreeSet::new(),
            warnings: warnings.iter().map(|it| printable(it.as_bytes())).collect(),
            config,
            catalog,
        })
    }
}

impl core::fmt::Debug for ConfigFile {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("ConfigFile")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}

/// Passes the loader's requests to the caller's host, and notes what the lines set.
struct Recorder<'a> {
    host: &'a mut dyn Host,
    editor: Editor,
    /// The file that has the last line.
    path: Vec<u8>,
    stated: BTreeSet<Id>,
}

impl Host for Recorder<'_> {
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.host.read(path)
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        self.host.change_dir(path)
    }

    fn knows_command(&self, name: &[u8]) -> bool {
        self.host.knows_command(name)
    }

    fn check_user(&self, args: &[Vec<u8>]) -> Result<(), (usize, String)> {
        // The loader quotes the argument at the index, so it must be the name and not a password.
        let user = self.editor.user(&args[1], &args[2..]);
        user.map(drop).map_err(|reason| (1, reason))
    }

    fn note_line(&mut self, path: &[u8], option: Option<Id>) {
        path.clone_into(&mut self.path);
        self.stated.extend(option);
    }
}

/// Describes a `requirepass` that the user `default` will not have.
fn overridden_password(
    config: &Config,
    users: &BTreeMap<Vec<u8>, Vec<Vec<u8>>>,
    editor: &Editor,
) -> Option<String> {
    let hash = PasswordHash::of(&config.requirepass()?);
    let user = (users.get(DEFAULT)).and_then(|rules| editor.user(DEFAULT, rules).ok());
    let source = match (config.read_bytes(options::ACLFILE), user) {
        // `CONFIG REWRITE` writes both lines.
        (_, Some(user)) if user.passwords().contains(&hash) => return None,
        (Some(_), _) => "the aclfile",
        (None, Some(_)) => "the line 'user default'",
        (None, None) => return None,
    };
    Some(format!(
        "requirepass has no effect, because {source} overrides it. Put the password there, or \
         remove one of the two"
    ))
}

/// Returns the name and the rules of each user.
fn parse_acl_file(path: &[u8], text: &[u8], editor: &Editor) -> Result<Vec<Vec<Vec<u8>>>, Error> {
    let path = printable(path);
    let text = read_text(text).map_err(|error| Error::Refused(format!("{path}: {error}")))?;
    let (mut users, mut names) = (Vec::new(), BTreeSet::new());
    for (line, number) in text.split(|byte| *byte == b'\n').zip(1..) {
        let words = line.trim_ascii().split(|byte| *byte == b' ');
        let words = Vec::from_iter(words.filter(|it| !it.is_empty()).map(<[u8]>::to_vec));
        let checked = match &words[..] {
            [] => continue,
            [first, ..] if first.starts_with(b"#") => continue,
            [first, name, rules @ ..] if first == b"user" => match names.insert(name.clone()) {
                true => editor.user(name, rules).map(drop),
                false => Err("this user is defined twice".into()),
            },
            _ => Err("a line must begin with 'user' and a name".into()),
        };
        checked.map_err(|reason| Error::Refused(format!("{path}:{number}: {reason}")))?;
        users.push(words[1..].to_vec());
    }
    Ok(users)
}

/// Describes an error without the values of its line, any of which may be a secret.
fn explain(error: FatalError, root: &[u8], current: &[u8]) -> Error {
    Error::Refused(match error {
        FatalError::AtLine { line, text, reason } => {
            let first = text.split_whitespace().next().unwrap_or_default();
            let first = split_args(first.as_bytes()).and_then(|it| it.into_iter().next());
            let name = printable(&first.unwrap_or_default()).to_ascii_lowercase();
            let is_known = options::find(name.as_bytes()).is_some() || DIRECTIVES.contains(&&*name);
            let reason = match (is_known, suggestion(&name)) {
                (true, _) => format!("{name}: {}", printable(reason.as_bytes())),
                (_, Some(other)) => format!("'{name}' is not an option. Did you mean '{other}'?"),
                (_, None) => "the line does not begin with an option".into(),
            };
            format!("{}:{line}: {reason}", printable(current))
        }
        FatalError::Whole { reason } => format!("{}: {reason}", printable(root)),
        FatalError::CannotOpen { path, reason } => {
            format!("Cannot read {}: {reason}", printable(path.as_bytes()))
        }
    })
}

#[cfg(not(feature = "suggestions"))]
const fn suggestion(_: &str) -> Option<&'static str> {
    None
}

#[cfg(feature = "suggestions")]
fn suggestion(word: &str) -> Option<&'static str> {
    let names = options::all().iter().flat_map(|it| [it.name, it.alias]);
    let rated = (names.chain(DIRECTIVES).filter(|it| !it.is_empty()))
        // A longer word may be an option that is joined to its value, as in `requirepass=secret`.
        .filter(|name| word.len() <= name.len() + 1)
        .map(|name| (strsim::normalized_damerau_levenshtein(word, name), name));
    let best = rated.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 >= SIMILARITY_MIN).then_some(best.1)
}
