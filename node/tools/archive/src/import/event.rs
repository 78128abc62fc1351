//! The reports and the questions of an import.

use crate::event::Event;

/// An event of [`Task::import`](crate::Task::import).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ImportEvent {
    /// The target has too few databases. Pass the answer to this question to
    /// [`Task::choose_database_mode`](crate::Task::choose_database_mode).
    ModeNeeded(String),
    /// The task waits until [`Task::relocate`](crate::Task::relocate) names the source's primary.
    PrimaryNeeded,
    /// The import can start, and has changed nothing. Poll again to confirm that.
    Planned {
        /// Whether existing keys are kept, even if they differ from the source.
        keeps_existing: bool,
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
}

impl From<ImportEvent> for Event {
    fn from(event: ImportEvent) -> Self {
        Self::Import(event)
    }
}
