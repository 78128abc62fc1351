//! The in-memory encodings of collections.

pub(crate) mod collection;
pub(crate) mod commands;
pub(crate) mod context;
pub(crate) mod hash;
pub(crate) mod list;
mod needle;
pub(crate) mod pack;
pub(crate) mod parts;
pub(crate) mod random;
pub(crate) mod set;
pub(crate) mod stream;
pub(crate) mod string;
pub(crate) mod transfer;
pub(crate) mod zset;
