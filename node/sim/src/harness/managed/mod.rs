//! Randomized faults in clusters that manage themselves.

mod edits;
mod faults;
mod fleet;
mod growth;
mod operator;
mod safety;
mod setup;
mod target;
mod tool;

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_simnet::HostId;

pub use growth::{GrowthOutcome, GrowthRun};

use super::Outcome;
use crate::clients::{LOGIN, Workload};
use crate::draw::Draw;
use crate::world::{SimError, World};
use edits::Edits;
use faults::Injector;
use fleet::Fleet;
use operator::Operator;
use safety::Safety;
use setup::Setup;

/// The interval of the checks and of the operator's work.
const TICK: Duration = Duration::from_millis(50);
/// The interval at which the cluster is compared with its target.
const TARGET_INTERVAL: Duration = Duration::from_millis(250);
/// The time that the cluster has to reach its target.
const RECOVERY: Duration = Duration::from_secs(150);
/// The time within which the last writes reach all disks, and the autopilot notices a change.
const SETTLING: Duration = Duration::from_millis(1500);
/// The number of grace periods for which a cluster at its target must not write to disk.
const STILL_PERIODS: u32 = 3;
/// The duration of the leader's isolation. A survey of silent nodes takes five seconds, so other
/// faults end before a leader without a majority could act.
const ISOLATION: Duration = Duration::from_secs(20);
/// The leader is isolated in one of this many runs.
const ISOLATION_ODDS: u64 = 7;
const LISTS: usize = 4;
/// The maximum pause between two operations of a client.
const THINK: Duration = Duration::from_millis(400);

/// A randomized run of a cluster with the autopilot. The seed determines the options, the faults and
/// the operator's commands.
///
/// Identical nodes found a cluster, and clients log in and append to lists. Nodes and whole zones
/// are then added, drained, wiped, partitioned, suspended and killed, some of them already during
/// the founding. Meanwhile an operator edits the shared settings and the autopilot's target, takes
/// the topology lock, and changes the topology with and without it. No fault destroys the last copy
/// of a shard, or a majority of the voters. The run checks that:
///
/// - All nodes have the same cluster ID.
/// - Keys that were written before the faults always have a copy. With synchronous replication, and
///   in runs that only add and drain nodes, the history of each list is linearizable.
/// - No manager forces a change, or sends a topology command long after it has lost contact with a
///   majority of the voters.
/// - No client's login is rejected, and no acknowledged edit of the settings is lost. A node that
///   restarts within reach of the voters never serves with outdated passwords.
/// - After the faults, the cluster reaches its target, and then writes nothing to disk for three
///   grace periods.
#[derive(Clone, Debug)]
pub struct ManagedRun {
    seed: u64,
}

/// The result and statistics of a [`ManagedRun`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ManagedOutcome {
    /// The result of the checks. `promoted` and `moved` are not counted.
    pub outcome: Outcome,
    /// How often each fault, operator command, command of a manager and check occurred.
    pub counts: BTreeMap<String, u64>,
}

impl ManagedRun {
    /// Creates the run for `seed`.
    #[must_use]
    pub const fn from_seed(seed: u64) -> Self {
        Self { seed }
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> ManagedOutcome {
        let mut draw = Draw::new(self.seed ^ 0xA070_9170);
        let setup = Setup::draw(&mut draw);
        let mut world = World::stopped(self.seed, setup.options(&mut draw));
        world.log_mut().extra_entries = 4000;
        let mut run = Run {
            operator: Operator::new(setup.policy),
            stage: Stage {
                world,
                draw,
                setup,
                fleet: Fleet::default(),
                counts: BTreeMap::new(),
            },
            injector: Injector::default(),
            edits: Edits::default(),
            safety: Safety::default(),
        };
        let result = run.simulate(self.seed.is_multiple_of(ISOLATION_ODDS));
        let Stage {
            mut world, counts, ..
        } = run.stage;
        world.note(HostId(0), format_args!("end of {setup:?}"));
        let lists = world.clients.appenders.lists.iter();
        let outcome = Outcome {
            acknowledged: lists.map(|list| list.acknowledged()).sum(),
            ..Outcome::of(&world, result)
        };
        ManagedOutcome { outcome, counts }
    }
}

/// The state that all parts of a run share.
struct Stage {
    world: World,
    draw: Draw,
    setup: Setup,
    fleet: Fleet,
    counts: BTreeMap<String, u64>,
}

impl Stage {
    fn count(&mut self, name: &str) {
        *self.counts.entry(name.to_owned()).or_default() += 1;
    }

    /// Counts and logs something that the run does to `host`.
    fn record(&mut self, host: HostId, name: &str) {
        self.count(name);
        self.world.note(host, format_args!("> {name}"));
    }

    /// Returns a random running node that `accept` returns `true` for.
    fn pick(&mut self, accept: impl Fn(&World, HostId) -> bool) -> Option<HostId> {
        let hosts = self.world.running_hosts();
        let hosts = Vec::from_iter(hosts.filter(|host| accept(&self.world, *host)));
        (!hosts.is_empty()).then(|| self.draw.pick(&hosts))
    }

