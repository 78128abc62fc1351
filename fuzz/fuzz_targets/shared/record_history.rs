//! The safety rules of the cluster record, and the history against which they are checked.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_record::{Agreement, Epoch, Key, NodeId, Phase, Record, RecordId, Slot};

/// Every version that any node has treated as committed. The history survives restarts.
#[derive(Clone, Default)]
pub struct RecordHistory {
    versions: BTreeMap<RecordId, BTreeMap<u64, Arc<Record>>>,
    disabled: BTreeSet<RecordId>,
    owners: BTreeMap<(RecordId, Slot, Epoch), NodeId>,
    /// The primary of each primary epoch.
    primaries: BTreeMap<(RecordId, Epoch), NodeId>,
    /// The nodes that have lost or abandoned their state, and with it their promises.
    pub forgetful: BTreeSet<NodeId>,
}

impl RecordHistory {
    /// Returns the last version of the record with the greatest ID.
    pub fn latest(&self) -> Option<&Record> {
        Some(self.versions.values().next_back()?.values().next_back()?)
    }

    /// Checks that `record` belongs to one sequence with all other committed versions, and that
    /// each epoch has one primary.
    pub fn note_committed(&mut self, record: &Arc<Record>) {
        let (id, version) = (record.id(), record.stamp().version);
        let versions = self.versions.entry(id).or_default();
        if let Some(first) = versions.get(&version) {
            assert!(first == record, "version {version} is committed twice");
            return;
        }
        if let Some((_, earlier)) = versions.range(..version).next_back() {
            check_succession(earlier, record);
        }
        if let Some((_, later)) = versions.range(version..).next() {
            check_succession(record, later);
        }
        versions.insert(version, Arc::clone(record));

        for (primary, shard) in record.shards() {
            for slot in &shard.slots {
                let first = self.owners.entry((id, slot, shard.epoch));
                let first = first.or_insert(*primary);
                assert_eq!(first, primary, "slot {slot} has two primaries in one epoch");
            }
            if let Some(sync) = &shard.sync {
                let first = self.primaries.entry((id, sync.epoch)).or_insert(*primary);
                assert_eq!(first, primary, "a primary epoch has two primaries");
                assert!(
                    sync.members.is_empty() || sync.members.contains_key(primary),
                    "the primary {primary} is outside its sync set"
                );
            }
        }
    }

    /// Checks the running members against the history. Call this after every input.
    pub fn check_members(&mut self, members: &[(NodeId, &Agreement)]) {
        for (_, agreement) in members {
            let status = agreement.status();
            if !status.is_active && !agreement.is_abandoned() {
                self.disabled.extend(status.position.map(|it| it.id));
            }
        }
        for (node, agreement) in members {
            if self.forgetful.is_empty() {
                self.check_binding(node, agreement);
            }
            if !self.forgetful.contains(node) {
                self.check_decision(node, agreement);
            }
        }
    }

    /// Checks that no member is free to take slots on its own while a record is enabled.
    fn check_binding(&self, node: &NodeId, agreement: &Agreement) {
        let bound_to = agreement.record().filter(|_| agreement.is_bound());
        let latest = self
            .versions
            .values()
            .flat_map(|it| it.values().next_back());
        for record in latest.filter(|it| it.phase() == Phase::Enabled) {
            assert!(
                self.disabled.contains(&record.id())
                    || bound_to.is_some_and(|it| it.id() == record.id()),
                "a record is enabled, but {node} is not bound to it"
            );
        }
    }

    /// Checks that a node without an undecided proposal receives no slots, because such a node
    /// deletes the keys that it has imported. Every node proposes its own gains only.
    fn check_decision(&self, node: &NodeId, agreement: &Agreement) {
        let (Some(known), None) = (agreement.record(), agreement.undecided()) else {
            return;
        };
        let versions = self.versions.get(&known.id());
        let entry = versions.and_then(|it| it.values().next_back()?.shards().get(node));
        assert!(
            entry.is_none_or(|entry| entry.epoch <= known.epoch()),
            "a proposal of {node} applies after the node has seen it decided"
        );
    }
}

/// Checks that `later` contains every part of `earlier` that has not changed since.
fn check_succession(earlier: &Record, later: &Record) {
    let version = earlier.stamp().version;
    let has_changed = |key| earlier.is_active() && later.version_of(key) > version;
    let settings = |it: &Record| (it.voters().clone(), it.phase(), it.sync_options());
    let mut primaries = earlier.shards().keys().chain(later.shards().keys());
    let is_preserved = earlier.stamp() < later.stamp()
        && (settings(earlier) == settings(later) || has_changed(Key::Voters))
        && primaries.all(|primary| {
            earlier.shards().get(primary) == later.shards().get(primary)
                || has_changed(Key::Shard(*primary))
        });
    assert!(is_preserved, "the committed version {version} is lost");
}
