//! Runs the task of `shoal import --follow` while clients write to the source, and cuts over.

use core::time::Duration;

use shoal_archive::Event;
use shoal_archive::import::{Answer, FollowConfig, ImportEvent};
use shoal_simnet::HostId;
use shoal_simworld::{Session, SimError};
use shoal_slots::hash_tag;

use super::super::fault::{Fault, Victim};
use super::{Import, Incident};
use crate::archive::ArchiveProcess;
use crate::harness::cluster::TIMEOUT;

const QUIET_PERIOD: Duration = Duration::from_millis(200);
/// A time that exceeds the period in which the tool watches for late writes.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_millis(1500);
/// Writes that must be replayed exactly once, or replaced by a read. `K` is a key of the source, and
/// `A` and `B` are other keys in its slot.
const WRITES: [&str; 8] = [
    "INCR A",
    "APPEND K x",
    "RPUSH B 3 1 2",
    "RENAME A K",
    "COPY K A REPLACE",
    "SORT B STORE K",
    "PEXPIRE K 999999999",
    "DEL A K",
];

/// What one run of the tool has reported.
#[derive(Default)]
struct Progress {
    has_begun: bool,
    is_ready: bool,
    has_switched: bool,
}

impl Import<'_> {
    /// Runs the tool until its cut-over succeeds, as an operator would, and checks the copy.
    pub(super) fn follow(&mut self) -> Result<(), SimError> {
        let mut incidents = self.draw.pick(&[0, 1, 2]);
        loop {
            self.settle()?;
            let incident = (incidents > 0).then(|| self.draw_incident());
            incidents -= u32::from(incident.is_some());
            if self.follow_once(incident)? {
                self.cluster.count("import: cut-over");
                return self.check_copy();
            }
        }
    }

    /// Runs the tool once, and returns whether it has succeeded.
    fn follow_once(&mut self, mut incident: Option<Incident>) -> Result<bool, SimError> {
        let mut options = FollowConfig::default();
        options.quiet_period = QUIET_PERIOD;
        options.flush = true;
        let text = format_args!("> import: {options:?}, {incident:?}");
        self.cluster.note(HostId(0), text);
        let mut process = self.start(|config| config.follow = Some(options));
        let victim = Victim::of(&self.target)?;
        let mut delay = self.draw.pick(&[30, 300, 1000]);
        delay = self.draw.below(delay);
        let mut writes_left = self.draw.pick(&[0, 20, 60]);
        let mut keys = Vec::from_iter(self.source.keys().into_keys());
        keys.push((0, b"added".into()));
        let mut writers = Vec::new();
        let mut progress = Progress::default();
        let mut may_fail = false;
        let mut may_lose = false;
        let deadline = self.target.world.now() + 2 * TIMEOUT;
        while process.result.is_none() {
            let now = self.target.world.now();
            ensure!(now < deadline, "an import does not cut over");
            self.step(&mut process)?;
            self.read_events(&mut process, &mut progress);
            if core::mem::take(&mut progress.has_switched) && self.draw.one_in(4) {
                return self.check_late_write(process, &victim).map(|()| false);
            }
            if writes_left > 0 && progress.has_begun && self.draw.one_in(10) {
                writes_left -= 1;
                let (db, key) = &keys[self.draw.below(keys.len() as u32) as usize];
                writers.extend(self.start_write(*db, key));
            }
            delay = delay.saturating_sub(1);
            if let Some(incident) = incident.take_if(|_| delay == 0) {
                self.inject(incident, &victim)?;
                match incident.fault {
                    Fault::Interruption => break,
                    Fault::Eviction | Fault::FullMemory => may_fail = true,
                    // A replica that takes over can lack the last writes.
                    Fault::Failover if incident.hits_source && progress.has_begun => {
                        may_lose = true
                    }
                    // Only a running session starts over by itself.
                    _ => may_fail = !progress.has_begun,
                }
            }
            // The target may lose data after the cut-over, so that follows all faults.
            if progress.is_ready && writes_left == 0 && incident.is_none() {
                self.end_writes(&mut writers);
                process.task.answer(Answer::CutOver);
            }
        }
        self.end_writes(&mut writers);
        if process.result == Some(Ok(())) {
            self.check_source_is_paused()?;
        }
        self.resume_source();
        let result = self.finish(process, &victim)?;
        if let Some(Err(error)) = &result {
            let is_loss = may_lose && error.to_string().contains("its last writes");
            ensure!(
                may_fail || is_loss,
                "an import stops following its source: {error}"
            );
            self.cluster.record(HostId(0), "import: fault is reported");
        }
        Ok(result == Some(Ok(())))
    }

    /// Checks that the source acknowledges no write that the target would lack.
    fn check_source_is_paused(&mut self) -> Result<(), SimError> {
        let args = ["SET", "late", "1"].map(Vec::from);
        let Some(mut session) = self.source.send(0, b"late", args.into()) else {
            return Ok(());
        };
        self.run_for(ANNOUNCEMENT_DELAY)?;
        let reply = session.poll_reply(&mut self.source.world);
        session.disconnect(&mut self.source.world);
        ensure!(
            reply.is_none_or(|reply| reply.as_error().is_some()),
            "the source accepts a write after the cut-over"
        );
        self.run_for(QUIET_PERIOD)
    }

    fn resume_source(&mut self) {
        let world = &mut self.source.world;
        for host in Vec::from_iter(world.running_hosts()) {
            world.command(host, &["CLIENT", "UNPAUSE"]);
        }
    }

    /// Delays the announcement of the cut-over, and then resumes the source and writes to it. The tool
    /// must fail.
    fn check_late_write(
        &mut self,
        mut process: ArchiveProcess,
        victim: &Victim,
    ) -> Result<(), SimError> {
        self.run_for(ANNOUNCEMENT_DELAY)?;
        self.step(&mut process)?;
        self.resume_source();
        self.source.execute(0, "SET", b"late", &["1"])?;
        while process.result.is_none() {
            self.step(&mut process)?;
        }
        let result = self.finish(process, victim)?;
        ensure!(
            matches!(result, Some(Err(_))),
            "an import misses a write after its cut-over"
        );
        self.cluster.record(HostId(0), "import: late write");
        Ok(())
    }

    /// Lets the tool take a step, or else lets time pass.
    fn step(&mut self, process: &mut ArchiveProcess) -> Result<(), SimError> {
        if process.step_import(&mut self.source.world, &mut self.target.world) {
            return Ok(());
        }
        let millis = if process.is_sending() { 1 } else { 10 };
        self.run_for(Duration::from_millis(millis))
    }

    fn read_events(&mut self, process: &mut ArchiveProcess, progress: &mut Progress) {
        for event in process.events.drain(..) {
            match event {
                Event::Import(ImportEvent::FollowingBegan) => progress.has_begun = true,
                Event::Import(ImportEvent::Ready { .. }) => progress.is_ready = true,
                Event::Import(ImportEvent::Switched { .. }) => progress.has_switched = true,
                Event::Import(ImportEvent::Warning(text)) | Event::Notice(text) => self.note(&text),
                _ => {}
            }
        }
    }

    /// Sends a write to the source. Its outcome does not matter, because both sides are compared.
    fn start_write(&mut self, db: usize, key: &[u8]) -> Option<Session> {
        let neighbor = |name: &[u8]| [b"{", hash_tag(key), b"}", name].concat();
        let command = self.draw.pick(&WRITES).split(' ').map(|word| match word {
            "K" => key.into(),
            "A" | "B" => neighbor(word.as_bytes()),
            _ => word.into(),
        });
        self.source.send(db, key, command.collect())
    }

    fn end_writes(&mut self, writers: &mut Vec<Session>) {
        for session in writers.drain(..) {
            session.disconnect(&mut self.source.world);
        }
    }
}
