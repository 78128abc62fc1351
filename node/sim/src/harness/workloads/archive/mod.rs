//! Archives the cluster to a failing store, and checks restores and a standby against the states
//! that each slot has had. Also imports a node, and restores a backup.

mod conservation;
mod copy;
mod dataset;
mod fault;
mod import;
mod standby;
mod states;
mod target;

use core::time::Duration;

use shoal_archive::{
    ArchiveConfig, Error, Event, Listing, MemoryStore, PIECE_LEN, RestoreConfig, Task,
};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, World, libraries};
use shoal_slots::{Instant, UnixMillis};

use super::{Action, Workload};
use crate::archive::ArchiveProcess;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::known::Excuse;
use crate::harness::machine::has_forgotten;
use dataset::Dataset;
use standby::Standby;
use states::States;
use target::{Target, spawn};

const TICK: Duration = Duration::from_millis(20);

pub(crate) struct Archived {
    draw: Draw,
    config: ArchiveConfig,
    store: MemoryStore,
    /// The running archivers. There are two while one takes over from the other.
    archivers: Vec<ArchiveProcess>,
    standby: Option<Standby>,
    states: States,
    /// The node that was last read for an import.
    import: Option<Dataset>,
    /// The bytes that one node needs for the most data that the source has had, if memory is finite.
    room: Option<u64>,
    archived_until: Option<UnixMillis>,
    started: UnixMillis,
    outage_ends: Instant,
    has_ended: bool,
    /// The time from which the source no longer changes its libraries.
    ended: UnixMillis,
}

impl Archived {
    /// Starts an archiver, and in most runs waits for its first snapshots.
    pub(crate) fn start(cluster: &mut Cluster) -> Result<Self, SimError> {
        let mut draw = Draw::new(cluster.world.seed() ^ 0xA2C4_17E0);
        let mut config = ArchiveConfig::new(ArchiveProcess::address(HostId(0)));
        config.extensions = cluster.setup.extensions.clone();
        config.commit_interval = Duration::from_millis(draw.pick(&[300, 700, 2000]));
        config.snapshot_interval = Duration::from_secs(draw.pick(&[3, 3600]));
        config.keep_for = draw.one_in(4).then_some(Duration::from_secs(4));
        config.segment_len = draw.pick(&[500, 1 << 20]);
        config.piece_len = draw_piece_len(cluster, &mut draw);
        let has_standby = !draw.one_in(3);
        let mut workload = Self {
            standby: has_standby
                .then(|| Standby::new(cluster, &mut draw))
                .transpose()?,
            draw,
            config,
            store: MemoryStore::default(),
            archivers: Vec::new(),
            states: States::default(),
            import: None,
            room: cluster.memory.limits.map(|it| it[0]),
            archived_until: None,
            started: ArchiveProcess::time(&cluster.world),
            outage_ends: Instant::ORIGIN,
            has_ended: false,
            ended: UnixMillis(i64::MAX),
        };
        if !workload.draw.one_in(4) {
            workload.catch_up(cluster, workload.started)?;
        }
        workload.started = ArchiveProcess::time(&cluster.world);
        Ok(workload)
    }

    /// Runs until the archive reaches `time`.
    fn catch_up(&mut self, cluster: &mut Cluster, time: UnixMillis) -> Result<(), SimError> {
        let deadline = cluster.world.now() + TIMEOUT;
        while self.archived_until < Some(time) {
            ensure!(
                cluster.world.now() < deadline,
                "the archive stays at {:?}",
                self.archived_until
            );
            cluster.run_for(TICK)?;
            self.watch(cluster)?;
        }
        Ok(())
    }

    fn start_archiver(&mut self, cluster: &Cluster) {
        let world = &cluster.world;
        let is_primary = |host| world.owns_slots(host) && !is_forgotten(world, host);
        if let Some(host) = cluster.pick(&mut self.draw, is_primary) {
            self.config.node = ArchiveProcess::address(host);
            self.archivers.push(spawn(&mut self.draw, |seed| {
                Task::archive(self.config.clone(), seed)
            }));
        }
    }

