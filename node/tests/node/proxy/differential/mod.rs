//! The differential tests of the data types, through the proxy of a three-shard cluster.
//!
//! The tests are those of `shoal-keyspace`. Only their module `compare` is replaced.

mod compare;

#[path = "../../../../keyspace/tests/differential/bits.rs"]
mod bits;
#[path = "../../../../keyspace/tests/differential/generic.rs"]
mod generic;
#[path = "../../../../keyspace/tests/differential/geo.rs"]
mod geo;
#[path = "../../../../keyspace/tests/differential/hashes.rs"]
mod hashes;
#[path = "../../../../keyspace/tests/differential/hyperloglog.rs"]
mod hyperloglog;
#[path = "../../../../keyspace/tests/differential/lcs.rs"]
mod lcs;
#[path = "../../../../keyspace/tests/differential/lists.rs"]
mod lists;
#[path = "../../../../keyspace/tests/differential/sets.rs"]
mod sets;
#[path = "../../../../keyspace/tests/differential/sorting.rs"]
mod sorting;
#[path = "../../../../keyspace/tests/differential/streams.rs"]
mod streams;
#[path = "../../../../keyspace/tests/differential/strings.rs"]
mod strings;
#[path = "../../../../keyspace/tests/differential/zsets.rs"]
mod zsets;
