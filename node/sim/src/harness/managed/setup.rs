//! The cluster and the configuration of a run.

use core::time::Duration;

use crate::draw::Draw;
use crate::node::config::MANAGED;
use crate::world::Options;

/// The DNS name of all machines. Machine `n` also has the name `node-n`.
pub(super) const SEED_NAME: &str = "nodes";

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Persistence {
    None,
    AofEverysec,
    AofAlways,
}

/// The autopilot's target.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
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

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    /// The initial number of nodes.
    pub(super) nodes: u32,
    /// The number of availability zones, or 0 if the nodes have none.
    pub(super) zones: u32,
    pub(super) has_hostnames: bool,
    pub(super) policy: Policy,
    /// The number of shards, if the operator never changes it. Most runs have one, because adding
    /// or removing a shard takes dozens of goals, and more time than everything else.
    pub(super) fixed_shards: Option<usize>,
    /// `None` unless replication is synchronous.
    pub(super) min_sync_replicas: Option<usize>,
    pub(super) persistence: Persistence,
    pub(super) node_timeout: Duration,
    pub(super) grace: Duration,
    pub(super) founding_faults: u32,
    /// Whether the run has only planned changes, which must not lose an acknowledged write.
    pub(super) is_gentle: bool,
}

impl Setup {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        let min_sync_replicas = draw.pick(&[None, None, None, Some(0), Some(1)]);
        let nodes = 3 + draw.below(4);
        let shards = if nodes == 6 || nodes > 3 && min_sync_replicas != Some(1) {
            2
        } else {
            1
        };
        let fixed_shards = (!draw.one_in(5)).then_some(shards);
        let mut policy = Policy::draw(draw, fixed_shards);
        if fixed_shards == Some(2) && nodes < 6 {
            policy.replicas = 1;
        }
        Self {
            nodes,
            fixed_shards,
            zones: draw.pick(&[0, 3, 3]),
            has_hostnames: draw.one_in(2),
            policy,
            min_sync_replicas,
            persistence: draw.pick(&[
                Persistence::None,
                Persistence::AofEverysec,
                Persistence::AofAlways,
            ]),
            node_timeout: Duration::from_millis(draw.pick(&[500, 1000])),
            grace: Duration::from_secs(draw.pick(&[2, 3])),
            founding_faults: draw.pick(&[0, 0, 1, 3]),
            is_gentle: min_sync_replicas.is_none() && draw.one_in(5),
        }
    }

    /// Returns the options of a world that has no machines yet.
    pub(super) fn options(&self, draw: &mut Draw) -> Options {
        let mut conf = self.conf();
        let coverage = draw.pick(&["yes", "no"]);
        conf += &format!("cluster-require-full-coverage {coverage}\n");
        let delay = draw.pick(&[1, 5, 20]);
        Options {
            nodes: 0,
            node_timeout: self.node_timeout,
            faults: draw.network_faults(delay, 1),
            disk_delay: Duration::from_millis(draw.pick(&[1, 3, 15])),
            conf,
            ..Options::default()
        }
    }

    pub(super) fn conf(&self) -> String {
        let persistence = match self.persistence {
            Persistence::None => "",
            Persistence::AofEverysec => "appendonly yes\nappendfsync everysec\n",
            Persistence::AofAlways => "appendonly yes\nappendfsync always\n",
        };
        let sync = self.min_sync_replicas.map_or(String::new(), |count| {
            let lease = if self.has_hostnames { 250 } else { 0 };
            format!(
                "sync-replication yes\nmin-sync-replicas {count}\nsync-replica-timeout 300\n\
                 sync-read-lease {lease}\n"
            )
        });
        // With a validity factor, a long partition would leave a shard to the operator.
        format!(
            "{MANAGED}cluster-seeds {SEED_NAME}\ncluster-founders node-0 node-1 node-2\n{}\
             cluster-autopilot-grace {}\nsave \"\"\n{persistence}{sync}hz 2\n\
             repl-backlog-size 16kb\nrepl-ping-replica-period 1\ncluster-replica-validity-factor 0\n\
             cluster-allow-reads-when-down no\n",
            self.policy.options('\n'),
            self.grace.as_secs(),
        )
    }
}
