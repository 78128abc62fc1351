//! Fuzzes elections without the cluster bus: three voters, and two shards with two candidates each.
//!
//! The input controls time, the delivery of requests and votes, disk writes, restarts, and each
//! node's view of the cluster. These properties must hold:
//!
//! - A vote is on disk before it is sent, and a voter has one candidate per epoch across restarts.
//! - No vote is granted for an old epoch or an outdated slot claim, or against a live primary
//!   without `FORCEACK`.
//! - An epoch has at most one winner, which has a majority of that epoch's votes.
//! - A candidate requests votes only if it has data and its primary has failed, unless the failover
//!   is manual. The second-best replica of a shard gives the best one a head start.
#![no_main]

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use libfuzzer_sys::arbitrary::{self, Arbitrary, Unstructured};
use libfuzzer_sys::fuzz_target;
use shoal_replication::{
    Candidate, Election, ElectionAction, ElectionContext, PrimaryLink, Sibling, Timing,
    VoteRequest, Voter, VoterAction, VoterContext,
};
use shoal_slots::{Epoch, Instant, NodeId, Now, ReplOffset, Slot};

const VOTERS: usize = 3;
const QUORUM: usize = 2;
/// Candidates 0 and 1 replicate one primary, and candidates 2 and 3 another.
const CANDIDATES: usize = 4;
const NODE_TIMEOUT: Duration = Duration::from_secs(1);
const STEPS_MAX: usize = 500;

#[derive(Arbitrary, Debug)]
struct Setup {
    redis_timing: bool,
    /// The replication offsets of the candidates, modulo 2, so that ties are common.
    offsets: [u8; CANDIDATES],
}

/// A `u8` selects a candidate, a voter or a message, modulo their number.
#[derive(Arbitrary, Debug)]
enum Step {
    /// Advances the time by this multiple of 10 ms.
    Wait(u8),
    /// Delivers a message. A `duplicate` stays in flight.
    Deliver {
        message: u8,
        duplicate: bool,
    },
    /// Delivers all messages, and completes all disk writes that they cause.
    DeliverAll,
    Drop(u8),
    FinishWrite {
        voter: u8,
        success: bool,
    },
    RestartVoter(u8),
    RestartCandidate(u8),
    SetCandidateView {
        candidate: u8,
        view: CandidateView,
    },
    SetVoterView {
        voter: u8,
        view: VoterView,
    },
    /// Raises a candidate's currentEpoch to that of a voter, as a heartbeat does.
    Heartbeat {
        voter: u8,
        candidate: u8,
    },
}

#[derive(Arbitrary, Clone, Copy, Debug, Default)]
struct CandidateView {
    primary_alive: bool,
    manual: bool,
    never_synced: bool,
}

#[derive(Arbitrary, Clone, Copy, Debug, Default)]
struct VoterView {
    primaries_alive: bool,
    has_newer_owner: bool,
}

#[derive(Clone, Copy)]
enum Message {
    Request {
        voter: usize,
        request: VoteRequest,
    },
    Vote {
        voter: usize,
        candidate: usize,
        epoch: Epoch,
    },
}

struct CandidateNode {
    election: Election,
    view: CandidateView,
    /// The currentEpoch, which survives restarts.
    epoch: Epoch,
    scheduled_at: Instant,
}

struct VoterNode {
    voter: Voter,
    view: VoterView,
    epoch: Epoch,
    /// The lastVoteEpoch on disk, and the value that is being written.
    saved: Epoch,
    writing: Option<Epoch>,
}

struct World {
    timing: Timing,
    offsets: [ReplOffset; CANDIDATES],
    candidates: [CandidateNode; CANDIDATES],
    voters: [VoterNode; VOTERS],
    in_flight: VecDeque<Message>,
    /// The candidate that each voter voted for in each epoch.
    votes: BTreeMap<(usize, Epoch), usize>,
    winners: BTreeMap<Epoch, usize>,
    now: Now,
}

/// Returns the ID of a candidate, or of another node for larger numbers.
fn id(node: usize) -> NodeId {
    NodeId::parse(&[b'0' + node as u8; 40]).unwrap()
}

fn candidate_of(node: NodeId) -> usize {
    usize::from(node.as_bytes()[0] - b'0')
}

fn voter_id(voter: usize) -> NodeId {
    id(CANDIDATES + voter)
}

fn primary_of(candidate: usize) -> NodeId {
    id(CANDIDATES + VOTERS + candidate / 2)
}

