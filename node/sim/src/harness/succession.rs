//! Finds the events at which asynchronous replication may lose acknowledged writes.
//!
//! | Event | Writes that may be lost |
//! | --- | --- |
//! | A replica is promoted without a planned failover. | Those that the newest reachable replica has not received |
//! | A primary restarts. | Those that neither its files nor its undisturbed replicas must have |
//! | A replaced primary still claims its slots. | Those that it accepts meanwhile |
//!
//! A delay alone, or a planned failover, loses nothing.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::World;
use shoal_slots::{ClusterState, Epoch, ReplOffset, Role, ShardId, SlotSet};

use super::arrivals::Arrivals;
use super::known::Excuse;
use super::machine::{Machine, has_forgotten};
use super::setup::Setup;

/// The time within which a replica rewrites its AOF after a full resync.
const REWRITE_TIME: Duration = Duration::from_secs(5);

/// The writes that `slots` have received `since` a time may be lost.
pub(super) struct Rollback {
    pub(super) slots: SlotSet,
    pub(super) since: Duration,
    /// The node whose data prevails.
    pub(super) successor: HostId,
    /// The other replicas that could have won the election that `successor` has won.
    pub(super) rivals: Vec<HostId>,
    pub(super) cause: Excuse,
}

#[derive(Default)]
pub(super) struct Succession {
    nodes: Vec<Node>,
    /// The slots that have changed their shard, and when.
    moves: Vec<(Duration, SlotSet)>,
    /// The nodes that have just received slots from another shard, with those slots.
    pub(super) handovers: Vec<(HostId, SlotSet)>,
    /// The nodes that have just been elected with the data of another shard.
    pub(super) usurpers: Vec<HostId>,
    /// The slots that have ever left a node that stayed a primary.
    exported: SlotSet,
    /// The time and the [`World::views`] of the last observation.
    observed: (Duration, u64),
    /// The pairs of a primary and another one that claims some of its slots in a newer epoch.
    conflicts: Vec<(usize, usize)>,
}

/// The last known state of a machine's node.
#[derive(Clone, Default)]
struct Node {
    process: Option<u64>,
    shard: Option<ShardId>,
    slots: SlotSet,
    epoch: Epoch,
    is_replica: bool,
    /// The machine of the primary, if the node is a replica.
    primary: Option<usize>,
    /// The time up to which the node has all writes of its shard.
    current_at: Duration,
    arrivals: Arrivals,
    /// The `current_at` and the offset that the primary had earlier, until the node reaches them.
    milestone: Option<(Duration, ReplOffset)>,
    /// The number of full resyncs, and the time of the last one.
    resyncs: (u64, Duration),
    /// Whether a promotion would complete a planned failover.
    is_planned: bool,
    /// The time until which the election of a forced failover may succeed.
    forced_until: Duration,
    /// Whether the node has been asked to take over, so that it need not be the newest replica.
    is_chosen: bool,
    /// Whether the node has changed its shard, and has not begun to copy the new one since.
    is_foreign: bool,
    /// Whether the node has been a primary, and has not been in sync with another one since.
    has_led: bool,
    /// The last time at which the node was down or loading.
    unready_at: Duration,
    /// The end of the previous process, until the node serves again or follows another one.
    stopped_at: Option<Duration>,
    /// The time from which the node may accept writes although it has been replaced.
    stale_from: Option<Duration>,
}

impl Succession {
    /// Records that a replica has accepted a request for a failover.
    pub(super) fn note_request(&mut self, host: HostId, is_planned: bool, timeout: Duration) {
        let (now, _) = self.observed;
        if let Some(node) = self.nodes.get_mut(host.0 as usize) {
            // A later request does not cancel a forced failover.
            node.is_planned = is_planned && node.forced_until <= now;
            if !is_planned {
                node.forced_until = now + timeout;
            }
            node.is_chosen = true;
        }
    }

    /// Records that the keys of the earlier migrations may now be in any slot.
    pub(super) fn note_conversion(&mut self) {
        for (_, slots) in self.moves.iter_mut().filter(|it| !it.1.is_empty()) {
            *slots = SlotSet::full();
        }
    }

