//! Interrupts an atomic slot migration under writes, and checks the data afterward.

mod check;
mod data;
mod fault;
mod step;
mod writers;

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::{Instant, NodeId};

use super::{Outcome, RECOVERY, check_replicas_converge};
use crate::world::{Options, Session, SimError, World};
use check::{await_cleanup, check_data, owner};
use data::{DATABASES, migrating_slots};
use fault::Fault;
use step::{Step, is_final, newest_state};
use writers::Writers;

const SOURCE: HostId = HostId(0);
const TARGET: HostId = HostId(1);
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
/// The prefix of the keys that only make the first migrating slot large.
const FILLER: &str = "{b}:filler:";
/// The number of filler keys with which the source needs several steps to delete the slot.
const FILLERS: u32 = 4500;

/// The files from which the nodes of a run restart.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Persistence {
    /// An AOF whose base file is in RDB format.
    Aof,
    /// An AOF whose base file consists of commands.
    CommandAof,
    Rdb,
    None,
}

impl Persistence {
    const ALL: [Self; 5] = [
        Self::Aof,
        Self::CommandAof,
        Self::Rdb,
        Self::Rdb,
        Self::None,
    ];

    /// Returns lines for redis.conf. With a weaker `appendfsync` policy, a primary that restarts
    /// before a failover loses confirmed writes even without a migration, as in Redis Cluster.
    const fn conf(self) -> &'static str {
        match self {
            Self::Aof => "appendonly yes\nappendfsync always\n",
            Self::CommandAof => "appendonly yes\nappendfsync always\naof-use-rdb-preamble no\n",
            Self::Rdb | Self::None => "",
        }
    }
}

/// A randomized fault-injection run that interrupts one `CLUSTER MIGRATESLOTS` under writes.
///
/// The slots have keys of every type in several databases, including large values and TTLs. At a
/// random step of the protocol, the run injects one fault into the shard of the source or the
/// target: a cancellation, a flush, memory pressure, `CLUSTER SETSLOT`, a crash, a restart, a
/// failover or a partition. It then repairs the fault, and usually migrates the slots once more.
///
/// The run checks these guarantees:
///
/// - A write or deletion that `WAIT` has confirmed on all replicas is never undone.
/// - Without a crash, a partition or a forced failover, no acknowledged write is undone.
/// - No write is applied twice, and TTLs are preserved.
/// - No node keeps keys of a slot that its shard does not own.
/// - No slot stays open, hidden or paused, and every migration reaches a final state.
/// - The second migration succeeds.
/// - At the end, every replica has the same data as its primary.
#[derive(Clone, Debug)]
pub struct MigrationRun {
    seed: u64,
    persistence: Persistence,
    /// The number of replicas of the source, and of the target.
    replicas: u32,
    step: Step,
    fault: Fault,
    /// The primary of the shard that the fault affects.
    side: HostId,
    has_voters: bool,
}

/// The result of a [`MigrationRun`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct MigrationOutcome {
    /// The result and statistics. [`Outcome::moved`] counts the slots of both migrations.
    pub outcome: Outcome,
    /// The name of the protocol step at which the fault was injected, for statistics.
    pub step: String,
    /// The name of the fault, for statistics.
    pub fault: String,
}

