//! Checks, in debug builds, that each step of an agreement keeps the rules of
//! `node/docs/internals/voters.md`. The checks allocate nothing, and no message may make them fail.

use shoal_slots::NodeId;

use super::{Agreement, Output};
use crate::change::Key;
use crate::message::Message;
use crate::record::{Record, RecordId, Stamp};
use crate::state::Replica;

/// The state of an agreement before an input.
#[derive(Clone, Copy)]
pub(super) struct Checkpoint {
    progress: Progress,
    output_count: usize,
}

/// The parts of the durable state that votes and acknowledgments rely on.
#[derive(Clone, Copy, Eq, PartialEq)]
struct Progress {
    id: RecordId,
    term: u64,
    committed: Stamp,
    latest: Stamp,
}

impl Progress {
    fn of(replica: &Replica) -> Self {
        Self {
            id: replica.committed.id,
            term: replica.term,
            committed: replica.committed.stamp,
            latest: replica.latest().stamp,
        }
    }
}

impl Agreement {
    /// Returns the argument for [`Self::check_step`], or `None` in release builds or without a
    /// record.
    pub(super) fn checkpoint(&self) -> Option<Checkpoint> {
        if !cfg!(debug_assertions) {
            return None;
        }
        Some(Checkpoint {
            progress: Progress::of(self.state.replica.as_ref()?),
            output_count: self.outputs.len(),
        })
    }

    /// Panics if the changes and the outputs since `checkpoint` break a promise of this node.
    #[inline]
    pub(super) fn check_step(&self, checkpoint: Option<Checkpoint>) {
        let (Some(checkpoint), Some(replica)) = (checkpoint, &self.state.replica) else {
            return;
        };
        let before = checkpoint.progress;
        let after = Progress::of(replica);
        // A return to an earlier record would restore its slot owners.
        assert!(after.id >= before.id);
        if after.id == before.id {
            // A lower term would allow a second vote in a term.
            assert!(after.term >= before.term);
            // A leader may have counted either copy toward a commit.
            assert!(after.committed >= before.committed && after.latest >= before.latest);
        }
        let mut is_saved = after == before;
        for output in self.outputs.range(checkpoint.output_count..) {
            is_saved |= matches!(output, Output::Save);
            // A crash must not undo a state that another node or the driver has acted on.
            assert!(is_saved || !needs_saved_state(output));
            match output {
                // Rule V1: two votes in one term could elect two leaders.
                Output::Send(_, Message::Vote { term, .. }) => assert!(*term > before.term),
                // Rule V3: an acknowledged copy must reach the candidate of every later vote.
                Output::Send(_, Message::Stored { stamp, .. }) => {
                    assert!(stamp.term >= before.term && *stamp <= after.latest);
                }
                _ => {}
            }
        }
    }
}

/// In debug builds, panics unless `leader` may write `copy` as the successor of `latest`.
#[inline]
pub(super) fn check_successor(leader: NodeId, latest: &Record, copy: &Record) {
    if !cfg!(debug_assertions) {
        return;
    }
    // No node could decode an invalid copy, such as one in which a slot has two owners. A leader
    // that a forged commit has removed from the voters can remove the last one.
    assert!(
        copy.validate().is_ok()
            || latest.validate().is_err()
            || !latest.voters.contains_key(&leader)
    );
    // The members of a disabled record assign slots and epochs on their own.
    assert!(latest.is_active() || !copy.is_active());
    // Rules V2 and V4: the majorities of any two successive sets of voters must overlap.
    let voter_changes = count_added_voters(latest, copy) + count_added_voters(copy, latest);
    assert!(voter_changes <= usize::from(copy.stamp.term == latest.stamp.term));
    for (primary, old) in &latest.shards {
        // A changed or removed entry needs a new version, or a delayed proposal could still apply.
        let has_new_version = copy.version_of(Key::Shard(*primary)) >= copy.stamp.version;
        assert!(has_new_version || copy.shards.get(primary) == Some(old));
    }
    for (primary, new) in &copy.shards {
        // The new owner of a slot must outrank the claims of all earlier owners.
        let old = latest.shards.get(primary);
        assert!(new.epoch > latest.epoch || old.is_some_and(|old| new.slots.is_subset(&old.slots)));
    }
}

/// Returns whether the receiver of `output` relies on the sender's current state.
const fn needs_saved_state(output: &Output) -> bool {
    matches!(
        output,
        Output::Committed(_)
            | Output::Broadcast(_)
            | Output::Send(
                _,
                Message::RequestVote { .. }
                    | Message::Vote { .. }
                    | Message::Store(_)
                    | Message::Stored { .. }
            )
    )
}

fn count_added_voters(old: &Record, new: &Record) -> usize {
    let voters = new.voters.keys();
    voters.filter(|id| !old.voters.contains_key(id)).count()
}
