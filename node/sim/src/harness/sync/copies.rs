//! Tracks the copies of the data whose proof the faults may have destroyed.
//!
//! A shard may stay down only if that has happened to every member of its sync set.

use std::collections::BTreeSet;

use shoal_simnet::HostId;
use shoal_slots::{Incarnation, NodeId, SlotSet};

use super::Run;

pub(super) const INCARNATION_FILE: &str = "nodes.conf.incarnation";

/// The run's knowledge of one machine.
#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    id: Option<NodeId>,
    /// The incarnation at the last observation.
    incarnation: Option<Incarnation>,
    /// The incarnations that were observed. A node does not answer while it waits for an fsync, so
    /// the run can miss a short-lived one.
    observed: BTreeSet<Incarnation>,
    /// The incarnations that a fault has allowed the node to give up.
    forfeited: BTreeSet<Incarnation>,
    /// The incarnations that have started a full resync, and were not seen to finish it.
    resyncing: BTreeSet<Incarnation>,
    full_resyncs: u64,
}

impl Machine {
    fn must_hold(&self, incarnation: &Incarnation) -> bool {
        self.observed.contains(incarnation)
            && !self.forfeited.contains(incarnation)
            && !self.resyncing.contains(incarnation)
    }
}

impl Run {
    pub(super) fn observe_machines(&mut self) {
        for (host, machine) in (0..).map(HostId).zip(&mut self.machines) {
            machine.id = self.world.id_of(host).or(machine.id);
            let resyncs = self.world.full_resyncs(host);
            if core::mem::replace(&mut machine.full_resyncs, resyncs) != resyncs {
                machine.resyncing.extend(machine.incarnation);
            }
            let names = ["sync_incarnation", "master_link_status"];
            let [Some(incarnation), link] = self.world.peek_replication_info(host, names) else {
                continue;
            };
            machine.incarnation = Incarnation::parse(incarnation.as_bytes());
            machine.observed.extend(machine.incarnation);
            if link.is_some_and(|it| it == "up") {
                machine
                    .resyncing
                    .retain(|it| Some(*it) != machine.incarnation);
            }
        }
    }

    /// Returns whether the incarnation file of `host` claims that the data files are complete.
    pub(super) fn has_claim(&self, host: HostId) -> bool {
        let file = self.world.file(host, INCARNATION_FILE);
        file.is_some_and(|bytes| bytes.ends_with(b"\n"))
    }

    /// Allows `host` to lose its current incarnation.
    pub(super) fn forfeit(&mut self, host: HostId) {
        let machine = &mut self.machines[host.0 as usize];
        machine.forfeited.extend(machine.incarnation);
    }

    /// Decides whether a fault may destroy the proof of `host`. It rarely may if that is the last one
    /// of a shard, because the run then cannot read the shard's lists back.
    pub(super) fn may_forfeit(&mut self, host: HostId) -> bool {
        let is_last = self.shards().iter().any(|shard| shard.holders == [host]);
        !is_last || self.draw.below(8) == 0
    }

    /// Returns the slots of a shard in which no member has to be electable, and one of its nodes.
    pub(super) fn find_shard_without_proof(&mut self) -> Option<(SlotSet, HostId)> {
        let mut shards = self.shards().into_iter();
        let shard = shards.find(|shard| shard.holders.is_empty())?;
        let survivor = self.shuffled_hosts().into_iter().find(|host| {
            let me = self.world.gossip(*host).map(|gossip| gossip.myself());
            me.is_some_and(|me| me.primary.unwrap_or(me.id) == shard.primary)
        });
        Some((shard.slots, survivor?))
    }

    /// Returns the shards that have a sync set.
    fn shards(&self) -> Vec<Shard> {
        let entries = self
            .world
            .newest_record()
            .into_iter()
            .flat_map(|it| it.shards());
        let shards = entries.filter_map(|(primary, entry)| {
            let members = &entry
                .sync
                .as_ref()
                .filter(|it| !it.members.is_empty())?
                .members;
            let is_holder = |host: &HostId| {
                let machine = &self.machines[host.0 as usize];
                let listed = machine.id.and_then(|id| members.get(&id));
                listed.is_some_and(|it| machine.must_hold(it))
            };
            Some(Shard {
                primary: *primary,
                slots: entry.slots.clone(),
                holders: self.world.hosts().into_iter().filter(is_holder).collect(),
            })
        });
        shards.collect()
    }
}

struct Shard {
    primary: NodeId,
    slots: SlotSet,
    /// The members that must be able to prove that they have the data.
    holders: Vec<HostId>,
}
