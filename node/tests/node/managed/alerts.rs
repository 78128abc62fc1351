//! The packaged alert rules, in a healthy cluster and in each incident of the guide.

mod replay;

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use super::damage::damage_aof;
use super::full_node::{SYNC, fill};
use super::recommended::Recommended;
use crate::disk_full::SmallDisk;
use crate::harness::cluster::{AGREEMENT_TIMEOUT, Node, run_to_end, wait_long};
use crate::harness::{Client, POLL, Worker, expect_success, free_port, poll_until, run_shoal};
use crate::metrics::scrape;
use replay::{Observation, RULES};

/// The seconds after the first scrape of an incident by which its alert must fire. The rest of two
/// minutes is for the node timeout, and for the waits until the next scrape and evaluation.
const PROMPTLY: u64 = 75;
const HOUR: u64 = 3600;
const OUTAGE: [&str; 2] = ["ShoalSlotsNotServed", "ShoalNodeDown"];

/// A cluster with the recommended file and 2,000 keys, and its metrics before any incident.
struct Monitored {
    cluster: Recommended,
    healthy: Observation,
    primary: usize,
    /// A label whose series are left out of the evaluation.
    ignored_label: Option<&'static str>,
}

impl Monitored {
    fn start(lines: &str) -> Self {
        let cluster = Recommended::found_with("", lines);
        let primary = cluster.nodes.iter().position(|node| !node.is_replica());
        let primary = primary.unwrap();
        let script = "for n = 1, 2000 do redis.call('SET', 'order:' .. n, 'paid') end";
        let mut client = connect(cluster.proxies[primary]);
        client.wait_for_reply(&["EVAL", script, "0"], "(nil)");
        client.wait_for_reply(&["WAITAOF", "1", "2", "1000"], "1 2");
        let healthy = Observation::of(&cluster.metrics);
        Self {
            cluster,
            healthy,
            primary,
            ignored_label: None,
        }
    }

    fn replicas(&self) -> [usize; 2] {
        [1, 2].map(|step| (self.primary + step) % 3)
    }

    fn proxy(&self) -> u16 {
        self.cluster.proxies[self.primary]
    }

    /// Waits until the cluster is in a state that promptly fires exactly these alerts.
    #[track_caller]
    fn expect(&self, alerts: &[&str]) {
        self.expect_after(PROMPTLY, alerts);
    }

    /// Waits until the cluster is in a state that fires exactly these alerts if it lasts for
    /// `seconds`. Returns that state.
    #[track_caller]
    fn expect_after(&self, seconds: u64, alerts: &[&str]) -> Observation {
        let mut report = Ok(());
        let state = poll_until(AGREEMENT_TIMEOUT, POLL, || {
            let mut state = Observation::of(&self.cluster.metrics);
            if let Some(label) = self.ignored_label {
                state.remove_series_with(label);
            }
            report = state.check(&self.healthy, seconds, alerts);
            report.is_ok().then_some(state)
        });
        assert!(state.is_some(), "{}", report.unwrap_err());
        state.unwrap()
    }

    /// Returns the quotient of two metrics of the primary.
    fn ratio(&self, metrics: [&str; 2]) -> f64 {
        let page = scrape(self.cluster.metrics[self.primary]);
        let [used, limit] = metrics.map(|name| {
            let mut lines = page.lines();
            let value = lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            value.expect(name).parse::<f64>().unwrap()
        });
        used / limit
    }
}

fn connect(port: u16) -> Client {
    Client::try_connect(port).unwrap().long_timeout()
}

/// Starts a client that keeps overwriting and reading 200 values of `size` bytes.
fn load(port: u16, size: usize) -> Worker {
    Worker::start(move |is_running| {
        let (mut client, value) = (connect(port), "v".repeat(size));
        for key in (0..200).cycle().take_while(|_| is_running()) {
            let key = format!("load:{key}");
            client.text(&["SET", &key, &value]);
            client.text(&["GET", &key]);
        }
    })
}

fn wait_until_ready(node: &Node) {
    let ping = ["ping", "--cluster", "--wait", "60", &node.address()];
    expect_success(run_shoal(&ping));
}

#[test]
#[ignore = "needs promtool"]
fn healthy_cluster_under_load_fires_no_alert_until_its_comparison_is_old() {
    let monitored = Monitored::start("");
    let address = monitored.cluster.nodes[0].address();
    let compare = ["doctor", "--compare", "--fail-on", "error", &address];
    wait_long("equal copies", || run_shoal(&compare).0);
    let _load = load(monitored.cluster.proxies[monitored.replicas()[0]], 1000);
    monitored.expect_after(HOUR / 3, &[]);
    let state = monitored.expect_after(7 * HOUR, &[]);

    let late = state
        .clone()
        .with("shoal_copies_compared_seconds_ago", 4000.0);
    let check = |hours, alerts| late.check(&state, hours * HOUR, alerts);
    assert_eq!(check(5, &[]), Ok(()));
    assert_eq!(check(7, &["ShoalComparisonOverdue"]), Ok(()));
}

