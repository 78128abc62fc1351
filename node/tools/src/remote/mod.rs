//! Talking to nodes as their clients do, for the subcommands that look after them.

mod access;
mod address;
mod client;
mod watcher;

pub(crate) use access::{Access, Login};
pub(crate) use address::Address;
pub(crate) use client::{Client, Failure, text_of};
pub(crate) use watcher::Watcher;
