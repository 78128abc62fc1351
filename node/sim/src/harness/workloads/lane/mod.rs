//! A *lane*: the keys of one hash tag, with a single writer whose commands a model predicts.
//!
//! The writer executes each operation on the model first, so every state that a node may hold is
//! known. Each new connection starts by reading all keys. That shows whether an operation without a
//! reply has survived, and the model continues from the state that was read.

mod model;
mod operation;

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, number, split, words};
use crate::harness::cluster::Cluster;
use crate::harness::generator::Target;
use crate::harness::known::Excuse;
use crate::harness::losses::{ANY_TIME, Period};
pub(crate) use model::Model;
use model::State;
use operation::{Operation, Operations};

/// The amount by which absolute expiry times are postponed, so that none is reached during a run.
const EXPIRY_SHIFT_MILLIS: u64 = 30 * 86_400_000;
/// The number of operations after which the writer always pauses.
const HURRIED_OPERATIONS_MAX: usize = 200;

pub(super) struct Lane {
    tag: &'static str,
    model: Model,
    operations: Operations,
    /// The state after each operation, by its number. Operation 0 stands for the empty lane.
    states: Vec<State>,
    /// For each operation, the one whose state it has changed, and the period in which it has executed.
    origins: Vec<(usize, Period)>,
    /// The time of the last request for all keys that the model has adopted.
    read_at: Duration,
    /// The last operation that is known to have taken effect.
    current: usize,
    /// The last operation and its expected result, while its outcome is unknown.
    pending: Option<(Operation, Frame)>,
    /// The operations that are known not to have survived.
    lost: BTreeSet<usize>,
    /// For each state or message that a client other than the writer has seen, the operations that
    /// can have caused it. With synchronous replication, one of them must survive.
    observed: BTreeSet<Vec<usize>>,
    writer: Client,
    /// Whether the writer's current call reads all keys.
    is_reading: bool,
    /// Whether the last operation may have changed a state that the model does not know.
    is_unpredictable: bool,
    /// Whether the writer sometimes disconnects in the middle of an operation.
    is_impatient: bool,
    replica_reader: Option<Client>,
    /// The longest suspension of the replica reader's script, in round trips to the control plane.
    reader_waits: u32,
    /// Where that script is suspended: `first`, before it reads, or `halfway`.
    reader_position: &'static str,
    /// The oldest operation whose state the replica reader may still see on its connection.
    reader_floor: usize,
    /// A client that blocks on a list which is empty between operations.
    blocker: Option<Client>,
    subscriber: Option<Client>,
}

impl Lane {
    pub(super) fn new(
        tag: &'static str,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<Self, SimError> {
        let (now, databases) = (cluster.world.unix_millis(), cluster.setup.databases);
        let mut model = Model::new(tag, databases, now, cluster.setup.extensions.clone())?;
        let target = Target {
            tag,
            unix_millis: now + EXPIRY_SHIFT_MILLIS,
            databases,
        };
        let operations = Operations::new(target, cluster.setup.extensions.catalog(), draw);
        if operations.has_functions {
            let load = ["FUNCTION", "LOAD", "REPLACE", &operation::library()];
            model.execute(0, &[words(load)])?;
            cluster.ask_primaries(&load)?;
        }
        let mut replica_reader = Client::new(tag, 300);
        replica_reader.reads_replicas = true;
        Ok(Self {
            tag,
            model,
            operations,
            states: vec![State::new()],
            origins: vec![(0, ANY_TIME)],
            read_at: Duration::ZERO,
            current: 0,
            pending: None,
            lost: BTreeSet::new(),
            observed: BTreeSet::new(),
            writer: Client::new(tag, 120),
            is_reading: false,
            is_unpredictable: false,
            is_impatient: draw.one_in(3),
            replica_reader: draw.one_in(2).then_some(replica_reader),
            reader_waits: draw.pick(&[0, 0, 10, 50]),
            reader_position: draw.pick(&["first", "halfway"]),
            reader_floor: 0,
            blocker: draw.one_in(4).then(|| Client::new(tag, 0)),
            subscriber: draw.one_in(4).then(|| Client::new(tag, 0)),
        })
    }

