//! Keeps a standby current, and promotes it.

mod batch;
mod checksum;
mod comparison;
mod error_counts;
mod fence;
mod follower;
mod large;
mod layout;
pub(crate) mod leftovers;
mod marker;
mod memory;
mod note;
mod overwrite;
mod rebuild;
mod room;
mod round_trip;
mod schedule;
pub(crate) mod status;

use core::cell::OnceCell;
use core::cmp::Reverse;
use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_observer::Info;
use shoal_slots::{Address, Instant, Slot, SlotSet};

use crate::archive::Archive;
use crate::connection::text;
use crate::error::{Error, Result};
use crate::event::Event;
use crate::format::Index;
use crate::io::Io;
use crate::piece::STAGING_PREFIX;
use crate::probe;
use crate::restore::{Evaluator, RestoreConfig, Spooled};
use crate::store::{RETRY_TIMEOUT, Store};
use crate::target::{Locator, Target};
use crate::writer::Writer;
use fence::{Fence, become_writer};
use follower::Follower;
pub(crate) use marker::Marker;
use note::{Decision, Note};
use schedule::Schedule;

/// The range of the pauses while the archive is broken. Each attempt may read a whole snapshot.
const REPAIR_PAUSE_MIN: Duration = Duration::from_secs(1);
const REPAIR_PAUSE_MAX: Duration = Duration::from_secs(60);
/// The time for which each attempt of a promotion waits for the replicas.
const REPLICA_PATIENCE: Duration = Duration::from_secs(5);
/// The interval at which a follower looks for the next index.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The number of reads after which a follower lists the store instead, which costs more.
const POLLS_MAX: u32 = 10;

/// The settings of [`Task::follow`](crate::Task::follow) and [`Task::promote`](crate::Task::promote).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct StandbyConfig {
    /// Any node of the standby. All its nodes must have the option `standby yes`.
    pub node: Address,
    /// The extensions whose commands the archive may have. Default: none.
    pub extensions: Extensions,
    /// Whether a promotion takes the standby as it is, without reading the archive. It then reports
    /// [`Event::Unverified`], and any [`Event::Incomplete`]. Default: `false`.
    pub force: bool,
    /// Whether to follow a source that has lost its data, and so to delete the standby's copy,
    /// instead of failing with [`Error::SourceLostData`]. Default: `false`.
    pub accepts_loss: bool,
    /// Like [`RestoreConfig::partition_len`], for a rebuild.
    pub partition_len: usize,
    /// Further nodes of the standby, which are tried if `node` is down at the start. Default: none.
    pub other_nodes: Vec<Address>,
    /// The time between the starts of a follower's comparisons of the standby with the archive. Zero
    /// turns them off. Default: one day.
    pub compare_interval: Duration,
    /// Whether a promotion without `force` compares all keys however long that takes, and fails if it
    /// cannot. Default: `false`, with which it may report [`Event::Uncompared`] instead.
    pub must_compare: bool,
}

impl StandbyConfig {
    /// Returns the default settings.
    #[must_use]
    pub fn new(node: Address) -> Self {
        Self {
            partition_len: RestoreConfig::new(node.clone()).partition_len,
            node,
            extensions: Extensions::default(),
            force: false,
            accepts_loss: false,
            other_nodes: Vec::new(),
            compare_interval: Duration::from_secs(86_400),
            must_compare: false,
        }
    }

    /// Returns a locator for the first node that leads to all primaries, or else for the first that
    /// answers.
    async fn locate(&self, io: &Io, timeout: Duration) -> Locator {
        let mut fallback = Locator::new(io, &self.node, timeout);
        if self.other_nodes.is_empty() {
            return fallback;
        }
        for node in [&self.node].into_iter().chain(&self.other_nodes) {
            let mut locator = Locator::new(io, node, timeout);
            if locator.try_connect(&mut Vec::new()).await.is_ok() {
                return locator;
            } else if fallback.members.is_empty() && !locator.members.is_empty() {
                fallback = locator;
            }
        }
        fallback
    }

    fn for_restore(&self) -> RestoreConfig {
        let mut config = RestoreConfig::new(self.node.clone());
        (config.extensions, config.partition_len) = (self.extensions.clone(), self.partition_len);
        config
    }
}

