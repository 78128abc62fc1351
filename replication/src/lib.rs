#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod backlog;
mod comparison;
mod compat;
mod config;
mod election;
mod error;
mod event;
pub mod failover;
mod manual;
mod migration;
mod primary;
mod psync;
mod replconf;
mod replica;
mod sync;
mod timing;
mod voter;

pub use backlog::Backlog;
#[doc(hidden)]
pub use comparison::{
    Comparison, ComparisonAnswer, ComparisonContext, ComparisonMessage, ComparisonStep,
    RangeDigest, WantedRange,
};
#[doc(hidden)]
pub use compat::*;
pub use config::{BACKLOG_SIZE_MIN, Credentials, LagLimit, PrimaryConfig, ReplicaConfig};
pub use election::{
    Election, ElectionAction, ElectionContext, ElectionError, ElectionHandler, ElectionStatus,
    PrimaryLink, Sibling,
};
pub use error::{LineError, PsyncError, StreamError};
pub use event::{
    CloseReason, DisconnectReason, History, PrimaryEvent, PrimaryEventHandler, ReplicaEvent,
    ReplicaEventHandler, ReplicaKey,
};
pub use manual::{
    ManualAction, ManualEnd, ManualFailover, ManualFailoverContext, ManualFailoverError,
    ManualHandler, ManualKind, PauseContext, PauseError,
};
pub use migration::{Migration, MigrationContext, PrimaryState, ReplicaHealth};
#[doc(hidden)]
pub use primary::ReplicaLag;
pub use primary::{
    FullSync, Primary, PsyncOutcome, RdbFlavor, ReplconfReply, ReplicaInfo, ReplicaStage,
    SnapshotFraming, SnapshotRequest, SyncStats, Upstream,
};
pub use psync::{EofMark, PayloadHeader, PsyncReply, PsyncRequest};
pub use replconf::{ReplconfOption, SnapshotFilter};
#[doc(hidden)]
pub use replica::{CommandContext, StreamPart};
pub use replica::{LinkState, Received, Replica, StreamCommand};
#[doc(hidden)]
pub use sync::{ClaimKeeper, LoadedData};
pub use sync::{ShardState, SyncIdentity, SyncMembers, SyncNode, SyncRequest, SyncSet};
pub use timing::{EarlyStart, Timing};
pub use voter::{Candidate, VoteError, VoteRequest, Voter, VoterAction, VoterContext};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes, BytesMut};
pub use rand_core;
pub use shoal_resp::{self, Args};
pub use shoal_slots::{self, Epoch, Instant, NodeId, Now, ReplId, ReplOffset, Slot, SlotSet};
