//! What all clients have sent and received, and the checks that compare it with the final data.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shoal_resp::Frame;
use shoal_simworld::World;

use super::request::{COUNTER, LISTS, QUEUE, Request, Stamp, Storage, list_key};
use super::{Cluster, Phase, Rules, SimError, TAGS};
use crate::LogHistory;
use crate::harness::known::Excuse;
use crate::harness::layout::Place;
use crate::harness::losses::{ANY_TIME, Period};
use crate::harness::workloads::number;

/// An acknowledged message.
#[derive(Debug)]
pub(super) struct Message {
    pub(super) channel: usize,
    pub(super) stamp: Stamp,
    pub(super) sent: Duration,
    pub(super) acknowledged: Duration,
    /// Whether an outage may have let a former primary publish it.
    pub(super) may_be_lost: bool,
}

/// Returns the keys that exist during the whole run. Some are in the slots that migrate.
pub(super) fn static_keys() -> impl Iterator<Item = String> {
    let tags = TAGS.into_iter().chain(["d", "e"]);
    tags.flat_map(|tag| (0..2).map(move |number| format!("static{number}{{{tag}}}")))
}

#[derive(Default)]
pub(super) struct History {
    pub(super) rules: Rules,
    pub(super) connections: u64,
    pub(super) acknowledged: u64,
    pub(super) errors: u64,
    pub(super) closed: u64,
    /// The end of the last key-by-key migration, or `Duration::MAX` during one.
    pub(super) listable_since: Duration,
    lists: [LogHistory; LISTS],
    /// The final length of each list.
    pub(super) lengths: [usize; LISTS],
    /// The writes that were answered with an error, and those whose effect a client has seen.
    refused: BTreeSet<Stamp>,
    pub(super) seen: BTreeSet<Stamp>,
    pub(super) pushed: BTreeSet<Stamp>,
    popped: BTreeSet<Stamp>,
    unanswered_pops: usize,
    /// The values to which the counter was set.
    commits: BTreeSet<u64>,
    unanswered_commits: u64,
    pub(super) published: Vec<Message>,
    /// The list, the period and the entry of each acknowledged append.
    pub(super) appends: Vec<(usize, Period, Stamp)>,
    /// The connections that a client has tried to kill, and whether that has succeeded.
    pub(super) killed: BTreeMap<u64, bool>,
    /// The digest of one node's slot map.
    map: Option<u64>,
    /// The last time at which the owner of a slot has changed, or the nodes have disagreed on it.
    pub(super) map_changed_at: Option<Duration>,
    /// The last time at which a proxy has closed a connection to a node.
    pub(super) link_closed_at: Option<Duration>,
    /// The start of the check that pauses a primary, while it runs.
    pub(super) paused_at: Option<Duration>,
    /// How often each check has applied.
    pub(super) counts: BTreeMap<&'static str, u64>,
    pub(super) excuses: BTreeSet<Excuse>,
    /// The observations that only a lost write to one of some keys can explain, by those keys.
    suspicions: BTreeMap<Vec<String>, String>,
}

impl History {
    pub(super) fn new(rules: Rules) -> Self {
        Self {
            rules,
            ..Self::default()
        }
    }

    pub(super) fn count(&mut self, name: &'static str) {
        *self.counts.entry(name).or_default() += 1;
    }

    /// Returns whether a client may get an error or be closed now, and if so, counts `excuse`.
    pub(super) fn tolerates(&mut self, excuse: Excuse) -> bool {
        let is_outage = self.rules.has_outages && self.rules.phase != Phase::Faultless;
        self.excuses.extend(is_outage.then_some(excuse));
        is_outage
    }

    pub(super) fn observe_maps(&mut self, world: &World) {
        for gossip in world.running_hosts().filter_map(|it| world.gossip(it)) {
            let map = gossip.slots_digest();
            if self.map.replace(map).is_some_and(|old| old != map) {
                self.map_changed_at = Some(world.elapsed());
            }
        }
    }

    /// Returns whether all nodes have had the same, unchanged slot map since `time`.
    pub(super) fn is_stable_since(&self, time: Duration) -> bool {
        self.map_changed_at < Some(time)
    }

    pub(super) fn note_published(
        &mut self,
        channel: usize,
        stamp: Stamp,
        [sent, now]: [Duration; 2],
    ) {
        self.published.push(Message {
            channel,
            stamp,
            sent,
            acknowledged: now,
            may_be_lost: self.rules.has_outages && !self.is_stable_since(sent),
        });
    }

    /// Records a request as unanswered.
    pub(super) fn note_sent(&mut self, request: &Request, now: Duration) {
        match request {
            Request::Append { entries, .. } => {
                for (list, stamp) in entries {
                    self.lists[*list].append(stamp.0, now, None);
                }
            }
            Request::Muted(Some((list, stamp))) => self.lists[*list].append(stamp.0, now, None),
            Request::Kill(number) => _ = self.killed.entry(*number).or_default(),
            Request::Pop => self.unanswered_pops += 1,
            Request::Commit(_) => self.unanswered_commits += 1,
            _ => {}
        }
    }

    /// Records that a request was answered with an error, and so must have had no effect.
    pub(super) fn note_refused(&mut self, request: &Request) {
        self.errors += 1;
        match request {
            Request::Append {
                entries, message, ..
            } => {
                self.refused
                    .extend(entries.iter().map(|it| it.1).chain(*message));
            }
            Request::Push(stamp) | Request::Publish(_, stamp) => _ = self.refused.insert(*stamp),
            Request::Pop => self.note_popped(None),
            Request::Commit(_) => self.note_commit(None),
            _ => {}
        }
    }

