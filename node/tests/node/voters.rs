//! Single-shard clusters with voters, with real processes.

#![allow(clippy::print_stdout, reason = "prints measurements")]

use std::time::Instant;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::netns::Namespaces;
use crate::harness::{shoal, tool};

const CONF: [&str; 3] = [
    "cluster-node-timeout 2000",
    "save \"\"",
    "protected-mode no",
];

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Fault {
    Kill,
    Pause,
    Partition,
    Readdress,
}

/// Waits until all nodes are reachable and all replicas are in sync. Returns the primary's index.
fn wait_until_healthy(cluster: &Cluster, replicas: usize) -> usize {
    wait_long("a healthy shard", || {
        let nodes = || cluster.nodes.iter();
        let synced = nodes().filter(|node| node.is_synced_replica()).count();
        let primary = nodes().position(|node| node.text(&["SET", "probe", "1"]) == "OK");
        primary.filter(|_| synced == replicas && nodes().all(Node::sees_all))
    })
}

/// Returns whether a client that starts at `node` can write, without contacting `avoided`.
fn accepts_write(node: &Node, avoided: &str) -> bool {
    let command = ["SET", "probe", "1"];
    let reply = node.text(&command);
    let target = reply
        .strip_prefix("-MOVED ")
        .and_then(|it| it.split(' ').nth(1));
    match target.filter(|address| *address != avoided) {
        Some(address) => {
            (node.host.connect(address)).is_some_and(|mut it| it.text(&command) == "OK")
        }
        None => reply == "OK",
    }
}

/// Applies each fault to the primary and to the last other node, and checks that writes resume and
/// that replicated data survives.
fn survives_every_fault(replicas: usize) {
    let netns = Namespaces::new(3);
    let start = |index| {
        let arbiter = format!(
            "cluster-arbiter {}",
            if index > replicas { "yes" } else { "no" }
        );
        let lines = [&CONF[..], &[&arbiter]].concat();
        Node::start_at(shoal(), netns.host(index), 6379, &lines)
    };
    let mut cluster = Cluster::form_with_voters((0..3).map(start).collect(), replicas);
    let faults = [
        Fault::Kill,
        Fault::Pause,
        Fault::Partition,
        Fault::Readdress,
    ];
    let cases = faults
        .into_iter()
        .flat_map(|fault| [(fault, true), (fault, false)]);
    for (round, (fault, hits_primary)) in cases.enumerate() {
        let primary = wait_until_healthy(&cluster, replicas);
        let mut client = cluster.nodes[primary].client();
        assert_eq!(client.text(&["INCR", "rounds"]), (round + 1).to_string());
        let all = replicas.to_string();
        assert_eq!(client.text(&["WAIT", &all, "0"]), all);

        let other = if primary == 2 { 1 } else { 2 };
        let victim = if hits_primary { primary } else { other };
        let (old_address, start) = (cluster.nodes[victim].address(), Instant::now());
        match fault {
            Fault::Kill => cluster.nodes[victim].kill(),
            Fault::Pause => cluster.nodes[victim].signal("STOP"),
            Fault::Partition => netns.cut(victim),
            Fault::Readdress => netns.readdress(victim),
        }
        let survivors = cluster.all_except(victim);
        wait_long("writes to resume", || {
            survivors
                .iter()
                .any(|node| accepts_write(node, &old_address))
        });
        let role = if hits_primary {
            "primary"
        } else {
            "other node"
        };
        println!(
            "{fault:?} of the {role}: writes resume after {:?}",
            start.elapsed()
        );
        wait_long("the fault to be noticed", || {
            let mut lines = survivors[0].view()?.0.into_values();
            let line = lines.find(|line| line.address.starts_with(&format!("{old_address}@")));
            line.is_none_or(|line| line.is_failed()).then_some(())
        });
        wait_long("a write after the fault is noticed", || {
            survivors
                .iter()
                .any(|node| accepts_write(node, &old_address))
        });
        match fault {
            Fault::Kill => cluster.nodes[victim].restart(),
            Fault::Pause => cluster.nodes[victim].signal("CONT"),
            Fault::Partition => netns.heal(victim),
            Fault::Readdress => {}
        }
    }
    let primary = wait_until_healthy(&cluster, replicas);
    assert_eq!(cluster.nodes[primary].text(&["GET", "rounds"]), "8");
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn primary_with_two_replicas_survives_any_single_fault() {
    survives_every_fault(2);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn primary_with_replica_and_arbiter_survives_any_single_fault() {
    survives_every_fault(1);
}

#[test]
#[ignore = "needs redis-server"]
fn voter_mode_and_a_redis_member_exclude_each_other() {
    let program = tool("redis-server");
    let (ours, redis) = (Node::start(shoal(), &CONF), Node::start(program, &CONF));
    let add = ["CLUSTER", "ADDVOTER", &ours.id()];
    let meet =
        |from: &Node, to: &Node| from.ok(&["CLUSTER", "MEET", "127.0.0.1", &to.port.to_string()]);
    ours.ok(&add);
    meet(&redis, &ours);
    wait_long("the refusal", || {
        ours.log().contains("this cluster has voters")
    });
    assert_eq!(ours.view().unwrap().0.len(), 1);

    ours.ok(&["CLUSTER", "DELVOTER", &ours.id()]);
    meet(&ours, &redis);
    wait_long("a heartbeat", || {
        let line = ours.view()?.0.remove(&redis.id())?;
        line.is_steady().then_some(())
    });
    let reply = wait_long("a final reply", || {
        Some(ours.text(&add)).filter(|reply| !reply.starts_with("-TRYAGAIN"))
    });
    assert!(reply.contains("does not support voters"), "{reply}");
}

/// Redis, like earlier releases of Shoal, skips the variable that holds the record.
#[test]
#[ignore = "needs Redis 8.8"]
fn redis_starts_from_a_nodes_conf_with_a_record() {
    let program = tool("redis-server-8.8");
    let (ours, mut redis) = (Node::start(shoal(), &CONF), Node::start(program, &CONF));
    ours.ok(&["CLUSTER", "ADDVOTER", &ours.id()]);
    let text = std::fs::read_to_string(ours.file("nodes.conf")).unwrap();
    assert!(text.contains(" clusterRecord "), "{text}");
    redis.kill();
    std::fs::write(redis.file("nodes.conf"), text).unwrap();
    redis.restart();
    assert_eq!(redis.id(), ours.id());
}