    /// Returns the rollbacks that have become possible since the last call.
    pub(super) fn observe(
        &mut self,
        world: &World,
        machines: &[Machine],
        setup: &Setup,
    ) -> Vec<Rollback> {
        self.nodes.resize_with(machines.len(), Node::default);
        let now = world.elapsed();
        let (before, views) = core::mem::replace(&mut self.observed, (now, world.views()));
        let mut rollbacks = Vec::new();
        for (index, machine) in machines.iter().enumerate() {
            self.nodes[index].follow_process(world, host(index), machine, setup);
        }
        for index in 0..machines.len() {
            self.check_plan(world, index);
        }
        if views != world.views() {
            // A conflict that has just ended has lasted for a part of this tick.
            rollbacks.extend(self.follow_conflicts(world, machines, setup, before));
            for index in 0..machines.len() {
                self.follow_role(world, machines, setup, index, &mut rollbacks);
            }
            self.find_conflicts();
        }
        rollbacks.extend(self.follow_conflicts(world, machines, setup, before));
        for index in (0..machines.len()).filter(|it| world.is_running(host(*it))) {
            if let Some(stopped_at) = self.nodes[index].stopped_at {
                let undisturbed_since = stopped_at.saturating_sub(setup.node_timeout() * 2);
                let since = self.newest_copy(world, machines, index, undisturbed_since);
                let slots = self.nodes[index].slots.clone();
                rollbacks.extend(self.roll_back(slots, since, index, Vec::new(), Excuse::Restart));
            }
            self.follow_progress(world, &machines[index], index);
            let node = &mut self.nodes[index];
            node.arrivals.record(now, node.current_at);
        }
        rollbacks.retain(|it| !it.slots.is_empty());
        rollbacks
    }

    /// Returns the writes that replaced primaries may have accepted since `before`.
    fn follow_conflicts(
        &mut self,
        world: &World,
        machines: &[Machine],
        setup: &Setup,
        before: Duration,
    ) -> Vec<Rollback> {
        let (now, mut rollbacks) = (world.elapsed(), Vec::new());
        for &(old, new) in &self.conflicts {
            // In a planned change, the former owner pauses its writes, but a fault can outlast that.
            let from = *self.nodes[old]
                .stale_from
                .get_or_insert(now + setup.node_timeout());
            let undisturbed_since = from.saturating_sub(setup.node_timeout() * 2);
            let is_undisturbed = machines
                .iter()
                .all(|it| it.is_undisturbed_since(undisturbed_since));
            if world.is_running(host(old))
                && !is_undisturbed
                && (from <= now || self.nodes[old].stopped_at.is_some())
            {
                rollbacks.push(Rollback {
                    slots: self.nodes[old].slots.intersection(&self.nodes[new].slots),
                    since: before,
                    successor: host(new),
                    rivals: Vec::new(),
                    cause: Excuse::ReplacedPrimary,
                });
            }
        }
        rollbacks
    }

    /// Ends a planned failover whose primary has failed or restarted.
    fn check_plan(&mut self, world: &World, index: usize) {
        if let Node {
            is_planned: true,
            primary,
            shard,
            ..
        } = self.nodes[index]
        {
            let has_restarted = |it: usize| {
                self.nodes[it]
                    .stopped_at
                    .and(self.nodes[it].process)
                    .is_some()
            };
            let mut peers = world
                .gossip(host(index))
                .into_iter()
                .flat_map(|it| it.suspected_or_failed());
            let has_failed =
                peers.any(|it| it.is_failed() && it.is_primary() && Some(it.shard) == shard);
            self.nodes[index].is_planned = !has_failed && !primary.is_none_or(has_restarted);
        }
    }

