//! Killing, pausing and partitioning nodes, and failovers.

use std::io::{self, Read};
use std::net::TcpStream;
use std::time::Duration;

use redis::Commands;
use shoal_test_cluster::ErrorKind::{InvalidInput, InvalidState, TimedOut};
use shoal_test_cluster::TestCluster;
use socket2::{Domain, Socket, Type};

use crate::support::*;

#[test]
fn killed_primary_closes_its_sockets_and_rejoins_as_a_replica() {
    let cluster = start();
    let old = cluster.primary_of("a").unwrap();
    let id = old.id().unwrap();
    let mut stream = socket(old, "SET a 1\r\n");
    expect(&mut stream, "+OK\r\n");
    cluster.kill(old).unwrap();
    assert_eq!(read_to_end(stream), "");
    let refused = TcpStream::connect(old.address()).unwrap_err();
    assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);

    let new = cluster.wait_for_failover(old).unwrap();
    assert_eq!(cluster.primary_of("a").unwrap(), new);
    assert_eq!(try_send(new, "INCR a"), Ok(2));
    cluster.restart(old).unwrap();
    assert_eq!(send(old, "CLUSTER MYID"), id);
    assert_eq!(cluster.replicas_of(new).unwrap(), [old]);
    let mut reader = socket(old, "READONLY\r\nGET a\r\n");
    expect(&mut reader, "+OK\r\n$1\r\n2\r\n");
}

#[test]
fn port_stays_reserved_while_its_node_is_down_and_is_freed_by_drop() {
    let cluster = TestCluster::start(1, 0).unwrap();
    let node = cluster.nodes()[0];
    let address = node.address().into();
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    cluster.kill(node).unwrap();
    assert!(socket.bind(&address).is_err());
    drop(cluster);
    // Another test may take the free port for a while.
    wait_until(|| socket.bind(&address).is_ok());
}

#[test]
fn write_is_on_the_replica_when_the_client_receives_its_reply() {
    let cluster = start();
    let primary = cluster.primary_of("a").unwrap();
    let replica = cluster.replicas_of(primary).unwrap()[0];
    let (mut writer, mut reader) = (client(primary), client(replica));
    redis::cmd("READONLY").exec(&mut reader).unwrap();
    for number in 1..500 {
        assert_eq!(writer.incr("a", 1), Ok(number));
        assert_eq!(reader.get("a"), Ok(number));
    }
}

#[test]
#[ignore = "slow"]
fn restart_of_each_running_node_in_turn_loses_no_data() {
    let cluster = start();
    let () = cluster_client(&cluster).set("a", 1).unwrap();
    for node in cluster.nodes() {
        cluster.restart(*node).unwrap();
        assert_eq!(send(cluster.primary_of("a").unwrap(), "GET a"), "1");
    }
}

#[test]
#[ignore = "slow"]
fn restart_of_the_whole_cluster_keeps_data_only_with_persistence() {
    for (config, value) in [("appendonly yes", Some(1)), ("appendonly no", None)] {
        let cluster = TestCluster::builder(3, 1).config(config).start().unwrap();
        let () = cluster_client(&cluster).set("a", 1).unwrap();
        let nodes = cluster.nodes();
        nodes.iter().for_each(|it| cluster.kill(*it).unwrap());
        nodes.iter().for_each(|it| cluster.restart(*it).unwrap());
        let primary = cluster.primary_of("a").unwrap();
        assert_eq!(try_send(primary, "GET a"), Ok(value), "{config}");
    }
}

#[test]
fn node_that_exits_on_a_command_closes_its_port_and_can_be_restarted() {
    let cluster = TestCluster::start(1, 1).unwrap();
    let node = cluster.nodes()[1];
    for command in ["SHUTDOWN", "DEBUG PANIC", "DEBUG CRASH-AND-RECOVER"] {
        assert_eq!(read_to_end(socket(node, &format!("{command}\r\n"))), "");
        assert!(TcpStream::connect(node.address()).is_err(), "{command}");
        assert_error(cluster.kill(node), InvalidState, "is down");
        cluster.restart(node).unwrap();
    }
}

