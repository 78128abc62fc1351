#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod config;
mod export;
mod import;
mod journal;
mod message;
mod outcome;
mod plan;
mod ranges;
mod timer;

pub use config::MigrationConfig;
pub use export::{Export, ExportEvent, SourceStatus};
pub use import::{Import, ImportEvent};
pub use journal::{Direction, Journal, Record};
pub use message::{Message, MessageError};
pub use outcome::{Failure, Outcome};
pub use plan::{MigrationId, Owner, Plan};
pub use ranges::{RangeError, parse_slot_ranges};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use rand_core;
pub use shoal_resp::{self, Args};
pub use shoal_slots::{self, ClusterView, Instant, NodeId, Now, ParseIdError, Slot, SlotSet};
