//! The errors that end a task.

use shoal_slots::{Address, UnixMillis};

use crate::writer::Refusal;

pub(crate) type Result<T, E = Error> = core::result::Result<T, E>;

/// The reason why a [`Task`](crate::Task) has failed.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The store has no index.
    #[error("There is no archive at this location")]
    NoArchive,
    /// The store has failed permanently, or for too long.
    #[error("Cannot use the store: {0}")]
    Store(String),
    /// The object with this name does not exist.
    #[error("The archive's object {0} is missing. Put it back")]
    Missing(String),
    /// The object with this name has a wrong checksum or invalid content.
    #[error("The archive's object {0} is damaged. Replace it with a copy")]
    Damaged(String),
    /// An object has this unknown version of the format.
    #[error("The archive has format version {0}, which needs a later release")]
    Version(u8),
    /// The requested time is before the first or after the last archived second.
    #[error("The time is outside the archive. List the archive to see its restorable periods")]
    OutOfRange,
    /// The state of this many slots is unknown at the requested time.
    #[error(
        "The archive has a gap at that time, for {0} slots. List the archive to see its restorable \
         periods"
    )]
    Gap(usize),
    /// An archived command is unknown or has failed, as described.
    #[error("Cannot replay {0}")]
    Replay(String),
    /// A node is unreachable, or cannot serve a request at present.
    #[error("{0}: {1}")]
    Unavailable(Address, String),
    /// A node has replied with an error that a retry would not cure.
    #[error("{0}: {1}")]
    Refused(Address, String),
    /// The source or the target does not suit the task, as described.
    #[error("{0}")]
    Unsuitable(String),
    /// A newer archiver, a newer follower or a promotion has taken over.
    #[error("Another process has taken over this work")]
    Superseded,
    /// A node of the target is not a standby.
    #[error("{0} is not a standby: it has been promoted, or lacks the option `standby yes`")]
    NotStandby(Address),
    /// A node of the target has refused a write with this `OOM` error.
    #[error("{0}: {1} (the target is out of memory; raise its maxmemory or maxmemory-rss)")]
    Full(Address, String),
    /// The target has evicted this many keys, which may include written ones.
    #[error(
        "The target evicted {0} of its keys, so the copy is incomplete. Raise its maxmemory or \
         maxmemory-rss"
    )]
    Evicted(u64),
    /// Writes may be missing in the target, for this reason.
    #[error("The target may have lost writes ({0})")]
    Lost(String),
    /// The source has lost its data, by this evidence, and the standby has stopped following it.
    #[error("The source has lost its data: {0}. The standby keeps its copy")]
    SourceLostData(String),
    /// The newest state is from after a loss of data at the source, and the restore lacks
    /// [`accepts_loss`](crate::RestoreConfig::accepts_loss).
    #[error("The source lost data before the newest state of the archive: {evidence}")]
    #[non_exhaustive]
    FollowsLoss {
        /// The evidence of the last loss.
        evidence: String,
        /// The last restorable second before each loss that has one, oldest first.
        before: Vec<UnixMillis>,
    },
    /// An import is incomplete, as described.
    #[doc(hidden)]
    #[error("{0}")]
    Import(String),
}

impl Error {
    /// Returns whether an object is missing or damaged.
    pub(crate) const fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }

    /// Returns whether a state of the archive cannot be computed.
    pub(crate) const fn is_break(&self) -> bool {
        self.is_loss() || matches!(self, Self::Replay(_))
    }

    /// Classifies an error reply.
    pub(crate) fn of_reply(address: &Address, reply: &[u8]) -> Self {
        let text = String::from_utf8_lossy(reply).replace(char::is_control, " ");
        match Refusal::of(reply) {
            Refusal::Full => Self::Full(address.clone(), text),
            refusal if refusal.may_pass() => Self::Unavailable(address.clone(), text),
            _ => Self::Refused(address.clone(), text),
        }
    }
}
