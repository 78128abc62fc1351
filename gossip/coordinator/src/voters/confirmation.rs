//! The confirmation of a primary that may have been replaced, as after a restart or a freeze.
//!
//! Such a primary has the voters commit a fence for its entry, and serves no keys until then. The
//! commit shows that it still owns its slots, and invalidates every promotion that a replica has
//! proposed so far. Every node that learns of the fence also clears the primary's FAIL flag, so that
//! no replica repeats its proposal.

use alloc::collections::BTreeSet;
use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_record::Record;
use shoal_slots::{Instant, NodeId, Now};

/// The time after a start in which a primary proposes no fence. One that keeps crashing could
/// otherwise cancel each promotion of its replicas. A starting primary serves no earlier anyway.
pub(super) const START_DELAY: Duration = Duration::from_secs(1);

/// The progress of a confirmation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Confirmation {
    /// The node needs a confirmation if it owns slots, or turns out to own some.
    Required {
        since: Instant,
    },
    /// The fence has been proposed.
    Fencing,
    Done,
}

/// Returns whether a majority of the voters have sent a heartbeat since `since`. An earlier proposal
/// would be lost, or would start an election although the record has long named another primary.
pub(super) fn has_heard_majority(gossip: &Gossip, since: Instant) -> bool {
    let voters = gossip.authority().voters().unwrap_or_default();
    let has_heard = |id| {
        let heard_at = gossip.node(id).and_then(|peer| peer.repl_offset_at);
        *id == gossip.my_id() || heard_at >= Some(since)
    };
    voters.iter().filter(|id| has_heard(id)).count() >= gossip.quorum()
}

/// Returns the primaries that have had a fence committed between two versions of the record.
pub(super) fn fenced<'a>(old: &'a Record, new: &'a Record) -> impl Iterator<Item = NodeId> + 'a {
    let entries = new.shards().iter();
    entries.filter_map(|(primary, entry)| {
        (old.shards().get(primary)?.fence != entry.fence).then_some(*primary)
    })
}

/// Finds out whether this process has caught up with the record, which nodes.conf may predate.
#[derive(Clone, Debug, Default)]
pub(super) struct Startup {
    /// The members that have announced no later record than this node had at that time.
    not_ahead: BTreeSet<NodeId>,
}

impl Startup {
    pub(super) fn note_not_ahead(&mut self, member: NodeId) {
        self.not_ahead.insert(member);
    }

    pub(super) fn forget(&mut self, member: &NodeId) {
        self.not_ahead.remove(member);
    }

    /// Asks the voters for a heartbeat, if this node needs one to know that it has caught up. Until
    /// then, it would take its own promotion for that of an earlier process.
    pub(super) fn request_heartbeats(&self, now: Now, gossip: &mut Gossip) {
        if self.is_informed(gossip) {
            return;
        }
        for voter in gossip.authority().voters().unwrap_or_default().to_vec() {
            if voter != gossip.my_id() && !self.not_ahead.contains(&voter) {
                gossip.ping(now, voter);
            }
        }
    }

    /// Returns whether a majority of the voters, including this node, have no later record.
    pub(super) fn is_informed(&self, gossip: &Gossip) -> bool {
        let voters = gossip.authority().voters().unwrap_or_default();
        let counts = |id: &&NodeId| **id == gossip.my_id() || self.not_ahead.contains(*id);
        voters.iter().filter(counts).count() >= gossip.quorum()
    }
}
