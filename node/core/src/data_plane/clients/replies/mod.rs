//! Buffers, limits and statistics for client output.

pub(crate) mod barrier;
pub(crate) mod errors;
pub(crate) mod eviction_output;
pub(crate) mod pending_push;
pub(crate) mod reply_limit;
mod respond;
pub(crate) mod shared_output;
