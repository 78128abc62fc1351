//! The conditions under which the autopilot holds back.

use std::time::Duration;

use shoal_autopilot::{Change, Decision, Timers, Vote};

use super::model::{Model, id};
use super::{assert_waits, shards, voters};

#[test]
fn manual_change_pauses_all_goals_for_one_grace_period() {
    let mut model = Model::new("A Bc Ca");
    model.add("b");
    model.node(2).manual_changes = 1;
    assert_waits(model.run(), "manual change of the topology on n2:6379");
    model.wait(599);
    assert_waits(model.run(), "manual change");
    model.wait(1);
    assert_eq!(model.run(), Decision::Idle);
    assert_eq!(shards(&model), "ab bc ca");
}

#[test]
fn manual_change_after_a_restart_is_noticed_although_the_counter_is_not_higher() {
    let mut model = Model::new("Ab Bc Ca");
    model.node(1).manual_changes = 3;
    assert_eq!(model.settle(), Decision::Idle);
    (model.node(1).manual_changes, model.node(1).run_id) = (1, "second".into());
    assert_waits(model.run(), "manual change");
}

#[test]
fn nothing_happens_without_a_majority_of_the_voters() {
    let mut model = Model::new("aBc bC cA");
    model.add("abc");
    model.kill(1);
    model.node(4).vote = Vote::Lost;
    assert_waits(model.settle(), "No majority of the voters");
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn no_data_is_touched_while_more_than_a_third_of_the_members_are_down() {
    let mut model = Model::new("Abb Bbb Cbb");
    [1, 2, 4, 7].into_iter().for_each(|it| model.kill(it));
    assert_waits(model.settle(), "(4 of 9)");
    assert_eq!(model.goals.len(), 0);
    model.add("a");
    model.run();
    assert_eq!(
        model.goals[0],
        [Change::Attach {
            node: id(9),
            primary: id(0)
        }]
    );
    assert!(model.goals.concat().contains(&Change::Forget(id(1))));
}

#[test]
fn dead_members_whose_places_are_filled_are_not_reported_as_a_partition() {
    let mut model = Model::new("ABCabc");
    (3..6).for_each(|it| model.kill(it));
    assert_waits(model.run(), "is given up within");
}

#[test]
fn shard_without_a_running_copy_only_lets_empty_nodes_join_the_others() {
    let mut model = Model::new("a Bcc C Ab");
    model.kill(0);
    model.node(6).is_draining = true;
    model.add("aab");
    assert_waits(model.settle(), "has no copy that serves");
    let mut changes = model.goals.iter().flatten();
    assert!(changes.all(|it| matches!(it, Change::Attach { .. })));
    assert_eq!(model.copies(id(4)), 2);
}

#[test]
fn primary_that_awaits_its_promotion_stops_removals() {
    let mut model = Model::new("Abc Bc Ca");
    model.node(3).awaits_promotion = true;
    model.node(2).is_draining = true;
    assert_waits(model.settle(), "n3:6379 does not serve");
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn replica_of_a_primary_that_has_restarted_empty_stays_even_without_a_target() {
    let mut model = Model::new("Ab B C");
    model.policy.replicas = 0;
    (model.node(0).is_cluster_ok, model.node(1).is_draining) = (false, true);
    assert_waits(model.settle(), "cluster_state:ok on n0:6379");
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn replicas_of_a_failed_migration_target_keep_their_data_until_the_source_has_finished() {
    let mut model = Model::new("Ab Bc Ca");
    model.add("ab");
    model.node(7).primary = Some(id(6));
    model.node(0).is_migrating = true;
    model.kill(6);
    model.settle();
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn draining_replica_leaves_only_once_its_replacement_is_synchronized() {
    let mut model = Model::new("Ab Bc Ca");
    model.node(1).is_draining = true;
    assert_waits(model.settle(), "n1:6379 stays until the shard of n0:6379");
    model.add("b");
    model.step();
    assert_waits(model.step(), "2 synchronized copies");
    assert_eq!(model.run(), Decision::Idle);
    let (detach, reset) = (Change::Detach(id(1)), Change::Reset(id(1)));
    assert_eq!(
        model.goals[1..].concat(),
        [detach, reset, Change::Forget(id(1))]
    );
}

#[test]
fn failed_primary_of_an_unknown_shard_stays_until_all_shards_are_complete() {
    let mut model = Model::new("Ab Bc C");
    model.add("a");
    model.kill(5);
    assert_waits(model.settle(), "stays until the shard of n4:6379");
    model.add("a");
    assert_eq!(model.settle(), Decision::Idle);
}

#[test]
fn synchronous_replication_raises_the_target_and_ignores_ineligible_replicas() {
    let mut model = Model::new("ABCa");
    model.layout.min_sync_replicas = Some(1);
    model.node(3).is_sync_eligible = false;
    model.node(2).is_draining = true;
    assert_waits(
        model.settle(),
        "3 synchronized copies without it, instead of 2",
    );
}

#[test]
fn votes_and_members_stay_until_a_majority_of_the_voters_have_the_settings() {
    let mut model = Model::new("Abc Bc Ca");
    model.node(0).has_settings = false;
    model.node(3).has_settings = false;
    (model.node(2).is_draining, model.node(5).is_draining) = (true, true);
    assert_waits(model.settle(), "current shared settings");
    assert_eq!(voters(&model), [0, 3, 5]);
    assert!(!model.goals.concat().contains(&Change::Reset(id(2))));
}

#[test]
fn shard_without_the_libraries_gets_no_slots() {
    let mut model = Model::new("Ab Bc Ca");
    model.add("ab");
    (model.node(6).has_libraries, model.node(7).has_libraries) = (false, false);
    assert_waits(model.settle(), "gets no slots");
    assert_eq!(model.moved, 0);
}

#[test]
fn failed_change_backs_off_up_to_an_hour_while_others_proceed() {
    let mut model = Model::new("Abc Bca Ca");
    (model.node(1).is_draining, model.node(4).is_draining) = (true, true);
    let mut delays = Vec::new();
    while let (Decision::Goal(goal), ..14) = (model.decide(), delays.len()) {
        assert_eq!(goal.changes(), [Change::Detach(id(1))]);
        (model.timers).record_failure(model.now, &goal.changes()[0], None, "no reply");
        assert_waits(model.run(), "has failed: no reply");
        assert!(model.layout.member(id(4)).is_none());
        let began = model.now;
        while let Decision::Wait(_) = model.decide() {
            model.now = model.timers.next_deadline(&model.policy).unwrap();
        }
        delays.push(model.now.since(began).as_secs());
    }
    assert_eq!(delays[..3], [1, 2, 4]);
    assert_eq!(delays[11..], [2048, 3600, 3600]);
}

#[test]
fn change_that_keeps_being_undone_backs_off() {
    let mut model = Model::new("Ab Bc Ca");
    for _ in 0..5 {
        model.node(0).vote = Vote::Lost;
        assert!(matches!(model.step(), Decision::Goal(_)));
    }
    model.node(0).vote = Vote::Lost;
    assert_waits(model.step(), "keeps undoing");
}

#[test]
fn new_leader_starts_the_grace_period_again() {
    let mut model = Model::new("Ab Bcb Ca");
    model.kill(1);
    model.wait(599);
    model.timers = Timers::new(model.now);
    model.wait(599);
    assert_waits(model.run(), "is given up within 60 s");
    model.wait(1);
    model.run();
    assert_eq!(shards(&model), "ab bc ca");
}

#[test]
fn growth_waits_for_a_quiet_minute_which_a_restart_begins_again() {
    let mut model = Model::new("Ab Bc Ca");
    model.add("ab");
    model.wait(59);
    assert_waits(model.run(), "healthy and unchanged for 60 s");
    model.node(3).run_id = "second".into();
    model.wait(59);
    assert_waits(model.run(), "healthy and unchanged");
    assert_eq!(model.goals.len(), 0);
    model.wait(1);
    assert_eq!(model.run(), Decision::Idle);
    assert_eq!(model.owners().count(), 4);
}

#[test]
fn quiet_period_is_no_longer_than_the_grace_period() {
    let mut model = Model::new("Ab Bc Ca");
    model.policy.grace = Duration::from_secs(5);
    model.add("ab");
    model.wait(5);
    assert_eq!(model.run(), Decision::Idle);
}

#[test]
fn running_migration_and_disagreement_delay_the_next_migration() {
    let mut model = Model::new("Ab Bc Ca");
    model.policy.shards = Some(2);
    model.node(0).is_migrating = true;
    assert_waits(model.settle(), "slot migration on n0:6379");
    model.node(0).is_migrating = false;
    model.layout.disagreement = Some("Waiting for n1".into());
    assert_waits(model.settle(), "Waiting for n1");
    assert_eq!(model.goals.len(), 0);
}
