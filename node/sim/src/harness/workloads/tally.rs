//! A counter that is incremented at every step of a handover of its slot.

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simworld::{Draw, SimError};

use super::client::{Client, Progress};
use super::{Workload, number, split, transaction};
use crate::harness::cluster::{Cluster, TAGS};
use crate::harness::losses::Period;

/// The time for which the client does not pause after a sign of a handover.
const BURST: Duration = Duration::from_millis(40);
/// The number of writes after which the client always pauses.
const BURST_WRITES_MAX: usize = 600;
/// The number of keys that are created and deleted in turn.
const FLAGS: i64 = 8;

/// Each transaction increments the counter, creates one key and deletes the previous one. No
/// increment may be lost or repeated, and no deleted key may return.
pub(crate) struct Tally {
    tag: &'static str,
    client: Client,
    sent: i64,
    /// The period and the result of each acknowledged increment.
    acknowledged: Vec<(Period, i64)>,
    /// The number of the last acknowledged transaction.
    answered: i64,
    burst_ends: Duration,
    /// The number of incidents so far.
    incidents: usize,
}

impl Tally {
    pub(crate) fn new(cluster: &mut Cluster, draw: &mut Draw) -> Self {
        let (tag, db) = (
            draw.pick(&TAGS),
            cluster.setup.has_unsharded() && draw.one_in(2),
        );
        let mut client = Client::new(tag, 200);
        client.db = db.into();
        cluster.add_busy([client.place(); 5]);
        Self {
            tag,
            client,
            sent: 0,
            acknowledged: Vec::new(),
            answered: 0,
            burst_ends: Duration::ZERO,
            incidents: 0,
        }
    }

    fn send(&mut self, cluster: &mut Cluster) {
        self.sent += 1;
        let flag = |number: i64| format!("flag{}{{{}}}", number % FLAGS, self.tag);
        let others = Vec::from_iter((1..FLAGS).map(|it| flag(self.sent + it)));
        let commands = [
            format!("INCR tally{{{}}}", self.tag),
            format!("SETNX {} 1", flag(self.sent)),
            format!("DEL {}", others.join(" ")),
        ];
        self.client.call(
            &mut cluster.world,
            &transaction(commands.map(|it| split(&it))),
        );
    }

    /// Checks the value that the counter had after `sent` transactions.
    fn check(&self, cluster: &Cluster, count: i64, sent: i64) -> Result<(), SimError> {
        let (losses, place) = (&cluster.losses, self.client.place());
        let lost = self
            .acknowledged
            .iter()
            .find(|it| it.1 > count && !losses.excuses(place, it.0));
        ensure!(
            lost.is_none(),
            "the tally is {count}, and has lost the increment {lost:?}"
        );
        let (period, last) = self.acknowledged.last().copied().unwrap_or_default();
        ensure!(
            count <= last + sent - self.answered || losses.excuses(place, period),
            "the tally has jumped from {last} to {count}"
        );
        Ok(())
    }

    fn handle_reply(&mut self, cluster: &Cluster, reply: &Frame) -> Result<(), SimError> {
        let Some(
            &[
                Frame::Integer(count),
                Frame::Integer(created),
                Frame::Integer(deleted),
            ],
        ) = reply.as_items()
        else {
            return Err(SimError::Wrong(format!(
                "the tally gets the reply {reply:?}"
            )));
        };
        let (period, flags) = (self.client.period(&cluster.world), 1 - created + deleted);
        if !cluster.losses.may_have_undone(self.client.place(), period) {
            self.check(cluster, count - 1, self.sent - 1)?;
        }
        ensure!(
            flags == i64::from(count > 1)
                || cluster
                    .losses
                    .may_have_evicted(self.client.place(), Duration::ZERO),
            "at the tally {count}, {flags} keys exist in place of one"
        );
        self.acknowledged.push((period, count));
        self.answered = self.sent;
        Ok(())
    }
}

impl Workload for Tally {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (world, incidents) = (&cluster.world, cluster.totals.incidents.len());
        let is_moving = world
            .running_hosts()
            .filter_map(|it| world.data(it))
            .any(|it| {
                it.keyspace()
                    .hidden_slots()
                    .contains(cluster.slot_of(self.client.place()))
            });
        if core::mem::replace(&mut self.incidents, incidents) != incidents || is_moving {
            self.burst_ends = world.elapsed() + BURST;
        }
        if let Progress::Replied(replies) = self.client.poll(cluster, draw)? {
            self.handle_reply(cluster, &replies[replies.len() - 1])?;
        }
        if self.needs_short_ticks(cluster) {
            self.client.skip_pause();
        }
        if self.client.is_ready(&cluster.world) {
            cluster
                .totals
                .add("write: to a slot that is moving", is_moving.into());
            self.send(cluster);
        }
        Ok(())
    }

    fn needs_short_ticks(&self, cluster: &Cluster) -> bool {
        cluster.world.elapsed() < self.burst_ends && self.acknowledged.len() < BURST_WRITES_MAX
    }

    fn stop(&mut self, cluster: &mut Cluster) {
        self.client.disconnect(&mut cluster.world);
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let reply = cluster.ask_key_in(
            self.client.db as usize,
            &format!("GET tally{{{}}}", self.tag),
        )?;
        self.check(cluster, number(&reply).unwrap_or(0), self.sent)
    }
}