pub(crate) async fn follow(io: Io, config: StandbyConfig) -> Result<()> {
    let mut head = Archive::new(Store::new(&io)).head().await?;
    let mut locator = config.locate(&io, Duration::MAX).await;
    let mut pause = REPAIR_PAUSE_MIN;
    let mut schedule = Schedule::default();
    let standby = Standby {
        archive: Archive::new(Store::retrying_forever(&io)),
        fence: Fence::new(&io, false),
        comparison_deadline: OnceCell::new(),
        io,
        config,
    };
    loop {
        let target = locator.connect().await?;
        let on_progress = || {
            locator.reset_timeout();
            pause = REPAIR_PAUSE_MIN;
        };
        let Err(error) = standby
            .follow(target, &mut head, &mut schedule, on_progress)
            .await;
        // The promotion may need the same temporary space.
        if fence::is_promotion(&error) {
            schedule.abandon(&standby.io);
        }
        Store::clear_scratch(&standby.io).await?;
        let needs_snapshot = match error {
            Error::Replay(_) => head.tracks.iter().any(|it| it.snapshot.is_broken()),
            _ => error.is_loss() || error == Error::NoArchive,
        };
        if needs_snapshot {
            standby.io.notice(format!(
                "Waiting for a new snapshot, which SIGUSR1 to the archiver starts. {error}"
            ));
            standby.io.sleep(pause).await;
            pause = REPAIR_PAUSE_MAX.min(pause * 2);
        } else {
            locator.back_off(error).await?;
        }
    }
}

pub(crate) async fn promote(io: Io, config: StandbyConfig) -> Result<()> {
    let mut locator = config.locate(&io, RETRY_TIMEOUT).await;
    let standby = Standby {
        archive: Archive::new(Store::new(&io)),
        fence: Fence::new(&io, true),
        comparison_deadline: OnceCell::new(),
        io,
        config,
    };
    let mut decision = None;
    loop {
        let target = locator.connect().await?;
        match standby
            .promote(target, &locator.members, &mut decision)
            .await
        {
            Ok(()) => return Ok(()),
            Err(error) => locator.back_off(error).await?,
        }
        Store::clear_scratch(&standby.io).await?;
    }
}

struct Standby {
    io: Io,
    config: StandbyConfig,
    archive: Archive,
    fence: Fence,
    /// The end of a promotion's optional comparison. All attempts share it, so that a comparison that
    /// keeps breaking the connections cannot prevent the promotion.
    comparison_deadline: OnceCell<Instant>,
}

impl Standby {
    async fn follow(
        &self,
        mut target: Target,
        head: &mut Rc<Index>,
        schedule: &mut Schedule,
        mut on_progress: impl FnMut(),
    ) -> Result<Infallible> {
        self.fence.raise(&mut target).await?;
        become_writer(&mut target).await?;
        if Note::PROMOTED.read(&mut target).await?.is_some() {
            return Err(Error::NotStandby(self.config.node.clone()));
        }
        // An earlier follower may have applied further indexes before it was fenced.
        *head = self.archive.head().await?;
        let (mut follower, id) = (Follower::open(self, target, head).await?, head.archive);
        let mut fits = true;
        while head.archive == id {
            follower.advance(head, false).await?;
            on_progress();
            let fit = memory::check_fit(&mut follower.target).await;
            match (core::mem::replace(&mut fits, fit.is_ok()), fit) {
                (true, Err(error @ Error::Full(..))) => self.io.notice(error.to_string()),
                (false, Err(Error::Full(..))) => {}
                (_, fit) => fit?,
            }
            if let Some(time) = follower.reached().filter(|_| fits) {
                self.io.emit(Event::Applied(time));
            }
            schedule.step(&mut follower, head).await?;
            *head = self.next_head(head.number).await?;
        }
        Err(Error::Unsuitable(
            "The location now holds another archive".into(),
        ))
    }

    /// Waits a few seconds for an index after `number`, and returns the newest one.
    async fn next_head(&self, mut number: u64) -> Result<Rc<Index>> {
        let mut newest = None;
        for _ in 0..POLLS_MAX {
            match (self.archive.index(number + 1).await, newest.take()) {
                (Err(Error::Missing(_)), Some(newest)) => return Ok(newest),
                (Err(Error::Missing(_)), None) => self.io.sleep(POLL_INTERVAL).await,
                (index, _) => (newest, number) = (Some(index?), number + 1),
            }
        }
        self.archive.head().await
    }

