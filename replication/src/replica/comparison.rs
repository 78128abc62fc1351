//! The replica's side of the comparison of a shard's copies.

use super::{Phase, Replica};
use crate::comparison::{ComparisonAnswer, ComparisonMessage};

#[doc(hidden)]
impl Replica {
    /// Makes subsequent handshakes ask for the messages of comparisons. Each of those stops the
    /// commands until [`Self::poll_comparison`] has returned it.
    pub const fn announce_comparison(&mut self) {
        self.announce_comparison = true;
    }

    /// Returns the message that follows the applied commands, if there is one.
    pub fn poll_comparison(&mut self) -> Option<ComparisonMessage> {
        let message = self.comparison.take();
        message.filter(|_| matches!(self.phase, Phase::Streaming))
    }

    /// Sends the answer to a check.
    pub fn answer_comparison(&mut self, answer: ComparisonAnswer) {
        if matches!(self.phase, Phase::Streaming) {
            self.out.push_back(answer.encode());
        }
    }
}
