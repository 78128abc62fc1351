#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod capture;
mod change;
mod error;
mod position;
mod snapshot;
mod value;

pub use bytes::Bytes;
pub use capture::{Capture, Config};
pub use change::{Change, Command};
pub use error::CaptureError;
pub use position::{ParsePositionError, Position};
pub use shoal_rdb::{FieldWithTtl, RdbError, StreamGroup, StreamId};
pub use shoal_replication::Credentials;
pub use shoal_slots::{Instant, ReplId, ReplOffset, UnixMillis};
pub use value::{Stream, StreamEntry, Value};
