//! What the harness knows about one machine, also while its node is down.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_gossip::Gossip;
use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::{NodeId, Role, ShardId, Slot, SlotSet};

use super::lag::Lag;

#[derive(Clone, Debug, Default)]
pub(super) struct Machine {
    /// The ID of the node when it last ran. `None` once the disk is lost.
    pub(super) id: Option<NodeId>,
    /// All IDs that the machine has had.
    pub(super) ids: BTreeSet<NodeId>,
    /// The shard of the node when it last ran, unless it knew no other node.
    pub(super) shard: Option<ShardId>,
    pub(super) zone: Option<u32>,
    /// Whether the machine has been switched off for good.
    pub(super) is_gone: bool,
    /// Whether the node may have lost its data or its incarnation since it was last seen as a member.
    pub(super) may_lack_proof: bool,
    /// Whether the node was told to exit without saving. It leaves a claim that no file proves.
    pub(super) skips_save: bool,
    pub(super) power_losses: u32,
    /// The last time at which a power loss has cut the node's files at an arbitrary byte.
    pub(super) torn: Duration,
    pub(super) lag: Lag,
    pub(super) started: Duration,
    /// The last time at which the node has stopped, dropped all its keys, or changed its shard.
    pub(super) emptied: Duration,
    /// The last times at which the node was promoted, and at which it became a replica.
    pub(super) promoted: Duration,
    pub(super) demoted: Duration,
    has_keys: bool,
    is_running: bool,
    /// The last time at which the node was suspended or could reach a majority of its voters.
    pub(super) had_majority: Duration,
    /// The last time at which the node was suspended or could not reach such a majority.
    pub(super) lacked_majority: Option<Duration>,
    /// The last time at which the node was down or suspended, or the network was partitioned.
    pub(super) disturbed: Duration,
    /// The time since which the data plane has been suspended, alone or with its process.
    pub(super) frozen: Option<Duration>,
    /// The end of the last fault, which is in the future while that fault lasts.
    pub(super) faulted: Option<Duration>,
    /// The start of the first delay or failure of the disk. It is zero if the machine has lost files.
    pub(super) disk_faulted: Option<Duration>,
    /// The files that a fault has cut short.
    pub(super) truncated: Vec<String>,
    /// Whether the node may be about to lead a synchronous shard without a proven copy.
    pub(super) is_unclean: bool,
    /// The node's count of evicted keys.
    pub(super) evicted: u64,
    /// An earlier copy of the disk, from which the machine is about to restart.
    pub(super) image: Option<DiskImage>,
    owns_slots: bool,
    is_replica: bool,
    full_resyncs: u64,
}

impl Machine {
    /// Returns whether the node has been running without a fault since `time`, or was gone by then.
    pub(super) fn is_undisturbed_since(&self, time: Duration) -> bool {
        self.faulted < Some(time) && (self.is_gone || self.disturbed < time)
    }

    /// Returns whether the node was running and owned slots when it was last observed.
    pub(super) const fn was_serving(&self) -> bool {
        self.is_running && self.owns_slots
    }

    /// Updates the record from the node's state. Returns whether the node has just been promoted.
    pub(super) fn observe(&mut self, world: &World, host: HostId) -> bool {
        if !is_active(world, host) || world.network().is_partitioned() {
            self.disturbed = world.elapsed();
        }
        let is_frozen = world.is_data_plane_suspended(host);
        self.frozen = is_frozen.then(|| self.frozen.unwrap_or(world.elapsed()));
        let has_keys = world
            .data(host)
            .is_some_and(|it| it.keyspace().total_keys() > 0);
        // A process can receive its first keys and stop between two observations.
        let has_stopped =
            core::mem::replace(&mut self.is_running, world.is_running(host)) && !self.is_running;
        if core::mem::replace(&mut self.has_keys, has_keys) && !has_keys || has_stopped {
            self.emptied = world.elapsed();
        }
        let resyncs = world.full_resyncs(host);
        self.may_lack_proof |= core::mem::replace(&mut self.full_resyncs, resyncs) != resyncs;
        let Some(gossip) = world.gossip(host) else {
            return false;
        };
        if self.id.replace(gossip.my_id()) != self.id {
            self.ids.insert(gossip.my_id());
        }
        let has_peers = gossip.nodes().filter(|it| !it.handshake).nth(1).is_some();
        let shard = has_peers.then(|| gossip.my_shard());
        // The sync set of a shard that the node has left can still list its ID.
        self.may_lack_proof |= self.shard.is_some() && self.shard != shard;
        if core::mem::replace(&mut self.shard, shard) != shard {
            self.emptied = world.elapsed();
        }
        let owns_slots = world.owns_slots(host);
        // A demotion can abort a script that has written.
        self.may_lack_proof |= core::mem::replace(&mut self.owns_slots, owns_slots) && !owns_slots;
        let was_replica = core::mem::replace(&mut self.is_replica, !gossip.myself().is_primary());
        if was_replica && owns_slots {
            self.promoted = world.elapsed();
        } else if !was_replica && self.is_replica {
            self.demoted = world.elapsed();
        }
        was_replica && owns_slots
    }
}

/// A copy of all files of a machine.
#[derive(Clone, Debug)]
pub(super) struct DiskImage {
    nodes_conf: Option<String>,
    files: Vec<(String, Vec<u8>)>,
}

impl DiskImage {
    pub(super) fn of(world: &World, host: HostId) -> Self {
        let copy = |(path, _): (String, usize)| {
            let bytes = world.file(host, &path)?.to_vec();
            Some((path, bytes))
        };
        Self {
            nodes_conf: world.nodes_conf(host),
            files: world.files(host).into_iter().filter_map(copy).collect(),
        }
    }

    pub(super) fn restore(self, world: &mut World, host: HostId) {
        world.replace_disk(host, self.nodes_conf);
        for (path, bytes) in &self.files {
            world.put_file(host, path, bytes);
        }
    }
}

/// Returns whether a node is running and not suspended.
pub(super) fn is_active(world: &World, host: HostId) -> bool {
    world.is_running(host) && !world.is_process_suspended(host)
}

/// Returns whether a node is running as a primary.
pub(super) fn is_primary(world: &World, host: HostId) -> bool {
    let gossip = world.gossip(host);
    gossip.is_some_and(|it| it.myself().is_primary())
}

/// Returns the ID of a running node's primary, or its own ID if it is a primary.
pub(super) fn primary_id(world: &World, host: HostId) -> Option<NodeId> {
    let me = world.gossip(host)?.myself();
    Some(me.primary.unwrap_or(me.id))
}

/// Returns whether the data plane of `host` considers itself the primary of `slot`.
pub(super) fn claims(world: &World, host: HostId, slot: Slot) -> bool {
    let view = world.data(host).map(|data| data.view());
    view.is_some_and(|view| view.my_role() == Role::Primary && view.is_mine(slot))
}

/// Returns the slots that a node [`claims`].
pub(super) fn claimed_slots(world: &World, host: HostId) -> SlotSet {
    SlotSet::from_iter(Slot::all().filter(|slot| claims(world, host, *slot)))
}

/// Returns the slots that a node migrates or imports key by key.
pub(super) fn moving_slots(gossip: &Gossip) -> impl Iterator<Item = Slot> {
    gossip.migrating().chain(gossip.importing()).map(|it| it.0)
}

/// Returns whether two nodes are running, and `host` does not know `other`.
pub(super) fn has_forgotten(world: &World, host: HostId, other: HostId) -> bool {
    let (Some(gossip), Some(other)) = (world.gossip(host), world.gossip(other)) else {
        return false;
    };
    gossip.node(&other.my_id()).is_none()
}