    /// Returns a random node that is a member and serves clients.
    fn pick_member(&mut self) -> Option<HostId> {
        self.pick(|world, host| {
            world.manager_field(host, "cluster_membership") == Some("member")
                && (world.manager_field(host, "cluster_refusing_clients")).is_none()
        })
    }

    fn add_node(&mut self, reason: &str) -> Result<(), SimError> {
        let host = self.fleet.add(&mut self.world, &self.setup);
        self.record(host, reason);
        self.fleet.start(&mut self.world, host)
    }
}

struct Run {
    stage: Stage,
    injector: Injector,
    operator: Operator,
    edits: Edits,
    safety: Safety,
}

impl Run {
    fn simulate(&mut self, isolates_leader: bool) -> Result<(), SimError> {
        self.found()?;
        self.start_clients()?;
        for _ in 0..6 + self.stage.draw.below(10) {
            match self.stage.draw.below(11) {
                10 if !self.stage.setup.is_gentle => self.destroy()?,
                0..5 => self.injector.inject(&mut self.stage)?,
                5..7 => self.edits.begin(&mut self.stage),
                _ => self.operator.act(&mut self.stage).unwrap_or_default(),
            }
            self.pause()?;
        }
        if isolates_leader && !self.stage.setup.is_gentle {
            self.injector.repair_all(&mut self.stage)?;
            self.run_for(self.stage.setup.node_timeout)?;
            self.injector.isolate_leader(&mut self.stage);
            self.run_for(ISOLATION)?;
        }
        self.injector.repair_all(&mut self.stage)?;
        self.operator.leave(&mut self.stage);
        self.run_until("the last edits", |run| {
            (run.edits.is_busy() || run.operator.is_busy()).then(|| "a reply is missing".into())
        })?;
        self.reach_target()?;
        self.check_data()?;
        self.check_stillness()
    }

    fn found(&mut self) -> Result<(), SimError> {
        let stage = &mut self.stage;
        for _ in 0..stage.setup.nodes {
            stage.fleet.add(&mut stage.world, &stage.setup);
        }
        let mut hosts = stage.world.hosts();
        hosts.sort_by_cached_key(|_| stage.draw.below(u32::MAX));
        for host in hosts {
            self.stage.fleet.start(&mut self.stage.world, host)?;
            let delay = self.stage.draw.pick(&[0, 0, 10, 300]);
            self.run_for(Duration::from_millis(delay))?;
        }
        for _ in 0..self.stage.setup.founding_faults {
            let delay = self.stage.draw.below(1500);
            self.run_for(Duration::from_millis(delay.into()))?;
            // A founder keeps its files, because the operator may otherwise have to reset the others.
            self.stage.count("fault: any during the founding");
            self.injector.disturb(&mut self.stage)?;
            if self.stage.draw.one_in(2) {
                self.pause()?;
            }
        }
        self.injector.repair_all(&mut self.stage)?;
        self.reach_target()
    }

    /// Repairs the faults, and destroys a node or a zone as soon as the cluster can survive that.
    fn destroy(&mut self) -> Result<(), SimError> {
        self.injector.repair_all(&mut self.stage)?;
        for _ in 0..8 {
            self.run_for(self.stage.setup.node_timeout / 2)?;
            if self.injector.destroy(&mut self.stage)? {
                break;
            }
        }
        Ok(())
    }

    fn start_clients(&mut self) -> Result<(), SimError> {
        let [user, password] = LOGIN;
        self.insist(&format!("ACL SETUSER {user} on >{password} ~* +@all"))?;
        // The reply does not wait for a member that is still suspected.
        self.reach_target()?;
        self.stage.fleet.write_markers(&mut self.stage.world)?;
        // The replicas have yet to sync their files.
        self.run_for(TICK)?;
        for list in 0..LISTS {
            (self.stage.world).add_appender(list, Workload::LoggedIn, THINK);
        }
        Ok(())
    }

    /// Sends a command to random members until one replies `OK`.
    fn insist(&mut self, command: &str) -> Result<(), SimError> {
        self.operator.insist(command.to_owned());
        self.run_until(command, |run| run.operator.problem())
    }

    /// Runs until the cluster is at its target, and adds the nodes that it needs for that.
    fn reach_target(&mut self) -> Result<(), SimError> {
        let deadline = self.stage.world.elapsed() + RECOVERY;
        while let Some(problem) = self.find_problem() {
            if self.stage.world.elapsed() > deadline {
                return Err(self.failure(&format!("the target is not reached: {problem}")));
            }
            if target::needs_node(&self.stage, &self.operator) {
                self.stage.add_node("operator: add a missing node")?;
            }
            self.run_for(TARGET_INTERVAL)?;
        }
        Ok(())
    }

    fn find_problem(&mut self) -> Option<String> {
        (self.operator.problem())
            .or_else(|| target::find_problem(&self.stage, &self.operator))
            .or_else(|| self.edits.find_problem(&mut self.stage))
    }

