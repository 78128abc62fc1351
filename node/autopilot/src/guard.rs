//! The safety rules, which every change must pass whatever its purpose.

use shoal_lifecycle::Change;
use shoal_slots::NodeId;

use crate::layout::{Health, Layout, Member, Vote};
use crate::policy::Policy;

/// The maximum number of slots that one goal moves.
pub(crate) const MOVED_SLOTS_MAX: usize = 256;

/// The reason why a change is not safe now, as a sentence.
type Verdict = Result<(), String>;

/// Returns from the calling function with a formatted reason unless the condition holds.
macro_rules! require {
    ($condition:expr, $($reason:tt)*) => {
        if !$condition {
            return Err(format!($($reason)*));
        }
    };
}

/// Fails without a majority of the voters.
pub(crate) fn check_quorum(layout: &Layout) -> Verdict {
    let can_vote = |it: &&Member| it.is_up() && it.vote == Vote::Held;
    require!(
        layout.voters().filter(can_vote).count() * 2 > layout.voters().count(),
        "No majority of the voters is running. Restart the missing voters"
    );
    Ok(())
}

/// Fails if so many members are down that they will probably return.
pub(crate) fn check_outage(layout: &Layout) -> Verdict {
    // A member with a replacement is not behind a partition. Each wipe of a node leaves one.
    let is_counted = |it: &&Member| layout.replacement_of(it).is_none();
    let members = layout.members.iter().filter(is_counted);
    let down = members.clone().filter(|it| it.health == Health::Down);
    let (down, all) = (down.count(), members.count());
    require!(
        down * 3 <= all,
        "More than a third of the members are down ({down} of {all}), which may be a partition or \
         the failure of a zone. Restart them, add nodes, or remove them with shoal remove-replica"
    );
    Ok(())
}

/// Returns `true` if every shard has its target number of copies on running members.
pub(crate) fn has_all_copies(layout: &Layout, policy: &Policy) -> bool {
    let target = policy.copies(layout);
    let mut owners = layout.members.iter().filter(|it| it.slots > 0);
    owners.all(|it| it.is_up() && layout.copies(it) >= target)
}

/// Fails if a slot has no running owner.
pub(crate) fn check_coverage(layout: &Layout) -> Verdict {
    let mut owners = layout.members.iter().filter(|it| it.slots > 0);
    if let Some(primary) = owners.find(|it| !it.serves()) {
        return Err(match layout.replicas_of(primary.id).any(Member::is_up) {
            true => format!(
                "The primary {primary} does not serve its slots. If no replica takes over, run \
                 shoal doctor"
            ),
            false => format!(
                "The shard of {primary} has no copy that serves. Restart one of its nodes. Only an \
                 operator can give up its data"
            ),
        });
    }
    let unowned = layout.unserved_slots();
    require!(
        unowned == 0,
        "{unowned} slots have no owner. Assign them with CLUSTER ADDSLOTSRANGE"
    );
    // A primary that has restarted without its data reports this until a replica takes over.
    match layout.up().find(|it| it.slots > 0 && !it.is_cluster_ok) {
        Some(primary) => Err(format!("Waiting for cluster_state:ok on {primary}")),
        None => Ok(()),
    }
}

/// Checks one change against a cluster that has passed [`check_quorum`].
pub(crate) fn check(layout: &Layout, policy: &Policy, change: &Change) -> Verdict {
    let guard = Guard { layout, policy };
    if !guard.only_adds_copy(change) {
        check_coverage(layout)?;
        if !guard.is_safe_in_outage(change) {
            check_outage(layout)?;
        }
    }
    match *change {
        Change::Attach { node, primary } => guard.attach(guard.up(node)?, guard.up(primary)?),
        Change::Detach(node) => guard.leave_shard(guard.up(node)?),
        Change::Promote(node) => guard.promote(guard.up(node)?),
        Change::AddVoters(ref nodes) => {
            nodes.iter().try_for_each(|id| guard.up(*id).map(drop))?;
            let staying = layout.voters().filter(|it| !nodes.contains(&it.id));
            let added = layout.up().filter(|it| nodes.contains(&it.id));
            check_settings(staying.chain(added))
        }
        Change::RemoveVoter(node) => check_settings(layout.voters().filter(|it| it.id != node)),
        Change::MoveSlots {
            from, to, count, ..
        } => guard.move_slots(guard.up(from)?, guard.up(to)?, count),
        Change::MergeShards {
            ref from,
            ref to,
            count,
        } => {
            let from = guard.up(*from.first().ok_or("There is no shard to empty")?)?;
            (to.iter()).try_for_each(|id| guard.move_slots(from, guard.up(*id)?, count))
        }
        Change::Reset(node) => guard.reset(guard.up(node)?),
        Change::Forget(node) => guard.forget(guard.member(node)?),
        _ => Err(format!("The autopilot has no rule for {change:?}")),
    }
}

