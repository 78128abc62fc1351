//! The cluster and the options of a run.

use core::time::Duration;

use shoal_simnet::HostId;

use crate::draw::Draw;
use crate::world::Options;

pub(super) const NODE_TIMEOUT: Duration = Duration::from_millis(500);

/// The topologies to draw from. Small ones are repeated, because they take less time to simulate.
pub(super) const TOPOLOGIES: [Topology; 14] = [
    Topology::new(1, 3),
    Topology::new(1, 3),
    Topology::new(1, 3),
    Topology::new(1, 3),
    Topology::new(1, 3),
    Topology::new(1, 2),
    Topology::new(1, 2),
    Topology::new(1, 2),
    Topology::new(1, 2),
    Topology::new(2, 2),
    Topology::new(2, 2),
    Topology::new(2, 2),
    Topology::new(2, 3),
    Topology::new(3, 2),
];

/// The options that are drawn independently, with their values. Add new rows at the end, so that each
/// seed keeps its other values.
const OPTIONS: &[(&str, &[&str])] = &[
    ("sync-replica-timeout", &["100", "300", "1000"]),
    ("repl-diskless-sync", &["yes", "yes", "no"]),
    (
        "repl-diskless-load",
        &[
            "disabled",
            "swapdb",
            "on-empty-db",
            "flush-before-load",
            "flush-before-load",
        ],
    ),
    ("repl-backlog-size", &["16kb", "1mb", "1mb"]),
    ("rdb-key-save-delay", &["0", "2000"]),
    ("key-load-delay", &["0", "1000", "8000"]),
    ("aof-use-rdb-preamble", &["yes", "no"]),
    ("aof-timestamp-enabled", &["yes", "no"]),
    ("auto-aof-rewrite-min-size", &["8kb", "64mb"]),
    ("busy-reply-threshold", &["0", "20", "5000", "5000"]),
    ("cluster-allow-reads-when-down", &["yes", "no"]),
    ("cluster-require-full-coverage", &["yes", "no", "no"]),
    ("cluster-slot-stats-enabled", &["yes", "no"]),
    ("replica-serve-stale-data", &["yes", "yes", "no"]),
    ("replica-lazy-flush", &["yes", "no"]),
    ("lazyfree-lazy-expire", &["yes", "no"]),
    ("lazyfree-lazy-user-del", &["yes", "no"]),
    ("notify-keyspace-events", &["\"\"", "KEA"]),
    ("hash-max-listpack-entries", &["2", "128"]),
    ("set-max-listpack-entries", &["2", "128"]),
    ("zset-max-listpack-entries", &["2", "128"]),
    ("list-max-listpack-size", &["2", "-2"]),
    ("sync-promote-newest-copy", &["no", "no", "no", "yes"]),
    ("replica-announced", &["yes", "no"]),
    ("cluster-config-save-behavior", &["sync", "best-effort"]),
    ("hide-user-data-from-log", &["yes", "no"]),
    ("lua-enable-insecure-api", &["yes", "no"]),
    (
        "maxmemory-policy",
        &["noeviction", "allkeys-lrm", "volatile-lrm"],
    ),
    ("slowlog-entry-max-argc", &["2", "32"]),
    ("slowlog-entry-max-string-len", &["1", "128"]),
    ("stream-idmp-duration", &["100", "900"]),
    ("stream-idmp-maxsize", &["2", "100"]),
    ("sync-read-lease", &["0", "0", "100", "400"]),
];

#[derive(Clone, Copy, Debug)]
pub(super) struct Topology {
    pub(super) shards: u16,
    /// The number of data nodes in each shard.
    copies: u32,
}

impl Topology {
    const fn new(shards: u16, copies: u32) -> Self {
        Self { shards, copies }
    }

    /// Returns the arbiter, which is the third voter of a cluster with two data nodes.
    pub(super) fn arbiter(self) -> Option<HostId> {
        (self.shards == 1 && self.copies == 2).then_some(HostId(1))
    }

    pub(super) fn nodes(self) -> u32 {
        u32::from(self.shards) * self.copies + u32::from(self.arbiter().is_some())
    }

    /// Returns the nodes that start in the shard of `host`, including `host`.
    pub(super) fn shard_of(self, host: HostId) -> Vec<HostId> {
        let primaries = u32::from(self.shards) + u32::from(self.arbiter().is_some());
        let numbers = (0..self.nodes()).filter(|it| it % primaries == host.0 % primaries);
        numbers.map(HostId).collect()
    }
}