    fn check_data(&mut self) -> Result<(), SimError> {
        let Stage {
            world,
            setup,
            fleet,
            ..
        } = &mut self.stage;
        world.stop_appenders();
        fleet.check_markers(world)?;
        let is_lossless = setup.min_sync_replicas.is_some() || setup.is_gentle;
        for index in 0..LISTS {
            let lost = world.find_lost_entries(index)?;
            let list = &world.clients.appenders.lists[index];
            list.check_replies().map_err(SimError::Wrong)?;
            if is_lossless {
                if !lost.is_empty() {
                    let text = format!("{} lost the acknowledged entries {lost:?}", list.key);
                    return Err(SimError::Wrong(text));
                }
                list.check().map_err(SimError::Wrong)?;
            }
        }
        if is_lossless {
            self.stage.count("check: linearizable lists");
        }
        self.run_until("equal replicas", |run| {
            let world = &run.stage.world;
            let mut pairs = world.replicas();
            let pair = pairs.find(|(one, other)| world.digest_of(*one) != world.digest_of(*other));
            pair.map(|(replica, primary)| format!("{replica} differs from {primary}"))
        })
    }

    fn check_stillness(&mut self) -> Result<(), SimError> {
        self.run_for(SETTLING)?;
        // The autopilot reports the result of its last survey, which may have preceded a failover.
        if !self.stage.world.is_settled() {
            self.reach_target()?;
            self.run_for(SETTLING)?;
        }
        let disks = |world: &World| {
            let disk = |it| {
                (
                    it,
                    world.disk_changes(it),
                    world.files(it),
                    world.nodes_conf(it),
                )
            };
            Vec::from_iter(world.running_hosts().map(disk))
        };
        let before = disks(&self.stage.world);
        self.stage.record(HostId(0), "check: stillness");
        self.run_for(self.stage.setup.grace * STILL_PERIODS)?;
        let mut after = before.iter().zip(disks(&self.stage.world));
        if let Some((old, new)) = after.find(|(old, new)| *old != new) {
            (self.stage.world).note(old.0, format_args!("> disk: {old:?} became {new:?}"));
            return Err(self.failure(&format!("{} wrote to disk in an idle cluster", old.0)));
        }
        match self.find_problem() {
            Some(problem) => Err(self.failure(&format!("the target was left: {problem}"))),
            None => Ok(()),
        }
    }

    /// Runs for a random time. Short pauses make faults interrupt each other and the autopilot's
    /// goals, and long ones let grace periods end.
    fn pause(&mut self) -> Result<(), SimError> {
        let Stage { draw, setup, .. } = &mut self.stage;
        let timeout = setup.node_timeout;
        let longest = draw.pick(&[timeout / 10, timeout, timeout * 3, setup.grace * 2]);
        let time = longest * draw.below(1000) / 1000;
        self.run_for(time)?;
        self.injector.repair_some(&mut self.stage)
    }

    /// Runs until `problem` returns `None`.
    fn run_until(
        &mut self,
        what: &str,
        problem: impl Fn(&Self) -> Option<String>,
    ) -> Result<(), SimError> {
        let deadline = self.stage.world.elapsed() + RECOVERY;
        while let Some(problem) = problem(self) {
            if self.stage.world.elapsed() > deadline {
                return Err(self.failure(&format!("timed out waiting for {what}: {problem}")));
            }
            self.run_for(TICK)?;
        }
        Ok(())
    }

    /// Advances time, and runs the checks and the operator's work at least once.
    fn run_for(&mut self, mut time: Duration) -> Result<(), SimError> {
        self.stage.fleet.observe(&self.stage.world);
        loop {
            let stage = &mut self.stage;
            stage.world.run_for(time.min(TICK))?;
            stage.fleet.observe(&stage.world);
            self.safety.check(stage)?;
            self.edits.poll(stage)?;
            self.operator.poll(stage)?;
            time = time.saturating_sub(TICK);
            if time.is_zero() {
                return Ok(());
            }
        }
    }

    /// Logs the state of all nodes, and returns an error that includes the autopilot's status.
    fn failure(&mut self, text: &str) -> SimError {
        SimError::Wrong(format!("{text}{}", describe(&mut self.stage.world)))
    }
}

/// Logs the state of each running node, and returns the status of the autopilot as a suffix.
fn describe(world: &mut World) -> String {
    let mut status = String::new();
    for host in Vec::from_iter(world.running_hosts()) {
        let field = |name| world.manager_field(host, name).unwrap_or("-");
        if let Some(detail) = world.manager_field(host, "cluster_autopilot_detail") {
            status += &format!(" [{host} is {}: {detail}]", field("cluster_autopilot"));
        }
        let Some(gossip) = world.gossip(host) else {
            continue;
        };
        let (id, primary) = (gossip.my_id(), gossip.myself().primary);
        let text = format!(
            "> state: {id}, {}, {} members, voter: {}, {} slots, primary: {primary:?}, in sync: \
             {}, refusal: {}",
            field("cluster_membership"),
            gossip.nodes().len(),
            gossip.is_voter(&id),
            gossip.slot_count_of(&id),
            world.is_in_sync(host),
            field("cluster_refusing_clients"),
        );
        world.note(host, format_args!("{text}"));
    }
    status
}
