//! The cluster and the options of a run.

use core::fmt::{Display, Write};
use core::time::Duration;

use shoal_core::Extensions;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, MANAGED, Options};
use shoal_slots::{DatabaseSet, SyncMode};

/// The node timeout of most runs.
pub(super) const NODE_TIMEOUT: Duration = Duration::from_millis(500);
/// The DNS name of all machines. Machine `n` also has the name `node-n`.
pub(super) const SEED_NAME: &str = "nodes";

/// The options that are drawn independently, with their values separated by spaces.
const OPTIONS: &[(&str, &str)] = &[
    ("sync-replica-timeout", "100 300 1000"),
    ("repl-diskless-sync", "yes yes no"),
    (
        "repl-diskless-load",
        "disabled swapdb on-empty-db flush-before-load flush-before-load",
    ),
    ("repl-backlog-size", "16kb 1mb 1mb"),
    ("rdb-key-save-delay", "0 2000"),
    ("key-load-delay", "0 1000 8000"),
    ("aof-use-rdb-preamble", "yes no"),
    ("aof-timestamp-enabled", "yes no"),
    ("auto-aof-rewrite-min-size", "8kb 64mb"),
    ("busy-reply-threshold", "0 20 5000 5000"),
    ("cluster-manual-failover-timeout", "400 5000"),
    ("cluster-allow-reads-when-down", "yes no"),
    ("cluster-require-full-coverage", "yes no no"),
    ("cluster-slot-stats-enabled", "yes no"),
    ("replica-serve-stale-data", "yes yes no"),
    ("replica-lazy-flush", "yes no"),
    ("lazyfree-lazy-expire", "yes no"),
    ("lazyfree-lazy-user-del", "yes no"),
    ("notify-keyspace-events", "\"\" KEA"),
    ("hash-max-listpack-entries", "2 128"),
    ("set-max-listpack-entries", "2 128"),
    ("zset-max-listpack-entries", "2 128"),
    ("list-max-listpack-size", "2 -2"),
    ("replica-announced", "yes no"),
    ("cluster-config-save-behavior", "sync best-effort"),
    ("hide-user-data-from-log", "yes no"),
    ("lua-enable-insecure-api", "yes no"),
    ("maxmemory-policy", "noeviction allkeys-lrm volatile-lrm"),
    ("repl-lag-patience", "0 3000"),
    ("slowlog-entry-max-argc", "2 32"),
    ("slowlog-entry-max-string-len", "1 128"),
    ("stream-idmp-duration", "100 900"),
    ("stream-idmp-maxsize", "2 100"),
];

