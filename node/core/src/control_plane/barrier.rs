//! On disk before it is known: whatever follows a change that must survive a crash waits until it is saved.
//!
//! Packets and messages to the data plane leave in the order in which they came. Each remembers the last save with
//! fsync that was asked for before it, and leaves only once that is confirmed. This is what redis-server gets
//! from saving before it goes back to its event loop, without standing still meanwhile.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_gossip::Transmit;
use shoal_resp::Version;
use shoal_slots::Instant;

use super::event::Generation;
use crate::messages::{Ticket, ToData};

/// Who waits for `CLUSTER SAVECONFIG`, and for which save.
type Asker = (Generation, Ticket, Version);

/// How far saves that no client or node waits for are apart. Where many nodes fail or join, each change would write down all of them.
const PAUSE: Duration = Duration::from_millis(100);
/// For so many nodes; the pause grows with a longer file.
const NODES_PER_PAUSE: usize = 100;

/// The queue in front of the world.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    /// The last save that was asked for.
    last: Generation,
    /// The last one of them that others have to wait for.
    durable: Generation,
    saved: Generation,
    /// The last one that the shell was given.
    given: Generation,
    /// Asked for but not yet given to the shell, and whether with fsync.
    request: Option<bool>,
    /// A client is told what the request is about.
    hurry: bool,
    /// When a save that can wait may come next.
    next: Instant,
    transmits: VecDeque<(Generation, Transmit)>,
    to_data: VecDeque<(Generation, ToData)>,
    /// The clients whose `CLUSTER SAVECONFIG` asked for a save that is needed for nothing else.
    askers: Vec<Asker>,
}

impl Barrier {
    /// nodes.conf has to be saved. Changes before the shell takes the request share one save.
    pub(super) fn ask(&mut self, fsync: bool) -> Generation {
        if self.request.is_none() {
            self.last = Generation(self.last.0 + 1);
        }
        if fsync {
            self.durable = self.last;
        }
        // The cluster needs this save: that it fails does not concern those clients alone any more.
        let last = self.last;
        self.askers.retain(|(asked, ..)| *asked != last);
        self.request = Some(self.request == Some(true) || fsync);
        self.last
    }

    /// The save to carry out next, if there is one. It comes when the last one is done, and if it can wait a while
    /// after that: a node that gets to know a large cluster has something new to write a thousand times in a second.
    pub(super) fn take_request(
        &mut self,
        now: Instant,
        nodes: usize,
    ) -> Option<(Generation, bool)> {
        if self.given > self.saved {
            return None;
        }
        let due = self.hurry || self.next <= now;
        let fsync = self.request.take_if(|fsync| *fsync || due)?;
        self.given = self.last;
        let pauses = u32::try_from(nodes.div_ceil(NODES_PER_PAUSE)).unwrap_or(u32::MAX);
        self.next = now + PAUSE * pauses;
        self.hurry = false;
        Some((self.last, fsync))
    }

    /// When [`Self::take_request`] has something that it does not have yet. Not known while a save is outstanding.
    pub(super) fn next_request(&self) -> Option<Instant> {
        let waits = self.request.is_some() && self.given <= self.saved;
        waits.then_some(self.next)
    }

    /// This save and all before it are done.
    pub(super) fn saved(&mut self, generation: Generation) {
        self.saved = self.saved.max(generation);
        let saved = self.saved;
        self.askers.retain(|(asked, ..)| *asked > saved);
    }

    /// `CLUSTER SAVECONFIG`. Its client is told if the save fails, unless the cluster needs the same one.
    pub(super) fn ask_for(&mut self, ticket: Ticket, version: Version) {
        let waiting = self.request.is_some();
        let earlier = self.take_askers(self.last);
        let shared = waiting && earlier.is_empty();
        let generation = self.ask(true);
        if !shared {
            let mine = [(generation, ticket, version)];
            let earlier = earlier.into_iter().filter(|_| waiting);
            self.askers.extend(earlier.chain(mine));
        }
    }

    /// The clients that alone wanted this save, if it is so.
    pub(super) fn take_askers(&mut self, generation: Generation) -> Vec<Asker> {
        let asked = |asker: &mut Asker| asker.0 == generation;
        self.askers.extract_if(.., asked).collect()
    }

    /// The waiting answer to a client becomes another.
    pub(super) fn change_answer(&mut self, ticket: Ticket, text: &[u8]) {
        for (_, message) in &mut self.to_data {
            if let ToData::AdminReply {
                ticket: waiting,
                reply,
            } = message
                && *waiting == ticket
            {
                *reply = text.to_vec();
            }
        }
    }

    pub(super) fn transmit(&mut self, transmit: Transmit) {
        self.transmits.push_back((self.durable, transmit));
    }

    pub(super) fn tell(&mut self, message: ToData) {
        // A client that reads OK relies on it, even if the process is killed at once.
        self.hurry |= self.request.is_some() && matches!(message, ToData::AdminReply { .. });
        self.to_data.push_back((self.durable, message));
    }

