//! End-to-end tests with real processes. They mostly wait, so they run in parallel in one binary.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

/// Asserts that a string contains a substring, and prints both on failure.
macro_rules! assert_contains {
    ($text:expr, $part:expr) => {
        assert!($text.contains($part), "{:?} is not in: {}", $part, $text)
    };
}

mod harness;

mod append_only;
mod archive;
mod audit;
mod back_pressure;
mod bad_input;
mod build_identity;
mod capture;
mod check_aof;
mod cluster;
mod cluster_cli;
mod cluster_client;
mod cluster_client_info;
mod cluster_clients;
mod cluster_databases;
mod cluster_failover;
mod cluster_faults;
mod cluster_mixed;
mod cluster_netns;
mod cluster_reshard;
mod cluster_secret;
#[cfg(all(feature = "bloom", feature = "json"))]
mod command_reference;
mod comparison;
mod config;
mod connections;
mod crash;
mod crates;
mod create;
mod dashboard;
mod dashboard_console;
mod dashboard_page;
#[cfg(feature = "jemalloc")]
mod defrag;
mod disk_full;
mod embedded;
mod faulty_targets;
mod handover;
mod hostnames;
#[cfg(target_os = "linux")]
mod hot_functions;
mod idle_connections;
mod import;
mod io_threads;
mod io_threads_kill;
mod kill;
mod large_values;
mod lifecycle;
mod local;
mod local_sync;
mod managed;
mod manual;
mod manual_reference;
#[cfg(all(feature = "jemalloc", target_os = "linux"))]
mod memory;
mod metrics;
mod nodes_conf;
mod object_storage;
mod observe;
mod options;
mod overload;
mod own_files;
mod packaging;
mod peers;
mod persistence;
mod process;
mod proxy;
mod readiness;
mod redis_cli;
mod releases;
mod replication_matrix;
mod restart;
mod restore;
mod secrets;
mod sentinel;
mod set_aside;
mod simulate;
mod single;
mod slot_migration;
mod standalone;
mod subcommands;
mod sync_replication;
mod testkit;
mod tls;
mod use_cases;
mod voters;