#[derive(Clone, Debug, Default)]
pub(super) struct Setup {
    pub(super) options: Options,
    /// Further lines for the redis.conf of single nodes.
    pub(super) own_conf: Vec<(HostId, String)>,
    pub(super) extensions: Extensions,
    pub(super) shards: u16,
    /// The number of shards without slots. An arbiter counts as one.
    pub(super) spares: u16,
    pub(super) arbiter: Option<HostId>,
    /// Whether the cluster forms with `CLUSTER MEET`, and not from prepared files.
    pub(super) meets: bool,
    /// Set if the nodes found and manage the cluster themselves.
    pub(super) management: Option<Management>,
    /// The number of voters that the operator adds.
    pub(super) voters: usize,
    pub(super) mode: SyncMode,
    pub(super) min_sync_replicas: u32,
    pub(super) persistence: Persistence,
    /// Whether `maxmemory-policy` lets nodes evict any key.
    pub(super) evicts: bool,
    /// Whether it lets them evict only keys with a TTL.
    pub(super) evicts_volatile: bool,
    /// Whether nodes set data aside. Otherwise the operator accepts any loss after a fault.
    pub(super) sets_aside: bool,
    pub(super) databases: u32,
    /// The databases that are unsharded at the start. Unless there are none, 1 to 3 are among them,
    /// which `databases` does not count.
    pub(super) unsharded: DatabaseSet,
    /// The databases that the operator converts with their keys.
    pub(super) convertible: DatabaseSet,
    /// Whether the operator instead converts database 3 whenever it is empty.
    pub(super) converts_empty: bool,
    /// The number of shards that the operator states once the cluster is founded.
    pub(super) stated_shards: Option<usize>,
    /// A further database, which a client flushes.
    pub(super) scratch_db: Option<u32>,
    /// Whether every timed command ends its client's turn.
    pub(super) has_short_turns: bool,
    /// The batches and buffers of the nodes that are small, as a bit each, and their size in bytes.
    pub(super) small_sizes: (u32, usize),
    /// Whether an archiver follows the cluster.
    pub(super) has_archive: bool,
    /// Whether the dataset is large, so that snapshots are slow and are sent in several parts.
    pub(super) has_ballast: bool,
    /// The delay of each message between the planes of a node whose control plane lags.
    pub(super) lag: Duration,
    /// The longest delay of a packet once the cluster has formed.
    pub(super) network_delay: Duration,
    /// The lowest rate of any clock, in percent, if clocks drift.
    pub(super) slowest_clock: Option<u32>,
    pub(super) caution: Caution,
    /// Whether a machine stays broken after the faults, and no operator helps the cluster to recover.
    pub(super) is_unattended: bool,
    /// The interval at which the workloads, the checks and the schedule run.
    pub(super) tick: Duration,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Persistence {
    #[default]
    None,
    /// Snapshots, with this value of `save`.
    Snapshots(&'static str),
    /// An AOF, with this value of `appendfsync`.
    Aof(&'static str),
}

/// The faults that a run leaves out, so that its checks can be stricter.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) enum Caution {
    #[default]
    None,
    /// Most faults that would cost a sync set its last proven copy.
    Proof,
    /// All faults after which the cluster could need an operator.
    Survival,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Management {
    /// The number of availability zones, or 0 if the nodes have none.
    pub(super) zones: u32,
    pub(super) has_hostnames: bool,
    pub(super) policy: Policy,
    /// The number of shards, if the operator never changes it. Adding or removing a shard takes
    /// dozens of goals, and more time than everything else.
    pub(super) fixed_shards: Option<usize>,
    pub(super) grace: Duration,
}

/// The autopilot's target.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Policy {
    /// `None` stands for `auto`.
    pub(super) shards: Option<usize>,
    pub(super) replicas: usize,
    pub(super) balance: &'static str,
}

impl Policy {
    pub(super) fn draw(draw: &mut Draw, fixed_shards: Option<usize>) -> Self {
        Self {
            shards: fixed_shards.or(draw.pick(&[None, None, Some(1), Some(2)])),
            replicas: draw.pick(&[1, 1, 1, 2]),
            balance: draw.pick(&["slots", "slots", "slots", "memory", "no"]),
        }
    }

    /// Returns the names and values of the options, each followed by `separator`.
    pub(super) fn options(&self, separator: char) -> String {
        let shards = self.shards.map_or("auto".into(), |it| it.to_string());
        format!(
            "cluster-autopilot-shards {shards}{separator}\
             cluster-autopilot-replicas {}{separator}\
             cluster-autopilot-balance {}{separator}",
            self.replicas, self.balance
        )
    }
}

impl Setup {
    /// Returns a setup that leaves `options` as they are, and describes no persistence.
    pub(super) fn with_options(options: Options, shards: u16) -> Self {
        Self {
            network_delay: options.faults.delay_max,
            options,
            shards,
            sets_aside: true,
            databases: 1,
            lag: Duration::from_millis(6),
            tick: Duration::from_millis(2),
            ..Self::default()
        }
    }

    /// Draws the speeds of a cluster of `shards` with `copies` nodes each. A single pair of nodes
    /// gets an arbiter, which is its third voter.
    pub(super) fn draw(draw: &mut Draw, (shards, copies): (u16, u32)) -> Self {
        let options = Options {
            nodes: u32::from(shards) * copies,
            node_timeout: NODE_TIMEOUT,
            disk_delay: Duration::from_millis(draw.pick(&[1, 3, 15])),
            conf: "save \"\"\nshutdown-timeout 1\nrepl-compare-interval 1\n".into(),
            ..Options::default()
        };
        let mut setup = Self::with_options(options, shards);
        setup.lag = Duration::from_millis(draw.pick(&[2, 6, 20]));
        setup.network_delay = Duration::from_millis(draw.pick(&[1, 4, 12]));
        // Without voters, a failover needs a majority of three primaries.
        setup.voters = if shards < 3 { 3 } else { 0 };
        if (shards, copies) == (1, 2) {
            setup.add_arbiter();
        }
        setup
    }

    /// Adds an arbiter. Each shard must have two nodes.
    pub(super) fn add_arbiter(&mut self) {
        let host = HostId(self.shards.into());
        (self.arbiter, self.spares) = (Some(host), 1);
        self.options.nodes += 1;
        self.own_conf.push((host, "cluster-arbiter yes\n".into()));
    }

    /// Sets an option on all nodes.
    pub(super) fn set(&mut self, name: &str, value: impl Display) {
        let _ = writeln!(self.options.conf, "{name} {value}");
    }

    /// Draws the options that no check depends on.
    pub(super) fn draw_options(&mut self, draw: &mut Draw) {
        // A stream of their own saves the input of a fuzzer for other choices.
        let mut draw = Draw::new(draw.below(u32::MAX).into());
        for (name, values) in OPTIONS {
            self.set(name, draw.pick(&Vec::from_iter(values.split(' '))));
        }
    }

    pub(super) fn persist(&mut self, persistence: Persistence) {
        self.persistence = persistence;
        match persistence {
            Persistence::None => {}
            Persistence::Snapshots(points) => self.set("save", points),
            Persistence::Aof(fsync) => self.set("appendonly yes\nappendfsync", fsync),
        }
    }

    pub(super) fn synchronize(&mut self, mode: SyncMode, min_replicas: u32) {
        (self.mode, self.min_sync_replicas) = (mode, min_replicas);
        self.set("sync-replication", mode.as_str());
        self.set("min-sync-replicas", min_replicas);
        if mode.is_on() {
            self.voters = 3;
        }
    }

    pub(super) fn manage(&mut self, management: Management) {
        self.management = Some(management);

        self.options.conf += &format!(
            "{MANAGED}cluster-seeds {SEED_NAME}\ncluster-founders node-0 node-1 node-2\n{}\
             cluster-autopilot-grace {}\nhz 2\nrepl-backlog-size 16kb\nrepl-ping-replica-period 1\n",
            management.policy.options('\n'),
            management.grace.as_secs(),
        );
    }

    pub(super) const fn is_synchronous(&self) -> bool {
        self.mode.is_on()
    }

    pub(super) const fn has_aof(&self) -> bool {
        matches!(self.persistence, Persistence::Aof(_))
    }

    /// Returns the time within which a write reaches a working disk, if the nodes have an AOF.
    pub(super) fn sync_delay(&self) -> Option<Duration> {
        match self.persistence {
            Persistence::Aof("always") => Some(Duration::from_millis(100)),
            Persistence::Aof("everysec") => Some(Duration::from_millis(2100)),
            _ => None,
        }
    }

    /// Returns the time after which a write has settled, and a node has noted that in its AOF.
    pub(super) fn settling_time(&self) -> Duration {
        self.node_timeout() * 4 + Duration::from_secs(3)
    }

    pub(super) fn has_unsharded(&self) -> bool {
        !self.unsharded.is_empty()
    }

    /// Returns whether a database is unsharded throughout the run.
    pub(super) fn stays_unsharded(&self, db: usize) -> bool {
        self.unsharded.contains(db)
            && !self.convertible.contains(db)
            && !(self.converts_empty && db == 3)
    }

    /// Returns the number of the databases that clients use.
    pub(super) fn database_count(&self) -> u32 {
        let used = if self.has_unsharded() {
            4
        } else {
            self.databases
        };
        used + u32::from(self.scratch_db.is_some())
    }

    pub(super) const fn snapshot_command(&self) -> &'static str {
        match self.persistence {
            Persistence::Aof(_) => "BGREWRITEAOF",
            _ => "BGSAVE",
        }
    }

    pub(super) const fn node_timeout(&self) -> Duration {
        self.options.node_timeout
    }
}
