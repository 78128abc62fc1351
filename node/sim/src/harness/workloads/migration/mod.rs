//! Writes to keys of every type while their slots migrate from the first shard to the second.

mod check;
mod data;
mod writers;

use core::time::Duration;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World, check_convergence};
use shoal_slots::{Instant, SlotSet};

use super::Workload;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::layout::Place;
use crate::harness::migration::{is_final, newest_state};
use crate::harness::tool::open_session;
use check::{await_cleanup, check_data, owner};
use data::{Key, migrating_slots};
use writers::Writers;

/// The prefix of the keys that only make the first migrating slot large.
const FILLER: &str = "{b}:filler:";
/// The number of filler keys with which the source needs several steps to delete the slot.
const FILLERS: u32 = 4500;
const REPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest and the longest interval between two writes. It grows after each incident.
const INTERVALS: [Duration; 2] = [Duration::from_micros(200), Duration::from_millis(40)];

pub(crate) struct Migrated {
    writers: Writers,
    /// The number of filler keys that must exist.
    fillers: u32,
    next_write: Instant,
    interval: Duration,
    /// The number of kinds of incidents so far.
    incidents: usize,
}

impl Migrated {
    pub(crate) const DATABASES: usize = data::DATABASES;

    /// Creates the keys, and starts their migration.
    pub(crate) fn start(
        cluster: &mut Cluster,
        draw: &mut Draw,
        is_lossless: bool,
        has_fillers: bool,
    ) -> Result<Self, SimError> {
        let (source, fillers) = (HostId(0), FILLERS * u32::from(has_fillers));
        let replicas = cluster.shard_of(source).len() as u32 - 1;
        let mut writers = Writers::new(draw, replicas, is_lossless);
        let world = &mut cluster.world;
        writers.fill(world)?;
        if has_fillers {
            let pairs: String = (0..fillers).map(|n| format!(" {FILLER}{n} x")).collect();
            pipeline(world, source, &[format!("MSET{pairs}")])?;
        } else if !draw.one_in(3) {
            // Slow the snapshot, so that writes hit keys before, during and after their transfer.
            pipeline(world, source, &["CONFIG SET rdb-key-save-delay 100".into()])?;
        }
        world.run_until(TIMEOUT, World::replicas_caught_up)?;
        cluster
            .busy
            .push(migrating_slots().map(Place::of_slot).into());
        // Start at a random phase of the nodes' timers.
        cluster.run_for(Duration::from_millis(draw.below(1000).into()))?;
        migrate(cluster, source, HostId(1))?;
        Ok(Self {
            writers,
            fillers,
            next_write: Instant::ORIGIN,
            interval: INTERVALS[0],
            incidents: 0,
        })
    }

    /// Waits until all writes have ended, and no migration has left a trace.
    fn settle(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        while !self.writers.is_idle() {
            cluster.run_for(Duration::from_millis(10))?;
            self.watch(cluster)?;
        }
        await_cleanup(&mut cluster.world, &self.writers.keys)?;
        cluster.world.run_until(TIMEOUT, World::is_fully_healthy)
    }

    /// Migrates the slots to the other of the two shards, under writes and without a fault.
    fn migrate_again(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let from = owner(&cluster.world, migrating_slots()[0])?;
        let mut primaries = (1..=2).filter_map(|shard| cluster.world.primary_of(shard));
        let to = primaries.find(|it| *it != from);
        migrate(cluster, from, to.ok_or(SimError::TimedOut)?)?;
        let (mut state, deadline) = (String::new(), cluster.world.now() + TIMEOUT);
        self.interval = INTERVALS[0];
        while !is_final(&state) && cluster.world.now() < deadline {
            self.step(cluster, draw)?;
            cluster.run_for(self.interval)?;
            self.watch(cluster)?;
            state = newest_state(&mut cluster.world, from);
        }
        ensure!(
            state == "success",
            "the second migration, from {from}, is in state {state}"
        );
        self.settle(cluster)
    }
}

impl Workload for Migrated {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        let (now, incidents) = (cluster.world.now(), cluster.totals.counts.len());
        if core::mem::replace(&mut self.incidents, incidents) != incidents {
            (self.interval, self.next_write) = (INTERVALS[0], now);
        }
        // With `appendfsync always`, a node reveals its step only between writes.
        let mut is_withheld = || self.interval < INTERVALS[1] && cluster.migration_step().is_none();
        if now >= self.next_write && (draw.one_in(8) || !is_withheld()) {
            self.writers.write(&mut cluster.world, draw);
            self.next_write = cluster.world.now() + self.interval;
            self.interval = (self.interval + self.interval / 16).min(INTERVALS[1]);
        }
        Ok(())
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        for (slots, is_flush) in cluster.deletions.drain(..) {
            let is_affected = |key: &Key| slots.contains(key.slot) && (is_flush || key.has_ttl);
            self.writers.note_deleted(is_flush, is_affected);
            self.fillers *= u32::from(!(is_flush && slots.contains(migrating_slots()[0])));
        }
        self.writers.poll(&mut cluster.world);
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        self.settle(cluster)?;
        if !draw.one_in(4) {
            self.migrate_again(cluster, draw)?;
        }
        cluster.totals.outcome.acknowledged += self.writers.acknowledged;
        cluster.totals.outcome.confirmed += self.writers.confirmed;
        // Let the keys with a short TTL expire.
        cluster.run_for(Duration::from_millis(200))?;
        check_convergence(&mut cluster.world)?;
        check_data(&mut cluster.world, &self.writers.keys, self.fillers)
    }
}

fn migrate(cluster: &mut Cluster, from: HostId, to: HostId) -> Result<(), SimError> {
    let is_started = cluster.migrate(from, to, &SlotSet::from_iter(migrating_slots()));
    ensure!(is_started, "{from} refuses to migrate slots to {to}");
    Ok(())
}

/// Sends commands and returns one reply for each. Fails if a reply is an error, or takes longer
/// than [`REPLY_TIMEOUT`].
fn pipeline(world: &mut World, host: HostId, commands: &[String]) -> Result<Vec<Frame>, SimError> {
    let refused =
        |command: &str, why: &str| SimError::Refused(format!("{command} at {host}: {why}"));
    let session = open_session(world, host, commands);
    let mut session = session.ok_or_else(|| refused("connecting", "the node is down"))?;
    let (mut replies, deadline) = (Vec::new(), world.now() + REPLY_TIMEOUT);
    while let Some(command) = commands.get(replies.len()) {
        match session.poll_reply(world) {
            Some(reply) => match reply.as_error() {
                Some(error) => return Err(refused(command, &String::from_utf8_lossy(error))),
                None => replies.push(reply),
            },
            None => match world.run_next_event(deadline) {
                Err(SimError::TimedOut) => return Err(refused(command, "no reply")),
                other => other?,
            },
        }
    }
    session.disconnect(world);
    Ok(replies)
}
