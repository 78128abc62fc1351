//! Handling of commands that fail when applied from the replication stream or the AOF.
//!
//! Each error is classified by whether it shows that the local dataset has diverged.

use core::fmt;

use shoal_keyspace::command::CommandSpec;

use crate::data_plane::base::{MAY_WRITE, OnError};

/// The error of a command that came from the primary or the AOF, with its likely cause.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct ApplyError {
    /// The error reply, including its code.
    text: String,
    cause: Cause,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Cause {
    /// This server does not support the command or its syntax.
    Unknown,
    /// The command may write, but needs a Cargo feature that this build lacks. Such a command is
    /// never skipped, regardless of `propagation-error-behavior`.
    MissingFeature,
    /// `RESTORE` has a module value that no extension of this server can load.
    ModuleValue,
    /// The local data differs from that of the server that propagated the command. The command
    /// succeeded there but failed here.
    Data,
    /// A replicated script returned an error. This does not prove divergence: failed scripts are
    /// propagated too, so the primary may have hit the same error.
    Repeated,
    /// The failed command is not a write, so skipping it cannot make the dataset diverge.
    Unrelated,
}

impl ApplyError {
    /// Creates the error for an unknown command or invalid arguments.
    pub(crate) fn unknown(error: impl ToString) -> Self {
        Self {
            text: error.to_string(),
            cause: Cause::Unknown,
        }
    }

    /// Creates the error for a command that this build cannot execute.
    pub(crate) fn missing_feature(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            cause: Cause::MissingFeature,
        }
    }

    /// Creates the error for a `RESTORE` whose module value this server cannot load.
    pub(crate) const fn module_value(text: String) -> Self {
        Self {
            text,
            cause: Cause::ModuleValue,
        }
    }

    /// Returns whether the error is that of [`Self::module_value`].
    pub(crate) const fn is_module_value(&self) -> bool {
        matches!(self.cause, Cause::ModuleValue)
    }

    /// Creates the error for a client-only command found in the replication stream or the AOF. Such
    /// a command cannot be executed without a client connection.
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

    /// Classifies the error reply of a replicated script.
    ///
    /// `NOSCRIPT` counts as divergence, because this node missed the script's writes. Other errors
    /// do not count, because the script may have failed in the same way on the primary.
    pub(crate) fn of_script(text: String) -> Self {
        let cause = if text.starts_with("NOSCRIPT ") {
            Cause::Unknown
        } else {
            Cause::Repeated
        };
        Self { text, cause }
    }

    /// Returns whether `propagation-error-behavior ignore` applies to this error.
    pub(crate) const fn may_be_ignored(&self) -> bool {
        !matches!(self.cause, Cause::MissingFeature)
    }

    /// Returns whether this error shows that the local dataset has diverged from the dataset on
    /// which the command originally ran.
    pub(crate) const fn implies_divergence(&self) -> bool {
        matches!(
            self.cause,
            Cause::Unknown | Cause::MissingFeature | Cause::ModuleValue | Cause::Data
        )
    }

    /// Returns whether this error shows that a replica has unexpectedly diverged from its primary.
    ///
    /// `has_local_changes` means that the replica is writable or evicts keys. Such a replica is
    /// expected to hold different data, so data-dependent errors such as `WRONGTYPE` return
    /// `false`.
    pub(crate) fn implies_replica_divergence(&self, has_local_changes: bool) -> bool {
        match self.cause {
            Cause::Unknown | Cause::MissingFeature | Cause::ModuleValue => true,
            Cause::Data => !has_local_changes,
            Cause::Repeated | Cause::Unrelated => false,
        }
    }
}

impl fmt::Display for ApplyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The action that a replica takes after a command from its primary fails.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ErrorAction {
    Resume,
    Panic,
    Resync,
}

impl OnError {
    /// Returns the action that a replica takes after a command from its primary fails with `error`.
    ///
    /// Set `has_local_changes` if the replica is writable or evicts keys. Its data may then
    /// legitimately differ from the primary's.
    pub(crate) fn on_replica(self, error: &ApplyError, has_local_changes: bool) -> ErrorAction {
        match self {
            Self::Ignore if error.may_be_ignored() => ErrorAction::Resume,
            _ if !error.implies_replica_divergence(has_local_changes) => ErrorAction::Resume,
            Self::Panic | Self::PanicOnReplicas => ErrorAction::Panic,
            Self::Resync | Self::Ignore => ErrorAction::Resync,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If the data has diverged, the `propagation-error-behavior` option selects whether the
    /// replica resyncs, panics or continues.
    #[test]
    fn replica_ignores_a_failed_command_unless_the_error_shows_that_its_data_diverged() {
        let cases = [
            (
                ApplyError::unknown("ERR unknown command 'hsetex'"),
                true,
                true,
            ),
            (ApplyError::answered("ERR syntax error".into()), true, true),
            (
                ApplyError::answered("WRONGTYPE Operation".into()),
                true,
                false,
            ),
            (
                ApplyError::of_script("NOSCRIPT No matching".into()),
                true,
                true,
            ),
            (
                ApplyError::of_script("ERR user_script:1".into()),
                false,
                false,
            ),
        ];
        for (error, copy, changed_copy) in cases {
            for (has_local_changes, diverged) in [(false, copy), (true, changed_copy)] {
                let consequence = |on: OnError| on.on_replica(&error, has_local_changes);
                let expected = |so| if diverged { so } else { ErrorAction::Resume };
                assert_eq!(consequence(OnError::Resync), expected(ErrorAction::Resync));
                assert_eq!(consequence(OnError::Panic), expected(ErrorAction::Panic));
                assert_eq!(consequence(OnError::Ignore), ErrorAction::Resume);
            }
        }
    }
}
