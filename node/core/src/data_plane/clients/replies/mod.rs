//! Output that is on its way to a client: its buffers, limits and statistics.

pub(crate) mod barrier;
pub(crate) mod eviction_output;
pub(crate) mod errors;
pub(crate) mod pending_push;
pub(crate) mod reply_limit;
pub(crate) mod shared_output;
