//! Tests of managed clusters.

use super::*;
use crate::{AutopilotState, metrics, readiness};

const MANAGED: &str = "cluster_state:ok\ncluster_managed:1\n";
const DEFAULTS: &str = "cluster_id:c1\ncluster_settings_version:7\ncluster_autopilot:standby\n";

/// Returns a managed cluster whose autopilot is idle, its leader, and its seed.
fn managed() -> (MockCluster, String, String) {
    managed_with(&SHOAL, &[])
}

/// Like [`managed`], with these options on every node.
fn managed_with(
    replies: &Replies,
    options: &[(&'static str, &'static str)],
) -> (MockCluster, String, String) {
    let mut servers = MockCluster::new(replies);
    for address in servers.infos.keys() {
        servers.settings.insert(address.clone(), options.to_vec());
    }
    servers.state = format!("{MANAGED}{DEFAULTS}").leak();
    servers.limit_memory();
    let (leader, seed) = (servers.at(" slave "), servers.at("myself"));
    servers.report(&leader, "cluster_autopilot:idle");
    (servers, leader, seed)
}

/// Returns the replies of a cluster in which one replica has a host of its own.
fn on_two_hosts() -> Replies {
    let replica = MockCluster::new(&SHOAL).at(" slave ");
    let moved = replica.replace("127.0.0.1", "10.0.0.2");
    let nodes = SHOAL.nodes.replace(&replica, &moved).leak();
    Replies { nodes, ..SHOAL }
}

impl MockCluster {
    /// Gives a node `fields` in `CLUSTER INFO`, which take precedence over the defaults.
    fn report(&mut self, address: &str, fields: &str) {
        let reply = Frame::bulk(format!("{MANAGED}{fields}\n{DEFAULTS}"));
        self.overrides.insert((address.into(), Query::State), reply);
        self.run(Duration::from_secs(2));
    }

    fn set_option(&mut self, address: &str, name: &'static str, value: &'static str) {
        let options = self.settings.entry(address.into()).or_default();
        options.push((name, value));
    }
}

#[test]
fn idle_managed_cluster_has_the_findings_of_an_unmanaged_one_and_no_events() {
    let (mut servers, ..) = managed();
    let titles = |it: Findings| Vec::from_iter(it.findings.into_iter().map(|it| it.title));
    let expected = titles(MockCluster::new(&SHOAL).findings());
    assert_eq!(titles(servers.findings()), expected);
    assert_eq!(servers.kinds(), []);
    let state = servers.observer.current_state(servers.now);
    let is_idle =
        |it: &Message| matches!(it, Message::Autopilot(it) if it.state == AutopilotState::Idle);
    assert!(state.iter().any(is_idle), "{state:#?}");
}

#[test]
fn each_change_of_the_autopilot_or_the_lock_is_one_event() {
    let (mut servers, leader, seed) = managed();
    let working = "cluster_autopilot:working\ncluster_autopilot_detail:adding a shard";
    servers.report(&leader, working);
    servers.report(&seed, "cluster_lock_holder:autopilot");
    let advice = servers.expect(Level::Note, "The autopilot is working: adding a shard");
    assert!(advice.ends_with("cluster autopilot status"), "{advice}");
    servers.expect_none("lock");
    servers.report(&seed, "cluster_lock_holder:shoal rebalance");
    servers.expect(Level::Note, "lock is held by shoal rebalance");
    servers.report(&seed, "");
    servers.report(&leader, "");
    servers.expect(Level::Warning, "no responding node runs it");
    let events = Vec::from_iter(servers.events().iter().map(ToString::to_string));
    let expected = [
        "the autopilot is working: adding a shard",
        "the topology lock was taken by shoal rebalance",
        "the topology lock was released",
        "the autopilot is without a leader",
    ];
    assert_eq!(events, expected);
}

#[test]
fn faults_of_a_managed_node_are_reported() {
    for (fields, level, title) in [
        ("cluster_id:c2", Level::Error, "cluster IDs: 'c2' on"),
        (
            "cluster_settings_version:6",
            Level::Warning,
            "Version 7 of the shared users and options is not in force on",
        ),
        (
            "cluster_libraries_version:6",
            Level::Warning,
            "Version 7 of the shared function libraries",
        ),
        (
            "cluster_settings_error:Cannot save",
            Level::Warning,
            ": Cannot save",
        ),
        (
            "cluster_refusing_clients:no voters",
            Level::Warning,
            "refuses clients: no voters",
        ),
        (
            "cluster_awaits_autopilot:a vote",
            Level::Note,
            "awaits the autopilot: a vote",
        ),
        (
            "cluster_autopilot:idle\ncluster_autopilot_goals_failed:2",
            Level::Note,
            "2 goals of the autopilot failed",
        ),
    ] {
        let (mut servers, leader, _) = managed();
        servers.report(&leader, fields);
        servers.expect(level, title);
    }
}

