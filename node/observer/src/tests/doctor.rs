//! Tests of the health checks for unexamined nodes, access and placement.

use super::*;

/// The SHA-256 hash of `secret`.
const SECRET: &str = "2bb80d537b1da3e38bd30361aa855686bde0eacd7162fef6a25fe97bf527a25b";

impl MockCluster {
    fn reply(&mut self, address: &str, query: Query, reply: Frame) {
        self.overrides.insert((address.into(), query), reply);
    }

    fn addresses(&self) -> Vec<String> {
        self.infos.keys().cloned().collect()
    }

    fn define_users(&mut self, address: &str, users: &[&str]) {
        let lines = users.iter().map(|user| Frame::bulk(format!("user {user}")));
        self.reply(address, Query::Users, Frame::array(lines));
    }

    fn unexamined(&self) -> Vec<(String, &'static str)> {
        let list = self.observer.unexamined().into_iter();
        list.map(|it| (it.address, it.check)).collect()
    }
}

#[test]
fn node_that_rejects_all_commands_is_reported_until_it_accepts_them() {
    for (error, level, remedy) in [
        (
            "NOAUTH Authentication required.",
            Level::Warning,
            "requirepass",
        ),
        (
            "BUSY Redis is busy running a script.",
            Level::Error,
            "script kill",
        ),
    ] {
        let mut servers = MockCluster::new(&REDIS_7);
        let node = servers.at(" 5461-10922");
        servers.reply(&node, Query::Info, Frame::error(error));
        let advice = servers.expect(level, &format!("Could not examine {node}: {error}"));
        assert!(advice.contains(remedy), "{advice}");
        assert_eq!(servers.unexamined(), [(node, "all")]);
        servers.overrides.clear();
        servers.expect_none("Could not examine");
    }
}

#[test]
fn each_rejected_query_is_reported_as_an_unexamined_check() {
    for (query, check) in [
        (Query::Info, "status"),
        (Query::Nodes, "slots"),
        (Query::Migrations, "migrations"),
        (Query::Settings, "settings"),
        (Query::Users, "users"),
        (Query::Libraries, "functions"),
    ] {
        let mut servers = MockCluster::new(&SHOAL);
        let node = servers.at(" 5461-10922");
        servers.reply(&node, query, Frame::error("NOPERM denied"));
        let advice = servers.expect(Level::Warning, &format!("of {node}: NOPERM denied"));
        assert!(advice.contains("ACL SETUSER USER "), "{advice}");
        assert_eq!(servers.unexamined(), [(node, check)]);
    }
}

#[test]
fn loading_node_is_reported_and_examined_soon_after_it_has_loaded() {
    let mut servers = MockCluster::new(&REDIS_8);
    let node = servers.at(" 5461-10922");
    servers.change(&node, "loading", "1");
    servers.reply(&node, Query::Libraries, Frame::error("LOADING wait"));
    servers.expect(Level::Error, &format!("{node} is loading"));
    servers.expect(Level::Warning, &format!("libraries of {node}: LOADING"));
    servers.overrides.clear();
    servers.run(Duration::from_secs(3));
    assert_eq!(servers.unexamined(), []);
}

#[test]
fn crashed_primary_gets_no_advice_about_the_firewall() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    servers.unreachable.push(node.clone());
    servers.nodes = servers.nodes.replace("connected 5461", "disconnected 5461");
    let advice = servers.expect(Level::Error, &format!("{node} appears to be down"));
    assert!(advice.starts_with("Restart the node"), "{advice}");
}

#[test]
fn primary_that_awaits_a_copy_is_reported_with_the_command_that_accepts_the_loss() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    servers.add_info(&node, &format!("awaited_copies:{}\n", "a".repeat(40)));
    let advice = servers.expect(Level::Error, &format!("{node} has lost its data"));
    assert!(advice.ends_with(&format!("{node} --unclean")), "{advice}");
}

#[test]
fn full_node_with_a_volatile_policy_is_reported_only_without_expiring_keys() {
    let mut servers = MockCluster::new(&REDIS_7);
    let node = servers.at(" 5461-10922");
    servers.change(&node, "maxmemory", "100");
    servers.change(&node, "maxmemory_policy", "volatile-lru");
    servers.add_info(&node, "db7:keys=9,expires=0\n");
    servers.expect(
        Level::Error,
        "has no key that its maxmemory-policy can evict",
    );
    servers.change(&node, "db7", "keys=9,expires=1");
    servers.run(Duration::from_secs(2));
    servers.expect_none("maxmemory");
}