    async fn promote(
        &self,
        mut target: Target,
        members: &[Address],
        decision: &mut Option<Decision>,
    ) -> Result<()> {
        self.fence.raise(&mut target).await?;
        let (stored, mut markers) = (Note::PROMOTED.read(&mut target).await?, None);
        let decided = match decision.clone().or(stored.as_deref().map(Decision::parse)) {
            Some(decided) => self.resume(decided, stored.is_some(), &mut target).await?,
            None => {
                let decided;
                become_writer(&mut target).await?;
                match self.config.force {
                    true => decided = take_as_is(&mut target).await?,
                    false => (target, decided) = self.finish(target).await?,
                }
                Note::PROMOTED.write(&mut target, &decided.encode()).await?;
                *decision = Some(decided.clone());
                // A full cache would otherwise evict keys for them.
                markers = Some(delete_own_keys(&mut target, &decided.incomplete).await?);
                decided
            }
        };
        *decision = Some(decided.clone());
        self.switch_off(&mut target, members).await?;
        *decision = Some(Decision {
            is_open: true,
            ..decided.clone()
        });
        for primary in &mut target.primaries {
            primary.connection.query("CLIENT IMPORT-SOURCE OFF").await?;
        }
        // Without the markers, a later attempt would trust the time from before a loss.
        if stored.is_some_and(|it| it != decided.encode()) {
            match Note::PROMOTED.write(&mut target, &decided.encode()).await {
                // Clients may have filled the node, which must not prevent the cleanup.
                Err(Error::Full(..)) => {}
                result => result?,
            }
        }
        let markers = match markers {
            Some(markers) => markers,
            // An interruption or a failover may have left further keys.
            None => delete_own_keys(&mut target, &decided.incomplete).await?,
        };
        // One at a time, because the absence of the first shows that the others are not needed.
        for marker in markers.chunks(1) {
            leftovers::unlink(&mut target, marker).await?;
        }
        target.await_replicas().await?;
        Note::PROMOTED.delete(&mut target).await?;
        if !decided.is_compared {
            let text = "The promotion has not compared all keys with the archive";
            self.io.unverified(text.into());
        }
        if !decided.incomplete.is_empty() {
            let (set, slots) = (target.unsharded.unwrap_or_default(), decided.incomplete);
            let databases = set
                .iter()
                .filter(|db| set.slot_of(*db).is_some_and(|it| slots.contains(it)));
            self.io.emit(Event::Incomplete {
                databases: databases.map(|it| it as u32).collect(),
                slots: Box::new(target.unsharded.map_or(SlotSet::full(), |_| slots)),
            });
        }
        self.io.emit(Event::Promoted(decided.applied));
        Ok(())
    }

    /// Returns the decision of an interrupted attempt, provided that the standby still has its data.
    async fn resume(
        &self,
        mut decided: Decision,
        is_stored: bool,
        target: &mut Target,
    ) -> Result<Decision> {
        let (all, usable) = (
            marker::read_all(target).await?,
            marker::usable_slots(target).await?,
        );
        // The shard with the decision loses its last marker only once all primaries accept writes.
        let home = Note::PROMOTED.owner(target);
        let was_opened = is_stored && all.markers.iter().all(|it| target.owner(it.slot) != home);
        let applied = marker::applied(&all.markers, target, &usable);
        if decided.is_open || was_opened || applied >= decided.applied {
            return Ok(decided);
        } else if !self.config.force {
            return Err(Error::Unsuitable(
                "A primary of the standby has lost data during the promotion, probably in a restart. \
                 Run the command again. If it still fails, add --force, and then restore the missing \
                 keys with --until latest --keep"
                    .into(),
            ));
        }
        decided.applied = None;
        decided.is_compared = false;
        Ok(decided)
    }

    /// Applies the rest of the archive.
    async fn finish(&self, target: Target) -> Result<(Target, Decision)> {
        let (head, newest) = self.archive.readable_head().await?;
        if newest > head.number {
            return Err(self.archive.loss_of(newest).await);
        }
        let time = head
            .latest
            .time()
            .ok_or(Error::Gap(head.latest.missing()))?;
        let mut follower = Follower::open(self, target, &head).await?;
        follower.advance(&head, true).await?;
        let is_compared = schedule::compare_finally(&mut follower, &head).await?;

        // Add the keys that had already left the slots that the source was moving key by key.
        let (mut target, restore) = (follower.target, self.config.for_restore());
        let mut moved = Evaluator::new(&self.io, &self.archive, &restore, time);
        for part in &head.latest.parts {
            if let Some(importer) = &part.importer {
                target.keep_alive(moved.add(importer, &part.slots)).await?;
                marker::invalidate(&mut target, &part.slots.intersection(&follower.usable)).await?;
            }
        }
        if moved.plan.keys > 0 {
            let mut keys = Spooled::new(&self.io, moved.keys, moved.plan.keys);
            let copy = async |writer: &mut Writer| keys.copy(writer, &[], false).await;
            Writer::for_standby(&target)
                .using(&mut target, copy)
                .await?;
            target.select(0).await?;
        }
        memory::check_fit(&mut target).await?;
        if let Some(replica) = target.lagging_replica(REPLICA_PATIENCE).await? {
            let text =
                format!("the replica {replica} does not have the data, which only --force accepts");
            return Err(Error::Unavailable(self.config.node.clone(), text));
        }
        let (applied, incomplete) = (Some(time), SlotSet::new());
        Ok((
            target,
            Decision {
                applied,
                incomplete,
                is_compared,
                is_open: false,
            },
        ))
    }