    fn read_for_import(&mut self, cluster: &mut Cluster) {
        let world = &cluster.world;
        let serves = |host| world.owns_slots(host) && world.has_loaded(host);
        if let Some(host) = cluster.pick(&mut self.draw, serves) {
            self.import = Some(Dataset::import(&mut cluster.world, host, &mut self.draw));
        }
    }

    /// Gives the standby the memory of a node of the source, or more if the shards together need it.
    fn measure(&mut self, cluster: &Cluster) {
        let (world, Some(room)) = (&cluster.world, &mut self.room) else {
            return;
        };
        let primaries = world.running_hosts().filter(|it| world.owns_slots(*it));
        let used: u64 = primaries
            .filter_map(|it| Some(world.data(it)?.keyspace().memory_used() as u64))
            .sum();
        if used > *room {
            *room = used.next_multiple_of(1 << 14);
        }
        if let Some(standby) = &mut self.standby {
            standby.target.limit_memory(cluster, *room);
        }
    }

    /// Copies `dataset` into the emptied target, and counts its keys under `name`.
    fn check_copy(
        &mut self,
        cluster: &mut Cluster,
        target: &mut Target,
        dataset: &Dataset,
        name: &str,
    ) -> Result<(), SimError> {
        target.flush()?;
        cluster.note(HostId(0), format_args!("> {name}"));
        let result = copy::run(cluster, target, &mut self.store, &mut self.draw, &|seed| {
            dataset.task(seed)
        })?;
        ensure!(result.is_ok(), "{name}: {result:?}");
        cluster.totals.add(name, dataset.check(target)?);
        Ok(())
    }

    fn kill_archivers(&mut self, cluster: &mut Cluster) {
        for archiver in self.archivers.drain(..) {
            archiver.kill(&mut cluster.world, &mut self.store);
        }
    }

    /// Returns a new target, and the times that the archive lists.
    fn prepare_restores(&mut self, cluster: &mut Cluster) -> Result<(Target, Listing), SimError> {
        let mut target = Target::for_copies(cluster, &mut self.draw)?;
        if let Some(room) = self.room {
            // Each database may be sharded in the target, and then has its own slot tables.
            let tables = cluster.memory.tables * u64::from(cluster.setup.database_count().min(5));
            target.limit_memory(cluster, room + tables);
            cluster.count("copy: finite memory on both sides");
        }
        let mut list = ArchiveProcess::new(Task::list(), 0);
        let result = target.finish(&mut list, &mut self.store, |_, _, _| Ok(()))?;
        let Some(Event::Listing(listing)) = list.events.pop() else {
            return Err(SimError::Wrong(format!(
                "the archive cannot be listed: {result:?}"
            )));
        };
        Ok((target, listing))
    }

    /// Verifies the archive, which compares each later snapshot with the replay up to it.
    fn check_archive(
        &mut self,
        cluster: &mut Cluster,
        target: &mut Target,
    ) -> Result<(), SimError> {
        let mut verify = ArchiveProcess::new(Task::verify(self.config.extensions.clone()), 0);
        let result = target.finish(&mut verify, &mut self.store, |_, _, _| Ok(()))?;
        ensure!(result.is_ok(), "the archive has a fault: {result:?}");
        let is_equal =
            |event: &Event| matches!(event, Event::Notice(text) if text.contains("equal"));
        if verify.events.iter().any(is_equal) {
            cluster.count("archive: replay compared with a snapshot");
        }
        Ok(())
    }

