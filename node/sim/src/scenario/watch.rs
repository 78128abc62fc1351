//! Takes snapshots of a running world, and reports the events that the observer derives from them.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use foldhash::fast::FixedState;
use shoal_gossip::Gossip;
use shoal_observer::{Health, Snapshot, Status};
use shoal_simnet::HostId;
use shoal_slots::{ClusterState, NodeId, SLOT_COUNT, SlotSet};

use super::confirmed_writes::Promises;
use super::feed::{Look, Portrait};
use super::{Act, Happening, Moment};
use crate::world::{Stuck, World};

/// How often it looks.
const LOOK: Duration = Duration::from_millis(50);

/// See the module.
pub(super) struct Watch<'a> {
    tell: &'a mut dyn FnMut(&Moment),
    /// The picture, if any caller wants to see it.
    portrait: Option<Portrait<'a>>,
    /// Hears the time of each look.
    progress: &'a mut dyn FnMut(Duration),
    /// Who was seen under which name: a dead process cannot be asked.
    names: HashMap<NodeId, HostId, FixedState>,
    seen: Snapshot<HostId>,
    /// The nodes that flag each node PFAIL or FAIL. Collected only for a portrait.
    doubters: BTreeMap<HostId, BTreeSet<HostId>>,
    /// What [`World::views`] was then.
    views: u64,
    /// When it last looked.
    looked: Duration,
    /// The node beside which clients stand. `None`: they reach everything.
    beside: Option<HostId>,
    /// A way was cut or mended since it last looked.
    moved: bool,
    outage: Option<Duration>,
    /// The same since all slots were last served.
    current_outage: Duration,
    promises: Option<Promises>,
}

impl<'a> Watch<'a> {
    /// What is so from the beginning is not told.
    pub(super) fn new(
        world: &mut World,
        tell: &'a mut dyn FnMut(&Moment),
        portrait: Option<Portrait<'a>>,
        progress: &'a mut dyn FnMut(Duration),
    ) -> Self {
        world.log_mut().record();
        let mut watch = Self {
            tell,
            portrait,
            progress,
            names: HashMap::default(),
            seen: Snapshot::default(),
            doubters: BTreeMap::new(),
            views: world.views(),
            looked: world.elapsed(),
            beside: None,
            moved: false,
            outage: None,
            current_outage: Duration::ZERO,
            promises: None,
        };
        watch.seen = watch.snapshot(world);
        watch
    }

    pub(super) fn say(&mut self, world: &World, what: Happening) {
        let at = world.elapsed();
        self.pass_on(&Moment { at, what });
    }

    fn pass_on(&mut self, moment: &Moment) {
        (self.tell)(moment);
        if let Some(portrait) = &mut self.portrait {
            let suspected = match &moment.what {
                Happening::Suspected(hosts) => hosts.as_slice(),
                _ => &[],
            };
            let by = suspected.iter().filter_map(|host| self.doubters.get(host));
            let by = by.flatten().copied().collect();
            portrait.event(moment, &by, self.current_outage);
        }
    }

    /// Something is done to the world.
    pub(super) fn act(&mut self, world: &mut World, act: &Act) -> Result<(), Stuck> {
        self.say(world, Happening::Done(act.clone()));
        for (host, why) in act.carry_out(world)? {
            self.say(world, Happening::Refused(host, why));
        }
        Ok(())
    }

    /// From now on it is compared what nodes have with what they have confirmed.
    pub(super) fn expect_promises(&mut self, world: &mut World) -> Result<(), Stuck> {
        self.promises.get_or_insert_default().check(world)
    }

    /// Whether all was kept; how many replicas became primaries that had confirmed something.
    pub(super) fn promises_are_kept(&mut self, world: &mut World) -> Result<u64, Stuck> {
        let promises = self.promises.get_or_insert_default();
        promises.check(world)?;
        Ok(promises.promoted)
    }

    /// How long clients were without some slot since it was last forgotten.
    pub(super) const fn outage(&self) -> Option<Duration> {
        self.outage
    }

    pub(super) const fn forget_outage(&mut self) {
        self.outage = None;
    }

    /// Lets a world run for a while.
    pub(super) fn follow(&mut self, world: &mut World, time: Duration) -> Result<(), Stuck> {
        match self.until(world, time, |_| false) {
            Err(Stuck::TimedOut) => Ok(()),
            other => other,
        }
    }

    /// Lets a world run until something is true.
    pub(super) fn until(
        &mut self,
        world: &mut World,
        limit: Duration,
        done: impl Fn(&World) -> bool,
    ) -> Result<(), Stuck> {
        self.run(world, limit, |_, world| done(world))
    }

    /// Lets a world run until every slot is served, by whomever.
    pub(super) fn until_served(&mut self, world: &mut World, limit: Duration) -> Result<(), Stuck> {
        let all = usize::from(SLOT_COUNT);
        self.run(world, limit, |watch, _| watch.seen.served == all)
    }

