//! The local settings of a node without a document, as its contribution to a survey.

use std::collections::VecDeque;

use bytes::Bytes;

use super::context::Context;
use super::edition::{Edition, Revision};
use super::keeper::WAITERS_MAX;
use super::message::Answer;
use super::output::Output;

/// The number of replaced exports that are remembered.
const EARLIER_MAX: usize = 8;

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Offer {
    /// The last export, with version 0.
    pub(super) exported: Option<Edition>,
    /// The exports before it. A proposal of one can still apply after a later survey.
    earlier: VecDeque<Revision>,
    /// The askers that wait for the running export.
    askers: Vec<u64>,
}

impl Offer {
    /// Returns the export that has become the first document, as far as `edition` shows.
    pub(super) fn base<'a>(&'a self, edition: &'a Edition) -> Option<&'a Bytes> {
        let is_offered = |it: &Revision| it.digest == edition.revision().digest;
        match self.earlier.iter().any(is_offered) {
            true => Some(edition.content()),
            false => self.exported.as_ref().map(Edition::content),
        }
    }

    pub(super) fn forget(&mut self) {
        self.exported = None;
        self.earlier.clear();
    }

    pub(super) fn handle_survey(&mut self, asker: u64, cx: &mut Context) {
        match self.askers.len() {
            0 => cx.push(Output::Export),
            WAITERS_MAX.. => return cx.respond(asker, Answer::Declined),
            _ => {}
        }
        self.askers.push(asker);
    }

    pub(super) fn handle_exported(&mut self, document: Option<Bytes>, cx: &mut Context) {
        let answer = match document.map(|it| Edition::new(0, it)) {
            Some(Some(edition)) => {
                let revision = edition.revision();
                let old = self.exported.replace(edition).map(|it| it.revision());
                if let Some(old) = old.filter(|it| *it != revision) {
                    self.earlier.push_front(old);
                    self.earlier.truncate(EARLIER_MAX);
                }
                Answer::Offer(revision)
            }
            Some(None) => Answer::NoRoom,
            None => Answer::Declined,
        };
        for asker in core::mem::take(&mut self.askers) {
            cx.respond(asker, answer.clone());
        }
    }
}
