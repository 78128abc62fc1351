//! Operations that take the topology lock of a managed cluster.

use core::time::Duration;

use shoal_lifecycle::{Blueprint, Config, Error, Goal, Slot, SlotSet};
use shoal_observer::Info;
use shoal_sim::{Connection, HostId};

use crate::harness::{A, B, C, D, E, F, HOSTS, Harness, X, Y, add_shard, address, member, replace};

const MANAGED: &str = "cluster-name orders\ncluster-auth require\ncluster-managed yes\n\
                       cluster-auth-secret 0123456789abcdef0123456789abcdef";
const UNCHANGED: &str = "A:5461+D B:5461+E C:5462+F";

/// Returns a managed cluster whose operations take the lock as `tool`.
pub fn managed(seed: u64, voters: [HostId; 3]) -> Harness {
    restricted(seed, Some(voters), "")
}

/// Like [`managed`], with more ACL `rules` for the default user.
fn restricted(seed: u64, voters: Option<[HostId; 3]>, rules: &str) -> Harness {
    let users = format!("user admin on nopass +@all\nuser default on nopass ~* +@all {rules}");
    let mut harness = Harness::with_conf(seed, &format!("{MANAGED}\n{users}"));
    if let Some(voters) = voters {
        harness.add_voters(voters);
    }
    harness.advance(Duration::from_secs(1));
    harness.config.lock = Some("tool".into());
    harness
}

/// Returns the goal that `B` owns the first two slots of `A`.
fn move_slots() -> Goal {
    let slots = SlotSet::from_iter((0..2).filter_map(Slot::new));
    let (slots, to) = (Box::new(slots), member(B));
    Goal::MoveSlots { slots, to }
}

/// Takes the lock through `C`.
fn hold(harness: &mut Harness, holder: &str) -> Connection {
    let connection = harness.world.connect(C).expect("C is running");
    harness.world.request(connection, &["AUTH", "admin", "any"]);
    let acquire = ["CLUSTER", "LOCK", "ACQUIRE", holder];
    let mut reply = harness.world.request(connection, &acquire);
    while reply.is_empty() {
        harness.advance(Duration::from_millis(100));
        reply = harness.world.receive(connection);
    }
    assert_eq!(reply[0], b':', "{}", String::from_utf8_lossy(&reply));
    connection
}

fn info(harness: &mut Harness, host: HostId) -> Info {
    Info::new(harness.command(host, "CLUSTER INFO"))
}

fn manual_changes(harness: &mut Harness) -> [Option<u64>; 8] {
    HOSTS.map(|host| info(harness, host).number("cluster_manual_changes"))
}

#[test]
fn operations_with_the_lock_make_no_manual_change() {
    let mut harness = managed(1, [A, B, C]);
    let before = manual_changes(&mut harness);
    assert!(before.iter().all(Option::is_some));
    // The third goal fails the granting node over.
    for goal in [
        add_shard(),
        move_slots(),
        Goal::Promote(member(D)),
        Goal::RemoveShard(member(X)),
    ] {
        let trace = harness.run(&goal, |harness, _| {
            assert_eq!(info(harness, A).get("cluster_lock_holder"), Some("tool"));
            true
        });
        assert_eq!((trace.result, trace.notices), (Some(Ok(())), Vec::new()));
        assert_eq!(info(&mut harness, A).get("cluster_lock_holder"), None);
    }
    assert_eq!(manual_changes(&mut harness), before);
    harness.assert_layout("B:5463+E C:5462+F D:5459+A");
}

#[test]
#[ignore = "slow"]
fn migration_key_by_key_with_the_lock_makes_no_manual_change() {
    let mut harness = restricted(2, Some([A, B, C]), "-cluster|getslotmigrations");
    let before = manual_changes(&mut harness);
    assert!(harness.reach(&move_slots()).mutations >= 8);
    assert_eq!(manual_changes(&mut harness), before);
}

#[test]
fn operation_is_refused_while_a_tool_has_the_lock_but_displaces_the_autopilot() {
    let mut harness = managed(3, [A, B, C]);
    let other = hold(&mut harness, "other");
    harness.assert_refused(&move_slots(), "is held by 'other'");
    let mut blueprint = Blueprint::default();
    blueprint.nodes = [A, B, C, D, E, F, Y].map(address).into();
    harness.assert_refused(&Goal::Create(blueprint.clone()), "is held by 'other'");
    harness.world.disconnect(other);
    hold(&mut harness, Config::AUTOPILOT);
    harness.reach(&move_slots());
    assert_eq!(harness.reach(&Goal::Create(blueprint)).notices, [""; 0]);
}

#[test]
fn operation_that_loses_the_lock_changes_nothing_more() {
    let mut harness = managed(4, [A, B, C]);
    harness.before_confirmation = Some(|harness| {
        let connection = harness.lock_connection.take().expect("the lock is held");
        harness.world.disconnect(connection);
        harness.advance(Duration::from_secs(1));
    });
    let trace = harness.run(&move_slots(), |_, _| true);
    assert_eq!(trace.result, Some(Err(Error::LockLost)));
    assert_eq!(trace.mutations, 0);

    // The lock changes hands between two commands of one step.
    harness.config.lock = Some(Config::AUTOPILOT.into());
    let trace = harness.run(&Goal::RemoveReplica(member(F)), |harness, count| {
        if count == 2 {
            hold(harness, "other");
            harness.advance(Duration::from_secs(1));
        }
        true
    });
    assert_eq!(trace.result, Some(Err(Error::LockLost)));
    assert!(trace.reports.iter().all(|it| !it.text.contains("Retrying")));
}

