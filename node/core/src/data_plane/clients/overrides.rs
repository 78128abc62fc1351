//! The values in this node's files that the shared settings override.
//!
//! An operator who edits such a value and restarts the node must learn that nothing has changed,
//! above all if it is a password.

use std::collections::BTreeSet;

use shoal_acl::{NodeLogin, User, UserFlags, Users};
use shoal_config::Config;
use shoal_config::options::Id;

use crate::data_plane::base::{Lines, LogLevel, Outbox, lines};

/// The maximum number of names in `INFO`, and of log lines for one document.
const SHOWN_MAX: usize = 32;

/// The options and users with which the node has started, and those that are not in force.
#[derive(Debug)]
pub(crate) struct Overrides {
    config: Config,
    users: Users,
    names: Vec<String>,
    /// The enabled users that the files lack, although they have other logins.
    unlisted: Vec<String>,
    /// Whether a user or a password of the files has never been in force.
    has_ignored_login: bool,
}

impl Overrides {
    pub(crate) fn new(config: &Config, users: &Users) -> Self {
        Self {
            config: config.clone(),
            users: users.clone(),
            names: Vec::new(),
            unlisted: Vec::new(),
            has_ignored_login: false,
        }
    }

    /// Records that the ACL file, which has just been read or written, has the users `own`.
    pub(crate) fn set_users(&mut self, own: Users, shared: &Users) {
        self.users = own;
        let logins = self.logins(shared);
        self.has_ignored_login &= !logins.is_empty();
        (self.names).retain(|name| !name.starts_with("user ") && name != "requirepass");
        self.names.extend(logins);
        self.unlisted = self.unlisted_users(shared);
    }

    /// Compares the files with the `shared` options of `config` and with `users`, and logs each new
    /// difference. `is_starting` is whether the node has yet to serve clients.
    pub(crate) fn update(
        &mut self,
        (shared, config): (&BTreeSet<Id>, &Config),
        users: &Users,
        is_starting: bool,
        outbox: &mut Outbox,
    ) {
        let mut names = self.logins(users);
        self.has_ignored_login = !names.is_empty() && (is_starting || self.has_ignored_login);
        let differs =
            |id: &&Id| !self.config.has_default(**id) && self.config.raw(**id) != config.raw(**id);
        let options = shared.iter().filter(differs);
        names.splice(..0, options.map(|id| id.definition().name.to_owned()));
        let known = BTreeSet::from_iter(&self.names);
        for name in names
            .iter()
            .filter(|it| !known.contains(it))
            .take(SHOWN_MAX)
        {
            let name = match name.strip_prefix("user ") {
                Some(user) => format!("user {}", outbox.redaction.text(user)),
                None => name.clone(),
            };
            let text =
                format!("The shared settings override '{name}' of this node's configuration");
            outbox.log(LogLevel::Warning, text);
        }
        self.names = names;
        self.unlisted = self.unlisted_users(users);
    }

    /// Returns nothing if the files have no login, because the users are then kept elsewhere.
    fn unlisted_users(&self, shared: &Users) -> Vec<String> {
        let has_logins = (self.users.iter())
            .any(|user| user.name() != b"default" || !user.passwords().is_empty());
        let unlisted = shared.iter().filter(|user| {
            has_logins
                && self.users.get(user.name()).is_none()
                && user.name() != NodeLogin::USER.as_bytes()
                && !user.flags().contains(UserFlags::OFF)
        });
        (unlisted.map(|user| user.name().escape_ascii().to_string())).collect()
    }

    /// Returns the names of the lines that define users other than the `shared` ones.
    fn logins(&self, shared: &Users) -> Vec<String> {
        let (own, policy) = (&self.users, shared.policy());
        let from_password = {
            let mut users = Users::new(own.policy());
            if let Some(password) = self.config.requirepass() {
                users.set_default_password(Some(&password));
            }
            users.default_user().describe(policy)
        };
        let name_of = |user: &User| {
            let (rules, other) = (user.describe(policy), shared.get(user.name()));
            if user.name() == b"default" && rules == from_password {
                let differs = other.is_none_or(|it| it.passwords() != user.passwords());
                return (differs && !user.passwords().is_empty()).then(|| "requirepass".to_owned());
            }
            let differs = other.is_none_or(|it| it.describe(policy) != rules);
            differs.then(|| format!("user {}", user.name().escape_ascii()))
        };
        own.iter().filter_map(|user| name_of(user)).collect()
    }

    /// Returns the fields for `INFO server`.
    pub(crate) fn lines(&self) -> Lines {
        let mut lines = Lines::new();
        if !self.names.is_empty() {
            lines.extend(lines! {
                "settings_overridden": list(&self.names),
                "settings_ignored_login": u8::from(self.has_ignored_login),
            });
        }
        if !self.unlisted.is_empty() {
            lines.extend(lines! { "settings_unlisted_users": list(&self.unlisted) });
        }
        lines
    }
}

fn list(names: &[String]) -> String {
    let mut shown = Vec::from_iter(names.iter().take(SHOWN_MAX).cloned());
    let omitted = names.len() - shown.len();
    shown.extend((omitted > 0).then(|| format!("and {omitted} more")));
    shown.join(", ")
}
