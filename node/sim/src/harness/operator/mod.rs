//! A simulation in which an operator reshards the cluster and changes its membership, while clients
//! write and faults occur.
//!
//! Every write that a slot's owner acknowledged must survive. The exception is a slot whose owner
//! or migration target is replaced in an uncoordinated failover, because the promoted replica may
//! lack recent writes.

mod check;
mod injector;
mod members;
mod slots;

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::{Outcome, pick};
use crate::bug::InjectedBug;
use crate::clients::{ClientOptions, slot_of};
use crate::world::{Options, Session, SimError, World};
use injector::FaultInjector;

/// The number of writing clients. The operator migrates only the slots that these clients write to.
const WRITERS: usize = 6;

const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// A randomized fault-injection run with operator activity. See [`OperatorRun::from_seed`].
///
/// The run crashes nodes, cuts links in one or both directions, and drops packets. Meanwhile an
/// operator moves slots with `SETSLOT` and `MIGRATE` like `redis-cli --cluster`, abandons some
/// migrations and fixes them later, runs `CLUSTER MIGRATESLOTS`, and starts manual failovers.
///
/// The run checks these guarantees at the end:
///
/// - Every write that the slot's owner acknowledged still exists. An uncoordinated failover may
///   lose writes, but only in slots that the old or new primary owned, was migrating or was
///   importing.
/// - Primaries hold keys only of their own slots.
/// - Every slot is served, and none is left in the migrating or importing state.
/// - Every replica has the same data as its primary.
#[derive(Clone, Debug)]
pub struct OperatorRun {
    /// The random seed.
    pub seed: u64,
    /// The configuration of the simulated cluster.
    pub options: Options,
    /// The number of shards.
    pub shards: u16,
    /// The number of tasks that the operator performs.
    pub tasks: u32,
    /// Whether faults are injected.
    pub troubled: bool,
}

impl OperatorRun {
    /// Generates a run with three shards of one or two replicas each. Two runs in three have
    /// faults.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed ^ 0x0BE8_A708);
        let mut below = |n: u32| rng.next_u32() % n;
        Self {
            seed,
            options: Options {
                nodes: 6 + 3 * below(2),
                node_timeout: Duration::from_millis(1000),
                disk_delay: Duration::from_micros(500),
                // Use `appendfsync always`, because the checks require acknowledged writes to
                // survive restarts.
                conf: "appendonly yes\nappendfsync always\n".into(),
                ..Options::default()
            },
            shards: 3,
            tasks: 3 + below(6),
            troubled: below(3) > 0,
        }
    }

    /// Returns the run with a deliberate bug, which the checks should detect.
    #[must_use]
    pub const fn with_bug(mut self, bug: InjectedBug) -> Self {
        self.options.sabotage = bug;
        self
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> Outcome {
        let mut world = World::new(self.seed, self.options.clone());
        let mut operator = Operator {
            rng: Pcg64Mcg::seed_from_u64(self.seed ^ 0x1C1D_E275),
            injector: FaultInjector::new(self.seed),
            may_abandon: true,
            moved: 0,
        };
        let result = self.simulate(&mut world, &mut operator);
        Outcome {
            promoted: operator.injector.promoted,
            moved: operator.moved,
            ..Outcome::of(&world, result)
        }
    }

    fn simulate(&self, world: &mut World, operator: &mut Operator) -> Result<(), SimError> {
        world.form_cluster(self.shards)?;
        world.allow_epoch_conflicts();
        world.add_clients(ClientOptions {
            writers: WRITERS,
            think: Duration::from_millis(40),
            confirm: false,
            flush_every: 0,
        });
        check::add_static_keys(world)?;
        if self.troubled {
            operator.injector.begin(world.now());
        }
        for _ in 0..self.tasks {
            operator.task(world)?;
            let pause = u64::from(operator.below(1000));
            operator.advance(world, Duration::from_millis(pause))?;
        }
        operator.injector.end(world)?;
        // Wait for late failovers to finish. A primary that was unreachable until the faults were
        // repaired may still be replaced by its replica.
        operator.advance(world, self.options.node_timeout * 3)?;
        operator.repair(world)?;
        super::repair_and_converge(world)?;
        check::check_keys(world, &operator.injector)
    }
}

