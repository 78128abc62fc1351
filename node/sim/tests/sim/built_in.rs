//! Scenarios with names: every trouble is survived, and the same scenario is the same run.

use core::time::Duration;

use shoal_sim::{Happening, Moment, Options, Report, Scenario, Trouble};

fn run(seed: u64, nodes: u32, trouble: Trouble) -> (Report, Vec<Moment>) {
    let cluster = Scenario {
        seed,
        options: Options {
            nodes,
            ..Options::default()
        },
        shards: u16::try_from(nodes / 2).unwrap_or(1),
        ..Scenario::default()
    };
    let mut moments = Vec::new();
    let report = cluster
        .with(trouble)
        .run(&mut |moment| moments.push(moment.clone()));
    if let Err(stuck) = &report.outcome.result {
        let told: Vec<String> = moments.iter().map(ToString::to_string).collect();
        panic!("{trouble} with seed {seed}: {stuck}\n{}", told.join("\n"));
    }
    (report, moments)
}

/// Whether somebody was held for dead.
fn somebody_failed(moments: &[Moment]) -> bool {
    let failed = |moment: &Moment| matches!(moment.what, Happening::Failed(_));
    moments.iter().any(failed)
}

#[test]
fn every_trouble_is_survived() {
    for trouble in Trouble::ALL {
        let (report, _) = run(1, 10, trouble);
        assert!(report.idle.packets > 0, "{trouble}: nodes talk");
    }
}

/// Beyond a hundred nodes a world takes arrivals in batches and packs packets, and the nodes take turns to dial the dead.
#[test]
fn a_large_cluster_survives_the_loss_of_half_of_its_nodes() {
    let mut cluster = Scenario::default();
    (cluster.options.nodes, cluster.shards, cluster.quiet) = (102, 51, Duration::ZERO);
    let report = cluster.with(Trouble::KillHalf).run(&mut |_| ());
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
fn who_is_away_for_less_than_the_node_timeout_is_not_failed() {
    let (report, moments) = run(2, 8, Trouble::Flapping);
    // Clients miss the slots of each of the four primaries for as long as it is away.
    assert_eq!(report.outage, Some(Duration::from_millis(4 * 600)));
    assert!(!somebody_failed(&moments));
}

#[test]
fn who_is_heard_late_is_not_failed() {
    let (report, moments) = run(2, 8, Trouble::SlowLink);
    assert_eq!(report.outage, None);
    assert!(!somebody_failed(&moments));
}

#[test]
fn clocks_that_jump_fail_nobody() {
    let (_, moments) = run(5, 8, Trouble::ClockJump);
    let killed = |moment: &Moment| moment.to_string().contains("> kill");
    let killed = moments.iter().position(killed).expect("one is killed");
    let (before, after) = moments.split_at(killed);
    assert!(!somebody_failed(before) && somebody_failed(after));
}

/// How many slots were served, each time that it changed.
fn served(moments: &[Moment]) -> Vec<usize> {
    let served = |moment: &Moment| match moment.what {
        Happening::Served(slots) => Some(slots),
        _ => None,
    };
    moments.iter().filter_map(served).collect()
}

#[test]
fn clients_miss_the_slots_of_a_primary_that_is_cut_off() {
    // It goes on for a node timeout of two seconds, and is no use to clients on the side of the others.
    let (report, moments) = run(1, 6, Trouble::Partition);
    let outage = report
        .outage
        .expect("a third of the slots was out of reach");
    let (least, most) = (Duration::from_millis(1900), Duration::from_secs(4));
    assert!((least..most).contains(&outage), "{outage:?}");
    assert!(served(&moments).ends_with(&[10_923, 16_384]));
}

#[test]
fn half_of_six_nodes_are_three() {
    let (_, moments) = run(1, 6, Trouble::KillHalf);
    let told = moments.iter().map(|moment| moment.what.to_string());
    let killed: Vec<String> = told.filter(|text| text.starts_with("> kill")).collect();
    assert_eq!(killed, ["> kill 1,5-6"]);
}

#[test]
fn half_of_the_primaries_are_replaced_soon() {
    // The node timeout is two seconds; then come majorities, and one election after the other.
    let (report, moments) = run(3, 40, Trouble::KillHalf);
    let outage = report.outage.expect("slots were without a primary");
    assert!(outage < Duration::from_secs(12), "{outage:?}");
    let promoted = |moment: &&Moment| matches!(moment.what, Happening::Promoted(_));
    assert!(moments.iter().any(|moment| promoted(&moment)));
}

#[test]
fn slots_that_move_while_their_target_dies_are_served_again() {
    let (_, moments) = run(6, 6, Trouble::Reshard);
    let refused = |moment: &&Moment| matches!(moment.what, Happening::Refused(..));
    assert_eq!(moments.iter().find(refused), None);
}

#[test]
fn the_same_scenario_is_the_same_run() {
    let fingerprint = |seed| run(seed, 6, Trouble::KillOne).0.outcome.log.fingerprint();
    assert_eq!(fingerprint(4), fingerprint(4));
    assert_ne!(fingerprint(4), fingerprint(5));
}

#[test]
fn an_outage_that_does_not_end_is_told() {
    // One of two primaries is no majority, so that nobody may take over.
    let scenario: Scenario = "nodes 4\nprimaries 2\nquiet 1s\nkill 2\nuntil served\n"
        .parse()
        .expect("it is a scenario");
    let report = scenario.run(&mut |_| {});
    assert!(report.outcome.result.is_err());
    assert_eq!(report.outage, Some(Duration::from_secs(300)));
}
