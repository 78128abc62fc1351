#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod compat;
mod coordinator;
#[cfg(feature = "explore")]
mod explore;
mod failover_context;
mod input;
mod member_event;
mod output;
mod pause_notice;
mod slot_report;
mod voters;

#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use compat::{Answer, Order, Refusal};
pub use coordinator::Coordinator;
pub use input::{Command, CommandError, DataStatus, Input, Options, Reply};
pub use member_event::MemberEvent;
pub use output::{Notice, Output};
pub use voters::{
    ClusterOption, LocalCopy, RequestError, RequestId, RestoreRecordError, Submitted, SyncView,
    VoterEvent, Voters,
};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_gossip::{self, Config as GossipConfig, Gossip, LinkChange, LinkId, Transmit};
pub use shoal_record;
pub use shoal_replication::{self, ManualKind, PrimaryLink, Timing};
pub use shoal_slots::{self, ClusterState, Epoch, Instant, NodeId, Now, ReplOffset, Slot, SlotSet};
