//! Chooses the next step toward a goal, as a pure function of the cluster's state.

mod balance;
mod convert;
mod failover;
mod join;
mod lost;
mod remove;
mod remove_replica;
mod replace;
mod slots;
mod spread;
mod sync;
mod votes;
mod warnings;

use std::collections::BTreeSet;

use shoal_slots::{Address, DatabaseSet, NodeId, SlotSet};

use crate::cluster::{Cluster, Node, State};
use crate::create::Creation;
use crate::error::{Error, refuse};
use crate::fitness::{self, Handover};
use crate::goal::{Config, Force, Goal, NodeRef, Shards};
use crate::memory::{self, Shortage};
use crate::step::{Plan, Step};
use crate::weights::Weights;
pub(crate) use balance::descending;
pub(crate) use convert::check_members;
use failover::Failover;
pub(crate) use lost::{check_returned, has_new_voters};

/// The maximum number of steps in a plan. A longer plan means that the prediction does not converge.
const STEPS_MAX: usize = 20_000;
/// The minimum number of voters, or else of primaries with slots, for a majority to remain after one fails.
pub(crate) const VOTERS_MIN: usize = 3;

/// The advice for a name that belongs to no member.
pub(crate) const MAY_HAVE_LEFT: &str =
    "Check the spelling. If the node may have left already, add --if-member";

/// The result of choosing one step.
#[derive(Debug, PartialEq)]
pub(crate) enum Next {
    /// The goal, or one part of it, is reached.
    Done,
    Step(Step),
    /// Steps that need no survey between them. They move no data, so they have no warnings.
    Steps(Vec<Step>),
    /// No step is possible until the described condition changes.
    Wait(String),
}

impl Next {
    pub(crate) fn all(steps: impl IntoIterator<Item = Step>) -> Self {
        let steps = Vec::from_iter(steps);
        if steps.is_empty() {
            Self::Done
        } else {
            Self::Steps(steps)
        }
    }
}

/// The result of planning all steps in advance.
pub(crate) enum Prediction {
    /// The plan, and the nodes that it gives data to.
    Plan(Box<Plan>, BTreeSet<Handover>),
    /// One of the steps depends on the described condition, whose outcome is unknown.
    Wait(String),
}

/// Returns from the calling function unless `$next` is [`Next::Done`].
macro_rules! first {
    ($next:expr) => {
        match $next {
            $crate::planner::Next::Done => {}
            next => return Ok(next),
        }
    };
}
pub(crate) use first;

/// A [`Goal`] whose members are resolved to node IDs.
///
/// The members are resolved once, so that the operation cannot remove other nodes than those in the
/// confirmed plan. New nodes remain addresses, because a node can get a new ID when it joins.
#[derive(Debug)]
pub(crate) enum Planner {
    AddShard {
        primary: Address,
        replicas: Vec<Address>,
    },
    AddReplica {
        new: Address,
        of: Option<NodeId>,
    },
    Rebalance {
        weights: Weights,
        /// The number of running primaries when the plan was made.
        shards: usize,
    },
    RemoveShard {
        named: Option<NodeId>,
        leaving: BTreeSet<NodeId>,
    },
    Replace {
        old: Option<NodeId>,
        new: Address,
        force: bool,
    },
    MoveSlots {
        slots: Box<SlotSet>,
        to: NodeId,
    },
    Promote(NodeId),
    Failover(Failover),
    RemoveReplica(Option<NodeId>),
    Create(Creation),
    Shard(DatabaseSet, Option<u16>),
    Unshard(DatabaseSet),
}

impl Planner {
    /// Resolves `goal`. A planner for [`Goal::Rebalance`] starts with equal weights.
    pub(crate) fn new(goal: &Goal, cluster: &Cluster, config: &Config) -> Result<Self, Error> {
        join::check_distinct(cluster, &goal.new_nodes())?;
        let id = |member: &NodeRef| cluster.member(member).map(|node| node.id);
        if let Some(name) = goal.member() {
            check_port_is_no_prefix(cluster, name)?;
        }
        if let Goal::RemoveShard(name) | Goal::RemoveReplica(name) | Goal::Replace { old: name, .. } =
            goal
            && config.require_member
            && cluster.find(name)?.is_none()
        {
            refuse!("{name} is not a member of this cluster. {MAY_HAVE_LEFT}");
        }
        Ok(match goal.clone() {
            Goal::AddShard { primary, replicas } => Self::AddShard { primary, replicas },
            Goal::AddReplica { new, of } => {
                let of = of.as_ref().map(id).transpose()?;
                Self::AddReplica { new, of }
            }
            Goal::Rebalance(_) => Self::Rebalance {
                weights: Weights::default(),
                shards: cluster.primaries().count(),
            },
            Goal::RemoveShard(member) => {
                let named = cluster.find(&member)?;
                let leaving = remove::leaving(cluster, named)?;
                let named = named.map(|node| node.id);
                Self::RemoveShard { named, leaving }
            }
            Goal::Replace { old, new, force } => {
                let old = replace::resolve(cluster, &old, &new)?;
                Self::Replace { old, new, force }
            }
            Goal::MoveSlots { slots, to } => Self::MoveSlots {
                slots,
                to: id(&to)?,
            },
            Goal::Promote(member) => Self::Promote(id(&member)?),
            Goal::ForceFailover(member) => {
                let shards = Shards::To(member);
                Self::Failover(Failover::new(cluster, &shards, Force::Takeover, false)?)
            }
            Goal::Failover {
                shards,
                force,
                unclean,
            } => Self::Failover(Failover::new(cluster, &shards, force, unclean)?),
            Goal::RemoveReplica(member) => {
                let id = cluster.find(&member)?.map(|node| node.id);
                remove::check_root_stays(cluster, &id.into_iter().collect())?;
                Self::RemoveReplica(id)
            }
            Goal::Create(blueprint) => Self::Create(Creation::new(&blueprint, cluster)?),
            Goal::Shard {
                databases, shards, ..
            } => Self::Shard(databases, shards),
            Goal::Unshard(databases) => Self::Unshard(databases),
        })
    }

