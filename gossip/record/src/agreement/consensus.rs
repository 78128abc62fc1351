//! Leader election and commits. The rule numbers refer to `node/docs/internals/voters.md`.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use shoal_slots::NodeId;

use super::Output;
use super::invariants::check_successor;
use crate::change::Proposal;
use crate::message::Message;
use crate::record::{Record, Stamp, Token};
use crate::state::Replica;
use crate::write::Write;

/// The maximum number of proposals, and of writes, that wait for the next copy. Further ones are
/// dropped, and their senders repeat them.
const MAX_QUEUED: usize = 1024;

/// A node's role in its current term. Every node restarts as a follower.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) enum Role {
    Follower,
    /// The round collects votes.
    Candidate(Round),
    /// The round collects acknowledgments of the uncommitted copy.
    Leader(Round),
}

impl Role {
    pub(super) const fn is_candidate(&self) -> bool {
        matches!(self, Self::Candidate(_))
    }

    const fn round(&mut self) -> Option<&mut Round> {
        match self {
            Self::Follower => None,
            Self::Candidate(round) | Self::Leader(round) => Some(round),
        }
    }

    pub(super) fn check_invariants(&self, me: NodeId, replica: &Replica) {
        let (Self::Candidate(round) | Self::Leader(round)) = self else {
            return;
        };
        assert!(round.replies.contains_key(&me));
        assert!(round.queue.len().max(round.writes.len()) <= MAX_QUEUED);
        // A candidate has voted for itself in a new term, in which no leader can have written a copy.
        assert!(!self.is_candidate() || replica.latest().stamp.term < replica.term);
    }
}

/// A request to all voters, and the proposals that wait for its result.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Round {
    /// The nodes that have granted the request, including this one.
    replies: BTreeMap<NodeId, Token>,
    queue: Vec<Proposal>,
    /// Kept apart from the proposals, so that writes cannot crowd out a promotion.
    writes: Vec<Write>,
}

/// The parts of an [`Agreement`](super::Agreement) that has an active record.
pub(super) struct Consensus<'a> {
    pub(super) me: NodeId,
    pub(super) token: Token,
    pub(super) replica: &'a mut Replica,
    pub(super) role: &'a mut Role,
    pub(super) outputs: &'a mut VecDeque<Output>,
}

