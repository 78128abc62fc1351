//! The part of a node's memory budget that is left for data.

use crate::config::Config;
use crate::options::{self, Id};

/// The share of the budget for the data and the program.
pub const DATA_PERCENT: u64 = 85;
/// The part of that share that is left to the program and its threads.
const PROGRAM_BYTES: u64 = 16 << 20;
/// The budget from which the data gets at least four fifths.
const ROOMY_BYTES: u64 = 256 << 20;
/// The divisor of the memory limit, and the largest size, of an automatic replication backlog.
const BACKLOG_DIVISOR: u64 = 64;
const BACKLOG_MAX: u64 = 64 << 20;

/// Returns the bytes that data may use in a budget of `size` bytes, without [`extra_backlog`].
#[must_use]
#[inline]
pub fn data_share(size: u64) -> u64 {
    let limit = (size / 100 * DATA_PERCENT).saturating_sub(PROGRAM_BYTES.min(size / 4));
    limit.max(size.saturating_sub(size.max(ROOMY_BYTES) / 5))
}

/// Returns the bytes by which a node with a budget of `size` bytes enlarges its backlog.
#[must_use]
pub fn extra_backlog(config: &Config, size: u64) -> u64 {
    if !config.read(options::CLUSTER_MANAGED) || !config.has_default(Id::REPL_BACKLOG_SIZE) {
        return 0;
    }
    let limits = [size, config.maxmemory()].into_iter().filter(|it| *it > 0);
    let backlog = limits.fold(BACKLOG_MAX, |max, it| max.min(it / BACKLOG_DIVISOR));
    backlog.saturating_sub(config.repl_backlog_size())
}
