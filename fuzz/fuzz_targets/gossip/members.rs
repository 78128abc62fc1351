//! The identities and initial state of the nodes in the targets that run several nodes.
//!
//! Nodes 0 to 2 are primaries with four slots each. Any further node is a replica of node 0.

use std::time::Duration;

use shoal_gossip::Config;
use shoal_gossip::nodes_conf::{NodeLine, NodesConf};
use shoal_gossip::wire::{IpText, NodeFlags};
use shoal_slots::{Epoch, Instant, NodeId, Now, ShardId, Slot};

pub const PRIMARIES: usize = 3;
pub const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The period of a node's cron tick, and the step by which the virtual clock advances.
pub const TICK: Duration = Duration::from_millis(100);
/// The bus port of node 0. The other nodes have the following ports.
pub const BUS_PORT: u16 = 17000;

/// Returns the clock reading at `instant`.
pub fn clock(instant: Instant) -> Now {
    Now {
        instant,
        unix_micros: 1_700_000_000_000_000 + instant.as_micros(),
    }
}

/// Returns a node's ID. IDs sort in the same order as node numbers.
pub fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'a' + node as u8; 40]).unwrap()
}

pub fn ip(node: usize) -> String {
    format!("10.0.0.{}", node + 1)
}

pub fn config(node: usize) -> Config {
    let mut config = Config::new(7000 + node as u16, BUS_PORT + node as u16);
    config.node_timeout = NODE_TIMEOUT;
    config.require_full_coverage = false;
    config.announce.ip = Some(ip(node));
    config
}

/// Returns the initial nodes.conf of `node` in a cluster of `size` nodes.
pub fn nodes_conf(node: usize, size: usize) -> NodesConf {
    let line = |listed: usize| {
        let primary = if listed < PRIMARIES { listed } else { 0 };
        let announce = config(listed).announce;
        let mut line = NodeLine::new(id(listed));
        line.ip = IpText::new(&ip(listed)).unwrap();
        (line.port, line.cport) = (announce.port, announce.bus_port);
        line.aux.shard_id = ShardId::parse(id(primary).as_bytes()).ok();
        line.config_epoch = Epoch(primary as u64 + 1);
        if listed == primary {
            let first = 4 * primary as u16;
            line.flags = NodeFlags::PRIMARY;
            line.slots = (first..first + 4).filter_map(Slot::new).collect();
        } else {
            line.flags = NodeFlags::REPLICA;
            line.primary = Some(id(primary));
        }
        line.flags.set(NodeFlags::MYSELF, listed == node);
        line
    };
    NodesConf {
        nodes: (0..size).map(line).collect(),
        current_epoch: Epoch(PRIMARIES as u64),
        ..NodesConf::default()
    }
}