/// Fails unless a majority of `voters` are running with the committed settings. Otherwise the only
/// copies of the settings could leave with other nodes.
fn check_settings<'a>(voters: impl Iterator<Item = &'a Member> + Clone) -> Verdict {
    let current = voters.clone().filter(|it| it.is_up() && it.has_settings);
    require!(
        current.count() * 2 > voters.count(),
        "Waiting for a majority of the voters to run with the current shared settings"
    );
    Ok(())
}

struct Guard<'a> {
    layout: &'a Layout,
    policy: &'a Policy,
}

impl<'a> Guard<'a> {
    fn member(&self, id: NodeId) -> Result<&'a Member, String> {
        (self.layout.member(id)).ok_or_else(|| format!("Node {id} is not a member"))
    }

    fn up(&self, id: NodeId) -> Result<&'a Member, String> {
        let node = self.member(id)?;
        require!(node.is_up(), "Waiting for {node}, which is down");
        Ok(node)
    }

    /// Returns `true` if `change` gives an empty node to a shard with slots.
    fn only_adds_copy(&self, change: &Change) -> bool {
        let Change::Attach { node, primary } = *change else {
            return false;
        };
        let is_empty = |it: &Member| it.primary.is_none() && !it.has_keys;
        self.layout.member(node).is_some_and(is_empty)
            && self.layout.member(primary).is_some_and(|it| it.slots > 0)
    }

    /// Returns `true` if `change` moves no data, and gives up none that a shard lacks.
    fn is_safe_in_outage(&self, change: &Change) -> bool {
        match change {
            Change::Forget(_) => has_all_copies(self.layout, self.policy),
            _ => matches!(change, Change::AddVoters(_) | Change::RemoveVoter(_)),
        }
    }

    fn attach(&self, node: &Member, primary: &Member) -> Verdict {
        require!(
            primary.serves() && primary.id != node.id,
            "Waiting for {primary} to be a primary that serves"
        );
        require!(
            !node.is_arbiter && !primary.is_arbiter,
            "An arbiter cannot store data"
        );
        require!(
            node.has_settings,
            "Waiting for {node} to apply the shared settings"
        );
        check_memory(node, primary)?;
        self.leave_shard(node)
    }

    fn promote(&self, node: &Member) -> Verdict {
        let primary = node.primary.ok_or("A primary cannot be promoted")?;
        check_memory(node, self.member(primary)?)?;

        require!(
            !node.memory.is_disk_failing(),
            "{node} cannot write to its disk"
        );
        require!(node.is_copy(), "Waiting for {node} to synchronize");
        require!(
            node.has_settings,
            "Waiting for {node} to apply the shared settings"
        );
        check_no_migration(self.up(primary)?)
    }

    fn move_slots(&self, from: &Member, to: &Member, count: usize) -> Verdict {
        require!(
            (1..=MOVED_SLOTS_MAX.min(from.slots)).contains(&count),
            "{from} cannot give up {count} slots in one goal"
        );
        require!(to.serves() && !to.is_arbiter, "{to} cannot own slots");
        self.layout.up().try_for_each(check_no_migration)?;
        let mut shard = self.layout.replicas_of(to.id).chain([to]);
        require!(
            to.has_libraries && shard.all(|it| it.has_settings || !it.is_up()),
            "The shard of {to} gets no slots until it has the shared users, options and libraries"
        );
        let to_commit = self.layout.min_sync_replicas.map_or(1, |min| min + 1);
        let target = self.policy.copies(self.layout);
        let needed = target.min(self.layout.copies(from)).max(to_commit);
        require!(
            self.layout.copies(to) >= needed,
            "The shard of {to} gets no slots until it has {needed} synchronized copies"
        );
        Ok(())
    }

    /// Only an empty primary is reset. A replica could have been promoted since the survey, so it
    /// is detached first, which has no effect on a primary.
    fn reset(&self, node: &Member) -> Verdict {
        require!(node.primary.is_none(), "{node} is still a replica");
        self.leave_cluster(node)?;
        self.leave_shard(node)
    }

    fn forget(&self, node: &Member) -> Verdict {
        require!(!node.is_up(), "{node} is still running");
        self.leave_cluster(node)?;
        if node.health == Health::Reset || node.is_arbiter {
            return check_no_dependents(self.layout, node);
        }
        // A replacement that has the data has restored the shard, even below the target.
        let replacement = self.layout.replacement_of(node).filter(|it| it.is_copy());
        let shard = replacement.and_then(|it| self.layout.member(it.primary.unwrap_or(it.id)));
        let is_restored = |primary: &Member| {
            primary.slots > 0
                && node.primary.is_none_or(|id| id == primary.id)
                && self.layout.copies(primary) > 1
        };
        if shard.is_some_and(is_restored) {
            return check_no_dependents(self.layout, node);
        }
        // A primary that was failed over may have belonged to any shard.
        if node.primary.is_none() {
            let mut owners = self.layout.members.iter().filter(|it| it.slots > 0);
            owners.try_for_each(|primary| self.keeps_copies(primary, node))?;
        }
        self.leave_shard(node)
    }

    fn leave_cluster(&self, node: &Member) -> Verdict {
        require!(!node.is_voter(), "{node} is still a voter");
        check_settings(self.layout.voters())
    }

    /// Checks that `node` can lose its data.
    fn leave_shard(&self, node: &Member) -> Verdict {
        check_no_dependents(self.layout, node)?;
        check_no_migration(node)?;
        match node.primary.and_then(|id| self.layout.member(id)) {
            Some(primary) if primary.slots > 0 => self.keeps_copies(primary, node),
            // The replica has yet to follow a failover, so its shard is unknown.
            Some(primary) if primary.primary.is_some() && primary.is_up() => {
                Err(format!("Waiting for {node} to follow its new primary"))
            }
            // The shard may just have imported slots, of which only their source still knows.
            Some(_) => self.layout.up().try_for_each(check_no_migration),
            None if node.primary.is_none() && node.has_keys => Err(format!(
                "{node} has keys but no slots. To delete them, run FLUSHALL on it"
            )),
            None => Ok(()),
        }
    }

    fn keeps_copies(&self, primary: &Member, leaving: &Member) -> Verdict {
        let target = self.policy.copies(self.layout);
        let kept = self.layout.copies(primary) - usize::from(leaving.is_copy());
        require!(
            kept >= target,
            "{leaving} stays until the shard of {primary} has {target} synchronized copies without \
             it, instead of {kept}. If no spare is synchronizing, add a node"
        );
        Ok(())
    }
}

/// Fails if `node` would evict keys or refuse writes in the place of `primary`.
pub(crate) fn check_memory(node: &Member, primary: &Member) -> Verdict {
    require!(
        node.can_hold(primary),
        "{node} has too little memory for the data of {primary}. Raise its maxmemory, or add a \
         larger node"
    );
    Ok(())
}

fn check_no_dependents(layout: &Layout, node: &Member) -> Verdict {
    require!(node.slots == 0, "{node} still owns slots");
    require!(
        !layout.replicas_of(node.id).any(Member::is_up),
        "{node} still has replicas"
    );
    Ok(())
}

fn check_no_migration(node: &Member) -> Verdict {
    require!(
        !node.is_migrating,
        "Waiting for the slot migration on {node} to end. To close a slot that was left open, run \
         shoal rebalance"
    );
    Ok(())
}
