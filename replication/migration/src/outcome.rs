//! The result of a migration.

use alloc::string::String;

/// The result of a migration, as one node sees it.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Outcome {
    /// The target owns the slots.
    Success,
    /// An operator canceled the migration.
    Canceled,
    /// The migration failed.
    Failed(Failure),
}

impl Outcome {
    /// Returns the `state` that `CLUSTER GETSLOTMIGRATIONS` reports for this outcome.
    #[must_use]
    pub const fn state(&self) -> &'static str {
        match self {
            Self::Success => "success",
            Self::Canceled => "cancelled",
            Self::Failed(_) => "failed",
        }
    }

    /// Returns the reason if the migration failed.
    #[must_use]
    pub const fn failure(&self) -> Option<&Failure> {
        match self {
            Self::Failed(failure) => Some(failure),
            Self::Success | Self::Canceled => None,
        }
    }
}

/// The reason why a migration failed. Where Valkey has the same failure, the text begins alike.
#[derive(Clone, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Failure {
    /// The source could not connect to the target.
    #[error("Unable to connect to target node")]
    Connect,
    /// The target answered `AUTH` with this error.
    #[error("Failed to AUTH to target node: {0}")]
    Auth(String),
    /// The target answered with this error.
    #[error("The target replied with an error: {0}")]
    Refused(String),
    /// The target does not know `CLUSTER SYNCSLOTS`.
    #[error(
        "The target does not support CLUSTER SYNCSLOTS. Upgrade the target, or move the slots \
         with redis-cli --cluster reshard"
    )]
    Unsupported,
    /// The source lost the connection.
    #[error(
        "Connection lost to target. Check CLUSTER GETSLOTMIGRATIONS on the target node for more \
         information."
    )]
    TargetLost,
    /// The target lost the connection.
    #[error(
        "Connection lost to source. Check CLUSTER GETSLOTMIGRATIONS on the source node for more \
         information."
    )]
    SourceLost,
    /// The target ended the migration for this reason.
    #[error("Connection lost to target, which aborted the import: {0}")]
    AbortedByTarget(String),
    /// The source ended the migration for this reason.
    #[error("Connection lost to source, which aborted the export: {0}")]
    AbortedBySource(String),
    /// The peer sent nothing for [`idle_timeout`](crate::MigrationConfig::idle_timeout).
    #[error("Timed out after too long with no interaction")]
    Idle,
    /// The peer sent an invalid message, or one that the current state does not allow.
    #[error("Protocol error: {0}")]
    Protocol(String),
    /// The unsent changes exceeded [`backlog_max`](crate::MigrationConfig::backlog_max).
    #[error(
        "Connection lost to target: it does not keep up with the writes, and {0} unsent bytes \
         exceed the replica class of client-output-buffer-limit"
    )]
    Backlog(u64),
    /// The target's replicas or its AOF did not store the imported keys in time.
    #[error("Timed out waiting for the target's replicas or AOF to store the imported keys")]
    NotReplicated,
    /// The target did not request the takeover before the write pause expired.
    #[error("Timed out before streaming completed")]
    PauseExpired,
    /// The target did not take over after the source had allowed it to.
    #[error("Unpaused before migration completed: the target did not take ownership in time")]
    NoTakeover,
    /// The permission to take over is so old that the source may have resumed writes.
    #[error("The permission to take over arrived too late: the source may have resumed writes")]
    GrantExpired,
    /// A reason that the caller supplied, such as a flush or a lack of memory.
    #[error("{0}")]
    Other(String),
}

impl From<&str> for Failure {
    fn from(reason: &str) -> Self {
        Self::Other(reason.into())
    }
}

/// The maximum length of a peer's text that is kept, in characters.
const TEXT_LEN_MAX: usize = 512;

/// Converts a peer's text to one line of bounded length, which is safe to log.
pub(crate) fn one_line(text: &[u8]) -> String {
    let text = String::from_utf8_lossy(text.trim_ascii());
    let printable = |c: char| if c.is_control() { ' ' } else { c };
    let line: String = text.chars().take(TEXT_LEN_MAX).map(printable).collect();
    line.trim_ascii().into()
}