    fn follow_role(
        &mut self,
        world: &World,
        machines: &[Machine],
        setup: &Setup,
        index: usize,
        rollbacks: &mut Vec<Rollback>,
    ) {
        let (Some(gossip), Some(data)) = (world.gossip(host(index)), world.data(host(index)))
        else {
            return;
        };
        let (me, node) = (gossip.myself(), &mut self.nodes[index]);
        // The data plane accepts writes until it learns of a demotion.
        if !me.is_primary() && data.view().my_role() == Role::Primary && !node.slots.is_empty() {
            return;
        }
        let mut slots = gossip.slots_of(&me.id);
        let gained = slots.difference(&node.slots);
        if me.is_primary() {
            self.exported.union_with(&node.slots.difference(&slots));
        }
        let primary = me
            .primary
            .and_then(|id| machines.iter().position(|it| it.id == Some(id)));
        let former = core::mem::replace(&mut node.primary, primary);
        node.milestone.take_if(|_| former != primary);
        let is_chosen = node.is_chosen;
        node.is_chosen &= former == primary;
        (node.slots, node.epoch) = (slots.clone(), me.config_epoch);
        let was_replica = core::mem::replace(&mut node.is_replica, !me.is_primary());
        node.has_led |= !was_replica && node.is_replica;
        if gained.is_empty() {
            return;
        } else if !was_replica {
            self.handovers.push((host(index), gained.clone()));
            return self.moves.push((world.elapsed(), gained));
        }
        if core::mem::take(&mut node.is_foreign) && !is_chosen {
            self.usurpers.push(host(index));
        }
        if !core::mem::take(&mut node.is_planned) {
            // The replicas learn each other's offsets within this time.
            let start = world.elapsed().saturating_sub(setup.node_timeout());
            let mut since = node.current_at;
            // Without an AOF, a replica that has long been disconnected does not stand.
            let mut rivals = match former.filter(|_| !is_chosen && setup.has_aof()) {
                Some(former) => self.rivals(machines, setup, start, [index, former]),
                None => Vec::new(),
            };
            // A forgotten replica keeps replicating, but gets no votes.
            let is_known = |id| gossip.node(&id).is_some();
            rivals.retain(|&HostId(index)| machines[index as usize].id.is_some_and(is_known));
            for rival in &rivals {
                since = since.max(self.nodes[rival.0 as usize].current_at.min(start));
            }
            if let Some(former) = former.map(|it| &self.nodes[it]) {
                // A target can fail before it learns of its takeover. It has waited for every replica
                // that was connected a node timeout earlier.
                let unseen = gained
                    .difference(&former.slots)
                    .intersection(&self.exported);
                let failed_at = former.stopped_at.unwrap_or(former.current_at);
                (self.moves).push((failed_at.saturating_sub(setup.node_timeout()), unseen));
                slots.union_with(&former.slots);
            }
            for other in self
                .nodes
                .iter_mut()
                .filter(|it| it.slots.intersects(&slots))
            {
                other.stale_from = Some(Duration::ZERO);
            }
            rollbacks.extend(self.roll_back(
                slots,
                since,
                index,
                rivals,
                Excuse::UnplannedPromotion,
            ));
        }
    }

    /// Returns the other replicas of `former` that have been able to win since `start`.
    fn rivals(
        &self,
        machines: &[Machine],
        setup: &Setup,
        start: Duration,
        [winner, former]: [usize; 2],
    ) -> Vec<HostId> {
        let is_fair = machines.iter().enumerate().all(|(index, machine)| {
            // The winner's own fault, such as a stalled link, is the reason why it lags.
            index == former
                || index == winner && machine.disturbed < start
                || machine.is_undisturbed_since(start)
        });
        let can_win = |index: &usize| {
            let node = &self.nodes[*index];
            // A torn AOF can have writes after its last offset, which no election can rank.
            // A former primary is ranked only by the writes that its replicas have confirmed.
            let is_ranked = machines[*index].torn <= node.current_at && !node.has_led;
            // As in Redis, an unmanaged replica does not stand until it has synchronized once.
            let stands = setup.management.is_some() || node.stopped_at.is_none();
            is_fair
                && is_ranked
                && stands
                && node.primary == Some(former)
                && node.unready_at < start
        };
        (0..machines.len()).filter(can_win).map(host).collect()
    }

    fn find_conflicts(&mut self) {
        let owners = Vec::from_iter(
            self.nodes
                .iter()
                .enumerate()
                .filter(|it| !it.1.slots.is_empty()),
        );
        self.conflicts.clear();
        for (old, one) in &owners {
            let newer = owners.iter().filter(|(new, it)| {
                new != old && it.epoch >= one.epoch && it.slots.intersects(&one.slots)
            });
            self.conflicts.extend(newer.map(|(new, _)| (*old, *new)));
        }
        for (index, node) in self.nodes.iter_mut().enumerate() {
            (node.stale_from).take_if(|_| self.conflicts.iter().all(|it| it.0 != index));
        }
    }

    /// Returns the time up to which the shard of a restarted primary must keep its writes. The
    /// primary must give way to its replicas, if no other machine has had a fault since `undisturbed_since`.
    fn newest_copy(
        &self,
        world: &World,
        machines: &[Machine],
        index: usize,
        undisturbed_since: Duration,
    ) -> Duration {
        let mut others = machines.iter().enumerate().filter(|it| it.0 != index);
        let is_undisturbed = others.all(|(_, it)| it.is_undisturbed_since(undisturbed_since));
        // A removed node can keep replicating, but cannot take over.
        let is_removed = |replica| {
            let mut others = world.running_hosts().filter(|other| *other != replica);
            others.all(|other| has_forgotten(world, other, replica))
        };
        let replicas = self.nodes.iter().enumerate().filter(|(replica, node)| {
            is_undisturbed && node.primary == Some(index) && !is_removed(host(*replica))
        });
        let replicated = replicas.map(|(_, node)| node.current_at).min();
        self.nodes[index]
            .current_at
            .max(replicated.unwrap_or_default())
    }

