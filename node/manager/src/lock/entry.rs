//! The encoding of the register `lock`: the node ID, the serial in hexadecimal, and the holder's
//! description, with spaces between them.

use bytes::Bytes;
use shoal_core::management::{LOCK_REGISTER, NodeFacts};
use shoal_lifecycle::Config;
use shoal_slots::NodeId;

use super::grantor::Grant;

/// A grant, and the description of its holder.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) grant: Grant<NodeId>,
    pub(super) holder: String,
}

impl Entry {
    pub(super) fn new(node: NodeId, serial: u64, holder: &str) -> Self {
        let is_autopilot = holder == Config::AUTOPILOT;
        let grant = Grant {
            node,
            serial,
            is_autopilot,
        };
        let holder = holder.to_owned();
        Self { grant, holder }
    }

    /// Returns the entry in the node's record. A malformed value counts as a free lock.
    pub(super) fn read(facts: &NodeFacts) -> Option<Self> {
        let value = facts.register(LOCK_REGISTER)?.value?;
        let mut fields = str::from_utf8(&value).ok()?.splitn(3, ' ');
        let node = NodeId::parse(fields.next()?.as_bytes()).ok()?;
        let serial = u64::from_str_radix(fields.next()?, 16).ok()?;
        Some(Self::new(node, serial, fields.next()?))
    }

    pub(super) fn encode(&self) -> Bytes {
        let Grant { node, serial, .. } = self.grant;
        format!("{node} {serial:x} {}", self.holder).into()
    }

    /// Returns whether the granting node has failed, or is no member.
    pub(super) fn is_node_gone(&self, facts: &NodeFacts) -> bool {
        let node = facts.view.find(&self.grant.node);
        node.is_none_or(|(_, node)| node.failing || !node.has_address())
    }
}