#[test]
fn cluster_without_shared_settings_has_a_finding_with_the_reason() {
    let mut servers = MockCluster::new(&SHOAL);
    servers.state = format!("{MANAGED}cluster_settings_pending:users differ").leak();
    servers.expect(Level::Warning, "not shared yet: users differ");
}

#[test]
fn unmanaged_member_is_reported() {
    let (mut servers, leader, _) = managed();
    let reply = Frame::bulk("cluster_state:ok");
    servers
        .overrides
        .insert((leader.clone(), Query::State), reply);
    servers.run(Duration::from_secs(1));
    servers.expect(Level::Warning, &format!("unlike the others: {leader}"));
}

#[test]
fn primary_that_refuses_the_observer_is_an_error_and_serves_no_slots() {
    let (mut servers, ..) = managed();
    let primary = servers.at(" 5461-10922");
    let error = Frame::error("LOADING This node does not serve clients yet: no voters");
    for query in crate::request::HEALTH_CHECKS {
        servers
            .overrides
            .insert((primary.clone(), query), error.clone());
    }
    servers.run(Duration::from_secs(1));
    servers.expect(Level::Error, "refuses clients: no voters");
    let advice = servers.expect(Level::Warning, "Could not examine");
    assert!(advice.contains("SHOAL_CLUSTER_SECRET"), "{advice}");
    assert_eq!(servers.observer.unexamined().len(), 1);
    assert!(servers.kinds().contains(&Kind::Unserved));
}

#[test]
fn masterauth_is_needed_only_between_unmanaged_nodes() {
    for is_managed in [false, true] {
        let mut servers = MockCluster::new(&SHOAL);
        let user = format!("user default on #{} ~* &* +@all", "a".repeat(64));
        for address in Vec::from_iter(servers.infos.keys().cloned()) {
            servers.set_option(&address, "masteruser", "");
            let value = if is_managed { "yes" } else { "no" };
            servers.set_option(&address, "cluster-managed", value);
            let users = Frame::array([Frame::bulk(user.clone())]);
            servers.overrides.insert((address, Query::Users), users);
        }
        let findings = servers.findings().findings;
        let is_reported = findings.iter().any(|it| it.title.contains("masterauth"));
        assert_eq!(is_reported, !is_managed, "{findings:#?}");
    }
}

#[test]
fn advice_uses_the_shared_settings_and_leaves_the_topology_to_the_autopilot() {
    let (mut servers, leader, seed) = managed();
    for (address, policy, protocols) in [
        (&leader, "noeviction", ""),
        (&seed, "allkeys-lru", "TLSv1.3"),
    ] {
        servers.set_option(address, "maxmemory-policy", policy);
        servers.set_option(address, "tls-protocols", protocols);
        // A new version makes the observer read the options again.
        servers.report(address, "cluster_settings_version:8");
    }
    servers.nodes = (servers.nodes.replace(" 0-5460", " 0-9999")).replace(" 5461-", " 10000-");
    servers.run(Duration::from_secs(12));
    let advice = servers.expect(Level::Warning, "maxmemory-policy differs");
    assert!(
        advice.ends_with("cluster config-set maxmemory-policy VALUE"),
        "{advice}"
    );
    let advice = servers.expect(Level::Note, "tls-protocols differs");
    assert!(
        advice.contains("CONFIG SET tls-protocols VALUE"),
        "{advice}"
    );
    for (level, title) in [
        (Level::Note, "Shards are uneven"),
        (Level::Warning, "No replica is available"),
    ] {
        let advice = servers.expect(level, title);
        assert!(
            advice.contains("autopilot") && !advice.contains("shoal "),
            "{advice}"
        );
    }
}

