//! Tests of the observer against mock servers that replay captured replies.

mod builds;
mod doctor;
mod limits;
mod management;
pub(crate) mod replies;
mod sharding;
mod standalone;
mod sync;
mod times;
mod voters;

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_resp::Frame;
use shoal_slots::{Instant, Now};

use crate::message::{Event, Findings, Health, Kind, Level, Message, Node};
use crate::migration::tests::row;
use crate::request::Query;
use crate::tests::replies::{REDIS_7, REDIS_8, Replies, SHOAL, VALKEY_9};
use crate::{Info, Observer, Response};

/// A mock cluster and its observer.
struct MockCluster {
    infos: BTreeMap<String, String>,
    nodes: String,
    settings: BTreeMap<String, Vec<(&'static str, &'static str)>>,
    unreachable: Vec<String>,
    /// The queries whose requests time out.
    withheld: Vec<(String, Query)>,
    /// `CLUSTER EVENTS` entries: time, reporting node, event name and affected node.
    record: Vec<(u64, String, &'static str, Option<String>)>,
    /// The `CLUSTER GETSLOTMIGRATIONS` rows of each node.
    migrations: BTreeMap<String, Vec<Frame>>,
    /// Replies that replace the usual ones.
    overrides: BTreeMap<(String, Query), Frame>,
    state: &'static str,
    now: Now,
    observer: Observer,
    seen: Vec<Message>,
    requests: usize,
}

impl MockCluster {
    fn new(replies: &Replies) -> Self {
        let now = Now {
            instant: Instant::from_micros(1),
            unix_micros: clock(replies.primary),
        };
        let mut infos = BTreeMap::new();
        for line in replies.nodes.lines() {
            let replica = line.contains(" slave ");
            let info = if replica {
                replies.replica
            } else {
                replies.primary
            };
            infos.insert(address(line), info.to_owned());
        }
        let first = replies.nodes.lines().find(|line| line.contains("myself"));
        Self {
            infos,
            nodes: replies.nodes.to_owned(),
            settings: BTreeMap::new(),
            unreachable: Vec::new(),
            withheld: Vec::new(),
            record: Vec::new(),
            migrations: BTreeMap::new(),
            overrides: BTreeMap::new(),
            state: "cluster_state:ok\r\n",
            now,
            observer: Observer::new(vec![address(first.unwrap())], now),
            seen: Vec::new(),
            requests: 0,
        }
    }

    /// Returns the address of the first node whose CLUSTER NODES line contains `pattern`.
    fn at(&self, pattern: &str) -> String {
        let line = self.nodes.lines().find(|line| line.contains(pattern));
        address(line.unwrap())
    }

    fn change(&mut self, address: &str, name: &str, value: &str) {
        let info = self.infos.get_mut(address).unwrap();
        let old = info
            .lines()
            .find(|line| line.starts_with(&format!("{name}:")));
        *info = info.replace(old.unwrap(), &format!("{name}:{value}"));
    }

    fn limit_memory(&mut self) {
        for address in Vec::from_iter(self.infos.keys().cloned()) {
            self.change(&address, "maxmemory", "1000000000");
        }
    }

    fn add_info(&mut self, address: &str, lines: &str) {
        self.infos.get_mut(address).unwrap().insert_str(0, lines);
    }