#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) topology: Topology,
    pub(super) is_synchronous: bool,
    pub(super) has_voters: bool,
    /// Whether the clients see standalone servers.
    pub(super) has_sentinel_port: bool,
    pub(super) has_aof: bool,
    pub(super) has_save_points: bool,
    pub(super) databases: u32,
    /// Whether the dataset is large, so that snapshots are slow and are sent in several parts.
    pub(super) has_ballast: bool,
    /// The delay of each message between the planes of a node whose control plane lags.
    pub(super) lag: Duration,
    pub(super) network_delay: Duration,
    disk_delay: Duration,
    conf: String,
}

impl Setup {
    pub(super) fn draw(draw: &mut Draw, is_synchronous: bool, topologies: &[Topology]) -> Self {
        let topology = draw.pick(topologies);
        let databases = draw.pick(&[1, 1, 2]);
        let has_ballast = draw.one_in(4);
        let fsync = draw.pick(&["always", "always", "always", "always", "everysec", "no"]);
        let has_aof = !draw.one_in(3);
        let save = draw.pick(&["\"\"", "2 1", "3600 1", "3600 1"]);
        let minimum = draw.pick(&[0, 1, 1, topology.copies - 1]);
        let mut conf = format!(
            "cluster-databases {databases}\nappendfsync {fsync}\nsave {save}\n\
             min-sync-replicas {minimum}\nshutdown-timeout 1\ncluster-allow-replica-migration no\n"
        );
        let switches = [
            ("appendonly", has_aof),
            ("sync-replication", is_synchronous),
            ("rdbcompression", !has_ballast),
        ];
        for (name, is_on) in switches {
            conf.extend([name, if is_on { " yes\n" } else { " no\n" }]);
        }
        let values_seed = draw.below(u32::MAX);
        let mut values_draw = Draw::new(values_seed.into());
        for &(name, values) in OPTIONS {
            conf.extend([name, " ", values_draw.pick(values), "\n"]);
        }
        let has_sentinel_port = topology.shards == 1 && values_seed.is_multiple_of(3);
        if has_sentinel_port {
            conf += &format!("sentinel-port 26379\ndatabases {databases}\n");
        }
        if has_ballast {
            conf.push_str("rdb-key-save-delay 8000\nkey-load-delay 1000\n");
        } else if !has_aof && values_seed.is_multiple_of(2) {
            // Loading the few keys then lasts until the cluster bus has connected.
            conf.push_str("key-load-delay 30000\n");
        }
        Self {
            topology,
            is_synchronous,
            // Without voters, a failover needs a majority of three primaries.
            has_voters: is_synchronous || topology.shards < 3,
            has_sentinel_port,
            has_aof,
            has_save_points: save != "\"\"",
            databases,
            has_ballast,
            lag: Duration::from_millis(draw.pick(&[2, 6, 20])),
            network_delay: Duration::from_millis(draw.pick(&[1, 4, 12])),
            disk_delay: Duration::from_millis(draw.pick(&[1, 3, 15])),
            conf,
        }
    }

    /// Draws a cluster whose nodes keep their data through a crash. `conf` has further options.
    pub(super) fn for_proxies(draw: &mut Draw, is_synchronous: bool, conf: &str) -> Self {
        let (shards, copies) = draw.pick(&[(1, 2), (1, 3), (2, 2), (2, 2), (2, 2), (3, 2)]);
        let mode = if is_synchronous { "yes" } else { "no" };
        let lease = if shards == 2 { 0 } else { 200 };
        let conf = format!(
            "appendonly yes\nappendfsync always\nsave \"\"\nshutdown-timeout 1\n\
             cluster-allow-replica-migration no\nsync-replication {mode}\n\
             sync-replica-timeout 300\nmin-sync-replicas {}\ncluster-require-full-coverage {}\n\
             cluster-allow-reads-when-down {}\nsync-read-lease {lease}\n{conf}",
            draw.below(2),
            draw.pick(&["yes", "no"]),
            draw.pick(&["yes", "no"]),
        );
        Self {
            topology: Topology::new(shards, copies),
            is_synchronous,
            has_voters: is_synchronous || shards < 3,
            has_sentinel_port: false,
            has_aof: true,
            has_save_points: false,
            databases: 1,
            has_ballast: false,
            lag: Duration::from_millis(draw.pick(&[2, 6, 20])),
            network_delay: Duration::from_millis(draw.pick(&[1, 4, 12])),
            disk_delay: Duration::from_millis(draw.pick(&[1, 3])),
            conf,
        }
    }

    pub(super) fn options(&self) -> Options {
        Options {
            nodes: self.topology.nodes(),
            node_timeout: NODE_TIMEOUT,
            disk_delay: self.disk_delay,
            conf: self.conf.clone(),
            ..Options::default()
        }
    }
}
