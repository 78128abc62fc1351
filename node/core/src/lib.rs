#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod cluster_request;
mod compat;
pub mod control_plane;
pub mod data_plane;
pub mod disk;
pub mod link;
pub mod messages;
mod slot_migration;

pub use cluster_request::{ClusterCall, ClusterRequest};
pub use control_plane::{
    ControlEvent, ControlEventHandler, ControlPlane, Generation, Lookup, Save, StartError,
};
pub use data_plane::{
    AllocatorAnswer, AllocatorRequest, ClientId, ClientInput, Concern, DataEvent, DataEventHandler,
    DataPlane, LogLevel, MemoryFacts, NotApplied, PeerInfo, PrimaryLinkInput, ProcessFacts,
    Rejected, ShellOption, ShutdownRequest, Stopwatch,
};
pub use disk::{
    DiskAnswer, DiskDone, DiskError, DiskErrorKind, DiskOperation, DiskRequest, DiskTicket,
    FileKey, Lane, MemoryDisk,
};
pub use link::{DataLinkId, LinkInput};
#[expect(deprecated, reason = "it still works")]
pub use messages::AdminRequest;
pub use messages::{PrimaryLinkStatus, ReplicationStatus, Ticket, ToControl, ToData};
/// The values that [`DataEvent::Free`] passes to the driver for lazy freeing.
pub use shoal_keyspace::Graveyard;
pub use slot_migration::SlotMigration;
