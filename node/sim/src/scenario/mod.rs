//! What happens to a cluster, as a value: who is there, and what is done to them, one step after the other. A file can say it,
//! a seed can draw it, and when it goes wrong it can be made smaller.

mod act;
mod compat;
mod confirmed_writes;
mod draw;
mod feed;
mod file;
mod moment;
mod nodes;
mod random;
mod report;
mod shrink;
mod syntax;
mod time;
mod trouble;
mod watch;

use core::time::Duration;

use shoal_observer::Message;
use shoal_simnet::HostId;

pub use act::{Act, Jump};
pub(crate) use draw::Draw;
pub use file::FileError;
pub use moment::{Happening, Moment};
pub use nodes::Nodes;
pub use report::Report;
pub use shrink::Shrunk;
pub use trouble::Trouble;

use crate::days::{Outcome, replicas_become_equal};
use crate::world::{Options, Sabotage, Stuck, World};
use feed::Portrait;
use watch::Watch;

/// How long a cluster may take to find itself, at the start and after the last step.
const PATIENCE: Duration = Duration::from_secs(300);

/// A cluster and what happens to it: the same scenario gives the same run. Its text is that of a scenario file.
///
/// When the last step is done everything is repaired, and the cluster has to be well again.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// Where everything that looks like chance comes from.
    pub seed: u64,
    /// The world. Its first nodes are the primaries.
    pub options: Options,
    /// How many shards.
    pub shards: u16,
    /// Whether nodes that know no peer meet each other first. Otherwise each has a nodes.conf that names all.
    pub meet: bool,
    /// How many clients write, and ask a replica to confirm it.
    pub clients: usize,
    /// How long the cluster is left alone first, to see what it costs when nothing happens.
    pub quiet: Duration,
    /// What happens then.
    pub steps: Vec<Step>,
}

/// One step of a scenario.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// Time passes.
    Wait(Duration),
    /// Time passes until so much of it has passed since the first step.
    At(Duration),
    /// Time passes until every slot has a primary that serves it.
    UntilServed,
    /// Time passes until all nodes run and agree, and all replicas are connected.
    UntilWell,
    /// Something is done.
    Act(Act),
}

impl Default for Scenario {
    /// Three primaries with a replica each, to whom nothing happens.
    fn default() -> Self {
        Self {
            seed: 1,
            options: Options::default(),
            shards: 3,
            meet: false,
            clients: 0,
            quiet: Duration::from_secs(20),
            steps: Vec::new(),
        }
    }
}

impl Scenario {
    /// The same with a rule broken on purpose.
    #[must_use]
    pub const fn sabotaged(mut self, sabotage: Sabotage) -> Self {
        self.options.sabotage = sabotage;
        self
    }

    /// Lives through it, and tells every moment that counts.
    pub fn run(&self, tell: &mut dyn FnMut(&Moment)) -> Report {
        self.run_with_progress(tell, None, &mut |_| ())
    }

    /// The same, and shows the cluster as an observer would who stands where clients do. Every moment is among the messages, too.
    pub fn run_and_show(
        &self,
        tell: &mut dyn FnMut(&Moment),
        show: &mut dyn FnMut(Message),
    ) -> Report {
        self.run_with_progress(tell, Some(show), &mut |_| ())
    }

