//! A second cluster that follows the archive, with failovers and migrations of its own.

use core::time::Duration;

use shoal_archive::{Error, Event, MemoryStore, StandbyConfig, Task};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World};
use shoal_slots::{DatabaseSet, Instant, UnixMillis};

use super::conservation::Conservation;
use super::states::States;
use super::target::{Target, spawn};
use crate::archive::ArchiveProcess;
use crate::harness::cluster::Cluster;

/// The time for which a replica misses writes before its takeover, and for which the nodes may
/// disagree after a change.
const PAUSE: Duration = Duration::from_millis(700);
/// A key that only the standby has.
const PLANTED: &str = "planted";

pub(super) struct Standby {
    pub(super) target: Target,
    conservation: Conservation,
    config: StandbyConfig,
    follower: Option<ArchiveProcess>,
    /// The replica that takes over at `next_incident`.
    lagging: Option<HostId>,
    /// The odds against a crash in each transfer. Only high ones let a long rebuild end.
    crash_odds: u32,
    next_incident: Instant,
    settled_at: Instant,
    failed_over_until: Instant,
}

impl Standby {
    pub(super) fn new(cluster: &Cluster, draw: &mut Draw) -> Result<Self, SimError> {
        let mut config = StandbyConfig::new(ArchiveProcess::address(HostId(0)));
        config.extensions = cluster.setup.extensions.clone();
        config.partition_len = draw.pick(&[1 << 14, 1 << 25]);
        config.compare_interval = Duration::from_millis(draw.pick(&[100, 2000]));
        let setup = &cluster.setup;
        let target = if setup.converts_empty || !setup.convertible.is_empty() {
            // The follower converts only a managed standby with one shard.
            Target::managed(cluster, draw, DatabaseSet::default(), "standby yes\n")?
        } else {
            Target::new(cluster, draw, (3, 2), setup.unsharded, "standby yes\n")?
        };
        Ok(Self {
            target,
            conservation: Conservation::default(),
            config,
            follower: None,
            lagging: None,
            crash_odds: 8,
            next_incident: cluster.world.now() + PAUSE,
            settled_at: Instant::ORIGIN,
            failed_over_until: Instant::ORIGIN,
        })
    }

    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster,
        store: &mut MemoryStore,
        states: &mut States,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        // One step can span the whole failover, if the checks of another workload have taken time.
        let is_failing_over = self.target.world.now() <= self.failed_over_until;
        self.target
            .run_for(cluster.world.now().since(self.target.world.now()))?;
        self.conservation.follow_source(&cluster.ledger);
        let follower = self
            .follower
            .get_or_insert_with(|| spawn(draw, |seed| Task::follow(self.config.clone(), seed)));
        let (now, world) = (self.target.world.now(), &mut self.target.world);
        while let Some(time) = follower.step_until_applied(world, store, &mut |world, _, _| {
            self.conservation.observe(world);
            true
        }) {
            if self.settled_at <= now && draw.one_in(2) {
                states.check(world, time..=UnixMillis(i64::MAX), |_| true)?;
                cluster.count("archive: standby checked");
                if cluster.conversions.first().is_some_and(|it| *it < time) {
                    cluster.count("archive: standby checked after a conversion");
                }
            }
        }
        self.conservation.observe(world);
        if is_failing_over {
            self.conservation.excuse();
        }
        self.conservation.check()?;
        check_differences(&follower.events, 0)?;
        for event in follower.events.drain(..) {
            if matches!(event, Event::Compared(_)) {
                cluster.count("archive: standby compared");
            }
            if !matches!(event, Event::Applied(_)) {
                cluster.note(HostId(0), format_args!("> follower: {event:?}"));
            }
        }
        match &follower.result {
            Some(Err(Error::NoArchive)) => self.follower = None,
            Some(Err(Error::SourceLostData(..))) if !self.config.accepts_loss => {
                (self.follower, self.config.accepts_loss) = (None, true);
                cluster.record(HostId(0), "archive: operator accepts the source's loss");
            }
            result => ensure!(result.is_none(), "the follower has ended: {result:?}"),
        }
        // Most crashes interrupt a transfer.
        let odds = if self
            .follower
            .as_ref()
            .is_some_and(ArchiveProcess::is_sending)
        {
            self.crash_odds
        } else {
            500
        };
        if let Some(follower) = self.follower.take_if(|_| draw.one_in(odds)) {
            follower.kill(&mut self.target.world, store);
            self.crash_odds = draw.pick(&[8, 8, 40, 200]);
            cluster.record(HostId(0), "archive: follower crashes");
        }
        if self.next_incident <= now {
            self.next_incident = now + PAUSE * (1 + draw.below(3));
            self.disturb(cluster, draw);
        }
        Ok(())
    }

    fn disturb(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Option<()> {
        let world = &mut self.target.world;
        if let Some(replica) = self.lagging.take() {
            world.command(replica, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
            self.failed_over_until = world.now() + PAUSE;
            world.resume_replication(replica).ok()?;
            cluster.record(HostId(0), "archive: standby fails over");
        } else if !world.hosts().into_iter().all(|it| world.is_in_sync(it)) {
            return None;
        } else if draw.one_in(2) {
            self.lagging = world.replicas().next().map(|it| it.0);
            world.suspend_replication(self.lagging?);
            return None;
        } else {
            self.target.move_slot(cluster, draw)?;
            cluster.record(HostId(0), "archive: standby moves a slot");
        }
        self.settled_at = self.target.world.now() + PAUSE;
        None
    }

    /// Promotes the standby while its follower runs, and checks that it reaches the time `archived`.
    pub(super) fn promote(
        mut self,
        store: &mut MemoryStore,
        states: &mut States,
        archived: UnixMillis,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        let world = &mut self.target.world;
        for host in world.hosts() {
            world.resume_replication(host)?;
            // Keeps the expired keys for the comparison.
            world.command(host, &["CONFIG", "SET", "import-mode", "yes"]);
        }
        world.run_for(self.settled_at.since(world.now()))?;
        self.conservation.observe(world);
        self.conservation.excuse();
        self.config.accepts_loss = true;
        self.config.must_compare = draw.one_in(2);
        let is_planted = self.config.must_compare && plant(world);
        let mut promotion = spawn(draw, |seed| Task::promote(self.config.clone(), seed));
        let result = self
            .target
            .finish(&mut promotion, store, |target, _, store| {
                if let Some(follower) = &mut self.follower {
                    follower.step(&mut target.world, store);
                }
                self.conservation.observe(&target.world);
                self.conservation.check()
            })?;
        check_differences(&promotion.events, usize::from(is_planted))?;
        ensure!(
            !self.target.keys().contains_key(&(0, PLANTED.into())),
            "the promotion has kept a key that the archive lacks"
        );
        let (Ok(()), Some(Event::Promoted(Some(time)))) = (&result, promotion.events.pop()) else {
            return Err(SimError::Wrong(format!(
                "the promotion has failed: {result:?}, after {:?}, with {:?}",
                promotion.events.last(),
                self.target
                    .world
                    .inspect(HostId(0), &["INFO", "memory", "keyspace"])
            )));
        };
        ensure!(
            time >= archived,
            "the promotion stops at {time:?}, before {archived:?}"
        );
        states
            .check(&self.target.world, time..=UnixMillis(i64::MAX), |_| true)
            .map(drop)
    }
}

/// Adds a key to the standby, and returns whether that may have succeeded.
fn plant(world: &mut World) -> bool {
    // A follower refuses a standby that has keys, but no markers.
    let has_keys =
        |host: &HostId| (world.data(*host)).is_some_and(|data| data.keyspace().total_keys() > 0);
    let Some(owner) = world.owner_of(PLANTED.as_bytes()).filter(has_keys) else {
        return false;
    };
    let commands: [&[&str]; 2] = [&["CLIENT", "IMPORT-SOURCE", "ON"], &["SET", PLANTED, "1"]];
    world.send_commands(owner, &commands);
    true
}

/// Fails if comparisons have found more than the `planted` number of differing slots. No fault of the
/// simulation changes a standby's keys.
fn check_differences(events: &[Event], planted: usize) -> Result<(), SimError> {
    let slots = Vec::from_iter(events.iter().flat_map(|event| match event {
        Event::Differing { slots, .. } => Vec::from_iter(slots.iter()),
        _ => Vec::new(),
    }));
    ensure!(
        slots.len() <= planted,
        "a comparison of the standby has raised a false alarm in {slots:?}"
    );
    Ok(())
}
