//! The names of the fields that Shoal adds to `CLUSTER INFO` and `INFO` for its management crates.
//!
//! A reader takes a missing field for a default, so a misspelled name would go unnoticed. Nodes of
//! different releases read each other's fields, so a name must never change.

#![allow(missing_docs, reason = "the manual describes the fields")]

// Fields of `CLUSTER INFO`.
pub const CLUSTER_AUTOPILOT: &str = "cluster_autopilot";
pub const CLUSTER_AUTOPILOT_DETAIL: &str = "cluster_autopilot_detail";
pub const CLUSTER_AUTOPILOT_DRAINING: &str = "cluster_autopilot_draining";
pub const CLUSTER_AUTOPILOT_GOALS_COMPLETED: &str = "cluster_autopilot_goals_completed";
pub const CLUSTER_AUTOPILOT_GOALS_FAILED: &str = "cluster_autopilot_goals_failed";
pub const CLUSTER_AWAITS_AUTOPILOT: &str = "cluster_awaits_autopilot";
pub const CLUSTER_ID: &str = "cluster_id";
pub const CLUSTER_LIBRARIES_VERSION: &str = "cluster_libraries_version";
pub const CLUSTER_LOCK_HOLDER: &str = "cluster_lock_holder";
pub const CLUSTER_MANAGED: &str = "cluster_managed";
pub const CLUSTER_MANUAL_CHANGES: &str = "cluster_manual_changes";
pub const CLUSTER_MEMBERSHIP: &str = "cluster_membership";
pub const CLUSTER_MEMBERSHIP_DETAIL: &str = "cluster_membership_detail";
pub const CLUSTER_RECORD_RESETS: &str = "cluster_record_resets";
pub const CLUSTER_REFUSING_CLIENTS: &str = "cluster_refusing_clients";
pub const CLUSTER_REFUSING_LOGINS: &str = "cluster_refusing_logins";
pub const CLUSTER_REPLACES: &str = "cluster_replaces";
pub const CLUSTER_SETTINGS_ERROR: &str = "cluster_settings_error";
pub const CLUSTER_SETTINGS_PENDING: &str = "cluster_settings_pending";
pub const CLUSTER_SETTINGS_VERSION: &str = "cluster_settings_version";
pub const CLUSTER_VOTERS: &str = "cluster_voters";
pub const CLUSTER_VOTERS_RESET: &str = "cluster_voters_reset";

// Fields of `INFO`.
pub const AOF_APPENDED_BYTES: &str = "aof_appended_bytes";
pub const AOF_SYNCED_BYTES: &str = "aof_synced_bytes";
pub const AWAITED_COPIES: &str = "awaited_copies";
pub const EVICTED_RECENTLY: &str = "evicted_recently";
pub const LIMITS_ACTING_MS: &str = "limits_acting_ms";
pub const MASTER_LINK_DOWN_REASON: &str = "master_link_down_reason";
pub const MAXMEMORY_EFFECTIVE: &str = "maxmemory_effective";
pub const FILE_HAS_FOUNDERS: &str = "file_has_founders";
pub const RENAMED_COMMANDS: &str = "renamed_commands";
pub const RESTART_CHANGES: &str = "restart_changes";
pub const RESTART_PROBLEM: &str = "restart_problem";
pub const SHOAL_VERSION: &str = "shoal_version";
