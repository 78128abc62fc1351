#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod append_only;
mod args;
#[doc(hidden)]
pub mod budget;
mod check;
mod comment;
mod commit;
mod compat;
mod config;
mod error;
mod format;
mod get;
mod getters;
#[doc(hidden)]
pub mod info_fields;
mod kind;
mod line;
mod load;
mod local;
mod managed_tls;
mod newer;
mod number;
pub mod options;
mod process;
#[cfg(test)]
mod reference;
mod rewrite;
mod rewrite_lines;
mod secrets;
mod set;
mod special;
mod table;
mod text;
mod title;
mod value;

pub use append_only::AppendFsync;
#[doc(hidden)]
pub use append_only::AppendOnly;
pub use args::CommandLine;
#[doc(hidden)]
pub use commit::Commit;
#[expect(deprecated, reason = "existing programs use them")]
pub use compat::{
    Change, NamedPlace, OptionId, OptionSpec, Seed, TABLE, lookup, processors, split_words,
};
pub use config::{Config, Directives, is_sensitive};
pub use error::{FatalError, SetError};
#[doc(hidden)]
pub use error::{NO_SENTINEL, REDIS_VERSION};
pub use getters::{Allowed, DisklessLoad, LogLevel, ShutdownFlags, Supervised, TlsAuthClients};
pub use kind::{Check, Flags, Kind};
pub use line::{quote, split_args};
pub use load::{Host, LINE_LEN_MAX};
pub use number::memory;
#[doc(hidden)]
pub use process::{OomScores, Syslog, parse_cpu_list};
pub use rewrite_lines::REWRITE_MARKER;
pub use secrets::{hide_url_secrets, public_arguments};
pub use set::{SetContext, Update};
pub use shoal_slots::{ClusterAuth, EndpointType, UnresolvedAddress};
pub use text::{TextError, read_text};
pub use value::{BufferLimit, Value};
