//! Withholds outputs until the nodes.conf changes that precede them are durable.
//!
//! Packets and messages to the data plane leave in order. Each records the last fsync save
//! requested before it, and is released when that save is confirmed. Redis gets the same guarantee
//! by blocking its event loop during the save.

use core::time::Duration;
use std::collections::VecDeque;

use shoal_gossip::Transmit;
use shoal_resp::Version;
use shoal_slots::Instant;

use super::event::Generation;
use crate::messages::{Ticket, ToData};

/// A pending `CLUSTER SAVECONFIG` and the save that it waits for.
type SaveClient = (Generation, Ticket, Version);

/// Minimum interval between non-urgent saves. Without it, a mass failure or join would rewrite the
/// whole file for each node.
const PAUSE: Duration = Duration::from_millis(100);
/// The interval grows by one [`PAUSE`] for each group of this many nodes.
const NODES_PER_PAUSE: usize = 100;

/// The save scheduler, and the queues of outputs that wait for a save.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    /// The latest requested save.
    last: Generation,
    /// The latest save requested with fsync, which new outputs must wait for.
    durable: Generation,
    saved: Generation,
    /// The latest save passed to the driver.
    submitted: Generation,
    /// The fsync flag of the save that is requested but not yet passed to the driver.
    request: Option<bool>,
    /// Whether a client's reply depends on the pending save, which makes the save urgent.
    urgent: bool,
    /// The earliest time for the next non-urgent save.
    next: Instant,
    transmits: VecDeque<(Generation, Transmit)>,
    to_data: VecDeque<(Generation, ToData)>,
    /// Clients whose `CLUSTER SAVECONFIG` is the only reason for a save.
    clients: Vec<SaveClient>,
}

impl Barrier {
    /// Requests a save. Requests are merged until [`Self::take_request`] returns them.
    pub(super) fn request_save(&mut self, fsync: bool) -> Generation {
        if self.request.is_none() {
            self.last = Generation(self.last.0 + 1);
        }
        if fsync {
            self.durable = self.last;
        }
        // The cluster now needs this save too, so its failure is fatal.
        let last = self.last;
        self.clients.retain(|(asked, ..)| *asked != last);
        self.request = Some(self.request == Some(true) || fsync);
        self.last
    }

    /// Returns the next save and its fsync flag, once the previous save has completed. Non-urgent
    /// saves are rate-limited, because joining a large cluster makes 1,000 changes per second.
    pub(super) fn take_request(
        &mut self,
        now: Instant,
        nodes: usize,
    ) -> Option<(Generation, bool)> {
        if self.submitted > self.saved {
            return None;
        }
        let due = self.urgent || self.next <= now;
        let fsync = self.request.take_if(|fsync| *fsync || due)?;
        self.submitted = self.last;
        let pauses = u32::try_from(nodes.div_ceil(NODES_PER_PAUSE)).unwrap_or(u32::MAX);
        self.next = now + PAUSE * pauses;
        self.urgent = false;
        Some((self.last, fsync))
    }

    /// Returns when the pending save is due, or `None` if there is none or a save is in progress.
    pub(super) fn next_request(&self) -> Option<Instant> {
        let waits = self.request.is_some() && self.submitted <= self.saved;
        waits.then_some(self.next)
    }

    /// Records that this save and all earlier ones have completed.
    pub(super) fn saved(&mut self, generation: Generation) {
        self.saved = self.saved.max(generation);
        let saved = self.saved;
        self.clients.retain(|(asked, ..)| *asked > saved);
    }

    /// Requests a save for `CLUSTER SAVECONFIG`. A failure is reported to the client, unless the
    /// cluster needs the same save.
    pub(super) fn request_save_for_client(&mut self, ticket: Ticket, version: Version) {
        let waiting = self.request.is_some();
        let earlier = self.take_clients(self.last);
        let shared = waiting && earlier.is_empty();
        let generation = self.request_save(true);
        if !shared {
            let mine = [(generation, ticket, version)];
            let earlier = earlier.into_iter().filter(|_| waiting);
            self.clients.extend(earlier.chain(mine));
        }
    }

