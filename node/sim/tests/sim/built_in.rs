//! The built-in scenarios.

use core::time::Duration;

use shoal_sim::{BuiltInScenario, Options, Report, Scenario, ScenarioEvent, TimedEvent};

fn run(seed: u64, nodes: u32, built_in: BuiltInScenario) -> (Report, Vec<TimedEvent>) {
    let cluster = Scenario {
        seed,
        options: Options {
            nodes,
            ..Options::default()
        },
        shards: u16::try_from(nodes / 2).unwrap_or(1),
        ..Scenario::default()
    };
    let mut events = Vec::new();
    let report = cluster
        .with(built_in)
        .run(&mut |event| events.push(event.clone()));
    if let Err(error) = &report.outcome.result {
        let lines: Vec<String> = events.iter().map(ToString::to_string).collect();
        panic!("{built_in} with seed {seed}: {error}\n{}", lines.join("\n"));
    }
    (report, events)
}

fn any_node_failed(events: &[TimedEvent]) -> bool {
    let failed = |event: &TimedEvent| matches!(event.what, ScenarioEvent::Failed(_));
    events.iter().any(failed)
}

#[test]
fn built_in_scenarios_without_the_autopilot_pass() {
    BuiltInScenario::all()
        .filter(|built_in| *built_in != BuiltInScenario::Autopilot)
        .for_each(check_passes);
}

#[test]
#[ignore = "slow"]
fn built_in_scenario_of_the_autopilot_passes() {
    check_passes(BuiltInScenario::Autopilot);
}

fn check_passes(built_in: BuiltInScenario) {
    let (report, _) = run(1, 10, built_in);
    assert!(report.idle.packets > 0, "{built_in}: no bus traffic");
}

/// Covers code that runs only above 100 nodes: the simulator delivers packets in batches and
/// compresses them, and nodes stagger their reconnection attempts.
#[test]
#[ignore = "slow"]
fn large_cluster_survives_loss_of_half_its_nodes() {
    let mut cluster = Scenario::default();
    (cluster.options.nodes, cluster.shards, cluster.quiet) = (102, 51, Duration::ZERO);
    let report = cluster.with(BuiltInScenario::KillHalf).run(&mut |_| ());
    assert_eq!(report.outcome.result, Ok(()));
    assert!(
        report
            .outage
            .is_some_and(|outage| outage < Duration::from_secs(6)),
        "{:?}",
        report.outage
    );
}

#[test]
fn isolation_shorter_than_node_timeout_causes_no_failure() {
    let (report, events) = run(2, 8, BuiltInScenario::Flapping);
    // Each of the four primaries is unreachable for 600 ms.
    assert_eq!(report.outage, Some(Duration::from_millis(4 * 600)));
    assert!(!any_node_failed(&events));
}

#[test]
fn slow_link_causes_no_failure() {
    let (report, events) = run(2, 8, BuiltInScenario::SlowLink);
    assert_eq!(report.outage, None);
    assert!(!any_node_failed(&events));
}

#[test]
fn clock_jump_causes_no_failure() {
    let (_, events) = run(5, 8, BuiltInScenario::ClockJump);
    let killed = |event: &TimedEvent| event.to_string().contains("> kill");
    let killed = events.iter().position(killed).expect("a node is killed");
    let (before, after) = events.split_at(killed);
    assert!(!any_node_failed(before) && any_node_failed(after));
}

/// Returns the successive numbers of served slots.
fn served(events: &[TimedEvent]) -> Vec<usize> {
    let served = |event: &TimedEvent| match event.what {
        ScenarioEvent::Served(slots) => Some(slots),
        _ => None,
    };
    events.iter().filter_map(served).collect()
}

#[test]
fn simulation_reports_an_outage_while_a_primary_is_partitioned_from_clients() {
    // The isolated primary keeps serving for the 2 s node timeout, but clients cannot reach it.
    let (report, events) = run(1, 6, BuiltInScenario::Partition);
    let outage = report
        .outage
        .expect("a third of the slots was out of reach");
    let (least, most) = (Duration::from_millis(1900), Duration::from_secs(4));
    assert!((least..most).contains(&outage), "{outage:?}");
    assert!(served(&events).ends_with(&[10_923, 16_384]));
}

#[test]
fn kill_half_scenario_kills_three_of_six_nodes() {
    let (_, events) = run(1, 6, BuiltInScenario::KillHalf);
    let lines = events.iter().map(|event| event.what.to_string());
    let killed: Vec<String> = lines.filter(|text| text.starts_with("> kill")).collect();
    assert_eq!(killed, ["> kill 1,5-6"]);
}

#[test]
fn cluster_of_40_nodes_recovers_within_12_seconds_after_half_are_killed() {
    // Allow for the 2 s node timeout, the failure reports and successive elections.
    let (report, events) = run(3, 40, BuiltInScenario::KillHalf);
    let outage = report.outage.expect("slots were without a primary");
    assert!(outage < Duration::from_secs(12), "{outage:?}");
    let promoted = |event: &&TimedEvent| matches!(event.what, ScenarioEvent::Promoted(_));
    assert!(events.iter().any(|event| promoted(&event)));
}

#[test]
fn reshard_recovers_from_target_crash() {
    let (_, events) = run(6, 6, BuiltInScenario::Reshard);
    let refused = |event: &&TimedEvent| matches!(event.what, ScenarioEvent::Refused(..));
    assert_eq!(events.iter().find(refused), None);
}

#[test]
fn built_in_scenario_is_deterministic() {
    let fingerprint = |seed| {
        run(seed, 6, BuiltInScenario::KillOne)
            .0
            .outcome
            .log
            .fingerprint()
    };
    assert_eq!(fingerprint(4), fingerprint(4));
    assert_ne!(fingerprint(4), fingerprint(5));
}

#[test]
fn simulation_reports_an_outage_if_the_cluster_never_recovers() {
    // One of two primaries is not a majority, so no replica can be elected.
    let scenario: Scenario = "nodes 4\nprimaries 2\nquiet 1s\nkill 2\nuntil served\n"
        .parse()
        .expect("the scenario parses");
    let report = scenario.run(&mut |_| {});
    assert!(report.outcome.result.is_err());
    assert_eq!(report.outage, Some(Duration::from_secs(300)));
}
