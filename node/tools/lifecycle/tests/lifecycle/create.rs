//! The creation of clusters.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_lifecycle::{Blueprint, Goal};
use shoal_sim::{HostId, Loss, Options, World};

use crate::harness::*;
use crate::interruptions::kill_after_each_change;

/// The number of nodes, the number of voters, whether replication is synchronous, and the layout.
const SHAPES: [(usize, u16, bool, &str); 4] = [
    (3, 0, false, "A:5461 B:5461 C:5462"),
    (6, 0, false, "A:5461+D B:5461+E C:5462+F"),
    (4, 3, false, "A:8192+C B:8192+D"),
    (3, 3, true, "A:16384+B+C"),
];

fn create(hosts: &[HostId], voters: u16, is_sync: bool) -> Goal {
    let mut blueprint = Blueprint::default();
    blueprint.nodes = hosts.iter().copied().map(address).collect();
    (blueprint.voters, blueprint.sync_replication) = (voters, is_sync);
    Goal::Create(blueprint)
}

/// Starts `count` empty nodes.
fn start(seed: u64, count: usize) -> Harness {
    let (nodes, conf) = (HOSTS.len() as u32, "repl-diskless-sync-delay 0\n".into());
    let mut world = World::stopped(
        seed,
        Options {
            nodes,
            conf,
            ..Options::default()
        },
    );
    HOSTS[..count]
        .iter()
        .for_each(|host| world.restart(*host).unwrap());
    Harness::of(world)
}

#[test]
#[ignore = "slow"]
fn creation_completes_after_a_kill_at_any_step() {
    for (count, voters, is_sync, layout) in SHAPES {
        let goal = create(&HOSTS[..count], voters, is_sync);
        assert!(kill_after_each_change(|seed| start(seed, count), &goal, layout) > count);
    }
}

#[test]
#[ignore = "slow"]
fn creation_completes_after_a_restart_of_a_node_at_any_step() {
    // A restarted primary may be failed over, so only the nodes and slots of each shard are fixed.
    let shards = |layout: &str| {
        let letters = |shard: &str| BTreeSet::from_iter(shard.split([':', '+']).map(String::from));
        BTreeSet::from_iter(layout.split(' ').map(letters))
    };
    for (count, voters, is_sync, layout) in SHAPES {
        let goal = create(&HOSTS[..count], voters, is_sync);
        let changes = start(0, count).reach(&goal).mutations;
        for (last, host) in (1..=changes).flat_map(|it| [(it, A), (it, HOSTS[count - 1])]) {
            let mut harness = start(last as u64, count);
            // The nodes have no persistence.
            harness.writer.is_paused = true;
            let trace = harness.run(&goal, |harness, mutations| {
                if mutations == last {
                    harness.world.crash(host, Loss::Nothing);
                    harness.world.restart(host).unwrap();
                }
                true
            });
            assert_eq!(
                trace.result,
                Some(Ok(())),
                "{host} after {last}: {trace:#?}"
            );
            assert_eq!(shards(&harness.layout()), shards(layout), "{trace:#?}");
            let votes = harness
                .command(B, "CLUSTER VOTERS")
                .matches("health")
                .count();
            let info = harness.command(B, "INFO replication");
            assert_eq!(
                (votes, info.contains("sync_state")),
                (voters.into(), is_sync)
            );
        }
    }
}

#[test]
fn creation_takes_the_planned_steps_and_a_second_run_takes_none() {
    let (mut harness, goal) = (start(1, 3), create(&[A, B, C], 3, true));
    let trace = harness.reach(&goal);
    let kinds = "set-epoch set-epoch set-epoch join join replicate replicate add-slots";
    assert!(trace.kinds().starts_with(kinds), "{}", trace.kinds());
    assert!(trace.steps.iter().all(|it| trace.plan.steps.contains(it)));
    assert_eq!(harness.reach(&goal).steps, []);
}

#[test]
fn creation_adds_empty_nodes_through_one_member_and_refuses_others() {
    let mut harness = Harness::new(1);
    harness.command(Y, "CLUSTER ADDSLOTSRANGE 0 16383");
    harness.assert_refused(&create(&[A, X, Y], 0, false), "different clusters");
    harness.advance(Duration::from_secs(3));
    assert_eq!(harness.command(Y, "SET key value"), "+OK\r\n");
    harness.command(Y, "CLUSTER DELSLOTSRANGE 0 16383");
    harness.assert_refused(&create(&[A, X, Y], 0, false), "is not empty");
    harness.reach(&create(&[X, B], 0, false));
    assert!(harness.layout().contains("+X"));
    assert!(!harness.dialed.contains(&C.to_string()));
}

#[test]
fn creation_refuses_a_node_that_acquires_slots_or_keeps_keys_without_slots() {
    let (mut harness, goal) = (start(1, 2), create(&[A, B], 0, false));
    harness.before_confirmation = Some(|it| _ = it.command(B, "CLUSTER ADDSLOTSRANGE 0 16383"));
    let (error, changes) = harness.fail(&goal);
    assert!(error.contains("acquired slots") && changes == 0, "{error}");

    harness.advance(Duration::from_secs(3));
    harness.command(B, "SET key value");
    harness.command(B, "CLUSTER DELSLOTSRANGE 0 16383");
    let meet = format!("CLUSTER MEET {}", address(A)).replace(':', " ");
    harness.command(B, &meet);
    harness.advance(Duration::from_secs(3));
    harness.assert_refused(&goal, "is not empty");
}

#[test]
fn creation_explains_a_bus_that_stays_down() {
    let mut harness = start(1, 3);
    for (host, name) in [(A, "one"), (B, "one"), (C, "other")] {
        harness.command(host, &format!("CONFIG SET cluster-name {name}"));
    }
    harness.config.timeout = Duration::from_secs(15);
    let trace = harness.run(&create(&[A, B, C], 0, false), |_, _| true);
    assert!(
        trace.notices.concat().contains("cluster-name is 'other'"),
        "{trace:#?}"
    );
    assert_eq!(
        trace.result.unwrap().unwrap_err().to_string(),
        trace.notices[0]
    );
}