    /// Restores `time` into the emptied target. Only a time that is not listed may be refused.
    fn check_restore(
        &mut self,
        cluster: &mut Cluster,
        target: &mut Target,
        listing: &Listing,
        time: UnixMillis,
    ) -> Result<(), SimError> {
        let mut config = RestoreConfig::new(ArchiveProcess::address(HostId(0)));
        (config.until, config.extensions) = (Some(time), self.config.extensions.clone());
        config.partition_len = self.draw.pick(&[1 << 13, 1 << 25]);
        config.piece_len = self.config.piece_len;
        let mut is_wanted: fn(&[u8]) -> bool = |_| true;
        if self.draw.one_in(5) {
            config.patterns = vec!["*1*".into()];
            is_wanted = |key| key.contains(&b'1');
        }
        let restore = |seed| Task::restore(config.clone(), seed);
        target.flush()?;
        let is_listed = time.0 % 1000 == 0 && listing.periods.iter().any(|it| it.contains(&time));
        match copy::run(cluster, target, &mut self.store, &mut self.draw, &restore)? {
            Ok(()) => {
                let keys = self.states.check(
                    &target.world,
                    UnixMillis(time.0 - 1000)..=time,
                    is_wanted,
                )?;
                if time > self.ended && is_wanted(b"") {
                    check_libraries(cluster, &mut target.world)?;
                }
                cluster.count("archive: restore checked");
                cluster.totals.add("archive: restored keys", keys);
            }
            Err(Error::Gap(_)) if !is_listed => cluster.tolerate(HostId(0), Excuse::GapInArchive),
            Err(Error::OutOfRange) if !is_listed => {
                cluster.count("archive: restore refused outside the archive")
            }
            Err(error) => {
                return Err(SimError::Wrong(format!(
                    "the restore of {time:?} fails: {error}"
                )));
            }
        }
        Ok(())
    }
}

/// Draws a size that cuts up no values, the large ones, or also small collections.
fn draw_piece_len(cluster: &Cluster, draw: &mut Draw) -> usize {
    // Runs with finite memory have much more data.
    let least = if cluster.memory.limits.is_some() {
        4000
    } else {
        200
    };
    draw.pick(&[least, 16_000, PIECE_LEN])
}

/// Checks that each node of `target` has the libraries that all primaries of the source have.
fn check_libraries(cluster: &mut Cluster, target: &mut World) -> Result<(), SimError> {
    let primaries = cluster.hosts_where(|it, _| cluster.world.owns_slots(it));
    let each = primaries
        .into_iter()
        .map(|it| libraries(&mut cluster.world, it).unwrap_or_default());
    let common = each.reduce(|one, other| &one & &other).unwrap_or_default();
    for host in target.hosts() {
        let found = libraries(target, host).unwrap_or_default();
        ensure!(
            common.is_subset(&found),
            "a restore lacks libraries: {:?}",
            &common - &found
        );
    }
    cluster
        .totals
        .add("archive: restored libraries", common.len() as u64);
    Ok(())
}

/// Returns whether a node lists another one that does not list it. The view of a removed node is
/// outdated, so an archiver may rightly refuse its address.
fn is_forgotten(world: &World, host: HostId) -> bool {
    let mut others = world.running_hosts();
    others.any(|other| !has_forgotten(world, host, other) && has_forgotten(world, other, host))
}