#[test]
#[ignore = "needs promtool"]
fn dead_machines_fire_the_outage_alert_only_once_clients_are_refused() {
    let mut monitored = Monitored::start("");
    let [first, second] = monitored.replicas();
    monitored.cluster.nodes[first].kill();
    monitored.expect(&["ShoalNodeDown"]);

    // Service discovery drops the target of a pod that is gone.
    let target = monitored.cluster.metrics.remove(first);
    monitored.expect(&["ShoalNodeDown"]);
    monitored.cluster.metrics.insert(first, target);

    monitored.cluster.nodes[second].kill();
    monitored.expect(&OUTAGE);
    monitored.cluster.nodes[monitored.primary].kill();
    monitored.expect(&OUTAGE);

    // Each node now waits for the others, because all have damaged files.
    for node in &mut monitored.cluster.nodes {
        damage_aof(node);
        node.restart_without_waiting();
        node.wait_for_log("keeps its damaged files");
    }
    monitored.expect(&OUTAGE);
}

#[test]
#[ignore = "needs promtool"]
fn quorum_lost_with_the_primary_fires_the_outage_alert() {
    let mut monitored = Monitored::start("");
    for index in [monitored.primary, monitored.replicas()[0]] {
        monitored.cluster.nodes[index].kill();
    }
    monitored.expect(&OUTAGE);
}

#[test]
#[ignore = "needs promtool"]
fn lost_shard_fires_the_outage_alert() {
    let mut monitored = Monitored::start("cluster-autopilot-replicas 0");
    monitored.cluster.shard_over_founders();
    monitored.expect(&[]);
    monitored.cluster.nodes[2].kill();
    monitored.expect(&OUTAGE);
}

#[test]
#[ignore = "needs promtool"]
fn synchronous_shard_without_enough_replicas_fires_its_alert() {
    let mut monitored = Monitored::start(SYNC);
    monitored.expect_after(HOUR / 3, &[]);
    monitored.cluster.share("min-sync-replicas", "2");
    let [replica, _] = monitored.replicas();
    monitored.cluster.nodes[replica].kill();
    monitored.expect(&["ShoalSyncStalled", "ShoalNodeDown"]);
}

#[test]
#[ignore = "needs promtool"]
fn full_node_fires_an_alert_unless_it_is_a_cache_and_so_does_a_flush() {
    let mut monitored = Monitored::start("maxmemory-rss 256mb");
    // Whether so small a node is also under pressure once it is full varies between runs.
    monitored.ignored_label = Some("limit=\"memory-pressure\"");
    let memory = ["redis_memory_used_bytes", "redis_memory_max_bytes"];
    assert!(monitored.ratio(memory) < 0.5);
    assert!(monitored.ratio([memory[0], "redis_total_system_memory_bytes"]) < 0.5);
    fill(monitored.proxy());
    monitored.expect(&["ShoalMemoryFull"]);
    assert!((0.9..f64::INFINITY).contains(&monitored.ratio(memory)));

    // No key has a TTL, so this policy evicts nothing.
    let writer = load(monitored.proxy(), 50_000);
    monitored.cluster.share("maxmemory-policy", "volatile-lru");
    monitored.expect(&["ShoalMemoryFull"]);
    monitored
        .cluster
        .share("maxmemory-policy", "allkeys-random");
    monitored.expect(&[]);
    writer.stop();

    monitored.cluster.share("proxy-multi-key", "split");
    connect(monitored.proxy()).wait_for_reply(&["FLUSHALL"], "OK");
    monitored.expect(&["ShoalKeysLost"]);
}

#[test]
#[ignore = "needs promtool"]
fn endless_script_and_too_many_connections_fire_their_alerts() {
    let monitored = Monitored::start("maxclients 100\nbusy-reply-threshold 100");
    let primary = &monitored.cluster.nodes[monitored.primary];
    let mut client = primary.client();
    client.send(b"EVAL 'while true do end' 0\r\n");
    monitored.expect(&["ShoalNodeBusy"]);
    primary.ok(&["SCRIPT", "KILL"]);

    let mut clients = Vec::new();
    wait_long("a refused client", || {
        let mut client = connect(monitored.proxy());
        let reply = client.try_text(&["PING"])?;
        clients.push(client);
        reply.contains("max number of clients").then_some(())
    });
    monitored.expect(&["ShoalTooManyClients", "ShoalLimitActing"]);
    assert!(monitored.ratio(["redis_connected_clients", "redis_config_maxclients"]) > 0.9);

    let port = monitored.proxy();
    let _retries = Worker::start(move |is_running| {
        poll_until(AGREEMENT_TIMEOUT * 2, POLL, || {
            connect(port).try_text(&["PING"]);
            !is_running()
        });
    });
    monitored.expect(&[
        "ShoalTooManyClients",
        "ShoalLimitActing",
        "ShoalProxyFailing",
    ]);
}