#[test]
fn differing_users_are_reported_without_their_password_hashes() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    for address in servers.addresses() {
        let app = format!("app on #{SECRET}");
        let users = [&app, "old on", "reader on +get", "same on #a #b ~a ~b +get"];
        servers.define_users(&address, &users);
    }
    let users = [
        "app on #ff",
        "reader on +set",
        "same on sanitize-payload #b #a ~b ~a +get",
    ];
    servers.define_users(&node, &users);
    servers.expect(Level::Warning, &format!("'old' is missing on {node}"));
    servers.expect(
        Level::Warning,
        &format!("'reader' has other permissions on {node}"),
    );
    servers.expect(Level::Warning, "'app' has another password");
    servers.expect_none("'same'");
    assert!(!format!("{:?} {:?}", servers.findings(), servers.observer).contains(SECRET));
}

#[test]
fn masterauth_is_checked_against_the_users_of_the_other_nodes_in_the_shard() {
    for (default, user, password, is_accepted) in [
        ("nopass", "", "", true),
        ("nopass", "", "secret", false),
        ("nopass", "sync", "secret", true),
        ("nopass", "disabled", "secret", false),
        ("nopass", "unknown", "secret", false),
        ("SECRET", "", "secret", true),
        ("SECRET", "", "not-the-password", false),
        ("SECRET", "", "", false),
    ] {
        let mut servers = MockCluster::new(&SHOAL);
        let (primary, replica) = (servers.at(" 0-5460"), servers.at(" slave "));
        let users = [
            &format!("default on {default}"),
            "sync on SECRET",
            "disabled off SECRET",
        ];
        let users = users.map(|user| user.replace("SECRET", &format!("#{SECRET}")));
        servers.define_users(&replica, &users.each_ref().map(String::as_str));
        let settings = vec![("masteruser", user), ("masterauth", password)];
        servers.settings.insert(primary.clone(), settings);
        let title = format!("masterauth or masteruser of {primary} is not accepted");
        match is_accepted {
            true => servers.expect_none(&title),
            false => drop(servers.expect(Level::Warning, &title)),
        }
        assert!(!format!("{:?}", servers.observer).contains("not-the-password"));
    }
}

#[test]
fn certificates_are_reported_from_two_weeks_before_their_expiry() {
    let mut servers = MockCluster::new(&REDIS_7);
    let (node, redis) = (servers.at(" 5461-10922"), servers.at(" 0-5460"));
    for (name, serial, seconds) in [
        ("server", "1A", 1_209_600),
        ("client", "none", 0),
        ("ca", "2B", 80_000),
    ] {
        let lines = format!(
            "tls_{name}_cert_serial:{serial}\ntls_{name}_cert_expires_in_seconds:{seconds}\n"
        );
        servers.add_info(&node, &lines);
    }
    servers
        .settings
        .insert(redis.clone(), vec![("tls-port", "6380")]);
    servers.expect(
        Level::Warning,
        &format!("CA certificate of {node} expires within 23 hours"),
    );
    servers.expect(
        Level::Note,
        &format!("Could not examine the certificates of {redis}"),
    );
    servers.expect_none("server certificate");
    servers.expect_none("client certificate");
    servers.change(&node, "tls_server_cert_expires_in_seconds", "0");
    servers.run(Duration::from_secs(2));
    servers.expect(
        Level::Error,
        &format!("server certificate of {node} has expired"),
    );
}

#[test]
fn shard_in_one_availability_zone_is_reported() {
    let mut servers = MockCluster::new(&REDIS_7);
    let (primary, replica) = (servers.at(" 0-5460"), servers.at(" slave "));
    for address in [&primary, &replica] {
        servers.add_info(address, "availability_zone:east\n");
    }
    let advice = servers.expect(Level::Warning, "replicas are in availability zone 'east'");
    assert!(advice.ends_with(&format!("shoal replace {primary} {replica} NEW")));
    servers.change(&replica, "availability_zone", "west");
    servers.run(Duration::from_secs(2));
    servers.expect_none("zone");
}

#[test]
fn majority_of_primaries_in_one_zone_is_reported_if_there_are_three_zones() {
    let mut servers = MockCluster::new(&REDIS_7);
    for (node, zone) in [
        (" 0-5460", "a"),
        (" 5461-", "a"),
        (" 10923-", "b"),
        (" slave ", "b"),
    ] {
        servers.add_info(&servers.at(node), &format!("availability_zone:{zone}\n"));
    }
    servers.expect_none("zone");
    servers.change(&servers.at(" slave "), "availability_zone", "c");
    servers.run(Duration::from_secs(2));
    servers.expect(
        Level::Warning,
        "2 of 3 primaries are in availability zone 'a'",
    );
}

#[test]
fn uneven_slots_are_reported_unless_they_even_out_the_keys() {
    let mut servers = MockCluster::new(&REDIS_7);
    let nodes = servers.nodes.replace(" 0-5460", " 0-1460");
    servers.nodes = nodes.replace(" 5461-10922", " 1461-10922");
    let advice = servers.expect(Level::Note, "has 9462 slots, and ");
    assert!(advice.contains("shoal rebalance"), "{advice}");
    for address in servers.addresses() {
        servers.add_info(&address, "db7:keys=5000\n");
    }
    servers.run(Duration::from_secs(2));
    servers.expect_none("uneven");
}

