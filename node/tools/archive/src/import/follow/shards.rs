//! The shards of the source. Passes the reader's events to them, and decides which shard each slot
//! follows.

use core::cell::RefCell;
use core::ops::{Deref, DerefMut};
use core::time::Duration;
use std::rc::Rc;

use shoal_observer::Info;
use shoal_slots::{Address, DatabaseSet, Instant, SlotSet};

use super::cut_over::Checkpoint;
use super::feed::{Feed, refusal};
use super::history::History;
use super::inbox::Event;
use super::replay::{Replay, Scope};
use super::shard::Shard;
use super::slots::Slots;
use super::{Follower, RETRY_TIMEOUT, Stop};
use crate::DatabaseMap;
use crate::command::Dialect;
use crate::event::ReadEvent;
use crate::import::Servers;
use crate::import::servers::slots_of;
use crate::io::{Io, suspend};
use crate::mark::{Mark, TrackId};

/// The time without moving slots after which a rebalance is taken to have ended.
const SETTLING_PERIOD: Duration = Duration::from_secs(2);

pub(super) struct Shards {
    /// One shard for each of the reader's tracks, and those whose slots wait for a new track.
    list: Vec<Shard>,
    /// Shared with the session, which fills it while it waits for other work.
    feed: Rc<RefCell<Feed>>,
    /// The handle for the source.
    io: Io,
    /// The dialect of a shard until its first `INFO`.
    dialect: Dialect,
    scope: Scope,
    databases: DatabaseMap,
    pub(super) is_cluster: bool,
    unsharded: DatabaseSet,
    unsharded_in_target: DatabaseSet,
    /// The number of slots that the source served at the start.
    slot_count: usize,
    /// The last time at which a slot was moving or being copied again.
    moved: Option<Instant>,
    /// Warnings about events during which clients may have been unable to write.
    pub(super) interruptions: Vec<String>,
}

impl Shards {
    pub(super) fn new(
        feed: Rc<RefCell<Feed>>,
        follower: &Follower,
        source: &Servers,
        unsharded_in_target: DatabaseSet,
    ) -> Self {
        let mut shards = Self {
            list: Vec::new(),
            feed,
            io: follower.io.for_source(),
            dialect: Dialect::new(&follower.extensions, &Info::default()),
            scope: follower.scope,
            databases: follower.databases.clone(),
            is_cluster: source.slots().covered() > 0,
            unsharded: source.unsharded,
            unsharded_in_target,
            slot_count: 0,
            moved: None,
            interruptions: Vec::new(),
        };
        for (index, (node, info)) in source.nodes().iter().enumerate() {
            let slots = shards.served_by(source, node);
            shards.slot_count += slots.len();
            shards.add(None, node.clone(), slots);
            // The source can fail before the snapshot that replaces an earlier copy.
            if !follower.histories.is_empty() {
                shards[index].history = History::of(info, follower.scope);
            }
        }
        shards
    }

    /// Returns the shards that any slot follows.
    pub(super) fn active(&self) -> impl Iterator<Item = &Shard> {
        self.iter().filter(|shard| shard.is_active())
    }

    /// Returns the address of a standalone source.
    pub(super) fn server(&self) -> Address {
        self.feed.borrow().server().clone()
    }

    /// Follows a failover of a standalone source.
    pub(super) fn set_server(&mut self, new: &Address) {
        let old = self.server();
        if old != *new {
            self.feed.borrow_mut().relocate(new.clone());
            self.report_failover(&old, new);
            self.iter_mut().for_each(|it| it.set_primary(new.clone()));
        }
    }

    /// Distributes the reader's events until an inbox is full.
    pub(super) fn receive(&mut self) -> Result<(), Stop> {
        while self.has_room() {
            let Some(events) = self.feed.borrow_mut().pop() else {
                break;
            };
            events.into_iter().try_for_each(|it| self.handle(it))?;
        }
        Ok(())
    }

    /// Like [`Self::receive`], but waits up to `limit` for the first events.
    pub(super) async fn wait(&mut self, limit: Duration) -> Result<(), Stop> {
        // The reader may have paused for events that have been taken since.
        self.feed.borrow_mut().fill()?;
        let end = self.io.now() + limit;
        while (!self.has_room() || self.feed.borrow().is_empty()) && !self.io.is_due(end) {
            suspend().await;
        }
        self.receive()
    }