#[test]
#[ignore = "needs promtool, and root for mounting a tmpfs"]
fn full_disk_fires_an_alert_until_there_is_room() {
    let disk = SmallDisk::mount();
    let mut monitored = Monitored::start("");
    let [replica, _] = monitored.replicas();
    let node = &mut monitored.cluster.nodes[replica];
    node.terminate();
    let mut copy = Command::new("cp");
    copy.arg("-a").arg(node.file(".")).arg(&disk.path);
    expect_success(run_to_end(copy));
    let options = fs::read_to_string(node.file("redis.conf")).unwrap();
    let (directory, log) = (&disk.path, node.file("log.txt"));
    let options = format!("{options}dir {directory:?}\nlogfile {log:?}\n");
    fs::write(node.file("redis.conf"), options).unwrap();
    node.restart();
    wait_until_ready(node);

    disk.fill(0);
    connect(monitored.proxy()).ok(&["SET", "large", &"v".repeat(200_000)]);
    monitored.expect(&["ShoalDiskFailing"]);
    disk.free_space();
    monitored.expect(&[]);
}

#[test]
#[ignore = "needs promtool"]
fn damaged_and_set_aside_files_fire_an_alert_until_they_are_deleted() {
    let mut monitored = Monitored::start("");
    let [damaged, forgotten] = monitored.replicas();
    let node = &mut monitored.cluster.nodes[damaged];
    node.kill();
    damage_aof(node);
    node.restart_without_waiting();
    wait_until_ready(node);
    monitored.expect(&["ShoalFilesSetAside"]);

    for entry in monitored.cluster.nodes[damaged]
        .file(".")
        .read_dir()
        .unwrap()
    {
        let path = entry.unwrap().path();
        if path.to_string_lossy().contains(".damaged-") {
            let removal = fs::remove_dir_all(&path).or_else(|_| fs::remove_file(&path));
            removal.unwrap();
        }
    }
    monitored.expect(&[]);

    let node = &mut monitored.cluster.nodes[forgotten];
    node.terminate();
    fs::remove_file(node.file("nodes.conf")).unwrap();
    node.restart();
    wait_until_ready(node);
    monitored.expect(&["ShoalFilesSetAside"]);
}

#[test]
#[ignore = "needs promtool"]
fn node_with_another_secret_and_copies_that_differ_fire_their_alerts() {
    let mut monitored = Monitored::start("repl-compare-interval 0");
    monitored.expect_after(7 * HOUR, &[]);

    let secret = "cluster-auth-secret fedcba9876543210fedcba9876543210";
    monitored.cluster.add(free_port(), secret);
    monitored.expect(&["ShoalNodeNotJoined"]);
    monitored.cluster.nodes.pop();
    monitored.cluster.metrics.pop();

    let script = "redis.set_repl(redis.REPL_NONE) return redis.call('SET', 'order:1', 'due')";
    let primary = &monitored.cluster.nodes[monitored.primary];
    primary.ok(&["EVAL", script, "0"]);
    monitored.cluster.share("repl-compare-interval", "3600");
    primary.text(&["REPLCONF", "COMPARE", "NOW"]);
    monitored.expect(&["ShoalCopiesDiffer"]);
    monitored.expect_after(7 * HOUR, &["ShoalCopiesDiffer", "ShoalComparisonOverdue"]);
}

#[test]
fn each_alert_has_a_runbook_and_each_incident_of_the_guide_is_in_one() {
    let page = include_str!("../../../docs/alerts.md");
    let (runbooks, _) = page.split_once("\n## Further alerts").unwrap();
    for rule in RULES.split("- alert: ").skip(1) {
        let name = rule.lines().next().unwrap();
        let link = format!("runbook_url: /alerts.html#{}\n", name.to_lowercase());
        assert_contains!(rule, &link);
        assert_contains!(runbooks, &format!("\n## {name}\n"));
    }
    let links = runbooks.split("guide/recover.md#").skip(1);
    let linked = BTreeSet::from_iter(links.filter_map(|rest| rest.split(')').next()));
    let incidents = crate::manual::anchors(include_str!("../../../docs/guide/recover.md"));
    let unlinked = incidents
        .iter()
        .filter(|name| !linked.contains(name.as_str()));
    assert_eq!(Vec::from_iter(unlinked), ["recover-from-an-incident"]);
}
