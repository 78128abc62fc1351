//! `shoal simulate` on the recommended setup, and on clusters that cannot fail over.

use shoal_simworld::BuiltInScenario;

use crate::harness::{run_shoal, words};

const SHIPPED: &str = include_str!("../../../packaging/recommended.conf");

/// Returns the output of a simulation, which must end as `succeeds` says.
fn simulate(args: &str, succeeds: bool) -> String {
    let (has_succeeded, text) = run_shoal(&words(&format!("simulate {args}")));
    assert_eq!(has_succeeded, succeeds, "{args}: {text}");
    text
}

fn simulate_file(scenario: &str, args: &str, succeeds: bool) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, scenario).unwrap();
    let args = format!("--scenario {} {args}", file.path().display());
    simulate(args.trim_end(), succeeds)
}

/// Returns the events and the outage, which do not depend on the speed of the machine.
fn timeline(output: &str) -> &str {
    output.split_once("bus traffic").unwrap().0
}

#[test]
fn recommended_scenario_has_every_line_of_the_shipped_file() {
    let printed = simulate("--recommended --print", true);
    assert_contains!(printed, "nodes 3\nprimaries 1\nnode-timeout 5s\n");
    let is_setting = |line: &&str| !line.is_empty() && !line.starts_with('#');
    for line in SHIPPED.lines().filter(is_setting) {
        if line != "cluster-node-timeout 5000" {
            assert_contains!(printed, &format!("config {line}\n"));
        }
    }
    let direct = simulate("--recommended", true);
    assert_eq!(
        timeline(&direct),
        timeline(&simulate_file(&printed, "", true))
    );
}

#[test]
fn recommended_setup_replaces_a_lost_primary() {
    for scenario in ["kill-one", "kill-half", "partition"] {
        let output = simulate(&format!("--recommended --scenario {scenario}"), true);
        let (_, after_fault) = output.split_once(" s  > ").unwrap();
        assert_contains!(after_fault, "promoted to primary");
    }
}

#[test]
#[ignore = "slow"]
fn recommended_setup_recovers_from_every_scenario_of_one_shard() {
    for scenario in BuiltInScenario::all() {
        let has_one_shard = !matches!(
            scenario,
            BuiltInScenario::Reshard | BuiltInScenario::Autopilot
        );
        for variant in ["--clients 2", "--sync-replication", "--nodes 5"] {
            let args = format!("--recommended {variant} --scenario {scenario}");
            simulate(&args, has_one_shard);
        }
    }
}

#[test]
fn recommended_setup_loses_writes_in_a_split_brain_unless_it_is_synchronous() {
    let args = "--recommended --scenario split-brain";
    let lossy = simulate(args, true);
    assert!(
        lossy.contains("check: ") && !lossy.contains("check: 0 of"),
        "{lossy}"
    );
    let safe = simulate(&format!("{args} --sync-replication"), true);
    assert_contains!(safe, "check: 0 of");
}

#[test]
fn recommended_setup_refuses_flags_that_contradict_it() {
    for (args, error) in [
        ("--nodes 2", "needs at least 3 nodes"),
        ("--scenario reshard", "--recommended has only one"),
        ("--replicas 1", "cannot be used with"),
    ] {
        assert_contains!(simulate(&format!("--recommended {args}"), false), error);
    }
}

#[test]
fn missing_failover_is_explained() {
    assert_contains!(
        simulate("--nodes 3", false),
        "majority of the primaries, but 0 of 1 can be reached"
    );
    assert_contains!(
        simulate("--nodes 3 --replicas 0", false),
        "no failover: 10.0.0.1 has no reachable replica"
    );
    assert_contains!(
        simulate_file("nodes 3\nkill 1-2\nuntil served\n", "--recommended", false),
        "majority of the voters, but 1 of 3 can be reached"
    );
}

#[test]
fn voters_are_suggested_only_where_they_help() {
    assert_contains!(simulate("--nodes 3", false), "--voters 3");
    simulate("--nodes 3 --voters 3", true);
    assert!(!simulate("--nodes 2", false).contains("--voters"));
}

#[test]
fn missing_failover_without_a_known_reason_points_to_the_logs() {
    let scenario = "config cluster-replica-no-failover yes\nkill 1\nuntil served\n";
    let output = simulate_file(scenario, "", false);
    assert_contains!(
        output,
        "no replica of 10.0.0.1 has won an election. --trace"
    );
}

#[test]
fn included_file_is_refused_with_the_reason() {
    let output = simulate_file("config include recommended.conf\n", "", false);
    assert_contains!(output, "a simulated node reads no files");
}
