#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;

mod assembly;
mod client;
mod config;
mod confirmation;
mod connection;
mod discovery;
mod error;
mod lane;
mod network;
mod outbox;
mod pool;
mod rejection;
mod request;
mod role;
mod scheduler;
mod scripts;
mod shape;
mod window;

pub use bytes::Bytes;
pub use client::{ClusterClient, Event, Push};
pub use config::{Config, Credentials};
#[doc(hidden)]
pub use discovery::NodeState;
pub use error::{Cause, Error, Full};
pub use pool::ConnectionId;
pub use request::{Destination, Request};
pub use shoal_resp::{DecodeError, Frame, Limits, Version};
pub use shoal_slots::{Address, Instant, Slot, SlotMap};
pub use window::{Reply, RequestId};