    /// Either of the two, for a run that takes long: `progress` hears how much virtual time has passed, every 50 ms of it.
    pub fn run_with_progress<'a>(
        &self,
        tell: &'a mut (dyn FnMut(&Moment) + 'a),
        show: Option<&'a mut (dyn FnMut(Message) + 'a)>,
        progress: &'a mut (dyn FnMut(Duration) + 'a),
    ) -> Report {
        let portrait = show.map(Portrait::new);
        let mut report = Report::default();
        if let Err(reason) = file::check_databases(&self.options) {
            report.outcome.result = Err(Stuck::CannotStart(reason));
            return report;
        }
        let world = match self.meet {
            true => Ok(World::new(self.seed, self.options.clone())),
            false => World::founded(self.seed, self.options.clone(), self.shards),
        };
        match world {
            Err(stuck) => report.outcome.result = Err(stuck),
            Ok(mut world) => {
                let result = self.live(&mut world, tell, portrait, progress, &mut report);
                let promoted = report.outcome.promoted;
                report.outcome = Outcome {
                    promoted,
                    ..Outcome::of(&world, result)
                };
            }
        }
        report
    }

    fn live<'a>(
        &self,
        world: &mut World,
        tell: &'a mut (dyn FnMut(&Moment) + 'a),
        portrait: Option<Portrait<'a>>,
        progress: &'a mut (dyn FnMut(Duration) + 'a),
        report: &mut Report,
    ) -> Result<(), Stuck> {
        if self.meet {
            world.form_cluster(self.shards)?;
        }
        let mut watch = Watch::new(world, tell, portrait, progress);
        let result = self.take_steps(world, &mut watch, report);
        report.outage = watch.outage();
        result
    }

    /// Waits until all is well, lets happen what shall, and sees that all is well again.
    fn take_steps(
        &self,
        world: &mut World,
        watch: &mut Watch<'_>,
        report: &mut Report,
    ) -> Result<(), Stuck> {
        watch.until(world, PATIENCE, World::is_well)?;
        watch.say(world, Happening::Well);

        let (begin, before) = (world.elapsed(), world.traffic());
        watch.follow(world, self.quiet)?;
        report.idle = report::rate(world, begin, before);

        let (begin, before) = (world.elapsed(), world.traffic());
        watch.forget_outage();
        if self.clients > 0 {
            watch.expect_promises(world)?;
            world.add_clients(confirmed_writes::clients(self.clients));
        }
        for step in &self.steps {
            step.take(world, watch, begin)?;
        }
        self.repair(world, watch)?;
        watch.until(world, PATIENCE, World::is_well)?;
        watch.say(world, Happening::Well);
        report.busy = report::rate(world, begin, before);
        if self.clients > 0 {
            replicas_become_equal(world)?;
            report.outcome.promoted = watch.promises_are_kept(world)?;
        }
        Ok(())
    }

    /// The same fault with fewer steps, fewer nodes and less time, found in about so many runs. `None` if nothing goes wrong.
    #[must_use]
    pub fn shrink(&self, runs: u32) -> Option<Shrunk> {
        Shrunk::of(self, runs)
    }

    /// What the steps have left broken.
    fn repair(&self, world: &mut World, watch: &mut Watch<'_>) -> Result<(), Stuck> {
        *world.network_mut().faults_mut() = self.options.faults;
        world.network_mut().heal();
        world.set_disk_delay(self.options.disk_delay);
        let hosts = world.hosts().into_iter();
        let faulty: Nodes = hosts.filter(|host| world.has_faulty_disk(*host)).collect();
        for host in world.hosts() {
            // No node is to end any more.
            world.tell(host, &[&["SHUTDOWN", "ABORT"]]);
        }
        let hosts = world.hosts().into_iter();
        let down: Nodes = hosts.filter(|host| !world.is_running(*host)).collect();
        if !faulty.is_empty() {
            watch.act(world, &Act::Disk(faulty, None))?;
        }
        if !down.is_empty() {
            watch.act(world, &Act::Start(down))?;
        }
        Ok(())
    }

    /// The first so many of its nodes.
    fn first(count: usize) -> Nodes {
        (0..).map(HostId).take(count).collect()
    }
}

impl Step {
    /// `begin` is when the first step was taken.
    fn take(&self, world: &mut World, watch: &mut Watch<'_>, begin: Duration) -> Result<(), Stuck> {
        match self {
            Self::Wait(time) => watch.follow(world, *time),
            Self::At(time) => {
                let left = (begin + *time).saturating_sub(world.elapsed());
                watch.follow(world, left)
            }
            Self::UntilServed => watch.until_served(world, PATIENCE),
            Self::UntilWell => watch.until(world, PATIENCE, World::is_well),
            Self::Act(act) => watch.act(world, act),
        }
    }
}