#[test]
#[ignore = "slow"]
fn operation_waits_until_every_running_member_has_accepted_the_token() {
    let mut harness = managed(5, [A, B, C]);
    harness.before_confirmation = Some(|harness| {
        for host in [A, B, C, D, E, F] {
            assert!(info(harness, host).get("cluster_lock_holder").is_some());
        }
    });
    // `F` answers the operation and is not suspected, but does not receive the record.
    for host in HOSTS {
        harness.command(host, "CONFIG SET cluster-node-timeout 60000");
    }
    harness.config.lock = Some(Config::AUTOPILOT.into());
    harness.world.network_mut().isolate(F, HOSTS);
    harness.config.timeout = Duration::from_secs(1);
    harness.assert_refused(&move_slots(), "to accept the lock");
    harness.world.network_mut().heal();
    harness.config.timeout = Duration::from_secs(60);
    harness.reach(&move_slots());
}

#[test]
#[ignore = "slow"]
fn member_that_cannot_accept_the_token_is_removed_without_it() {
    let mut harness = managed(11, [A, B, C]);
    harness.world.network_mut().isolate(F, HOSTS);
    let trace = harness.reach(&Goal::RemoveReplica(member(F)));
    let notice = format!("Continuing without the topology lock on {}", address(F));
    assert!(trace.notices[0].starts_with(&notice), "{trace:?}");
    assert_eq!(harness.layout(), "A:5461+D B:5461+E C:5462");
}

#[test]
#[ignore = "slow"]
fn autopilot_does_not_wait_for_a_member_that_is_cut_off() {
    let mut harness = managed(12, [A, B, C]);
    harness.config.lock = Some(Config::AUTOPILOT.into());
    harness.world.network_mut().isolate(F, HOSTS);
    assert_eq!(harness.plan(&move_slots()).steps.len(), 1);
    assert!(harness.command(A, "CLUSTER NODES").contains("fail"));
}

#[test]
fn forced_failover_ignores_the_holder_of_the_lock() {
    let mut harness = managed(6, [A, C, D]);
    hold(&mut harness, "other");
    harness.command(E, "CONFIG SET cluster-replica-no-failover yes");
    harness.kill(B);
    let trace = harness.reach(&Goal::ForceFailover(member(E)));
    let notice = "Continuing without the topology lock. The failover is forced";
    assert_eq!(trace.notices, [notice]);
    assert_eq!(trace.kinds(), "take-over");
}

#[test]
#[ignore = "slow"]
fn unavailable_lock_stops_the_autopilot_but_no_tool() {
    for (voters, rules, killed, reason) in [
        (None, "", &[][..], "has no voters"),
        (Some([A, E, F]), "", &[E, F], "voters"),
        (Some([A, B, C]), "-cluster|lock", &[], "cluster|lock"),
    ] {
        let mut harness = restricted(7, voters, rules);
        killed.iter().for_each(|host| harness.kill(*host));
        harness.has_secret = !killed.is_empty();
        let goal = Goal::RemoveReplica(member(D));
        let trace = harness.run(&goal, |_, _| false);
        assert!(trace.notices[0].contains(reason), "{trace:?}");
        assert_eq!(trace.mutations, 1, "{trace:?}");
        harness.config.lock = Some(Config::AUTOPILOT.into());
        harness.assert_refused(&goal, "The topology lock is unavailable");
    }
}

#[test]
#[ignore = "slow"]
fn user_without_the_permission_does_not_overrule_a_tool() {
    let mut harness = restricted(8, Some([A, B, C]), "-cluster|lock");
    hold(&mut harness, "other");
    harness.advance(Duration::from_secs(1));
    harness.assert_refused(&move_slots(), "is held by 'other'");
}

#[test]
#[ignore = "slow"]
fn granting_node_is_never_removed() {
    let mut harness = managed(9, [A, B, C]);
    harness.assert_refused(&Goal::RemoveShard(member(D)), "would leave the cluster");
    assert_eq!(info(&mut harness, A).get("cluster_lock_holder"), None);
    harness.assert_layout(UNCHANGED);
}

#[test]
fn unmanaged_cluster_receives_no_lock_command() {
    let mut harness = Harness::new(10);
    harness.config.lock = Some("tool".into());
    assert_eq!(harness.reach(&move_slots()).notices, [""; 0]);
    for host in HOSTS {
        let stats = harness.command(host, "INFO commandstats");
        assert!(!stats.contains("cluster|lock"), "{stats}");
    }
}

#[test]
fn forced_replacement_of_a_lost_shard_makes_no_manual_change() {
    let mut harness = managed(13, [A, C, D]);
    let counts = |harness: &mut Harness| {
        [A, C, D, F, X].map(|host| info(harness, host).number::<u64>("cluster_manual_changes"))
    };
    let before = counts(&mut harness);
    harness.writer.is_paused = true;
    harness.kill(E);
    harness.kill(B);
    assert_eq!(harness.reach(&replace(B, true)).notices, [""; 0]);
    assert_eq!(counts(&mut harness), before);
}
