//! The loop that advances a run.

use core::time::Duration;

use shoal_simworld::{Draw, SimError};

use super::cluster::Cluster;
use super::nemesis::{DueProcedure, Nemesis};
use super::operator::Operator;
use super::records::Records;
use super::safety::Safety;
use super::workloads::Workloads;

const SHORT_TICK: Duration = Duration::from_millis(1);

pub(super) struct Run {
    pub(super) cluster: Cluster,
    pub(super) operator: Operator,
    pub(super) nemesis: Nemesis,
    pub(super) workloads: Workloads,
    /// The source of the choices of the clients and the operator. The incidents have their own, so
    /// a different reply does not change them.
    pub(super) draw: Draw,
    /// Whether the workloads send no commands.
    pub(super) is_stopped: bool,
    /// Whether the next incidents may start during the current procedure.
    pub(super) is_interruptible: bool,
    safety: Safety,
    records: Records,
}

impl Run {
    pub(super) fn new(cluster: Cluster, draw: Draw) -> Self {
        let mut operator = Operator::default();
        if let Some(management) = cluster.setup.management {
            operator.policy = management.policy;
        }
        Self {
            cluster,
            operator,
            nemesis: Nemesis::default(),
            workloads: Vec::new(),
            draw,
            is_stopped: false,
            is_interruptible: false,
            safety: Safety::default(),
            records: Records::default(),
        }
    }

    /// Executes the schedule up to its next procedure. Returns `None` after the last repair.
    pub(super) fn next_procedure(&mut self) -> Result<Option<DueProcedure>, SimError> {
        while !self.nemesis.is_done() {
            self.tick(self.cluster.setup.tick)?;
            let (cluster, operator) = (&mut self.cluster, &mut self.operator);
            if let Some(procedure) =
                self.nemesis
                    .poll(cluster, operator, &mut self.workloads, false)?
            {
                return Ok(Some(procedure));
            }
        }
        Ok(None)
    }

    /// Advances time within a procedure, or after the schedule.
    pub(super) fn advance(&mut self, time: Duration) -> Result<(), SimError> {
        let end = self.cluster.world.now() + time;
        while self.cluster.world.now() < end {
            // Without clients, only the checks and the operator need ticks.
            let shortest = Duration::from_millis(50) * self.is_stopped.into();
            let tick = self.cluster.setup.tick.max(shortest);
            self.tick(tick.min(end - self.cluster.world.now()))?;
            if self.is_interruptible {
                let (cluster, operator) = (&mut self.cluster, &mut self.operator);
                self.nemesis
                    .poll(cluster, operator, &mut self.workloads, true)?;
            }
        }
        Ok(())
    }

    /// Advances time until `problem` returns `None`, and fails with its text after `limit`.
    pub(super) fn advance_until(
        &mut self,
        limit: Duration,
        problem: impl Fn(&mut Cluster) -> Option<String>,
    ) -> Result<(), SimError> {
        let deadline = self.cluster.world.now() + limit;
        while let Some(problem) = problem(&mut self.cluster) {
            ensure!(self.cluster.world.now() < deadline, "{problem}");
            self.advance(self.cluster.setup.tick.max(Duration::from_millis(10)))?;
        }
        Ok(())
    }

    /// Advances by `time`, and fails as soon as `problem` returns a text.
    #[cfg(test)]
    pub(super) fn advance_without(
        &mut self,
        time: Duration,
        problem: impl Fn(&mut Cluster) -> Option<String>,
    ) -> Result<(), SimError> {
        let end = self.cluster.world.now() + time;
        while self.cluster.world.now() < end {
            self.advance(Duration::from_millis(20))?;
            problem(&mut self.cluster).map_or(Ok(()), |text| Err(SimError::Wrong(text)))?;
        }
        Ok(())
    }

    fn tick(&mut self, mut time: Duration) -> Result<(), SimError> {
        let (cluster, draw) = (&mut self.cluster, &mut self.draw);
        for workload in self.workloads.iter_mut().filter(|_| !self.is_stopped) {
            workload.step(cluster, draw)?;
            // A command can evict keys of the next workload.
            cluster.follow_evictions();
            if workload.needs_short_ticks(cluster) {
                time = time.min(SHORT_TICK);
            }
        }
        if self.nemesis.needs_every_event() {
            time = time.min(cluster.world.time_to_next_event().unwrap_or(time));
        }
        cluster.run_for(time)?;
        self.records.check(&cluster.world)?;
        if cluster.setup.management.is_some() {
            self.safety.check(cluster)?;
        }
        self.operator.poll(cluster, draw)?;
        for workload in &mut self.workloads {
            workload.watch(cluster)?;
        }
        self.nemesis.repair(cluster)
    }
}
