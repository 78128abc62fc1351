//! A second cluster that follows the archive, with failovers and migrations of its own.

use core::time::Duration;

use shoal_archive::{Error, Event, MemoryStore, StandbyConfig, Task};
use shoal_simnet::HostId;
use shoal_slots::{DatabaseSet, Instant, UnixMillis};

use super::states::States;
use super::target::{create, finish, spawn};
use crate::archive::ArchiveProcess;
use crate::draw::Draw;
use crate::harness::cluster::Cluster;
use crate::node::config::MANAGED;
use crate::world::{SimError, World};

/// The time for which a replica misses writes before its takeover, and for which the nodes may
/// disagree after a change.
const PAUSE: Duration = Duration::from_millis(700);

pub(super) struct Standby {
    world: World,
    config: StandbyConfig,
    follower: Option<ArchiveProcess>,
    /// The replica that takes over at `next_incident`.
    lagging: Option<HostId>,
    next_incident: Instant,
    settled_at: Instant,
}

impl Standby {
    pub(super) fn new(cluster: &Cluster, draw: &mut Draw) -> Result<Self, SimError> {
        let mut config = StandbyConfig::new(ArchiveProcess::address(HostId(0)));
        config.extensions = cluster.setup.extensions.clone();
        let setup = &cluster.setup;
        let world = if setup.converts_empty || !setup.convertible.is_empty() {
            // The follower converts only a managed standby with one shard.
            let conf = format!("{MANAGED}cluster-autopilot no\nstandby yes\n");
            let mut world = create(cluster, draw, (3, 1), DatabaseSet::default(), &conf)?;
            world.add_voters(&world.hosts())?;
            world
        } else {
            create(cluster, draw, (3, 2), setup.unsharded, "standby yes\n")?
        };
        Ok(Self {
            world,
            config,
            follower: None,
            lagging: None,
            next_incident: cluster.world.now() + PAUSE,
            settled_at: Instant::ORIGIN,
        })
    }

    pub(super) fn step(
        &mut self,
        cluster: &mut Cluster,
        store: &mut MemoryStore,
        states: &mut States,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        self.world
            .run_for(cluster.world.now().since(self.world.now()))?;
        let follower = self
            .follower
            .get_or_insert_with(|| spawn(draw, |seed| Task::follow(self.config.clone(), seed)));
        follower.step(&mut self.world, store);
        let mut applied = None;
        for event in follower.events.drain(..) {
            match event {
                Event::Applied(time) => applied = Some(time),
                other => cluster.note(HostId(0), format_args!("> follower: {other:?}")),
            }
        }
        match &follower.result {
            Some(Err(Error::NoArchive)) => self.follower = None,
            result => ensure!(result.is_none(), "the follower has ended: {result:?}"),
        }
        let now = self.world.now();
        if let Some(time) = applied.filter(|_| self.settled_at <= now && draw.one_in(2)) {
            states.check(&self.world, time..=UnixMillis(i64::MAX), |_| true)?;
            cluster.count("archive: standby checked");
            if cluster.conversions.first().is_some_and(|it| *it < time) {
                cluster.count("archive: standby checked after a conversion");
            }
        }
        // Most crashes interrupt a transfer.
        let odds = if self
            .follower
            .as_ref()
            .is_some_and(ArchiveProcess::is_sending)
        {
            8
        } else {
            500
        };
        if let Some(follower) = self.follower.take_if(|_| draw.one_in(odds)) {
            follower.kill(&mut self.world, store);
            cluster.record(HostId(0), "archive: follower crashes");
        }
        if self.next_incident <= now {
            self.next_incident = now + PAUSE * (1 + draw.below(3));
            self.disturb(cluster, draw);
        }
        Ok(())
    }

    fn disturb(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Option<()> {
        let world = &mut self.world;
        if let Some(replica) = self.lagging.take() {
            world.command(replica, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
            world.resume_replication(replica).ok()?;
            cluster.record(HostId(0), "archive: standby fails over");
        } else if !world.hosts().into_iter().all(|it| world.is_in_sync(it)) {
            return None;
        } else if draw.one_in(2) {
            self.lagging = world.replicas().next().map(|it| it.0);
            world.suspend_replication(self.lagging?);
            return None;
        } else {
            let slot = draw
                .pick(&cluster.busy.concat())
                .slot(&world.newest_layout().unsharded);
            let source = world.owner_of_slot(slot)?;
            let target = world
                .hosts()
                .into_iter()
                .find(|it| *it != source && world.owns_slots(*it));
            let id = world.id_of(target?)?;
            world.send_as_operator(
                source,
                &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"),
            );
            cluster.record(HostId(0), "archive: standby moves a slot");
        }
        self.settled_at = world.now() + PAUSE;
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
        let world = &mut self.world;
        for host in world.hosts() {
            world.resume_replication(host)?;
            // Keeps the expired keys for the comparison.
            world.command(host, &["CONFIG", "SET", "import-mode", "yes"]);
        }
        world.run_for(self.settled_at.since(world.now()))?;
        let mut promotion = spawn(draw, |seed| Task::promote(self.config.clone(), seed));
        let result = finish(&mut promotion, self.follower.as_mut(), world, store)?;
        let (Ok(()), Some(Event::Promoted(Some(time)))) = (&result, promotion.events.pop()) else {
            return Err(SimError::Wrong(format!(
                "the promotion has failed: {result:?}"
            )));
        };
        ensure!(
            time >= archived,
            "the promotion stops at {time:?}, before {archived:?}"
        );
        states
            .check(world, time..=UnixMillis(i64::MAX), |_| true)
            .map(drop)
    }
}
