//! Both planes, driven as a shell drives them: calls in, events out, time as a value.
//!
//! One program for all files: linking a program costs more than most tests take.

mod control_plane;
mod data_plane;
mod support;

// Both planes of several nodes.
#[path = "../../../sim/tests/sim/cluster_databases.rs"]
mod cluster_databases;
#[path = "../../../sim/tests/sim/large_values.rs"]
mod large_values;
mod monitoring;
#[path = "../../../sim/tests/sim/shutdown_failover.rs"]
mod shutdown_failover;
#[path = "../../../sim/tests/sim/slot_migration.rs"]
mod slot_migration;
#[path = "../../../sim/tests/sim/slot_stats.rs"]
mod slot_stats;
