//! Advances a simulation while polling the cluster state, and reports changes such as failures,
//! promotions and outages as events.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;
use shoal_gossip::Gossip;
use shoal_observer::{Health, Kind, Snapshot, Status};
use shoal_simnet::HostId;
use shoal_slots::{ClusterState, NodeId, SLOT_COUNT, SlotSet};

use super::confirmed_writes::ConfirmedWrites;
use super::feed::{Feed, Probe};
use super::obstacle::failover_obstacle;
use super::{Action, ScenarioEvent, TimedEvent};
use crate::world::{SimError, World};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Watch<'a> {
    on_event: &'a mut dyn FnMut(&TimedEvent),
    /// Produces `shoal-observer` messages for the dashboard. `None` unless the caller requested
    /// them.
    feed: Option<Feed<'a>>,
    /// A progress callback. It receives the elapsed virtual time whenever the cluster state is
    /// polled.
    progress: &'a mut dyn FnMut(Duration),
    /// The host of each node ID, cached because a crashed node cannot be queried.
    names: HashMap<NodeId, HostId, FixedState>,
    seen: Snapshot<HostId>,
    /// For each node, the nodes that flag it PFAIL or FAIL. Collected only if `feed` is set.
    reporters: BTreeMap<HostId, BTreeSet<HostId>>,
    /// The cluster state change counter ([`World::views`]) at the last poll. If it is unchanged, no
    /// new snapshot is needed.
    views: u64,
    last_poll: Duration,
    /// During a network partition, one node that the clients can reach. The clients are assumed to
    /// be on this node's side. `None` if no link is cut.
    client_side: Option<HostId>,
    /// Whether a link may have been cut or restored since the last poll.
    links_changed: bool,
    /// The primaries that refuse commands because of synchronous replication.
    refusing: Vec<HostId>,
    outage: Option<Duration>,
    /// The duration of the current outage. It is reset to zero when all slots are served again.
    current_outage: Duration,
    confirmed_writes: Option<ConfirmedWrites>,
}

impl<'a> Watch<'a> {
    /// Starts to watch a world. The initial state produces no events.
    pub(super) fn new(
        world: &mut World,
        on_event: &'a mut dyn FnMut(&TimedEvent),
        feed: Option<Feed<'a>>,
        progress: &'a mut dyn FnMut(Duration),
    ) -> Self {
        world.log_mut().record();
        let mut watch = Self {
            on_event,
            feed,
            progress,
            names: HashMap::default(),
            seen: Snapshot::default(),
            reporters: BTreeMap::new(),
            views: world.views(),
            last_poll: world.elapsed(),
            client_side: None,
            links_changed: false,
            refusing: Vec::new(),
            outage: None,
            current_outage: Duration::ZERO,
            confirmed_writes: None,
        };
        watch.seen = watch.snapshot(world);
        watch
    }

    pub(super) fn emit(&mut self, world: &World, what: ScenarioEvent) {
        let at = world.elapsed();
        self.pass_on(&TimedEvent { at, what });
    }

    fn pass_on(&mut self, event: &TimedEvent) {
        (self.on_event)(event);
        if let Some(feed) = &mut self.feed {
            let suspected = match &event.what {
                ScenarioEvent::Suspected(hosts) => hosts.as_slice(),
                _ => &[],
            };
            let by = suspected.iter().filter_map(|host| self.reporters.get(host));
            let by = by.flatten().copied().collect();
            feed.event(event, &by, self.current_outage);
        }
    }

    /// Executes an action, and reports it and any error replies.
    pub(super) fn execute(&mut self, world: &mut World, action: &Action) -> Result<(), SimError> {
        self.emit(world, ScenarioEvent::Done(action.clone()));
        for (host, why) in action.carry_out(world)? {
            self.emit(world, ScenarioEvent::Refused(host, why));
        }
        Ok(())
    }

    /// Enables the periodic check that no node loses a write that it has acknowledged for `WAIT`.
    pub(super) fn track_confirmed_writes(&mut self, world: &mut World) -> Result<(), SimError> {
        self.confirmed_writes.get_or_insert_default().check(world)
    }

    /// Checks that no node has lost a write that it acknowledged for `WAIT`.
    ///
    /// Returns the number of replicas that were promoted while holding such a write.
    pub(super) fn check_confirmed_writes(&mut self, world: &mut World) -> Result<u64, SimError> {
        let confirmed_writes = self.confirmed_writes.get_or_insert_default();
        confirmed_writes.check(world)?;
        Ok(confirmed_writes.promoted)
    }

