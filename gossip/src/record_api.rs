//! The calls with which a driver runs the cluster record of voter mode over the cluster bus. This
//! crate treats the record's messages, status and state as opaque bytes.

use alloc::vec::Vec;

use bytes::Bytes;
use shoal_slots::{DatabaseLayout, NodeId, Now, Slot, SlotSet};

use crate::authority::Authority;
use crate::cluster::Cluster;
use crate::databases_api;
use crate::event::Event;
use crate::failure_detector;
use crate::gossip::Gossip;
use crate::nodes::NodeTable;
use crate::ownership::{self, SlotOwner};
use crate::wire::{Body, Capabilities, Extension, Header, MessageFlags};

/// The bytes that the driver has supplied.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordSupport {
    is_supported: bool,
    /// Whether the record uses synchronous replication, or `None` if the driver does not support it.
    uses_sync_replication: Option<bool>,
    /// Whether the record uses registers, or `None` if the driver does not support them.
    uses_registers: Option<bool>,
    /// Whether the record uses read leases, or `None` if the driver does not support them.
    uses_leases: Option<bool>,
    /// The layout of the databases, if the record has one.
    pub(crate) databases: Option<DatabaseLayout>,
    /// The status to include in heartbeats.
    status: Option<Bytes>,
    /// The state to store in nodes.conf.
    state: Option<Bytes>,
}

impl RecordSupport {
    /// Returns the capabilities to announce.
    pub(crate) fn supported(&self) -> Capabilities {
        let mut supported = Capabilities::empty();
        supported.set(Capabilities::VOTERS, self.is_supported);
        let supports_sync = self.uses_sync_replication.is_some();
        supported.set(Capabilities::SYNC_REPLICATION, supports_sync);
        supported.set(Capabilities::REGISTERS, self.uses_registers.is_some());
        supported
    }

    pub(crate) const fn supports_leases(&self) -> bool {
        self.uses_leases.is_some()
    }

    /// Returns whether the sender of `header` can join a cluster with this record.
    pub(crate) fn admits(&self, header: &Header) -> bool {
        let mut required = Capabilities::VOTERS;
        let uses_sync = self.uses_sync_replication == Some(true);
        required.set(Capabilities::SYNC_REPLICATION, uses_sync);
        required.set(Capabilities::REGISTERS, self.uses_registers == Some(true));
        header.abilities.contains(required)
            && (self.uses_leases != Some(true) || header.mflags.contains(MessageFlags::READ_LEASES))
    }

    pub(crate) fn state(&self) -> Option<&[u8]> {
        self.state.as_deref()
    }
}

impl Gossip {
    /// Announces that this node supports voter mode. `state` is the result of
    /// [`parse_record_state`](crate::nodes_conf::parse_record_state).
    ///
    /// The driver must then handle [`Event::RecordMessage`] and [`Event::RecordStatus`], and save
    /// nodes.conf as text, because [`NodesConf`](crate::nodes_conf::NodesConf) lacks the state.
    pub fn support_record(&mut self, state: Option<Bytes>) {
        if state.is_some() {
            self.cluster.health.recognition.require_confirmation();
        }
        self.cluster.record.is_supported = true;
        self.cluster.record.state = state;
    }

    /// Announces that this node supports synchronous replication. While `is_used`, a node without
    /// that support cannot join the cluster.
    pub const fn support_sync_replication(&mut self, is_used: bool) {
        self.cluster.record.uses_sync_replication = Some(is_used);
    }

    /// Announces that this node supports registers in the record. While `is_used`, a node without
    /// that support cannot join the cluster.
    pub const fn support_registers(&mut self, is_used: bool) {
        self.cluster.record.uses_registers = Some(is_used);
    }

    /// Announces that this node supports read leases in the record. While `is_used`, a node without
    /// that support cannot join the cluster.
    pub const fn support_read_leases(&mut self, is_used: bool) {
        self.cluster.record.uses_leases = Some(is_used);
    }

    /// Replaces the record's state in nodes.conf, which is synced before any later packet is sent.
    pub fn set_record_state(&mut self, state: Option<Bytes>) {
        self.cluster.record.state = state;
        self.cluster.cx.out.save_durably();
        self.end();
    }

    /// Sets the status that heartbeats carry to the nodes that support voter mode.
    pub fn set_record_status(&mut self, status: Option<Bytes>) {
        self.cluster.record.status = status;
    }

    /// Sends a message about the record to a node, if it is connected and supports voter mode.
    pub fn send_record_message(&mut self, to: &NodeId, message: Bytes) {
        let peer = self.cluster.nodes.get(to);
        if peer.is_some_and(|peer| peer.supports_voters) {
            let body = Body::Record(message);
            self.sender.send_to(&mut self.cluster, to, body);
            self.end();
        }
    }

    /// Sets what determines the slot owners and the voters. Unknown voters are added to the node
    /// table.
    ///
    /// Unless the authority is [`Authority::Gossip`], the driver must not call the methods that
    /// assign slots or epochs, nor remove an owner or a voter.
    pub fn set_authority(&mut self, now: Now, authority: Authority) {
        if self.cluster.slots.authority == authority {
            return;
        }
        self.begin(now);
        for voter in authority.voters().unwrap_or_default() {
            ownership::ensure_known(&mut self.cluster, voter);
        }
        self.cluster.slots.authority = authority;
        self.cluster.cx.out.cluster_changed();
        // The ping intervals depend on the voters.
        self.options_dirty = true;
        self.end();
    }