    fn step_writer(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if self.states.len() < HURRIED_OPERATIONS_MAX {
            self.writer.hurry_during_copy(cluster);
        }
        // A node that is demoted and promoted again within one call may run it on other data.
        let promoted = cluster.machine(self.writer.host).promoted;
        let period = self.writer.period(&cluster.world);
        if self.pending.is_some()
            && promoted > period[0]
            && cluster.losses.may_have_undone(self.writer.place(), period)
            && !self.writer.is_new()
            && !self.is_reading
        {
            self.is_unpredictable = true;
            cluster.tolerate(self.writer.host, Excuse::AnomalyAfterLoss);
            self.writer.disconnect(&mut cluster.world);
        }
        match self.writer.poll(cluster, draw)? {
            // A read cannot show the outcome of an operation that has yet to run.
            Progress::Ready if self.writer.has_abandoned_call(&cluster.world) => {}
            Progress::Ready if self.writer.is_new() => {
                self.is_reading = true;
                let dump = words(self.model.dump_command());
                self.writer.call(&mut cluster.world, &[dump]);
            }
            Progress::Ready if draw.one_in(25) => {
                self.writer.disconnect(&mut cluster.world);
                self.writer.db = draw.below(cluster.setup.databases);
            }
            Progress::Ready => self.send_operation(cluster, draw)?,
            Progress::Replied(replies) if self.is_reading => {
                self.resume_from(cluster, &replies[0])?
            }
            Progress::Replied(replies) => {
                self.check_result(cluster, &replies[replies.len() - 1])?
            }
            Progress::Refused if !self.is_reading => {
                self.note(cluster, "refused");
                self.pending = None;
                self.lost.insert(self.states.len() - 1);
            }
            Progress::Waiting | Progress::Refused => {}
        }
        Ok(())
    }

    fn send_operation(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if draw.one_in(4) {
            self.operations.learn_dump(draw, &mut self.model)?;
        }
        let operation = self.operations.draw(draw, self.states.len() as u64);
        let mut replies = self.model.execute(self.writer.db, &operation.commands)?;
        // A command that blocks would never be served, because the lane has no other writer.
        let Some(expected) = replies.pop() else {
            // `XREADGROUP` creates its consumer first. A new connection restores the model.
            if self.model.state()? != self.states[self.current] {
                self.writer.disconnect(&mut cluster.world);
            }
            return Ok(());
        };
        self.states.push(self.model.state()?);
        self.origins
            .push((self.current, [cluster.world.elapsed(), Duration::MAX]));
        self.note(cluster, &operation.describe());
        if operation.waits > 0 {
            cluster.delay_control_plane(self.writer.host, operation.waits);
        }
        self.writer.call(&mut cluster.world, &operation.commands);
        if self.is_impatient && draw.one_in(4) {
            self.writer.set_timer(&cluster.world, draw.below(20));
        }
        (self.pending, self.is_reading) = (Some((operation, expected)), false);
        Ok(())
    }

    fn check_result(&mut self, cluster: &mut Cluster, result: &Frame) -> Result<(), SimError> {
        let Some((operation, expected)) = self.pending.take() else {
            return Ok(());
        };
        // The library can be lost like any other write, in any shard that the slot moves to.
        if !cluster.losses.is_empty() && result.as_error() == Some(b"ERR Function not found") {
            cluster.tolerate(self.writer.host, Excuse::AnomalyAfterLoss);
            self.writer.disconnect(&mut cluster.world);
            return Ok(());
        }
        if let Some(mismatch) = operation.mismatch(result, &expected) {
            if self.may_have_evicted(cluster) {
                self.writer.disconnect(&mut cluster.world);
                return Ok(());
            }
            let (tag, host) = (self.tag, self.writer.host);
            let text = format!("lane {tag}: {host} has replied {mismatch}");
            return Err(SimError::Wrong(text));
        }
        if operation.waits > 0 {
            self.note(cluster, "acknowledged");
        }
        self.current = self.states.len() - 1;
        self.origins[self.current].1[1] = cluster.world.elapsed();
        cluster.totals.outcome.acknowledged += 1;
        Ok(())
    }

