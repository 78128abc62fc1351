//! Starting, configuring and dropping clusters.

use std::collections::BTreeSet;
use std::net::TcpStream;
use std::sync::Barrier;
use std::thread;

use redis::cluster::ClusterClient;
use redis::{AsyncCommands, Commands};
use shoal_test_cluster::{ErrorKind, TestCluster};

use crate::support::*;

#[test]
fn new_cluster_of_any_shape_has_its_roles_and_accepts_replicated_writes() {
    for (shards, replicas) in [(1, 0), (1, 2), (2, 1), (3, 0), (5, 2)] {
        let cluster = TestCluster::start(shards, replicas).unwrap();
        let primaries = cluster.primaries().unwrap();
        assert_eq!(primaries, cluster.nodes()[..shards.into()]);
        for primary in primaries {
            assert_eq!(cluster.replicas_of(primary).unwrap().len(), replicas.into());
            let info = send(primary, "INFO replication");
            assert_eq!(info.matches("state=online").count(), replicas.into());
        }
        for key in ["a", "b", "c"] {
            let primary = cluster.primary_of(key).unwrap();
            assert_eq!(send(primary, &format!("SET {key} 1")), "OK");
        }
    }
}

#[test]
fn invalid_size_or_configuration_fails_the_start() {
    let invalid = ErrorKind::InvalidInput;
    assert_error(TestCluster::start(0, 1), invalid, "1 to 100 nodes");
    assert_error(TestCluster::start(u16::MAX, u16::MAX), invalid, "1 to 100");
    let with = |lines| TestCluster::builder(3, 1).config(lines).start();
    assert_error(with("maxmemory lots"), invalid, "maxmemory lots");
    assert_error(with("include other.conf"), invalid, "no such file");
    assert_error(with("aclfile users.acl"), invalid, "no such file");
    assert_error(with("requirepass a\nmasterauth b"), invalid, "did not form");
}

#[test]
fn operations_work_on_a_cluster_that_requires_a_password() {
    let config = "requirepass secret\nmasterauth secret\nuser app on >pw ~* +@all";
    let cluster = TestCluster::builder(3, 1).config(config).start().unwrap();
    let old = cluster.nodes()[0];
    expect(&mut socket(old, "PING\r\n"), "-NOAUTH");
    expect(&mut socket(old, "AUTH app pw\r\n"), "+OK\r\n");
    let new = cluster.failover(old).unwrap();
    cluster.move_slots(0..=16383, new).unwrap();
    let mut client = socket(new, "AUTH secret\r\nSET a 1\r\n");
    expect(&mut client, "+OK\r\n+OK\r\n");
}

#[test]
fn drop_closes_connections_even_of_paused_and_busy_nodes() {
    let builder = TestCluster::builder(3, 0).config("busy-reply-threshold 1");
    let cluster = builder.start().unwrap();
    let nodes = cluster.nodes().to_vec();
    let mut sockets: Vec<_> = nodes.iter().map(|it| socket(*it, "PING\r\n")).collect();
    sockets.iter_mut().for_each(|it| expect(it, "+PONG\r\n"));
    let script = socket(nodes[1], "EVAL \"while true do end\" 0\r\n");
    wait_until(|| try_send::<String>(nodes[1], "ECHO x").is_err());
    cluster.pause(nodes[0]).unwrap();
    drop(cluster);
    for socket in sockets.into_iter().chain([script]) {
        assert_eq!(read_to_end(socket), "");
    }
}

#[test]
#[ignore = "slow"]
fn twenty_parallel_clusters_keep_their_own_data_and_ports_through_failovers() {
    let barrier = Barrier::new(20);
    let test = |number: u32, cluster: &TestCluster| {
        let mut redis = cluster_client(cluster);
        for key in ["a", "b", "c"] {
            assert_eq!(redis.incr(key, number), Ok(number));
        }
        let old = cluster.primary_of("a").unwrap();
        cluster.kill(old).unwrap();
        let new = cluster.wait_for_failover(old).unwrap();
        assert!(TcpStream::connect(old.address()).is_err());
        cluster.restart(old).unwrap();
        cluster.move_slots(0..=16383, new).unwrap();
        for key in ["a", "b", "c"] {
            assert_eq!(redis.get(key), Ok(number));
        }
        assert_eq!(send(old, "CLUSTER NODES").lines().count(), 6);
    };
    let clusters: Vec<TestCluster> = thread::scope(|scope| {
        let spawn = |number| {
            let (barrier, test) = (&barrier, &test);
            scope.spawn(move || {
                barrier.wait();
                let cluster = start();
                test(number, &cluster);
                cluster
            })
        };
        let threads: Vec<_> = (1..=20).map(spawn).collect();
        threads.into_iter().map(|it| it.join().unwrap()).collect()
    });
    let urls: BTreeSet<String> = clusters.iter().flat_map(TestCluster::urls).collect();
    assert_eq!(urls.len(), 120);
}

#[tokio::test]
async fn async_client_on_a_single_threaded_runtime_follows_a_failover() {
    let cluster = start();
    let client = ClusterClient::new(cluster.urls()).unwrap();
    let mut redis = client.get_async_connection().await.unwrap();
    let () = redis.set("a", 1).await.unwrap();
    cluster.failover(cluster.primary_of("a").unwrap()).unwrap();
    assert_eq!(redis.incr("a", 1).await, Ok(2));
}

#[test]
fn log_names_the_node_that_won_the_election() {
    let cluster = start();
    let new = cluster.failover(cluster.nodes()[0]).unwrap();
    let (log, name) = (cluster.log().unwrap(), format!("{new}: "));
    let won = |line: &str| line.contains(&name) && line.contains("election won");
    assert!(log.lines().any(won), "{log}");
}