#[test]
fn uneven_memory_usage_of_even_slots_is_reported() {
    let mut servers = MockCluster::new(&REDIS_7);
    let node = servers.at(" 5461-10922");
    servers.change(&node, "used_memory", &(300 << 20).to_string());
    let advice = servers.expect(Level::Note, &format!("{node} has 300 MiB"));
    assert!(advice.ends_with("--by memory"), "{advice}");
}

/// Returns a cluster in which all nodes have the first value of an option, and one has the second.
fn with_outlier(name: &'static str, [usual, other]: [&'static str; 2]) -> (MockCluster, String) {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    for address in servers.addresses() {
        let value = if address == node { other } else { usual };
        servers.settings.insert(address, vec![(name, value)]);
    }
    (servers, node)
}

#[test]
fn every_option_that_is_not_local_is_compared_across_shards() {
    for (name, values, level, remedy) in [
        ("appendonly", ["yes", "no"], Level::Warning, "CONFIG SET"),
        ("save", ["60 1", ""], Level::Warning, "CONFIG SET"),
        ("cluster-databases", ["4", "1"], Level::Warning, "restart"),
        ("maxmemory", ["9", "0"], Level::Warning, "CONFIG SET"),
        (
            "sentinel-port",
            ["26379", "0"],
            Level::Warning,
            "or on none",
        ),
        ("hz", ["10", "50"], Level::Note, "CONFIG SET"),
    ] {
        let (mut servers, node) = with_outlier(name, values);
        let title = format!("{name} differs between nodes: '{}' on {node}", values[1]);
        let advice = servers.expect(level, &title);
        assert!(advice.contains(remedy), "{advice}");
    }
    for name in ["port", "dir", "slave-priority", "availability-zone"] {
        with_outlier(name, ["1", "2"]).0.expect_none("differs");
    }
}

#[test]
fn differing_secret_is_reported_without_its_value() {
    for name in ["cluster-auth-secret", "module.token"] {
        let (mut servers, _) = with_outlier(name, ["hunter2", "hunter3"]);
        let text = format!("{:?} {:?}", servers.findings(), servers.observer);
        assert!(text.contains(&format!("{name} differs")) && !text.contains("hunter"));
    }
}

#[test]
fn tuning_option_is_compared_only_between_nodes_of_one_version() {
    let (mut servers, node) = with_outlier("activedefrag", ["yes", "no"]);
    servers.change(&node, "shoal_version", "9.9.9");
    servers.expect_none("activedefrag");
}

#[test]
fn remedy_for_another_password_covers_masterauth_and_the_file() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    servers.reply(&node, Query::Info, Frame::error("NOAUTH required"));
    let command = "CONFIG SET masterauth PASSWORD requirepass PASSWORD --try-save";
    let advice = servers.expect(Level::Warning, "NOAUTH");
    assert!(advice.ends_with(&format!("shoal call {node} --node {node} {command}")));
}

#[test]
fn lost_majority_is_one_error_with_a_command_for_each_shard() {
    let mut servers = MockCluster::new(&SHOAL);
    let [seed, second, third] = [" 0-5460", " 5461-", " 10923-"].map(|it| servers.at(it));
    let id_at = |part| &SHOAL.nodes.lines().find(|it| it.contains(part)).unwrap()[..40];
    let follows = |part| format!("slave {}", id_at(part));
    let nodes = servers
        .nodes
        .replace(&follows(" 0-5460"), &follows(" 5461-"));
    servers.nodes = nodes.replace(" master ", " master,fail? ");
    servers.state = "cluster_state:fail\r\n";
    servers.expect_none("No majority");

    servers.unreachable = vec![second.clone(), third.clone()];
    servers.run(Duration::from_secs(2));
    let advice = servers.expect(Level::Error, "No majority: 1 of 3 primaries");
    assert!(advice.contains(&format!("shoal failover {seed} --from {second} --takeover")));
    assert!(advice.ends_with(&format!("shoal replace {seed} {third} NEW --force")));
    for other in &servers.findings().findings[1..] {
        let is_gap = other.title.starts_with("Could not examine");
        assert!(is_gap || other.level == Level::Note, "{other:?}");
    }
}

