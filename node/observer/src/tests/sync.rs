//! Tests of clusters with synchronous replication.

use super::*;
use crate::{SyncReplication, SyncState, metrics, readiness};

const NODES: [&str; 3] = ["10.0.0.1:7000", "10.0.0.2:7000", "10.0.0.3:7000"];

fn id(node: usize) -> String {
    node.to_string().repeat(40)
}

/// Returns the `INFO` fields of a node whose sync set has the first `members` nodes.
fn fields(state: &str, members: usize) -> String {
    let set = Vec::from_iter((0..members).map(id)).join(",");
    format!(
        "sync_replication:yes\r\nsync_state:{state}\r\nsync_eligible:1\r\nsync_min_replicas:1\r\n\
         sync_set:{set}\r\nsync_set_size:{members}\r\nsync_replicas:0\r\n\
         sync_commit_lag_ms:250\r\nsync_refused_commands:7\r\n"
    )
}

/// Returns a shard with one node for each of `states`. The first node is the primary, and the first
/// `members` nodes are the sync set.
fn shard(states: &[&str], members: usize) -> MockCluster {
    let line = |n: usize| {
        let role = match n {
            0 => "myself,master - 0 0 1 connected 0-16383".into(),
            _ => format!("slave {} 0 0 1 connected", id(0)),
        };
        format!("{} {}@17000 {role}\n", id(n), NODES[n])
    };
    let nodes = String::from_iter((0..states.len()).map(line)).leak();
    let mut servers = MockCluster::new(&Replies { nodes, ..SHOAL });
    servers.state = "cluster_state:ok\r\ncluster_voters:3\r\n";
    for (address, state) in NODES.into_iter().zip(states) {
        servers.add_info(address, &fields(state, members));
        let voters = Frame::array([Frame::bulk("mode"), Frame::bulk("on")]);
        let query = (address.into(), Query::Voters);
        servers.overrides.insert(query, voters);
    }
    servers
}

fn healthy() -> MockCluster {
    shard(&["ok", "member", "member"], 3)
}

impl MockCluster {
    fn sync_messages(&self) -> Vec<&SyncReplication> {
        let messages = self.seen.iter().filter_map(|message| match message {
            Message::SyncReplication(sync) => Some(sync),
            _ => None,
        });
        messages.collect()
    }

