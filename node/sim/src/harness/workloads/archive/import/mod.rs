//! Runs the task of `shoal import`, kills it at random moments, and resumes it from its state files.

mod follow;

use core::time::Duration;
use std::rc::Rc;

use shoal_archive::import::{
    Answer, ImportConfig, ImportEvent, Input, MemoryStorage, Start, Storage, TTL_SLACK_MS,
};
use shoal_archive::{Error, Event, Task};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, SimError, first_difference, libraries};

use super::dataset::Dataset;
use super::fault::{Fault, Victim};
use super::target::{Target, spawn};
use crate::archive::ArchiveProcess;
use crate::harness::cluster::{Cluster, TIMEOUT};

/// A pause of the tool after which it saves its progress.
const STALL_TIME: Duration = Duration::from_millis(1100);
const STALLS_MAX: u32 = 4;
/// The time after which a fault hits an import that only waits.
const IDLE_TIME: Duration = Duration::from_millis(300);
/// A memory limit that the data never reaches. A read could otherwise make the source evict keys.
const ROOM: u64 = 1 << 30;

/// Imports the `backup` of `source` into a new cluster, and then `source` itself. Then changes the
/// source, and repeats the import with `--replace`. Last, follows the source until a cut-over. After
/// each success, both clusters must be equal.
pub(super) fn check(
    cluster: &mut Cluster,
    source: &mut Target,
    backup: &Dataset,
    draw: &mut Draw,
) -> Result<(), SimError> {
    let mut target = Target::for_copies(cluster, draw)?;
    target
        .world
        .set_unix_time(Duration::from_millis(source.world.unix_millis()));
    if cluster.memory.limits.is_some() {
        source.limit_memory(cluster, ROOM);
        target.limit_memory(cluster, ROOM);
    }
    let mut import = Import {
        backup: Some(backup),
        cluster,
        source,
        target,
        draw,
        storage: Rc::new(MemoryStorage::default()),
        has_source_moved: false,
    };
    import.complete(false)?;
    import.backup = None;
    import.target.flush()?;
    import.complete(false)?;
    import.change_source()?;
    import.complete(true)?;
    import.follow()
}

struct Import<'a> {
    cluster: &'a mut Cluster,
    source: &'a mut Target,
    /// The files that are read instead of `source`.
    backup: Option<&'a Dataset>,
    target: Target,
    draw: &'a mut Draw,
    storage: Rc<dyn Storage>,
    /// Whether the source has had a failover.
    has_source_moved: bool,
}

/// A fault, and its moment in one run of the tool.
#[derive(Clone, Copy, Debug)]
struct Incident {
    fault: Fault,
    hits_source: bool,
    /// The number of progress reports before the fault.
    reports: u32,
    /// The number of steps between those and the fault.
    steps: u32,
}

