//! The main loop of an operation: survey the cluster, choose one step, execute it, and repeat.
//!
//! No step depends on the memory of an earlier one. An operation that replaces an interrupted one
//! therefore finds the same next step.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_slots::Address;

use crate::bus_auth;
use crate::cluster::{Cluster, Node, State};
use crate::copies::Copies;
use crate::create::{BusWatch, Summary};
use crate::error::{Error, refuse};
use crate::execute::Executor;
use crate::files::Files;
use crate::fitness::{self, Report};
use crate::goal::{Config, Goal, Measure, NodeRef};
use crate::io::{Counters, Effect, Io, Wait};
use crate::lock::Lock;
use crate::memory;
use crate::planner::{Next, Planner, Prediction, check_returned};
use crate::step::Step;
use crate::survey::Surveyor;
use crate::usage;
use crate::weights::Weights;

/// The number of steps in a row that may fail before the operation fails.
const ATTEMPTS: u32 = 3;
/// The number of times that an operation returns to a step, for example because another operator
/// reverts it.
const REPETITIONS_MAX: usize = 5;
/// The pause after a failed step, during which the nodes can clean up or detect a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// The length from which a host name does not begin a member's ID by chance. Such a prefix is not
/// tried as a host, which would be sent the password.
const UNMISTAKABLE_PREFIX_LEN: usize = 8;

pub(crate) async fn run(io: Io, member: Address, goal: Goal, config: Config) -> Result<(), Error> {
    let mut named = goal.new_nodes();
    if let Some(name) = goal.member() {
        named.extend(address_to_survey(&io, &member, name).await?);
    }
    let surveyor = match &goal {
        Goal::Create(blueprint) => blueprint.contact(&io).await?,
        _ => Surveyor::new(io.clone(), member, named),
    };
    Run::new(&io, &goal, &config, surveyor).finish(true).await
}

/// Reaches a goal that names no node, and is part of a plan that has been confirmed already.
pub(crate) async fn run_confirmed(
    io: &Io,
    member: Address,
    goal: &Goal,
    config: &Config,
) -> Result<(), Error> {
    let surveyor = Surveyor::new(io.clone(), member, Vec::new());
    Run::new(io, goal, config, surveyor).finish(false).await
}

/// Returns the address that `name` stands for, unless it is a word that can only be meant as the
/// beginning of an ID.
async fn address_to_survey(
    io: &Io,
    member: &Address,
    name: &NodeRef,
) -> Result<Option<Address>, Error> {
    let (NodeRef::Word(word), Some(address)) = (name, name.address()) else {
        return Ok(name.address());
    };
    if !word.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(Some(address));
    }
    let surveyor = |named| Surveyor::new(io.clone(), member.clone(), named);
    if word.len() >= UNMISTAKABLE_PREFIX_LEN {
        let cluster = surveyor(Vec::new()).survey().await?;
        if name.select(cluster.members().map(|it| it.id))?.is_some() {
            return Ok(None);
        }
    }
    // Later surveys omit a name that does not reply, because a failing DNS lookup can be slow.
    let cluster = surveyor(vec![address.clone()]).survey().await?;
    Ok(cluster.node_at(&address).is_ok().then_some(address))
}

struct Run<'a> {
    io: &'a Io,
    goal: &'a Goal,
    config: &'a Config,
    surveyor: Surveyor,
    lock: Lock<'a>,
    expects_eviction: bool,
    /// Whether the confirmed plan assigns slots without their keys.
    expects_empty_slots: bool,
    /// Whether the confirmed plan begins a migration key by key.
    expects_key_by_key: bool,
}

impl<'a> Run<'a> {
    fn new(io: &'a Io, goal: &'a Goal, config: &'a Config, surveyor: Surveyor) -> Self {
        Self {
            io,
            goal,
            config,
            surveyor,
            lock: Lock::new(io, goal, config),
            expects_eviction: false,
            expects_empty_slots: false,
            expects_key_by_key: false,
        }
    }

