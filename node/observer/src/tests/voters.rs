//! Tests of clusters with voters.

use super::*;

/// The hosts of a primary, its replica and an arbiter that are spread well.
const SPREAD: [u8; 3] = [1, 2, 3];

fn id(node: usize) -> String {
    node.to_string().repeat(40)
}

/// Returns a cluster of a primary (node 0), a replica (1) and an arbiter (2) on the given hosts.
fn one_shard(hosts: [u8; 3]) -> MockCluster {
    let roles = [
        "myself,master - 0 0 1 connected 0-16383".into(),
        format!("slave {} 0 0 1 connected", id(0)),
        "master - 0 0 0 connected".into(),
    ];
    let line = |n: usize| {
        format!(
            "{} 10.0.0.{}:700{n}@1700{n} {}\n",
            id(n),
            hosts[n],
            roles[n]
        )
    };
    let nodes = String::from_iter((0..3).map(line)).leak();
    let mut servers = MockCluster::new(&Replies { nodes, ..SHOAL });
    servers.state = "cluster_state:ok\r\ncluster_voters:3\r\n";
    // The captured reply is that of a primary with a replica.
    servers.change(&servers.at(" 0 0 0 connected"), "slave0", "");
    servers
}

impl MockCluster {
    /// Makes the first nodes voters, with one health for each.
    fn vote(&mut self, healths: &[&str]) {
        let bulk = |text: &str| Frame::bulk(text.to_owned());
        let voter =
            |(n, health): (usize, &&str)| Frame::array(["id", &id(n), "health", health].map(bulk));
        let reply = Frame::array([
            bulk("mode"),
            bulk("on"),
            bulk("leader"),
            bulk(&id(1)),
            bulk("voters"),
            Frame::array(healths.iter().enumerate().map(voter)),
            bulk("arbiters"),
            Frame::array([bulk(&id(2))]),
        ]);
        for address in self.infos.keys() {
            self.overrides
                .insert((address.clone(), Query::Voters), reply.clone());
        }
    }
}

#[test]
fn one_shard_with_three_voters_and_an_arbiter_has_no_findings() {
    let mut servers = one_shard(SPREAD);
    servers.vote(&["online"; 3]);
    assert_eq!(servers.findings().findings, []);
    let mut messages = servers.seen.iter().filter_map(|message| match message {
        Message::Voters(voters) => Some(voters),
        _ => None,
    });
    let voters = messages.next().unwrap();
    assert!(voters.is_voter(&id(0)) && voters.is_arbiter(&id(2)));
    assert_eq!(
        (voters.leader.clone(), messages.next()),
        (Some(id(1)), None)
    );
}

#[test]
fn missing_and_badly_counted_voters_are_reported() {
    for (healths, level, title) in [
        (
            &["online", "online", "pfail"][..],
            Level::Warning,
            "Unreachable voters: 10.0.0.3:7002",
        ),
        (
            &["online", "lost", "online"],
            Level::Warning,
            "lost their state: 10.0.0.2:7001",
        ),
        (
            &["online", "lost", "fail"],
            Level::Error,
            "No majority: 1 of 3 voters",
        ),
        (&["online"; 2], Level::Warning, "With 2 voters"),
        (&["online"; 4], Level::Note, "number of voters is even"),
    ] {
        let mut servers = one_shard(SPREAD);
        servers.vote(healths);
        servers.expect(level, title);
    }
}

#[test]
fn lost_majority_of_the_voters_names_the_command_that_resets_them() {
    let mut servers = one_shard(SPREAD);
    servers.vote(&["online", "pfail", "pfail"]);
    let advice = servers.expect(Level::Error, "No majority: 1 of 3 voters");
    assert!(advice.ends_with("shoal failover 10.0.0.1:7000 --reset-voters"));
    servers.expect_none("Unreachable voters");
}

#[test]
fn lost_majority_of_a_managed_cluster_asks_for_the_secret() {
    let mut servers = one_shard(SPREAD);
    servers.state = "cluster_state:ok\r\ncluster_voters:3\r\ncluster_managed:1\r\n";
    servers.vote(&["online", "pfail", "pfail"]);
    let advice = servers.expect(Level::Error, "No majority: 1 of 3 voters");
    assert!(advice.contains("SHOAL_CLUSTER_SECRET"), "{advice}");
}

#[test]
fn majority_of_voters_on_one_host_or_in_one_zone_is_a_warning() {
    let mut servers = one_shard([1, 2, 2]);
    servers.vote(&["online"; 3]);
    for (address, zone) in [
        ("10.0.0.1:7000", "a"),
        ("10.0.0.2:7001", "b"),
        ("10.0.0.2:7002", "a"),
    ] {
        servers.add_info(address, &format!("availability_zone:{zone}\r\n"));
    }
    servers.expect(Level::Warning, "2 of 3 voters are on 10.0.0.2");
    servers.expect(Level::Warning, "2 of 3 voters are in availability zone 'a'");
}

#[test]
fn voters_of_a_cluster_on_a_single_host_cause_no_warning() {
    let mut servers = one_shard([1; 3]);
    servers.vote(&["online"; 3]);
    servers.expect_none("voters");
}

#[test]
fn refused_voters_query_is_reported_only_in_voter_mode() {
    let mut servers = one_shard(SPREAD);
    servers.expect(Level::Warning, "Could not examine the voters");
    servers.expect_none("Automatic failover is not possible");
    MockCluster::new(&SHOAL).expect_none("the voters");
}

#[test]
fn lost_majority_is_reported_by_a_primary_that_cannot_commit() {
    let mut servers = one_shard(SPREAD);
    servers.vote(&["online", "pfail", "pfail"]);
    servers.unreachable = vec![servers.at(":7001"), servers.at(":7002")];
    servers.withheld = vec![(servers.at(":7000"), Query::Libraries)];
    servers.expect(Level::Error, "No majority");
    servers.expect(Level::Warning, "the function libraries of 10.0.0.1:7000");
    servers.expect_none("7000 is unreachable");
}

#[test]
fn quarantined_node_is_named_by_its_own_report() {
    let mut servers = one_shard(SPREAD);
    servers.add_info("10.0.0.1:7000", "cluster_quarantined:1\n");
    servers.expect(Level::Warning, "10.0.0.1:7000 is quarantined");
    // Only this section has the field.
    let request = Query::Info.command();
    assert!(request.contains(&"cluster".to_owned()), "{request:?}");
}

#[test]
fn hung_disk_is_named_on_a_primary_and_on_a_replica() {
    let suspended = "CLUSTERDOWN This node is suspended until it can save nodes.conf: timeout";
    for (address, level) in [
        ("10.0.0.1:7000", Level::Error),
        ("10.0.0.2:7001", Level::Warning),
    ] {
        let mut servers = one_shard(SPREAD);
        servers.add_info(address, "aof_stalled:1\n");
        servers.expect(level, &format!("The disk of {address} hangs: the AOF"));

        let query = (address.to_owned(), Query::Nodes);
        servers
            .overrides
            .insert(query.clone(), Frame::error(suspended));
        servers.run(Duration::from_secs(20));
        servers.expect(level, &format!("The disk of {address} hangs or fails"));

        servers.withheld.push(query);
        servers.run(Duration::from_secs(5));
        assert!(
            servers
                .expect(level, "request timed out")
                .contains("hung disk")
        );
    }
}
