//! Commands of our primary, or of the append-only log, that cannot be applied, and what that says about our data.

use core::fmt;

use shoal_config::{Config, options};
use shoal_keyspace::command::CommandSpec;

use crate::data_plane::execution::MAY_WRITE;

/// Why a command was not applied.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Unapplied {
    /// What a client would be answered, with its code.
    text: String,
    cause: Cause,
}

/// What an error means.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Cause {
    /// It is not known here what the command says.
    Unknown,
    /// It does not fit our data, as it did where it was executed first.
    Data,
    /// The same error may have been met where it was executed first: scripts are repeated whatever became of them.
    Repeated,
    /// It is about something else than data.
    Beside,
}

impl Unapplied {
    /// There is no such command, or it is not spelled as it has to be here.
    pub(crate) fn unknown(error: impl ToString) -> Self {
        Self {
            text: error.to_string(),
            cause: Cause::Unknown,
        }
    }

    /// A command that is for clients only.
    pub(crate) fn for_clients(spec: &CommandSpec) -> Self {
        let cause = match spec.flags.intersects(MAY_WRITE) {
            true => Cause::Unknown,
            false => Cause::Beside,
        };
        Self {
            text: format!("ERR command '{}' cannot be applied", spec.name),
            cause,
        }
    }

    /// What a handler answered.
    pub(crate) fn answered(text: String) -> Self {
        let unknown = [
            "ERR syntax error",
            "ERR unknown ",
            "ERR wrong number of arguments",
        ];
        let cause = match unknown.iter().any(|begin| text.starts_with(begin)) {
            true => Cause::Unknown,
            false => Cause::Data,
        };
        Self { text, cause }
    }

    /// What a script answered. Only that there is no such script is not what others met before.
    pub(crate) fn of_script(text: String) -> Self {
        let cause = match text.starts_with("NOSCRIPT ") {
            true => Cause::Unknown,
            false => Cause::Repeated,
        };
        Self { text, cause }
    }

    /// Whether our data is something else now than that of the server that executed the command first.
    pub(crate) const fn spoils_data(&self) -> bool {
        matches!(self.cause, Cause::Unknown | Cause::Data)
    }

    /// The same for a replica, whose data may have been changed here as well.
    fn spoils_copy(&self, is_changed_here: bool) -> bool {
        match self.cause {
            Cause::Unknown => true,
            Cause::Data => !is_changed_here,
            Cause::Repeated | Cause::Beside => false,
        }
    }
}

impl fmt::Display for Unapplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// `propagation-error-behavior`: what follows when a command was not applied.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OnError {
    /// Nothing but a line in the log.
    Ignore,
    /// The process ends, on replicas and when the log is loaded.
    Panic,
    /// The process ends, on replicas.
    PanicOnReplicas,
    /// A replica copies everything anew.
    Resync,
}

/// What to do about a command of our primary that was not applied.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Consequence {
    GoOn,
    Panic,
    Resync,
}

impl OnError {
    pub(crate) fn of(config: &Config) -> Self {
        match config.read(options::PROPAGATION_ERROR_BEHAVIOR) {
            "ignore" => Self::Ignore,
            "panic" => Self::Panic,
            "panic-on-replicas" => Self::PanicOnReplicas,
            _ => Self::Resync,
        }
    }

    /// `is_changed_here`: clients write to this replica, or it evicts keys by itself.
    pub(crate) fn on_replica(self, error: &Unapplied, is_changed_here: bool) -> Consequence {
        match self {
            Self::Ignore => Consequence::GoOn,
            _ if !error.spoils_copy(is_changed_here) => Consequence::GoOn,
            Self::Panic | Self::PanicOnReplicas => Consequence::Panic,
            Self::Resync => Consequence::Resync,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_an_error_says_about_a_copy() {
        let cases = [
            (
                Unapplied::unknown("ERR unknown command 'hsetex'"),
                true,
                true,
            ),
            (Unapplied::answered("ERR syntax error".into()), true, true),
            (
                Unapplied::answered("WRONGTYPE Operation".into()),
                true,
                false,
            ),
            (
                Unapplied::of_script("NOSCRIPT No matching".into()),
                true,
                true,
            ),
            (
                Unapplied::of_script("ERR user_script:1".into()),
                false,
                false,
            ),
        ];
        for (error, copy, changed_copy) in cases {
            for (is_changed_here, spoilt) in [(false, copy), (true, changed_copy)] {
                let consequence = |on: OnError| on.on_replica(&error, is_changed_here);
                let expected = |so| if spoilt { so } else { Consequence::GoOn };
                assert_eq!(consequence(OnError::Resync), expected(Consequence::Resync));
                assert_eq!(consequence(OnError::Panic), expected(Consequence::Panic));
                assert_eq!(consequence(OnError::Ignore), Consequence::GoOn);
            }
        }
    }
}
