#![doc = include_str!("../README.md")]
#![forbid(unsafe_code)]

mod commands;
mod filter;
mod hash;
mod header;
mod limits;
mod options;
mod shape;
mod stored;
mod sub_filter;

use commands::add::{add, insert, madd};
use commands::chunks::{loadchunk, scandump};
use commands::create::reserve;
use commands::exists::{exists, mexists};
use commands::info::{card, debug, info};
use filter::Filter;

/// A write has the same result as in Redis, bit for bit, so `shoal import` may replay it.
const EXACT_REPLAY: &[&str] = &["module_replay:exact"];

shoal_keyspace::extension! {
    /// The Bloom filter extension: the `BF.*` commands and the value type `MBbloom--`.
    pub static BLOOM { name: "bf", version: 80800, category: "bloom", types: [Filter] }
    /// Checks whether an item may be in a Bloom filter.
    fn exists "BF.EXISTS key item" {
        since: "1.0.0", cost: "O(K) for K hashes in all sub-filters", flags: "readonly fast",
        keys: "RO",
    }
    /// Adds an item to a Bloom filter, and creates the filter if needed.
    fn add "BF.ADD key item" {
        since: "1.0.0", cost: "O(K) for K hashes in all sub-filters", flags: "write denyoom",
        keys: "RW insert", tips: EXACT_REPLAY,
    }
    /// Checks whether each of several items may be in a Bloom filter.
    fn mexists "BF.MEXISTS key item..." {
        since: "1.0.0", cost: "O(K) for each item", flags: "readonly fast", keys: "RO",
    }
    /// Adds several items to a Bloom filter, and creates the filter if needed.
    fn madd "BF.MADD key item..." {
        since: "1.0.0", cost: "O(K) for each item", flags: "write denyoom", keys: "RW insert", tips: EXACT_REPLAY,
    }
    /// Adds items to a Bloom filter, and creates the filter with the given options if needed.
    fn insert "BF.INSERT key [CAPACITY capacity:integer] [ERROR error:double] [EXPANSION expansion:integer] [NOCREATE] [NONSCALING] ITEMS item..." {
        since: "1.0.0", cost: "O(K) for each item", flags: "write denyoom", keys: "RW insert", tips: EXACT_REPLAY,
    }
    /// Creates an empty Bloom filter.
    fn reserve "BF.RESERVE key error_rate:double capacity:integer [EXPANSION expansion:integer] [NONSCALING]" {
        since: "1.0.0", cost: "O(1)", flags: "write denyoom", keys: "RW insert", tips: EXACT_REPLAY,
    }
    /// Returns the number of items that were added to a Bloom filter.
    fn card "BF.CARD key" {
        since: "2.4.4", cost: "O(1)", flags: "readonly fast", keys: "RO",
    }
    /// Returns the capacity, the size and other properties of a Bloom filter.
    fn info "BF.INFO key [field=(CAPACITY | SIZE | FILTERS | ITEMS | EXPANSION)]" {
        since: "1.0.0", cost: "O(N) for N sub-filters", flags: "readonly fast", keys: "RO",
    }
    /// Returns the next chunk of a Bloom filter, for BF.LOADCHUNK.
    fn scandump "BF.SCANDUMP key iterator:integer" {
        since: "1.0.0", cost: "O(N) for a chunk of N bytes", flags: "readonly fast",
        keys: "RO access",
    }
    /// Restores a chunk that BF.SCANDUMP returned.
    fn loadchunk "BF.LOADCHUNK key iterator:integer data" {
        since: "1.0.0", cost: "O(N) for a chunk of N bytes", flags: "write denyoom",
        keys: "RW update", tips: EXACT_REPLAY,
    }
    /// Describes the sub-filters of a Bloom filter.
    fn debug "BF.DEBUG key" {
        since: "1.0.0", cost: "O(N) for N sub-filters", flags: "readonly fast", keys: "RO",
    }
}