    fn run(
        &mut self,
        world: &mut World,
        limit: Duration,
        done: impl Fn(&Self, &World) -> bool,
    ) -> Result<(), Stuck> {
        let deadline = world.elapsed() + limit;
        // Between two steps the network may have changed.
        let beside = beside_most(world);
        self.moved |= self.beside.is_some() || beside.is_some();
        self.beside = beside;
        loop {
            self.tell_notes(world);
            self.look(world);
            (self.progress)(world.elapsed());
            if done(self, world) {
                return Ok(());
            }
            let left = deadline.saturating_sub(world.elapsed());
            // The world counts in microseconds.
            if left.as_micros() == 0 {
                return Err(Stuck::TimedOut);
            }
            let went = world.run_for(LOOK.min(left));
            if went.is_err() {
                self.tell_notes(world);
            }
            went?;
            if let Some(promises) = &mut self.promises {
                promises.look(world)?;
            }
        }
    }

    fn look(&mut self, world: &World) {
        let all = usize::from(SLOT_COUNT);
        let since = world.elapsed() - core::mem::replace(&mut self.looked, world.elapsed());
        if self.seen.served < all {
            self.outage = Some(self.outage.unwrap_or_default() + since);
            self.current_outage += since;
        }
        let views = core::mem::replace(&mut self.views, world.views());
        if core::mem::take(&mut self.moved) || views != self.views {
            let snapshot = self.snapshot(world);
            let before = core::mem::replace(&mut self.seen, snapshot);
            for (kind, hosts) in self.seen.changes_since(&before) {
                if let Some(what) = Happening::from_change(kind, hosts, self.seen.served) {
                    self.say(world, what);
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

    /// Shows what an observer beside the clients sees.
    fn show(&mut self, world: &World) {
        let Some(portrait) = &mut self.portrait else {
            return;
        };
        let reached = |host| self.beside.is_none_or(|it| world.network().joins(it, host));
        let answers = |host: HostId| world.is_running(host) && reached(host);
        let health = |host: HostId| {
            let doubters = self.doubters.get(&host);
            // What a part of the network thinks that clients do not reach is not heard.
            let doubted = doubters.is_some_and(|by| by.iter().any(|by| reached(*by)));
            match () {
                () if doubted && self.seen.status(&host).failed => Health::Failed,
                () if doubted => Health::Suspected,
                () if !answers(host) => Health::Silent,
                () => Health::Well,
            }
        };
        let hosts = world.hosts().into_iter();
        let looks = hosts.map(|host| Look {
            host,
            health: health(host),
            answers: answers(host),
        });
        let looks: Vec<Look> = looks.collect();
        portrait.look(world, &looks, self.seen.served);
    }

    /// What nodes have written and voted since.
    fn tell_notes(&mut self, world: &mut World) {
        for moment in world.log_mut().take_recorded() {
            self.pass_on(&moment);
        }
    }

    /// Combines the views of all running nodes. A slot belongs to the claimant with the greatest
    /// epoch, and counts as served only if that node is in state `ok` and clients reach it.
    fn snapshot(&mut self, world: &World) -> Snapshot<HostId> {
        let mut snapshot = Snapshot::default();
        self.doubters.clear();
        let hosts = world.hosts().into_iter();
        let mut statuses = vec![Status::default(); hosts.len()];
        let running = hosts.filter_map(|host| Some((host, world.gossip(host)?)));
        let mut running: Vec<(HostId, &Gossip)> = running.collect();
        self.names
            .extend(running.iter().map(|(host, gossip)| (gossip.my_id(), *host)));
        running.sort_by_key(|(_, gossip)| Reverse(gossip.myself().config_epoch));
        let mut taken = SlotSet::new();
        let mut opinions = BTreeSet::new();
        for (host, gossip) in running {
            let slots = gossip.slots_of(&gossip.my_id());
            if gossip.myself().is_primary() && !slots.is_subset(&taken) {
                statuses[host.0 as usize].owns_slots = true;
                let reached = |place| world.network().joins(place, host);
                if gossip.state() == ClusterState::Ok && self.beside.is_none_or(reached) {
                    snapshot.served += slots.difference(&taken).len();
                }
                taken.union_with(&slots);
            }
            // Most nodes doubt the same peers as another node, and only a portrait names the doubting nodes.
            if !opinions.insert(gossip.unwell_digest()) && self.portrait.is_none() {
                continue;
            }
            let suspected = gossip.suspected_ids().map(|id| (id, false));
            for (id, failed) in suspected.chain(gossip.failed_ids().map(|id| (id, true))) {
                let Some(peer) = self.names.get(id) else {
                    continue;
                };
                statuses[peer.0 as usize].suspected |= !failed;
                statuses[peer.0 as usize].failed |= failed;
                if self.portrait.is_some() {
                    self.doubters.entry(*peer).or_default().insert(host);
                }
            }
        }
        snapshot.nodes = (0..).map(HostId).zip(statuses).collect();
        snapshot
    }
}

/// The node that reaches the most others. Where a network is in parts, that is where clients are taken to be: they have lost
/// what a smaller part still serves.
fn beside_most(world: &World) -> Option<HostId> {
    let (network, hosts) = (world.network(), world.hosts());
    let reached = |from: &HostId| {
        let joined = |to: &&HostId| network.joins(*from, **to);
        hosts.iter().filter(joined).count()
    };
    let cut = network.is_cut().then_some(&hosts);
    cut?.iter().copied().max_by_key(reached)
}
