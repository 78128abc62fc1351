//! The data types, each in a directory of its own, and the parts that they share.

pub(crate) mod collection;
pub(crate) mod commands;
pub(crate) mod context;
pub(crate) mod data_type;
pub(crate) mod hash;
pub(crate) mod list;
pub(crate) mod lookups;
mod needle;
pub(crate) mod original;
pub(crate) mod pack;
pub(crate) mod parts;
pub(crate) mod random;
pub(crate) mod set;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod transfer;
pub(crate) mod zset;

/// Number of elements whose hash table cells are prefetched together while a large hash or set is
/// loaded.
const PREFETCHED: usize = 32;