impl Consensus<'_> {
    /// Handles a message about this node's record.
    ///
    /// A node replies even if its own copy does not list it as a voter, because that copy may be
    /// outdated. The candidate or leader decides which replies count.
    pub(super) fn handle_message(&mut self, from: NodeId, message: Message) {
        match message {
            Message::Propose(_, proposal) => self.handle_proposal(proposal),
            Message::Write(write) => self.handle_write(write),
            Message::RequestVote {
                term,
                candidate,
                stamp,
                ..
            } => self.handle_vote_request(from, term, candidate, stamp),
            Message::Vote {
                term,
                candidate,
                voter,
                newer,
                ..
            } if term == self.replica.term && candidate == self.token => {
                self.handle_vote(from, voter, newer.as_ref());
            }
            Message::Store(copy) => self.handle_store(from, &copy),
            Message::Stored { stamp, voter, .. } if stamp == self.replica.latest().stamp => {
                if let Role::Leader(round) = self.role {
                    round.replies.insert(from, voter);
                    self.lead();
                }
            }
            Message::Reject { term, .. } if term > self.replica.term => self.enter_term(term),
            _ => {}
        }
    }

    pub(super) fn handle_proposal(&mut self, proposal: Proposal) {
        if self.replica.committed.invalidates(&proposal) {
            return;
        }
        match self.role.round() {
            None => self.campaign(Vec::from([proposal])),
            Some(round) => {
                if round.queue.len() < MAX_QUEUED && !round.queue.contains(&proposal) {
                    round.queue.push(proposal);
                }
                self.lead();
            }
        }
    }

    pub(super) fn handle_write(&mut self, write: Write) {
        if write.is_decided_by(&self.replica.committed) {
            return;
        }
        if self.role.round().is_none() {
            self.campaign(Vec::new());
        }
        if let Some(round) = self.role.round() {
            if round.writes.len() < MAX_QUEUED && !round.writes.contains(&write) {
                round.writes.push(write);
            }
            self.lead();
        }
    }

    /// Gets the uncommitted copy committed. An election without such a copy is given up, because
    /// the proposers repeat their proposals.
    pub(super) fn retry(&mut self) {
        match (&*self.role, self.replica.uncommitted.clone()) {
            (Role::Leader(_), None) => {}
            (Role::Leader(_), Some(copy)) => self.request(&Message::Store(copy)),
            (_, Some(_)) => self.campaign(Vec::new()),
            (_, None) if self.replica.committed.has_only_receipts() => self.campaign(Vec::new()),
            (_, None) => *self.role = Role::Follower,
        }
    }

    fn enter_term(&mut self, term: u64) {
        self.replica.term = term;
        *self.role = Role::Follower;
        self.outputs.push_back(Output::Save);
    }

    fn campaign(&mut self, queue: Vec<Proposal>) {
        let is_voter = self.replica.latest().is_voter(&self.me, self.token);
        let Some(term) = self.replica.term.checked_add(1).filter(|_| is_voter) else {
            return;
        };
        self.enter_term(term);
        let replies = BTreeMap::from([(self.me, self.token)]);
        *self.role = Role::Candidate(Round {
            replies,
            queue,
            writes: Vec::new(),
        });
        self.request_votes();
        self.count_votes();
    }

    fn request_votes(&mut self) {
        let latest = self.replica.latest();
        self.request(&Message::RequestVote {
            id: latest.id,
            term: self.replica.term,
            candidate: self.token,
            stamp: latest.stamp,
        });
    }

    /// Sends `message` to the voters that have not replied in this round.
    fn request(&mut self, message: &Message) {
        let Some(round) = self.role.round() else {
            return;
        };
        let voters = self.replica.latest().voters.keys();
        let missing = voters.filter(|voter| !round.replies.contains_key(voter));
        self.outputs
            .extend(missing.map(|voter| Output::Send(*voter, message.clone())));
    }

    /// Rejects a request if it is from an earlier term, and returns whether it is.
    fn reject_if_stale(&mut self, from: NodeId, their_term: u64) -> bool {
        let (id, term) = (self.replica.committed.id, self.replica.term);
        if their_term < term {
            let message = Message::Reject { id, term };
            self.outputs.push_back(Output::Send(from, message));
        }
        their_term < term
    }

    /// Votes at most once per term (rule V1).
    fn handle_vote_request(&mut self, from: NodeId, term: u64, candidate: Token, stamp: Stamp) {
        if self.reject_if_stale(from, term) || term == self.replica.term {
            return;
        }
        self.enter_term(term);
        let latest = self.replica.latest();
        let vote = Message::Vote {
            id: latest.id,
            term,
            candidate,
            voter: self.token,
            newer: (latest.stamp > stamp).then(|| Arc::clone(latest)),
        };
        self.outputs.push_back(Output::Send(from, vote));
    }

    /// Counts a vote after adopting the voter's copy, if that is newer (rule V1).
    fn handle_vote(&mut self, from: NodeId, voter: Token, newer: Option<&Arc<Record>>) {
        let (id, term) = (self.replica.committed.id, self.replica.term);
        let Role::Candidate(round) = self.role else {
            return;
        };
        if newer.is_some_and(|copy| copy.id != id || copy.stamp.term >= term) {
            return;
        }
        round.replies.insert(from, voter);
        if newer.is_some_and(|copy| self.replica.store(copy)) {
            self.outputs.push_back(Output::Save);
            // The adopted copy may list other voters.
            self.request_votes();
        }
        self.count_votes();
    }

    fn count_votes(&mut self) {
        let latest = self.replica.latest();
        let Role::Candidate(round) = self.role else {
            return;
        };
        if !latest.is_voter(&self.me, self.token) {
            *self.role = Role::Follower;
        } else if latest.is_majority(&round.replies) {
            *self.role = Role::Leader(core::mem::take(round));
            self.lead();
        }
    }

    /// Stores a copy unless this node has seen a later term (rule V3).
    fn handle_store(&mut self, from: NodeId, copy: &Arc<Record>) {
        if self.reject_if_stale(from, copy.stamp.term) {
            return;
        }
        if self.replica.store(copy) {
            self.enter_term(copy.stamp.term);
        }
        let stored = Message::Stored {
            id: copy.id,
            stamp: copy.stamp,
            voter: self.token,
        };
        self.outputs.push_back(Output::Send(from, stored));
    }

    /// Commits and writes copies until the leader must wait for replies or proposals.
    fn lead(&mut self) {
        while let Role::Leader(round) = &*self.role {
            let term = self.replica.term;
            match self.replica.uncommitted.clone() {
                Some(copy) if copy.stamp.term == term => {
                    if !copy.is_majority(&round.replies) {
                        return;
                    }
                    self.commit(copy);
                }
                _ => {
                    if !self.write_copy() {
                        return;
                    }
                }
            }
        }
    }

    fn commit(&mut self, copy: Arc<Record>) {
        self.replica.commit(Arc::clone(&copy));
        self.outputs.extend([
            Output::Save,
            Output::Broadcast(Message::Commit(Arc::clone(&copy))),
            Output::Committed(copy),
        ]);
    }

    /// Applies the queued proposals and writes to a new copy, and sends it to the voters. Returns
    /// `false` if there is nothing to commit.
    fn write_copy(&mut self) -> bool {
        let (term, latest) = (self.replica.term, self.replica.latest());
        let (Some(round), Some(version)) = (self.role.round(), latest.stamp.version.checked_add(1))
        else {
            return false;
        };
        let is_first_of_term = latest.stamp.term < term;
        let has_writes = !round.writes.is_empty() || latest.has_only_receipts();
        if !is_first_of_term && round.queue.is_empty() && !has_writes {
            return false;
        }
        let mut copy = Record::clone(latest);
        copy.stamp = Stamp { term, version };
        copy.leader = Some(self.me);
        // A change of the voters waits until this leader has committed a copy (rule V2).
        let is_ready = |it: &mut Proposal| !(is_first_of_term && it.change.changes_voters());
        let mut is_changed = false;
        for proposal in round.queue.extract_if(.., is_ready) {
            is_changed |= copy.apply(&proposal);
        }
        is_changed |= copy.apply_writes(core::mem::take(&mut round.writes));
        if !is_changed && !is_first_of_term {
            return false;
        }
        round.replies = BTreeMap::from([(self.me, self.token)]);
        check_successor(self.me, latest, &copy);
        let copy = Arc::new(copy);
        self.replica.store(&copy);
        self.outputs.push_back(Output::Save);
        self.request(&Message::Store(copy));
        true
    }
}
