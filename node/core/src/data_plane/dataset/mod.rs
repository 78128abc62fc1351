//! The state of active expiry, eviction, defragmentation and memory accounting, and the function
//! libraries.

pub(crate) mod defrag;
pub(crate) mod evict;
pub(crate) mod expire;
pub(crate) mod functions;
pub(crate) mod import_lease;
pub(crate) mod large_payloads;
pub(crate) mod memory;
pub(crate) mod replica_ttl_keys;
