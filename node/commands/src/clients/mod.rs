//! The fields and filters of `CLIENT LIST`, `CLIENT INFO` and `CLIENT KILL`.
//!
//! The module is public only for the node and the proxy, and can change in any release.

mod filter;
mod info;

pub use filter::ClientFilter;
pub use info::{ClientFlags, ClientInfo};
