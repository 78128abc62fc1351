//! The scenario that compares lost writes with the mode off and on.

use core::time::Duration;

use shoal_sim::{BuiltInScenario, Scenario, ScenarioEvent};

const ONE_SHARD: &str = "nodes 3\nprimaries 1\nquiet 1s\nvoters 1-3\n";

/// Runs `split-brain` after `setup`. Returns the acknowledged writes, the lost ones and the outage.
fn split_brain(setup: &str) -> (u64, u64, Duration) {
    let scenario: Scenario = setup.parse().unwrap();
    let mut counts = None;
    let report = scenario
        .with(BuiltInScenario::SplitBrain)
        .run(&mut |event| {
            if let ScenarioEvent::WritesChecked { acknowledged, lost } = event.what {
                counts = Some((acknowledged, lost));
            }
        });
    assert_eq!(report.outcome.result, Ok(()), "{}", report.outcome.log);
    let (acknowledged, lost) = counts.unwrap();
    (acknowledged, lost, report.outage.unwrap())
}

#[test]
fn split_brain_loses_writes_with_the_mode_off() {
    let (acknowledged, lost, _) = split_brain(ONE_SHARD);
    assert!(
        100 < lost && lost < acknowledged,
        "{lost} of {acknowledged}"
    );
}

#[test]
fn split_brain_loses_no_write_with_the_mode_on() {
    let (acknowledged, lost, outage) = split_brain(&format!("{ONE_SHARD}sync-replication yes"));
    assert!(acknowledged > 100);
    assert_eq!(lost, 0);
    assert!(outage < Duration::from_secs(4), "{outage:?}");
}

#[test]
fn outage_includes_the_time_with_too_few_replicas() {
    let (_, lost, outage) = split_brain("quiet 1s\nvoters 1-3\nsync-replication yes");
    assert_eq!(lost, 0);
    // The promoted replica has no second copy until the partition ends, after 6 s.
    assert!(outage > Duration::from_secs(5), "{outage:?}");
}

#[test]
fn sync_replication_step_fails_without_voters_or_replicas() {
    for (steps, part) in [("", "voters"), ("voters 1-3\n", "too-few-replicas")] {
        let text = format!("nodes 3\nprimaries 3\nquiet 1s\n{steps}sync-replication yes");
        let scenario: Scenario = text.parse().unwrap();
        let error = scenario.run(&mut |_| {}).outcome.result.unwrap_err();
        assert!(error.to_string().contains(part), "{error}");
    }
}

#[test]
fn reshard_with_the_mode_on_has_no_refused_command() {
    let text = "nodes 9\nprimaries 3\nquiet 1s\nvoters 1-3\nsync-replication yes";
    let scenario: Scenario = text.parse().unwrap();
    let report = scenario.with(BuiltInScenario::Reshard).run(&mut |event| {
        assert!(!matches!(event.what, ScenarioEvent::Refused(..)), "{event}");
    });
    assert_eq!(report.outcome.result, Ok(()));
}
