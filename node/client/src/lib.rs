#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod broadcast;
mod builder;
mod client;
mod command;
mod connector;
mod convert;
mod effect;
mod engine;
mod error;
mod login;
mod mget;
mod pipeline;
#[cfg(feature = "redis")]
mod redis_adapter;
mod reservation;
mod route;
mod scan;
mod script;
mod subscriber;
#[cfg(feature = "tls")]
mod tls;
mod transaction;
mod url;

pub use builder::Builder;
pub use client::Client;
pub use command::{Command, ToArgs};
pub use convert::{ConversionError, FromReply};
pub use engine::{ConnectionEvent, Event, Message, Topic};
pub use error::{Applied, Error, ErrorKind};
pub use pipeline::Pipeline;
pub use scan::Scan;
pub use script::Script;
#[doc(hidden)]
pub use shoal_connect::UrlParts;
pub use subscriber::{Subscriber, SubscriberHandle};
pub use transaction::{Transaction, Watch};

// The crates that appear in the public API, and their most used types.
#[cfg(feature = "redis")]
pub use redis;
pub use shoal_client::{self, Address, Bytes, Config, Credentials, Frame};
pub use shoal_commands::{self, Catalog};