    /// Replaces the slot map and the owners' config epochs with those of a committed record, and
    /// changes this node's role to match. Returns `true` if that promotes this node.
    pub fn apply_owners(&mut self, now: Now, owners: &[SlotOwner<'_>]) -> bool {
        self.begin(now);
        let before = (self.cluster.my_role(), self.cluster.myself().primary);
        let digest = self.cluster.slots_digest();
        ownership::apply(&mut self.cluster, owners);
        // The ping intervals depend on the owners.
        self.options_dirty |= digest != self.cluster.slots_digest();
        let me = self.cluster.myself();
        let is_promoted = me.is_primary() && me.role != before.0;
        if (me.role, me.primary) != before {
            self.cluster.update_state();
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        self.end();
        is_promoted
    }

    /// Reports that the voters have committed a change that `node` has proposed, which shows that it
    /// runs and reaches a majority. Clears its PFAIL or FAIL flag, which only a new failure sets again.
    pub fn confirm(&mut self, now: Now, node: &NodeId) {
        self.begin(now);
        let Cluster {
            cx, nodes, slots, ..
        } = &mut self.cluster;
        if *node != nodes.me().id {
            failure_detector::confirm(nodes, slots, cx, node);
        }
        self.end();
    }

    /// Gives this node's shard the slots in `gained`, after it has left voter mode without learning
    /// of their commit. `owner` is the shard's entry in the committed record.
    ///
    /// The commit counts as a delayed claim with the entry's epoch, so a slot stays with a node that
    /// claims it with a greater epoch.
    pub fn apply_missed_slots(&mut self, now: Now, owner: &SlotOwner<'_>, gained: &SlotSet) {
        self.begin(now);
        let Cluster {
            cx,
            nodes,
            slots,
            epochs,
            ..
        } = &mut self.cluster;
        let primary = nodes.me().shard_primary();
        let may_take = |slot: &Slot| slots.may_take(nodes, *slot, slots.owner(*slot), owner.epoch);
        let taken: SlotSet = gained.iter().filter(may_take).collect();
        if !taken.is_empty() {
            slots.give_all(nodes, &taken, &primary);
            epochs.see(owner.epoch);
            // The entry's epoch must not win back a slot that the shard has lost in another commit.
            if slots.slots_of(&primary).is_subset(owner.slots)
                && let Some(peer) = nodes.get_mut(&primary)
            {
                peer.config_epoch = peer.config_epoch.max(owner.epoch);
            }
            cx.out.save_durably();
            cx.out.cluster_changed();
            self.options_dirty = true;
            self.sender.broadcast_pong(&mut self.cluster, false);
        }
        self.end();
    }
}

/// Stores the capabilities in the header of any packet from a known node.
pub(crate) fn apply_capabilities(nodes: &mut NodeTable, header: &Header) {
    if let Some(peer) = nodes.get_mut_transient(&header.sender) {
        peer.supports_voters = header.abilities.contains(Capabilities::VOTERS);
        peer.supports_sync_replication = header.abilities.contains(Capabilities::SYNC_REPLICATION);
        peer.supports_registers = header.abilities.contains(Capabilities::REGISTERS);
        peer.supports_read_leases = header.mflags.contains(MessageFlags::READ_LEASES);
        peer.arbiter = header.abilities.contains(Capabilities::ARBITER);
        peer.accepts_sentinel = header.abilities.contains(Capabilities::SENTINEL);
    }
}

/// Adds the extensions for a heartbeat to a node that supports voter mode.
pub(crate) fn add_extensions(cluster: &Cluster, extensions: &mut Vec<Extension>) {
    extensions.extend(cluster.record.status.clone().map(Extension::RecordStatus));
    extensions.extend(databases_api::extension(cluster));
    let priority = cluster.cx.config.replica_priority;
    extensions.extend((priority != 0).then_some(Extension::ReplicaPriority(priority)));
}

/// Handles the extensions that [`add_extensions`] has added to a heartbeat, or their absence.
pub(crate) fn apply_extensions(cluster: &mut Cluster, sender: &NodeId, extensions: &[Extension]) {
    let (mut status, mut layout, mut priority) = (None, None, 0);
    for extension in extensions {
        match extension {
            Extension::RecordStatus(bytes) => status = Some(bytes.clone()),
            Extension::DatabaseLayout(text) => layout = Some(&text[..]),
            Extension::ReplicaPriority(value) => priority = *value,
            _ => {}
        }
    }
    // A heartbeat without a status may omit all of these extensions.
    if status.is_some() || layout.is_some() {
        databases_api::apply_extension(cluster, sender, status.is_some(), layout);
    }
    if let Some(peer) = cluster.nodes.get_mut_transient(sender) {
        peer.replica_priority = priority;
    }
    let record = &cluster.record;
    if record.is_supported && (status.is_some() || record.status.is_some()) {
        let from = *sender;
        cluster.cx.out.event(Event::RecordStatus { from, status });
    }
}
