#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod address_requests;
mod admin;
mod auth;
mod authority;
mod blacklist;
mod client_info;
mod cluster;
mod compat;
mod config;
mod context;
mod databases_api;
mod dirty;
mod dns_discovery;
mod epochs;
mod error;
mod event;
#[cfg(feature = "explore")]
mod explore;
mod failover_api;
mod failure_detector;
mod gossip;
mod gossip_section;
mod handshake;
mod health;
mod ids;
mod last_seen;
mod links;
mod node_status;
mod node_timers;
mod nodes;
pub mod nodes_conf;
mod notice;
mod open_slots;
mod outbox;
mod own_address;
mod ownership;
mod peer;
mod persist;
mod prefetch;
mod quarantine;
pub mod raw_text;
mod recognition;
mod record_api;
mod redial;
mod roles;
mod rosters;
mod runs;
mod saved_lines;
mod sender;
mod sentinel_api;
mod slot_table;
mod stats;
mod tick;
mod timers;
pub mod wire;

pub use auth::Auth;
pub use authority::Authority;
pub use client_info::ClientInfo;
pub use cluster::{Cluster, SlotCounts};
#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use compat::{AuthMode, NamedPlace};
pub use config::{Announce, Config, Limits};
pub use epochs::Bump;
pub use error::{
    FlushSlotsError, ForgetError, ImportError, MeetError, ReplicasError, ReplicateError,
    ResetError, RestoreError, SetConfigEpochError, SetSlotError, SlotsError, UnknownNode,
};
pub use event::{Event, EventHandler, LinkChange, LinkId, Output, Transmit, VoteRequest};
pub use gossip::Gossip;
pub use links::{LinkDirection, LinkInfo};
pub use notice::{NodeLabel, Notice};
pub use open_slots::SetSlot;
pub use ownership::SlotOwner;
pub use peer::{Address, Liveness, Peer};
pub use prefetch::Prefetch;
pub use stats::{PACKET_NAMES, PACKET_TYPES, Stats};
pub use timers::Timing;

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes, BytesMut};
pub use shoal_slots::{
    self, ClusterAuth, ClusterState, ClusterView, Epoch, Instant, NodeId, Now, ReplOffset, Role,
    RouteOptions, ShardId, Slot, SlotSet, UnixMillis, UnresolvedAddress,
};
