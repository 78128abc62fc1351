//! The reports of tasks.

use core::ops::RangeInclusive;
use core::time::Duration;

use bytes::Bytes;
use shoal_capture::{Change, Position};
use shoal_slots::{Address, SlotSet, UnixMillis};

use crate::mark::{Mark, TrackId};
use crate::standby::status::StandbyStatus;

/// A report of a [`Task`](crate::Task).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// A line for the log.
    Notice(String),
    /// A part of the task's result could not be verified, for this reason. The task continues, but
    /// its caller must not report a plain success.
    Unverified(String),
    /// The progress of long work.
    Progress {
        /// A description of the work.
        stage: &'static str,
        /// The amount that is done.
        done: u64,
        /// The whole amount.
        total: u64,
    },
    /// The state of an archiver, once per second.
    Status(Status),
    /// The content of an archive.
    Listing(Listing),
    /// A restore has verified its input and changed nothing. Poll again to confirm the plan.
    Plan(Plan),
    /// A restore is complete.
    Restored {
        /// The number of keys that were written.
        written: u64,
        /// The number of keys that existed and were left unchanged.
        kept: u64,
    },
    /// Every slot of the standby has the source's state of this time or a later one.
    Applied(UnixMillis),
    /// The standby accepts writes. Contains the last time applied, if there is one.
    Promoted(Option<UnixMillis>),
    /// An event of [`Task::read`](crate::Task::read).
    Read(ReadEvent),
    /// Precedes a [`Self::Plan`] in which some slots get a state that is more than a second too old.
    Stale {
        /// The slots.
        slots: Box<SlotSet>,
        /// The time of their state.
        time: UnixMillis,
    },
    /// Precedes [`Self::Promoted`] if slots were being loaded or rebuilt, and so may lack keys or
    /// have outdated ones.
    Incomplete {
        /// The slots. A standalone server has all.
        slots: Box<SlotSet>,
        /// The unsharded databases in those slots.
        databases: Vec<u32>,
    },
    /// A restore or an import has not written this key, because the target has one of that name.
    #[non_exhaustive]
    Kept {
        /// The key's database in the target.
        database: u32,
        /// The key's name.
        key: Bytes,
    },
    /// The result of [`Task::inspect_standby`](crate::Task::inspect_standby).
    #[doc(hidden)]
    Standby(StandbyStatus),
    /// A comparison has found slots of the standby that differ from the archive. They count as
    /// incomplete until they are rebuilt, which is the task's next work.
    #[non_exhaustive]
    Differing {
        /// The slots. A standalone server has all.
        slots: Box<SlotSet>,
    },
    /// A comparison has found that the standby's functions differ from the archive. Replacing them is
    /// the task's next work.
    DifferingFunctions,
    /// Every slot of the standby has been compared with the archive since this time. A follower also
    /// reports the last such time of its predecessors.
    Compared(UnixMillis),
    /// A promotion continues without a complete comparison with the archive, and so will report
    /// [`Self::Unverified`].
    #[non_exhaustive]
    Uncompared {
        /// The cause.
        reason: String,
        /// The last time that a follower has reported as [`Self::Compared`].
        last: Option<UnixMillis>,
    },
    /// An event of [`Task::import`](crate::Task::import).
    #[doc(hidden)]
    Import(crate::import::ImportEvent),
}

/// The state of an archiver.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Status {
    /// The time up to which the store has the writes of every slot. It does not advance while
    /// a shard needs a new snapshot to be restorable.
    pub archived_until: Option<UnixMillis>,
    /// The time since `archived_until`, or else since the archiver's start.
    pub lag: Duration,
    /// The number of compressed bytes that wait for the store.
    pub queued_bytes: u64,
    /// The number of bytes that this archiver has stored.
    pub stored_bytes: u64,
    /// The number of store requests that have failed.
    pub store_errors: u64,
    /// The time of the oldest snapshot from which a restore of `archived_until` starts.
    pub oldest_snapshot: Option<UnixMillis>,
}

/// The content of an archive, in the order of time.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Listing {
    /// The periods in which every whole second can be restored. Gaps lie between them.
    pub periods: Vec<RangeInclusive<UnixMillis>>,
    /// The flushes. Of several that affect the same data within a second, only the first is listed.
    pub flushes: Vec<Flush>,
}

/// An archived `FLUSHALL` or `FLUSHDB`.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
#[non_exhaustive]
pub struct Flush {
    /// A restore to any earlier time excludes the flush.
    pub time: UnixMillis,
    /// The database, or `None` for all.
    pub db: Option<u32>,
}

/// The effect that a restore will have.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Plan {
    /// The requested time, or else the time of the slot whose newest state is the oldest.
    pub time: UnixMillis,
    /// The number of keys to write.
    pub keys: u64,
    /// The number of keys that have expired since `time`, and are not written.
    pub expired: u64,
    /// The size of the keys and their serialized values.
    pub bytes: u64,
    /// The number of function libraries to load.
    pub libraries: usize,
    /// The number of keys in the target, whatever their names.
    pub existing_keys: u64,
    /// The number of libraries to load that the target has with other code.
    pub conflicting_libraries: usize,
}

/// An event in the replication streams of a cluster.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ReadEvent {
    /// [`Change::FullResync`] follows for a new track, or [`Change::Resumed`] for a known one.
    Connected {
        /// The track.
        track: TrackId,
        /// The primary.
        address: Address,
    },
    /// The next change of a track.
    Change {
        /// The track.
        track: TrackId,
        /// The change.
        change: Change,
    },
    /// All received changes of a track have been reported.
    Advanced {
        /// The track.
        track: TrackId,
        /// The position after those changes and any keepalive messages.
        position: Position,
    },
    /// A track has reached or passed the offset of a mark.
    Mark {
        /// The track.
        track: TrackId,
        /// The mark.
        mark: Mark,
    },
    /// The connection of a track has ended. The reader tries to resume the track.
    Disconnected {
        /// The track.
        track: TrackId,
        /// The cause.
        reason: String,
    },
    /// A track has no further events.
    Ended {
        /// The track.
        track: TrackId,
    },
    /// A query or a capture of a primary has failed, and will be repeated.
    Failed {
        /// The primary.
        address: Address,
        /// The cause.
        reason: String,
        /// Whether the failure lasts until an operator removes its cause, such as a permission.
        is_permanent: bool,
    },
}
