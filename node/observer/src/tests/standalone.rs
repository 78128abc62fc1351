//! Tests of the observer against mock servers that are not in cluster mode.

use super::*;
use crate::message::Role;

const A: &str = "10.0.0.1:6379";
const B: &str = "10.0.0.2:6379";
const C: &str = "10.0.0.3:6379";

impl MockCluster {
    fn standalone(seed: &str) -> Self {
        let mut servers = Self::new(&REDIS_7);
        servers.observer = Observer::new(vec![seed.into()], servers.now);
        let error = Frame::error("ERR This instance has cluster support disabled");
        servers.overrides.insert((seed.into(), Query::Nodes), error);
        servers
    }

    /// Defines a server that listens on `addresses`.
    fn serve(&mut self, addresses: &[&str], primary: Option<&str>, replicas: &[&str]) {
        let mut info = format!(
            "redis_version:7.0.15\nredis_mode:standalone\nrun_id:{}\n",
            addresses[0]
        );
        if let Some((host, port)) = primary.and_then(|it| it.split_once(':')) {
            info += &format!("master_host:{host}\nmaster_port:{port}\nmaster_link_status:up\n");
        }
        for (index, replica) in replicas.iter().enumerate() {
            let (ip, port) = replica.split_once(':').unwrap();
            info += &format!("slave{index}:ip={ip},port={port},state=online\n");
        }
        for address in addresses {
            self.infos.insert((*address).into(), info.clone());
        }
    }

    /// Returns the address, the role and the number of slot ranges of each current node.
    fn roles(&self) -> Vec<(String, Role, usize)> {
        let state = self.observer.current_state(self.now).into_iter();
        let nodes = state.flat_map(|message| match message {
            Message::Nodes(nodes) => nodes.nodes,
            _ => Vec::new(),
        });
        let mut roles = Vec::from_iter(nodes.map(|it| (it.address, it.role, it.slots.len())));
        roles.sort_by(|a, b| a.0.cmp(&b.0));
        roles
    }
}

fn primary(address: &str) -> (String, Role, usize) {
    (address.into(), Role::Primary, 1)
}

fn replica(address: &str) -> (String, Role, usize) {
    (address.into(), Role::Replica, 0)
}

#[test]
fn replication_chain_is_one_shard_from_any_seed() {
    for seed in [A, B, C] {
        let mut servers = MockCluster::standalone(seed);
        servers.serve(&[A], None, &[B, "10.0.0.9:0"]);
        servers.serve(&[B], Some(A), &[C]);
        servers.serve(&[C], Some(B), &[]);
        assert_eq!(servers.findings().findings, [], "{seed}");
        assert_eq!(servers.roles(), [primary(A), replica(B), replica(C)]);
        assert_eq!(servers.kinds(), [], "{seed}");
        assert!(matches!(servers.seen[0], Message::Standalone(_)));
    }
}

#[test]
fn server_with_two_addresses_is_listed_once_under_the_seed() {
    let (alias, local) = ("localhost:6380", "127.0.0.1:6379");
    let mut servers = MockCluster::standalone(alias);
    servers.serve(&[local], None, &["127.0.0.1:6380"]);
    servers.serve(&["127.0.0.1:6380", alias], Some(local), &[]);
    servers.expect(Level::Note, "All nodes run on the same host");
    assert_eq!(servers.roles(), [primary(local), replica(alias)]);
}

#[test]
fn crash_and_promotion_of_standalone_servers_are_reported_as_a_failover() {
    let mut servers = MockCluster::standalone(A);
    servers.serve(&[A], None, &[B]);
    // Only the replica can resolve this name of the primary.
    servers.serve(&[B], Some("primary.internal:6379"), &[]);
    servers.run(Duration::from_secs(2));
    servers.unreachable.push(A.into());
    servers.run(Duration::from_secs(2));
    let advice = servers.expect(Level::Error, &format!("{A} appears to be down"));
    assert!(
        advice.ends_with("--node 10.0.0.2:6379 replicaof no one"),
        "{advice}"
    );
    assert_eq!(servers.roles(), [primary(A), replica(B)]);

    servers.serve(&[B], None, &[]);
    servers.run(Duration::from_secs(2));
    let expected = [Kind::Unserved, Kind::Promoted, Kind::Replaced, Kind::Served];
    assert_eq!(servers.kinds(), expected);

    servers.serve(&[A], None, &[]);
    servers.unreachable.clear();
    servers.expect(Level::Warning, &format!("Both {A} and {B} are primaries"));
    servers.serve(&[A], Some(B), &[]);
    servers.run(Duration::from_secs(2));
    assert_eq!(servers.roles(), [replica(A), primary(B)]);
}

#[test]
fn stopped_replica_is_reported_for_ten_minutes() {
    let mut servers = MockCluster::standalone(A);
    servers.serve(&[A], None, &[B]);
    servers.serve(&[B], Some(A), &[]);
    servers.run(Duration::from_secs(2));
    servers.serve(&[A], None, &[]);
    servers.unreachable.push(B.into());
    servers.run(Duration::from_secs(590));
    servers.expect(Level::Warning, &format!("{B} appears to be down"));
    servers.run(Duration::from_secs(20));
    servers.expect(Level::Note, "has no connected replica");
}

#[test]
fn servers_that_replicate_each_other_are_both_listed() {
    let mut servers = MockCluster::standalone(A);
    servers.serve(&[A], Some(B), &[]);
    servers.serve(&[B], Some(A), &[]);
    servers.run(Duration::from_secs(2));
    assert_eq!(servers.roles().len(), 2);
}

#[test]
fn sentinel_is_not_taken_for_a_standalone_server() {
    let mut servers = MockCluster::standalone(A);
    servers.infos.insert(A.into(), "redis_mode:sentinel".into());
    servers.run(Duration::from_secs(1));
    assert!(servers.observer.discovery_error().is_some());
}

#[test]
fn error_reply_of_one_seed_is_reported_although_later_seeds_are_down() {
    let mut servers = MockCluster::new(&SHOAL);
    let (seed, down) = (servers.at("myself"), "10.9.9.9:7000".to_owned());
    let seeds = vec![down.clone(), seed.clone(), "10.9.9.8:7000".into()];
    servers.unreachable.extend([down, seeds[2].clone()]);
    servers.observer = crate::Observer::new(seeds, servers.now);
    for query in [Query::Nodes, Query::Info] {
        let refusal = Frame::error("LOADING not yet");
        servers.overrides.insert((seed.clone(), query), refusal);
    }
    servers.run(Duration::from_secs(1));
    let error = servers.observer.discovery_error().unwrap();
    assert!(error.contains("LOADING"), "{error}");
}

#[test]
fn proxy_is_not_taken_for_a_standalone_server() {
    let mut servers = MockCluster::new(&SHOAL);
    let seed = servers.at("myself");
    let info = "redis_mode:standalone\ncluster_enabled:0\nrole:master\nproxy_shards:3\n";
    servers.infos.insert(seed.clone(), info.into());
    let refusal = Frame::error("ERR This instance has cluster support disabled");
    servers.overrides.insert((seed, Query::Nodes), refusal);
    servers.run(Duration::from_secs(1));
    assert!(
        servers
            .observer
            .discovery_error()
            .unwrap()
            .contains("is a proxy")
    );
}
