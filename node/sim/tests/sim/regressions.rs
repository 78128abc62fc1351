//! Regression scenarios from Redis and Valkey issues. Each passes, and fails without its safeguard.

use shoal_sim::{Prevention, Regression};

const SEEDS: u64 = 5;
const MUTANTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/mutants");

fn check(issue: &str) {
    let regression = Regression::ALL
        .iter()
        .find(|regression| regression.issue == issue);
    let regression = regression.unwrap_or_else(|| panic!("nobody tells {issue}"));
    for seed in 0..SEEDS {
        if let Err(error) = regression.run(seed) {
            panic!("{issue} with seed {seed}: {error}");
        }
    }
    match regression.prevention {
        // `fuzz/mutants/run` breaks the rule, and expects this test to fail.
        Prevention::Mutant(name) => {
            let patch = format!("{MUTANTS}/{name}.patch");
            assert!(std::fs::exists(&patch).unwrap_or(false), "no {patch}");
        }
        prevention => {
            let happens = (0..SEEDS).any(|seed| regression.run_without_safeguard(seed).is_err());
            assert!(happens, "{issue}: {prevention:?} prevents nothing");
        }
    }
}

#[test]
fn empty_replica_is_not_elected() {
    check("valkey 4425");
}

#[test]
fn empty_primary_does_not_wipe_its_replica() {
    check("valkey 579");
}

#[test]
fn candidate_with_stale_epoch_is_elected() {
    check("valkey 2169");
}

#[test]
fn replicas_with_equal_offsets_do_not_split_votes() {
    check("valkey 762");
}

#[test]
fn shards_that_fail_together_all_recover() {
    check("redis 9797");
}

#[test]
fn short_node_timeout_gives_fast_failover() {
    check("redis 5955");
}

#[test]
fn failover_preserves_migrating_state() {
    check("redis 6339");
}

#[test]
fn setslot_node_on_source_only_transfers_slot() {
    check("redis 7116");
}

#[test]
fn slot_conflict_with_equal_epochs_is_resolved() {
    check("redis 3776");
}

#[test]
fn forget_propagates_to_all_nodes() {
    check("redis 10861");
}

#[test]
fn meet_completes_after_receiver_crash() {
    check("valkey 1307");
}

#[test]
fn meet_does_not_merge_differently_named_clusters() {
    check("redis 2472");
}

#[test]
fn nodes_with_swapped_addresses_rejoin() {
    check("redis 4289");
}

#[test]
fn candidate_losing_shared_epoch_retries_quickly() {
    check("valkey 1640");
}

#[test]
fn replica_that_missed_fail_message_is_promoted() {
    check("valkey 2181");
}

#[test]
fn old_primaries_follow_winner_after_two_failovers() {
    check("valkey 2261");
}

#[test]
fn forgotten_running_node_does_not_rejoin() {
    check("valkey 2788");
}

#[test]
fn epoch_bump_of_old_owner_does_not_reclaim_slot() {
    check("redis 12336");
}

#[test]
fn aborted_migration_is_cleared_on_restarted_replica() {
    check("valkey 998");
}

#[test]
fn new_node_puts_failed_primary_in_shard_of_its_replica() {
    check("valkey 2090");
}

#[test]
fn reconnects_to_failed_nodes_are_rate_limited() {
    check("valkey 2122");
}

#[test]
fn planned_shutdown_fails_over_immediately() {
    check("valkey 939");
}

#[test]
fn repeated_failover_command_does_not_restart_failover() {
    check("valkey 3996");
}

#[test]
fn replica_with_data_of_another_shard_is_not_elected() {
    check("valkey 885");
}

#[test]
fn stale_replica_is_elected_with_validity_factor_zero() {
    check("redis 2875");
}

#[test]
fn stale_heartbeat_does_not_demote_new_primary() {
    check("valkey 1015");
}

#[test]
fn stale_heartbeat_does_not_reattach_replica_to_failed_primary() {
    check("valkey 3468");
}

#[test]
fn reset_replica_gets_new_shard_id() {
    check("valkey 2989");
}

#[test]
fn migrate_retry_after_timeout_succeeds() {
    check("redis 1616");
}

#[test]
fn setslot_node_without_importing_converges() {
    check("redis 2969");
}

#[test]
fn primary_without_slots_keeps_role_if_replica_migration_is_off() {
    check("redis 3083");
}
