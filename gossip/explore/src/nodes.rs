//! The modeled cluster and its initial nodes.conf files. It has three primaries, named A, B and C,
//! and two replicas of A, named D and E.

use core::fmt;
use core::time::Duration;

use shoal_gossip::nodes_conf::{NodeLine, NodesConf};
use shoal_gossip::wire::{IpText, NodeFlags};
use shoal_gossip::{Config, Timing};
use shoal_slots::{Epoch, NodeId, ShardId, Slot};

pub(crate) const SIZE: usize = 5;

const PORT: u16 = 7000;
const BUS: u16 = 17000;

/// The name of one of the five modeled nodes.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct NodeName(pub(crate) u8);

/// The primary that has two replicas.
pub const A: NodeName = NodeName(0);
/// The second primary, which has no replicas.
pub const B: NodeName = NodeName(1);
/// The third primary, which has no replicas.
pub const C: NodeName = NodeName(2);
/// The first replica of primary [`A`].
pub const D: NodeName = NodeName(3);
/// The second replica of primary [`A`].
pub const E: NodeName = NodeName(4);

impl NodeName {
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        [A, B, C, D, E].into_iter()
    }

    pub(crate) fn index(self) -> usize {
        usize::from(self.0)
    }

    /// Returns the node ID. IDs sort in the same order as names.
    pub(crate) fn id(self) -> NodeId {
        NodeId::parse(&[b'a' + self.0; 40])
            .unwrap_or_else(|_| unreachable!("40 letters are a valid node ID"))
    }

    pub(crate) fn of(id: &NodeId) -> Option<Self> {
        Self::all().find(|node| node.id() == *id)
    }

    pub(crate) fn of_bus(port: u16) -> Option<Self> {
        Self::all().find(|node| BUS + u16::from(node.0) == port)
    }

    fn initial_primary(self) -> Option<Self> {
        (self > C).then_some(A)
    }

    pub(crate) fn ip(self) -> String {
        format!("10.0.0.{}", self.0 + 1)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", char::from(b'A' + self.0))
    }
}

/// Returns a node configuration whose timeouts never expire. The model checker triggers timeouts
/// explicitly instead.
pub(crate) fn config(node: NodeName) -> Config {
    let mut config = Config::new(PORT + u16::from(node.0), BUS + u16::from(node.0));
    config.node_timeout = Duration::from_secs(3600);
    let mut timing = Timing::default();
    timing.writable_delay = Duration::ZERO;
    timing.rejoin_delay_min = Duration::ZERO;
    timing.rejoin_delay_max = Duration::ZERO;
    config.timing = timing;
    config.announce.ip = Some(node.ip());
    // The roster extension only reduces the number of pings. Disable it, because the model already
    // lets any heartbeat arrive at any time or never.
    config.rosters = false;
    config
}

/// Returns a node's initial nodes.conf, in which each primary has a distinct config epoch.
pub(crate) fn initial_conf(node: NodeName) -> NodesConf {
    let others = NodeName::all().filter(|other| *other != node);
    let nodes = core::iter::once(node).chain(others);
    NodesConf {
        nodes: nodes.map(|listed| line(listed, listed == node)).collect(),
        current_epoch: Epoch(3),
        last_vote_epoch: Epoch(0),
        has_foreign_data: false,
    }
}

fn line(node: NodeName, myself: bool) -> NodeLine {
    let primary = node.initial_primary();
    let head = primary.unwrap_or(node);
    let mut line = NodeLine::new(node.id());
    line.ip = IpText::new(&node.ip()).unwrap_or(IpText::EMPTY);
    line.port = PORT + u16::from(node.0);
    line.cport = BUS + u16::from(node.0);
    line.aux.shard_id = ShardId::parse(head.id().as_bytes()).ok();
    line.flags = match primary {
        None => NodeFlags::PRIMARY,
        Some(_) => NodeFlags::REPLICA,
    };
    line.flags.set(NodeFlags::MYSELF, myself);
    line.primary = primary.map(NodeName::id);
    // Give primary A the highest config epoch. A node that takes a slot from A then cannot keep the
    // slot without obtaining a new epoch.
    line.config_epoch = Epoch(u64::from(3 - head.0));
    if primary.is_none() {
        let third = |slot: &Slot| slot.index() * 3 / 16384 == node.index();
        line.slots = Slot::all().filter(third).collect();
    }
    line
}