impl World {
    fn new(setup: &Setup) -> Self {
        let timing = if setup.redis_timing {
            Timing::redis(NODE_TIMEOUT)
        } else {
            Timing::shoal(NODE_TIMEOUT)
        };
        Self {
            timing,
            offsets: setup.offsets.map(|it| ReplOffset(u64::from(it % 2) + 1)),
            candidates: std::array::from_fn(|seed| CandidateNode {
                election: Election::new(timing, seed as u64),
                view: CandidateView::default(),
                epoch: Epoch(0),
                scheduled_at: Instant::ORIGIN,
            }),
            voters: std::array::from_fn(|_| VoterNode {
                voter: Voter::new(timing, Epoch(0)),
                view: VoterView::default(),
                epoch: Epoch(0),
                saved: Epoch(0),
                writing: None,
            }),
            in_flight: VecDeque::new(),
            votes: BTreeMap::new(),
            winners: BTreeMap::new(),
            now: Now::default(),
        }
    }

    fn step(&mut self, step: Step) {
        let as_voter = |number: u8| usize::from(number) % VOTERS;
        let as_candidate = |number: u8| usize::from(number) % CANDIDATES;
        let as_message = |number: u8| usize::from(number) % self.in_flight.len().max(1);
        match step {
            Step::Wait(time) => self.now.instant += Duration::from_millis(10) * time.into(),
            Step::Deliver { message, duplicate } => {
                if let Some(message) = self.in_flight.remove(as_message(message)) {
                    self.in_flight.extend(duplicate.then_some(message));
                    self.deliver(message);
                }
            }
            Step::DeliverAll => {
                while let Some(message) = self.in_flight.pop_front() {
                    self.deliver(message);
                    (0..VOTERS).for_each(|voter| self.finish_write(voter, true));
                }
            }
            Step::Drop(message) => _ = self.in_flight.remove(as_message(message)),
            Step::FinishWrite { voter, success } => self.finish_write(as_voter(voter), success),
            Step::RestartVoter(voter) => {
                let node = &mut self.voters[as_voter(voter)];
                node.voter = Voter::new(self.timing, node.saved);
                (node.epoch, node.writing) = (node.saved, None);
            }
            Step::RestartCandidate(candidate) => {
                let election = Election::new(self.timing, candidate.into());
                self.candidates[as_candidate(candidate)].election = election;
            }
            Step::SetCandidateView { candidate, view } => {
                self.candidates[as_candidate(candidate)].view = view;
            }
            Step::SetVoterView { voter, view } => self.voters[as_voter(voter)].view = view,
            Step::Heartbeat { voter, candidate } => {
                let epoch = &mut self.candidates[as_candidate(candidate)].epoch;
                *epoch = self.voters[as_voter(voter)].epoch.max(*epoch);
            }
        }
        for candidate in 0..CANDIDATES {
            let context = self.context(candidate);
            let election = &mut self.candidates[candidate].election;
            election.handle_timeout(self.now, &context);
            self.drain_candidate(candidate);
        }
    }

