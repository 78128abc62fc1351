//! Regression scenarios from Redis and Valkey issues. Each passes, and fails without its safeguard.

use std::ops::Range;

use shoal_sim::{Prevention, Regression, regressions};

const SEEDS: u64 = 5;
const MUTANTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/mutants");

fn check_seeds(regression: &Regression, seeds: Range<u64>) {
    for seed in seeds {
        if let Err(error) = regression.run(seed) {
            panic!("{} with seed {seed}: {error}", regression.issue);
        }
    }
}

/// Checks that the scenario passes, and that its safeguard is what makes it pass.
fn check(regression: &Regression) {
    let issue = regression.issue;
    check_seeds(regression, 0..1);
    match regression.prevention {
        // Only check that the patch exists. `fuzz/mutants/run` applies it to remove the safeguard,
        // and expects the tests that it names to fail.
        Prevention::Mutant(name) => {
            let patch = format!("{MUTANTS}/{name}.patch");
            assert!(std::fs::exists(&patch).unwrap_or(false), "no {patch}");
        }
        prevention => {
            let fails = (0..SEEDS).any(|seed| regression.run_without_safeguard(seed).is_err());
            assert!(
                fails,
                "{issue}: {prevention:?} is not needed for the scenario to pass"
            );
        }
    }
}

#[test]
fn empty_replica_is_not_elected() {
    check(&regressions::EMPTY_REPLICA);
}

#[test]
fn primary_that_restarts_empty_does_not_erase_the_data_on_its_replica() {
    check(&regressions::EMPTY_PRIMARY);
}

#[test]
fn replica_is_elected_even_if_it_missed_the_last_epoch_bump_of_its_primary() {
    check(&regressions::OUTDATED_CANDIDATE);
}

#[test]
fn replicas_with_equal_offsets_do_not_split_votes() {
    check(&regressions::EQUAL_REPLICAS);
}

#[test]
fn shards_that_fail_together_all_recover() {
    check(&regressions::SPLIT_VOTES);
}

#[test]
fn short_node_timeout_gives_fast_failover() {
    check(&regressions::SHORT_NODE_TIMEOUT);
}

#[test]
fn failover_preserves_migrating_state() {
    check(&regressions::FAILOVER_DURING_MIGRATION);
}

#[test]
fn migration_target_becomes_slot_owner_even_if_only_the_source_receives_setslot_node() {
    check(&regressions::UNOWNED_SLOT);
}

#[test]
fn slot_conflict_with_equal_epochs_is_resolved() {
    check(&regressions::TWO_OWNERS);
}

#[test]
fn forget_propagates_to_all_nodes() {
    check(&regressions::FORGET_ON_ONE_NODE);
}

#[test]
fn cluster_meet_completes_even_if_the_other_node_restarts_during_the_handshake() {
    check(&regressions::CRASH_DURING_MEET);
}

#[test]
fn meet_does_not_merge_differently_named_clusters() {
    check(&regressions::TWO_CLUSTERS);
}

#[test]
fn nodes_with_swapped_addresses_rejoin() {
    check(&regressions::SWAPPED_ADDRESSES);
}

#[test]
fn replicas_of_two_failed_primaries_are_promoted_quickly_even_if_elections_collide() {
    check(&regressions::SHARED_EPOCH);
}

#[test]
fn replica_that_missed_fail_message_is_promoted() {
    check(&regressions::MISSED_FAIL);
}

#[test]
fn two_former_primaries_of_a_shard_rejoin_as_replicas_of_the_current_primary() {
    check(&regressions::SECOND_PRIMARY);
}

#[test]
fn node_removed_with_cluster_forget_does_not_rejoin_even_if_it_keeps_running() {
    check(&regressions::FORGOTTEN_WHILE_RUNNING);
}

#[test]
fn slot_stays_with_new_owner_when_the_old_owner_bumps_its_epoch() {
    check(&regressions::EPOCH_BUMP_OF_OLD_OWNER);
}

#[test]
fn replica_that_was_down_when_a_migration_was_aborted_clears_its_migrating_state() {
    check(&regressions::ABORTED_MIGRATION);
}

#[test]
fn new_node_puts_a_failed_primary_and_its_replica_in_the_same_shard() {
    check(&regressions::SHARD_OF_FAILED_PRIMARY);
}

#[test]
fn reconnects_to_failed_nodes_are_rate_limited() {
    check(&regressions::RECONNECT_STORM);
}

#[test]
fn planned_shutdown_fails_over_immediately() {
    check(&regressions::PLANNED_SHUTDOWN);
}

#[test]
fn repeated_failover_command_does_not_restart_failover() {
    check(&regressions::REPEATED_FAILOVER_COMMAND);
}

#[test]
fn replica_with_data_of_another_shard_is_not_elected() {
    check(&regressions::DATA_OF_ANOTHER_SHARD);
}

#[test]
fn replica_restarted_from_rdb_of_another_shard_is_not_elected() {
    check(&regressions::DATA_OF_ANOTHER_SHARD_ON_DISK);
}

#[test]
fn stale_replica_is_elected_if_the_replica_validity_factor_is_zero() {
    check(&regressions::STALE_REPLICA);
}

#[test]
fn stale_heartbeat_does_not_demote_new_primary() {
    check(&regressions::STALE_HEARTBEAT);
}

#[test]
fn stale_heartbeat_does_not_reattach_replica_to_failed_primary() {
    check(&regressions::STALE_HEARTBEAT_AMONG_REPLICAS);
}

#[test]
fn reset_replica_gets_new_shard_id() {
    check(&regressions::SHARD_OF_RESET_REPLICA);
}

#[test]
fn migrate_can_be_retried_after_a_timeout_left_the_key_on_both_nodes() {
    check(&regressions::MIGRATE_TIMEOUT);
}

#[test]
fn all_nodes_agree_on_the_new_slot_owner_even_if_setslot_importing_was_skipped() {
    check(&regressions::SETSLOT_WITHOUT_IMPORTING);
}

#[test]
fn primary_that_loses_all_slots_stays_a_primary_if_replica_migration_is_disabled() {
    check(&regressions::EMPTIED_PRIMARY);
}

#[test]
#[ignore = "slow"]
fn all_scenarios_pass_with_further_seeds() {
    for regression in &Regression::ALL {
        check_seeds(regression, 1..SEEDS);
    }
}