#[test]
fn managed_node_is_ready_only_with_clients_and_a_role() {
    let info = |fields: &str| Info::new(format!("{MANAGED}{fields}"));
    assert_eq!(readiness::check_cluster(&info("")), Ok(()));
    for field in [
        "cluster_refusing_clients:why",
        "cluster_awaits_autopilot:why",
    ] {
        let error = readiness::check_cluster(&info(field)).unwrap_err();
        assert!(error.ends_with("(why)"), "{error}");
    }
    assert!(readiness::needs_role(&info("cluster_autopilot:standby")));
    assert!(!readiness::needs_role(&info("cluster_autopilot:off")));

    let (me, other) = ("1".repeat(40), "2".repeat(40));
    let has_role = |mine: &str, slots: &str, others: &str, arbiter: &str| {
        let nodes = format!(
            "{me} 10.0.0.1:1@2 myself,{mine} 0 0 1 connected{slots}\n\
             {other} 10.0.0.2:1@2 {others} 0 0 2 connected\n"
        );
        let arbiters = Frame::array([Frame::bulk(arbiter.to_owned())]);
        readiness::check_role(&nodes, &Frame::array([Frame::bulk("arbiters"), arbiters])).is_ok()
    };
    assert!(!has_role("master -", "", "master -", &other));
    assert!(has_role("master -", "", "master -", &me));
    assert!(has_role("master -", " 0-9", "master -", &other));
    assert!(has_role("master -", "", &format!("slave {me}"), &other));
    assert!(has_role(&format!("slave {other}"), "", "master -", &other));
}

#[test]
fn metrics_of_a_managed_node_have_descriptions_and_no_free_text() {
    let fields = "cluster_id:4242\ncluster_lock_holder:4242\ncluster_refusing_clients:4242\n\
                  cluster_autopilot:waiting\ncluster_autopilot_detail:4242\n\
                  cluster_autopilot_goals_completed:5\ncluster_autopilot_goals_failed:2\n\
                  cluster_settings_version:7\ncluster_manual_changes:3\n";
    let info = Frame::bulk(format!("{MANAGED}{fields}"));
    let page = metrics::page(0, &[Frame::Null, Frame::Null, info]);
    for line in [
        "shoal_autopilot_state{state=\"waiting\"} 1",
        "shoal_autopilot_state{state=\"idle\"} 0",
        "shoal_autopilot_goals_total{outcome=\"completed\"} 5",
        "shoal_autopilot_goals_total{outcome=\"failed\"} 2",
        "shoal_refusing_clients 1",
        "shoal_settings_version 7",
        "shoal_topology_lock_held 1",
        "shoal_topology_manual_changes_total 3",
    ] {
        assert!(page.lines().any(|it| it == line), "{line}: {page}");
    }
    assert!(
        !page.contains("4242") && !page.contains("The server's field"),
        "{page}"
    );
}

#[test]
fn managed_node_without_a_memory_limit_is_a_warning() {
    let (mut servers, _, seed) = managed();
    servers.expect_none("without a memory limit");
    servers.change(&seed, "maxmemory", "0");
    let title = format!("Nodes without a memory limit: {seed}");
    assert!(
        servers
            .expect(Level::Warning, &title)
            .contains("maxmemory-rss")
    );
}

#[test]
fn overridden_values_are_a_warning_only_if_a_login_was_never_in_force() {
    for (ignored, level) in [(0, Level::Note), (1, Level::Warning)] {
        let (mut servers, _, seed) = managed();
        let lines = "settings_overridden:maxmemory, requirepass";
        servers.add_info(
            &seed,
            &format!("{lines}\nsettings_ignored_login:{ignored}\n"),
        );
        let findings = servers.findings().findings;
        let title = format!("override the configuration of {seed}: maxmemory, requirepass");
        let finding = findings.iter().find(|it| it.title.ends_with(&title));
        assert_eq!(finding.map(|it| it.level), Some(level), "{findings:#?}");
        let advice = &finding.unwrap().advice;
        assert!(advice.contains("nothing is left to do"), "{advice}");
        assert_eq!(advice.contains("password"), ignored == 1, "{advice}");
    }
}

#[test]
fn founders_are_a_note_once_a_cluster_on_several_hosts_has_formed() {
    let (founders, title) = ([("cluster-founders", "a b c")], "cluster-founders is still");
    let (mut servers, leader, _) = managed_with(&on_two_hosts(), &founders);
    let advice = servers.expect(Level::Note, title);
    assert!(advice.contains("founders=false"), "{advice}");
    servers.state = MANAGED;
    servers.overrides.remove(&(leader, Query::State));
    servers.run(Duration::from_secs(2));
    servers.expect_none(title);

    managed_with(&SHOAL, &founders).0.expect_none(title);
    let (mut servers, ..) = managed_with(&on_two_hosts(), &[("cluster-founders", "")]);
    servers.expect_none(title);
}