    /// Removes the shards that have neither a track nor slots. This changes the indices.
    pub(super) fn prune(&mut self) {
        while self.len() > 1
            && let Some(index) = self
                .iter()
                .position(|it| it.track.is_none() && !it.is_active())
        {
            let counters = self.list.remove(index).replay.counters;
            self.list[0].replay.counters += counters;
        }
    }

    /// Returns the disconnected shard that the new snapshot of shard `index` replaces, and the
    /// slots that both have. If there is none, the new shard adopts its slots later.
    pub(super) async fn predecessor(&mut self, index: usize) -> Option<(usize, SlotSet)> {
        let owned = match self.is_cluster {
            true => self[index].sampler.slots().await.ok()?,
            false => SlotSet::full(),
        };
        self.iter().enumerate().find_map(|(old, shard)| {
            let slots = shard.replay.slots().followed();
            let common = slots.intersection(&owned);
            (!shard.is_connected && common.len() * 2 > slots.len()).then_some((old, common))
        })
    }

    /// Makes the snapshot of shard `new` load `slots`, which have followed shard `old`.
    pub(super) fn replace(&mut self, old: usize, new: usize, slots: SlotSet) {
        let [from, to] = [old, new].map(|index| self[index].address().clone());
        self.report_failover(&from, &to);
        if let Ok([old, new]) = self.list.get_disjoint_mut([old, new]) {
            new.succeed(old, Slots::new(slots, self.unsharded));
        }
    }

    /// Makes shard `index` adopt its new slots, when its replay has reached `mark`. Returns the
    /// shards that those slots have followed until now, each with its share.
    pub(super) fn adopt(&mut self, index: usize, mark: &Mark) -> Vec<(usize, SlotSet)> {
        let mut gained = stable_slots(mark).intersection(&self[index].owned);
        gained.subtract(self[index].replay.slots().followed());
        if gained.is_empty() || !self[index].is_connected {
            return Vec::new();
        }
        // A former owner claims its slots until it learns of the higher epoch.
        let prevails = |it: &&Shard| it.is_connected && it.epoch.is_none_or(|it| it >= mark.epoch);
        for rival in self.iter().filter(prevails) {
            gained.subtract(rival.replay.slots().followed());
        }
        let mut former_owners = Vec::new();
        for (former, shard) in self.iter_mut().enumerate() {
            let slots = gained.intersection(shard.replay.slots().followed());
            if !slots.is_empty() {
                former_owners.push((former, slots));
            }
            shard.replay.release(&gained);
        }
        self[index].replay.adopt(&gained);
        former_owners
    }

    /// Returns the number of slots that follow no shard, or are being copied again.
    pub(super) fn moving_slots(&self) -> usize {
        let count = |set: fn(&Slots) -> &SlotSet| -> usize {
            self.iter().map(|it| set(it.replay.slots()).len()).sum()
        };
        self.slot_count.saturating_sub(count(Slots::followed)) + count(Slots::adopted)
    }

    /// Reports the start of a rebalance. Returns whether none is in progress.
    pub(super) fn settle(&mut self) -> bool {
        let was_settled = self
            .moved
            .is_none_or(|at| self.io.now() - at >= SETTLING_PERIOD);
        if self.moving_slots() == 0 {
            return was_settled;
        }
        if was_settled {
            let text = "The source has moved slots. Copying them again from their new owners";
            self.interruptions.push(text.into());
        }
        self.moved = Some(self.io.now());
        false
    }

    /// Returns whether a migration may have left copies of a key on two primaries.
    pub(super) fn may_have_duplicates(&self) -> bool {
        self.moved
            .is_some_and(|at| self.io.now() - at < RETRY_TIMEOUT)
            || self.active().any(|it| it.replay.slots().is_importing())
    }

    /// Returns the index and the checkpoint of the shard of each primary in `source`. Returns
    /// `None` unless each slot follows its owner there.
    pub(super) fn checkpoints(&self, source: &Servers) -> Option<Vec<(usize, Checkpoint)>> {
        let checkpoints = source.nodes().iter().map(|(node, info)| {
            let (checkpoint, slots) = (Checkpoint::of(info)?, self.served_by(source, node));
            let index = self
                .iter()
                .position(|it| *it.replay.slots().followed() == slots)?;
            (checkpoint.belongs_to(&self[index].replay)).then_some((index, checkpoint))
        });
        let checkpoints = checkpoints.collect::<Option<Vec<_>>>()?;
        (checkpoints.len() == self.active().count()).then_some(checkpoints)
    }

