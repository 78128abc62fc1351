//! The first document of a record: the newest one that a member has, or else the local settings on
//! which the members agree.

use std::collections::BTreeSet;

use shoal_slots::NodeId;

use super::context::Context;
use super::edition::{Edition, Revision};
use super::error::Obstacle;
use super::facts::Electorate;
use super::message::{Answer, Question};
use super::output::Topic;
use super::proposer::Proposer;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Publisher {
    pub(super) proposer: Proposer,
    step: Step,
    /// The reason why the last survey has failed.
    pub(super) obstacle: Option<Obstacle>,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Step {
    Idle,
    Surveying,
    /// Fetches the chosen offer from this node.
    Fetching(NodeId),
    Proposing,
    /// Waits for a retry, which surveys all nodes again.
    Paused,
}

impl Publisher {
    pub(super) const fn new() -> Self {
        Self {
            proposer: Proposer::new(Topic::Publish),
            step: Step::Idle,
            obstacle: None,
        }
    }

    pub(super) fn needs_retry(&self) -> bool {
        self.step == Step::Paused || self.step == Step::Proposing && self.proposer.needs_retry()
    }

    pub(super) fn retry(&mut self) {
        match self.step {
            Step::Paused => self.step = Step::Idle,
            Step::Proposing => self.proposer.retry(),
            Step::Idle | Step::Surveying | Step::Fetching(_) => {}
        }
    }

    /// Works toward a first document while this node is the lowest online voter.
    pub(super) fn advance(&mut self, cx: &mut Context) {
        let record = cx.facts.record_with_majority().filter(|it| {
            let is_ready = it.electorate != Electorate::Undecided && cx.facts.cluster.is_some();
            is_ready && it.committed.is_none() && it.online_voters.first() == Some(&cx.me)
        });
        let Some(record) = record else {
            self.proposer.stop();
            (self.step, self.obstacle) = (Step::Idle, None);
            return;
        };
        let base = record.register;
        let electorate = match record.electorate {
            Electorate::Voters => record.online_voters.clone(),
            _ => cx.facts.members.clone(),
        };
        if self.step == Step::Idle {
            self.proposer.poll.start(Question::Survey);
            self.step = Step::Surveying;
        }
        if self.step == Step::Surveying {
            self.survey(&electorate, cx);
        }
        if let Step::Fetching(source) = self.step {
            self.proposer.poll.ask([&source], cx);
            match self.proposer.poll.answer(&source).map(successor) {
                Some(Some(edition)) => {
                    self.proposer.start(base, edition);
                    self.step = Step::Proposing;
                }
                Some(None) => self.pause(),
                None => {}
            }
        }
        if self.step == Step::Proposing && self.proposer.advance(cx).is_some() {
            self.pause();
        }
    }

    fn survey(&mut self, electorate: &BTreeSet<NodeId>, cx: &mut Context) {
        let reachable = electorate & &cx.facts.reachable;
        let poll = &mut self.proposer.poll;
        poll.ask(&reachable, cx);
        if reachable.iter().any(|it| poll.answer(it).is_none()) {
            return;
        }
        let choice = self.choose(electorate, &cx.facts.arbiters, cx.me);
        self.obstacle = choice.clone().err();
        match choice {
            Ok((offer, source)) => {
                self.proposer.poll.start(Question::Fetch(offer));
                self.step = Step::Fetching(source);
            }
            Err(_) => self.pause(),
        }
    }

    /// Returns the offer to publish, and a node that has made it.
    fn choose(
        &self,
        electorate: &BTreeSet<NodeId>,
        arbiters: &BTreeSet<NodeId>,
        me: NodeId,
    ) -> Result<(Revision, NodeId), Obstacle> {
        let answer = |node: &NodeId| self.proposer.poll.answer(node);
        let offer = |node: &NodeId| match answer(node) {
            Some(Answer::Offer(revision)) => Some(*revision),
            _ => None,
        };
        let require_none = |is_listed: &dyn Fn(&NodeId) -> bool| {
            let nodes = Vec::from_iter(electorate.iter().copied().filter(is_listed));
            if nodes.is_empty() { Ok(()) } else { Err(nodes) }
        };
        require_none(&|it| answer(it) == Some(&Answer::Unmanaged)).map_err(Obstacle::Unmanaged)?;
        require_none(&|it| answer(it) == Some(&Answer::NoRoom)).map_err(Obstacle::TooLarge)?;
        require_none(&|it| offer(it).is_none()).map_err(Obstacle::Silent)?;
        // The local settings of an arbiter count only if all nodes are arbiters.
        let counts = |it: &NodeId| {
            !arbiters.contains(it)
                || electorate.is_subset(arbiters)
                || offer(it).is_some_and(|it| it.version > 0)
        };
        let offers = electorate.iter().filter(|it| counts(it));
        let offers = offers.filter_map(|it| Some((offer(it)?, *it)));
        let newest = offers.max_by_key(|(offer, node)| (*offer, *node == me));
        let (newest, source) = newest.ok_or_else(|| Obstacle::Silent(vec![me]))?;
        if newest.version == 0 {
            let model = if counts(&me) { me } else { source };
            let differ = require_none(&|it| counts(it) && offer(it) != offer(&model));
            differ.map_err(|nodes| Obstacle::Disagreement(model, nodes))?;
        }
        Ok((newest, source))
    }

    fn pause(&mut self) {
        self.proposer.stop();
        self.step = Step::Paused;
    }

    pub(super) fn check_invariants(&self) {
        self.proposer.check_invariants(self.step == Step::Proposing);
    }
}

/// Returns a fetched offer with the next version.
fn successor(answer: &Answer) -> Option<Edition> {
    let Answer::Edition(offer) = answer else {
        return None;
    };
    let version = offer.revision().version.checked_add(1)?;
    Edition::new(version, offer.content().clone())
}
