#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]
#![no_std]
extern crate alloc;
#[cfg(test)]
extern crate std;

mod arguments;
mod attributes;
mod catalog;
#[doc(hidden)]
pub mod clients;
mod command;
mod compat;
mod const_str;
mod entries;
mod error;
mod flags;
mod glob;
mod key_spec;
mod keys;
mod lookup;
mod resolve;
#[doc(hidden)]
pub mod rows;
mod syntax;
mod table;

pub use arguments::{ArgFlags, ArgKind, ArgSpec, Group};
pub use attributes::Attributes;
pub use catalog::{Catalog, CommandSet};
pub use command::Command;
#[expect(deprecated, reason = "re-exported for compatibility")]
pub use compat::{
    AclCommand, ClientCommand, ClusterCommand, CommandCommand, CommandlogCommand, ConfigCommand,
    FunctionCommand, HotkeysCommand, LatencyCommand, MemoryCommand, ModuleCommand, NUMBERS,
    NodeCommand, PubsubCommand, ScriptCommand, SlowlogCommand,
};
pub use entries::{COMMAND_COUNT, TABLE};
pub use error::CommandError;
pub use flags::{AclCategories, CommandFlags, KeyFlags};
pub use glob::{Glob, glob_matches};
pub use key_spec::{BeginSearch, FindKeys, KeySpec};
pub use keys::{KeyFinder, KeyPosition, Keys};
pub use resolve::Table;

// The crates that appear in the public API, and their most used types.
pub use shoal_resp::{self, Args, ReplyWriter};
