//! Scenarios: a cluster configuration and a sequence of steps. A scenario can be parsed from a
//! file, generated from a seed, and minimized when it fails.

mod action;
mod built_in;
mod confirmed_writes;
mod event;
mod feed;
mod file;
mod nodes;
mod obstacle;
mod random;
mod report;
mod shrink;
mod syntax;
mod time;
mod watch;

use core::time::Duration;

use shoal_config::options;
use shoal_core::Extensions;
use shoal_observer::Message;
use shoal_simnet::HostId;

pub use action::Action;
pub use built_in::BuiltInScenario;
pub use event::{ScenarioEvent, TimedEvent};
pub use file::FileError;
pub use nodes::Nodes;
pub use report::Report;
pub use shrink::Shrunk;

use crate::bug::InjectedBug;
use crate::consistency::check_convergence;
use crate::node::config::config;
use crate::outcome::Outcome;
use crate::world::{Options, SimError, World};
use feed::Feed;
use watch::Watch;

/// The maximum wait for the cluster to become healthy or to serve all slots.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

/// A reproducible simulation run. `Display` and `FromStr` use the scenario file format.
///
/// After the last step, all faults are repaired and the cluster must recover.
///
/// If the nodes have the option `cluster-founders`, they start empty and form the cluster
/// themselves, regardless of [`shards`](Self::shards) and [`meet`](Self::meet).
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The random seed.
    pub seed: u64,
    /// The configuration of the simulated cluster. The first nodes are the primaries.
    pub options: Options,
    /// The number of shards.
    pub shards: u16,
    /// If `true`, the cluster is formed with `CLUSTER MEET`. If `false`, each node starts from a
    /// nodes.conf that already lists all nodes.
    pub meet: bool,
    /// The number of simulated clients. Each client sends `WAIT 1` after every write.
    pub clients: usize,
    /// The time before the first step, during which idle traffic is measured.
    pub quiet: Duration,
    /// The steps, in order.
    pub steps: Vec<Step>,
}

/// One step of a scenario.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Step {
    /// Waits for the given time.
    Wait(Duration),
    /// Waits until the given time after the start of the first step.
    At(Duration),
    /// Waits until every slot is served by a primary.
    UntilServed,
    /// Waits until all nodes are running, all agree on the owner of every slot, and all replicas
    /// are connected to their primaries.
    UntilWell,
    /// Executes an action.
    Act(Action),
    /// Waits until the autopilot has given each running node a shard, has removed all other
    /// members, and is idle.
    UntilSettled,
}

impl Default for Scenario {
    /// Returns a scenario with three primaries, one replica each, and no steps.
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
    /// Returns the scenario with a deliberate bug, which the checks should detect.
    #[must_use]
    pub const fn with_bug(mut self, bug: InjectedBug) -> Self {
        self.options.sabotage = bug;
        self
    }

    /// Runs the scenario, and calls `on_event` for each notable event.
    pub fn run(&self, on_event: &mut dyn FnMut(&TimedEvent)) -> Report {
        self.run_with_progress(on_event, None, &mut |_| ())
    }

    /// Runs the scenario like [`Self::run`], and also produces monitoring data for the dashboard.
    ///
    /// `show` receives the [`Message`]s that `shoal-observer` would produce if it watched this
    /// cluster from the clients' side of the network. Every scenario event is also sent as a
    /// message.
    pub fn run_with_observer(
        &self,
        on_event: &mut dyn FnMut(&TimedEvent),
        show: &mut dyn FnMut(Message),
    ) -> Report {
        self.run_with_progress(on_event, Some(show), &mut |_| ())
    }

