//! The cluster commands of redis-cli.

use shoal_testkit::{run, succeeded, tool};

use crate::support::*;

#[test]
#[ignore = "needs redis-cli"]
fn redis_cli_checks_and_reshards_the_cluster() {
    let cli = tool("redis-cli");
    let redis_cli = |args: &str| succeeded(&run(&cli, &Vec::from_iter(args.split(' '))));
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
