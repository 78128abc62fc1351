#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod action;
mod archive;
mod archiver;
mod chain;
mod checksum;
#[doc(hidden)]
pub mod command;
mod connection;
mod database_map;
mod error;
mod event;
mod format;
#[doc(hidden)]
pub mod import;
mod io;
mod libraries;
mod lineage;
mod link;
mod listing;
mod loss;
mod mark;
mod origin;
#[doc(hidden)]
pub mod piece;
mod probe;
mod reader;
mod receipt;
mod renewals;
mod replay;
mod replica;
mod restore;
mod standby;
mod store;
mod target;
mod task;
mod verify;
#[doc(hidden)]
pub mod writer;

pub use action::{Action, ConnectionId, MemoryStore, Request, RequestId, Response, StoreError};
pub use archiver::ArchiveConfig;
#[doc(hidden)]
pub use command::{removed_slots, rewrite_idempotent_add};
pub use database_map::DatabaseMap;
pub use error::Error;
pub use event::{Event, Flush, Listing, Plan, ReadEvent, Status};
#[doc(hidden)]
pub use lineage::Lineage;
#[doc(hidden)]
pub use link::{Link, LinkError};
pub use mark::{Mark, TrackId};
#[doc(hidden)]
pub use origin::{Holder, Origin};
#[doc(hidden)]
pub use piece::{PIECE_LEN, Piece, Splitter};
#[doc(hidden)]
pub use probe::{is_in_cluster, slot_map};
pub use reader::ReadConfig;
pub use restore::RestoreConfig;
pub use standby::StandbyConfig;
#[doc(hidden)]
pub use standby::status::StandbyStatus;
pub use task::Task;

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes};
pub use shoal_capture;
pub use shoal_keyspace::{self, Extensions};
pub use shoal_slots::{self, Address, Instant, Now, UnixMillis};