    /// Like [`Self::run_with_observer`], but `show` is optional, and `progress` is called with the
    /// elapsed virtual time every 50 virtual milliseconds.
    pub fn run_with_progress<'a>(
        &self,
        on_event: &'a mut (dyn FnMut(&TimedEvent) + 'a),
        show: Option<&'a mut (dyn FnMut(Message) + 'a)>,
        progress: &'a mut (dyn FnMut(Duration) + 'a),
    ) -> Report {
        self.run_with_extensions(&Extensions::default(), on_event, show, progress)
    }

    /// Like [`Self::run_with_progress`], on nodes that have `extensions`.
    pub fn run_with_extensions<'a>(
        &self,
        extensions: &Extensions,
        on_event: &'a mut (dyn FnMut(&TimedEvent) + 'a),
        show: Option<&'a mut (dyn FnMut(Message) + 'a)>,
        progress: &'a mut (dyn FnMut(Duration) + 'a),
    ) -> Report {
        let feed = show.map(Feed::new);
        let mut report = Report::default();
        if let Err(reason) = file::check_databases(&self.options) {
            report.outcome.result = Err(SimError::CannotStart(reason));
            return report;
        }
        match self.create_world(extensions) {
            Err(error) => report.outcome.result = Err(error),
            Ok(mut world) => {
                let result = self.simulate(&mut world, on_event, feed, progress, &mut report);
                let promoted = report.outcome.promoted;
                report.outcome = Outcome {
                    promoted,
                    ..Outcome::of(&world, result)
                };
            }
        }
        report
    }

    /// Creates the machines, and starts their nodes unless those found the cluster themselves.
    fn create_world(&self, extensions: &Extensions) -> Result<World, SimError> {
        let mut world = World::stopped(self.seed, self.options.clone());
        for host in world.hosts() {
            world.set_extensions(host, extensions.clone());
        }
        match (self.has_founders(), self.meet) {
            (true, _) => {}
            (false, true) => world.start_empty(),
            (false, false) => world.start_preconfigured(self.shards)?,
        }
        Ok(world)
    }

    fn simulate<'a>(
        &self,
        world: &mut World,
        on_event: &'a mut (dyn FnMut(&TimedEvent) + 'a),
        feed: Option<Feed<'a>>,
        progress: &'a mut (dyn FnMut(Duration) + 'a),
        report: &mut Report,
    ) -> Result<(), SimError> {
        if self.has_founders() {
            let mut first = world.hosts().into_iter().filter(|it| !self.adds(*it));
            first.try_for_each(|host| world.restart(host))?;
        } else if self.meet {
            world.form_cluster(self.shards)?;
        }
        let mut watch = Watch::new(world, on_event, feed, progress);
        let result = self.take_steps(world, &mut watch, report);
        if result == Err(SimError::TimedOut) {
            watch.explain_missing_failover(world);
        }
        report.outage = watch.outage();
        result
    }

    /// Waits for a healthy cluster, executes the steps, and checks that the cluster recovers.
    fn take_steps(
        &self,
        world: &mut World,
        watch: &mut Watch<'_>,
        report: &mut Report,
    ) -> Result<(), SimError> {
        watch.until(world, RECOVERY_TIMEOUT, is_well)?;
        watch.emit(world, ScenarioEvent::Well);

        let (begin, before) = (world.elapsed(), world.traffic());
        watch.follow(world, self.quiet)?;
        report.idle = report::rate(world, begin, before);

        let (begin, before) = (world.elapsed(), world.traffic());
        watch.forget_outage();
        if self.clients > 0 {
            watch.track_confirmed_writes(world)?;
            world.add_clients(confirmed_writes::clients(self.clients));
        }
        for step in &self.steps {
            step.take(world, watch, begin)?;
        }
        self.repair(world, watch)?;
        watch.until(world, RECOVERY_TIMEOUT, is_well)?;
        watch.emit(world, ScenarioEvent::Well);
        report.busy = report::rate(world, begin, before);
        if let Some(event) = check_lists(world)? {
            watch.emit(world, event);
        }
        if self.clients > 0 {
            world.clients.set_paused(true);
            // Let commands in flight complete.
            world.run_for(Duration::from_secs(2))?;
            check_convergence(world)?;
            report.outcome.promoted = watch.check_confirmed_writes(world)?;
        }
        Ok(())
    }

    /// Minimizes a failing scenario to fewer steps, fewer nodes and shorter waits. `runs` is the
    /// approximate limit on the number of simulations to try.
    ///
    /// Returns `None` if the scenario does not fail.
    #[must_use]
    pub fn shrink(&self, runs: u32) -> Option<Shrunk> {
        self.shrink_with_extensions(&Extensions::default(), runs)
    }

    /// Like [`Self::shrink`], on nodes that have `extensions`.
    #[must_use]
    pub fn shrink_with_extensions(&self, extensions: &Extensions, runs: u32) -> Option<Shrunk> {
        Shrunk::of(self, extensions, runs)
    }

    fn repair(&self, world: &mut World, watch: &mut Watch<'_>) -> Result<(), SimError> {
        *world.network_mut().faults_mut() = self.options.faults;
        world.network_mut().heal();
        world.set_disk_delay(self.options.disk_delay);
        let hosts = world.hosts().into_iter();
        let faulty: Nodes = hosts.filter(|host| world.has_faulty_disk(*host)).collect();
        for host in world.hosts() {
            // Cancel shutdowns that are still pending.
            world.send_commands(host, &[&["SHUTDOWN", "ABORT"]]);
        }
        let hosts = world.hosts().into_iter();
        let down: Nodes = hosts.filter(|host| !world.is_running(*host)).collect();
        if !faulty.is_empty() {
            watch.execute(world, &Action::Disk(faulty, None))?;
        }
        if !down.is_empty() {
            watch.execute(world, &Action::Start(down))?;
        }
        Ok(())
    }

    fn has_founders(&self) -> bool {
        let config = config(self.options.node_timeout, &self.options.conf);
        config.is_ok_and(|it| !it.read(options::CLUSTER_FOUNDERS).is_empty())
    }

    fn adds(&self, host: HostId) -> bool {
        let adds = |step: &Step| matches!(step, Step::Act(Action::Add(it)) if it.names(host));
        self.steps.iter().any(adds)
    }

    fn first(count: usize) -> Nodes {
        (0..).map(HostId).take(count).collect()
    }
}