    fn follow_progress(&mut self, world: &World, machine: &Machine, index: usize) -> Option<()> {
        let data = world.data(host(index))?;
        let (status, now) = (data.replication_status(), world.elapsed());
        let goal = self.nodes[index].primary.and_then(|it| {
            let offset = world.data(host(it))?.replication_status().offset;
            let is_followed = status.primary == world.id_of(host(it)) && status.offset <= offset;
            is_followed.then_some((self.nodes[it].current_at, offset))
        });
        let node = &mut self.nodes[index];
        if status.loading || !world.is_in_sync(host(index)) {
            node.milestone = None;
        } else if node.is_replica {
            (node.stopped_at, node.has_led) = (None, false);
            node.is_foreign &= goal.is_none();
            // A stalled link can belong to an earlier process, whose offsets are not comparable.
            node.milestone = node
                .milestone
                .or(goal.filter(|_| machine.faulted < Some(now)));
            node.current_at = node.milestone.take_if(|it| it.1 <= status.offset)?.0;
        } else if data.view().state() == ClusterState::Ok && node.stale_from.is_none() {
            (node.stopped_at, node.current_at) = (None, now);
            node.is_foreign &= node.slots.is_empty();
        }
        None
    }

    /// A copy that is older than a migration also lacks all earlier writes of the migrated slots.
    fn roll_back(
        &self,
        slots: SlotSet,
        since: Duration,
        index: usize,
        rivals: Vec<HostId>,
        cause: Excuse,
    ) -> [Rollback; 2] {
        let later = self.moves.iter().filter(|it| it.0 >= since);
        let moved = later.fold(SlotSet::new(), |all, it| all.union(&it.1));
        let successor = host(index);
        [(moved.intersection(&slots), Duration::ZERO), (slots, since)].map(|(slots, since)| {
            Rollback {
                slots,
                since,
                successor,
                rivals: rivals.clone(),
                cause,
            }
        })
    }
}

impl Node {
    /// Lowers `current_at` if the node has stopped, changed its shard or begun a full resync.
    fn follow_process(&mut self, world: &World, host: HostId, machine: &Machine, setup: &Setup) {
        let (now, resyncs) = (world.elapsed(), world.full_resyncs(host));
        if machine.id.is_none() {
            *self = Self::default();
        }
        if !world.is_running(host) || !world.has_loaded(host) {
            self.unready_at = now;
        }
        self.is_foreign |= self.shard.is_some() && self.shard != machine.shard;
        // A replica can finish loading a snapshot after the primary has failed.
        self.is_foreign &= self.resyncs.0 == resyncs;
        if self.resyncs.0 != resyncs || self.shard != machine.shard {
            (self.resyncs, self.shard) = ((resyncs, now), machine.shard);
            (self.current_at, self.milestone) = (Duration::ZERO, None);
        }
        let process = world.data(host).and(world.starts_of(host));
        if core::mem::replace(&mut self.process, process).is_some_and(|it| Some(it) != process) {
            let is_rewritten = resyncs == 0 || now > self.resyncs.1 + REWRITE_TIME;
            let unsaved = setup.sync_delay().filter(|_| is_rewritten);
            let unsaved = unsaved.unwrap_or(now);
            let synced = self.arrivals.current_by(now.saturating_sub(unsaved));
            self.current_at = self.current_at.saturating_sub(unsaved).min(synced);
            (self.milestone, self.is_planned) = (None, false);
            self.is_chosen = false;
            self.stopped_at.get_or_insert(now);
        }
        if let Some(start) = self.stopped_at.and(machine.disk_faulted) {
            let unsaved = setup
                .sync_delay()
                .filter(|_| resyncs == 0 || start > self.resyncs.1 + REWRITE_TIME);
            let synced_at = start.saturating_sub(unsaved.unwrap_or(now));
            self.current_at = self.current_at.min(self.arrivals.current_by(synced_at));
        }
    }
}

const fn host(index: usize) -> HostId {
    HostId(index as u32)
}
