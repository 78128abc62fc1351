//! A voter grants a vote exactly if no documented reason forbids it, reports the first such reason,
//! and sends a vote exactly when it is on disk or is requested again.

use shoal_replication::{
    Candidate, Timing, VoteError, VoteRequest, Voter, VoterAction, VoterContext,
};
use shoal_slots::{Epoch, Instant, NodeId, Slot};

use super::basics::{around, at, drain, later, node};
use super::draw::Draw;
use super::timing::{REPLACED, timing};

#[derive(Clone, Copy)]
struct Vote {
    candidate: NodeId,
    primary: NodeId,
    epoch: Epoch,
    /// The time from which the shard's other replicas are refused.
    since: Instant,
}

#[derive(Default)]
struct Model {
    last_epoch: Epoch,
    granted: Vec<Vote>,
    unsaved: Vec<Vote>,
    last_sent: Option<VoterAction>,
    actions: Vec<VoterAction>,
}

pub fn check(draw: &mut Draw) {
    let (timing, mut now, mut model) = (timing(draw), Instant::ORIGIN, Model::default());
    let mut epoch = Epoch(draw.number(1 << 40));
    model.last_epoch = Epoch(around(draw, epoch.0));
    let mut voter = Voter::new(REPLACED, model.last_epoch);
    voter.set_timing(timing);
    for _ in 0..40 {
        match draw.below(20) {
            0..=2 => {
                let since = model.granted.last().map(|it| it.since);
                let ends = [1, 2, 2].map(|it| Some(since? + timing.node_timeout * it));
                now = later(draw, now, &ends);
            }
            3..=6 => {
                let saved = Epoch(around(draw, model.last_epoch.0));
                voter.persisted(saved);
                for vote in model.unsaved.extract_if(.., |it| it.epoch <= saved) {
                    let (to, epoch) = (vote.candidate, vote.epoch);
                    model.last_sent = Some(VoterAction::SendVote { to, epoch });
                    model.actions.extend(model.last_sent);
                }
            }
            7 if draw.flag() => {
                voter.persist_failed();
                model.unsaved.clear();
            }
            7 => {
                voter.reset();
                model = Model::default();
            }
            _ => {
                epoch.0 += u64::from(draw.flag());
                let (request, context) = request(draw, epoch);
                let expected = model.answer(now, &timing, &request, &context);
                assert_eq!(voter.handle_request(at(now), &request, &context), expected);
            }
        }
        assert_eq!(
            drain(|| voter.poll_action()),
            std::mem::take(&mut model.actions)
        );
        assert_eq!(voter.last_vote_epoch(), model.last_epoch);
    }
}

fn request(draw: &mut Draw, current_epoch: Epoch) -> (VoteRequest, VoterContext) {
    let from = draw.below(3);
    let request = VoteRequest {
        from: node(from),
        current_epoch: Epoch(current_epoch.0.saturating_sub(draw.one_in(8).into())),
        config_epoch: Epoch(current_epoch.0.saturating_sub(draw.pick(&[0, 1, 2, 99]))),
        force: draw.one_in(4),
    };
    let candidate = Candidate {
        is_replica: !draw.one_in(15),
        primary: (!draw.one_in(15)).then(|| node(10 + from / 2)),
        primary_failed: !draw.one_in(6),
    };
    let context = VoterContext {
        voting_primary: !draw.one_in(12),
        current_epoch,
        candidate: (!draw.one_in(15)).then_some(candidate),
        newer_owner: (draw.one_in(10))
            .then(|| (Slot::new(7).unwrap(), node(9), Epoch(draw.word()))),
    };
    (request, context)
}

impl Model {
    fn answer(
        &mut self,
        now: Instant,
        timing: &Timing,
        request: &VoteRequest,
        context: &VoterContext,
    ) -> Result<(), VoteError> {
        let require = |holds: bool, error| holds.then_some(()).ok_or(error);
        let (to, epoch) = (request.from, request.current_epoch);
        require(context.voting_primary, VoteError::NotVoting)?;
        let stale = VoteError::StaleEpoch {
            request: epoch,
            current: context.current_epoch,
        };
        require(epoch == context.current_epoch, stale)?;
        if self.last_sent == Some(VoterAction::SendVote { to, epoch }) {
            self.actions.extend(self.last_sent);
            return Ok(());
        }
        require(
            epoch > self.last_epoch,
            VoteError::AlreadyVoted(self.last_epoch),
        )?;
        let candidate = context.candidate.ok_or(VoteError::UnknownCandidate)?;
        require(candidate.is_replica, VoteError::NotAReplica)?;
        let primary = candidate.primary.ok_or(VoteError::UnknownPrimary)?;
        require(
            request.force || candidate.primary_failed,
            VoteError::PrimaryAlive,
        )?;

        let recent = self.granted.iter().rfind(|it| it.primary == primary);
        let recent = recent.filter(|it| now < it.since + timing.node_timeout * 2);
        let recent = recent.filter(|it| it.epoch >= request.config_epoch);
        if let Some(vote) = recent {
            let may_retry = vote.candidate == to && !timing.contest_pause.is_zero();
            require(
                may_retry,
                VoteError::VotedRecently {
                    ago: now - vote.since,
                },
            )?;
        }
        if let Some((slot, owner, epoch)) = context.newer_owner {
            return Err(VoteError::NewerOwner { slot, owner, epoch });
        }
        let since = recent.map_or(now, |it| it.since);
        let vote = Vote {
            candidate: to,
            primary,
            epoch,
            since,
        };
        self.granted.push(vote);
        self.unsaved.push(vote);
        self.last_epoch = epoch;
        self.actions.push(VoterAction::Persist { epoch });
        Ok(())
    }
}
