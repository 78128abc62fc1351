//! The conditions under which a node founds or accepts a record.

use alloc::collections::BTreeMap;

use shoal_gossip::{Gossip, Peer};
use shoal_record::{Agreement, Phase, Record, Shard};
use shoal_slots::{NodeId, Slot};

use super::request::RequestError;

/// Returns the nodes of the cluster, including this one.
pub(super) fn members(gossip: &Gossip) -> impl Iterator<Item = &Peer> {
    gossip.nodes().filter(|peer| !peer.handshake)
}

/// Checks that `peer` can take part in the agreement now.
pub(super) fn check_member(gossip: &Gossip, peer: &Peer) -> Result<(), RequestError> {
    if peer.id == gossip.my_id() {
        Ok(())
    } else if !peer.is_alive() || peer.repl_offset_at.is_none() {
        Err(RequestError::Unreachable(peer.id))
    } else if peer.supports_voters {
        Ok(())
    } else {
        Err(RequestError::MemberLacksSupport(peer.id))
    }
}

/// Checks that every member can decode a record with options of synchronous replication.
pub(super) fn check_sync_support(gossip: &Gossip) -> Result<(), RequestError> {
    let is_supported = |peer: &Peer| peer.supports_sync_replication;
    check_support(gossip, is_supported, RequestError::MemberLacksSyncSupport)
}

/// Checks that every member can decode a record with read leases.
pub(super) fn check_lease_support(gossip: &Gossip) -> Result<(), RequestError> {
    let is_supported = |peer: &Peer| peer.supports_read_leases;
    check_support(gossip, is_supported, RequestError::MemberLacksLeaseSupport)
}

/// Returns `false` if `record` has read leases, and `node` has not announced support for them.
pub(super) fn supports_leases_of(gossip: &Gossip, record: &Record, node: NodeId) -> bool {
    !record.uses_leases()
        || node == gossip.my_id()
        || gossip.node(&node).is_some_and(|it| it.supports_read_leases)
}

/// Checks that every member can decode `record` once it has a register. While it has one,
/// no node without that support can join, so a member that is down does not block writes.
pub(super) fn check_register_support(gossip: &Gossip, record: &Record) -> Result<(), RequestError> {
    if record.register_names().next().is_some() {
        return Ok(());
    }
    let is_supported = |peer: &Peer| peer.supports_registers;
    check_support(
        gossip,
        is_supported,
        RequestError::MemberLacksRegisterSupport,
    )
}

/// Returns `false` if `record` has registers, and `node` has not announced support for them.
pub(super) fn supports_registers_of(gossip: &Gossip, record: &Record, node: NodeId) -> bool {
    !record.uses_registers()
        || node == gossip.my_id()
        || gossip.node(&node).is_some_and(|it| it.supports_registers)
}

fn check_support(
    gossip: &Gossip,
    is_supported: fn(&Peer) -> bool,
    error: fn(NodeId) -> RequestError,
) -> Result<(), RequestError> {
    let mut others = members(gossip).filter(|peer| peer.id != gossip.my_id());
    match others.find(|peer| !is_supported(peer)) {
        Some(peer) if peer.repl_offset_at.is_none() => Err(RequestError::Unreachable(peer.id)),
        Some(peer) => Err(error(peer.id)),
        None => Ok(()),
    }
}

/// Returns a slot that this primary is migrating or importing key by key.
pub(super) fn open_slot(gossip: &Gossip) -> Option<Slot> {
    let (slot, _) = gossip.migrating().chain(gossip.importing()).next()?;
    gossip.myself().is_primary().then_some(slot)
}

/// Builds a record from this node's view, once all members have reported their status.
pub(super) fn first_record(
    gossip: &Gossip,
    agreement: &Agreement,
    voters: &[NodeId],
    nonce: u64,
) -> Result<Record, RequestError> {
    if let Some(slot) = open_slot(gossip) {
        return Err(RequestError::OpenSlot(slot));
    }
    let token = |node: &NodeId| match agreement.status_of(node) {
        Some(status) => Ok((*node, status.token)),
        None => Err(RequestError::Unreachable(*node)),
    };
    let voters: Result<BTreeMap<_, _>, _> = voters.iter().map(token).collect();
    let owners = members(gossip).filter(|peer| gossip.slot_count_of(&peer.id) > 0);
    let shard = |peer: &Peer| Shard::new(peer.shard, peer.config_epoch, gossip.slots_of(&peer.id));
    Ok(Record::new(
        agreement.next_id(nonce),
        members(gossip).map(|peer| peer.id).collect(),
        voters?,
        owners.map(|peer| (peer.id, shard(peer))).collect(),
    )?)
}

/// Returns whether this node binds itself to `record`.
pub(super) fn accepts(gossip: &Gossip, record: &Record) -> bool {
    if record.phase() == Phase::Enabling {
        return matches_view(gossip, record);
    }
    // A lagging member can send a record that was disabled long ago. It would undo later failovers.
    let is_newer =
        |peer: &Peer| peer.config_epoch > record.epoch() && gossip.slot_count_of(&peer.id) > 0;
    if members(gossip).any(is_newer) {
        return false;
    }
    // A shard that has slots of its own would lose its data by joining.
    let me = gossip.myself();
    let primary = me.primary.unwrap_or(me.id);
    let mut shards = record.shards().iter();
    gossip.slot_count_of(&primary) == 0
        || shards.any(|(owner, shard)| *owner == primary || shard.id == me.shard)
}

/// Returns whether `record` has every member, slot owner and epoch that this node knows.
fn matches_view(gossip: &Gossip, record: &Record) -> bool {
    let matches = |(id, shard): (&NodeId, &Shard)| {
        gossip.node(id).is_some_and(|peer| {
            peer.config_epoch <= shard.epoch
                && (peer.shard == shard.id || *id != gossip.my_id())
                && gossip.slots_of(id) == shard.slots
        })
    };
    open_slot(gossip).is_none()
        && members(gossip).all(|peer| record.members().contains(&peer.id))
        && gossip.size() == record.shards().len()
        && record.shards().iter().all(matches)
}