    /// Answers OK to a command that changed nothing. A save that can wait goes on waiting: what it is about came by the bus, and
    /// comes again after a restart.
    pub(super) fn confirm(&mut self, ticket: Ticket) {
        let reply = b"+OK\r\n".to_vec();
        let message = ToData::AdminReply { ticket, reply };
        self.to_data.push_back((self.durable, message));
    }

    pub(super) fn poll_transmit(&mut self) -> Option<Transmit> {
        let saved = self.saved;
        self.transmits
            .pop_front_if(|(needs, _)| *needs <= saved)
            .map(|(_, transmit)| transmit)
    }

    pub(super) fn has_news_for_data(&self) -> bool {
        self.to_data
            .front()
            .is_some_and(|(needs, _)| *needs <= self.saved)
    }

    pub(super) fn poll_to_data(&mut self) -> Option<ToData> {
        let saved = self.saved;
        self.to_data
            .pop_front_if(|(needs, _)| *needs <= saved)
            .map(|(_, message)| message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn polled(barrier: &mut Barrier) -> usize {
        std::iter::from_fn(|| barrier.poll_to_data()).count()
    }

    #[test]
    fn nothing_overtakes_a_save_that_it_needs() {
        let mut barrier = Barrier::default();
        barrier.tell(ToData::BecomePrimary);
        let lazy = barrier.ask(false);
        barrier.tell(ToData::BecomePrimary);
        assert_eq!(
            polled(&mut barrier),
            2,
            "a save without fsync holds nothing up"
        );
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((lazy, false))
        );

        let durable = barrier.ask(true);
        barrier.tell(ToData::BecomePrimary);
        assert_eq!(polled(&mut barrier), 0);
        barrier.saved(lazy);
        assert_eq!(polled(&mut barrier), 0, "the older save is not enough");
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((durable, true))
        );
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        barrier.saved(durable);
        assert_eq!(polled(&mut barrier), 1);
    }

    #[test]
    fn a_save_that_nobody_waits_for_waits_for_the_one_before() {
        let mut barrier = Barrier::default();
        let first = barrier.ask(false);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, false))
        );
        let second = barrier.ask(false);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        assert_eq!(barrier.ask(false), second);
        barrier.saved(first);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        let later = Instant::ORIGIN + PAUSE;
        assert_eq!(barrier.next_request(), Some(later));
        assert_eq!(barrier.take_request(later, 6), Some((second, false)));
        assert_eq!(barrier.next_request(), None);
        let third = barrier.ask(true);
        assert_eq!(barrier.take_request(later, 6), None);
        barrier.saved(second);
        assert_eq!(barrier.take_request(later, 6), Some((third, true)));
    }

    #[test]
    fn the_pause_between_saves_grows_with_the_file() {
        for (nodes, pauses) in [(1, 1), (100, 1), (101, 2), (1000, 10)] {
            let mut barrier = Barrier::default();
            let first = barrier.ask(false);
            assert!(barrier.take_request(Instant::ORIGIN, nodes).is_some());
            barrier.saved(first);
            barrier.ask(false);
            assert_eq!(
                barrier.next_request(),
                Some(Instant::ORIGIN + PAUSE * pauses)
            );
            barrier.ask(true);
            let durable = barrier.take_request(Instant::ORIGIN, nodes);
            assert!(durable.is_some(), "a vote does not wait");
        }
    }

    #[test]
    fn a_save_that_a_client_relies_on_does_not_wait() {
        let mut barrier = Barrier::default();
        let first = barrier.ask(false);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, false))
        );
        barrier.saved(first);
        let second = barrier.ask(false);
        barrier.tell(ToData::AdminReply {
            ticket: Ticket(1),
            reply: b"+OK\r\n".to_vec(),
        });
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((second, false))
        );
    }

    #[test]
    fn a_save_belongs_to_its_askers_as_long_as_nobody_else_needs_it() {
        let mut barrier = Barrier::default();
        for ticket in [1, 2] {
            barrier.ask_for(Ticket(ticket), Version::Resp2);
        }
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((Generation(1), true))
        );
        barrier.ask(true);
        assert_eq!(barrier.take_askers(Generation(1)).len(), 2);
        barrier.ask_for(Ticket(3), Version::Resp2);
        assert_eq!(barrier.take_askers(Generation(2)), []);
        barrier.saved(Generation(1));
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((Generation(2), true))
        );
        barrier.ask_for(Ticket(4), Version::Resp2);
        barrier.ask(false);
        assert_eq!(barrier.take_askers(Generation(3)), []);
    }

    #[test]
    fn changes_before_the_shell_looks_share_a_save() {
        let mut barrier = Barrier::default();
        let first = barrier.ask(true);
        assert_eq!(barrier.ask(false), first);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, true)),
            "the stronger wish counts"
        );
        assert!(barrier.ask(false) > first);
    }
}
