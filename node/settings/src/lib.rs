#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod distribution;
pub mod document;
#[doc(hidden)]
pub mod managed_options;

// The crates that appear in the public API.
pub use {shoal_acl, shoal_config};
