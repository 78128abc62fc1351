//! The loader for redis.conf. It applies the file line by line, expands `include` directives in
//! place, and stops at the first invalid line.
//!
//! The caller supplies file contents through the [`Host`] trait. The loader tracks nested includes
//! without recursion, so an include cycle is an error rather than a stack overflow.
//!
//! Unlike Redis, the loader accepts a trailing ` # comment` with a warning, and limits lines to 1
//! MiB.

use shoal_slots::ClusterAuth;

use crate::comment::ParsedLine;
use crate::config::Config;
use crate::error::{FatalError, NO_SENTINEL, lossy, truncate};
use crate::kind::Flags;
use crate::line::{split_args, trim};
use crate::managed_tls;
use crate::newer::translate;
use crate::options::{self, Definition, Id};
use crate::secrets::public_line;
use crate::text::read_text;
use crate::value::{Value, parse};

/// Maximum length of a configuration line, in bytes.
pub const LINE_LEN_MAX: usize = 1 << 20;
/// Limits on the nesting depth and on the total number of `include` directives. The depth limit
/// alone is not enough: if each file includes the next one twice, the total grows exponentially.
const INCLUDE_DEPTH_MAX: usize = 32;
const INCLUDES_MAX: usize = 1000;
/// The minimum and maximum of the `hz` option. As in Redis, other values are accepted and then
/// clamped to this range.
pub(crate) const HZ_BOUNDS: (i128, i128) = (1, 500);

/// Options of older Redis versions, which are accepted with one value and ignored.
const OBSOLETE: [&[u8]; 3] = [
    b"list-max-ziplist-entries",
    b"list-max-ziplist-value",
    b"lua-replicate-commands",
];

/// The environment that [`Config::load`] needs from its caller: file access, and optional checks of
/// command names and ACL rules.
pub trait Host {
    /// Returns the contents of an included file, or of all matching files if the path has
    /// wildcards.
    ///
    /// # Errors
    /// Returns the operating system's error message if a file cannot be read.
    fn read(&mut self, path: &[u8]) -> Result<Vec<u8>, String>;

    /// Changes the working directory and returns its absolute path. The change must be immediate,
    /// because later paths are relative to it.
    ///
    /// # Errors
    /// Returns the operating system's error message if the directory cannot be entered.
    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String>;

    /// Returns whether the command exists. Used to validate `rename-command`.
    fn knows_command(&self, _name: &[u8]) -> bool {
        true
    }

    /// Validates the arguments of a `user` line.
    ///
    /// # Errors
    /// Returns the index of the invalid argument and the reason.
    fn check_user(&self, _args: &[Vec<u8>]) -> Result<(), (usize, String)> {
        Ok(())
    }

    /// Called after each line of the file `path`, even an invalid one. `option` is the option that
    /// the line has set, if any.
    #[doc(hidden)]
    fn note_line(&mut self, _path: &[u8], _option: Option<Id>) {}
}

struct OpenFile {
    path: Vec<u8>,
    lines: std::vec::IntoIter<Vec<u8>>,
    line_number: usize,
}

impl OpenFile {
    fn new(path: &[u8], text: &[u8]) -> Result<Self, FatalError> {
        let text = read_text(text).map_err(|error| FatalError::CannotOpen {
            path: lossy(path),
            reason: error.to_string(),
        })?;
        let lines: Vec<Vec<u8>> = text
            .split(|byte| *byte == b'\n')
            .map(|line| trim(line).to_vec())
            .collect();
        Ok(Self {
            path: path.to_vec(),
            lines: lines.into_iter(),
            line_number: 0,
        })
    }
}

enum Step {
    Done,
    Include(Vec<u8>),
}

struct Loader<'a> {
    config: &'a mut Config,
    host: &'a mut dyn Host,
    warnings: Vec<String>,
    /// Whether a `save` line has been loaded. The first `save` line replaces the default snapshot
    /// conditions, and later lines add to them.
    save_seen: bool,
    /// Whether a line sets `cluster-databases`, even to its default.
    has_stated_count: bool,
    /// The options of [`managed_tls::IMPLIED`] that a line sets, even to their defaults.
    stated_for_tls: Vec<Id>,
    /// The option that the current line has set.
    stated: Option<Id>,
}

