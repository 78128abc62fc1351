#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod capture;
mod change;
#[cfg(feature = "serde")]
mod deserialize;
mod error;
mod migration;
mod position;
mod record;
mod snapshot;
mod value;

pub use capture::{Capture, Config};
pub use change::{Change, Command};
pub use error::CaptureError;
pub use migration::{MigrationEvent, SlotState};
pub use position::{ParsePositionError, Position};
pub use shoal_replication::Credentials;
pub use value::{Stream, StreamEntry, Value};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_rdb::{
    self, FieldWithTtl, ModuleValue, PendingEntry, RdbError, StreamConsumer, StreamGroup, StreamId,
};
pub use shoal_slots::{self, Instant, NodeId, ReplId, ReplOffset, Slot, SlotSet, UnixMillis};
