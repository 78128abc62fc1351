//! Randomized faults, growth, and the built-in scenario of the autopilot.

#![allow(clippy::print_stdout, reason = "a test prints its totals")]

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_sim::{
    BuiltInScenario, GrowthRun, HostId, Loss, ManagedRun, Scenario, ScenarioEvent, World,
};

use super::{cluster, text};
use crate::seeds::{print_minimized, replay_hint, seeds};

/// The number of seeds in the full tier.
const SEEDS: u64 = 100;
/// The number of failed runs whose log is printed.
const LOGS_MAX: usize = 20;
/// Events that each half of the full tier must have.
const COVERED: [&str; 18] = [
    "check: a linearizable list",
    "check: revoked password after a start",
    "check: revoked login at a frozen node",
    "check: every member has an edit",
    "fault: StallProcess",
    "fault: Destroy",
    "procedure: IsolateLeader",
    "fault: Crash",
    "scope: a zone",
    "fault: Wipe",
    "manager: CLUSTER ADDVOTER",
    "manager: CLUSTER DELVOTER",
    "manager: CLUSTER FAILOVER",
    "manager: CLUSTER FORGET",
    "manager: CLUSTER MIGRATESLOTS",
    "manager: CLUSTER REPLICATE",
    "operator: lifecycle command succeeds",
    "operator: switch off a removed node",
];

/// Runs the even (`parity` 0) or odd (1) seeds, and lists all that fail.
fn run(parity: u64) {
    let seeds = seeds(SEEDS);
    let is_replay = seeds.end - seeds.start == 1;
    let (mut counts, mut failed) = (BTreeMap::<String, u64>::new(), Vec::new());
    let (mut runs, mut writes, mut seconds) = (0, 0, 0);
    for seed in seeds.filter(|seed| seed % 2 == parity) {
        let result = ManagedRun::from_seed(seed).run();
        if is_replay || result.outcome.result.is_err() && failed.len() < LOGS_MAX {
            println!("log of seed {seed}:\n{}", result.outcome.log);
        }
        if let Err(error) = result.outcome.result {
            println!("seed {seed}: {error}");
            if failed.is_empty() {
                print_minimized(&ManagedRun::from_seed(seed));
            }
            failed.push(seed);
        }
        runs += 1;
        writes += result.outcome.acknowledged;
        seconds += result.outcome.elapsed.as_secs();
        for (name, count) in result.counts {
            *counts.entry(name).or_default() += count;
        }
    }
    println!("{runs} runs, {seconds} simulated seconds, {writes} acknowledged writes: {counts:#?}");
    assert!(
        failed.is_empty(),
        "failed seeds: {failed:?}\n{}",
        replay_hint("<n>")
    );
    if runs >= SEEDS / 2 {
        assert!(writes > 20 * runs);
        for name in COVERED {
            assert!(counts.contains_key(name), "no run had the event {name}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn managed_runs_pass_with_even_seeds() {
    run(0);
}

#[test]
#[ignore = "slow"]
fn managed_runs_pass_with_odd_seeds() {
    run(1);
}

#[test]
fn managed_run_is_deterministic() {
    let [one, other] = [1, 1].map(|seed| ManagedRun::from_seed(seed).run().outcome);
    assert_eq!(one.result, Ok(()), "{}", one.log);
    assert_eq!(one.log.fingerprint(), other.log.fingerprint());
}

#[test]
fn detached_replica_without_save_points_restarts_empty() {
    let mut world = cluster(1, 4, 1, "save \"\"\n");
    let (primary, replica) = (HostId(0), HostId(3));
    assert_eq!(text(&mut world, primary, &["SET", "key", "1"]), "OK");
    let limit = Duration::from_secs(5);
    world.run_until(limit, World::replicas_caught_up).unwrap();
    for command in [&["SAVE"][..], &["CLUSTER", "REPLICATE", "NO", "ONE"]] {
        assert_eq!(text(&mut world, replica, command), "OK");
    }
    world.run_for(Duration::from_millis(100)).unwrap();
    world.crash(replica, Loss::Nothing);
    world.restart(replica).unwrap();
    assert_eq!(world.data(replica).unwrap().keyspace().total_keys(), 0);
}

/// `SHOAL_GROWTH_NODES` sets the final number of nodes.
#[test]
#[ignore = "slow"]
fn growing_cluster_moves_at_most_30_percent_more_slots_than_necessary() {
    let nodes = std::env::var("SHOAL_GROWTH_NODES").map_or(Ok(20), |it| it.parse());
    let nodes = nodes.ok().filter(|count| *count > 6);
    let nodes = nodes.expect("SHOAL_GROWTH_NODES must be a number above 6");
    let growth = GrowthRun::new(1, nodes).run();
    let (outcome, necessary) = (&growth.outcome, growth.necessary);
    assert_eq!(outcome.result, Ok(()), "{}", outcome.log);
    println!(
        "6 to {nodes} nodes within {:.0?}: {} slots moved, {necessary} necessary; {} full resyncs \
         copied {} keys, of {} in the cluster",
        outcome.elapsed, outcome.moved, growth.full_resyncs, growth.resynced_keys, growth.keys
    );
    assert!((necessary * 9..=necessary * 13).contains(&(outcome.moved * 10)));
}

#[test]
#[ignore = "slow"]
fn autopilot_scenario_reports_goals_before_and_after_the_kill() {
    let mut events = Vec::new();
    let scenario = Scenario::default().with(BuiltInScenario::Autopilot);
    let report = scenario.run(&mut |event| {
        if !matches!(event.what, ScenarioEvent::Noted(..)) {
            events.push(event.what.to_string());
        }
    });
    assert_eq!(report.outcome.result, Ok(()), "{events:#?}");
    let killed = events.iter().position(|it| it.starts_with("> kill"));
    let (before, after) = events.split_at(killed.unwrap());
    let has = |events: &[String], word: &str| {
        let mut goals = events.iter().filter(|it| it.contains("working: "));
        goals.any(|it| it.contains(word))
    };
    assert!(
        has(before, "Rebalancing") && has(after, "forget"),
        "{events:#?}"
    );
}