#[test]
fn autopilot_that_is_off_is_a_note_with_the_command_that_resumes_it() {
    let (mut servers, ..) = managed();
    servers.expect_none("autopilot is off");
    for address in Vec::from_iter(servers.infos.keys().cloned()) {
        servers.report(&address, "cluster_autopilot:off");
    }
    let advice = servers.expect(Level::Note, "autopilot is off");
    assert!(
        advice.ends_with("cluster config-set cluster-autopilot yes"),
        "{advice}"
    );
}

#[test]
fn shutdown_without_a_failover_is_a_note_whose_advice_keeps_the_other_words() {
    let with =
        |replies: &Replies, words| managed_with(replies, &[("shutdown-on-sigterm", words)]).0;
    let title = "without 'shutdown-on-sigterm failover'";
    for (words, advised) in [("default", "failover"), ("save", "'save failover'")] {
        let advice = with(&on_two_hosts(), words).expect(Level::Note, title);
        let command = format!("cluster config-set shutdown-on-sigterm {advised}");
        assert!(advice.ends_with(&command), "{advice}");
    }
    with(&on_two_hosts(), "save failover").expect_none(title);
    with(&SHOAL, "default").expect_none(title);
}

/// Returns a managed cluster whose nodes have `seeds`, and its only node on the host 10.0.0.2.
/// `PORT` in `seeds` stands for the port of that node.
fn with_seeds(seeds: &str) -> (MockCluster, String) {
    let replies = on_two_hosts();
    let replica = MockCluster::new(&replies).at("10.0.0.2");
    let seeds = seeds.replace("PORT", replica.split_once(':').unwrap().1);
    let (servers, ..) = managed_with(&replies, &[("cluster-seeds", seeds.leak())]);
    (servers, replica)
}

impl MockCluster {
    /// Answers all due lookups with `addresses`, and returns the names that were looked up.
    fn resolve(&mut self, addresses: &[&str]) -> Vec<String> {
        let hosts = Vec::from_iter(core::iter::from_fn(|| self.observer.poll_lookup()));
        for host in &hosts {
            let addresses = addresses.iter().map(|ip| ip.parse().unwrap()).collect();
            self.observer.handle_lookup(self.now, host, addresses);
        }
        self.run(Duration::from_secs(1));
        hosts
    }

    /// Returns the names in the last [`Message::Autopilot`].
    fn names(&self) -> Vec<String> {
        let names = self.seen.iter().rev().find_map(|message| match message {
            Message::Autopilot(autopilot) => Some(autopilot.names.values().cloned().collect()),
            _ => None,
        });
        names.unwrap()
    }
}

#[test]
fn member_without_a_hostname_is_named_after_its_seed_even_while_down() {
    for seeds in ["db-1.example", "10.0.0.9 db-1.example:PORT"] {
        let (mut servers, replica) = with_seeds(seeds);
        assert_eq!(servers.resolve(&["::2", "10.0.0.2"]), ["db-1.example"]);
        assert_eq!(servers.names(), ["db-1"]);
        servers.unreachable.push(replica.clone());
        servers.run(Duration::from_secs(2));
        assert_eq!(servers.names(), ["db-1"]);
        let findings = servers.findings().findings;
        let name = format!("db-1 ({replica})");
        let is_named = findings.iter().any(|finding| finding.title.contains(&name));
        assert!(is_named, "{findings:#?}");
    }
}

#[test]
fn seed_for_several_members_or_for_another_port_names_no_member() {
    for (seeds, addresses) in [
        ("nodes.example", &["10.0.0.2", "127.0.0.1"][..]),
        ("db-1.example:1", &["10.0.0.2"]),
    ] {
        let (mut servers, _) = with_seeds(seeds);
        assert_eq!(servers.resolve(addresses).len(), 1);
        assert!(servers.names().is_empty(), "{seeds}");
    }
}

#[test]
fn seed_name_survives_a_failed_lookup_and_follows_a_new_address() {
    let (mut servers, _) = with_seeds("db-1.example");
    servers.resolve(&["10.0.0.2"]);
    assert!(servers.resolve(&[]).is_empty());
    for (addresses, names) in [(&[][..], &["db-1"][..]), (&["10.0.0.3"], &[])] {
        servers.run(Duration::from_secs(120));
        assert_eq!(servers.resolve(addresses), ["db-1.example"]);
        assert_eq!(servers.names(), names);
    }
}