impl Workload for Archived {
    fn act(
        &mut self,
        action: Action,
        cluster: &mut Cluster,
        draw: &mut Draw,
    ) -> Result<bool, SimError> {
        match action {
            Action::KillArchiver => self.kill_archivers(cluster),
            Action::StartRivalArchiver if self.archivers.len() == 1 => self.start_archiver(cluster),
            Action::StopStore => {
                let outage = Duration::from_millis(draw.below(3000).into());
                self.outage_ends = cluster.world.now() + outage;
            }
            Action::Import => self.read_for_import(cluster),
            Action::Restore if self.archived_until.is_some() => {
                let (mut target, listing) = self.prepare_restores(cluster)?;
                if let Some(newest) = listing.periods.last() {
                    self.check_restore(cluster, &mut target, &listing, *newest.end())?;
                }
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        if self.has_ended {
            return Ok(());
        } else if self.archivers.is_empty() {
            self.start_archiver(cluster);
        }
        for archiver in &mut self.archivers {
            archiver.is_store_down = cluster.world.now() < self.outage_ends;
            archiver.step_with(
                &mut cluster.world,
                &mut self.store,
                &mut |world, host, reply| self.states.observe(world, host, reply),
            );
            for event in archiver.events.drain(..) {
                match event {
                    Event::Status(status) => self.archived_until = status.archived_until,
                    other => cluster.note(HostId(0), format_args!("> archiver: {other:?}")),
                }
            }
            match &archiver.result {
                Some(Err(Error::Superseded)) => {
                    cluster.record(HostId(0), "archive: archiver superseded")
                }
                // The next archiver gets another address, as the error advises.
                Some(Err(Error::Unsuitable(text)))
                    if cluster.has_changed_members && text.contains("another source") =>
                {
                    cluster.tolerate(HostId(0), Excuse::ArchiverRefusesSource)
                }
                // The configured node has failed before its first reply.
                Some(Err(Error::Unavailable(..))) => {}
                result => ensure!(result.is_none(), "the archiver has ended: {result:?}"),
            }
        }
        self.archivers.retain(|it| it.result.is_none());
        self.measure(cluster);
        match &mut self.standby {
            Some(standby) => {
                standby.step(cluster, &mut self.store, &mut self.states, &mut self.draw)
            }
            None => Ok(()),
        }
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let end = ArchiveProcess::time(&cluster.world);
        let latest = UnixMillis((end.secs() + 2) * 1000);
        self.catch_up(cluster, latest)?;
        self.kill_archivers(cluster);
        self.has_ended = true;
        self.ended = UnixMillis(end.0 + 1000);

        let (mut target, listing) = self.prepare_restores(cluster)?;
        self.check_archive(cluster, &mut target)?;
        // The edges of the periods are next to faults, and to pruned objects.
        let edges = Vec::from_iter(
            listing
                .periods
                .iter()
                .flat_map(|it| [*it.start(), *it.end()]),
        );
        let edge = (!edges.is_empty()).then(|| self.draw.pick(&edges));
        let duration = (end.0 - self.started.0 + 1) as u32;
        let random = UnixMillis(self.started.0 + i64::from(self.draw.below(duration)));
        let latest = self.draw.one_in(3).then_some(latest);
        for time in [random].into_iter().chain(edge).chain(latest) {
            self.check_restore(cluster, &mut target, &listing, time)?;
        }
        if !cluster.conversions.is_empty() {
            // A conversion causes a gap, so restore the nearest seconds that are listed.
            let second = self.draw.pick(&cluster.conversions).secs();
            for (first, step, side) in [(0, -1, "before"), (1, 1, "after")] {
                let mut times = (first..20).map(|it| UnixMillis((second + it * step) * 1000));
                if let Some(time) =
                    times.find(|time| listing.periods.iter().any(|it| it.contains(time)))
                {
                    self.check_restore(cluster, &mut target, &listing, time)?;
                    cluster.count(&format!("archive: restore {side} a conversion"));
                }
            }
        }
        if self.import.is_none() {
            self.read_for_import(cluster);
        }
        if let Some(import) = self.import.take() {
            self.check_copy(cluster, &mut target, &import, "copy: imported keys")?;
            let backup = Dataset::back_up(&mut target, self.config.piece_len)?;
            self.check_copy(cluster, &mut target, &backup, "copy: keys of a backup")?;
            import::check(cluster, &mut target, &backup, &mut self.draw)?;
        }
        if let Some(standby) = self.standby.take() {
            standby.promote(&mut self.store, &mut self.states, end, &mut self.draw)?;
            cluster.count("archive: promotion checked");
        }
        Ok(())
    }
}
