//! Cluster bus authentication with a shared secret, and limits on inbound links.

use std::io::{ErrorKind, Read, Write};
use std::net::TcpStream;

use crate::harness::cluster::{Cluster, Node, wait_long};
use crate::harness::{Server, WAIT_TIMEOUT, shoal, uninterrupted, wait_for};

const TIMEOUT: &str = "cluster-node-timeout 2000";

/// Runs the same `CONFIG SET` on each node in turn, and waits until the cluster is healthy.
fn set_everywhere(cluster: &Cluster, args: &[&str]) {
    for node in &cluster.nodes {
        let command: Vec<&str> = ["CONFIG", "SET"].iter().chain(args).copied().collect();
        assert_eq!(node.text(&command), "OK", "{args:?}");
    }
    cluster.wait_until_healthy();
}

/// Also checks that the cluster is healthy after the secret is rotated.
#[test]
fn node_without_the_cluster_secret_cannot_join() {
    let lines = [TIMEOUT, "cluster-auth require", "cluster-auth-secret first"];
    let cluster = Cluster::start(&lines);
    let outsider = Node::start(shoal(), &[TIMEOUT]);
    let (ip, port) = (
        cluster.nodes[0].host.ip(),
        cluster.nodes[0].port.to_string(),
    );
    outsider.ok(&["CLUSTER", "MEET", &ip, &port]);
    wait_long("the authentication failure to be logged", || {
        let log = cluster.nodes[0].log();
        log.contains("failed cluster bus authentication")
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
    assert!(view.of(&outsider).is_none());
}

/// A packet must be buffered completely before its sender can be authenticated, so unauthenticated
/// links could exhaust memory without a limit.
#[test]
fn unauthenticated_links_over_buffer_limit_are_closed() {
    let secret = ["--cluster-auth", "require", "--cluster-auth-secret"];
    let server = Server::start_node(&[&secret[..], &["sixteen letters."]].concat());
    let connect = || TcpStream::connect(("127.0.0.1", server.port + 10_000)).unwrap();
    let mut oversized = connect();
    oversized.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    oversized.write_all(b"RCmb\x3f\xff\xff\xff").unwrap();
    assert_eq!(
        uninterrupted(|| oversized.read(&mut [0])).unwrap(),
        0,
        "a link that announces a 1 GiB packet should be closed"
    );
    // Each of these packets is within the limit for one link, but their total is too large.
    let mut packet = b"RCmb\x00\x0f\xff\xff".to_vec();
    packet.resize(1_000_000, 0);
    let mut many: Vec<TcpStream> = (0..60).map(|_| connect()).collect();
    for outsider in &mut many {
        // The server may have closed the connection already.
        let _ = outsider.write_all(&packet);
        outsider.set_nonblocking(true).unwrap();
    }
    wait_for("half of the links to be closed", || {
        let is_open = |outsider: &mut TcpStream| {
            let read = outsider.read(&mut [0]);
            read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
        };
        many.retain_mut(is_open);
        many.len() <= 34
    });
}

/// Without TCP keepalive, a link to a peer that lost power would stay open forever.
#[cfg(target_os = "linux")]
#[test]
fn inbound_bus_links_use_tcp_keepalive() {
    let server = Server::start_node(&[]);
    let bus = server.port + 10_000;
    let _peer = TcpStream::connect(("127.0.0.1", bus)).unwrap();
    let end = format!("0100007F:{bus:04X}");
    wait_for("a TCP keepalive timer", || {
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let mut links = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>());
        // The sixth column is the timer type, and 2 means keepalive.
        links.any(|link| link[1] == end && link[3] == "01" && link[5].starts_with("02:"))
    });
}
