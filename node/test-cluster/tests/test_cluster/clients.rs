//! Client traffic through the loopback sockets.

use std::io::{Read, Write};
use std::net::Shutdown;
use std::time::SystemTime;

use redis::Commands;
use shoal_test_cluster::TestCluster;

use crate::support::*;

#[test]
fn pipeline_across_shards_returns_replies_in_order() {
    let cluster = start();
    let mut pipeline = redis::cluster::cluster_pipe();
    for number in 0..20_000 {
        pipeline.incr(number, number);
    }
    let replies: Vec<u32> = pipeline.query(&mut cluster_client(&cluster)).unwrap();
    assert!(replies.into_iter().eq(0..20_000));
}

#[test]
fn large_binary_value_survives_a_full_resync_and_a_failover() {
    let cluster = start();
    let value: Vec<u8> = (0..16 << 20).map(|n: u32| (n % 251) as u8).collect();
    let primary = cluster.primary_of("a").unwrap();
    let () = client(primary).set("a", &value).unwrap();
    let replica = cluster.replicas_of(primary).unwrap()[0];
    cluster.restart(replica).unwrap();
    assert_eq!(cluster.failover(primary).unwrap(), replica);
    assert!(try_send::<Vec<u8>>(replica, "GET a").unwrap() == value);
}

#[test]
fn slow_reader_does_not_delay_other_clients_and_receives_all_replies() {
    let cluster = TestCluster::start(1, 0).unwrap();
    let (node, value) = (cluster.nodes()[0], "x".repeat(1 << 20));
    let () = client(node).set("a", &value).unwrap();
    let mut slow = socket(node, &format!("{}SET done 1\r\n", "GET a\r\n".repeat(32)));
    expect(&mut slow, "$");
    assert_eq!(send(node, "PING"), "PONG");
    slow.write_all(b"QUIT\r\n").unwrap();
    let replies = format!("$1048576\r\n{value}\r\n").repeat(32) + "+OK\r\n+OK\r\n";
    assert!(read_to_end(slow) == replies[1..]);
}

#[test]
fn subscriber_that_does_not_read_is_disconnected_at_its_output_limit() {
    let limit = "client-output-buffer-limit pubsub 1mb 0 0";
    let cluster = TestCluster::builder(1, 0).config(limit).start().unwrap();
    let node = cluster.nodes()[0];
    let mut subscriber = socket(node, "SUBSCRIBE news\r\n");
    expect(&mut subscriber, "*3\r\n$9\r\nsubscribe\r\n");
    let (mut publisher, message) = (client(node), "x".repeat(256 << 10));
    wait_until(|| publisher.publish("news", &message) == Ok(0));
    assert!(read_to_end(subscriber).contains("message"));
}

#[test]
fn published_message_reaches_a_subscriber_on_another_node() {
    let cluster = start();
    let mut connection = client(cluster.nodes()[4]);
    let mut subscriber = connection.as_pubsub();
    subscriber.subscribe("news").unwrap();
    let () = try_send(cluster.nodes()[0], "PUBLISH news hello").unwrap();
    let message = subscriber.get_message().unwrap();
    assert_eq!(message.get_payload_bytes(), b"hello");
}

#[test]
fn blocked_client_is_served_times_out_or_is_removed_when_it_disconnects() {
    let cluster = start();
    let node = cluster.primary_of("a").unwrap();
    let blocked = |count| send(node, "INFO clients").contains(&format!("blocked_clients:{count}"));
    let gone = socket(node, "BLPOP a 0\r\n");
    wait_until(|| blocked(1));
    drop(gone);
    wait_until(|| blocked(0));
    let mut worker = socket(node, "BLPOP a 0\r\nBLPOP a 0.05\r\n");
    wait_until(|| blocked(1));
    assert_eq!(try_send(node, "RPUSH a job"), Ok(1));
    expect(&mut worker, "*2\r\n$1\r\na\r\n$3\r\njob\r\n*-1\r\n");
}

#[test]
fn endless_script_makes_its_node_busy_until_script_kill() {
    let builder = TestCluster::builder(3, 1).config("busy-reply-threshold 10");
    let cluster = builder.start().unwrap();
    let node = cluster.primary_of("a").unwrap();
    let mut script = socket(node, "EVAL \"while true do end\" 0\r\n");
    wait_until(|| try_send::<String>(node, "ECHO x").is_err_and(|it| it.code() == Some("BUSY")));
    assert_eq!(send(cluster.nodes()[0], "SET b 1"), "OK");
    assert_eq!(send(node, "SCRIPT KILL"), "OK");
    expect(&mut script, "-ERR Script killed");
    let incr = "EVAL return(redis.call('incr',KEYS[1])) 1 a";
    assert_eq!(try_send(node, incr), Ok(1));
}

#[test]
fn wall_clock_of_a_node_is_the_system_clock_and_keys_expire() {
    let cluster = start();
    let node = cluster.primary_of("a").unwrap();
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let before = now();
    let (seconds, _): (u64, u64) = try_send(node, "TIME").unwrap();
    assert!((before - 1..=now()).contains(&seconds));
    send(node, "SET a 1 PX 20");
    wait_until(|| try_send(node, "EXISTS a") == Ok(0));
}

#[test]
fn replies_contain_the_real_addresses_of_nodes_and_clients() {
    let cluster = start();
    let (primary, replica) = (cluster.nodes()[2], cluster.nodes()[5]);
    let moved = format!("-MOVED 15495 {}\r\n", primary.address());
    let mut stream = socket(replica, "GET a\r\n");
    expect(&mut stream, &moved);
    let (peer, local) = (stream.local_addr().unwrap(), replica.address());
    assert!(send(replica, "CLIENT LIST").contains(&format!("addr={peer} laddr={local}")));
    let entry = format!("ip=127.0.0.1,port={}", local.port());
    assert!(send(primary, "INFO replication").contains(&entry));
}

#[test]
fn node_sends_its_last_reply_before_it_closes_a_connection() {
    let builder = TestCluster::builder(1, 0).config("maxclients 1");
    let cluster = builder.start().unwrap();
    let node = cluster.nodes()[0];
    assert!(read_to_end(socket(node, "*1\r\n!\r\n")).starts_with("-ERR Protocol error"));

    let mut first = socket(node, "PING\r\n");
    expect(&mut first, "+PONG\r\n");
    let rejection = read_to_end(socket(node, ""));
    assert_eq!(rejection, "-ERR max number of clients reached\r\n");

    first.write_all(b"ECHO bye\r\n").unwrap();
    first.shutdown(Shutdown::Write).unwrap();
    assert_eq!(read_to_end(first), "$3\r\nbye\r\n");
}

#[test]
fn commands_that_need_a_real_process_reply_with_an_error() {
    let cluster = TestCluster::start(1, 0).unwrap();
    for command in ["CONFIG REWRITE", "MEMORY PURGE", "MEMORY MALLOC-STATS"] {
        let mut reply = [0; 4];
        let mut stream = socket(cluster.nodes()[0], &format!("{command}\r\n"));
        stream.read_exact(&mut reply).unwrap();
        assert_eq!(&reply, b"-ERR", "{command}");
    }
}

#[test]
fn debug_sleep_does_not_delay_its_reply() {
    let cluster = TestCluster::start(1, 0).unwrap();
    assert_eq!(send(cluster.nodes()[0], "DEBUG SLEEP 3600"), "OK");
}
