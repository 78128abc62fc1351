//! Promotes replicas on request, with as much force as the operator has allowed.

use shoal_observer::{CopyStatus, VoterHealth};
use shoal_slots::NodeId;

use super::lost::{self, Recovery};
use super::{Next, await_up, check_stores_data, first, has_slots, member, promote, sync};
use crate::cluster::{Cluster, Node, State};
use crate::error::{Error, refuse};
use crate::goal::{Force, Shards};
use crate::step::Step;

/// A [`Goal::Failover`](crate::Goal::Failover) whose replicas are chosen.
#[derive(Debug)]
pub(crate) struct Failover {
    promotions: Vec<Promotion>,
    force: Force,
    unclean: bool,
    recovery: Option<Recovery>,
    /// The remarks on the choice, for the plan.
    pub(super) warnings: Vec<String>,
}

#[derive(Debug)]
struct Promotion {
    node: NodeId,
    /// The primary to replace, if any other node may do so as well as `node`.
    from: Option<NodeId>,
    /// Whether `node` had keys when it was chosen, and its replication offset then.
    data: (bool, u64),
}

impl Promotion {
    const fn new(node: &Node, from: Option<NodeId>) -> Self {
        let (node, data) = (node.id, data(node));
        Self { node, from, data }
    }

    /// Fails if `node` has lost data since it was chosen, and its primary cannot restore that.
    fn check_data(&self, cluster: &Cluster, node: &Node) -> Result<(), Error> {
        if node.is_up() && is_stopped(&cluster.primary_of(node)) && data(node) < self.data {
            refuse!(
                "{} has less data than when the plan was made, so it may have restarted. Check a \
                 new plan before you promote it",
                node.name()
            );
        }
        Ok(())
    }
}

impl Failover {
    pub(super) fn new(
        cluster: &Cluster,
        shards: &Shards,
        force: Force,
        unclean: bool,
    ) -> Result<Self, Error> {
        let mut failover = Self {
            promotions: Vec::new(),
            force: force.max(if unclean { Force::Election } else { force }),
            unclean,
            recovery: Recovery::new(cluster, *shards == Shards::Stopped && unclean)
                .filter(|_| force == Force::ResetVoters),
            warnings: Vec::new(),
        };
        match shards {
            // An earlier run has replaced and removed the primary.
            Shards::From(primary)
                if force == Force::ResetVoters
                    && !voters_lack_majority(cluster)
                    && cluster.find(primary)?.is_none() => {}
            Shards::To(replica) => failover.add_replica(cluster, cluster.member(replica)?)?,
            Shards::From(primary) => failover.add_shard(cluster, cluster.member(primary)?)?,
            Shards::Stopped => {
                for primary in cluster.members().filter(has_slots).filter(is_stopped) {
                    match candidates(cluster, primary).next() {
                        Some(_) => failover.add_shard(cluster, primary)?,
                        None if failover.recovery.is_some() && unclean => {}
                        None if failover.recovery.is_some() => return refuse_lost_shard(primary),
                        None => failover.warnings.push(no_candidate(primary)),
                    }
                }
                if failover.promotions.is_empty() && !failover.warnings.is_empty() {
                    refuse!("{}", failover.warnings.join("\n"));
                }
            }
        }
        let promoted = (failover.promotions.iter()).filter_map(|it| cluster.node(it.node));
        let replaced = Vec::from_iter(promoted.map(|it| cluster.primary_of(it).id));
        let recovery = failover.recovery.as_ref();
        (failover.warnings).extend(recovery.and_then(|it| it.warning(cluster, &replaced)));
        Ok(failover)
    }

    fn add_replica(&mut self, cluster: &Cluster, node: &Node) -> Result<(), Error> {
        check_stores_data(node)?;
        let primary = cluster.primary_of(node);
        let newest = newest(cluster, primary, self.unclean).filter(|_| is_stopped(&primary));
        if let Some(newest) = newest.filter(|it| it.id != node.id)
            && (self.unclean || rank(&newest) > rank(&node))
        {
            let (newest, node) = (newest.name(), node.name());
            (self.warnings).push(format!("{newest} may have newer data than {node}"));
        }
        self.promotions.push(Promotion::new(node, None));
        Ok(())
    }