    fn served(&self) -> usize {
        match &self.observer.current_state(self.now)[0] {
            Message::Cluster(cluster) => cluster.served,
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn complete_sync_set_has_no_findings_and_is_published_only_when_it_changes() {
    let mut servers = healthy();
    assert_eq!(servers.findings().findings, []);
    servers.run(Duration::from_secs(5));
    let messages = servers.sync_messages();
    let last = (*messages.last().unwrap()).clone();
    assert!(messages.is_sorted_by(|one, next| one.nodes != next.nodes));
    assert_eq!(last.nodes[&id(0)].commit_lag_ms, 250);
    assert_eq!(last.nodes[&id(2)].state, SyncState::Member);
    let state = servers.observer.current_state(servers.now);
    assert!(state.contains(&Message::SyncReplication(last)));

    for info in servers.infos.values_mut() {
        *info = info.replace("sync_replication:yes\r\n", "");
    }
    servers.run(Duration::from_secs(3));
    assert!(servers.sync_messages().last().unwrap().nodes.is_empty());
}

#[test]
fn cluster_without_the_mode_has_no_sync_messages_or_metrics() {
    let mut servers = MockCluster::new(&SHOAL);
    servers.run(Duration::from_secs(3));
    assert!(servers.sync_messages().is_empty());
    assert!(!metrics::page(0, &[Frame::bulk(SHOAL.primary)]).contains("shoal_sync"));
}

#[test]
fn too_few_replicas_is_an_error_and_an_outage_unless_the_mode_is_optin() {
    let mut servers = shard(&["too-few-replicas", "member"], 2);
    let advice = servers.expect(Level::Error, "0 of the required 1 replicas");
    assert!(advice.contains("min-sync-replicas 0"), "{advice}");
    servers.run(Duration::from_secs(2));
    assert_eq!(servers.served(), 0);
    servers.change(NODES[0], "sync_replication", "optin");
    servers.run(Duration::from_secs(3));
    assert_eq!(servers.served(), 16384);
    shard(&["starting", "not-member"], 0).expect(Level::Warning, "still forming its sync set");
}

#[test]
fn restarted_shard_without_a_member_gets_advice_to_promote_the_newest_copy() {
    let mut servers = shard(&["awaiting-promotion", "not-member", "member"], 3);
    servers.expect_none("provably complete");
    servers.add_info(NODES[1], &copy(1, 5));
    servers.unreachable.push(NODES[2].into());
    servers.run(Duration::from_secs(2));
    let advice = servers.expect(Level::Error, "no running node has a provably complete copy");
    assert!(
        advice.starts_with("First restart 10.0.0.3:7000"),
        "{advice}"
    );
    let command = "--node 10.0.0.2:7000 cluster failover unclean";
    assert!(advice.ends_with(command), "{advice}");
}

const KEYS: &str = "db0:keys=7,expires=0\r\n";

fn copy(epoch: u64, offset: u64) -> String {
    format!("{KEYS}copy_epoch:{epoch}\r\ncopy_offset:{offset}\r\n")
}

/// Returns the advice for a restarted shard whose last node had left the sync set.
fn recovery_advice(copies: [&str; 3]) -> String {
    let mut servers = shard(&["awaiting-promotion", "not-member", "not-member"], 2);
    for (node, fields) in NODES.into_iter().zip(copies) {
        servers.add_info(node, fields);
    }
    servers.change(NODES[2], "master_repl_offset", "99999999");
    servers.expect(Level::Error, "provably complete")
}

#[test]
fn newest_copy_is_named_by_epoch_then_offset_then_membership() {
    for (copies, host) in [
        ([&*copy(2, 9), &copy(2, 8), &copy(1, 900)], 1),
        ([&copy(2, 8), &copy(2, 9), &copy(2, 9)], 2),
        ([&copy(2, 8), "", ""], 1),
        ([&copy(2, 8), &copy(2, 8), &copy(2, 9)], 3),
    ] {
        let advice = recovery_advice(copies);
        let command = format!("--node 10.0.0.{host}:7000 cluster failover unclean");
        assert!(advice.ends_with(&command), "{advice}");
    }
}

#[test]
fn no_copy_is_named_without_evidence() {
    let known = &*copy(2, 9);
    for copies in [
        [KEYS; 3],
        [""; 3],
        [known, KEYS, known],
        [known, "", KEYS],
        [known, "loading:1\r\n", known],
    ] {
        let advice = recovery_advice(copies);
        assert!(
            advice.contains("no evidence") && !advice.contains("shoal call"),
            "{advice}"
        );
    }
    let listed = "10.0.0.2:7000 (7 keys, position unknown, in the last sync set); \
                  10.0.0.3:7000 (7 keys, epoch 2, offset 9, outside the last sync set)";
    assert!(recovery_advice([known, KEYS, known]).contains(listed));
}

#[test]
fn shard_that_would_not_recover_from_a_power_loss_gets_a_note() {
    for (durable, promoting, save, is_noted) in [
        (0, 0, "60 1", true),
        (1, 0, "", false),
        (0, 2, "60 1", true),
        (0, 3, "60 1", false),
        (0, 3, "", true),
    ] {
        let mut servers = healthy();
        for (n, node) in NODES.into_iter().enumerate() {
            let survives = u8::from(n < durable);
            servers.add_info(
                node,
                &format!("aof_enabled:0\r\nsync_survives_crash:{survives}\r\n"),
            );
            let option = if n < promoting { "yes" } else { "no" };
            let settings = vec![("save", save), ("sync-promote-newest-copy", option)];
            servers.settings.insert(node.into(), settings);
        }
        if is_noted {
            servers.expect(Level::Note, "need an operator: 10.0.0.1:7000");
        } else {
            servers.expect_none("need an operator");
        }
    }
}

#[test]
fn restarted_primary_that_is_still_loading_is_not_reported_as_incomplete() {
    let mut servers = shard(&["awaiting-promotion", "not-member"], 1);
    servers.change(NODES[0], "loading", "1");
    servers.expect_none("provably complete");
}

#[test]
fn failed_primary_with_only_excluded_replicas_gets_no_advice_to_force_a_failover() {
    let mut servers = shard(&["ok", "not-member"], 1);
    servers.run(Duration::from_secs(1));
    servers.unreachable.push(NODES[0].into());
    servers.nodes = servers.nodes.replace("myself,master", "master,fail");
    servers.run(Duration::from_secs(3));
    servers.expect(Level::Error, "provably complete");
    let advice = servers.expect(Level::Error, "primary 10.0.0.1:7000 has failed");
    assert!(!advice.contains("force"), "{advice}");
}

#[test]
fn excluded_replica_is_a_warning_unless_it_is_ineligible() {
    for (eligible, level) in [("1", Level::Warning), ("0", Level::Note)] {
        let mut servers = shard(&["ok", "member", "not-member"], 2);
        servers.change(NODES[2], "sync_eligible", eligible);
        servers.expect(level, "outside their sync set: 10.0.0.3:7000");
    }
}

#[test]
fn shard_of_two_nodes_gets_a_note_about_its_minimum() {
    for (min, title, other) in [("1", "stop serving", 0), ("0", "on a single copy", 1)] {
        let mut servers = shard(&["ok", "member"], 2);
        servers.change(NODES[0], "sync_min_replicas", min);
        let advice = servers.expect(Level::Note, title);
        assert!(advice.contains(&format!("min-sync-replicas {other}")));
    }
}

#[test]
fn mode_without_voters_is_a_warning() {
    let mut servers = MockCluster::new(&SHOAL);
    let (node, setting) = (servers.at(" slave "), vec![("sync-replication", "yes")]);
    servers.settings.insert(node.clone(), setting.clone());
    let title = format!("no effect without voters, but is set on {node}");
    servers.expect(Level::Warning, &title);
    let mut servers = healthy();
    servers.settings.insert(NODES[0].into(), setting);
    servers.expect_none("no effect");
}

#[test]
fn eviction_policy_and_open_slot_are_reported() {
    let mut servers = healthy();
    servers.change(NODES[1], "maxmemory_policy", "allkeys-lru");
    let open = format!("0-16383 [5->-{}]", id(1));
    servers.nodes = servers.nodes.replace("0-16383", &open);
    servers.expect(Level::Warning, "maxmemory-policy of 10.0.0.2:7000");
    servers.expect(Level::Error, "the open slots of 10.0.0.1:7000");
}

#[test]
fn replica_timeout_above_half_of_the_node_timeout_is_a_note() {
    let with_timeout = |millis| {
        let mut servers = healthy();
        let options = [
            ("cluster-node-timeout", "2000"),
            ("sync-replica-timeout", millis),
        ];
        servers
            .settings
            .extend(NODES.map(|it| (it.into(), options.to_vec())));
        servers
    };
    with_timeout("1000").expect_none("sync-replica-timeout");
    let advice = with_timeout("1001").expect(Level::Note, "sync-replica-timeout exceeds half");
    assert!(advice.contains("SET sync-replica-timeout 500 "), "{advice}");
}

#[test]
fn sync_set_in_one_zone_is_a_warning() {
    let in_zones = |mut servers: MockCluster| {
        for (address, zone) in NODES.into_iter().zip(["a", "a", "b"]) {
            servers.add_info(address, &format!("availability_zone:{zone}\r\n"));
        }
        servers
    };
    in_zones(healthy()).expect_none("whole sync set");
    let title = "whole sync set of 10.0.0.1:7000 is in availability zone 'a'";
    in_zones(shard(&["ok", "member", "not-member"], 2)).expect(Level::Warning, title);
}

#[test]
fn replica_is_ready_once_it_is_a_member_or_cannot_become_one() {
    let is_ready = |fields: String| {
        let info = Info::new(format!("master_link_status:up\r\n{fields}"));
        readiness::check_node(&info).is_ok()
    };
    assert!(is_ready(fields("member", 2)));
    assert!(!is_ready(fields("not-member", 2)));
    assert!(is_ready(fields("not-member", 0)));
    assert!(is_ready(fields("not-member", 2).replace("ble:1", "ble:0")));
    assert!(readiness::check_node(&Info::new(fields("awaiting-promotion", 2))).is_err());
}

#[test]
fn metrics_report_the_state_the_set_and_the_commit_lag() {
    let page = metrics::page(0, &[Frame::bulk(fields("too-few-replicas", 2))]);
    for line in [
        "shoal_sync_replication{mode=\"yes\"} 1",
        "shoal_sync_state{state=\"ok\"} 0",
        "shoal_sync_state{state=\"too-few-replicas\"} 1",
        "shoal_sync_set_size 2",
        "shoal_sync_commit_lag_seconds 0.25",
        "# TYPE shoal_sync_refused_commands_total counter",
        "shoal_sync_refused_commands_total 7",
    ] {
        assert!(page.lines().any(|it| it == line), "{line}: {page}");
    }
}

#[test]
fn advice_for_a_failed_primary_suits_the_sentinel_port() {
    for (priority, part) in [
        ("100", "--node 10.0.0.2:7000 cluster info"),
        ("0", "config set replica-priority 100"),
    ] {
        let mut servers = shard(&["ok", "ok"], 1);
        for address in NODES {
            let options = vec![("sentinel-port", "26379"), ("replica-priority", priority)];
            servers.settings.insert(address.into(), options);
        }
        servers.run(Duration::from_secs(1));
        servers.unreachable.push(NODES[0].into());
        servers.nodes = servers.nodes.replace("myself,master", "master,fail");
        servers.run(Duration::from_secs(3));
        let advice = servers.expect(Level::Error, "primary 10.0.0.1:7000 has failed");
        assert!(advice.contains(part), "{advice}");
    }
}
