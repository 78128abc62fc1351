//! The messages in flight.

use shoal_record::Message;

use super::SIZE;

/// The number of messages in flight above which new ones are lost.
pub const IN_FLIGHT_MAX: usize = 256;

/// A sender and a recipient.
pub type Pair = (usize, usize);

#[derive(Clone, Default)]
pub struct Network {
    in_flight: Vec<(Pair, Message)>,
    held: [[bool; SIZE]; SIZE],
}

impl Network {
    pub fn send(&mut self, pair: Pair, message: Message) {
        if self.in_flight.len() < IN_FLIGHT_MAX {
            self.in_flight.push((pair, message));
        }
    }

    pub fn hold(&mut self, (from, to): Pair) {
        self.held[from][to] = true;
    }

    pub fn isolate(&mut self, node: usize) {
        for other in 0..SIZE {
            self.hold((node, other));
            self.hold((other, node));
        }
    }

    pub fn release_all(&mut self) {
        self.held = Default::default();
    }

    /// Removes the oldest message that is not held.
    pub fn take_next(&mut self) -> Option<(Pair, Message)> {
        let is_free = |((from, to), _): &(Pair, Message)| !self.held[*from][*to];
        let index = self.in_flight.iter().position(is_free)?;
        Some(self.in_flight.remove(index))
    }

    /// Removes the oldest or the `newest` message between a pair of nodes.
    pub fn take(&mut self, pair: Pair, newest: bool) -> Option<Message> {
        let mut pairs = self.in_flight.iter().map(|(pair, _)| *pair);
        let index = if newest {
            pairs.rposition(|it| it == pair)
        } else {
            pairs.position(|it| it == pair)
        };
        Some(self.in_flight.remove(index?).1)
    }

    pub fn duplicate(&mut self, pair: Pair) {
        let messages = self.in_flight.iter().filter(|(it, _)| *it == pair);
        for (_, message) in messages.cloned().collect::<Vec<_>>() {
            self.send(pair, message);
        }
    }

    pub fn drop_messages(&mut self, pair: Pair) {
        self.in_flight.retain(|(it, _)| *it != pair);
    }

    pub fn drop_all(&mut self) {
        self.in_flight.clear();
    }
}