    fn add_shard(&mut self, cluster: &Cluster, primary: &Node) -> Result<(), Error> {
        let name = primary.name();
        if primary.slots.is_empty() {
            if primary.primary.is_some() {
                (self.warnings).push(format!("{name} is a replica. To promote it, use --to"));
            }
            return Ok(());
        }
        // No running replica has any data that this primary lacks.
        if primary.status.awaits_copies {
            self.promotions
                .push(Promotion::new(primary, Some(primary.id)));
            return Ok(());
        }
        let chosen = match is_stopped(&primary) {
            true => newest(cluster, primary, self.unclean),
            false => {
                let replicas = cluster.replicas_of(primary.id);
                let replicas = replicas.filter(|it| it.is_synced() && it.is_sync_eligible());
                let fits = |it: &Node| it.memory().can_replace(&primary.memory());
                replicas.max_by_key(|it| (fits(it), !it.avoids_failover, it.offset()))
            }
        };
        // A recovery gives up the replicas that are down, unless the survivor has no copy at all.
        let must_compare = |it: &&Node| self.recovery.is_none() || data(it) == (false, 0);
        let is_forced = is_stopped(&primary) && self.force != Force::None;
        if let Some(node) = chosen.filter(|it| is_forced && must_compare(it)) {
            check_compared(cluster, node)?;
        }
        match (chosen, is_stopped(&primary)) {
            (Some(node), _) => self.promotions.push(Promotion::new(node, Some(primary.id))),
            (None, false) => refuse!("{name} has no synchronized replica that can be promoted"),
            (None, true) if candidates(cluster, primary).next().is_none() => {
                refuse!("{}", no_candidate(primary))
            }
            (None, true) => refuse!(
                "There is no evidence of which node in the shard of {name} has the newest copy. \
                 Compare them with shoal doctor, and name one with --to"
            ),
        }
        Ok(())
    }

    pub(super) fn next(&self, cluster: &Cluster) -> Result<Next, Error> {
        let mut pending = Vec::new();
        for promotion in &self.promotions {
            let from = promotion.from.map(|id| cluster.node(id));
            if from.is_none_or(|from| from.is_some_and(|it| !it.slots.is_empty())) {
                let node = member(cluster, promotion.node)?;
                promotion.check_data(cluster, node)?;
                pending.push(self.promote(cluster, node)?);
            }
        }
        pending.retain(|next| *next != Next::Done);
        // All promotions are checked first, because the reset cannot be undone.
        if voters_lack_majority(cluster) {
            match self.force {
                Force::ResetVoters => return Ok(Next::Step(lost::reset(cluster))),
                _ if pending.is_empty() => {}
                _ => refuse!(
                    "No majority of the voters is left, so no node can be promoted. Restart the \
                     missing voters. If they can never return, run shoal failover with \
                     --reset-voters"
                ),
            }
        }
        first!(pending.into_iter().next().unwrap_or(Next::Done));
        (self.recovery.as_ref()).map_or(Ok(Next::Done), |it| it.next(cluster))
    }

    fn promote(&self, cluster: &Cluster, node: &Node) -> Result<Next, Error> {
        first!(await_up(node));
        let primary = cluster.primary_of(node);
        let (name, old) = (node.name(), primary.name());
        if primary.status.awaits_copies {
            if !self.unclean || primary.id != node.id {
                refuse!(
                    "The primary {old} has lost its data, and waits for nodes that may still have \
                     it. Start them with their files. To accept the loss instead, run shoal \
                     failover with --unclean, and without --to"
                );
            }
            return Ok(Next::Step(Step::PromoteUnclean(name)));
        }
        match (is_stopped(&primary), self.force) {
            (false, _) if primary.id == node.id => return Ok(Next::Done),
            (false, Force::None) => return Ok(promote(cluster, node)),
            (false, _) => refuse!(
                "The primary {old} is running. Use a manual failover, which loses no writes"
            ),
            (true, Force::None) => refuse!(
                "The primary {old} does not serve, so a failover can lose writes. To accept that, \
                 add --force"
            ),
            (true, _) => {}
        }
        if primary.is_up() && primary.id != node.id && voters_lack_majority(cluster) {
            refuse!(
                "{old} would serve its own data as soon as the voters are reset. To promote {name} \
                 instead, stop {old} first"
            );
        }
        if primary.id == node.id || node.is_outside_sync_set() {
            // A restarted primary may have all writes, but no voters are left to confirm that.
            let is_last = primary.id == node.id && candidates(cluster, primary).count() == 1;
            if !(self.unclean || is_last && self.recovery.is_some() && node.keys() > 0) {
                return sync::refuse_take_over(node);
            }
            if !self.unclean && !voters_lack_majority(cluster) && !lost::has_replaced(cluster) {
                return Ok(Next::Wait(format!(
                    "Waiting for the new voters to confirm {name}"
                )));
            }
            if !voters_lack_majority(cluster) {
                return Ok(Next::Step(Step::PromoteUnclean(name)));
            }
        }
        let owners = cluster.members().filter(has_slots);
        let has_majority = cluster.voters().next().is_some()
            || owners.clone().filter(|it| it.is_up()).count() * 2 > owners.count();
        match self.force {
            Force::Election if has_majority => Ok(Next::Step(Step::Elect(name))),
            Force::Election => refuse!(
                "No majority of the primaries is left to elect {name}. Restart them. If they can \
                 never return, run shoal failover with --takeover"
            ),
            _ => Ok(Next::Step(Step::TakeOver(name))),
        }
    }
}

