#![doc = include_str!("../README.md")]
#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod interner;
mod search;

pub use interner::Interner;
pub use search::Search;
