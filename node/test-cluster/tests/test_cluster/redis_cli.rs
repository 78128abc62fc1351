//! The cluster commands of redis-cli, if it is installed.

#![allow(clippy::print_stderr, reason = "reports a skipped test")]

use std::process::Command;

use crate::support::*;

fn redis_cli(args: &str) -> String {
    let output = Command::new("redis-cli").args(args.split(' ')).output();
    let output = output.unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}");
    text
}

#[test]
fn redis_cli_checks_and_reshards_the_cluster() {
    if Command::new("redis-cli").arg("--version").output().is_err() {
        let required = std::env::var("SHOAL_REQUIRE_REAL").as_deref() == Ok("1");
        assert!(!required, "redis-cli is not installed");
        return eprintln!("skipped: redis-cli is not installed");
    }
    let cluster = start();
    let source = cluster.nodes()[0];
    let target = cluster.failover(cluster.nodes()[1]).unwrap();
    let check = format!("--cluster check {}", source.address());
    assert!(redis_cli(&check).contains("All 16384 slots covered"));

    // The hash tag `06S` belongs to slot 0, which redis-cli moves with `MIGRATE`.
    send(source, "SET {06S}key 1");
    let [from, to] = [source, target].map(|node| send(node, "CLUSTER MYID"));
    redis_cli(&format!(
        "--cluster reshard {} --cluster-from {from} --cluster-to {to} --cluster-slots 2 \
         --cluster-yes",
        source.address()
    ));
    assert_eq!(send(target, "GET {06S}key"), "1");
}
