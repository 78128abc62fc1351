//! What was denied, in the words of the reference server: these differ from place to place and from version to version.

use shoal_commands::Command;

use crate::parse::lossy;
use crate::user::{Policy, User};

/// Why something was denied.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Reason {
    /// A database.
    Database,
    /// The command.
    Command,
    /// A key.
    Key,
    /// The password.
    Auth,
    /// A channel.
    Channel,
}

impl Reason {
    /// As `ACL LOG` shows it.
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

/// What was denied of a request. Of several reasons the one that counts most, so that they can be compared.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct Denied {
    /// Why.
    pub reason: Reason,
    /// The argument that it is about; 0 for the command itself, and for the database that the client has selected.
    pub index: usize,
}

impl Denied {
    /// The answer to a client, its code included.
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

    /// What a command of a transaction is answered that was allowed when it was queued.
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

    /// What a script gets instead of an answer.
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

    /// What `ACL DRYRUN` answers; `object` is the argument that it is about.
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

    /// As 7.2 puts it, with the object's name if that may be said.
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