/// Like [`World::is_fully_healthy`], but ignores the nodes that have yet to be added. A managed node
/// must also serve clients.
fn is_well(world: &World) -> bool {
    let serves = |host| (world.manager_field(host, "cluster_refusing_clients")).is_none();
    world.is_healthy() && (world.used_hosts()).all(|host| world.is_in_sync(host) && serves(host))
}

/// Stops the appenders, and counts their lost writes. Returns `None` if there are no appenders.
fn check_lists(world: &mut World) -> Result<Option<ScenarioEvent>, SimError> {
    world.stop_appenders();
    let lists = world.clients.appenders.lists.len();
    let (mut acknowledged, mut lost) = (0, 0);
    for list in 0..lists {
        lost += world.find_lost_entries(list)?.len() as u64;
        acknowledged += world.clients.appenders.lists[list].acknowledged();
    }
    Ok((lists > 0).then_some(ScenarioEvent::WritesChecked { acknowledged, lost }))
}

impl Step {
    /// Executes the step. `begin` is the start time of the first step.
    fn take(
        &self,
        world: &mut World,
        watch: &mut Watch<'_>,
        begin: Duration,
    ) -> Result<(), SimError> {
        match self {
            Self::Wait(time) => watch.follow(world, *time),
            Self::At(time) => {
                let left = (begin + *time).saturating_sub(world.elapsed());
                watch.follow(world, left)
            }
            Self::UntilServed => watch.until_served(world, RECOVERY_TIMEOUT),
            Self::UntilWell => watch.until(world, RECOVERY_TIMEOUT, is_well),
            Self::UntilSettled => watch.until(world, RECOVERY_TIMEOUT, World::is_settled),
            Self::Act(action) => watch.execute(world, action),
        }
    }
}
