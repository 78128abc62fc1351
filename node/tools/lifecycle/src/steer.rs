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
use crate::files::Files;
use crate::fitness::{self, Report};
use crate::goal::{Config, Goal, Measure};
use crate::io::{Effect, Io, Wait};
use crate::lock::Lock;
use crate::memory::{self, Room};
use crate::merge;
use crate::planner::{descending, member};
use crate::step::Step;
use crate::survey::Surveyor;
use crate::weights::{self, Weights};

/// For the lock and the fitness checks, changes are like this goal: they add no node to the cluster,
/// and force nothing.
const UNFORCED: &Goal = &Goal::Rebalance(Measure::Slots);
/// The pauses before further surveys, while the members disagree about the last change.
const SETTLE_DELAYS_MS: [u64; 4] = [100, 200, 400, 800];

pub(crate) async fn steer(io: Io, member: Address, mut config: Config) -> Result<(), Error> {
    config.allow_differences = false;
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
        let mut files = Files::new(&io, &config, &cluster);
        let results = batch.apply(&mut files, &changes).await;
        files.resume_saves().await;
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
    async fn apply(&self, files: &mut Files<'_>, changes: &[Change]) -> Vec<Result<(), Failure>> {
        let mut plans = Vec::new();
        for change in changes {
            plans.push(self.steps(change).await.map_err(Failure::from));
        }
        let checked = self.check_fitness(&mut plans).await;
        if checked.is_ok() {
            Self::check_files(files, &mut plans).await;
        }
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
                Ok(steps) => {
                    let result = done.next().unwrap_or(Ok(()));
                    for step in &steps {
                        files.note_result(step, &result);
                    }
                    result.map_err(Failure::from)
                }
                Err(failure) => Err(failure),
            });
        }
        results
    }

    /// Returns the steps of `change`, unless its data would not fit into the receiving nodes.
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
            } => {
                let (source, target) = (member(self.cluster, *from)?, member(self.cluster, *to)?);
                migrate(
                    self.select(source, target, *count, *bytes).await?,
                    source,
                    target,
                )?
            }
            Change::MergeShards { from, to, count } => self.merge(from, to, *count).await?,
            Change::Reset(node) => Step::Reset(name(node)?),
            Change::Forget(node) => Step::Forget(name(node)?),
        };
        if let Some(shortage) = memory::check(&step, self.cluster) {
            refuse!("{}. Raise its maxmemory", shortage.text);
        }
        Ok(vec![step])
    }

    /// Selects the highest slots of `source` that fit into `bytes`, and into the shard of `target`.
    async fn select(
        &self,
        source: &Node,
        target: &Node,
        count: usize,
        bytes: Option<u64>,
    ) -> Result<SlotSet, Error> {
        let room = Room::for_move(self.cluster, source, target, count);
        let limit = room.bytes.min(bytes.unwrap_or(u64::MAX));
        let slots = match bytes {
            _ if limit == 0 => SlotSet::new(),
            None if limit >= source.data_size() => descending(&source.slots).take(count).collect(),
            _ => weights::highest_within(self.io, source, count, limit, bytes.is_some()).await?,
        };
        if slots.is_empty() && limit == room.bytes {
            let (node, source) = (room.node.name(), source.name());
            refuse!("{node} has no room for another slot of {source}. Raise its maxmemory");
        }
        Ok(slots)
    }

    /// Returns the next migration from `from` to `to`, if all slots of `from` fit there.
    async fn merge(&self, from: &[NodeId], to: &[NodeId], count: usize) -> Result<Step, Error> {
        let members = |ids: &[NodeId]| -> Result<Vec<&Node>, Error> {
            ids.iter().map(|id| member(self.cluster, *id)).collect()
        };
        let (sources, targets) = (members(from)?, members(to)?);
        if sources.is_empty() || targets.is_empty() {
            refuse!("Merging shards needs a source and a target");
        }
        let sizes = Weights::measure_on(self.io, sources.clone(), Measure::Memory).await?;
        let slots = Vec::from_iter(sources.iter().map(|it| &it.slots));
        let rooms = targets.iter().map(|it| Room::of(self.cluster, it).bytes);
        match merge::next_move(&slots, rooms.collect(), &sizes, count) {
            Ok((slots, target)) => migrate(slots, sources[0], targets[target]),
            Err(slot) => refuse!(
                "The data does not fit into the remaining shards: none has room for slot {slot} \
                 with about {:.1} MB. Raise their maxmemory",
                sizes.of(slot) as f64 / 1e6
            ),
        }
    }

    /// Fails the plans that would delete files whose data the other nodes cannot write to theirs.
    async fn check_files(files: &mut Files<'_>, plans: &mut [Result<Vec<Step>, Failure>]) {
        let steps = Vec::from_iter(plans.iter().flatten().flatten());
        let mut results = files.confirm(&steps).await.into_iter();
        for plan in plans {
            let count = plan.as_ref().map_or(0, Vec::len);
            if let Some(error) = results.by_ref().take(count).filter_map(Result::err).last() {
                *plan = Err(error.into());
            }
        }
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

fn migrate(slots: SlotSet, source: &Node, target: &Node) -> Result<Step, Error> {
    if slots.is_empty() {
        refuse!("{} has no slot that is small enough to move", source.name());
    }
    Ok(Step::Migrate {
        slots: Box::new(slots),
        source: source.name(),
        target: target.name(),
        is_atomic: true,
    })
}
