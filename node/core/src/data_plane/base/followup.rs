//! The requests with which a component asks a higher layer for work.

use shoal_slots::{Instant, Now};

use super::ClientId;
use crate::messages::Ticket;

/// A request from one component of the data plane for work that involves other components, which it
/// cannot access. `follow_up` handles the requests in order, after the requesting
/// component has returned.
#[derive(Debug)]
pub(crate) enum Followup {
    /// Send `reply` to the client that is waiting for the request with this `ticket`.
    Answer {
        ticket: Ticket,
        reply: Vec<u8>,
    },
    /// Close the client after its reply is sent.
    CloseAfterReply(ClientId),
    /// Retry the client commands that were postponed, for example by a pause or a key migration.
    ReleaseHeld,
    /// Start the write pause of a manual failover that had to wait for a slot migration.
    PauseForFailover {
        until: Instant,
    },
    /// Become a replica of the server at this address.
    Follow(Target),
    BecomePrimary,
    /// Pause (`true`) or resume writes for `FAILOVER`, which needs a fixed replication offset.
    HoldWrites(bool),
    /// Pause (`true`) or resume writes because the disk cannot keep up with the AOF.
    PauseForDisk(bool),
    /// Start the base snapshot of an AOF rewrite as soon as no other snapshot is running.
    BeginRewriteSnapshot,
    /// Cancel the base snapshot of an AOF rewrite.
    DropRewriteSnapshot,
    /// Load one file of the AOF.
    LoadAofFile {
        path: String,
        /// Whether the file is a single-file AOF from before Redis 7.
        old: bool,
        part: LoadedPart,
    },
    /// Load `dbfilename`, because there is no AOF.
    LoadSavedSnapshot,
    /// Open the loaded AOF for writing.
    OpenAof,
    /// Start serving clients after loading. `empty` is set if there was no data to load.
    BeginService {
        empty: bool,
    },
    /// `DEBUG LOADAOF`: delete all keys and reload them from the AOF.
    ReloadAof,
    /// `DEBUG LOADAOF` has succeeded or failed.
    AofReloaded {
        loaded: bool,
    },
    /// Load the snapshot that `DEBUG RELOAD` has saved.
    ReloadSnapshot(Ticket, ReloadOptions),
    /// The final snapshot before a shutdown has ended. `done` is whether it was saved.
    FinalSnapshotEnded {
        done: bool,
    },
    /// A set-aside file is durable, or has failed.
    SetAsideEnded {
        done: bool,
    },
    /// Continue the shutdown now that the AOF is flushed.
    ContinueShutdown,
}

/// The address of a replica, as given in `FAILOVER TO`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Target {
    pub(crate) host: String,
    pub(crate) port: u16,
}

/// The totals that let `INFO` report the loading progress of a whole multi-part AOF while one of
/// its files is being loaded.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LoadedPart {
    /// When loading of the first file began, or `None` if this is the only file.
    pub(crate) began: Option<Now>,
    /// The total size of the preceding files, in bytes.
    pub(crate) before: u64,
    /// The total size of all files in bytes, or 0 to use the size of this file.
    pub(crate) total: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct ReloadOptions {
    /// Whether to flush the dataset before loading.
    pub(crate) flush: bool,
    /// Whether loaded keys replace existing ones.
    pub(crate) merge: bool,
}