    /// Sets `standby no` on all nodes. Fails unless that has taken effect on every primary.
    async fn switch_off(&self, target: &mut Target, members: &[Address]) -> Result<()> {
        let first = &mut target.primaries[0];
        if first.probe.cluster.get("cluster_membership").is_some() {
            first
                .connection
                .query("CLUSTER CONFIG-SET standby no")
                .await?;
        } else {
            let (query, identity) = match target.unsharded {
                Some(_) => {
                    let id = first.connection.query("CLUSTER MYID").await?;
                    ("CLUSTER NODES", text(&id).to_owned())
                }
                None => ("INFO replication", first.replid.to_string()),
            };
            let replicas = first
                .probe
                .replication
                .replicas()
                .filter(|_| target.unsharded.is_none());
            let replicas = replicas.filter_map(|line| {
                Some(Address::new(
                    Info::subfield(line, "ip")?,
                    Info::subfield(line, "port")?.parse().ok()?,
                ))
            });
            for address in members.iter().cloned().chain(replicas) {
                if let Err(error) = self.switch_node_off(&address, query, &identity).await {
                    let text =
                        format!("Set `standby no` in this node's configuration yourself. {error}");
                    // Such a node has the option from its command line, which no tool can change.
                    match text.contains("without a config file") {
                        true => self.io.notice(text),
                        false => self.io.unverified(text),
                    }
                }
            }
        }
        for primary in &mut target.primaries {
            if Info::from(&primary.connection.query("INFO replication").await?)
                .get("standby")
                .is_some()
            {
                return Err(primary
                    .connection
                    .unavailable("the node is still a standby"));
            }
        }
        Ok(())
    }

    /// Changes the node at `address`, if its reply to `query` contains `identity`. A node of another
    /// standby may have taken over the address.
    async fn switch_node_off(&self, address: &Address, query: &str, identity: &str) -> Result<()> {
        let (mut connection, _) = probe::connect(&self.io, address).await?;
        if !text(&connection.query(query).await?).contains(identity) {
            return Err(connection.unavailable("the node does not belong to this standby"));
        }
        connection.query("CONFIG SET standby no").await?;
        connection.query("CONFIG REWRITE").await.map(drop)
    }
}

/// Returns the state of the standby according to its markers.
async fn take_as_is(target: &mut Target) -> Result<Decision> {
    target.await_replicas().await?;
    let (all, usable) = (
        marker::read_all(target).await?,
        marker::usable_slots(target).await?,
    );
    let evicted = memory::evicting_slots(target).await?.intersection(&usable);
    let incomplete = marker::incomplete(&all, target, &usable).union(&evicted);
    let applied = marker::applied(&all.markers, target, &usable).filter(|_| incomplete.is_empty());
    Ok(Decision {
        applied,
        incomplete,
        is_compared: false,
        is_open: false,
    })
}

/// Deletes the keys of the follower, including unfinished large values. Keeps the decision, and the
/// marker of each shard that proves how recent its data is. Returns those markers, starting with
/// that of the decision's shard.
async fn delete_own_keys(target: &mut Target, incomplete: &SlotSet) -> Result<Vec<(u32, Bytes)>> {
    let mut markers = marker::read_all(target).await?.markers;
    let home = Note::PROMOTED.owner(target);
    markers.sort_by_key(|it| {
        (
            target.owner(it.slot) != home,
            Reverse(it.marker.and_then(|it| it.applied)),
        )
    });
    let (mut shards, mut newest, mut names) = (BTreeSet::new(), Vec::new(), Vec::new());
    for found in markers {
        let list = match shards.insert(target.owner(found.slot)) {
            true => &mut newest,
            false => &mut names,
        };
        list.push((found.db, Bytes::from(found.key)));
    }
    if !incomplete.is_empty() {
        leftovers::list(target, incomplete, async |_, db, key| {
            let is_unfinished = key.starts_with(STAGING_PREFIX.as_bytes());
            names.extend(is_unfinished.then(|| (db, Bytes::copy_from_slice(key))));
            Ok(())
        })
        .await?;
    }
    leftovers::unlink(target, &names).await?;
    Note::DISPLACED.delete(target).await?;
    Note::COMPARED.delete(target).await?;
    Note::HALTED.delete(target).await.map(|()| newest)
}

/// Classifies the error reply to a write in `slot`.
fn refusal(target: &Target, slot: Slot, error: &[u8]) -> Error {
    let address = &target.primaries[target.owner(slot)].connection.address;
    match error.starts_with(b"STANDBY") {
        true => Error::NotStandby(address.clone()),
        false => Error::of_reply(address, error),
    }
}