    /// Reports why a primary that the clients cannot reach is not replaced, if there is one.
    pub(super) fn explain_missing_failover(&mut self, world: &World) {
        let is_reachable = |host: &HostId| {
            (self.client_side).is_none_or(|side| world.network().can_communicate(side, *host))
        };
        let reachable = Vec::from_iter(world.running_hosts().filter(is_reachable));
        let name = |id: &NodeId| (self.names.get(id)).map_or(id.to_string(), HostId::to_string);
        if let Some(reason) = failover_obstacle(world, &reachable, name) {
            self.emit(world, ScenarioEvent::NoFailover(reason));
        }
    }

    /// Returns the total time with unserved slots since [`Self::forget_outage`].
    pub(super) const fn outage(&self) -> Option<Duration> {
        self.outage
    }

    pub(super) const fn forget_outage(&mut self) {
        self.outage = None;
    }

    pub(super) fn follow(&mut self, world: &mut World, time: Duration) -> Result<(), SimError> {
        match self.until(world, time, |_| false) {
            Err(SimError::TimedOut) => Ok(()),
            other => other,
        }
    }

    pub(super) fn until(
        &mut self,
        world: &mut World,
        limit: Duration,
        done: impl Fn(&World) -> bool,
    ) -> Result<(), SimError> {
        self.run(world, limit, |_, world| done(world))
    }

    pub(super) fn until_served(
        &mut self,
        world: &mut World,
        limit: Duration,
    ) -> Result<(), SimError> {
        let all = usize::from(SLOT_COUNT);
        self.run(world, limit, |watch, _| watch.seen.served == all)
    }

    fn run(
        &mut self,
        world: &mut World,
        limit: Duration,
        done: impl Fn(&Self, &World) -> bool,
    ) -> Result<(), SimError> {
        let deadline = world.elapsed() + limit;
        // Determine again which side of a partition the clients are on, because the previous step
        // may have cut or restored links.
        let client_side = best_connected(world);
        self.links_changed |= self.client_side.is_some() || client_side.is_some();
        self.client_side = client_side;
        loop {
            self.emit_recorded(world);
            self.poll(world);
            (self.progress)(world.elapsed());
            if done(self, world) {
                return Ok(());
            }
            let left = deadline.saturating_sub(world.elapsed());
            // Virtual time advances in whole microseconds, so the deadline counts as reached once
            // less than a microsecond is left.
            if left.as_micros() == 0 {
                return Err(SimError::TimedOut);
            }
            let result = world.run_for(POLL_INTERVAL.min(left));
            if result.is_err() {
                self.emit_recorded(world);
            }
            result?;
            if let Some(confirmed_writes) = &mut self.confirmed_writes {
                confirmed_writes.poll(world)?;
            }
        }
    }

    fn poll(&mut self, world: &mut World) {
        let all = usize::from(SLOT_COUNT);
        let since = world.elapsed() - core::mem::replace(&mut self.last_poll, world.elapsed());
        if self.seen.served < all {
            self.outage = Some(self.outage.unwrap_or_default() + since);
            self.current_outage += since;
        }
        let views = core::mem::replace(&mut self.views, world.views());
        let refusing = core::mem::replace(&mut self.refusing, world.refusing_primaries());
        if core::mem::take(&mut self.links_changed)
            || views != self.views
            || refusing != self.refusing
        {
            let snapshot = self.snapshot(world);
            let before = core::mem::replace(&mut self.seen, snapshot);
            for (kind, mut hosts) in self.seen.changes_since(&before) {
                // A node also loses its flags when it is forgotten.
                if kind == Kind::Recovered {
                    hosts.retain(|host| world.is_running(*host));
                    if hosts.is_empty() {
                        continue;
                    }
                }
                if let Some(what) = ScenarioEvent::from_change(kind, hosts, self.seen.served) {
                    self.emit(world, what);
                }
            }
        }
        if self.seen.served < all {
            self.outage.get_or_insert_default();
        } else {
            self.current_outage = Duration::ZERO;
        }
        self.show(world);
    }

