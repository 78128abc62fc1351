//! The state that all parts of the protocol share.

use std::collections::VecDeque;

use shoal_slots::NodeId;

use super::facts::Facts;
use super::message::{Answer, Response};
use super::output::Output;

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Context {
    pub(super) me: NodeId,
    pub(super) facts: Facts,
    pub(super) outputs: VecDeque<Output>,
}

impl Context {
    pub(super) fn push(&mut self, output: Output) {
        self.outputs.push_back(output);
    }

    pub(super) fn respond(&mut self, asker: u64, answer: Answer) {
        self.push(Output::Respond(asker, Response(answer)));
    }
}
