//! The main loop of an operation whose driver chooses the changes, after a survey for each batch.

use core::time::Duration;
use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_slots::{Address, NodeId, SlotSet};

use crate::change::{Change, Failure};
use crate::cluster::{Cluster, Node};
use crate::copies::Copies;
use crate::error::{Error, refuse};
use crate::execute::Executor;
use crate::fitness::{self, Report};
use crate::goal::{Config, Goal, Measure};
use crate::io::{Effect, Io, Wait};
use crate::lock::Lock;
use crate::memory;
use crate::planner::{descending, member};
use crate::step::Step;
use crate::survey::Surveyor;
use crate::weights::{self, Weights};

/// For the lock and the fitness checks, changes are like this goal: they add no node to the cluster,
/// and force nothing.
const UNFORCED: &Goal = &Goal::Rebalance(Measure::Slots);
/// The pauses before further surveys, while the members disagree about the last change.
const SETTLE_DELAYS_MS: [u64; 4] = [100, 200, 400, 800];

pub(crate) async fn steer(io: Io, member: Address, config: Config) -> Result<(), Error> {
    let mut surveyor = Surveyor::new(io.clone(), member, Vec::new());
    let mut lock = Lock::new(&io, UNFORCED, &config);
    let result = loop {
        let cluster = match survey(&io, &config, &mut lock, &mut surveyor).await {
            Ok(cluster) => Arc::new(cluster),
            Err(error) => break Err(error),
        };
        let changes = io.ask_for_changes(Arc::clone(&cluster)).await;
        if changes.is_empty() {
            break Ok(());
        }
        let batch = Batch {
            io: &io,
            config: &config,
            cluster: &cluster,
        };
        let results = batch.apply(&changes).await;
        // A command without a reply can still arrive. Only a new token of the lock stops it.
        let mut failures = results.iter().filter_map(|it| it.as_ref().err());
        let is_in_doubt = failures.any(|it| matches!(it.error, Error::Unreachable { .. }));
        io.perform(Effect::Changed(results)).await;
        if is_in_doubt {
            break Ok(());
        }
    };
    lock.release().await;
    result
}

async fn survey(
    io: &Io,
    config: &Config,
    lock: &mut Lock<'_>,
    surveyor: &mut Surveyor,
) -> Result<Cluster, Error> {
    let mut wait = Wait::new(io, config.timeout);
    let mut delays = SETTLE_DELAYS_MS.into_iter();
    loop {
        let cluster = lock.survey(surveyor, &mut wait).await?;
        match cluster.disagreement().and_then(|_| delays.next()) {
            Some(delay) => io.sleep(Duration::from_millis(delay)).await,
            None => return Ok(cluster),
        }
    }
}

/// The changes that were chosen from one survey.
struct Batch<'a> {
    io: &'a Io,
    config: &'a Config,
    cluster: &'a Cluster,
}

impl Batch<'_> {
    async fn apply(&self, changes: &[Change]) -> Vec<Result<(), Failure>> {
        let mut plans = Vec::new();
        for change in changes {
            plans.push(self.steps(change).await.map_err(Failure::from));
        }
        let checked = self.check_fitness(&mut plans).await;
        let steps = Vec::from_iter(plans.iter().flatten().flatten());
        let (io, cluster) = (self.io, self.cluster);
        if let Err(error) = checked.and(Copies { io, cluster }.confirm(&steps).await) {
            return vec![Err(error.into()); changes.len()];
        }
        let executor = Executor {
            io: self.io,
            config: self.config,
            cluster: self.cluster,
            listed: &[],
            expects_eviction: false,
            allows_key_by_key: false,
        };
        let groups = Vec::from_iter(plans.iter().flatten().map(Vec::as_slice));
        let mut done = executor.execute_each(&groups).await.into_iter();
        let mut results = Vec::new();
        for plan in plans {
            results.push(match plan {
                Ok(_) => done.next().unwrap_or(Ok(())).map_err(Failure::from),
                Err(failure) => Err(failure),
            });
        }
        results
    }

    /// Returns the steps of `change`, unless its data would not fit into the receiving node.
    async fn steps(&self, change: &Change) -> Result<Vec<Step>, Error> {
        let name = |id: &NodeId| member(self.cluster, *id).map(Node::name);
        let step = match change {
            Change::Attach { node, primary } => Step::Replicate {
                replica: name(node)?,
                primary: name(primary)?,
            },
            Change::Detach(node) => Step::Detach(name(node)?),
            Change::Promote(node) => Step::Promote(name(node)?),
            Change::AddVoters(nodes) => {
                return nodes
                    .iter()
                    .map(|id| name(id).map(Step::AddVoter))
                    .collect();
            }
            Change::RemoveVoter(node) => Step::RemoveVoter(name(node)?),
            Change::MoveSlots {
                from,
                to,
                count,
                bytes,
            } => Step::Migrate {
                slots: Box::new(self.select(*from, *count, *bytes).await?),
                source: name(from)?,
                target: name(to)?,
                is_atomic: true,
            },
            Change::Reset(node) => Step::Reset(name(node)?),
            Change::Forget(node) => Step::Forget(name(node)?),
        };
        if let Change::Attach {
            node: a,
            primary: b,
        }
        | Change::MoveSlots { from: a, to: b, .. } = *change
        {
            let mut pair = self.cluster.only(&[a, b]);
            if let Some(shortage) = memory::predict(&step, &Weights::default(), &mut pair) {
                refuse!("{}. Raise its maxmemory", shortage.text);
            }
        }
        Ok(vec![step])
    }

    async fn select(
        &self,
        from: NodeId,
        count: usize,
        bytes: Option<u64>,
    ) -> Result<SlotSet, Error> {
        let source = member(self.cluster, from)?;
        let slots = match bytes {
            None => descending(&source.slots).take(count).collect(),
            Some(bytes) => weights::highest_within(self.io, source, count, bytes).await?,
        };
        if slots.is_empty() {
            refuse!("{} has no slot that is small enough to move", source.name());
        }
        Ok(slots)
    }

    /// Fails the plans that would give data or clients to a node that is unfit for them.
    async fn check_fitness(&self, plans: &mut [Result<Vec<Step>, Failure>]) -> Result<(), Error> {
        let of_step = |step: &Step| fitness::handovers(self.cluster, UNFORCED, step);
        let handovers = BTreeSet::from_iter(plans.iter().flatten().flatten().flat_map(of_step));
        let unfit = Report::collect(self.io, self.cluster, &handovers).await?;
        let unfit = unfit.by_receiver();
        for plan in plans {
            let mut handovers = plan.iter().flatten().flat_map(of_step);
            let found = handovers.find_map(|it| unfit.get_key_value(&it.receiver));
            if let Some((id, error)) = found {
                let (error, unfit) = (error.clone(), Some(*id));
                *plan = Err(Failure { error, unfit });
            }
        }
        Ok(())
    }
}