    /// Checks the keys that a primary has returned, and copies them to the model.
    fn resume_from(&mut self, cluster: &mut Cluster, dump: &Frame) -> Result<(), SimError> {
        let period = self.writer.period(&cluster.world);
        if core::mem::take(&mut self.is_unpredictable) || self.may_have_evicted(cluster) {
            // No model predicts which keys a node evicts.
            self.states.push(self.model.state_of(dump)?);
            self.origins.push((self.current, period));
            (self.current, self.pending) = (self.states.len() - 1, None);
        }
        self.read_at = period[0];
        let matching = self.find_operations(dump, "a primary")?;
        let (tag, current, last) = (self.tag, self.current, self.states.len() - 1);
        let was_pending = self.pending.take().is_some();
        if was_pending && matching.contains(&last) {
            self.current = last;
            self.origins[last].1[1] = period[1];
        } else {
            self.lost.extend(was_pending.then_some(last));
            if !matching.contains(&current) {
                let excused = matching
                    .iter()
                    .rfind(|it| self.may_return_to(cluster, **it));
                ensure!(
                    excused.is_some(),
                    "lane {tag}: operation {current} is the last that took effect, but a primary \
                     has the state after {matching:?}"
                );
                self.current = excused.copied().unwrap_or(current);
            }
        }
        let text = format!("continues from operation {}", self.current);
        self.note(cluster, &text);
        self.model.restore(dump)
    }

    /// Returns whether an eviction can have changed the state since the model adopted it. A rollback
    /// can bring back the effect of any earlier one.
    fn may_have_evicted(&self, cluster: &Cluster) -> bool {
        let (losses, place) = (&cluster.losses, self.writer.place());
        let is_undone = losses.may_have_undone(place, [self.read_at, Duration::MAX]);
        losses.may_have_evicted(
            place,
            if is_undone {
                Duration::ZERO
            } else {
                self.read_at
            },
        )
    }

    /// Returns whether the loss of each operation between the current state and `other` is excused.
    fn may_return_to(&self, cluster: &Cluster, other: usize) -> bool {
        let mut ends = [self.current, other];
        while ends[0] != ends[1] {
            ends.sort_unstable();
            let (parent, period) = self.origins[ends[1]];
            let has_effect = self.states[parent] != self.states[ends[1]];
            if has_effect && !cluster.losses.excuses_volatile(self.writer.place(), period) {
                return false;
            }
            ends[1] = parent;
        }
        true
    }

    /// Returns whether no client may see an operation that does not survive.
    fn is_linearizable(&self, cluster: &Cluster) -> bool {
        cluster.setup.is_synchronous()
            && !cluster
                .losses
                .excuses_volatile(self.writer.place(), ANY_TIME)
    }

    /// Returns the operations after which the lane had the state of `dump`. Fails if there is none.
    fn find_operations(&mut self, dump: &Frame, source: &str) -> Result<Vec<usize>, SimError> {
        let state = self.model.state_of(dump)?;
        let numbers = 0..self.states.len();
        let matching = Vec::from_iter(numbers.clone().filter(|it| self.states[*it] == state));
        if matching.is_empty() {
            let distance = |it: &usize| self.states[*it].symmetric_difference(&state).count();
            let closest = numbers.rev().min_by_key(distance).unwrap_or(0);
            return Err(SimError::Wrong(format!(
                "lane {}: {source} has a state that no operation has left. The closest is that \
                 after operation {closest}:{}",
                self.tag,
                self.model.difference(&state, &self.states[closest])
            )));
        }
        Ok(matching)
    }

