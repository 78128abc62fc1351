//! Random commands, and a real server whose replies to them are the expected ones.
//!
//! - `SHOAL_DIFFERENTIAL`: number of commands per family and protocol, such as 2000000.
//! - `SHOAL_SEED`: random seed.
//! - `SHOAL_REDIS_SERVER`: the executable that replaces `redis-server`. With Redis 7.0, the
//!   keyspace uses that version's encodings.

mod arguments;
pub mod conditions;
mod family;
pub mod fields;
mod replies;
mod server;

pub use arguments::{pick, value};
pub use family::*;
pub use replies::{canonical, frame, random_choices, same_reply};
pub use server::{Redis, is_of_7_0};