    fn response(&self, address: &str, query: Query) -> Frame {
        let error = Frame::error("ERR unknown command");
        if let Some(reply) = self.overrides.get(&(address.into(), query)) {
            return reply.clone();
        }
        match query {
            Query::Users | Query::Libraries => Frame::array([]),
            Query::Nodes => {
                // In a real `CLUSTER NODES` reply, the line of the node that was queried has the
                // `myself` flag.
                let lines = self.nodes.lines().map(|line| {
                    let line = line.replace("myself,", "");
                    if crate::tests::address(&line) == address {
                        line.replace(" master ", " myself,master ")
                            .replace(" slave ", " myself,slave ")
                    } else {
                        // A node reports migrating and importing slots only on its own line, so
                        // remove them from the lines of other nodes.
                        line.split(" [").next().unwrap().to_owned()
                    }
                });
                Frame::bulk(lines.collect::<Vec<_>>().join("\n"))
            }
            Query::State => Frame::bulk(self.state),
            Query::Info => Frame::bulk(self.infos[address].clone()),
            Query::Settings => {
                let pairs = self.settings.get(address).into_iter().flatten();
                Frame::array(
                    pairs.flat_map(|(name, value)| [Frame::bulk(*name), Frame::bulk(*value)]),
                )
            }
            Query::Migrations => {
                Frame::array(self.migrations.get(address).cloned().unwrap_or_default())
            }
            Query::KeysInSlot(slot) => Frame::Integer(i64::from(slot % 3)),
            Query::Events(since) => {
                let entries = self.record.iter().filter(|(id, ..)| *id > since);
                let entries = entries.filter(|(_, by, ..)| *by == address);
                Frame::array(entries.map(|(id, _, name, about)| {
                    let nodes = about.iter().map(|id| Frame::bulk(id.clone()));
                    Frame::array([
                        Frame::Integer(i64::try_from(*id).unwrap()),
                        Frame::Integer(i64::try_from(*id / 1000).unwrap()),
                        Frame::bulk(*name),
                        Frame::array(nodes),
                        Frame::bulk(""),
                    ])
                }))
            }
            _ => error,
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now.instant + time;
        while self.now.instant <= end {
            while let Some(request) = self.observer.poll_request(self.now) {
                self.requests += 1;
                assert_eq!(request.commands().len(), request.queries.len());
                let response = if self.unreachable.contains(&request.address) {
                    Response::Silence("connection timed out".into())
                } else if self.withheld.iter().any(|(address, query)| {
                    *address == request.address && request.queries.contains(query)
                }) {
                    Response::Silence("request timed out".into())
                } else {
                    Response::Replies {
                        frames: request
                            .queries
                            .iter()
                            .map(|query| self.response(&request.address, *query))
                            .collect(),
                        took: Duration::from_micros(200),
                    }
                };
                self.observer.handle_response(self.now, &request, response);
            }
            while let Some(message) = self.observer.poll_message(self.now) {
                self.seen.push(message);
            }
            let next = self.observer.poll_timeout();
            let passed = next.since(self.now.instant).max(Duration::from_micros(1));
            self.now.instant += passed;
            self.now.unix_micros += u64::try_from(passed.as_micros()).unwrap();
        }
    }

    fn findings(&mut self) -> Findings {
        self.run(Duration::from_secs(1));
        assert!(self.observer.is_discovery_complete());
        self.observer.findings(self.now)
    }

    /// Asserts that a finding's title contains `text`, and returns its advice.
    fn expect(&mut self, level: Level, text: &str) -> String {
        let findings = self.findings();
        let found = findings
            .findings
            .iter()
            .find(|finding| finding.title.contains(text));
        let found = found.unwrap_or_else(|| panic!("{text}: {findings:#?}"));
        assert_eq!(found.level, level, "{}", found.title);
        assert!(!found.advice.is_empty());
        found.advice.clone()
    }

    /// Asserts that no finding's title contains `text`.
    fn expect_none(&mut self, text: &str) {
        let findings = self.findings().findings;
        let found = findings.iter().find(|finding| finding.title.contains(text));
        assert_eq!(found, None);
    }

    fn events(&self) -> Vec<&Event> {
        let events = self.seen.iter().filter_map(|message| match message {
            Message::Event(event) => Some(event),
            _ => None,
        });
        events.collect()
    }

    fn kinds(&self) -> Vec<Kind> {
        self.events().iter().map(|event| event.kind).collect()
    }

    fn node(&self, address: &str) -> Node {
        let nodes = self.seen.iter().rev().find_map(|message| match message {
            Message::Nodes(nodes) => nodes.nodes.iter().find(|node| node.address == address),
            _ => None,
        });
        nodes.unwrap().clone()
    }
}

fn address(line: &str) -> String {
    let address = line.split(' ').nth(1).unwrap();
    address.split('@').next().unwrap().to_owned()
}

fn clock(info: &str) -> u64 {
    Info::new(info).number("server_time_usec").unwrap()
}

#[test]
fn observer_reports_roles_and_slots_but_no_problems_for_a_healthy_cluster() {
    for family in [&REDIS_7, &REDIS_8, &VALKEY_9, &SHOAL] {
        let mut servers = MockCluster::new(family);
        servers.run(Duration::from_secs(20));
        assert_eq!(servers.events(), Vec::<&Event>::new());
        let (primary, replica) = (servers.at(" 0-5460"), servers.at(" slave "));
        let (primary, replica) = (servers.node(&primary), servers.node(&replica));
        assert_eq!(primary.slots, [(0, 5460)]);
        assert_eq!(
            (primary.health, replica.health),
            (Health::Well, Health::Well)
        );
        assert_eq!(replica.primary, Some(primary.id));
        assert_eq!(replica.connected, Some(true));
        assert!(replica.lag.is_some() && primary.lag.is_none());
        assert_eq!(primary.rate, Some(0.0));
        let state = servers.observer.current_state(servers.now);
        assert!(matches!(&state[0], Message::Cluster(cluster) if cluster.served == 16384));
        let heat = state.iter().find_map(|message| match message {
            Message::Heat(heat) => Some(heat.keys.iter().sum::<u64>()),
            _ => None,
        });
        assert_eq!(heat, Some(16383), "slots have 0, 1 or 2 keys each");
    }
}

#[test]
fn idle_nodes_are_polled_once_per_second() {
    let mut servers = MockCluster::new(&REDIS_7);
    servers.run(Duration::from_secs(40));
    let before = servers.requests;
    servers.run(Duration::from_secs(30));
    let asked = servers.requests - before;
    // The expected requests are one per second to each of four nodes (120 in total), plus those
    // that collect slot statistics.
    assert!((120..500).contains(&asked), "{asked}");
}

#[test]
fn cpu_usage_is_the_growth_of_cpu_time_over_the_last_replies() {
    let mut servers = MockCluster::new(&REDIS_7);
    let address = servers.at(" 0-5460");
    servers.add_info(&address, "used_cpu_sys:1\nused_cpu_user:10\n");
    servers.run(Duration::from_secs(10));
    servers.change(&address, "used_cpu_user", "12.5");
    servers.run(Duration::from_secs(2));
    let id = servers.node(&address).id;
    assert_eq!(servers.observer.cpu_usage(&id), Some(0.5));
}

/// The stages are outage, PFAIL, FAIL, promotion and recovery.
#[test]
fn observer_reports_each_stage_of_a_failover_in_order() {
    let mut servers = MockCluster::new(&VALKEY_9);
    let (primary, replica) = (servers.at(" 0-5460"), servers.at(" slave "));
    // Discover the cluster through a primary that stays up, so that the observer follows the
    // failover in that primary's `CLUSTER NODES`.
    let other = servers.at(" 5461-10922");
    servers.observer = Observer::new(vec![other], servers.now);
    servers.run(Duration::from_secs(5));
    let old = servers.nodes.clone();

    servers.unreachable.push(primary.clone());
    servers.observer.handle_closed(servers.now, &primary);
    servers.run(Duration::from_millis(500));
    assert_eq!(servers.kinds(), [Kind::Unserved]);
    assert_eq!(servers.node(&primary).health, Health::Silent);

    let flagged = |flag: &str| {
        let lines = old.lines().map(|line| {
            if address(line) == primary {
                line.replace("master", flag)
            } else {
                line.to_owned()
            }
        });
        lines.collect::<Vec<_>>().join("\n")
    };
    servers.nodes = flagged("master,fail?");
    servers.run(Duration::from_millis(200));
    servers.nodes = flagged("master,fail");
    servers.run(Duration::from_millis(300));
    assert_eq!(servers.kinds()[1..], [Kind::Suspected, Kind::Failed]);
    assert_eq!(servers.events()[1].by.len(), 1);

    let failed = servers.nodes.replace(" 0-5460", "");
    let lines = failed.lines().map(|line| {
        if address(line) == replica {
            format!("{} 0-5460", line.replace("slave", "master"))
        } else {
            line.to_owned()
        }
    });
    servers.nodes = lines.collect::<Vec<_>>().join("\n");
    servers.run(Duration::from_millis(300));
    let kinds = servers.kinds();
    assert_eq!(kinds[3..], [Kind::Promoted, Kind::Replaced, Kind::Served]);
    let took: u64 = servers.events()[5].text.parse().unwrap();
    assert!((1000..1500).contains(&took), "{took}");

    // The old primary returns as a replica.
    servers.unreachable.clear();
    let promoted = servers
        .nodes
        .lines()
        .find(|line| address(line) == replica)
        .unwrap();
    let promoted = promoted.split(' ').next().unwrap().to_owned();
    let lines = servers.nodes.lines().map(|line| {
        if address(line) == primary {
            line.replace("master,fail -", &format!("slave {promoted}"))
        } else {
            line.replace("slave", "master")
        }
    });
    servers.nodes = lines.collect::<Vec<_>>().join("\n");
    servers.run(Duration::from_secs(3));
    assert_eq!(servers.kinds()[6..], [Kind::Recovered, Kind::Well]);
    assert_eq!(servers.node(&primary).health, Health::Well);
}

#[test]
fn cluster_events_of_all_nodes_merge_into_one_timeline() {
    let mut servers = MockCluster::new(&SHOAL);
    let ports = [" 0-5460", " 5461-10922", " slave "].map(|pattern| servers.at(pattern));
    let ids = ports.clone().map(|port| {
        let line = servers.nodes.lines().find(|line| address(line) == port);
        line.unwrap()[..40].to_owned()
    });
    let ([_, voter, promoted], [failed, _, promoted_id]) = (ports, ids);
    let now = servers.now.unix_micros;
    let mut add_event = |ago: u64, by: &String, name, about: Option<&String>| {
        let row = (now - ago * 1_000_000, by.clone(), name, about.cloned());
        servers.record.push(row);
    };
    // The day-old event is ignored, but those from the last minute are reported.
    add_event(90_000, &voter, "failed", Some(&failed));
    add_event(60, &voter, "suspected", Some(&failed));
    add_event(59, &voter, "failed", Some(&failed));
    add_event(59, &promoted, "failed", Some(&failed));
    add_event(58, &promoted, "stands", None);
    add_event(57, &voter, "voted", Some(&promoted_id));
    add_event(56, &promoted, "promoted", None);
    add_event(50, &voter, "recovered", Some(&failed));
    servers.run(Duration::from_secs(3));
    let mut events = servers.events();
    events.sort_by_key(|event| event.at);
    let kinds: Vec<Kind> = events.iter().map(|event| event.kind).collect();
    assert_eq!(
        kinds,
        [
            Kind::Suspected,
            Kind::Failed,
            Kind::Stands,
            Kind::Voted,
            Kind::Promoted,
            Kind::Recovered,
        ]
    );
    assert_eq!(events[0].nodes, [failed]);
    assert_eq!(events[3].nodes[1], promoted_id);
}

#[test]
fn slot_owner_change_emits_moved_event() {
    let mut servers = MockCluster::new(&SHOAL);
    servers.run(Duration::from_secs(2));
    servers.nodes = servers
        .nodes
        .replace(" 0-5460", " 100-5460")
        .replace(" 5461-10922", " 0-99 5461-10922");
    servers.run(Duration::from_secs(2));
    assert_eq!(servers.kinds(), [Kind::Moved]);
    assert_eq!(servers.events()[0].text, "0-99");
}

#[test]
fn healthy_cluster_on_one_host_reports_only_missing_replicas_and_shared_host() {
    for family in [&REDIS_7, &REDIS_8, &VALKEY_9, &SHOAL] {
        let mut servers = MockCluster::new(family);
        let findings = servers.findings().findings;
        let titles: Vec<&str> = findings
            .iter()
            .map(|finding| finding.title.as_str())
            .collect();
        assert_eq!(titles.len(), 2, "{titles:#?}");
        // Two of the three primaries have no replica.
        assert!(titles[0].starts_with("No replica is available for failover of "));
        assert_eq!(titles[1], "All nodes run on the same host");
    }
}

#[test]
fn unassigned_slots_are_reported() {
    let mut servers = MockCluster::new(&REDIS_7);
    servers.nodes = servers.nodes.replace(" 0-5460", " 0-99 200-5460");
    servers.state = "cluster_state:fail\r\n";
    servers.expect(Level::Error, "100 slots have no owner: 100-199");
    servers.expect(Level::Error, "cluster_state:fail");
}

#[test]
fn lone_node_with_keys_is_not_advised_to_take_slots() {
    let mut servers = MockCluster::new(&REDIS_7);
    let mut lines = servers.nodes.lines();
    let own = lines.find(|line| line.contains("myself")).unwrap();
    let fields = own.split(' ').take(8);
    servers.nodes = fields.collect::<Vec<_>>().join(" ") + "\n";
    servers.add_info(&address(&servers.nodes), "db0:keys=7,expires=0\r\n");
    let advice = servers.expect(Level::Error, "16384 slots have no owner");
    assert!(advice.contains("lost its nodes.conf"), "{advice}");
}

#[test]
fn slots_of_failed_primary_are_reported() {
    let mut servers = MockCluster::new(&REDIS_7);
    let other = servers.at(" 5461-10922");
    servers.unreachable.push(other.clone());
    let lines = servers.nodes.lines().map(|line| {
        if address(line) == other {
            line.replace("master", "master,fail")
        } else {
            line.to_owned()
        }
    });
    servers.nodes = lines.collect::<Vec<_>>().join("\n");
    let advice = servers.expect(
        Level::Error,
        &format!("because primary {other} has failed: 5461-10922"),
    );
    assert!(advice.contains("no replica"), "{advice}");
    servers.expect(Level::Warning, "Marked as failed (FAIL)");
}

#[test]
fn alert_identifies_a_failed_primary_by_node_id_if_it_has_no_address() {
    let mut servers = MockCluster::new(&REDIS_7);
    let line = servers.nodes.lines().find(|it| it.contains(" 5461-10922"));
    let fields: Vec<&str> = line.unwrap().split(' ').take(3).collect();
    let (id, before) = (fields[0].to_owned(), fields.join(" "));
    let after = format!("{id} :0@0 master,fail,noaddr");
    servers.nodes = servers.nodes.replace(&before, &after);
    servers.unreachable.push(":0".into());
    servers.expect(Level::Error, &format!("because primary {id} has failed"));
    assert!(servers.observer.poll_timeout() >= servers.now.instant);
}

#[test]
fn migrating_slot_is_reported() {
    let mut servers = MockCluster::new(&VALKEY_9);
    let (first, other) = (
        servers.at(" 0-5460"),
        servers.nodes.lines().next().unwrap()[..40].to_owned(),
    );
    servers.nodes = servers
        .nodes
        .replace(" 0-5460", &format!(" 0-5460 [7->-{other}]"));
    // A migrating slot appears only in the `CLUSTER NODES` reply of its own node, on the `myself`
    // line.
    let all = servers.nodes.clone();
    assert!(all.contains("myself"));
    let advice = servers.expect(
        Level::Warning,
        &format!("{first} has open slots in the migrating state: 7"),
    );
    assert!(
        advice.contains(&format!("shoal rebalance {first}")),
        "{advice}"
    );
    assert_eq!(servers.node(&first).moving[0].slot, 7);
}

#[test]
fn warning_about_importing_slot_recommends_cluster_flushslot() {
    let mut servers = MockCluster::new(&VALKEY_9);
    let first = servers.at(" 0-5460");
    let other = servers.nodes.lines().next().unwrap()[..40].to_owned();
    let marked = format!(" 0-5460 [9000-<-{other}]");
    servers.nodes = servers.nodes.replace(" 0-5460", &marked);
    let advice = servers.expect(
        Level::Warning,
        &format!("{first} has open slots in the importing state"),
    );
    assert!(advice.contains("CLUSTER FLUSHSLOT"), "{advice}");
}

#[test]
fn primary_without_replica_is_reported() {
    let mut servers = MockCluster::new(&REDIS_8);
    let unreplicated = servers.at(" 5461-10922");
    servers.expect(Level::Warning, &format!("failover of {unreplicated}"));
}

#[test]
fn lagging_or_disconnected_replica_is_reported() {
    let mut servers = MockCluster::new(&REDIS_8);
    let (primary, replica) = (servers.at(" 0-5460"), servers.at(" slave "));
    servers.change(&primary, "master_repl_offset", "99000000");
    servers.expect(
        Level::Warning,
        &format!("lag of 94 MiB between replica {replica} and its primary {primary}"),
    );
    servers.change(&replica, "master_link_status", "down");
    servers.run(Duration::from_secs(2));
    servers.expect(
        Level::Warning,
        &format!("link is down between replica {replica}"),
    );
}

#[test]
fn replica_on_same_host_as_primary_is_reported() {
    let mut servers = MockCluster::new(&SHOAL);
    let other = servers.at(" 5461-10922");
    let moved = other.replace("127.0.0.1", "10.0.0.2");
    let info = servers.infos[&other].clone();
    servers.infos.insert(moved.clone(), info);
    servers.nodes = servers.nodes.replace(&other, &moved);
    let replica = servers.at(" slave ");
    servers.expect(
        Level::Warning,
        &format!("on the same host as their primary: {replica}"),
    );
    servers.expect(Level::Warning, "2 of 3 primaries are on 127.0.0.1");
}

#[test]
fn observer_reports_clock_skew_failed_saves_and_high_memory_or_client_usage() {
    let mut servers = MockCluster::new(&REDIS_7);
    let node = servers.at(" 5461-10922");
    let late = clock(REDIS_7.primary) - 90_000_000;
    servers.change(&node, "server_time_usec", &late.to_string());
    servers.change(&node, "rdb_last_bgsave_status", "err");
    servers.change(&node, "aof_last_write_status", "err");
    servers.change(&node, "used_memory", "95");
    servers.change(&node, "maxmemory", "100");
    servers.change(&node, "connected_clients", "9500");
    servers.expect(Level::Warning, "Clock skew of up to 9");
    servers.expect(Level::Warning, &format!(" s on {node}"));
    servers.expect(
        Level::Error,
        &format!("{node} failed to write its last RDB snapshot"),
    );
    servers.expect(Level::Error, &format!("{node} failed to write its AOF"));
    servers.expect(Level::Warning, &format!("{node} uses 95% of its maxmemory"));
    servers.expect(
        Level::Warning,
        &format!("{node} has 9500 connected clients (maxclients is 10000)"),
    );
}

#[test]
fn differing_versions_and_settings_are_reported() {
    let mut servers = MockCluster::new(&VALKEY_9);
    let (node, primary, replica) = (
        servers.at(" 5461-10922"),
        servers.at(" 0-5460"),
        servers.at(" slave "),
    );
    servers.change(&node, "valkey_version", "8.1.0");
    for address in [&primary, &replica] {
        servers.settings.insert(
            address.clone(),
            vec![("cluster-node-timeout", "15000"), ("maxmemory", "7")],
        );
    }
    servers.settings.insert(
        node.clone(),
        vec![("cluster-node-timeout", "5000"), ("maxmemory", "9")],
    );
    servers.expect(
        Level::Note,
        &format!("different versions: 'valkey 8.1.0' on {node}"),
    );
    servers.expect(
        Level::Warning,
        &format!(
            "cluster-node-timeout differs between nodes: '5000' on {node}, and '15000' on 2 other \
             nodes"
        ),
    );
    // Shards may have different limits on purpose.
    servers.expect(Level::Note, "maxmemory differs");
}

#[test]
fn node_unreachable_only_from_observer_causes_warning_but_no_outage() {
    let mut servers = MockCluster::new(&SHOAL);
    let node = servers.at(" 5461-10922");
    servers.unreachable.push(node.clone());
    servers.expect(Level::Warning, &format!("{node} is unreachable from here"));
    // Only the observer cannot reach the node. Clients may still reach it, so no outage is
    // reported.
    assert!(!servers.kinds().contains(&Kind::Unserved));
}

#[test]
fn running_migration_is_reported_as_a_message_and_a_note_until_it_ends() {
    let mut servers = MockCluster::new(&SHOAL);
    let source = servers.at(" 0-5460");
    let running = row(
        "a",
        "EXPORT",
        "snapshotting",
        &[("keys_done", 3), ("keys_remaining", 9)],
    );
    servers.migrations.insert(source.clone(), vec![running]);
    let advice = servers.expect(Level::Note, "Migration of 10 slots (0-9)");
    assert!(advice.contains("3 of 12 keys"), "{advice}");
    servers
        .migrations
        .insert(source, vec![row("a", "EXPORT", "success", &[])]);
    servers.run(Duration::from_secs(3));
    let counts = servers.seen.iter().filter_map(|message| match message {
        Message::Migrations(list) => Some(list.migrations.len()),
        _ => None,
    });
    assert_eq!(Vec::from_iter(counts), [1, 0]);
}