    /// Removes and returns the clients that were the only reason for this save.
    pub(super) fn take_clients(&mut self, generation: Generation) -> Vec<SaveClient> {
        let asked = |client: &mut SaveClient| client.0 == generation;
        self.clients.extract_if(.., asked).collect()
    }

    /// Replaces the withheld reply for `ticket`.
    pub(super) fn replace_reply(&mut self, ticket: Ticket, text: &[u8]) {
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

    pub(super) fn send_to_data(&mut self, message: ToData) {
        // An acknowledged change must survive even if the process is killed immediately.
        self.urgent |= self.request.is_some() && matches!(message, ToData::AdminReply { .. });
        self.to_data.push_back((self.durable, message));
    }

    /// Replies `OK` to a command that changed nothing. This does not make a pending save urgent:
    /// its changes came from gossip, which repeats them after a restart.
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
    fn output_waits_for_preceding_fsync_save() {
        let mut barrier = Barrier::default();
        barrier.send_to_data(ToData::BecomePrimary);
        let lazy = barrier.request_save(false);
        barrier.send_to_data(ToData::BecomePrimary);
        assert_eq!(
            polled(&mut barrier),
            2,
            "a save without fsync holds nothing up"
        );
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((lazy, false))
        );

        let durable = barrier.request_save(true);
        barrier.send_to_data(ToData::BecomePrimary);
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
    fn non_urgent_save_waits_for_previous_save_and_interval() {
        let mut barrier = Barrier::default();
        let first = barrier.request_save(false);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, false))
        );
        let second = barrier.request_save(false);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        assert_eq!(barrier.request_save(false), second);
        barrier.saved(first);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        let later = Instant::ORIGIN + PAUSE;
        assert_eq!(barrier.next_request(), Some(later));
        assert_eq!(barrier.take_request(later, 6), Some((second, false)));
        assert_eq!(barrier.next_request(), None);
        let third = barrier.request_save(true);
        assert_eq!(barrier.take_request(later, 6), None);
        barrier.saved(second);
        assert_eq!(barrier.take_request(later, 6), Some((third, true)));
    }

    #[test]
    fn save_interval_grows_with_node_count() {
        for (nodes, pauses) in [(1, 1), (100, 1), (101, 2), (1000, 10)] {
            let mut barrier = Barrier::default();
            let first = barrier.request_save(false);
            assert!(barrier.take_request(Instant::ORIGIN, nodes).is_some());
            barrier.saved(first);
            barrier.request_save(false);
            assert_eq!(
                barrier.next_request(),
                Some(Instant::ORIGIN + PAUSE * pauses)
            );
            barrier.request_save(true);
            let durable = barrier.take_request(Instant::ORIGIN, nodes);
            assert!(durable.is_some(), "a vote does not wait");
        }
    }

    #[test]
    fn save_before_client_reply_skips_interval() {
        let mut barrier = Barrier::default();
        let first = barrier.request_save(false);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, false))
        );
        barrier.saved(first);
        let second = barrier.request_save(false);
        barrier.send_to_data(ToData::AdminReply {
            ticket: Ticket(1),
            reply: b"+OK\r\n".to_vec(),
        });
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((second, false))
        );
    }

    #[test]
    fn saveconfig_owns_save_unless_cluster_also_needs_it() {
        let mut barrier = Barrier::default();
        for ticket in [1, 2] {
            barrier.request_save_for_client(Ticket(ticket), Version::Resp2);
        }
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((Generation(1), true))
        );
        barrier.request_save(true);
        assert_eq!(barrier.take_clients(Generation(1)).len(), 2);
        barrier.request_save_for_client(Ticket(3), Version::Resp2);
        assert_eq!(barrier.take_clients(Generation(2)), []);
        barrier.saved(Generation(1));
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((Generation(2), true))
        );
        barrier.request_save_for_client(Ticket(4), Version::Resp2);
        barrier.request_save(false);
        assert_eq!(barrier.take_clients(Generation(3)), []);
    }

    #[test]
    fn pending_requests_merge_into_one_save() {
        let mut barrier = Barrier::default();
        let first = barrier.request_save(true);
        assert_eq!(barrier.request_save(false), first);
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some((first, true)),
            "the stronger wish counts"
        );
        assert!(barrier.request_save(false) > first);
    }
}
