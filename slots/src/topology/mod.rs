//! Parsers that convert a CLUSTER SLOTS, CLUSTER SHARDS or CLUSTER NODES reply into a common
//! [`Topology`] of shards, slots and nodes. A server builds the first two replies with
//! [`slots_reply`] and [`shards_reply`].
//!
//! The parsers accept replies from Redis 3 to 8 and Valkey, skip unknown fields, and return
//! [`TopologyError`] for anything else. Memory use is proportional to the size of the reply.

mod nodes;
mod reply;
mod shards;
mod slots;
mod write;

use alloc::string::String;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

pub use nodes::parse_nodes;
pub use shards::parse_shards;
pub use slots::parse_slots;
pub use write::{ReplyOptions, shards_reply, slots_reply};

use crate::address::{Address, Host};
use crate::ids::NodeId;
use crate::node::Role;
use crate::slot::Slot;

/// An error from parsing a topology reply.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TopologyError {
    /// The named part of the reply is missing or has the wrong type.
    #[error("malformed topology reply: {0} is missing or has the wrong type")]
    Shape(&'static str),
    /// A slot number is 16384 or more, or a range ends before it starts.
    #[error("invalid slot range in topology reply")]
    BadSlots,
    /// A port is not a number below 65536.
    #[error("invalid port in topology reply")]
    BadPort,
    /// A node ID does not consist of 40 digits and lowercase letters.
    #[error("invalid node ID in topology reply")]
    BadId,
    /// A line of CLUSTER NODES is malformed.
    #[error("line {line} of CLUSTER NODES is malformed")]
    BadLine {
        /// The 1-based line number.
        line: usize,
    },
}

/// The reported health of a node.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Health {
    /// No problem is reported.
    #[default]
    Online,
    /// The replying node cannot reach the node (`fail?`, or PFAIL).
    Suspected,
    /// The cluster has marked the node as failed (`fail`).
    Failed,
    /// The node has not loaded its data yet (`loading`).
    Loading,
}

/// A node as described in a topology reply.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct TopologyNode {
    /// The node ID, which servers before Redis 4 omit.
    pub id: Option<NodeId>,
    /// The host that clients should use.
    pub host: Host,
    /// The port for plaintext connections, or the only port if the reply format has just one.
    pub port: Option<u16>,
    /// The port for TLS connections, if the reply lists it separately.
    pub tls_port: Option<u16>,
    /// The IP address, if the reply includes it in addition to the host.
    pub ip: Option<String>,
    /// The announced host name.
    pub hostname: Option<String>,
    /// The role of the node in its shard.
    pub role: Role,
    /// The reported health.
    pub health: Health,
}

impl TopologyNode {
    /// Returns the address to connect to. `connected_host` is the host of the connection that
    /// returned the reply. Falls back to the IP address if the preferred host is unknown.
    #[must_use]
    pub fn address(&self, connected_host: &str, tls: bool) -> Option<Address> {
        let host = self.host.resolve(connected_host).or(self.ip.as_deref())?;
        let port = if tls {
            self.tls_port.or(self.port)
        } else {
            self.port.or(self.tls_port)
        };
        port.filter(|&port| port != 0)
            .map(|port| Address::new(host, port))
    }
}

/// A primary with its slots and replicas.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Shard {
    /// The slot ranges, in reply order.
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "crate::features::serialize::ranges")
    )]
    pub slots: Vec<RangeInclusive<Slot>>,
    /// The primary, if the reply lists one.
    pub primary: Option<TopologyNode>,
    /// The replicas.
    pub replicas: Vec<TopologyNode>,
}

impl Shard {
    fn add(&mut self, node: TopologyNode) {
        match (node.role, &self.primary) {
            (Role::Primary, None) => self.primary = Some(node),
            // During a failover, a shard can list both its old and its new primary. If the primary
            // that was added earlier has failed, replace it with `node`.
            (Role::Primary, Some(earlier)) if earlier.health == Health::Failed => {
                self.primary = Some(node)
            }
            (Role::Primary, Some(_)) => {}
            (Role::Replica, _) => self.replicas.push(node),
        }
    }
}

/// The shards of a cluster.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Topology {
    /// The shards, in reply order.
    pub shards: Vec<Shard>,
}

fn range(start: i64, end: i64) -> Result<RangeInclusive<Slot>, TopologyError> {
    let slot = |number: i64| {
        u16::try_from(number)
            .ok()
            .and_then(Slot::new)
            .ok_or(TopologyError::BadSlots)
    };
    let (start, end) = (slot(start)?, slot(end)?);
    if start <= end {
        Ok(start..=end)
    } else {
        Err(TopologyError::BadSlots)
    }
}

fn port(number: i64) -> Result<u16, TopologyError> {
    u16::try_from(number).map_err(|_| TopologyError::BadPort)
}
