#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

// The tests in `tests/` drive a single plane, or data planes joined by replication links. Tests
// that need a cluster run on `shoal-sim`, in `node/sim/tests`.

mod cluster_request;
mod compat;
pub mod control_plane;
pub mod data_plane;
pub mod disk;
pub mod link;
pub mod management;
pub mod messages;
mod sentinel;
mod slot_migration;
mod topology;

pub use cluster_request::{ClusterCall, ClusterRequest};
#[doc(hidden)]
#[expect(deprecated, reason = "kept for compatibility")]
pub use compat::{AdminRequest, Graveyard, MemoryFacts, ProcessFacts, ShellOption};
#[doc(hidden)]
pub use control_plane::Decision;
pub use control_plane::{
    ControlEvent, ControlEventHandler, ControlPlane, Generation, Lookup, Save, StartError,
};
pub use data_plane::{
    AllocatorAnswer, AllocatorRequest, CertificateInfo, ClientId, ClientInput, Concern, DataEvent,
    DataEventHandler, DataPlane, DriverOption, LogLevel, MemoryGauge, MemoryStats, NotApplied,
    PeerInfo, PreparedInputs, PrimaryLinkInput, ProcessInfo, ProxyPortStats, Rejected,
    ShutdownRequest, Stopwatch,
};
pub use disk::{
    DiskAnswer, DiskDone, DiskError, DiskErrorKind, DiskOperation, DiskRequest, DiskTicket,
    FileKey, Lane, MemoryDisk,
};
pub use link::{DataLinkId, LinkInput};
pub use messages::{PrimaryLinkStatus, ReplicationStatus, Ticket, ToControl, ToData, VoterRequest};
pub use sentinel::SentinelReport;
/// The values that [`DataEvent::Free`] passes to the driver for lazy freeing.
pub use shoal_keyspace::LazyFreeQueue;
pub use slot_migration::SlotMigration;

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_config::{self, Config};
pub use shoal_coordinator;
pub use shoal_gossip::{self, Gossip, LinkChange, LinkId, Transmit};
pub use shoal_keyspace::{self, Extensions, Keyspace};
pub use shoal_migration;
pub use shoal_relay;
pub use shoal_replication;
pub use shoal_slots::{
    self, ClusterView, Instant, NodeId, Now, ReplOffset, Slot, SlotSet, UnixMillis,
};