/// Returns the replica of `primary` with the newest data, preferring the members of its sync set.
pub(super) fn newest_replica<'a>(cluster: &'a Cluster, primary: &Node) -> Option<&'a Node> {
    let replicas = cluster.replicas_of(primary.id).filter(|node| node.is_up());
    replicas.max_by_key(|node| (rank(node), !node.avoids_failover))
}

/// Orders replicas by their membership in the sync set, and then by their data.
fn rank(node: &&Node) -> (bool, (bool, u64)) {
    (!node.is_outside_sync_set(), data(node))
}

/// Orders copies by their data. A node that has restarted without keys can report any offset.
const fn data(node: &Node) -> (bool, u64) {
    (node.keys() > 0, node.offset())
}

/// Returns the node to promote in the stopped shard of `primary`. An unclean failover compares the
/// stored positions, because a restart can reset the replication offsets.
fn newest<'a>(cluster: &'a Cluster, primary: &'a Node, unclean: bool) -> Option<&'a Node> {
    let replica = newest_replica(cluster, primary);
    if !unclean || replica.is_some_and(|it| !it.is_outside_sync_set()) {
        return replica.or_else(|| candidates(cluster, primary).next());
    }
    let nodes = candidates(cluster, primary);
    let copy = |node: &Node| (node.id, node.status.copy, was_member(cluster, node.id));
    cluster.node(CopyStatus::newest(nodes.map(copy))?)
}

/// Returns the replicas in the shard of `node` that are down, and may have acknowledged writes that
/// `node` lacks.
///
/// The offsets on the cluster bus cannot rule that out. Each is as old as the replica's last
/// heartbeat, and so is only a lower bound.
pub(super) fn uncompared<'a>(cluster: &'a Cluster, node: &'a Node) -> Vec<&'a Node> {
    // Only a majority of the voters can confirm that the sync set is current.
    if sync::has_acknowledged_writes(node) && !voters_lack_majority(cluster) {
        return Vec::new();
    }
    let replicas = cluster.replicas_of(cluster.primary_of(node).id);
    replicas.filter(|it| it.state == State::Down).collect()
}

/// Fails if `chosen` is only known to have the newest data among the running nodes of its shard.
fn check_compared(cluster: &Cluster, chosen: &Node) -> Result<(), Error> {
    let (name, down) = (chosen.name(), uncompared(cluster, chosen));
    if !down.is_empty() {
        refuse!(
            "{name} cannot be compared with these replicas, which do not reply and may have newer \
             data: {}. Bring them back, and run the command again. To promote {name} and lose the \
             writes that only they have, use --to {name} without --from",
            names(down)
        );
    }
    Ok(())
}

pub(super) fn names<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> String {
    Vec::from_iter(nodes.into_iter().map(|node| node.name().to_string())).join(", ")
}

/// Returns the running nodes in the shard of `primary`.
fn candidates<'a>(cluster: &'a Cluster, primary: &'a Node) -> impl Iterator<Item = &'a Node> {
    let nodes = cluster.replicas_of(primary.id).chain([primary]);
    nodes.filter(|node| node.is_up())
}

/// Returns `true` if any running node lists `id` in the last sync set of its shard.
pub(super) fn was_member(cluster: &Cluster, id: NodeId) -> bool {
    let sets = cluster.up().filter_map(|node| node.status.sync.as_ref());
    sets.flat_map(|it| &it.members).any(|it| it == id.as_str())
}

/// Returns `true` if a primary is down, or has restarted and waits for a promotion or for its data.
pub(super) fn is_stopped(primary: &&Node) -> bool {
    !primary.is_up() || primary.awaits_promotion() || primary.status.awaits_copies
}

fn no_candidate(primary: &Node) -> String {
    format!(
        "The primary {} is down and has no running replica. Restart it, or serve its slots without \
         their keys with shoal replace --force",
        primary.name()
    )
}

/// Refuses a recovery that cannot finish, because the shard of `primary` has no survivor.
fn refuse_lost_shard<T>(primary: &Node) -> Result<T, Error> {
    refuse!(
        "The primary {} is down and has no running replica, so no new voters can be appointed. \
         Restart a node of its shard. To give up the keys of each shard without a survivor, run \
         this command again and add --unclean. If more than half of the shards survive and \
         cluster-require-full-coverage is no, they can serve for now without voters: run it with \
         --to for the current or the new primary of each",
        primary.name()
    )
}

/// Returns `true` if a running node is in voter mode, but too few of its voters can vote. A voter
/// that an interrupted operation has reset cannot.
pub(super) fn voters_lack_majority(cluster: &Cluster) -> bool {
    let is_bound = |node: &&Node| node.is_in_voter_mode();
    cluster.up().find(is_bound).is_some_and(|node| {
        let voters = &node.status.voters.voters;
        let can_vote = |id: &str| cluster.up().filter(is_bound).any(|it| it.id.as_str() == id);
        let left = voters.iter().filter(|it| it.health != VoterHealth::Lost);
        left.filter(|it| can_vote(&it.id)).count() * 2 <= voters.len()
    })
}
