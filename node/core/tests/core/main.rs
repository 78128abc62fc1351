//! Both planes, driven as a shell drives them: calls in, events out, time as a value.
//!
//! One program for all files: linking a program costs more than most tests take.

mod control_plane;
mod data_plane;
mod support;

// Both planes of several nodes.
mod cluster_databases;
mod large_values;
mod monitoring;
mod shutdown_failover;
mod slot_migration;
mod slot_stats;
