//! The reports and the questions of an import.

use shoal_slots::NodeId;

#[cfg(doc)]
use super::answer::Answer;
use super::source::KeyError;
use crate::event::Event;

/// An event of [`Task::import`](crate::Task::import).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ImportEvent {
    /// The target is suitable. The task waits for [`Answer::Source`].
    SourceNeeded {
        /// The IDs of the target's nodes, unless it is a standalone server.
        target_ids: Vec<NodeId>,
    },
    /// The target has too few databases. The task waits for [`Answer::Mode`] to this question.
    ModeNeeded(String),
    /// The task waits for [`Answer::Primary`], with the primary that a majority of the source's
    /// Sentinels confirms.
    PrimaryNeeded,
    /// The task waits for [`Answer::NewestPrimary`], with the primary of the newest failover that
    /// any Sentinel knows.
    NewestPrimaryNeeded,
    /// A warning for the user.
    Warning(String),
    /// The import can start, and has changed nothing. Poll again to confirm that.
    Planned {
        /// Whether existing keys are kept, even if they differ from the source.
        keeps_existing: bool,
        /// A description of the target's data, if the import is going to delete it.
        flushed: Option<String>,
    },
    /// A pass over the source has begun.
    PassBegan {
        /// The purpose of the pass.
        stage: &'static str,
        /// The number of keys in the source.
        total: u64,
    },
    /// The pass has handled this many keys. The next poll may read a file, so the driver should
    /// first let its writes leave.
    Advanced(u64),
    /// The pass has ended after this many keys.
    PassEnded(u64),
    /// The last pass was the final comparison.
    Compared {
        /// The number of keys that differ, and that the pass has reported as [`Event::Kept`].
        kept: u64,
    },
    /// A check has read the whole source.
    Checked(Box<CheckReport>),
    /// The target has begun to follow the source, so an earlier cut-over no longer counts.
    FollowingBegan,
    /// The state of a target that follows the source.
    Following(FollowStatus),
    /// The copy is verified, so a cut-over is possible.
    Ready {
        /// The number of verified keys.
        verified: u64,
        /// Whether the cut-over has been requested.
        is_requested: bool,
    },
    /// Clients may switch to the target. A later failure must not be answered with a new import.
    Switched {
        /// The number of keys in the target.
        keys: u64,
    },
    /// The closing message of a successful check or cut-over, or the advice after a copy.
    Concluded(String),
}

/// The findings of a check.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CheckReport {
    /// The number of keys that can be copied.
    pub keys: u64,
    /// The number of keys that cannot.
    pub refused_count: usize,
    /// The first of those keys.
    pub refused_keys: Vec<KeyError>,
    /// The number of function libraries, if the source lists them.
    pub libraries: Option<usize>,
    /// The ACL users other than `default`, if the source lists them.
    pub users: Option<Vec<String>>,
    /// The reasons why the import cannot start.
    pub blockers: Vec<String>,
}

/// The progress of an import that follows its source, summed over the shards.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FollowStatus {
    /// `loading`, `verifying`, `ready` or `cut-over`.
    pub phase: &'static str,
    /// The progress of the phase, or what it waits for.
    pub detail: String,
    /// The lag in bytes, or `None` while a snapshot is incomplete.
    pub lag: Option<u64>,
    /// The number of keys read from snapshots.
    pub loaded: u64,
    /// The number of verified keys.
    pub verified: u64,
    /// The number of replayed commands.
    pub commands: u64,
}

impl From<ImportEvent> for Event {
    fn from(event: ImportEvent) -> Self {
        Self::Import(event)
    }
}
