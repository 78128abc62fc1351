//! Permission errors, with the same messages as in Redis. The wording depends on the context (a
//! plain command, a transaction, a script or `ACL DRYRUN`) and on the Redis version (7.0 or 7.2).

use shoal_commands::Command;

use crate::parse::lossy;
use crate::user::{Policy, User};

/// The cause of a denial.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Reason {
    /// The user may not access a database.
    Database,
    /// The user may not run the command.
    Command,
    /// The user may not access a key.
    Key,
    /// Authentication failed.
    Auth,
    /// The user may not access a Pub/Sub channel.
    Channel,
}

impl Reason {
    /// Returns the name used in `ACL LOG`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Database => "database",
            Self::Command => "command",
            Self::Key => "key",
            Self::Auth => "auth",
            Self::Channel => "channel",
        }
    }
}

/// The reason for which a request was denied, and the argument at fault.
///
/// If several of a user's selectors deny a request, the maximum of their denials is reported.
/// Denials are ordered by `reason`, and then by `index`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Denied {
    /// The cause of the denial.
    pub reason: Reason,
    /// The index of the denied argument in the request. It is 0 if the command itself or the
    /// client's selected database was denied.
    pub index: usize,
}

impl Denied {
    /// Returns the error reply for the client, including the `NOPERM` prefix.
    #[must_use]
    pub fn reply(&self, user: &User, spec: &Command<impl Sized>, policy: Policy) -> String {
        if !policy.as_7_0 || self.reason == Reason::Database {
            return format!("NOPERM {}", self.text(user, spec, None));
        }
        match self.reason {
            Reason::Key => {
                "NOPERM this user has no permissions to access one of the keys used as arguments".to_owned()
            }
            Reason::Channel => {
                "NOPERM this user has no permissions to access one of the channels used as arguments".to_owned()
            }
            Reason::Database | Reason::Command | Reason::Auth => {
                format!("NOPERM this user has no permissions to run the '{}' command", spec.name)
            }
        }
    }

    /// Returns the error reply for a command that was allowed when queued but is denied at `EXEC`.
    #[must_use]
    pub const fn reply_in_transaction(&self) -> &'static str {
        match self.reason {
            Reason::Database => {
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                 This command is no longer allowed for the following reason: no permission"
            }
            Reason::Command | Reason::Auth => {
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                 This command is no longer allowed for the following reason: \
                 no permission to execute the command or subcommand"
            }
            Reason::Key => {
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                 This command is no longer allowed for the following reason: \
                 no permission to touch the specified keys"
            }
            Reason::Channel => {
                "NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. \
                 This command is no longer allowed for the following reason: \
                 no permission to access one of the channels used as arguments"
            }
        }
    }

    /// Returns the error message for a command called from a script.
    #[must_use]
    pub fn text_in_script(
        &self,
        user: &User,
        spec: &Command<impl Sized>,
        policy: Policy,
    ) -> String {
        if !policy.as_7_0 || self.reason == Reason::Database {
            return format!("ACL failure in script: {}", self.text(user, spec, None));
        }
        let why = match self.reason {
            Reason::Database | Reason::Command | Reason::Auth => {
                "can't run this command or subcommand"
            }
            Reason::Key => {
                "can't access at least one of the keys mentioned in the command arguments"
            }
            Reason::Channel => "can't publish to the channel mentioned in the command",
        };
        format!("The user executing the script {why}")
    }

    /// Returns the reply to `ACL DRYRUN`. `object` is the denied argument.
    #[must_use]
    pub fn text_of_dry_run(
        &self,
        user: &User,
        spec: &Command<impl Sized>,
        object: &[u8],
        policy: Policy,
    ) -> String {
        let text = self.text(user, spec, Some(object));
        let name = format!("User {} ", lossy(user.name()));
        match text.strip_prefix(&name) {
            Some(rest) if policy.as_7_0 => format!("This user {rest}"),
            _ => text,
        }
    }

    /// Formats the denial as Redis 7.2 does. `object` is the denied key, channel or database; if it
    /// is `None`, the message does not name it.
    fn text(&self, user: &User, spec: &Command<impl Sized>, object: Option<&[u8]>) -> String {
        let name = lossy(user.name());
        let kind = match self.reason {
            Reason::Database => {
                return match object {
                    Some(object) => {
                        let object = lossy(object);
                        format!("User {name} has no permissions to access database {object}")
                    }
                    None => "No permissions to access database".to_owned(),
                };
            }
            Reason::Command | Reason::Auth => {
                return format!(
                    "User {name} has no permissions to run the '{}' command",
                    spec.name
                );
            }
            Reason::Key => "key",
            Reason::Channel => "channel",
        };
        match object {
            Some(object) => {
                format!(
                    "User {name} has no permissions to access the '{}' {kind}",
                    lossy(object)
                )
            }
            None => format!("No permissions to access a {kind}"),
        }
    }
}