pub(crate) fn load(
    config: &mut Config,
    path: Option<&[u8]>,
    text: &[u8],
    host: &mut dyn Host,
) -> Result<Vec<String>, FatalError> {
    let had_managed_tls = managed_tls::applies_to(config);
    let mut loader = Loader {
        config,
        host,
        warnings: Vec::new(),
        save_seen: false,
        has_stated_count: false,
        stated_for_tls: Vec::new(),
        stated: None,
    };
    loader.run(OpenFile::new(path.unwrap_or_default(), text)?)?;
    if !had_managed_tls && managed_tls::applies_to(loader.config) {
        managed_tls::apply_defaults(loader.config, &loader.stated_for_tls);
    }
    loader.finish()?;
    Ok(loader.warnings)
}

impl Loader<'_> {
    fn run(&mut self, root: OpenFile) -> Result<(), FatalError> {
        let mut open = vec![root];
        let mut includes = 0;
        while let Some(file) = open.last_mut() {
            let Some(line) = file.lines.next() else {
                open.pop();
                continue;
            };
            file.line_number += 1;
            let line_number = file.line_number;
            let fatal = |reason: String| FatalError::AtLine {
                line: line_number,
                text: shown_line(&line),
                reason,
            };
            if !line.starts_with(b"#") && core::str::from_utf8(&line).is_err() {
                self.warnings.push(format!(
                    "Line {line_number} of the configuration file {} is not valid UTF-8, and is used as raw bytes. If clients \
                     must send this value, such as a password, save the file as UTF-8",
                    lossy(&file.path)
                ));
            }
            let step = self.line(&line);
            self.host.note_line(&file.path, self.stated.take());
            if let Step::Include(path) = step.map_err(fatal)? {
                includes += 1;
                if let Some(reason) = include_error(&path, &open, includes) {
                    return Err(fatal(reason));
                }
                let content = self.host.read(&path);
                let text = content.map_err(|reason| FatalError::CannotOpen {
                    path: lossy(&path),
                    reason,
                })?;
                open.push(OpenFile::new(&path, &text)?);
            }
        }
        Ok(())
    }

    fn line(&mut self, line: &[u8]) -> Result<Step, String> {
        if matches!(line.first(), None | Some(b'#')) {
            return Ok(Step::Done);
        }
        if line.len() > LINE_LEN_MAX {
            return Err(format!("line is longer than {LINE_LEN_MAX} bytes"));
        }
        let ParsedLine { tokens, comment } =
            ParsedLine::of(line).ok_or("Unbalanced quotes in configuration line")?;
        if comment.is_some() {
            self.warnings.push(format!(
                "Ignored the trailing comment in the configuration line '{}'. Redis would reject this line",
                truncate(&shown_line(line))
            ));
        }
        let Some((name, values)) = tokens.split_first() else {
            return Ok(Step::Done);
        };
        let Some((spec, _)) = options::find(name) else {
            return self.directive(&name.to_ascii_lowercase(), &tokens, values);
        };
        let result = match translate(spec, &values.join(&b' ')) {
            Some((value, warning)) => {
                self.warnings.push(warning);
                self.option(spec, &[value.into()])
            }
            None => self.option(spec, values),
        };
        match result {
            Err(reason) if spec.flags.contains(Flags::LENIENT) && !values.is_empty() => {
                let line = truncate(&shown_line(line)).into_owned();
                self.warnings.push(format!(
                    "Ignored the invalid configuration line '{line}': {reason}"
                ));
            }
            result => result?,
        }
        Ok(Step::Done)
    }

    fn option(&mut self, spec: &Definition, values: &[Vec<u8>]) -> Result<(), String> {
        if !spec.is_multi() && values.len() != 1 {
            return Err("wrong number of arguments".into());
        }
        let split_values = match values {
            [one] if spec.is_multi() && !one.is_empty() => {
                Some(split_args(one).unwrap_or_default())
            }
            _ => None,
        };
        let tokens: Vec<&[u8]> = split_values
            .as_deref()
            .unwrap_or(values)
            .iter()
            .map(Vec::as_slice)
            .collect();
        let replaces_old = spec.id != Id::SAVE || !self.save_seen;
        let mut value = parse(spec, &tokens, Some(self.config.raw(spec.id)), replaces_old)?;
        if let (Id::DIR, Some(path)) = (spec.id, tokens.first()) {
            value = Value::Text(Some(self.host.change_dir(path)?));
        }
        self.save_seen |= spec.id == Id::SAVE;
        self.has_stated_count |= spec.id == Id::CLUSTER_DATABASES;
        if managed_tls::IMPLIED.contains(&spec.id) && !self.stated_for_tls.contains(&spec.id) {
            self.stated_for_tls.push(spec.id);
        }
        self.config.put(spec.id, value);
        self.stated = Some(spec.id);
        Ok(())
    }

    /// Applies a configuration line that does not set an option, such as `include` or `user`.
    /// `tokens` is the whole line, and `values` is the line without the directive's name.
    fn directive(
        &mut self,
        name: &[u8],
        tokens: &[Vec<u8>],
        values: &[Vec<u8>],
    ) -> Result<Step, String> {
        match (name, values) {
            (name, [_]) if OBSOLETE.contains(&name) => {}
            (b"include", [path]) => return Ok(Step::Include(path.clone())),
            (b"rename-command", [from, to]) => self.rename_command(from, to)?,
            (b"user", [user, ..]) => self.user(user, tokens)?,
            (b"loadmodule", [path, ..]) => {
                return Err(format!(
                    "Shoal does not support modules and cannot load {}; remove this line. The shoal binary needs no module for JSON and Bloom filters. Can't load module: server aborting",
                    lossy(path)
                ));
            }
            (b"sentinel", []) => {}
            (b"sentinel", _) => return Err(NO_SENTINEL.into()),
            (name, []) if name.contains(&b'.') => {
                return Err("Module config specified without value".into());
            }
            (name, _) if name.contains(&b'.') => {
                return Err(
                    "Module Configuration detected without loadmodule directive: aborting".into(),
                );
            }
            _ => return Err("Bad directive or wrong number of arguments".into()),
        }
        Ok(Step::Done)
    }

    fn rename_command(&mut self, from: &[u8], to: &[u8]) -> Result<(), String> {
        let renames = &self.config.directives().renamed_commands;
        let renamed_away = |name: &[u8]| {
            renames
                .iter()
                .any(|(from, _)| from.eq_ignore_ascii_case(name))
        };
        let renamed_to = |name: &[u8]| renames.iter().any(|(_, to)| to.eq_ignore_ascii_case(name));
        let exists = |name: &[u8]| {
            (self.host.knows_command(name) && !renamed_away(name)) || renamed_to(name)
        };
        if !exists(from) {
            return Err("No such command in rename-command".into());
        }
        if !to.is_empty()
            && !to.eq_ignore_ascii_case(from)
            && self.is_command_name_taken(to, renamed_away(to), renamed_to(to))
        {
            return Err("Target command name already exists".into());
        }
        self.config
            .directives_mut()
            .renamed_commands
            .push((from.to_vec(), to.to_vec()));
        Ok(())
    }

    /// Returns whether `name` already names a command, so that `rename-command` cannot use it as a
    /// new name.
    ///
    /// The default implementation of [`Host::knows_command`] returns `true` for every name, which
    /// would make every name look taken. Its result is therefore ignored if it also returns `true`
    /// for an impossible name.
    fn is_command_name_taken(&self, name: &[u8], renamed_away: bool, renamed_to: bool) -> bool {
        let host_checks_names = !self.host.knows_command(b"no such command");
        renamed_to || (host_checks_names && self.host.knows_command(name) && !renamed_away)
    }

    fn user(&mut self, name: &[u8], tokens: &[Vec<u8>]) -> Result<(), String> {
        // The message omits the rule, because that may be a password.
        let declared = |reason: &str| Err(format!("Error in user declaration: {reason}"));
        let users = &self.config.directives().users;
        if users
            .iter()
            .any(|user| user.first().is_some_and(|known| known == name))
        {
            return declared(
                "Duplicate user found. A user can only be defined once in config files",
            );
        }
        if let Err((index, reason)) = self.host.check_user(tokens) {
            return declared(&format!("argument {index}: {reason}"));
        }
        let rules = tokens.iter().skip(1).cloned().collect();
        self.config.directives_mut().users.push(rules);
        Ok(())
    }

    /// Runs the checks and adjustments that need the complete configuration.
    fn finish(&mut self) -> Result<(), FatalError> {
        let cluster = self.config.cluster_enabled();
        if cluster && self.config.replicaof().is_some() {
            return Err(FatalError::Whole {
                reason: "replicaof directive not allowed in cluster mode".into(),
            });
        }
        let needs_secret = self.config.cluster_auth() != ClusterAuth::Off;
        if cluster && needs_secret && self.config.read(options::CLUSTER_AUTH_SECRET).is_none() {
            return Err(FatalError::Whole {
                reason: "cluster-auth is enabled, but cluster-auth-secret is not set".into(),
            });
        }
        if !cluster && self.config.sync_options().mode.is_on() {
            return Err(FatalError::Whole {
                reason: "sync-replication needs cluster-enabled yes".into(),
            });
        }
        if !cluster && self.config.read(options::PROXY_PORT) != 0 {
            return Err(FatalError::Whole {
                reason: "proxy-port needs cluster-enabled yes".into(),
            });
        }
        let databases = self.config.read(options::DATABASES);
        if self.config.sentinel_port() != 0 {
            if !cluster {
                return Err(FatalError::Whole {
                    reason: "sentinel-port needs cluster-enabled yes".into(),
                });
            }
            // An ACL file replaces the `default` user, which would silently lose its password.
            if self.config.read(options::SENTINEL_ACLFILE).is_some()
                && self.config.read(options::SENTINEL_REQUIREPASS).is_some()
            {
                return Err(FatalError::Whole {
                    reason:
                        "sentinel-requirepass cannot be combined with sentinel-aclfile. Set the \
                             password of the default user in that file"
                            .into(),
                });
            }
            // Empty databases would take most of an arbiter's memory.
            let is_arbiter = self.config.read(options::CLUSTER_ARBITER);
            let count = if is_arbiter { 1 } else { databases.into() };
            self.config.put(Id::CLUSTER_DATABASES, Value::Number(count));
        }
        let has_stated_count =
            self.has_stated_count || !self.config.has_default(Id::CLUSTER_DATABASES);
        let ignores_databases = cluster && self.config.sentinel_port() == 0;
        // This does not depend on `cluster-managed`, because the keys outlive self-management.
        if ignores_databases
            && !has_stated_count
            && self.config.read(options::CLUSTER_START_UNSHARDED)
        {
            let count = Value::Number(Config::UNSHARDED_START_DATABASES.into());
            self.config.put(Id::CLUSTER_DATABASES, count);
        }
        let unsharded = self.config.read(options::CLUSTER_UNSHARDED_DATABASES);
        if let Some(last) = unsharded.iter().last()
            && last >= self.config.read(options::CLUSTER_DATABASES) as usize
            && !self.config.read(options::CLUSTER_ARBITER)
        {
            if !cluster {
                let reason = "cluster-unsharded-databases needs cluster-enabled yes".into();
                return Err(FatalError::Whole { reason });
            }
            // CONFIG REWRITE writes such a file on a node that has too few databases.
            if has_stated_count {
                self.warnings.push(format!(
                    "WARNING: Raising cluster-databases to {} because of cluster-unsharded-databases",
                    last + 1
                ));
            }
            let count = Value::Number(last as i128 + 1);
            self.config.put(Id::CLUSTER_DATABASES, count);
        }
        if ignores_databases {
            let count = self.config.databases();
            // Redis also warns when cluster mode overrides the default of 16. The value 1 is the
            // one that CONFIG REWRITE has left in older files.
            if databases != count && databases > 1 && !self.config.has_default(Id::DATABASES) {
                self.warnings.push(format!(
                    "WARNING: Changing databases number from {databases} to {count} since we are in cluster mode"
                ));
            }
            // Some clients refuse to select a database beyond the reply to `CONFIG GET databases`.
            self.config.put(Id::DATABASES, Value::Number(count.into()));
        }
        let hz = i128::from(self.config.hz()).clamp(HZ_BOUNDS.0, HZ_BOUNDS.1);
        self.config.put(Id::HZ, Value::Number(hz));
        let specs = options::all().iter();
        let ignored = specs.filter_map(|spec| self.config.warning_if_ignored(spec));
        self.warnings.extend(ignored);
        Ok(())
    }
}

/// Returns an error message if the file `path` cannot be included: it would form a cycle, be nested
/// too deeply, or exceed the limit on the number of included files.
fn include_error(path: &[u8], open: &[OpenFile], includes: usize) -> Option<String> {
    if open.iter().any(|file| file.path == path) {
        let path = lossy(path);
        return Some(format!(
            "include directives form a cycle: {path} includes itself, directly or indirectly"
        ));
    }
    if open.len() >= INCLUDE_DEPTH_MAX {
        return Some(format!(
            "include directives are nested more than {INCLUDE_DEPTH_MAX} deep"
        ));
    }
    (includes > INCLUDES_MAX).then(|| format!("more than {INCLUDES_MAX} files are included"))
}

/// Converts a line to text for a message, without secrets and truncated to `LINE_LEN_MAX` bytes.
fn shown_line(line: &[u8]) -> String {
    public_line(line.get(..line.len().min(LINE_LEN_MAX)).unwrap_or_default())
}
