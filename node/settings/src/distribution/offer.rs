//! The local settings of a node without a document, as its contribution to a survey.

use bytes::Bytes;

use super::context::Context;
use super::edition::Edition;
use super::keeper::WAITERS_MAX;
use super::message::Answer;
use super::output::Output;

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Offer {
    /// The last export, with version 0.
    pub(super) exported: Option<Edition>,
    /// The askers that wait for the running export.
    askers: Vec<u64>,
}

impl Offer {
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
            Some(Some(edition)) => Answer::Offer(self.exported.insert(edition).revision()),
            Some(None) => Answer::NoRoom,
            None => Answer::Declined,
        };
        for asker in core::mem::take(&mut self.askers) {
            cx.respond(asker, answer.clone());
        }
    }
}
