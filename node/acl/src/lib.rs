#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

pub mod audit;
mod commands;
mod compat;
mod databases;
mod denied;
mod error;
mod file;
mod log;
mod node_handshake;
mod node_login;
mod parse;
mod password;
mod password_generator;
mod selector;
mod user;
mod users;
mod visibility;

#[expect(deprecated, reason = "re-exported for compatibility")]
pub use compat::Tokens;
pub use databases::Databases;
pub use denied::{Denied, Reason};
pub use error::{RuleError, SetUserError};
pub use log::{Context, Entry, Log};
pub use node_handshake::{HandshakeStep, NodeHandshake};
pub use node_login::{NodeClaim, NodeLogin};
pub use parse::is_name;
pub use password::PasswordHash;
pub use password_generator::PasswordGenerator;
pub use selector::{KeyPattern, Permissions, Selector};
pub use user::{Policy, User, UserFlags};
pub use users::{Changed, Users};

// The crates that appear in the public API, and their most used types.
pub use shoal_commands::{self, Catalog, Command, TABLE};
pub use shoal_resp::{self, Args};
pub use shoal_slots::{self, UnixMillis};