    async fn finish(mut self, confirms: bool) -> Result<(), Error> {
        let result = match self.plan(confirms).await {
            Ok(planner) => self.execute(&planner).await,
            Err(error) => Err(error),
        };
        self.lock.release().await;
        result
    }

    /// Makes the plan. With `confirms`, also waits for the driver to confirm it.
    async fn plan(&mut self, confirms: bool) -> Result<Planner, Error> {
        let goal = self.goal;
        let mut wait = Wait::new(self.io, self.config.timeout);
        loop {
            let cluster = self.settled_survey(&mut wait).await?;
            let mut planner = Planner::new(goal, &cluster, self.config)?;
            if let Goal::Rebalance(by) = goal
                && !matches!(planner.next(&cluster)?, Next::Wait(_))
                && let Planner::Rebalance { weights, .. } = &mut planner
            {
                *weights = Weights::measure(self.io, &cluster, *by).await?;
            }
            match self
                .predict(&planner, &cluster, self.config.allow_eviction)
                .await?
            {
                Prediction::Wait(text) => wait.pause(text).await?,
                Prediction::Plan(plan, handovers) => {
                    let mut plan = *plan;
                    let report = Report::collect(self.io, &cluster, &handovers).await?;
                    if self.refuses_differences() {
                        report.check()?;
                    }
                    plan.warnings.extend(report.warnings());
                    let splits = usage::accepts_splitting(&cluster, |_| None);
                    let counted =
                        usage::check(self.io, &cluster, goal, &plan.steps, splits).await?;
                    plan.warnings.splice(..0, counted);
                    self.expects_eviction = plan.expects_eviction;
                    self.expects_empty_slots = plan.steps.iter().any(drops_keys);
                    self.expects_key_by_key =
                        (plan.steps.iter()).any(|step| begins_key_by_key(&cluster, step));
                    if confirms {
                        self.io.perform(Effect::Confirm(plan)).await;
                    }
                    return Ok(planner);
                }
            }
        }
    }

    /// Predicts the remaining steps. Measures the slots first if their sizes can matter.
    async fn predict(
        &self,
        planner: &Planner,
        cluster: &Cluster,
        allows_eviction: bool,
    ) -> Result<Prediction, Error> {
        let moves_slots = matches!(
            self.goal,
            Goal::Rebalance(_) | Goal::RemoveShard(_) | Goal::MoveSlots { .. }
        );
        let needs_sizes = moves_slots
            && memory::is_scarce(cluster)
            && !matches!(planner.next(cluster)?, Next::Wait(_) | Next::Done);
        let sizes = match needs_sizes {
            true => Weights::measure(self.io, cluster, Measure::Memory).await?,
            false => Weights::default(),
        };
        planner.predict(self.goal, cluster.clone(), &sizes, allows_eviction)
    }

