//! Persistence: the AOF, snapshots, loading, and the final save before a shutdown.

pub(crate) mod aof;
pub(crate) mod loading;
pub(crate) mod lost_data;
pub(crate) mod position;
pub(crate) mod shutdown;
pub(crate) mod snapshots;
