//! The three nodes with their data, replication, gossip and failover.

use std::collections::VecDeque;
use std::ops::{Index, IndexMut};
use std::rc::Rc;

use shoal_migration::Message;

use super::Node::{self, Replica, Source, Target};
use super::host::{Dataset, Entry, Health, Host, Value, id, slots};
use super::network::View;

pub(super) const NODES: [Node; 3] = [Source, Target, Replica];
/// `cluster-node-timeout`, in ticks.
pub(super) const NODE_TIMEOUT: u8 = 4;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Cluster {
    pub(super) hosts: [Host; 3],
    /// The view of the primaries that take no part in the migration.
    pub(super) majority: View,
    /// The target's dataset at the last sync of its AOF.
    pub(super) synced: Dataset,
    pub(super) to_replica: VecDeque<Entry>,
    /// The result of the last acknowledged write.
    pub(super) expected: Value,
    /// Whether the target's shard has acknowledged a write.
    is_overwritten: bool,
    pub(super) deleted_too_early: bool,
}

impl Cluster {
    /// Creates a cluster in which the source has the key, and has begun the export.
    pub(super) fn new() -> Self {
        let mut cluster = Self {
            hosts: [Host::new(true), Host::new(true), Host::new(false)],
            majority: View::INITIAL,
            synced: Dataset::default(),
            to_replica: VecDeque::new(),
            expected: None,
            is_overwritten: false,
            deleted_too_early: false,
        };
        let (id, slots) = (id(), Box::new(slots()));
        cluster.write(Source, Some(0));
        cluster.journal(Source, Message::ExportBegin { id, slots });
        cluster
    }

    /// Executes a client's write, which is durable when it is acknowledged.
    pub(super) fn write(&mut self, node: Node, value: Value) {
        self.expected = value;
        self.is_overwritten |= node != Source;
        self.append(node, Entry::Write(value));
        if node == Target {
            self.synced = self[Target].data.clone();
        }
    }

    /// Runs failure detection. A node that rejoins refuses writes until gossip `has_settled`.
    pub(super) fn tick(&mut self, has_settled: bool) {
        for host in &mut self.hosts {
            if host.is_up() && has_settled {
                (host.silence, host.cluster_ok) = (0, true);
            } else if !host.is_up() {
                host.silence += 1;
                host.cluster_ok &= !host.is_running() || host.silence < NODE_TIMEOUT;
            }
        }
    }

    pub(super) fn learn(&mut self, node: Node) {
        let (owned_slot, view) = (self.owns_slot(node), self.majority);
        self[node].view = view;
        if node == Target && view.has_failed_over && view.owner != Target {
            // The target has lost all of its slots, and will replicate the new primary.
            self[Target].is_primary = false;
            self[Target].data = Dataset::default();
            self.synced = Dataset::default();
        }
        let host = &self[node];
        // Without a migration, a primary deletes the keys of a slot as soon as it loses the slot.
        if host.is_primary && owned_slot && !self.owns_slot(node) && !host.data.has_record() {
            self.delete_copy(node);
        }
    }

    pub(super) fn crash(&mut self, node: Node) {
        self[node].health = Health::Crashed;
        self[node].cluster_ok = false;
        if node == Target && !self.has_unreplicated_write() {
            self.to_replica.clear();
        }
    }

    pub(super) fn clean_up(&mut self, node: Node) {
        if self[node].data.is_copy(self.owns_slot(node)) {
            self.delete_copy(node);
        }
        let (id, failure) = (id(), None);
        match node {
            Source => self.journal(node, Message::ExportEnd(id)),
            _ => self.journal(node, Message::Finish { id, failure }),
        }
    }

    fn delete_copy(&mut self, node: Node) {
        let [source, _, replica] = &self.hosts;
        // A promoted replica that does not own the slot is no longer the owner's replica.
        let is_backup = !replica.is_primary || replica.view.owner == Replica;
        if node == Source && is_backup && !self.is_overwritten {
            self.deleted_too_early |= replica.data.value != source.data.value;
        }
        self.append(node, Entry::Copy(None));
    }

    /// Voters reject a candidate with an outdated config epoch, so the replica must be up to date.
    pub(super) fn may_promote(&self) -> bool {
        let [_, target, replica] = &self.hosts;
        !target.is_up()
            && target.silence >= NODE_TIMEOUT
            && replica.is_up()
            && !replica.is_primary
            && replica.view == self.majority
            && !self.has_unreplicated_write()
    }

    pub(super) fn promote(&mut self) {
        let claimant = self.owns_slot(Replica).then_some(Replica);
        self.majority.bump(1, claimant);
        self.majority.has_failed_over = true;
        self.to_replica.clear();
        // Any failed-over primary may accept writes briefly when it resumes. The model omits that.
        self[Target].cluster_ok = false;
        self[Replica].view = self.majority;
        self[Replica].is_primary = true;
        self.clean_up(Replica);
    }

    pub(super) fn recover(&mut self, node: Node) {
        if std::mem::replace(&mut self[node].health, Health::Up) == Health::Crashed {
            self.clean_up(node);
            if node == Target && !self[Replica].is_primary {
                self.to_replica = [Entry::Snapshot(self[Target].data.clone())].into();
            }
        }
    }

    pub(super) fn journal(&mut self, node: Node, message: Message) {
        self.append(node, Entry::Journal(Rc::new(message)));
    }

    /// Applies `entry` on a primary, and propagates it.
    pub(super) fn append(&mut self, node: Node, entry: Entry) {
        self[node].data.apply(&entry);
        if node == Target && !self[Replica].is_primary {
            self.to_replica.push_back(entry);
        }
    }

    /// Returns `true` if the shard of `node` owns the slot, according to `node`.
    pub(super) fn owns_slot(&self, node: Node) -> bool {
        let view = self[node].view;
        view.owner == node || (node == Replica && view.owner == Target && !view.has_failed_over)
    }

    /// Asynchronous replication can lose a client's write even without a migration. The model
    /// excludes that loss: such a write stays in the stream, and delays the promotion.
    fn has_unreplicated_write(&self) -> bool {
        let is_write = |entry: &Entry| matches!(entry, Entry::Write(_) | Entry::Snapshot(_));
        self.is_overwritten && self.to_replica.iter().any(is_write)
    }
}

impl Index<Node> for Cluster {
    type Output = Host;

    fn index(&self, node: Node) -> &Host {
        &self.hosts[node as usize]
    }
}

impl IndexMut<Node> for Cluster {
    fn index_mut(&mut self, node: Node) -> &mut Host {
        &mut self.hosts[node as usize]
    }
}