    fn served_by(&self, source: &Servers, node: &Address) -> SlotSet {
        match self.is_cluster {
            true => slots_of(source.slots(), node),
            false => SlotSet::full(),
        }
    }

    fn has_room(&self) -> bool {
        !self.iter().any(|shard| shard.inbox.is_full())
    }

    fn add(&mut self, track: Option<TrackId>, primary: Address, slots: SlotSet) {
        let mut replay = Replay::new(Slots::new(slots, self.unsharded), self.scope);
        replay.databases = self.databases.clone();
        replay.dialect = self.dialect.clone();
        replay.unsharded = self.unsharded_in_target;
        let mut shard = Shard::new(&self.io, track, primary, replay);
        if !self.is_cluster {
            shard.inbox.confirmed = u64::MAX;
        }
        self.list.push(shard);
    }

    /// Calls `update` with the shard of `track`.
    fn with(&mut self, track: TrackId, update: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.iter_mut().find(|it| it.track == Some(track)) {
            update(shard);
        }
    }

    fn handle(&mut self, event: ReadEvent) -> Result<(), Stop> {
        match event {
            ReadEvent::Connected { track, address } => self.connect(track, self.resolve(&address)),
            ReadEvent::Change { track, change } => {
                let now = self.io.unix().0;
                self.with(track, |it| it.inbox.push_change(change, now));
            }
            ReadEvent::Advanced { track, position } => {
                self.with(track, |it| it.inbox.push(Event::Offset(position.offset.0)));
            }
            ReadEvent::Mark { track, mark } => {
                if mark.unsharded.unwrap_or_default() != self.unsharded {
                    let reason = "The source has changed its unsharded databases";
                    return Err(Stop::Restart(reason.into()));
                }
                self.with(track, |it| it.handle_mark(stable_slots(&mark), mark));
            }
            ReadEvent::Disconnected { track, reason } => {
                if self.active().any(|it| it.track == Some(track)) {
                    (self.interruptions).push(format!("Reconnecting to the source ({reason})"));
                }
                self.with(track, |it| it.is_connected = false);
            }
            ReadEvent::Ended { track } => {
                self.with(track, |it| (it.track, it.is_connected) = (None, false));
            }
            ReadEvent::Failed {
                address,
                reason,
                is_permanent,
            } => {
                let address = self.resolve(&address);
                if is_permanent {
                    return Err(refusal(&address, &reason));
                }
                let mut failed = self.iter_mut().filter(|it| *it.address() == address);
                failed.try_for_each(|it| it.handle_failure(&reason))?;
            }
        }
        Ok(())
    }

    /// Converts an address of the reader, whose event may precede [`Self::set_server`].
    fn resolve(&self, address: &Address) -> Address {
        match self.is_cluster {
            true => address.clone(),
            false => self.server(),
        }
    }

    fn connect(&mut self, track: TrackId, primary: Address) {
        let Some(shard) = self.iter_mut().find(|it| it.track == Some(track)) else {
            return self.add(Some(track), primary, SlotSet::new());
        };
        shard.is_connected = true;
        let old = shard.address().clone();
        if old != primary {
            shard.set_primary(primary.clone());
            self.report_failover(&old, &primary);
        }
    }

    fn report_failover(&mut self, old: &Address, new: &Address) {
        if old != new {
            (self.interruptions).push(format!("The source {old} has failed over to {new}"));
        }
    }
}

impl Deref for Shards {
    type Target = [Shard];

    fn deref(&self) -> &[Shard] {
        &self.list
    }
}

impl DerefMut for Shards {
    fn deref_mut(&mut self) -> &mut [Shard] {
        &mut self.list
    }
}

/// Returns the slots of which a primary has all keys.
fn stable_slots(mark: &Mark) -> SlotSet {
    let migrating = mark.migrating.iter().map(|(slot, _)| slot);
    (mark.slots).difference(&migrating.chain(&mark.importing).copied().collect())
}