/// A simulated operator, who sends one command at a time while the simulation runs.
struct Operator {
    rng: Pcg64Mcg,
    injector: FaultInjector,
    /// Whether the operator may abandon a task halfway, leaving for example a slot in the migrating
    /// state.
    may_abandon: bool,
    /// The number of slots migrated.
    moved: u64,
}

impl Operator {
    fn below(&mut self, n: u32) -> u32 {
        self.rng.next_u32() % n
    }

    fn task(&mut self, world: &mut World) -> Result<(), SimError> {
        match self.below(10) {
            0 => self.fix_open_slots(world).map(drop),
            1 | 2 => self.migrate_slots(world),
            3 => self.fail_over(world),
            4 => self.replace_replica(world),
            5 => self.exchange_addresses(world),
            _ => self.reshard(world),
        }
    }

    /// Advances time, and injects the faults that become due.
    fn advance(&mut self, world: &mut World, time: Duration) -> Result<(), SimError> {
        let end = world.now() + time;
        while world.now() < end {
            let next = self.injector.next(world.now()).min(end);
            world.run_for(next - world.now())?;
            self.injector.handle_timeout(world)?;
        }
        Ok(())
    }

    /// Sends a command and waits for its reply. Returns `None` if the node is down, exits or times
    /// out.
    fn call(
        &mut self,
        world: &mut World,
        host: HostId,
        words: &[&str],
    ) -> Result<Option<Frame>, SimError> {
        Ok(self.call_all(world, host, &[words])?.pop())
    }

    /// Sends commands on one connection, and returns the replies that arrive in time.
    fn call_all(
        &mut self,
        world: &mut World,
        host: HostId,
        commands: &[&[&str]],
    ) -> Result<Vec<Frame>, SimError> {
        let mut answers = Vec::new();
        for words in commands {
            world.note(host, format_args!("operator command: {}", words.join(" ")));
        }
        let Some(mut session) = Session::open(world, host, commands) else {
            return Ok(answers);
        };
        let until = world.now() + REPLY_TIMEOUT;
        while answers.len() < commands.len() && world.now() < until && session.is_alive(world) {
            let Some(answer) = session.poll_reply(world) else {
                self.advance(world, POLL_INTERVAL)?;
                continue;
            };
            if let Some(error) = answer.as_error() {
                let error = String::from_utf8_lossy(error);
                world.note(host, format_args!("error reply: {error}"));
            }
            answers.push(answer);
        }
        session.disconnect(world);
        Ok(answers)
    }

    /// Sends a command and returns whether it succeeded.
    fn is_done(
        &mut self,
        world: &mut World,
        host: HostId,
        words: &[&str],
    ) -> Result<bool, SimError> {
        let answer = self.call(world, host, words)?;
        Ok(answer.is_some_and(|answer| answer.as_error().is_none()))
    }

    /// Decides at random whether to abandon the current task.
    fn abandons(&mut self) -> bool {
        self.may_abandon && self.below(60) == 0
    }

    fn pick(&mut self, hosts: &[HostId]) -> Option<HostId> {
        pick(hosts, &mut self.rng)
    }

    fn pick_slot(&mut self) -> Slot {
        slot_of(self.rng.next_u32() as usize % WRITERS)
    }
}

fn primaries(world: &World) -> Vec<HostId> {
    let is_primary = |host: &HostId| {
        let gossip = world.gossip(*host);
        gossip.is_some_and(|gossip| gossip.myself().is_primary())
    };
    world.hosts().into_iter().filter(is_primary).collect()
}
