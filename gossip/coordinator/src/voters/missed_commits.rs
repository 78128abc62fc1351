//! The search for commits that this node had missed when it abandoned its record.
//!
//! Such a commit may have given this shard the slots of an import. The source deletes its keys when
//! it learns of the commit, so this shard must keep its copies and take the slots.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use core::time::Duration;

use shoal_gossip::{Gossip, Peer, SlotOwner};
use shoal_record::{Agreement, Message, Record};
use shoal_slots::{Instant, NodeId, Now};

use super::founding;

const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Asks the members for later versions of the abandoned record, until each member has none or is
/// forgotten. A timeout cannot end the search, because an unreachable member may know of a commit.
///
/// The progress is not stored, so the search runs again after a restart.
#[derive(Clone, Debug, Default)]
pub(super) struct MissedCommits {
    /// The members that have no later version, and cannot commit this node's undecided proposal.
    cleared: BTreeSet<NodeId>,
    /// The latest version that has arrived, until [`Self::advance`] applies it.
    received: Option<Arc<Record>>,
    probe_at: Option<Instant>,
    /// The number of probe rounds, which selects the voter that is asked to cancel a proposal.
    rounds: usize,
    is_finished: bool,
}

impl MissedCommits {
    pub(super) fn is_searching(&self, agreement: &Agreement) -> bool {
        agreement.is_abandoned() && !self.is_finished
    }

    pub(super) const fn poll_timeout(&self) -> Option<Instant> {
        self.probe_at
    }

    pub(super) fn handle_message(
        &mut self,
        agreement: &mut Agreement,
        from: NodeId,
        message: &Message,
    ) {
        let Some(ours) = agreement.abandoned_record().filter(|_| !self.is_finished) else {
            return;
        };
        let latest = self.received.as_ref().unwrap_or(ours).stamp();
        match message {
            Message::Commit(record) if record.id() == ours.id() && record.stamp() > latest => {
                self.received = Some(Arc::clone(record));
            }
            Message::Status(status) => {
                let theirs = status.position.filter(|it| it.id == ours.id());
                let may_commit = status.is_active && agreement.has_abandoned_proposal();
                if theirs.is_some_and(|it| it.version > ours.stamp().version) {
                    // An active member sends its record in reply to every heartbeat.
                    if !status.is_active {
                        agreement.query_abandoned(from);
                    }
                } else if theirs.is_none() || !may_commit {
                    self.cleared.insert(from);
                }
            }
            _ => {}
        }
    }

    pub(super) fn advance(&mut self, now: Now, gossip: &mut Gossip, agreement: &mut Agreement) {
        let Some(old) = agreement.abandoned_record().cloned() else {
            *self = Self::default();
            return;
        };
        if self.is_finished {
            return;
        }
        if let Some(new) = self.received.take_if(|new| !awaits_owner(gossip, new))
            && agreement.update_abandoned(&new)
        {
            take_gained_slots(now, gossip, &old, &new);
        }
        let is_awaited = |peer: &&Peer| {
            let lacks_support = peer.repl_offset_at.is_some() && !peer.supports_voters;
            peer.id != gossip.my_id() && !lacks_support && !self.cleared.contains(&peer.id)
        };
        let mut awaited = founding::members(gossip).filter(is_awaited).peekable();
        if awaited.peek().is_none() && self.received.is_none() {
            (self.is_finished, self.probe_at) = (true, None);
        } else if self.probe_at.is_none_or(|at| at <= now.instant) {
            awaited.for_each(|peer| agreement.probe(peer.id));
            self.probe_at = Some(now.instant + PROBE_INTERVAL);
            self.rounds = self.rounds.wrapping_add(1);
            // A majority may still run. One voter at a time avoids competing elections.
            let mut voters = old.voters().keys();
            let index = self.rounds.checked_rem(voters.len());
            if agreement.has_abandoned_proposal()
                && let Some(voter) = index.and_then(|index| voters.nth(index))
            {
                agreement.query_abandoned(*voter);
            }
        }
    }
}

/// Returns whether a slot of this shard in `record` seems to belong to a node of another shard
/// that has a later epoch and has sent no heartbeat yet. nodes.conf does not store that an owner
/// has stopped claiming a slot, so only the heartbeat shows whether the commit may take the slot.
fn awaits_owner(gossip: &Gossip, record: &Record) -> bool {
    let shard = gossip.my_shard();
    let mut entries = record.shards().values().filter(|entry| entry.id == shard);
    entries.any(|entry| {
        founding::members(gossip).any(|peer| {
            peer.id != gossip.my_id()
                && peer.repl_offset_at.is_none()
                && peer.config_epoch >= entry.epoch
                && peer.shard != shard
                && gossip.slots_of(&peer.id).intersects(&entry.slots)
        })
    })
}

/// Gives this node's shard the slots that its primary has gained between two versions of the record.
fn take_gained_slots(now: Now, gossip: &mut Gossip, old: &Record, new: &Record) {
    let (me, shard) = (gossip.myself(), gossip.my_shard());
    let primary = me.primary.unwrap_or(me.id);
    let before = old.shards().iter().find(|(_, entry)| entry.id == shard);
    for (id, entry) in new.shards() {
        // A replica may have replaced the primary since it abandoned the record.
        let is_predecessor = entry.id == shard
            && before.is_none_or(|(old_primary, _)| old_primary == id)
            && gossip.slot_count_of(id) == 0;
        if *id == primary || is_predecessor {
            let held = before.map(|(_, it)| it.slots.clone()).unwrap_or_default();
            let owner = SlotOwner::new(*id, entry.id, entry.epoch, &entry.slots);
            gossip.apply_missed_slots(now, &owner, &entry.slots.difference(&held));
        }
    }
}