    pub(crate) fn next(&self, cluster: &Cluster) -> Result<Next, Error> {
        match self.choose(cluster)? {
            Next::Step(step) => sync::check(cluster, step),
            next => Ok(next),
        }
    }

    fn choose(&self, cluster: &Cluster) -> Result<Next, Error> {
        match self {
            Self::AddShard { primary, replicas } => join::add_shard(cluster, primary, replicas),
            Self::AddReplica { new, of } => join::add_replica(cluster, new, *of),
            Self::Rebalance { weights, shards } => {
                first!(slots::prepare(cluster)?);
                // A primary that dies before it has received a slot is not failed over.
                if cluster.primaries().count() < *shards
                    && let Some(node) = dead_primaries(cluster).next()
                {
                    return Ok(await_up(node));
                }
                first!(balance::next(cluster, weights));
                Ok(spread::next(cluster))
            }
            Self::RemoveShard { named, leaving } => remove::next(cluster, *named, leaving),
            Self::Replace { old, new, force } => replace::next(cluster, *old, new, *force),
            Self::MoveSlots { slots, to } => slots::move_to(cluster, slots, member(cluster, *to)?),
            Self::Promote(id) => Ok(promote(cluster, member(cluster, *id)?)),
            Self::Failover(failover) => failover.next(cluster),
            Self::RemoveReplica(id) => remove_replica::next(cluster, *id),
            Self::Create(creation) => creation.next(cluster),
            Self::Shard(databases, shards) => convert::shard(cluster, databases, *shards),
            Self::Unshard(databases) => convert::unshard(cluster, databases),
        }
    }

    /// Predicts all steps, assuming that each succeeds and that nothing else changes. `sizes` is the
    /// memory usage of the slots.
    pub(crate) fn predict(
        &self,
        goal: &Goal,
        mut cluster: Cluster,
        sizes: &Weights,
        allows_eviction: bool,
    ) -> Result<Prediction, Error> {
        let has_voters = cluster.voters().next().is_some();
        let voters = |cluster: &Cluster| match has_voters {
            true => cluster.voters().count(),
            false => cluster.members().filter(has_slots).count(),
        };
        let (mut plan, voters_before) = (Plan::default(), voters(&cluster));
        let (remarks, mut handovers) = (self.remarks(goal, &cluster), BTreeSet::new());
        if let Self::Create(creation) = self {
            plan.notes.clone_from(&creation.notes);
        }
        let first_split = cluster.first_split_warning();
        let removes = matches!(
            self,
            Self::RemoveShard { .. } | Self::RemoveReplica(_) | Self::Replace { .. }
        );
        let before_removal = removes.then(|| cluster.clone());
        cluster.is_predicted = true;
        loop {
            if plan.steps.len() > STEPS_MAX {
                refuse!("The plan has more than {STEPS_MAX} steps");
            }
            let step = match self.next(&cluster)? {
                Next::Done => break,
                Next::Step(step) => step,
                Next::Steps(steps) => {
                    steps.iter().for_each(|step| step.predict(&mut cluster));
                    plan.steps.extend(steps);
                    continue;
                }
                Next::Wait(text) => return Ok(Prediction::Wait(text)),
            };
            slots::check_method(&cluster, &step)?;
            plan.warnings.extend(warnings::of(&cluster, &step));
            handovers.extend(fitness::handovers(&cluster, goal, &step));
            if let Some(Shortage { text, evicts }) = memory::predict(&step, sizes, &mut cluster) {
                if evicts && !allows_eviction {
                    refuse!("{text}. Raise its maxmemory, or allow eviction");
                }
                plan.expects_eviction |= evicts;
                if !plan.warnings.contains(&text) {
                    plan.warnings.push(text);
                }
            }
            step.predict(&mut cluster);
            plan.steps.push(step);
        }
        if voters(&cluster) < voters_before.min(VOTERS_MIN) && !goal.is_failover() {
            let noun = if has_voters { "voters" } else { "shards" };
            plan.warnings.push(format!(
                "Fewer than {VOTERS_MIN} {noun} will remain, so automatic failover will not work"
            ));
        }
        plan.warnings.extend(remarks);
        plan.warnings.extend(match self {
            _ if plan.steps.is_empty() => None,
            Self::Shard(..) | Self::Unshard(_) => cluster.first_split_warning(),
            Self::AddShard { .. } => first_split,
            _ => first_split.filter(|_| cluster.shard_count() > 1),
        });
        if goal.resets_voters() {
            plan.warnings
                .extend(warnings::after_reset(&cluster, &plan.steps));
        }
        if let unserved @ 1.. = cluster.unserved_slots()
            && goal.is_forced_failover()
        {
            plan.warnings.push(format!(
                "{unserved} slots will still have no primary that serves them, so clients can still \
                 get CLUSTERDOWN"
            ));
        }
        if let Some(before) = before_removal {
            plan.warnings
                .extend(warnings::of_removal(&before, &plan.steps));
        }
        Ok(Prediction::Plan(Box::new(plan), handovers))
    }