#[test]
fn lost_majority_with_a_dead_replica_names_the_replica_to_promote() {
    let mut servers = MockCluster::new(&SHOAL);
    let [replica, second, third] = [" slave ", " 5461-", " 10923-"].map(|it| servers.at(it));
    let id_at = |part| &SHOAL.nodes.lines().find(|it| it.contains(part)).unwrap()[..40];
    let follows = |part| format!("slave {}", id_at(part));
    let nodes = (servers.nodes).replace(&follows(" 0-5460"), &follows(" 5461-"));
    servers.nodes = nodes.replace(" master ", " master,fail? ");
    let (id, primary) = ("f".repeat(40), id_at(" 5461-"));
    servers.nodes += &format!("{id} :0@0 slave,fail,noaddr {primary} 0 0 0 disconnected\n");
    servers.unreachable = vec![second, third];
    servers.run(Duration::from_secs(2));
    let advice = servers.expect(Level::Error, "No majority: 1 of 3 primaries");
    assert!(
        advice.contains(&format!("--to {replica} --takeover")),
        "{advice}"
    );
}

#[test]
fn replica_without_an_address_is_not_advised_as_a_successor() {
    let mut servers = MockCluster::new(&SHOAL);
    let line = SHOAL
        .nodes
        .lines()
        .find(|it| it.contains(" 5461-"))
        .unwrap();
    servers.unreachable = vec![servers.at(" 5461-")];
    let failed = line.replace(" master ", " master,fail ");
    servers.nodes = servers.nodes.replace(line, &failed);
    let (id, primary) = ("f".repeat(40), &line[..40]);
    servers.nodes += &format!("{id} :0@0 slave,fail,noaddr {primary} 0 0 0 disconnected\n");
    let advice = servers.expect(Level::Error, "not served because primary");
    assert!(advice.contains("shoal replace"), "{advice}");
}

#[test]
fn seed_that_the_members_have_forgotten_is_reported_and_not_ready() {
    let mut servers = MockCluster::new(&SHOAL);
    let (replica, primary) = (servers.at(" slave "), servers.at(" 0-5460"));
    let text = |reply: Frame| String::from_utf8(reply.as_bytes().unwrap().to_vec()).unwrap();
    let [own, before] = [&replica, &primary].map(|it| text(servers.response(it, Query::Nodes)));
    for address in servers.addresses().iter().filter(|it| **it != replica) {
        let nodes = text(servers.response(address, Query::Nodes));
        let lines = Vec::from_iter(nodes.lines().filter(|line| !line.contains(" slave ")));
        servers.reply(address, Query::Nodes, Frame::bulk(lines.join("\n")));
    }
    let port = replica.rsplit(':').next().unwrap();
    let title = format!("port {port}, replicates {primary} but is not a member");
    servers.expect(Level::Note, &title);
    servers.observer = Observer::new(vec![replica.clone()], servers.now);
    servers.expect(Level::Warning, &format!("{replica} is not a member"));

    let after = text(servers.response(&primary, Query::Nodes));
    let witness = crate::readiness::witness(&own).unwrap();
    assert_eq!(witness.to_string(), primary);
    assert!(crate::readiness::check_membership(&own, &before).is_ok());
    assert!(crate::readiness::check_membership(&own, &after).is_err());
    MockCluster::new(&SHOAL).expect_none("not a member");
}

#[test]
fn dead_id_without_address_and_slots_is_not_an_uneven_shard() {
    let mut servers = MockCluster::new(&SHOAL);
    let id = "f".repeat(40);
    servers.nodes += &format!("{id} :0@0 master,fail,noaddr - 0 0 0 disconnected\n");
    servers.expect_none("uneven");
    let advice = servers.expect(Level::Warning, "Marked as failed");
    assert!(advice.contains("shoal remove-replica"), "{advice}");
}

#[test]
fn advice_after_a_reset_of_the_voters_forbids_restarting_the_lost_nodes() {
    let mut servers = MockCluster::new(&SHOAL);
    let id = "f".repeat(40);
    servers.nodes += &format!("{id} :0@0 master,fail,noaddr - 0 0 0 disconnected\n");
    let advice = servers.expect(Level::Warning, "Marked as failed");
    assert!(!advice.contains("Never restart"), "{advice}");
    servers.state = "cluster_state:ok\r\ncluster_voters_reset:1\r\n";
    servers.run(Duration::from_secs(2));
    let advice = servers.expect(Level::Warning, "Marked as failed");
    assert!(advice.contains("Never restart"), "{advice}");
    assert!(advice.contains("--reset-voters"), "{advice}");
}

#[test]
fn rebalance_is_not_advised_with_sentinel_port() {
    let (mut servers, _) = with_outlier("sentinel-port", ["26379", "26380"]);
    let nodes = servers.nodes.replace(" 0-5460", " 0-1460");
    servers.nodes = nodes.replace(" 5461-10922", " 1461-10922");
    servers.expect_none("uneven");
}

#[test]
fn inexact_copy_is_reported_with_its_remedy() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at("slave");
    servers.add_info(&node, "data_may_differ:1\n");
    let advice = servers.expect(Level::Warning, &format!("The data of {node} may differ"));
    assert!(advice.ends_with("client kill type master"), "{advice}");
}
