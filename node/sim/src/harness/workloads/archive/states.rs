//! The states that the slots of a cluster have had, read from the memory of its nodes.

use core::ops::RangeInclusive;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use shoal_simnet::HostId;
use shoal_simworld::{
    KeyReader, Keys, SimError, World, difference, first_difference, keys_by_slot,
};
use shoal_slots::{ClusterState, ClusterView, DatabaseSet, Slot, UnixMillis};

use crate::archive::ArchiveProcess;

#[derive(Default)]
pub(super) struct States {
    samples: Vec<Sample>,
    readers: BTreeMap<HostId, KeyReader>,
    /// The slots in which any node has had a key.
    slots: BTreeSet<Slot>,
    /// The databases and names of those keys.
    names: BTreeSet<(usize, Vec<u8>)>,
}

/// The data of one node at one moment.
struct Sample {
    time: UnixMillis,
    host: HostId,
    view: Arc<ClusterView>,
    /// The replication offset and the number of keys.
    version: (u64, usize),
    keys: Rc<BTreeMap<Slot, Keys>>,
}

impl States {
    /// Samples a node that the archiver is querying.
    ///
    /// Returns `false` if `reply` has an offset that no sample has. The node has then executed the
    /// query between two samples, in a state that the check would not recognize.
    pub(super) fn observe(&mut self, world: &World, host: HostId, reply: &[u8]) -> bool {
        let text = str::from_utf8(reply).unwrap_or_default();
        if !reply.is_empty() && !text.contains("role:master") && !text.contains("cluster_state:") {
            return true;
        }
        if let Some(data) = world
            .data(host)
            .filter(|it| it.view().my_primary().is_none())
        {
            let (time, view) = (ArchiveProcess::time(world), data.view().clone());
            let version = (
                data.replication_status().offset.0,
                data.keyspace().total_keys(),
            );
            let last = self.samples.iter().rfind(|it| it.host == host);
            // The offset stands still until the first replica connects.
            let is_same = |it: &&Sample| {
                it.version == version && version.0 > 0 && Arc::ptr_eq(&it.view, &view)
            };
            let keys = if data.is_within_operation() {
                // The offset does not cover the writes of a suspended script yet.
                last.filter(|it| it.version.0 == version.0)
                    .map(|it| it.keys.clone())
            } else if let Some(last) = last.filter(is_same) {
                Some(last.keys.clone())
            } else {
                let reader = self.readers.entry(host).or_default();
                let keys = reader.keys_by_slot(data.keyspace(), self.slots.iter().copied());
                self.add_names(&keys);
                Some(Rc::new(keys))
            };
            self.samples.extend(keys.map(|keys| Sample {
                time,
                host,
                view,
                version,
                keys,
            }));
        }

        let field = text
            .split_once("role:master")
            .and_then(|it| it.1.split_once("master_repl_offset:"));
        let offset = field.and_then(|it| it.1.lines().next()?.parse::<u64>().ok());
        offset.is_none_or(|offset| {
            self.samples
                .iter()
                .rev()
                .any(|it| it.host == host && it.version.0 == offset)
        })
    }

    fn add_names(&mut self, all: &BTreeMap<Slot, Keys>) {
        self.slots.extend(all.keys());
        for name in all.values().flat_map(Keys::keys) {
            if !self.names.contains(name) {
                self.names.insert(name.clone());
            }
        }
    }

    /// Checks that each slot of the source has, in `target`, a state that it had during `period`.
    /// Considers only the keys that `is_wanted` accepts, and returns their number.
    pub(super) fn check(
        &mut self,
        target: &World,
        period: RangeInclusive<UnixMillis>,
        is_wanted: fn(&[u8]) -> bool,
    ) -> Result<u64, SimError> {
        let mut found = Keys::new();
        for host in target
            .hosts()
            .into_iter()
            .filter(|it| target.owns_slots(*it))
        {
            let slots = target
                .data(host)
                .map(|it| keys_by_slot(it.keyspace()))
                .unwrap_or_default();
            self.add_names(&slots);
            let owned = slots
                .into_iter()
                .filter(|it| target.owner_of_slot(it.0) == Some(host));
            found.extend(
                owned
                    .flat_map(|it| it.1)
                    .filter(|it| !it.0.1.starts_with(b"shoal:standby:")),
            );
        }
        let samples = Vec::from_iter(self.samples.iter().filter(|it| period.contains(&it.time)));
        let serving = samples
            .iter()
            .filter(|it| it.view.state() == ClusterState::Ok);
        let serving = BTreeSet::from_iter(serving.map(|it| it.host));
        // The keys of a slot have one state only as far as no conversion separates them.
        let mut layouts: Vec<DatabaseSet> = Vec::new();
        for sample in &samples {
            let unsharded = sample.view.databases().unsharded;
            if !layouts.contains(&unsharded) {
                layouts.push(unsharded);
            }
        }
        let slots_of = |(db, key): &(usize, Vec<u8>)| {
            Vec::from_iter(layouts.iter().map(|it| it.slot_of_key(*db, key)))
        };
        let mut groups =
            BTreeMap::from_iter(self.names.iter().map(|it| (slots_of(it), Keys::new())));
        for (name, stored) in &found {
            groups
                .entry(slots_of(name))
                .or_default()
                .insert(name.clone(), stored.clone());
        }
        for (slots, actual) in groups {
            let slot_in = |sample: &Sample| {
                let unsharded = sample.view.databases().unsharded;
                slots[layouts.iter().position(|it| *it == unsharded).unwrap_or(0)]
            };
            let keys_of = |sample: &Sample| {
                let all = sample.keys.get(&slot_in(sample)).into_iter().flatten();
                let own = all.filter(|(name, _)| is_wanted(&name.1) && slots_of(name) == slots);
                Keys::from_iter(own.map(|(name, stored)| (name.clone(), stored.clone())))
            };
            let mut closest = None;
            let mut owners = samples
                .iter()
                .rev()
                .filter(|it| it.view.is_mine(slot_in(it)) && serving.contains(&it.host));
            let is_known = owners.any(|owner| {
                let (slot, own) = (slot_in(owner), keys_of(owner));
                let distance = actual
                    .iter()
                    .filter(|it| own.get(it.0) != Some(it.1))
                    .count()
                    + own.len().abs_diff(actual.len());
                if closest.as_ref().is_none_or(|(known, _)| distance < *known) {
                    closest = difference(&actual, &own).map(|it| (distance, it));
                }
                // A slot that moves key by key also has the keys that its target has by then.
                let mut importers = samples
                    .iter()
                    .filter(|it| it.host != owner.host && it.time >= owner.time);
                match owner.view.migrating(slot) {
                    Some(to) => importers.any(|it| {
                        (it.view.me().id == to.id || it.view.importing(slot).is_some())
                            && Keys::from_iter(keys_of(it).into_iter().chain(own.clone())) == actual
                    }),
                    None => first_difference(&own, &actual, owner.time).is_none(),
                }
            });
            ensure!(
                is_known,
                "slot {slots:?} is restored to no state of {period:?}. The closest differs: {closest:?}"
            );
        }
        Ok(found.len() as u64)
    }
}
