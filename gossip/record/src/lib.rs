#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod agreement;
mod change;
mod codec;
mod message;
mod record;
mod register;
mod register_node;
mod state;
mod sync;
mod write;

pub use agreement::{Agreement, Output};
pub use change::{Change, Key, Proposal};
pub use codec::DecodeError;
pub use message::{Message, Position, Status};
pub use record::{InvalidRecord, Phase, Record, RecordId, Shard, Stamp, Token};
pub use register::Register;
pub use register_node::{RegisterNode, WriteId};
pub use state::State;
pub use sync::SyncEntry;
pub use write::{Outcome, Write, WriteError};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_slots::{self, Epoch, NodeId, ShardId, Slot, SlotSet};
