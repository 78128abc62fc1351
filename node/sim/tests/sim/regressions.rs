//! Faults of other clusters: each goes well here, and goes wrong when the rule that prevents it is broken.

use shoal_sim::{Prevention, Tale};

/// How often each is told, with other chances.
const SEEDS: u64 = 5;
const MUTANTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/mutants");

fn tell(issue: &str) {
    let tale = Tale::ALL.iter().find(|tale| tale.issue == issue);
    let tale = tale.unwrap_or_else(|| panic!("nobody tells {issue}"));
    for seed in 0..SEEDS {
        if let Err(stuck) = tale.play(seed) {
            panic!("{issue} with seed {seed}: {stuck}");
        }
    }
    match tale.prevention {
        // `fuzz/mutants/run` breaks the rule, and expects this test to fail.
        Prevention::Mutant(name) => {
            let patch = format!("{MUTANTS}/{name}.patch");
            assert!(std::fs::exists(&patch).unwrap_or(false), "no {patch}");
        }
        prevention => {
            let happens = (0..SEEDS).any(|seed| tale.play_unprevented(seed).is_err());
            assert!(happens, "{issue}: {prevention:?} prevents nothing");
        }
    }
}

#[test]
fn an_empty_replica_does_not_win() {
    tell("valkey 4425");
}

#[test]
fn an_empty_primary_does_not_wipe_its_replica() {
    tell("valkey 579");
}

#[test]
fn a_candidate_that_missed_an_epoch_is_elected() {
    tell("valkey 2169");
}

#[test]
fn of_equal_replicas_one_is_elected_at_once() {
    tell("valkey 762");
}

#[test]
fn shards_that_fail_together_all_recover() {
    tell("redis 9797");
}

#[test]
fn a_short_node_timeout_makes_a_short_failover() {
    tell("redis 5955");
}

#[test]
fn a_failover_remembers_what_was_moved() {
    tell("redis 6339");
}

#[test]
fn no_slot_is_left_to_nobody() {
    tell("redis 7116");
}

#[test]
fn two_owners_of_a_slot_become_one() {
    tell("redis 3776");
}

#[test]
fn who_is_forgotten_stays_forgotten() {
    tell("redis 10861");
}

#[test]
fn nobody_stays_half_met() {
    tell("valkey 1307");
}

#[test]
fn two_clusters_stay_two() {
    tell("redis 2472");
}

#[test]
fn nodes_with_other_addresses_are_found() {
    tell("redis 4289");
}

#[test]
fn who_loses_an_epoch_asks_again_soon() {
    tell("valkey 1640");
}

#[test]
fn a_replica_that_missed_the_verdict_hears_it() {
    tell("valkey 2181");
}

#[test]
fn a_shard_has_one_primary() {
    tell("valkey 2261");
}

#[test]
fn who_was_forgotten_does_not_introduce_itself() {
    tell("valkey 2788");
}

#[test]
fn the_old_owner_does_not_keep_a_slot_by_a_new_epoch() {
    tell("redis 12336");
}

#[test]
fn a_move_that_was_called_off_is_off_everywhere() {
    tell("valkey 998");
}

#[test]
fn a_dead_primary_is_of_its_replicas_shard() {
    tell("valkey 2090");
}

#[test]
fn who_is_gone_is_dialled_rarely() {
    tell("valkey 2122");
}

#[test]
fn a_planned_end_is_not_missed() {
    tell("valkey 939");
}

#[test]
fn who_asks_twice_does_not_wait_twice() {
    tell("valkey 3996");
}

#[test]
fn data_of_another_shard_does_not_win() {
    tell("valkey 885");
}

#[test]
fn old_data_is_better_than_none_if_so_configured() {
    tell("redis 2875");
}

#[test]
fn old_news_of_a_new_primary_are_old() {
    tell("valkey 1015");
}

#[test]
fn nobody_goes_back_to_a_dead_primary() {
    tell("valkey 3468");
}

#[test]
fn a_reset_replica_has_a_shard_of_its_own() {
    tell("valkey 2989");
}

#[test]
fn a_key_may_arrive_twice() {
    tell("redis 1616");
}

#[test]
fn a_slot_can_be_given_without_an_import() {
    tell("redis 2969");
}

#[test]
fn an_emptied_primary_stays_one_if_so_configured() {
    tell("redis 3083");
}