    fn context(&self, candidate: usize) -> ElectionContext {
        let CandidateNode { view, epoch, .. } = self.candidates[candidate];
        let (now, sibling) = (self.now.instant, candidate ^ 1);
        ElectionContext {
            myself: id(candidate),
            primary: Some(primary_of(candidate)),
            failed_since: (!view.primary_alive).then_some(Instant::ORIGIN),
            primary_failed: !view.primary_alive,
            primary_has_slots: true,
            no_failover: false,
            manual: view.manual,
            current_epoch: epoch,
            quorum: QUORUM,
            offset: self.offsets[candidate],
            link: if view.never_synced {
                PrimaryLink::Never
            } else {
                PrimaryLink::Down { since: now }
            },
            siblings: vec![Sibling {
                id: id(sibling),
                offset: self.offsets[sibling],
                heard: Some(now),
                failed: false,
                no_failover: false,
            }],
            failed_primaries: vec![primary_of(0), primary_of(2)],
        }
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Request { voter, request } => self.deliver_request(voter, &request),
            Message::Vote {
                voter,
                candidate,
                epoch,
            } => {
                let context = self.context(candidate);
                let election = &mut self.candidates[candidate].election;
                election.vote_received(self.now, voter_id(voter), true, epoch, &context);
                self.drain_candidate(candidate);
            }
        }
    }

    fn deliver_request(&mut self, voter: usize, request: &VoteRequest) {
        let node = &mut self.voters[voter];
        let primary = primary_of(candidate_of(request.from));
        node.epoch = node.epoch.max(request.current_epoch);
        let newer_owner = (Slot::new(0).unwrap(), primary, node.epoch);
        let context = VoterContext {
            voting_primary: true,
            current_epoch: node.epoch,
            candidate: Some(Candidate {
                is_replica: true,
                primary: Some(primary),
                primary_failed: !node.view.primaries_alive,
            }),
            newer_owner: node.view.has_newer_owner.then_some(newer_owner),
        };
        let before = node.voter.last_vote_epoch();
        let result = node.voter.handle_request(self.now, request, &context);
        if node.voter.last_vote_epoch() != before {
            assert_eq!(result, Ok(()), "a denied request changes lastVoteEpoch");
            assert_eq!(request.current_epoch, node.epoch, "vote for an old epoch");
            assert!(!node.view.has_newer_owner, "vote for an outdated claim");
            assert!(
                request.force || !node.view.primaries_alive,
                "vote against a live primary"
            );
        }
        self.drain_voter(voter);
    }

    fn finish_write(&mut self, voter: usize, success: bool) {
        let node = &mut self.voters[voter];
        match node.writing.take() {
            Some(epoch) if success => {
                node.saved = epoch;
                node.voter.persisted(epoch);
            }
            Some(_) => node.voter.persist_failed(),
            None => {}
        }
        self.drain_voter(voter);
    }

    fn drain_voter(&mut self, voter: usize) {
        let node = &mut self.voters[voter];
        while let Some(action) = node.voter.poll_action() {
            match action {
                VoterAction::Persist { epoch } => node.writing = Some(epoch),
                VoterAction::SendVote { to, epoch } => {
                    let candidate = candidate_of(to);
                    assert!(
                        epoch <= node.saved,
                        "the vote in epoch {epoch} is not on disk"
                    );
                    let first = *self.votes.entry((voter, epoch)).or_insert(candidate);
                    assert_eq!(
                        first, candidate,
                        "voter {voter} votes twice in epoch {epoch}"
                    );
                    self.in_flight.push_back(Message::Vote {
                        voter,
                        candidate,
                        epoch,
                    });
                }
            }
        }
    }

    fn drain_candidate(&mut self, candidate: usize) {
        while let Some(action) = self.candidates[candidate].election.poll_action() {
            let node = &mut self.candidates[candidate];
            match action {
                ElectionAction::AnnounceOffset => node.scheduled_at = self.now.instant,
                ElectionAction::RequestVotes { epoch, force } => {
                    assert!(epoch > node.epoch, "an election reuses epoch {epoch}");
                    node.epoch = epoch;
                    self.request_votes(candidate, epoch, force);
                }
                ElectionAction::RepeatRequest { epoch, force } => {
                    assert_eq!(epoch, node.epoch, "a request is repeated in an old epoch");
                    self.request_votes(candidate, epoch, force);
                }
                ElectionAction::Won { epoch } => {
                    let voted =
                        |voter: &usize| self.votes.get(&(*voter, epoch)) == Some(&candidate);
                    let votes = (0..VOTERS).filter(voted).count();
                    assert!(
                        votes >= QUORUM,
                        "candidate {candidate} wins with {votes} votes"
                    );
                    let earlier = self.winners.insert(epoch, candidate);
                    assert_eq!(earlier, None, "epoch {epoch} has two winners");
                    node.election.reset();
                }
                _ => {}
            }
        }
    }

    fn request_votes(&mut self, candidate: usize, epoch: Epoch, force: bool) {
        let CandidateNode {
            view, scheduled_at, ..
        } = self.candidates[candidate];
        let sibling = candidate ^ 1;
        assert!(!view.never_synced, "a replica without data requests votes");
        assert_eq!(
            force, view.manual,
            "FORCEACK does not match the kind of failover"
        );
        assert!(force || !view.primary_alive, "the primary has not failed");
        // The greater offset is better. For equal offsets, the smaller ID is better.
        let is_second = (self.offsets[sibling], candidate) > (self.offsets[candidate], sibling);
        assert!(
            force || !is_second || self.now.instant - scheduled_at >= self.timing.rank_step,
            "candidate {candidate} does not wait for its better sibling"
        );
        let election = &mut self.candidates[sibling].election;
        election.competing_request_received(epoch);
        let request = VoteRequest {
            from: id(candidate),
            current_epoch: epoch,
            config_epoch: Epoch(0),
            force,
        };
        let requests = (0..VOTERS).map(|voter| Message::Request { voter, request });
        self.in_flight.extend(requests);
    }
}

fuzz_target!(|data: &[u8]| {
    let mut input = Unstructured::new(data);
    let mut world = World::new(&Setup::arbitrary(&mut input).unwrap());
    for _ in 0..STEPS_MAX {
        let (false, Ok(step)) = (input.is_empty(), Step::arbitrary(&mut input)) else {
            break;
        };
        world.step(step);
    }
});
