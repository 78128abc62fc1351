//! Goals that are invalid or unsafe fail before anything changes.

use shoal_lifecycle::{Address, Goal, Measure};
use shoal_sim::HostId;

use crate::harness::*;

fn add_replica(new: HostId, of: HostId) -> Goal {
    let (new, of) = (address(new), Some(member(of)));
    Goal::AddReplica { new, of }
}

#[test]
fn goal_that_misnames_a_node_is_refused() {
    let mut harness = Harness::new(1);
    let shard = |primary, replica| Goal::AddShard {
        primary: address(primary),
        replicas: vec![address(replica)],
    };
    let (new, of) = (Address::new("10.0.0.99", 7000), None);
    for (goal, reason) in [
        (Goal::AddReplica { new, of }, "connection refused"),
        (add_replica(X, Y), "is not a member"),
        (add_replica(B, C), "owns slots"),
        (add_replica(E, C), "already a replica of"),
        (shard(X, X), "are the same node"),
        (shard(X, E), "already a replica of"),
        (shard(E, X), "already a replica of"),
        (shard(B, X), "cannot start a new shard"),
        (replace(Y, false), "is not a member"),
        (replace(A, false), "a node that stays"),
        (Goal::RemoveShard(member(D)), "a node that stays"),
    ] {
        harness.assert_refused(&goal, reason);
    }
}

#[test]
fn node_of_another_cluster_is_not_joined() {
    let mut harness = Harness::new(2);
    harness.command(Y, &format!("CLUSTER MEET {X} 7000"));
    harness.advance(core::time::Duration::from_secs(1));
    harness.assert_refused(&add_replica(X, B), "another cluster");
}

#[test]
fn node_with_keys_is_not_joined() {
    let mut harness = Harness::new(3);
    harness.command(Y, "DEBUG POPULATE 3");
    harness.assert_refused(&add_shard(), "has 3 keys");
}

#[test]
fn member_that_denies_access_fails_the_operation() {
    let mut harness = Harness::new(4);
    harness.command(F, "CONFIG SET requirepass secret");
    harness.assert_refused(&Goal::Rebalance(Measure::Slots), "NOAUTH");
}

#[test]
fn importing_slot_with_keys_of_unknown_age_is_left_to_the_operator() {
    let mut harness = Harness::new(5);
    let (owner, client) = (
        harness.world.id_of(C).unwrap(),
        harness.world.connect(B).unwrap(),
    );
    let import = format!("CLUSTER SETSLOT 15495 IMPORTING {owner}\r\nASKING\r\nSET a 1\r\n");
    harness.world.send(client, import.as_bytes());
    harness.advance(core::time::Duration::from_secs(1));
    harness.assert_refused(&Goal::Rebalance(Measure::Slots), "has keys in slot 15495");
}

#[test]
fn blocked_cluster_bus_times_out_and_names_the_node() {
    let mut harness = Harness::new(6);
    harness.config.timeout = core::time::Duration::from_secs(3);
    harness.world.network_mut().isolate(X, HOSTS);
    let (error, _) = harness.fail(&add_shard());
    assert!(
        error.contains(&format!("{X}:7000 to connect on the cluster bus")),
        "{error}"
    );
}

#[test]
fn forced_replacement_drops_no_keys_that_its_plan_has_kept() {
    let mut harness = Harness::with_conf(2, "cluster-replica-no-failover yes\n");
    harness.kill(B);
    harness.before_confirmation = Some(|harness| harness.kill(E));
    let (error, _) = harness.fail(&replace(B, true));
    assert!(error.contains("since the plan was made"), "{error}");
    let owner = harness.world.owner_of(b"c");
    assert_ne!(owner, Some(X));
}

#[test]
fn slots_do_not_move_key_by_key_against_the_plan() {
    let mut harness = Harness::new(1);
    let goal = Goal::MoveSlots {
        slots: Box::new("0-9".parse().unwrap()),
        to: member(B),
    };
    let layout = harness.layout();
    harness.intercept = Some(Box::new(|_, request| {
        let is_atomic = String::from_utf8_lossy(request.bytes()).contains("MIGRATESLOTS");
        is_atomic.then(|| {
            Ok(vec![shoal_lifecycle::Frame::error(
                "ERR unknown subcommand",
            )])
        })
    }));
    assert!(harness.fail(&goal).0.contains("cannot move atomically"));
    harness.assert_layout(&layout);
    harness.config.allow_key_by_key = true;
    harness.reach(&goal);
    assert_ne!(harness.layout(), layout);

    let mut harness = Harness::new(1);
    harness.before_confirmation = Some(Harness::disable_atomic_migration);
    harness.assert_refused(&goal, "can no longer move atomically");
}
