//! Classifies errors of commands from the primary or the AOF by whether the dataset has diverged.

use core::fmt;

use shoal_config::{Config, options};
use shoal_keyspace::command::CommandSpec;

use crate::data_plane::execution::MAY_WRITE;

/// The error of a replicated or replayed command.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Unapplied {
    /// The error reply, including its code.
    text: String,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Cause {
    /// The command or its syntax is not supported here.
    Unknown,
    /// The command conflicts with this node's data, although it originally succeeded.
    Data,
    /// The original may have failed too, because scripts are propagated even if they fail.
    Repeated,
    /// The command does not affect the dataset.
    Unrelated,
}

impl Unapplied {
    /// Creates the error for an unknown command or invalid arguments.
    pub(crate) fn unknown(error: impl ToString) -> Self {
        Self {
            text: error.to_string(),
            cause: Cause::Unknown,
        }
    }

    /// Creates the error for a command that only clients can execute.
    pub(crate) fn for_clients(spec: &CommandSpec) -> Self {
        let cause = if spec.flags.intersects(MAY_WRITE) {
            Cause::Unknown
        } else {
            Cause::Unrelated
        };
        Self {
            text: format!("ERR command '{}' cannot be applied", spec.name),
            cause,
        }
    }

    /// Classifies the error reply of a command handler.
    pub(crate) fn answered(text: String) -> Self {
        let unknown = [
            "ERR syntax error",
            "ERR unknown ",
            "ERR wrong number of arguments",
        ];
        let cause = if unknown.iter().any(|begin| text.starts_with(begin)) {
            Cause::Unknown
        } else {
            Cause::Data
        };
        Self { text, cause }
    }

    /// Classifies the error reply of a script. Only `NOSCRIPT` implies divergence.
    pub(crate) fn of_script(text: String) -> Self {
        let cause = if text.starts_with("NOSCRIPT ") {
            Cause::Unknown
        } else {
            Cause::Repeated
        };
        Self { text, cause }
    }

    /// Returns whether the dataset now differs from that of the original server.
    pub(crate) const fn implies_divergence(&self) -> bool {
        matches!(self.cause, Cause::Unknown | Cause::Data)
    }

    /// Like [`Self::implies_divergence`], but tolerates data conflicts caused by local changes.
    fn implies_replica_divergence(&self, has_local_changes: bool) -> bool {
        match self.cause {
            Cause::Unknown => true,
            Cause::Data => !has_local_changes,
            Cause::Repeated | Cause::Unrelated => false,
        }
    }
}

impl fmt::Display for Unapplied {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// `propagation-error-behavior`: the response to a replicated or replayed command that fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum OnError {
    /// Only log the error.
    Ignore,
    /// Crash, both on a replica and while loading the AOF.
    Panic,
    /// Crash only on a replica.
    PanicOnReplicas,
    /// Force a full resync on a replica.
    Resync,
}

/// The action that a replica takes after a command from its primary fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Consequence {
    Resume,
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

    /// Returns a replica's action. `has_local_changes` is whether it is writable or evicts keys.
    pub(crate) fn on_replica(self, error: &Unapplied, has_local_changes: bool) -> Consequence {
        match self {
            Self::Ignore => Consequence::Resume,
            _ if !error.implies_replica_divergence(has_local_changes) => Consequence::Resume,
            Self::Panic | Self::PanicOnReplicas => Consequence::Panic,
            Self::Resync => Consequence::Resync,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_resyncs_or_panics_only_on_divergence() {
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
            for (has_local_changes, diverged) in [(false, copy), (true, changed_copy)] {
                let consequence = |on: OnError| on.on_replica(&error, has_local_changes);
                let expected = |so| if diverged { so } else { Consequence::Resume };
                assert_eq!(consequence(OnError::Resync), expected(Consequence::Resync));
                assert_eq!(consequence(OnError::Panic), expected(Consequence::Panic));
                assert_eq!(consequence(OnError::Ignore), Consequence::Resume);
            }
        }
    }
}