    /// Sends the health of each node to the dashboard's message feed. During a partition, health is
    /// judged from the clients' side of the network.
    fn show(&mut self, world: &World) {
        let Some(feed) = &mut self.feed else {
            return;
        };
        let reached = |host| {
            self.client_side
                .is_none_or(|it| world.network().can_communicate(it, host))
        };
        let answers = |host: HostId| world.is_running(host) && reached(host);
        let health = |host: HostId| {
            let reporters = self.reporters.get(&host);
            // Count a PFAIL or FAIL flag only if the node that set it is reachable by clients.
            let is_suspected = reporters.is_some_and(|by| by.iter().any(|by| reached(*by)));
            match () {
                () if is_suspected && self.seen.status(&host).failed => Health::Failed,
                () if is_suspected => Health::Suspected,
                () if !answers(host) => Health::Silent,
                () => Health::Well,
            }
        };
        let probes = world.used_hosts().map(|host| Probe {
            host,
            health: health(host),
            answers: answers(host),
        });
        let probes: Vec<Probe> = probes.collect();
        feed.update(world, &probes, self.seen.served);
    }

    /// Reports the log lines and votes recorded since the last call.
    fn emit_recorded(&mut self, world: &mut World) {
        for (at, event) in world.log_mut().take_recorded() {
            if let Some(what) = ScenarioEvent::from_node(event) {
                self.pass_on(&TimedEvent { at, what });
            }
        }
    }

    /// Builds one snapshot of the cluster from the states of all running nodes.
    ///
    /// If several nodes claim a slot, the one with the greatest config epoch owns it. The slot
    /// counts as served only if its owner has `cluster_state:ok`, accepts commands and is reachable
    /// by clients.
    fn snapshot(&mut self, world: &World) -> Snapshot<HostId> {
        let mut snapshot = Snapshot::default();
        self.reporters.clear();
        let hosts = world.hosts().into_iter();
        let mut statuses = vec![Status::default(); hosts.len()];
        let running = hosts.filter_map(|host| Some((host, world.gossip(host)?)));
        let mut running: Vec<(HostId, &Gossip)> = running.collect();
        self.names
            .extend(running.iter().map(|(host, gossip)| (gossip.my_id(), *host)));
        running.sort_by_key(|(_, gossip)| Reverse(gossip.myself().config_epoch));
        let mut taken = SlotSet::new();
        let mut digests = BTreeSet::new();
        for (host, gossip) in running {
            let slots = gossip.slots_of(&gossip.my_id());
            if gossip.myself().is_primary() && !slots.is_subset(&taken) {
                statuses[host.0 as usize].owns_slots = true;
                let reached = |client_side| world.network().can_communicate(client_side, host);
                if gossip.state() == ClusterState::Ok
                    && !self.refusing.contains(&host)
                    && self.client_side.is_none_or(reached)
                {
                    snapshot.served += slots.difference(&taken).len();
                }
                taken.union_with(&slots);
            }
            // Most nodes flag the same peers as PFAIL or FAIL, so process each distinct set of
            // flags only once. The dashboard feed lists every node that set a flag, so skip no node
            // if the feed is enabled.
            if !digests.insert(gossip.failure_digest()) && self.feed.is_none() {
                continue;
            }
            let suspected = gossip.suspected_ids().map(|id| (id, false));
            for (id, failed) in suspected.chain(gossip.failed_ids().map(|id| (id, true))) {
                let Some(peer) = self.names.get(id) else {
                    continue;
                };
                statuses[peer.0 as usize].suspected |= !failed;
                statuses[peer.0 as usize].failed |= failed;
                if self.feed.is_some() {
                    self.reporters.entry(*peer).or_default().insert(host);
                }
            }
        }
        snapshot.nodes = (0..).map(HostId).zip(statuses).collect();
        snapshot
    }
}

/// Returns the node that can reach the most other nodes, or `None` if no link is cut.
///
/// During a partition, the clients are assumed to be on this node's side. A slot counts as
/// unavailable if its owner is on another side.
fn best_connected(world: &World) -> Option<HostId> {
    let (network, hosts) = (world.network(), Vec::from_iter(world.used_hosts()));
    let reached = |from: &HostId| {
        let joined = |to: &&HostId| network.can_communicate(*from, **to);
        hosts.iter().filter(joined).count()
    };
    let cut = network.is_partitioned().then_some(&hosts);
    cut?.iter().copied().max_by_key(reached)
}