#[test]
fn paused_primary_is_replaced_and_replies_only_after_it_is_resumed() {
    let cluster = start();
    let old = cluster.primary_of("a").unwrap();
    cluster.pause(old).unwrap();
    let mut stream = socket(old, "PING\r\n");
    let new = cluster.wait_for_failover(old).unwrap();
    stream.set_nonblocking(true).unwrap();
    let silence = stream.read(&mut [0]).unwrap_err();
    assert_eq!(silence.kind(), io::ErrorKind::WouldBlock);
    stream.set_nonblocking(false).unwrap();

    cluster.resume(old).unwrap();
    expect(&mut stream, "+PONG\r\n");
    assert_eq!(cluster.replicas_of(new).unwrap(), [old]);
}

#[test]
fn partitioned_primary_stops_serving_and_loses_its_unreplicated_write_on_heal() {
    let cluster = start();
    let old = cluster.primary_of("a").unwrap();
    let replica = cluster.replicas_of(old).unwrap()[0];
    assert_eq!(send(old, "SET a kept"), "OK");
    cluster.partition(&[old]).unwrap();
    // The write is rejected if the node timeout has already passed.
    let _ = try_send::<()>(old, "SET {a}2 lost");
    assert_eq!(cluster.wait_for_failover(old).unwrap(), replica);
    let is_down = |error: redis::RedisError| error.code() == Some("CLUSTERDOWN");
    wait_until(|| try_send::<()>(old, "GET a").is_err_and(is_down));
    cluster.heal().unwrap();
    assert_eq!(cluster.replicas_of(replica).unwrap(), [old]);
    assert_eq!(try_send(old, "DBSIZE"), Ok(1));
    assert_eq!(try_send(replica, "EXISTS {a}2"), Ok(0));
}

#[test]
#[ignore = "slow"]
fn repeated_failovers_under_load_lose_no_write() {
    let cluster = TestCluster::start(3, 2).unwrap();
    let mut redis = cluster_client(&cluster);
    std::thread::scope(|scope| {
        let failovers = scope.spawn(|| {
            for _ in 0..5 {
                let old = cluster.primary_of("a").unwrap();
                let new = cluster.failover(old).unwrap();
                assert_eq!(cluster.replicas_of(new).unwrap().len(), 2);
            }
        });
        for number in (1..).take_while(|_| !failovers.is_finished()) {
            assert_eq!(redis.incr("a", 1), Ok(number));
        }
    });
}

#[test]
fn operation_on_a_node_in_the_wrong_state_returns_an_error() {
    let (cluster, other) = (start(), TestCluster::start(1, 0).unwrap());
    let [primary, replica, foreign] = [cluster.nodes()[0], cluster.nodes()[3], other.nodes()[0]];
    assert_error(cluster.kill(foreign), InvalidInput, "another cluster");
    assert_error(cluster.restart(foreign), InvalidInput, "another cluster");
    assert_error(cluster.partition(&[foreign]), InvalidInput, "another");
    assert_error(cluster.partition(&[]), InvalidInput, "each side");
    assert_error(
        cluster.partition(cluster.nodes()),
        InvalidInput,
        "each side",
    );
    assert_error(cluster.resume(replica), InvalidState, "is not paused");
    assert_error(cluster.failover(replica), InvalidState, "is a replica");
    cluster.heal().unwrap();

    cluster.pause(replica).unwrap();
    assert_error(cluster.pause(replica), InvalidState, "is paused");
    assert_error(cluster.failover(primary), InvalidState, "no available");
    cluster.kill(replica).unwrap();
    cluster.kill(primary).unwrap();
    assert_error(cluster.kill(primary), InvalidState, "is down");
    assert_error(cluster.pause(primary), InvalidState, "is down");
    assert_error(cluster.resume(replica), InvalidState, "is down");
    assert_error(cluster.failover(primary), InvalidState, "is down");
    assert_error(cluster.primary_of("b"), InvalidState, "slot 3300");
    let replaced = cluster.wait_for_failover(primary);
    assert_error(replaced, InvalidState, "no available replica");
}

#[test]
fn wait_for_failover_without_a_majority_times_out_with_the_reason() {
    let builder = TestCluster::builder(2, 1).node_timeout(Duration::from_millis(100));
    let cluster = builder.timeout(Duration::from_millis(500)).start().unwrap();
    let old = cluster.nodes()[0];
    let setting: (String, u32) = try_send(old, "CONFIG GET cluster-node-timeout").unwrap();
    assert_eq!(setting.1, 100);
    cluster.kill(old).unwrap();
    assert_error(cluster.wait_for_failover(old), TimedOut, "majority");
}
