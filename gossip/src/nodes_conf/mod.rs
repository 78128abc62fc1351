//! The format of nodes.conf, which stores the cluster state across restarts, and of
//! `CLUSTER NODES`.
//!
//! The file has one line per node, then one line with the epochs. The format is that of Redis, so a
//! node can switch implementations and keep its file. Parsing is stricter than in Redis: a
//! truncated file, a slot assigned twice or a second `myself` is rejected with its line and column,
//! because a wrong guess could cause a double vote or serve another node's slots.
//!
//! Names in the file need not be UTF-8. Convert between the file's bytes and its text with
//! [`raw_text`](crate::raw_text).

pub(crate) mod checksum;
mod client_fields;
mod error;
mod line;
mod parse;
mod record_var;
mod text;
mod tokens;
mod write;

use alloc::vec::Vec;

use shoal_slots::{Epoch, NodeId, ShardId, Slot, SlotSet, UnixMillis};

use crate::wire::{IpText, Name, NodeFlags};

#[doc(hidden)]
#[allow(deprecated, reason = "old names stay reachable")]
pub use crate::compat::SlotMark;
pub(crate) use client_fields::parse_client_info;
pub use error::{NodesConfError, NodesConfErrorKind};
pub use parse::parse_nodes;
pub use record_var::{RecordVarError, parse_record_state};
pub use text::NodesConfText;
pub use write::{LineForm, NodeLineText};
pub(crate) use write::{Vars, Writer, is_portable_aux_value};

/// The content of a nodes.conf.
///
/// ```
/// use shoal_gossip::nodes_conf::NodesConf;
///
/// let text = "96e23388bba3ffbf5e34c64479003bfc1f900772 :0@0 myself,master - 0 0 0 connected\n\
///             vars currentEpoch 0 lastVoteEpoch 0\n";
/// let conf = NodesConf::parse(text)?;
/// assert_eq!(conf.to_string(), text);
///
/// let cut_off = NodesConf::parse(&text[..100]).unwrap_err();
/// assert_eq!(cut_off.line, 2);
/// # Ok::<(), shoal_gossip::nodes_conf::NodesConfError>(())
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct NodesConf {
    /// The nodes, in the order of the file. Exactly one is `myself`.
    pub nodes: Vec<NodeLine>,
    /// The highest epoch seen.
    pub current_epoch: Epoch,
    /// The epoch in which this node last voted.
    pub last_vote_epoch: Epoch,
    /// Whether this replica has moved to another shard and still holds the old shard's data. This
    /// is a Shoal-specific variable in the `vars` line, written only if set. Redis and Valkey skip
    /// unknown variables.
    pub has_foreign_data: bool,
}

/// One node's line in nodes.conf or `CLUSTER NODES`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct NodeLine {
    /// The node ID.
    pub id: NodeId,
    /// The IP address; empty if unknown.
    pub ip: IpText,
    /// The client port, which is the TLS port in a TLS cluster.
    pub port: u16,
    /// The cluster bus port.
    pub cport: u16,
    /// The announced hostname.
    pub hostname: Option<Name>,
    /// The auxiliary fields of Redis 7.2 and Valkey 8, which `CLUSTER NODES` omits.
    pub aux: AuxFields,
    /// The node's flags.
    pub flags: NodeFlags,
    /// The node's primary, if it is a replica.
    pub primary: Option<NodeId>,
    /// When the pending ping was sent; 0 if there is none.
    pub ping_sent: UnixMillis,
    /// When the last pong was received.
    pub pong_received: UnixMillis,
    /// The config epoch; a replica's line has that of its primary.
    pub config_epoch: Epoch,
    /// Whether there is a link to the node.
    pub connected: bool,
    /// The slots that the node owns.
    pub slots: SlotSet,
    /// The migrating and importing slots in slot order. Only the `myself` line has any.
    pub marks: Vec<OpenSlot>,
}

/// The auxiliary `name=value` fields after the hostname. Fields that are `None` are not written.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct AuxFields {
    /// The IPv6 address that clients use (Valkey 8).
    pub client_ipv6: Option<Name>,
    /// The IPv4 address that clients use (Valkey 8).
    pub client_ipv4: Option<Name>,
    /// The TLS port, in a cluster without `tls-cluster`.
    pub tls_port: Option<u16>,
    /// The plaintext port, in a cluster with `tls-cluster`.
    pub tcp_port: Option<u16>,
    /// The human-readable node name.
    pub nodename: Option<Name>,
    /// The shard ID.
    pub shard_id: Option<ShardId>,
}

/// The migrating or importing state of a slot.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum OpenSlot {
    /// A migrating slot, written as `[slot->-to]`.
    Migrating {
        /// The slot.
        slot: Slot,
        /// The target node.
        to: NodeId,
    },
    /// An importing slot, written as `[slot-<-from]`.
    Importing {
        /// The slot.
        slot: Slot,
        /// The source node.
        from: NodeId,
    },
}

impl NodesConf {
    /// Returns the line that has the `myself` flag.
    #[must_use]
    pub fn myself(&self) -> Option<&NodeLine> {
        self.nodes
            .iter()
            .find(|node| node.flags.contains(NodeFlags::MYSELF))
    }

    /// Returns the line of the node with this ID.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeLine> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Finds the replicas whose shard ID differs from their primary's. Each item is the replica's
    /// node ID and the primary's shard ID.
    ///
    /// Redis 7.2 rejects a file with such a replica as corrupt, although it sometimes writes one.
    pub fn shard_conflicts(&self) -> impl Iterator<Item = (NodeId, ShardId)> {
        self.nodes.iter().filter_map(|replica| {
            let should = self.node(replica.primary?)?.aux.shard_id?;
            (replica.aux.shard_id != Some(should)).then_some((replica.id, should))
        })
    }
}

impl NodeLine {
    /// Creates a line with only the ID set.
    #[must_use]
    pub fn new(id: NodeId) -> Self {
        Self {
            id,
            ip: IpText::EMPTY,
            port: 0,
            cport: 0,
            hostname: None,
            aux: AuxFields::default(),
            flags: NodeFlags::empty(),
            primary: None,
            ping_sent: UnixMillis(0),
            pong_received: UnixMillis(0),
            config_epoch: Epoch(0),
            connected: false,
            slots: SlotSet::new(),
            marks: Vec::new(),
        }
    }
}

impl OpenSlot {
    /// Returns the slot.
    #[must_use]
    pub const fn slot(self) -> Slot {
        match self {
            Self::Migrating { slot, .. } | Self::Importing { slot, .. } => slot,
        }
    }
}
