//! One question to several nodes.

use std::collections::BTreeMap;

use shoal_slots::NodeId;

use super::context::Context;
use super::message::{Answer, Question, Request};
use super::output::{Output, Topic};

/// The requests of one [`Topic`]. A node gets no request while an earlier one is pending, which
/// bounds the memory for a silent node and matches each response to its question.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Poll {
    pub(super) topic: Topic,
    question: Option<Question>,
    answers: BTreeMap<NodeId, Answer>,
    /// The nodes with a pending request, and whether that request has the current question.
    pending: BTreeMap<NodeId, bool>,
}

impl Poll {
    pub(super) const fn new(topic: Topic) -> Self {
        Self {
            topic,
            question: None,
            answers: BTreeMap::new(),
            pending: BTreeMap::new(),
        }
    }

    /// Replaces the question, and discards all answers, including those that have yet to arrive.
    pub(super) fn start(&mut self, question: Question) {
        self.stop();
        self.question = Some(question);
    }

    pub(super) fn stop(&mut self) {
        self.question = None;
        self.answers.clear();
        self.pending.values_mut().for_each(|it| *it = false);
    }

    pub(super) const fn question(&self) -> Option<&Question> {
        self.question.as_ref()
    }

    /// Sends the question to those `nodes` that have no answer and no pending request.
    pub(super) fn ask<'a>(
        &mut self,
        nodes: impl IntoIterator<Item = &'a NodeId>,
        cx: &mut Context,
    ) {
        let Some(question) = &self.question else {
            return;
        };
        for node in nodes {
            if self.is_unasked(node) {
                self.pending.insert(*node, true);
                let cluster = cx.facts.cluster.clone().unwrap_or_default();
                let question = question.clone();
                cx.push(Output::Send(
                    *node,
                    self.topic,
                    Request { cluster, question },
                ));
            }
        }
    }

    pub(super) fn is_unasked(&self, node: &NodeId) -> bool {
        !self.answers.contains_key(node) && !self.pending.contains_key(node)
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.pending.values().any(|is_current| *is_current)
    }

    pub(super) fn handle_answer(&mut self, from: NodeId, answer: Answer) {
        if self.pending.remove(&from) == Some(true) {
            let is_valid = self.question.as_ref().is_some_and(|it| it.admits(&answer));
            (self.answers).insert(from, if is_valid { answer } else { Answer::Declined });
        }
    }

    pub(super) fn answer(&self, node: &NodeId) -> Option<&Answer> {
        self.answers.get(node)
    }

    pub(super) fn answers(&self) -> impl Iterator<Item = &Answer> {
        self.answers.values()
    }

    pub(super) fn is_done(&self, node: &NodeId) -> bool {
        self.answer(node) == Some(&Answer::Done)
    }

    pub(super) fn needs_retry(&self) -> bool {
        self.answers().any(Answer::is_negative)
    }

    /// Lets [`Self::ask`] repeat the question to the nodes that have declined.
    pub(super) fn retry(&mut self) {
        self.answers.retain(|_, answer| !answer.is_negative());
    }

    pub(super) fn check_invariants(&self) {
        assert!(self.question.is_some() || self.answers.is_empty() && !self.is_waiting());
        assert!(!self.pending.keys().any(|it| self.answers.contains_key(it)));
    }
}