    pub(super) fn note_appended(&mut self, list: usize, stamp: Stamp, [sent, now]: [Duration; 2]) {
        self.acknowledged += 1;
        self.appends.push((list, [sent, now], stamp));
        self.lists[list].append(stamp.0, sent, Some(now));
    }

    pub(super) fn note_read(
        &mut self,
        list: usize,
        entries: &[Stamp],
        [sent, now]: [Duration; 2],
    ) -> Result<(), SimError> {
        self.check_entries(&list_key(list), entries)?;
        // Without synchronous replication, a former primary can serve a stale read.
        if self.rules.is_synchronous {
            self.lists[list].read(entries.iter().map(|it| it.0).collect(), sent, now);
        }
        Ok(())
    }

    /// Checks that a list has each connection's entries at most once, and in the order sent.
    fn check_entries(&mut self, key: &str, entries: &[Stamp]) -> Result<(), SimError> {
        let mut last = BTreeMap::new();
        for (index, stamp) in entries.iter().enumerate() {
            if let Some(earlier) = last.insert(stamp.connection(), stamp)
                && earlier >= stamp
            {
                ensure!(
                    !entries[..index].contains(stamp),
                    "the write of {stamp:?} to {key} has executed twice"
                );
                return Err(SimError::Wrong(format!(
                    "the write of {earlier:?} to {key} has overtaken that of {stamp:?}"
                )));
            }
        }
        self.seen.extend(entries);
        Ok(())
    }

    pub(super) fn note_popped(&mut self, job: Option<Stamp>) {
        self.unanswered_pops -= 1;
        self.seen.extend(job);
        if job.is_some_and(|it| !self.popped.insert(it)) {
            self.note_loss([QUEUE], format!("the job {job:?} was popped twice"));
        }
    }

    pub(super) fn note_commit(&mut self, value: Option<u64>) {
        self.unanswered_commits -= 1;
        if value.is_some_and(|it| !self.commits.insert(it)) {
            self.note_loss(
                [COUNTER],
                format!("two watched transactions have written {value:?}"),
            );
        }
    }

    /// Records a failure, unless the run turns out to excuse a lost write to one of `keys`.
    pub(super) fn note_loss(&mut self, keys: impl IntoIterator<Item: Into<String>>, text: String) {
        let keys = keys.into_iter().map(Into::into).collect();
        self.suspicions.entry(keys).or_insert(text);
    }

    /// Reads the data from the nodes of the recovered cluster, and checks the whole history.
    pub(super) fn verify(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        for list in 0..LISTS {
            let (key, sent) = (list_key(list), cluster.world.elapsed());
            let entries = self.read_list(cluster, &key, self.rules.storage_of(list))?;
            self.lengths[list] = entries.len();
            for (_, period, stamp) in self.appends.iter().filter(|it| it.0 == list) {
                ensure!(
                    entries.contains(stamp)
                        || cluster
                            .losses
                            .excuses(Place::of(self.rules.db, &key), *period),
                    "{key} has lost the write of {stamp:?} in {period:?}"
                );
            }
            let log = entries.iter().map(|it| it.0).collect();
            self.lists[list].read(log, sent, cluster.world.elapsed());
            if let Err(anomaly) = self.lists[list].check() {
                self.note_loss([&key], format!("{key} is not linearizable: {anomaly}"));
            }
        }
        let jobs = BTreeSet::from_iter(self.read_list(cluster, QUEUE, Storage::BuiltIn)?);
        let lost = &(&self.pushed - &self.popped) - &jobs;
        if lost.len() > self.unanswered_pops {
            self.note_loss(
                [QUEUE],
                format!("the jobs {lost:?} were popped for no client"),
            );
        }
        if let Some(job) = jobs.intersection(&self.popped).next() {
            self.note_loss(
                [QUEUE],
                format!("the popped job {job:?} is still in the queue"),
            );
        }
        let reply = cluster.ask_key_in(self.rules.db, &self.rules.storage.get_counter())?;
        let (counter, commits) = (number(&reply).unwrap_or(0), self.commits.len() as u64);
        if !(commits..=commits + self.unanswered_commits).contains(&counter) {
            self.note_loss(
                [COUNTER],
                format!("{commits} increments have led to {counter}"),
            );
        }
        let applied = Vec::from_iter(self.refused.intersection(&self.seen));
        ensure!(
            applied.is_empty(),
            "the writes of {applied:?} have executed, but were answered with errors"
        );
        for (keys, text) in &self.suspicions {
            let mut places = keys.iter().map(|it| Place::of(self.rules.db, it));
            ensure!(
                places.any(|it| cluster.losses.excuses(it, ANY_TIME)),
                "{text}"
            );
            self.excuses.insert(Excuse::AnomalyAfterLoss);
        }
        Ok(())
    }

    fn read_list(
        &mut self,
        cluster: &mut Cluster,
        key: &str,
        storage: Storage,
    ) -> Result<Vec<Stamp>, SimError> {
        let reply = cluster.ask_key_in(self.rules.db, &storage.read(key))?;
        let entries = stamps(&reply);
        let entries = entries.ok_or_else(|| SimError::Wrong(format!("{key} is {reply:?}")))?;
        self.check_entries(key, &entries)?;
        Ok(entries)
    }
}

pub(super) fn stamps(frame: &Frame) -> Option<Vec<Stamp>> {
    // `JSON.RESP` starts an array with a bracket.
    let is_bracket = |it: &&Frame| it.as_bytes() == Some(b"[");
    let items = frame.as_items()?.iter().skip_while(is_bracket);
    items.map(|it| number(it).map(Stamp)).collect()
}