    /// Returns the warnings that concern the goal as a whole.
    fn remarks(&self, goal: &Goal, cluster: &Cluster) -> Vec<String> {
        let named = match goal.member().map(|name| (name, cluster.find(name))) {
            Some((name, Ok(None))) => {
                return vec![format!(
                    "{name} counts as already removed. If that is unexpected, check its spelling"
                )];
            }
            Some((_, Ok(node))) => node,
            _ => None,
        };
        match (self, named) {
            (Self::Rebalance { .. }, _) => {
                let warning = |it: &Node| format!("{} is down, so it gets no slots", it.name());
                dead_primaries(cluster).map(warning).collect()
            }
            (Self::RemoveShard { .. }, Some(node))
                if cluster.current_primary_of(node).id != node.id =>
            {
                let (name, primary) = (node.name(), cluster.current_primary_of(node).name());
                vec![format!(
                    "This removes the whole shard of {name}, including its primary {primary}. To \
                     remove only {name}, use shoal remove-replica"
                )]
            }
            (Self::RemoveReplica(_), Some(node)) => {
                Vec::from_iter(remove_replica::warning(cluster, node))
            }
            (Self::Failover(failover), _) => failover.warnings.clone(),
            _ => Vec::new(),
        }
    }
}

fn dead_primaries(cluster: &Cluster) -> impl Iterator<Item = &Node> {
    let dead = cluster.members().filter(|node| node.state == State::Down);
    dead.filter(|node| node.primary.is_none() && !node.is_arbiter())
}

/// Fails if `name` is a local port that no member has, but whose digits begin a member's ID. A
/// command line reads a bare number as such a port, whose removal would count as done.
fn check_port_is_no_prefix(cluster: &Cluster, name: &NodeRef) -> Result<(), Error> {
    if let NodeRef::Address(address) = name
        && address.host == "127.0.0.1"
        && cluster.find(name)?.is_none()
        && let digits = NodeRef::Word(address.port.to_string())
        && let Some(id) = digits.select(cluster.members().map(|node| node.id))?
    {
        refuse!(
            "'{digits}' is ambiguous: no member has this port, but it begins the ID {id}. To name \
             that member, use more characters of its ID"
        );
    }
    Ok(())
}

/// Fails if `node` is an arbiter, which can neither own slots nor replicate.
fn check_stores_data(node: &Node) -> Result<(), Error> {
    if node.is_arbiter() {
        refuse!(
            "{} is an arbiter (cluster-arbiter yes), so it cannot store data",
            node.name()
        );
    }
    Ok(())
}

fn has_slots(node: &&Node) -> bool {
    !node.slots.is_empty()
}

pub(crate) fn member(cluster: &Cluster, id: NodeId) -> Result<&Node, Error> {
    match cluster.member_with_id(id) {
        Some(node) => Ok(node),
        None => refuse!("Node {id} is no longer a member of this cluster"),
    }
}

/// Waits for a node that is not up.
fn await_up(node: &Node) -> Next {
    match (node.is_up(), node.slots.is_empty()) {
        (true, _) => Next::Done,
        (false, true) => Next::Wait(format!("Waiting for {}, which is down", node.name())),
        (false, false) => Next::Wait(format!(
            "Waiting for the primary {} to return, or for a replica to replace it",
            node.name()
        )),
    }
}

fn await_sync(node: &Node) -> Next {
    match node.primary.is_none() || node.is_synced() {
        true => Next::Done,
        false => Next::Step(Step::AwaitSync(node.name())),
    }
}

/// Makes `node` the primary of its shard with a manual failover.
fn promote(cluster: &Cluster, node: &Node) -> Next {
    let primary = cluster.primary_of(node);
    let preconditions = [await_up(node), await_up(primary), await_sync(node)];
    let unmet = preconditions.into_iter().find(|next| *next != Next::Done);
    unmet.unwrap_or_else(|| match node.primary {
        Some(_) => Next::Step(Step::Promote(node.name())),
        None => Next::Done,
    })
}
