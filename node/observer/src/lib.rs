#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod cluster_view;
mod command_stats;
mod compat;
mod doctor;
mod events;
mod heat;
mod info;
mod management;
mod member;
mod message;
pub mod metrics;
mod migration;
mod node_info;
mod observer;
pub mod readiness;
#[doc(hidden)]
pub mod reply;
mod request;
mod schedule;
mod seed_names;
mod settings;
mod sharding;
mod shell;
mod status;
#[cfg(test)]
mod tests;
mod timeline;
mod topology;
mod when;

#[doc(hidden)]
#[allow(deprecated, reason = "re-exports the old names")]
pub use compat::{Answer, Question};
pub use doctor::recovery::CopyStatus;
pub use doctor::unexamined::Unexamined;
pub use info::{Info, is_monitoring_command};
pub use message::autopilot::{Autopilot, AutopilotState};
pub use message::inferred::Inferred;
pub use message::overview::{Comparison, Overview};
pub use message::sync::{SyncReplication, SyncState, SyncStatus};
pub use message::voters::{Voter, VoterHealth, VoterMode, Voters};
pub use message::{
    Cluster, Command, Commands, Event, Finding, Findings, Health, Heat, HotKey, Kind, Level,
    Message, Move, Node, NodeId, Nodes, Role, Standalone,
};
pub use migration::{Migration, Migrations};
pub use observer::Observer;
pub use request::{CLIENT_NAME, Request, Response};
pub use settings::{Difference, Settings};
#[doc(hidden)]
pub use sharding::CountedUse;
#[doc(hidden)]
pub use shell::shell_word;
pub use status::{Snapshot, Status};

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Frame};
pub use shoal_slots::{self, Instant, Now, SlotSet};
