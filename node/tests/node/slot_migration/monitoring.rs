//! The progress and the failures of migrations in the metrics, `shoal doctor` and `shoal top`.

use super::pair::{Pair, hold, start_migration};
use crate::harness::cluster::Node;
use crate::harness::{free_port, shoal, valkey};
use crate::metrics::get;
use crate::observe::run;

/// Returns the value of the series `shoal_slot_migrations_{name}`.
fn metric(node: &Node, name: &str) -> u64 {
    let port = free_port();
    node.ok(&["CONFIG", "SET", "metrics-port", &port.to_string()]);
    let (_, page) = get(port, "/metrics");
    let series = format!("shoal_slot_migrations_{name} ");
    let value = page.lines().find_map(|line| line.strip_prefix(&series));
    value.unwrap().parse().unwrap()
}

#[test]
#[ignore = "slow"]
fn metrics_report_the_progress_and_the_outcome_of_migrations() {
    let shoal = shoal();
    let pair = Pair::start([&shoal; 4], &[]);
    let (source, target) = (pair.node(0), pair.node(1));
    source.ok(&["CONFIG", "SET", "rdb-key-save-delay", "100000000"]);
    start_migration(source, target);
    assert_eq!(metric(source, r#"running{direction="export"}"#), 1);
    assert!(metric(source, r#"keys_remaining{direction="export"}"#) > 20);
    assert!(metric(source, r#"bytes_remaining{direction="export"}"#) > 0);
    hold(source, true);
    source.ok(&["CONFIG", "SET", "rdb-key-save-delay", "0"]);
    pair.wait_for_hidden_copies(0, 1);
    assert_eq!(metric(source, r#"keys_remaining{direction="export"}"#), 0);
    assert_eq!(metric(target, r#"running{direction="import"}"#), 1);
    assert!(metric(target, r#"keys_done{direction="import"}"#) > 20);
    assert!(metric(target, r#"bytes_done{direction="import"}"#) > 0);

    source.ok(&["CLUSTER", "CANCELSLOTMIGRATIONS"]);
    target.wait_for_migration();
    let canceled = r#"total{direction="export",outcome="cancelled"}"#;
    assert_eq!(metric(source, canceled), 1);
    assert_eq!(
        metric(target, r#"total{direction="import",outcome="failed"}"#),
        1
    );
    assert_eq!(
        metric(target, r#"total{direction="export",outcome="success"}"#),
        1
    );
    assert_eq!(
        metric(
            pair.node(2),
            r#"total{direction="import",outcome="success"}"#
        ),
        0
    );
    source.ok(&["CONFIG", "RESETSTAT"]);
    assert_eq!(metric(source, canceled), 0);
}

#[test]
#[ignore = "needs Valkey 9"]
fn doctor_and_top_report_a_migration_from_valkey_and_the_targets_reason_for_failing() {
    let valkey = valkey();
    let shoal = shoal();
    let pair = Pair::start([valkey, &shoal, valkey, &shoal], &[]);
    let (source, target) = (pair.node(0), pair.node(1));
    let (from, to) = (source.address(), target.address());
    let outputs = || [run(&["doctor", &from]).1, run(&["top", "--once", &from]).1];
    hold(source, true);
    start_migration(source, target);
    pair.wait_for_hidden_copies(0, 1);
    let keys = target.last_migration().keys_done.unwrap();
    for output in outputs() {
        assert_contains!(output, &format!("from {from} to {to}"));
        assert_contains!(output, &format!("finishing, {keys} keys"));
    }
    target.ok(&["FLUSHALL"]);
    source.wait_for_migration();
    for output in outputs() {
        assert_contains!(output, "failed: Data was flushed");
    }
}