    async fn execute(&mut self, planner: &Planner) -> Result<(), Error> {
        let (io, config) = (self.io, self.config);
        let mut wait = Wait::new(io, config.timeout);
        let (mut begun, mut failures) = (Vec::<Vec<Step>>::new(), 0);
        let mut bus = BusWatch::default();
        let mut secret = match self.goal {
            Goal::Create(blueprint) => blueprint.bus_secret.as_ref(),
            _ => None,
        };
        loop {
            let cluster = self.settled_survey(&mut wait).await?;
            let listed = match planner {
                Planner::Create(creation) => creation.nodes(&cluster).unwrap_or_default(),
                _ => Vec::new(),
            };
            if let Some(secret) = secret.take_if(|_| !listed.is_empty()) {
                bus_auth::secure(io, &listed, secret).await?;
            }
            bus.check(io, &listed, config.timeout).await?;
            let steps = match planner.next(&cluster)? {
                Next::Done => match (planner, cluster.recovering()) {
                    (Planner::Create(creation), _) => {
                        self.lock.release().await;
                        io.perform(Effect::Created(Summary::new(creation, &cluster)?))
                            .await;
                        return Ok(());
                    }
                    (_, Some(node)) if self.goal.is_forced_failover() && !begun.is_empty() => {
                        let text = format!("Waiting for cluster_state:ok on {}", node.name());
                        wait.pause(text).await?;
                        continue;
                    }
                    _ => return Ok(()),
                },
                Next::Step(step) => vec![step],
                Next::Steps(steps) => steps,
                Next::Wait(text) => {
                    wait.pause(text).await?;
                    continue;
                }
            };
            if steps.iter().any(drops_keys) && !self.expects_empty_slots {
                refuse!(
                    "The shard has lost its last running node since the plan was made. Restart one \
                     of its nodes, or run the command again to serve its slots without their keys"
                );
            }
            if steps.iter().any(|step| begins_key_by_key(&cluster, step))
                && !(self.expects_key_by_key || config.allow_key_by_key)
            {
                refuse!(
                    "The slots can no longer move atomically, as the plan says. Run the command \
                     again for a new plan"
                );
            }
            let is_repeated = begun.last().is_some_and(|it| is_same(it, &steps));
            let step = &steps[0];
            if !is_repeated {
                // Nodes abandon a handshake after a timeout, so `CLUSTER MEET` recurs until `bus` fails.
                let repetitions = begun.iter().filter(|it| is_same(it, &steps)).count();
                if repetitions >= REPETITIONS_MAX && !bus.is_waiting() {
                    refuse!("Something keeps undoing this step: {step}");
                }
                begun.push(steps.clone());
                for step in &steps {
                    io.perform(Effect::Begin(step.clone())).await;
                }
            }
            match self.perform(planner, &cluster, &listed, &steps).await {
                Ok(()) if is_repeated && failures == 0 => wait.pause(awaited_effect(step)).await?,
                Ok(()) => (failures, wait) = (0, Wait::new(io, config.timeout)),
                Err(error @ (Error::Refused(_) | Error::Unfit(_) | Error::Timeout { .. })) => {
                    return Err(error);
                }
                Err(error) if error.is_reply_with("may have the last copy") => {
                    wait.pause(format!("Waiting for a replication link ({error})"))
                        .await?;
                }
                Err(error) if error.is_reply_with("TRYAGAIN") && is_refused_temporarily(step) => {
                    wait.pause(format!("Waiting to try again ({error})"))
                        .await?;
                }
                Err(error) if failures + 1 == ATTEMPTS => return Err(error),
                Err(error) => {
                    failures += 1;
                    // A command without a reply can still arrive. Only a new token stops it.
                    if let Error::Unreachable { .. } = error {
                        self.lock.renew().await?;
                    }
                    let text = format!("Retrying after an error: {error}");
                    io.perform(Effect::Progress(text, Counters::new())).await;
                    io.sleep(RETRY_DELAY).await;
                    wait = Wait::new(io, config.timeout);
                }
            }
        }
    }

    async fn perform(
        &self,
        planner: &Planner,
        cluster: &Cluster,
        listed: &[&Node],
        steps: &[Step],
    ) -> Result<(), Error> {
        // Applications have kept running while the plan awaited its confirmation.
        let splits = usage::accepts_splitting(cluster, |_| None);
        usage::check(self.io, cluster, self.goal, steps, splits).await?;
        // A node may have restarted with its old options since the plan was made.
        if self.refuses_differences() {
            let of_step = |step| fitness::handovers(cluster, self.goal, step);
            let handovers = BTreeSet::from_iter(steps.iter().flat_map(of_step));
            let report = Report::collect(self.io, cluster, &handovers).await?;
            report.check()?;
        }
        // The data or the limits may have changed too, so the end state is checked again.
        if steps.iter().any(gives_data) && !self.expects_eviction && memory::is_scarce(cluster) {
            self.predict(planner, cluster, false).await?;
        }
        let mut files = Files::new(self.io, self.config, cluster);
        let result = self.run_steps(&mut files, cluster, listed, steps).await;
        files.resume_saves().await;
        result
    }

