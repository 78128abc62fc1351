//! Delays the writes to nodes while further commands are about to arrive.

/// The maximum number of turns by which a write is delayed.
const TURNS_MAX: usize = 3;
/// The number of answered clients from which waiting for their next commands pays.
const ANSWERED_MIN: usize = 8;

/// Collects the commands of several turns, so that a node wakes up once for all of them.
///
/// A client that has just got its reply usually sends another command. Without a delay, the clients
/// split into groups that take turns, and each group wakes every node.
pub(crate) struct Batcher<Link> {
    /// The links whose output is waiting.
    links: Vec<Link>,
    /// The number of writes to clients since the last write to a node.
    answered: usize,
    /// The number of those writes that no input of a client has followed.
    awaited: usize,
    /// The number of turns for which `links` have waited.
    turns: usize,
}

impl<Link> Batcher<Link> {
    pub(crate) const fn new() -> Self {
        Self {
            links: Vec::new(),
            answered: 0,
            awaited: 0,
            turns: 0,
        }
    }

    /// Adds a link that has output.
    pub(crate) fn add_link(&mut self, link: Link) {
        self.links.push(link);
    }

    pub(crate) const fn note_reply(&mut self) {
        self.answered = self.answered.saturating_add(1);
        self.awaited = self.awaited.saturating_add(1);
    }

    pub(crate) const fn note_input(&mut self, clients: usize) {
        self.awaited = self.awaited.saturating_sub(clients);
    }

    /// Removes the links that must be written now, which are all unless `may_wait`.
    pub(crate) fn take_due(&mut self, may_wait: bool) -> impl Iterator<Item = Link> {
        let expects_more = self.answered >= ANSWERED_MIN && self.awaited > 0;
        let waits = may_wait && expects_more && self.turns < TURNS_MAX;
        let count = if waits { 0 } else { self.links.len() };
        if count > 0 {
            (self.answered, self.awaited, self.turns) = (0, 0, 0);
        }
        self.links.drain(..count)
    }

    /// Returns whether a write is waiting, so that another turn must follow even without input.
    pub(crate) fn end_turn(&mut self) -> bool {
        self.turns += usize::from(!self.links.is_empty());
        self.turns > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_waits_only_for_many_answered_clients_and_only_a_few_turns() {
        let mut batcher = Batcher::new();
        let mut delay = |answered, inputs_per_turn, may_wait| {
            (0..answered).for_each(|_| batcher.note_reply());
            batcher.add_link(());
            (0..100).position(|_| {
                batcher.note_input(inputs_per_turn);
                let is_written = batcher.take_due(may_wait).count() == 1;
                assert_ne!(batcher.end_turn(), is_written);
                is_written
            })
        };
        assert_eq!(delay(50, 0, true), Some(TURNS_MAX));
        assert_eq!(delay(1, 0, true), Some(0));
        assert_eq!(delay(50, 25, true), Some(1));
        assert_eq!(delay(50, 0, false), Some(0));
    }
}
