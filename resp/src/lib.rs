#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod args;
mod build;
mod command;
mod compat;
mod decode;
mod double;
mod encode;
mod error;
mod frame;
mod grammar;
mod items;
mod limits;
#[cfg(test)]
mod linear_time;
mod number;
mod push;
mod reply;
mod request;
mod simple;
mod strtod;

pub use args::{ArgRange, Args, ArgsIter};
pub use command::{write_args, write_command};
#[doc(hidden)]
pub use compat::*;
pub use decode::Decoder;
pub use double::{push_double, push_shortest_double, seventeen_digits};
pub use encode::encode;
pub use error::{DecodeError, RequestError};
pub use frame::Frame;
pub use items::{Attributed, Items, Pairs};
pub use limits::{Limits, Version};
pub use number::canonical_integer;
pub use reply::{ReplyMark, ReplyWriter};
pub use request::{
    Progress, RequestBatch, RequestParser, WholeRequest, is_cross_protocol, split_args,
};
pub use simple::{BigNumber, LineBreak, NotANumber, SimpleStr};
pub use strtod::{DoublePrefix, parse_double_prefix};

// The crates that appear in the public API, and their most used types.
pub use bytes::{self, Bytes, BytesMut};