    /// Executes `steps` once the data that they discard is safe on other nodes.
    async fn run_steps(
        &self,
        files: &mut Files<'_>,
        cluster: &Cluster,
        listed: &[&Node],
        steps: &[Step],
    ) -> Result<(), Error> {
        let io = self.io;
        // An operator who asks for a failover may have no time for a snapshot.
        if !self.goal.is_failover() {
            let results = files.confirm(&Vec::from_iter(steps)).await;
            results.into_iter().collect::<Result<(), _>>()?;
        }
        Copies { io, cluster }.confirm_targets(steps).await?;
        let executor = Executor {
            io: self.io,
            config: self.config,
            cluster,
            listed,
            expects_eviction: self.expects_eviction,
            allows_key_by_key: self.config.allow_key_by_key,
        };
        let result = executor.execute_all(steps).await;
        for step in steps {
            files.note_result(step, &result);
        }
        result?;
        match steps {
            [Step::Migrate { source, target, .. }] => {
                files.confirm_move(source.id, target.id).await
            }
            _ => Ok(()),
        }
    }

    const fn refuses_differences(&self) -> bool {
        !self.config.allow_differences
            && !self.goal.is_failover()
            && !matches!(self.goal, Goal::Create(_))
    }

    /// Surveys the cluster until all members have replied or are down, and agree on its layout.
    async fn settled_survey(&mut self, wait: &mut Wait<'_>) -> Result<Cluster, Error> {
        loop {
            let cluster = self.lock.survey(&mut self.surveyor, wait).await?;
            // Nodes that do not form a cluster yet cannot agree. The planner has its own waits.
            if let Goal::Create(_) = self.goal {
                return Ok(cluster);
            }
            for node in cluster.nodes() {
                if let State::Unreachable(error) = &node.state
                    && error.is_denial()
                {
                    return Err(error.clone());
                }
            }
            if self.goal.resets_voters() {
                check_returned(&cluster)?;
            }
            match cluster.unsettled(self.goal.resets_voters()) {
                Some(text) => wait.pause(text).await?,
                None => return Ok(cluster),
            }
        }
    }
}

const fn gives_data(step: &Step) -> bool {
    matches!(
        step,
        Step::Migrate { .. } | Step::Replicate { .. } | Step::Promote(_)
    )
}

/// Returns `true` if nodes refuse `step` for as long as they convert a database, or lack the status
/// of a member.
const fn is_refused_temporarily(step: &Step) -> bool {
    matches!(
        step,
        Step::Migrate { .. } | Step::Shard(_) | Step::Unshard(_) | Step::ReplaceVoters(_)
    )
}

/// Returns `true` if `step` moves slots key by key, unless it only completes an open slot.
fn begins_key_by_key(cluster: &Cluster, step: &Step) -> bool {
    let Step::Migrate {
        slots,
        source,
        is_atomic: false,
        ..
    } = step
    else {
        return false;
    };
    let is_open = |slot| (cluster.node(source.id)).is_some_and(|node| node.status.is_open(slot));
    !slots.iter().all(is_open)
}

const fn drops_keys(step: &Step) -> bool {
    matches!(step, Step::AssignSlots { .. })
}

/// Compares steps, ignoring that a node can get a new ID when it joins.
fn is_same(a: &[Step], b: &[Step]) -> bool {
    match (a, b) {
        ([Step::Join(a)], [Step::Join(b)]) => a.address == b.address,
        _ => a == b,
    }
}

/// Describes the wait for a step that has succeeded, but whose effect is not yet visible.
fn awaited_effect(step: &Step) -> String {
    match step {
        Step::Join(node) => format!(
            "Waiting for {node} to connect on the cluster bus. The bus ports must be reachable, \
             and tls-cluster, cluster-name and cluster-auth must match"
        ),
        _ => format!("Waiting for the effect of this step: {step}"),
    }
}