impl Import<'_> {
    /// Runs the tool until it succeeds, as an operator would, and checks the copy.
    fn complete(&mut self, mut replace: bool) -> Result<(), SimError> {
        let mut accept_loss = false;
        let mut incidents = self.draw.pick(&[1, 2, 4]);
        let mut may_be_finished = false;
        loop {
            self.settle()?;
            let incident = (incidents > 0).then(|| self.draw_incident());
            incidents -= u32::from(incident.is_some());
            let may_fail = incident.is_some_and(|incident| incident.fault != Fault::Interruption);
            match self.run(replace, accept_loss, incident)? {
                Some(Ok(())) => return self.check_copy(),
                None => {}
                Some(Err(Error::Import(text)))
                    if may_be_finished
                        && !replace
                        && text.starts_with("The cluster already has") =>
                {
                    replace = true;
                }
                // Deletions and a failover together look like a loss.
                Some(Err(Error::Import(text)))
                    if self.has_source_moved && !accept_loss && text.contains("--accept-loss") =>
                {
                    self.cluster.record(
                        HostId(0),
                        "import: refuses a source that may have lost keys",
                    );
                    (replace, accept_loss) = (true, true);
                }
                Some(Err(error)) => {
                    ensure!(may_fail, "an import fails without a fault: {error}");
                    self.cluster.record(HostId(0), "import: fault is reported");
                }
            }
            may_be_finished = true;
        }
    }

    fn draw_incident(&mut self) -> Incident {
        let hits_source = self.backup.is_none() && self.draw.one_in(5);
        let fault = match hits_source {
            true => self
                .draw
                .pick(&[Fault::Failover, Fault::ClosedConnections, Fault::Migration]),
            false if self.draw.one_in(2) => Fault::Interruption,
            false => self.draw.pick(&Fault::ALL),
        };
        let (reports, steps) = self.draw.pick(&[(1, 100), (4, 10), (8, 10), (16, 30)]);
        Incident {
            fault,
            hits_source,
            reports: self.draw.below(reports),
            steps: self.draw.below(steps),
        }
    }

    /// Runs the tool once. Returns its result, or `None` if it was killed.
    fn run(
        &mut self,
        replace: bool,
        accept_loss: bool,
        mut incident: Option<Incident>,
    ) -> Result<Option<Result<(), Error>>, SimError> {
        self.cluster.note(
            HostId(0),
            format_args!("> import: replace {replace}, {incident:?}"),
        );
        let mut process = self.start(|config| {
            config.replace = replace;
            config.accept_loss = accept_loss;
        });
        let victim = Victim::of(&self.target)?;
        if incident
            .is_some_and(|incident| incident.fault == Fault::Failover && !incident.hits_source)
        {
            self.target.world.suspend_replication(victim.replica);
        }
        let mut stalls = self.draw.pick(&[0, STALLS_MAX]);
        let mut is_in_pass = false;
        let mut last_step = self.target.world.now();
        let deadline = last_step + TIMEOUT;
        while process.result.is_none() {
            let now = self.target.world.now();
            ensure!(now < deadline, "an import does not end");
            let has_stepped = process.step_import(&mut self.source.world, &mut self.target.world);
            let mut reports = 0;
            for event in process.events.drain(..) {
                match event {
                    Event::Import(ImportEvent::PassBegan { .. }) => is_in_pass = true,
                    Event::Import(ImportEvent::PassEnded(_)) => is_in_pass = false,
                    Event::Import(ImportEvent::Advanced(_)) => reports += 1,
                    Event::Notice(text) => self.note(&text),
                    _ => {}
                }
            }
            if has_stepped {
                last_step = now;
            } else {
                self.run_for(Duration::from_millis(if process.is_sending() {
                    1
                } else {
                    10
                }))?;
            }
            if reports > 0 && stalls > 0 && process.result.is_none() {
                stalls -= 1;
                self.run_for(STALL_TIME)?;
                last_step = self.target.world.now();
            }
            let is_idle = now > last_step + IDLE_TIME;
            let is_due =
                |incident: &mut Incident| incident.advance(reports, has_stepped) || is_idle;
            let Some(incident) = incident.take_if(is_due) else {
                continue;
            };
            // No tool can notice that the target loses its data after the last comparison.
            if process.result.is_some()
                || matches!(incident.fault, Fault::Restart | Fault::Eviction) && !is_in_pass
            {
                continue;
            }
            self.inject(incident, &victim)?;
            if incident.fault == Fault::Interruption {
                break;
            }
        }
        self.finish(process, &victim)
    }

    /// Causes the fault of `incident`, unless it concerns the tool. `victim` is in the target.
    fn inject(&mut self, incident: Incident, victim: &Victim) -> Result<(), SimError> {
        let Incident {
            fault, hits_source, ..
        } = incident;
        let side = if hits_source { " in the source" } else { "" };
        self.cluster
            .record(HostId(0), &format!("import: {fault:?}{side}"));
        if hits_source {
            self.has_source_moved |= fault == Fault::Failover;
            Victim::of(self.source)?.inject(fault, self.source, self.cluster, self.draw)?;
        } else {
            victim.inject(fault, &mut self.target, self.cluster, self.draw)?;
        }
        self.run_for(Duration::ZERO)
    }

    /// Ends `process` and the faults of `victim`. Returns the result, or `None` if there is none yet.
    fn finish(
        &mut self,
        process: ArchiveProcess,
        victim: &Victim,
    ) -> Result<Option<Result<(), Error>>, SimError> {
        let result = process.result.clone();
        if result == Some(Ok(())) {
            self.target.check_replicas()?;
        }
        self.cluster
            .note(HostId(0), format_args!("> import: {result:?}"));
        process.kill_import(&mut self.source.world, &mut self.target.world);
        self.target.world.resume_replication(victim.replica)?;
        victim.restore_memory(&mut self.target);
        Ok(result)
    }

    fn start(&mut self, configure: impl FnOnce(&mut ImportConfig)) -> ArchiveProcess {
        let node = ArchiveProcess::address(HostId(0));
        let mut config = ImportConfig::new(node.clone());
        configure(&mut config);
        config.extensions = self.cluster.setup.extensions.clone();
        let input = match self.backup {
            Some(backup) => Input::Files(backup.files(self.draw.pick(&[5, 40]))),
            None => Input::Node(node),
        };
        spawn(self.draw, |seed| {
            let mut task = Task::import(config, seed);
            task.answer(Answer::Source(Start::new(input, self.storage.clone())));
            task
        })
    }

    fn note(&mut self, text: &str) {
        self.cluster
            .note(HostId(0), format_args!("> import: {text}"));
        if text.starts_with("Resuming") && !text.contains(": 0 keys") {
            self.cluster.count("import: resumed from saved progress");
        } else if text.starts_with("Removed") {
            self.cluster.count("import: removed deleted keys");
        }
    }

    /// Deletes some keys of the source, overwrites others, and adds one.
    fn change_source(&mut self) -> Result<(), SimError> {
        for (db, key) in self.source.keys().into_keys() {
            match self.draw.below(8) {
                0 | 1 => self.source.execute(db, "DEL", &key, &[])?,
                2 => self.source.execute(db, "SET", &key, &["changed"])?,
                _ => {}
            }
        }
        self.source.execute(0, "SET", b"added", &["new"])
    }

    fn check_copy(&mut self) -> Result<(), SimError> {
        self.settle()?;
        let expected = self.source.keys();
        // A live source is asked for TTLs, so the expiry times of copies are a little later.
        for (db, key) in expected.keys().filter(|_| self.backup.is_none()) {
            if let Some(time) = self.source.expiry(*db, key)
                && let Some(copied) = self.target.expiry(*db, key)
                && (1..TTL_SLACK_MS.unsigned_abs()).contains(&copied.abs_diff(time))
            {
                self.target
                    .execute(*db, "PEXPIREAT", key, &[&time.to_string()])?;
            }
        }
        let now = ArchiveProcess::time(&self.target.world);
        let difference = first_difference(&expected, &self.target.keys(), now);
        ensure!(
            difference.is_none(),
            "an import has succeeded, but its copy differs: {difference:?}"
        );
        let wanted = self.source.primaries().into_iter();
        let wanted = wanted
            .filter_map(|host| libraries(&mut self.source.world, host))
            .next();
        for host in self.target.primaries() {
            let found = libraries(&mut self.target.world, host);
            ensure!(
                found
                    .as_ref()
                    .zip(wanted.as_ref())
                    .is_none_or(|(found, wanted)| found == wanted),
                "an import has succeeded with the libraries {found:?}"
            );
        }
        let name = match self.backup {
            Some(_) => "import: keys of files",
            None => "import: keys of servers",
        };
        self.cluster.totals.add(name, expected.len() as u64);
        Ok(())
    }

    fn settle(&mut self) -> Result<(), SimError> {
        // A takeover or a migration that has just begun is not visible yet.
        self.run_for(IDLE_TIME)?;
        self.source.settle()?;
        self.target.settle()?;
        self.run_for(Duration::ZERO)
    }

    /// Advances both clusters to `time` after the later of their clocks.
    fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        let latest = self
            .source
            .world
            .unix_millis()
            .max(self.target.world.unix_millis());
        for side in [&mut *self.source, &mut self.target] {
            side.run_for(time + Duration::from_millis(latest - side.world.unix_millis()))?;
        }
        Ok(())
    }
}

impl Incident {
    /// Counts the `reports` of a step, or else that step. Returns whether the fault is due.
    fn advance(&mut self, reports: u32, has_stepped: bool) -> bool {
        match self.reports {
            0 => self.steps = self.steps.saturating_sub(has_stepped.into()),
            left => self.reports = left.saturating_sub(reports),
        }
        self.reports == 0 && self.steps == 0
    }
}
