//! Failed, returning and draining nodes, and the spread over zones.

use shoal_autopilot::{Address, Change, Decision, Health, Vote};

use super::model::{Model, id};
use super::{assert_waits, shards, voters};

#[test]
fn lost_vote_is_restored_immediately() {
    let mut model = Model::new("Ab Bc Ca");
    model.node(2).vote = Vote::Lost;
    assert_eq!(model.run(), Decision::Idle);
    assert_eq!(model.goals, [[Change::AddVoters(vec![id(2)])]]);
}

#[test]
fn dead_voter_loses_its_vote_to_its_zone_and_stays_listed_without_a_spare() {
    let mut model = Model::new("Ab Bc Ca");
    model.kill(4);
    assert_waits(model.run(), "is down");
    assert_eq!(voters(&model), [0, 2, 3]);
    assert_waits(model.settle(), "add a node");
    assert_eq!(voters(&model), [0, 2, 3]);
    assert!(model.layout.member(id(4)).is_some());
}

#[test]
fn voter_that_is_down_loses_its_vote_before_a_draining_one() {
    let mut model = Model::new("Ab Bc Ca");
    model.node(1).vote = Vote::Held;
    model.node(2).is_draining = true;
    model.kill(1);
    model.run();
    assert_eq!(model.goals[0], [Change::RemoveVoter(id(1))]);
}

#[test]
fn voters_follow_the_number_of_zones_and_spread_over_them() {
    let mut model = Model::new("Ab Ac Ab");
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(voters(&model), [0, 1, 3]);
    model.add("de");
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(voters(&model), [0, 1, 3, 6, 7]);
    model.node(7).domain = "d".into();
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(voters(&model).len(), 3);
}

#[test]
fn arbiter_gets_a_vote_and_no_data() {
    let mut model = Model::new("AB Ab b");
    model.add("c");
    model.node(5).is_arbiter = true;
    assert_waits(model.settle(), "1 of 2 copies");
    assert!(voters(&model).contains(&5));
    assert_eq!((model.node(5).primary, model.copied), (None, 0));
}

#[test]
fn new_nodes_join_the_neediest_shards_in_other_zones_with_one_goal() {
    let mut model = Model::new("A B Ca");
    model.add("ab");
    assert_eq!(model.run(), Decision::Idle);
    assert_eq!((shards(&model), model.goals.len()), ("ab ba ca".into(), 1));
}

#[test]
fn spare_replaces_a_dead_node_only_after_the_grace_period() {
    let mut model = Model::new("Ab Bcc Ca");
    model.kill(1);
    model.wait(599);
    assert_waits(model.run(), "is down");
    model.wait(1);
    assert_eq!(model.run(), Decision::Idle);
    assert_eq!(shards(&model), "ac bc ca");
}

#[test]
fn new_node_waits_for_the_failover_of_a_shard_that_will_need_it() {
    for health in [Health::Unclear, Health::Down] {
        let mut model = Model::new("Ab Bc Ca");
        model.policy.shards = Some(3);
        model.node(0).health = health;
        model.add("a");
        while let Decision::Goal(_) = model.step() {}
        assert_eq!(model.node(6).primary, None);
        model.kill(0);
        model.run();
        assert_eq!(model.node(6).primary, Some(id(1)));
    }
}

#[test]
fn empty_node_replaces_its_former_id_after_the_failover_without_any_delay() {
    let mut model = Model::new("Ab B Ca");
    model.wipe(0);
    assert_waits(model.step(), "does not serve");
    model.run();
    assert_eq!(shards(&model), "b ba ca");
    assert_eq!(voters(&model), [2, 3, 5]);
    assert!(model.layout.member(id(0)).is_none());
}

#[test]
fn replacement_is_recognized_by_hostname_and_port_even_in_a_shard_below_its_target() {
    let mut model = Model::new("Ab Bc Ca");
    model.policy.replicas = 2;
    model.kill(1);
    model.add("bb");
    for (number, port) in [(1, 7000), (6, 7001), (7, 7000)] {
        model.node(number).hostname = "pod-1".into();
        model.node(number).address = Address::new(format!("10.0.0.{number}"), port);
    }
    model.node(6).is_arbiter = true;
    model.run();
    assert_eq!(model.node(7).primary, Some(id(0)));
    assert!(model.layout.member(id(1)).is_none());
}

#[test]
fn member_that_has_taken_the_address_of_its_only_replica_does_not_replace_it() {
    let mut model = Model::new("Ab Bc Ca");
    model.kill(1);
    model.node(0).address = model.node(1).address.clone();
    assert_waits(model.settle(), "stays until");
}

#[test]
fn drained_primary_gives_up_its_vote_its_role_and_its_copy() {
    let mut model = Model::new("Ab Bca Ca");
    model.node(0).is_draining = true;
    model.run();
    assert_eq!((shards(&model), model.moved), ("ba bc ca".into(), 0));
    assert_eq!(voters(&model), [2, 4, 5]);
}

#[test]
fn drained_voter_of_three_nodes_stays_until_another_can_vote() {
    let mut model = Model::new("ABC");
    model.node(2).is_draining = true;
    assert_waits(model.settle(), "No node can take the vote of n2:6379");
    assert_eq!(voters(&model), [0, 1, 2]);
}

#[test]
fn spares_and_failovers_spread_copies_and_primaries_only_if_that_helps() {
    let mut model = Model::new("Aa aBC ab");
    assert_eq!(model.settle(), Decision::Idle);
    let shards = shards(&model);
    let primaries = String::from_iter(shards.split(' ').map(|it| &it[..1]));
    assert!(
        shards.split(' ').all(|it| it.contains(['b', 'c'])),
        "{shards}"
    );
    assert_ne!(primaries, "aaa");

    let mut model = Model::new("Aa aB Ba");
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn vote_of_a_failed_zone_stays_there_during_the_grace_period() {
    let mut model = Model::new("Ab Bc Ca");
    [3, 4].into_iter().for_each(|it| model.kill(it));
    model.run();
    assert_eq!(voters(&model), [0, 2, 4]);
}
