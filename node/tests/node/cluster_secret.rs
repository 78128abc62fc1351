//! A cluster whose nodes share a secret: a node without it stays outside, and it can be changed while all go on.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{PATIENCE, Server, shoal, wait_for};

const TIMEOUT: &str = "cluster-node-timeout 2000";

/// The same CONFIG SET on every node, one after the other.
fn set_everywhere(cluster: &Cluster, words: &[&str]) {
    for node in &cluster.nodes {
        let command: Vec<&str> = ["CONFIG", "SET"].iter().chain(words).copied().collect();
        assert_eq!(node.text(&command), "OK", "{words:?}");
    }
    cluster.wait_until_healthy();
}

#[test]
fn nobody_joins_without_the_secret() {
    let lines = [TIMEOUT, "cluster-auth require", "cluster-auth-secret first"];
    let cluster = Cluster::start(&lines);
    let stranger = Node::start(shoal(), &[TIMEOUT]);
    let (ip, port) = (
        cluster.nodes[0].place.ip(),
        cluster.nodes[0].port.to_string(),
    );
    stranger.ok(&["CLUSTER", "MEET", &ip, &port]);
    wait_long("the log to tell of it", || {
        let log = cluster.nodes[0].log();
        log.contains("is not sealed with the cluster's secret")
    });
    set_everywhere(&cluster, &["cluster-auth-other-secret", "second"]);
    let swap = [
        "cluster-auth-other-secret",
        "first",
        "cluster-auth-secret",
        "second",
    ];
    set_everywhere(&cluster, &swap);
    set_everywhere(&cluster, &["cluster-auth-other-secret", ""]);
    let view = cluster.wait_until_healthy();
    assert_eq!(view.0.len(), 6);
    assert!(view.of(&stranger).is_none());
}

/// A length is announced before its sender is known, and what comes has to be kept until all of it is there.
#[test]
fn strangers_cannot_fill_the_memory() {
    let secret = ["--cluster-auth", "require", "--cluster-auth-secret"];
    let server = Server::start_node(&[&secret[..], &["sixteen letters."]].concat());
    let connect = || TcpStream::connect(("127.0.0.1", server.port + 10_000)).unwrap();
    let mut greedy = connect();
    greedy.set_read_timeout(Some(PATIENCE)).unwrap();
    greedy.write_all(b"RCmb\x3f\xff\xff\xff").unwrap();
    assert_eq!(
        greedy.read(&mut [0]).unwrap(),
        0,
        "one that announces a gigabyte"
    );
    // Each of these keeps to its limit.
    let mut packet = b"RCmb\x00\x0f\xff\xff".to_vec();
    packet.resize(1_000_000, 0);
    let mut many: Vec<TcpStream> = (0..60).map(|_| connect()).collect();
    for stranger in &mut many {
        // It may have been sent away already.
        let _ = stranger.write_all(&packet);
        stranger.set_nonblocking(true).unwrap();
    }
    wait_for("half of them to be sent away", || {
        let stays = |stranger: &mut TcpStream| {
            let read = stranger.read(&mut [0]);
            read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        many.retain_mut(stays);
        many.len() <= 34
    });
}

/// Without probes a link would stay for ever whose other side has lost its power.
#[cfg(target_os = "linux")]
#[test]
fn inbound_links_are_probed() {
    let server = Server::start_node(&[]);
    let bus = server.port + 10_000;
    let _peer = TcpStream::connect(("127.0.0.1", bus)).unwrap();
    let end = format!("0100007F:{bus:04X}");
    wait_for("a timer of probes", || {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let mut links = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>());
        // The kind of timer stands in the sixth column; 2 is that of probes.
        links.any(|link| link[1] == end && link[3] == "01" && link[5].starts_with("02:"))
    });
}