impl MigrationRun {
    /// Generates a run with three shards. The source and the target have one or two replicas.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed ^ 0x5107_3167);
        let mut index = |len: usize| below(&mut rng, len as u32) as usize;
        Self {
            seed,
            persistence: Persistence::ALL[index(Persistence::ALL.len())],
            replicas: [1, 1, 1, 2][index(4)],
            step: Step::TARGETED[index(Step::TARGETED.len())],
            fault: Fault::WEIGHTED[index(Fault::WEIGHTED.len())],
            side: [SOURCE, TARGET][index(2)],
            has_voters: false,
        }
    }

    /// Runs the migration in a cluster with three voters.
    #[must_use]
    pub const fn with_voters(mut self) -> Self {
        self.has_voters = true;
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> MigrationOutcome {
        let options = Options {
            nodes: 2 + 3 * self.replicas,
            node_timeout: NODE_TIMEOUT,
            disk_delay: Duration::from_micros(500),
            conf: format!(
                "cluster-databases {DATABASES}\ncluster-allow-replica-migration no\nsave \"\"\n{}",
                self.persistence.conf()
            ),
            ..Options::default()
        };
        let mut step = None;
        let outcome = match World::preconfigured(self.seed, options, 3) {
            Ok(mut world) => self.run_in(&mut world, &mut step),
            Err(error) => Outcome {
                result: Err(error),
                ..Outcome::default()
            },
        };
        MigrationOutcome {
            outcome,
            step: step.map(|step| format!("{step:?}")).unwrap_or_default(),
            fault: format!("{:?}", self.fault),
        }
    }

    fn run_in(&self, world: &mut World, step: &mut Option<Step>) -> Outcome {
        // A takeover raises the target's epoch without an election.
        if !self.has_voters {
            world.allow_epoch_conflicts();
        }
        let mut run = Run {
            world,
            writers: Writers::new(self.seed, self.replicas, self.fault.is_lossless()),
            persistence: self.persistence,
            fillers: 0,
            moved: 0,
            rng: Pcg64Mcg::seed_from_u64(self.seed ^ 0x1C1D_E275),
        };
        let result = self.simulate(&mut run, step);
        Outcome {
            acknowledged: run.writers.acknowledged,
            confirmed: run.writers.confirmed,
            moved: run.moved,
            ..Outcome::of(run.world, result)
        }
    }

    fn simulate(&self, run: &mut Run<'_>, step: &mut Option<Step>) -> Result<(), SimError> {
        let has_fillers = self.step == Step::Deleting && below(&mut run.rng, 3) == 0;
        run.prepare(if has_fillers { FILLERS } else { 0 })?;
        if self.has_voters {
            let first = below(&mut run.rng, 3);
            run.world
                .add_voters(&[0, 1, 2].map(|n| HostId(first + n)))?;
        }
        run.begin_migration(SOURCE, TARGET)?;
        let reached = *step.insert(run.advance_to(self.step)?);
        let text = format_args!("injecting at step {reached:?}: {self:?}");
        run.world.note(self.side, text);
        self.fault.inject(run, self.side)?;
        // A restarted primary refuses writes for two seconds.
        let restarts = matches!(self.fault, Fault::Restart);
        run.write_for(NODE_TIMEOUT * if restarts { 3 } else { 1 })?;
        run.settle()?;

        let owner = owner(run.world, migrating_slots()[0])?;
        let has_moved = run.world.primary_of(2) == Some(owner);
        run.moved += 2 * u64::from(has_moved);
        if below(&mut run.rng, 4) > 0 {
            let other = run.world.primary_of(if has_moved { 1 } else { 2 });
            run.migrate_again(owner, other.ok_or(SimError::TimedOut)?)?;
        }
        check_replicas_converge(run.world)?;
        check_data(run.world, &run.writers.keys, run.fillers)
    }
}

/// The state of a run.
struct Run<'a> {
    world: &'a mut World,
    writers: Writers,
    persistence: Persistence,
    /// The number of filler keys that must exist.
    fillers: u32,
    moved: u64,
    rng: Pcg64Mcg,
}

