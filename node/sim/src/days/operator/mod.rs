//! An operator's day: slots move between shards, nodes hand over, leave, join and change their addresses, while clients write
//! and things fail, and in the end everything has its place.
//!
//! What is promised: a write that the owner of its slot has acknowledged is there in the end, as long as no primary's
//! data was lost. It is lost when a replica takes the place of a primary that could not hand over (it was away, or the
//! operator did not ask it), and when the slot was on its way to such a primary.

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
use crate::clients::{Manners, slot_of};
use crate::world::{Options, Sabotage, Session, Stuck, World};
use injector::Trouble;

/// How many clients write. The slots of their keys are those that move.
const WRITERS: usize = 6;

/// How long a tool waits for an answer.
const PATIENCE: Duration = Duration::from_secs(20);
/// How often it looks whether there is one.
const LOOK: Duration = Duration::from_millis(1);

/// A day, as a value. [`OperatorDay::from_seed`] draws one.
///
/// What fails: machines, links both ways and one way, packets, while an operator moves slots with SETSLOT and MIGRATE as `redis-cli
/// --cluster` does it, leaves some of it half done, fixes it later, moves slots with `CLUSTER MIGRATESLOTS`, and lets replicas take over.
///
/// What holds: what the owner of a slot acknowledged is there in the end, unless a replica took the place of a primary that could not
/// hand over (which excuses the slots that either of them had, gave or took); every key is where its slot is, and nowhere else; no slot
/// stays open; every slot is served; all replicas equal their primary.
#[derive(Clone, Debug)]
pub struct OperatorDay {
    /// Where it comes from.
    pub seed: u64,
    /// The world.
    pub options: Options,
    /// How many shards.
    pub shards: u16,
    /// How much the operator does.
    pub tasks: u32,
    /// Whether things fail meanwhile.
    pub troubled: bool,
}

impl OperatorDay {
    /// Three shards with one or two replicas each; two days of three are troubled.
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
                // What was acknowledged is there after a restart.
                conf: "appendonly yes\nappendfsync always\n".into(),
                ..Options::default()
            },
            shards: 3,
            tasks: 3 + below(6),
            troubled: below(3) > 0,
        }
    }

    /// The same day with a rule broken on purpose.
    #[must_use]
    pub const fn sabotaged(mut self, sabotage: Sabotage) -> Self {
        self.options.sabotage = sabotage;
        self
    }

    /// Lives through it.
    #[must_use]
    pub fn run(&self) -> Outcome {
        let mut world = World::new(self.seed, self.options.clone());
        let mut operator = Operator {
            rng: Pcg64Mcg::seed_from_u64(self.seed ^ 0x1C1D_E275),
            trouble: Trouble::new(self.seed),
            may_stop: true,
            moved: 0,
        };
        let result = self.live(&mut world, &mut operator);
        Outcome {
            promoted: operator.trouble.promoted,
            moved: operator.moved,
            ..Outcome::of(&world, result)
        }
    }

    fn live(&self, world: &mut World, operator: &mut Operator) -> Result<(), Stuck> {
        world.form_cluster(self.shards)?;
        world.expect_operator();
        world.add_clients(Manners {
            writers: WRITERS,
            think: Duration::from_millis(40),
            confirm: false,
            flush_every: 0,
        });
        check::add_keepsakes(world)?;
        if self.troubled {
            operator.trouble.begin(world.now());
        }
        for _ in 0..self.tasks {
            operator.task(world)?;
            let pause = u64::from(operator.below(1000));
            operator.pass(world, Duration::from_millis(pause))?;
        }
        operator.trouble.end(world)?;
        // Who was away until now may still be replaced for it.
        operator.pass(world, self.options.node_timeout * 3)?;
        operator.repair(world)?;
        super::settle(world)?;
        check::everything_has_its_place(world, &operator.trouble)
    }
}

/// Who does it, command by command, while the day goes on.
struct Operator {
    rng: Pcg64Mcg,
    trouble: Trouble,
    /// Whether something may be left half done.
    may_stop: bool,
    /// How many slots have changed hands.
    moved: u64,
}

impl Operator {
    fn below(&mut self, n: u32) -> u32 {
        self.rng.next_u32() % n
    }

    /// Does something.
    fn task(&mut self, world: &mut World) -> Result<(), Stuck> {
        match self.below(10) {
            0 => self.fix_open_slots(world).map(drop),
            1 | 2 => self.migrate_slots(world),
            3 => self.fail_over(world),
            4 => self.replace_replica(world),
            5 => self.exchange_addresses(world),
            _ => self.reshard(world),
        }
    }

    /// Time passes, and things fail in it.
    fn pass(&mut self, world: &mut World, time: Duration) -> Result<(), Stuck> {
        let end = world.now() + time;
        while world.now() < end {
            let next = self.trouble.next(world.now()).min(end);
            world.run_for(next - world.now())?;
            self.trouble.happen(world)?;
        }
        Ok(())
    }

    /// The answer to a command; `None` if there is none: no process runs there, it ended, or it took too long.
    fn say(
        &mut self,
        world: &mut World,
        host: HostId,
        words: &[&str],
    ) -> Result<Option<Frame>, Stuck> {
        Ok(self.say_all(world, host, &[words])?.pop())
    }

    /// The answers to commands on one connection, as far as they came.
    fn say_all(
        &mut self,
        world: &mut World,
        host: HostId,
        commands: &[&[&str]],
    ) -> Result<Vec<Frame>, Stuck> {
        let mut answers = Vec::new();
        for words in commands {
            world.note(host, format_args!("is told: {}", words.join(" ")));
        }
        let Some(mut session) = Session::open(world, host, commands) else {
            return Ok(answers);
        };
        let until = world.now() + PATIENCE;
        while answers.len() < commands.len() && world.now() < until && session.is_alive(world) {
            let Some(answer) = session.hear(world) else {
                self.pass(world, LOOK)?;
                continue;
            };
            if let Some(error) = answer.as_error() {
                let error = String::from_utf8_lossy(error);
                world.note(host, format_args!("answers: {error}"));
            }
            answers.push(answer);
        }
        session.hang_up(world);
        Ok(answers)
    }

    /// Whether a command was carried out.
    fn is_done(&mut self, world: &mut World, host: HostId, words: &[&str]) -> Result<bool, Stuck> {
        let answer = self.say(world, host, words)?;
        Ok(answer.is_some_and(|answer| answer.as_error().is_none()))
    }

    /// Whether the operator has enough, or the terminal closes.
    fn stops(&mut self) -> bool {
        self.may_stop && self.below(60) == 0
    }

    fn pick(&mut self, hosts: &[HostId]) -> Option<HostId> {
        pick(hosts, &mut self.rng)
    }

    /// A slot with keys that are written to.
    fn pick_slot(&mut self) -> Slot {
        slot_of(self.rng.next_u32() as usize % WRITERS)
    }
}

/// Those that say that they are primaries.
fn primaries(world: &World) -> Vec<HostId> {
    let is_primary = |host: &HostId| {
        let gossip = world.gossip(*host);
        gossip.is_some_and(|gossip| gossip.myself().is_primary())
    };
    world.hosts().into_iter().filter(is_primary).collect()
}