    fn step_reader(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let Some(reader) = &mut self.replica_reader else {
            return Ok(());
        };
        let (progress, host, tag) = (reader.poll(cluster, draw)?, reader.host, self.tag);
        match progress {
            Progress::Ready if draw.one_in(10) => reader.disconnect(&mut cluster.world),
            Progress::Ready => {
                if reader.is_new() {
                    self.reader_floor = 0;
                }
                let waits = draw.below(self.reader_waits + 1);
                if waits > 0 {
                    cluster.note(host, format_args!("lane {tag}: read with {waits} waits"));
                    cluster.delay_control_plane(host, waits);
                }
                let mut dump = words(self.model.dump_command());
                dump.extend(words([&waits.to_string(), self.reader_position]));
                reader.call(&mut cluster.world, &[dump]);
            }
            Progress::Replied(_)
                if self.is_unpredictable
                    || cluster
                        .losses
                        .may_have_evicted(reader.place(), Duration::ZERO) => {}
            Progress::Replied(replies) => {
                let matching = self.find_operations(&replies[0], &format!("replica {host}"))?;
                let floor = self.reader_floor;
                let oldest = matching.iter().find(|it| **it >= floor);
                ensure!(
                    oldest.is_some() || !self.is_linearizable(cluster),
                    "lane {tag}: replica {host} has gone back from operation {floor} to {matching:?}"
                );
                self.reader_floor = oldest.copied().unwrap_or(0);
                self.observed.insert(matching);
                cluster.count("check: read of a replica");
            }
            Progress::Waiting | Progress::Refused => {}
        }
        Ok(())
    }

    fn step_observers(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let tag = self.tag;
        if let Some(blocker) = &mut self.blocker {
            match blocker.poll(cluster, draw)? {
                Progress::Ready => {
                    let pop = split(&format!("BLPOP {{{tag}}}transient 1"));
                    blocker.call(&mut cluster.world, &[pop]);
                }
                Progress::Replied(replies) => ensure!(
                    replies[0].is_null(),
                    "lane {tag}: a blocked client was served during an operation: {replies:?}"
                ),
                Progress::Waiting | Progress::Refused => {}
            }
        }
        if let Some(subscriber) = &mut self.subscriber
            && let Progress::Ready = subscriber.poll(cluster, draw)?
        {
            if subscriber.is_new() {
                let subscribe = split(&format!("SUBSCRIBE lane-{tag}"));
                subscriber.call(&mut cluster.world, &[subscribe]);
            }
            let messages = subscriber.take_frames().into_iter();
            let numbers = messages.filter_map(|it| number(it.as_items()?.last()?));
            self.observed.extend(numbers.map(|number| vec![number]));
        }
        Ok(())
    }

    fn note(&self, cluster: &mut Cluster, text: &str) {
        let (host, tag, number) = (self.writer.host, self.tag, self.states.len() - 1);
        cluster.note(host, format_args!("lane {tag} #{number}: {text}"));
    }
}

impl Workload for Lane {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.step_observers(cluster, draw)?;
        self.step_writer(cluster, draw)?;
        self.step_reader(cluster, draw)
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.writer.disconnect(&mut cluster.world);
        let readers = self.replica_reader.iter_mut().chain(&mut self.blocker);
        for client in readers.chain(&mut self.subscriber) {
            client.disconnect(&mut cluster.world);
        }
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let command = self.model.dump_command();
        let dump = cluster.ask_owner(
            cluster.slot_of(self.writer.place()),
            &command.each_ref().map(String::as_str),
        )?;
        self.resume_from(cluster, &dump)?;
        if self.is_linearizable(cluster) {
            for causes in &self.observed {
                ensure!(
                    causes.iter().any(|it| !self.lost.contains(it)),
                    "lane {}: a replica or a message has revealed the lost operation {causes:?}",
                    self.tag
                );
            }
        }
        Ok(())
    }
}