impl Run<'_> {
    fn id_of(&self, host: HostId) -> Result<NodeId, SimError> {
        let id = self.world.id_of(host);
        id.ok_or_else(|| SimError::Refused(format!("{host} is not running")))
    }

    /// Waits for the cluster to start, and creates the keys.
    fn prepare(&mut self, fillers: u32) -> Result<(), SimError> {
        self.world.run_until(RECOVERY, World::is_fully_healthy)?;
        self.writers.fill(self.world)?;
        self.fillers = fillers;
        if fillers > 0 {
            let pairs: String = (0..fillers).map(|n| format!(" {FILLER}{n} x")).collect();
            pipeline(self.world, SOURCE, &[format!("MSET{pairs}")])?;
        } else if below(&mut self.rng, 3) > 0 {
            // Slow the snapshot, so that writes hit keys before, during and after their transfer.
            let command = "CONFIG SET rdb-key-save-delay 100";
            pipeline(self.world, SOURCE, &[command.into()])?;
        }
        self.world.run_until(RECOVERY, World::replicas_caught_up)?;
        // Start at a random phase of the nodes' timers.
        let offset = Duration::from_millis(below(&mut self.rng, 1000).into());
        self.world.run_for(offset)
    }

    fn begin_migration(&mut self, from: HostId, to: HostId) -> Result<(), SimError> {
        let ([one, other], id) = (migrating_slots(), self.id_of(to)?);
        let command =
            format!("CLUSTER MIGRATESLOTS SLOTSRANGE {one} {one} {other} {other} NODE {id}");
        let words: Vec<&str> = command.split(' ').collect();
        let replies = self.world.send_commands(from, &[&words]);
        match replies.first().and_then(Frame::as_error) {
            Some(error) => Err(SimError::Refused(error.escape_ascii().to_string())),
            None => Ok(()),
        }
    }

    /// Runs the migration event by event until it is in or beyond `wanted`. Returns its step.
    ///
    /// On the way, all nodes save or rewrite their files, which then contain a partial migration.
    fn advance_to(&mut self, wanted: Step) -> Result<Step, SimError> {
        let deadline = self.world.now() + RECOVERY;
        let mut save_at = Some(Step::TARGETED[below(&mut self.rng, 6) as usize]);
        let most = match wanted {
            Step::Snapshotting => 60,
            Step::Connecting | Step::Streaming | Step::Paused => 4,
            _ => 1,
        };
        let mut delay = below(&mut self.rng, most);
        loop {
            let Some(step) = Step::of(self.world) else {
                // Start no further write, so that the AOF can become synced.
                self.world.run_next_event(deadline)?;
                continue;
            };
            if save_at.take_if(|at| *at <= step).is_some() {
                self.save();
            }
            if step > wanted || (step == wanted && delay == 0) {
                return Ok(step);
            }
            delay -= u32::from(step == wanted);
            self.write_for_one_event(deadline)?;
        }
    }

    fn save(&mut self) {
        let command = match self.persistence {
            Persistence::Aof | Persistence::CommandAof => "BGREWRITEAOF",
            Persistence::Rdb => "BGSAVE",
            Persistence::None => return,
        };
        for host in self.world.hosts() {
            self.world.send_commands(host, &[&[command]]);
        }
    }

    /// Possibly starts a write, and then executes the next event.
    fn write_for_one_event(&mut self, deadline: Instant) -> Result<(), SimError> {
        if below(&mut self.rng, 4) == 0 {
            self.writers.write(self.world);
        }
        self.world.run_next_event(deadline)?;
        self.writers.poll(self.world);
        Ok(())
    }

    /// Writes for `duration`, at intervals that grow from 0.2 ms to 40 ms.
    fn write_for(&mut self, duration: Duration) -> Result<(), SimError> {
        let (end, mut interval) = (self.world.now() + duration, Duration::from_micros(200));
        while self.world.now() < end {
            self.writers.write(self.world);
            self.world.run_for(interval.min(end - self.world.now()))?;
            self.writers.poll(self.world);
            interval = (interval + interval / 4).min(Duration::from_millis(40));
        }
        Ok(())
    }

    /// Waits until the cluster is healthy, all writes have ended and no migration has left a trace.
    fn settle(&mut self) -> Result<(), SimError> {
        while !self.writers.is_idle() {
            self.world.run_for(Duration::from_millis(10))?;
            self.writers.poll(self.world);
        }
        self.world.run_until(RECOVERY, World::is_fully_healthy)?;
        await_cleanup(self.world, &self.writers.keys)?;
        self.world.run_until(RECOVERY, World::is_fully_healthy)
    }

    /// Migrates the slots under writes and without a fault.
    fn migrate_again(&mut self, from: HostId, to: HostId) -> Result<(), SimError> {
        self.begin_migration(from, to)?;
        let mut state = String::new();
        let (mut interval, deadline) = (Duration::from_millis(2), self.world.now() + RECOVERY);
        while !is_final(&state) && self.world.now() < deadline {
            self.write_for(interval)?;
            interval += interval / 2;
            state = newest_state(self.world, from);
        }
        if state != "success" {
            let text = format!("the second migration, from {from} to {to}, is in state {state}");
            return Err(SimError::Wrong(text));
        }
        self.moved += 2;
        self.settle()
    }
}

fn below(rng: &mut impl Rng, n: u32) -> u32 {
    rng.next_u32() % n
}

/// Sends commands whose arguments are separated by spaces. Returns `None` if the node is down.
fn open(world: &mut World, host: HostId, commands: &[String]) -> Option<Session> {
    let commands = commands.iter().map(|text| text.split(' ').collect());
    let commands: Vec<Vec<&str>> = commands.collect();
    let commands: Vec<&[&str]> = commands.iter().map(Vec::as_slice).collect();
    Session::open(world, host, &commands)
}

/// Sends commands and returns one reply for each. Fails if a reply is an error, or takes longer
/// than the node timeout.
fn pipeline(world: &mut World, host: HostId, commands: &[String]) -> Result<Vec<Frame>, SimError> {
    let refused =
        |command: &str, why: &str| SimError::Refused(format!("{command} at {host}: {why}"));
    let session = open(world, host, commands);
    let mut session = session.ok_or_else(|| refused("connecting", "the node is down"))?;
    let (mut replies, deadline) = (Vec::new(), world.now() + NODE_TIMEOUT);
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
