//! The fields and filters of `CLIENT LIST`, `CLIENT INFO` and `CLIENT KILL`.
//!
//! The node and the proxy share this module.

mod filter;
mod info;

pub use filter::ClientFilter;
pub use info::{ClientFlags, ClientInfo};
