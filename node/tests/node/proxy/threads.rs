//! The proxy's links to its own node, and its moves between its own thread and the data thread.

use super::driver::lone_node;
use super::{KEYS, connect, send, without_replicas};
use crate::harness::{Client, free_port, request, text_of, wait_for};

pub(super) const OPTIONS: [&str; 2] = ["loglevel verbose", "enable-debug-command yes"];

/// Returns whether a node's verbose log shows that its proxy is on the data thread.
fn is_on_data_thread(log: &str) -> bool {
    log.rfind("Proxy: moved to the data thread") > log.rfind("Proxy: moved to its own thread")
}

fn read_local_key(client: &mut Client, times: u64) {
    for _ in 0..times {
        assert_eq!(client.text(&["EXISTS", KEYS[2]]), "0");
    }
}

pub(super) fn move_to_data_thread(client: &mut Client, log: impl Fn() -> String) {
    wait_for("the proxy on the data thread", || {
        read_local_key(client, 100);
        is_on_data_thread(&log())
    });
}

#[test]
fn link_to_own_node_is_a_client_without_a_socket() {
    let (node, port) = lone_node(&["user app on >secret ~* +@all"]);
    let mut client = connect(port);
    client.ok(&["AUTH", "app", "secret"]);
    client.ok(&["SET", "key", "value"]);
    let link = node.text(&["CLIENT", "LIST", "USER", "app"]);
    let address = link.split(' ').find_map(|it| it.strip_prefix("addr="));
    assert_contains!(link, " addr=proxy:");
    assert_eq!(
        node.text(&["CLIENT", "KILL", "ADDR", address.unwrap()]),
        "1"
    );
    assert_eq!(client.text(&["GET", "key"]), "value");
}

#[test]
#[cfg(target_os = "linux")]
fn local_reads_and_writes_wake_no_second_thread() {
    let (node, port) = lone_node(&["appendonly yes"]);
    let tasks = format!("/proc/{}/task", node.client().info_number("process_id"));
    let wake_ups = || -> u64 {
        let tasks = std::fs::read_dir(&tasks).unwrap().flatten();
        let mut all = tasks.flat_map(|it| std::fs::read_to_string(it.path().join("status")));
        let status = all.find(|it| it.contains("shoal-proxy")).unwrap();
        let counts = status
            .lines()
            .filter_map(|it| it.split_once("ctxt_switches:"));
        counts.map(|it| it.1.trim().parse::<u64>().unwrap()).sum()
    };
    let mut client = connect(port);
    wait_for("requests without wake-ups", || {
        let before = wake_ups();
        for _ in 0..100 {
            client.ok(&["SET", "key", "value"]);
            assert_eq!(client.text(&["GET", "key"]), "value");
        }
        wake_ups() - before < 50
    });
}

#[test]
fn hung_data_thread_leaves_other_shards_available() {
    let port = free_port();
    let cluster = without_replicas(&[&format!("proxy-port {port}"), OPTIONS[0], OPTIONS[1]]);
    let (node, mut client) = (&cluster.nodes[2], connect(port));
    let mut admin = node.client();
    move_to_data_thread(&mut client, || node.log());
    client.ok(&["SET", KEYS[0], "1"]);
    send(&mut admin, &["DEBUG LOG hanging", "DEBUG SLEEP 10000"]);
    node.wait_for_log("hanging");
    for mut client in [client, connect(port)] {
        assert_eq!(client.text(&["GET", KEYS[0]]), "1");
        client.ok(&["SET", KEYS[1], "2"]);
    }
}

#[test]
fn pipelines_keep_their_order_while_the_proxy_changes_threads() {
    let (node, port) = lone_node(&OPTIONS);
    let (mut clients, mut count) = (Vec::from_iter((0..8).map(|_| connect(port))), 0);
    let mut admin = node.client();
    let mut round = || {
        for (index, client) in clients.iter_mut().enumerate() {
            client.send(&request(&["INCR", &index.to_string()]).repeat(3));
        }
        for _ in 0..3 {
            count += 1;
            for client in &mut clients {
                assert_eq!(client.receive().as_integer(), Some(count));
            }
        }
    };
    for cause in ["DEBUG SLEEP 0.3", "CONFIG SET io-threads 2"] {
        wait_for("the proxy on the data thread", || {
            (0..50).for_each(|_| round());
            is_on_data_thread(&node.log())
        });
        wait_for("the proxy on its own thread", || {
            send(&mut admin, &[cause]);
            (0..50).for_each(|_| round());
            assert_eq!(text_of(&admin.receive()), "OK");
            !is_on_data_thread(&node.log())
        });
    }
    round();
}

#[test]
fn pipeline_of_separate_jobs_lets_a_direct_client_in_after_each() {
    let (node, port) = lone_node(&OPTIONS);
    let (mut client, mut direct) = (connect(port), node.client());
    let jobs = [request(&["INCR", "jobs"]), request(&["SCAN", "0"])];
    // The node reads only a part of this pipeline after each poll for I/O.
    let reads = request(&["INCRBY", "jobs", "0"]).repeat(5000);
    wait_for("single jobs between the direct reads", || {
        move_to_data_thread(&mut client, || node.log());
        client.send(&jobs.concat().repeat(300));
        direct.send(&reads);
        let mut counts = Vec::from_iter((0..5000).map(|_| direct.receive().as_integer().unwrap()));
        (0..600).for_each(|_| drop(client.receive()));
        counts.dedup();
        let is_fair = counts.windows(2).all(|it| it[1] - it[0] < 5);
        counts.len() > 3 && is_fair && is_on_data_thread(&node.log())
    });
}

#[test]
fn client_kill_on_the_nodes_own_port_ends_the_clients_of_its_proxy() {
    let (node, port) = lone_node(&["user app on >secret ~* +@all"]);
    let [mut client, mut other] = [(); 2].map(|()| connect(port));
    client.ok(&["AUTH", "app", "secret"]);
    let id = client.text(&["CLIENT", "ID"]);
    assert_contains!(node.text(&["CLIENT", "LIST"]), &format!("id={id} "));
    node.text(&["CLIENT", "KILL", "USER", "app"]);
    assert_eq!(client.try_text(&["SET", "key", "value"]), None);
    other.ok(&["SET", "key", "value"]);
}
