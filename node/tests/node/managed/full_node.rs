//! A full node of 256 MiB with the recommended file, on its data port and through its proxy.

use super::recommended::Recommended;
use crate::harness::cluster::run_to_end;
use crate::harness::javascript::javascript;
use crate::harness::{Client, expect_success};

const BUDGET: &str = "maxmemory-rss 256mb\n";
pub(super) const SYNC: &str = "sync-replication yes\nappendfsync always\ncluster-autopilot-replicas 2\n\
    sync-read-lease 1000";

/// Returns the cluster, and the data port and proxy port of its primary.
fn start(lines: &str) -> (Recommended, [u16; 2]) {
    let cluster = Recommended::found_with("", &format!("{BUDGET}{lines}"));
    let primary = cluster.nodes.iter().position(|node| !node.is_replica());
    let primary = primary.unwrap();
    let ports = [cluster.nodes[primary].port, cluster.proxies[primary]];
    (cluster, ports)
}

fn connect(port: u16) -> Client {
    Client::try_connect(port).unwrap().long_timeout()
}

/// Adds strings until a write is refused.
pub(super) fn fill(port: u16) {
    let (mut client, value) = (connect(port), "v".repeat(50_000));
    let mut replies = (0..6000).map(|key| client.text(&["SET", &format!("{port}:{key}"), &value]));
    assert_contains!(replies.find(|reply| reply != "OK").unwrap(), "OOM");
}

fn assert_within_budget(cluster: &Recommended) {
    for node in &cluster.nodes {
        let peak = node.peak_memory();
        assert!(peak <= 256 << 20, "{peak} bytes\n{}", node.log());
    }
}

#[test]
#[ignore = "needs Node.js with bullmq"]
fn bullmq_workers_drain_their_queue() {
    let (cluster, ports) = start("");
    for port in ports {
        let run = |args: &[&str]| {
            let mut command = javascript("bullmq_full.cjs", "bullmq");
            command.arg(port.to_string()).args(args);
            expect_success(run_to_end(command)).trim().to_owned()
        };
        let jobs = run(&["fill"]);
        assert!(jobs.parse::<u32>().unwrap() > 500, "{jobs}");
        fill(port);
        assert_eq!(run(&["drain", &jobs]), jobs);
    }
    assert_within_budget(&cluster);
}

#[test]
#[ignore = "slow"]
fn bursts_of_large_writes_are_refused_and_large_reads_succeed() {
    let (value, field) = ("v".repeat(1 << 20), "f".repeat(1000));
    let script = "return redis.call('set', KEYS[1], ARGV[1])";
    for lines in ["", SYNC] {
        let (cluster, ports) = start(lines);
        let mut client = connect(ports[1]);
        for name in 0..3000 {
            client.number(&["HSET", "hash", &name.to_string(), &field]);
        }
        fill(ports[0]);
        for port in ports {
            std::thread::scope(|scope| {
                for index in 0..60 {
                    let value = &value;
                    scope.spawn(move || {
                        let mut client = connect(port);
                        assert_contains!(client.text(&["SET", "large", value]), "OOM");
                        assert_contains!(
                            client.text(&["EVAL", script, "1", "large", value]),
                            "OOM"
                        );
                        if index % 4 == 0 {
                            let reply = client.text(&["HGETALL", "hash"]);
                            assert!(reply.len() > 3_000_000, "{reply}");
                        }
                    });
                }
            });
        }
        assert_within_budget(&cluster);
    }
}
