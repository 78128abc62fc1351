//! The save barrier: withholds the control plane's output until earlier changes to nodes.conf are
//! durable. For example, a vote must not be sent before it is on disk.
//!
//! A *save* is one rewrite of nodes.conf, identified by its [`Generation`]. Every save is synced,
//! because it replaces a file that holds the node's ID and votes. A save is *urgent* if output depends
//! on it. Bus packets and messages to the data plane are queued and leave in order. Each is tagged
//! with the latest urgent save, and waits until the driver has confirmed that save. Redis gets the
//! same guarantee by blocking its event loop during the save.

use core::time::Duration;
use std::collections::VecDeque;
use std::sync::Arc;

use shoal_gossip::Transmit;
use shoal_resp::Version;
use shoal_slots::{ClusterView, Instant};

use super::event::Generation;
use crate::messages::{Ticket, ToData, Topology};

/// A client that waits in `CLUSTER SAVECONFIG`. The fields are the save of nodes.conf that it waits
/// for, the ID of its request, and its RESP version.
type SaveClient = (Generation, Ticket, Version);

/// Minimum interval between non-urgent saves of nodes.conf. Without it, the whole file would be
/// rewritten once per node when many nodes fail or join at once.
const SAVE_INTERVAL: Duration = Duration::from_millis(100);
/// The interval between non-urgent saves of nodes.conf grows with the cluster: it is one
/// [`SAVE_INTERVAL`] for every this many nodes, rounded up.
const NODES_PER_INTERVAL: usize = 100;

/// Schedules saves of nodes.conf. Withholds bus packets and messages to the data plane until the
/// saves that they depend on are durable.
#[derive(Debug, Default)]
pub(super) struct Barrier {
    /// The most recently requested save of nodes.conf.
    last: Generation,
    /// The latest urgent save. Packets and messages queued from now on wait until it completes.
    durable: Generation,
    saved: Generation,
    /// The latest save of nodes.conf that was handed to the driver for writing.
    submitted: Generation,
    /// Whether output waits for the save `submitted`.
    is_submitted_urgent: bool,
    /// `Some(is_urgent)` if a save has been requested but not yet handed to the driver.
    request: Option<bool>,
    /// The number of calls to [`Self::request_save`].
    request_count: u64,
    /// The earliest time for the next non-urgent save.
    next: Instant,
    transmits: VecDeque<(Generation, Transmit)>,
    to_data: VecDeque<(Generation, ToData)>,
    /// Whether the last message in `to_data` results from the current call into the control plane.
    may_merge: bool,
    /// Clients whose `CLUSTER SAVECONFIG` is the only reason for a save. If that save fails, they
    /// get an error and the node keeps running.
    clients: Vec<SaveClient>,
    /// Whether the node survives the failure of any non-urgent save. Such a save can then be shared
    /// with `clients`.
    pub(super) is_best_effort: bool,
    /// The last cluster view that the data plane has received.
    released_view: Option<Arc<ClusterView>>,
}

impl Barrier {
    /// Requests a save of nodes.conf. All requests until the next [`Self::take_request`] are merged
    /// into one save.
    pub(super) fn request_save(&mut self, is_urgent: bool) -> Generation {
        self.request_count += 1;
        if self.request.is_none() {
            self.last = Generation(self.last.0 + 1);
        }
        if is_urgent {
            self.durable = self.last;
        }
        // Make a failure of this save stop the node, because the save now includes a change of the
        // cluster state. The node survives only the failure of a save listed in `clients`.
        if is_urgent || !self.is_best_effort {
            let last = self.last;
            self.clients.retain(|(asked, ..)| *asked != last);
        }
        self.request = Some(self.request == Some(true) || is_urgent);
        self.last
    }

    pub(super) const fn request_count(&self) -> u64 {
        self.request_count
    }

    /// Returns the next save of nodes.conf to perform, or `None` while the previous one is running.
    ///
    /// Non-urgent saves are rate-limited, because joining a large cluster makes 1,000 changes per
    /// second.
    pub(super) fn take_request(&mut self, now: Instant, nodes: usize) -> Option<Generation> {
        if self.submitted > self.saved {
            return None;
        }
        let is_due = self.next <= now;
        self.is_submitted_urgent = self.request.take_if(|is_urgent| *is_urgent || is_due)?;
        self.submitted = self.last;
        let intervals = u32::try_from(nodes.div_ceil(NODES_PER_INTERVAL)).unwrap_or(u32::MAX);
        self.next = now + SAVE_INTERVAL * intervals;
        Some(self.last)
    }

    /// Returns the time at which the next non-urgent save of nodes.conf may start. Returns `None`
    /// if no save is requested, or if one is still running.
    pub(super) fn next_request(&self) -> Option<Instant> {
        let waits = self.request.is_some() && self.submitted <= self.saved;
        waits.then_some(self.next)
    }

    /// Records that nodes.conf has been saved, up to and including the save `generation`.
    pub(super) fn saved(&mut self, generation: Generation) {
        self.saved = self.saved.max(generation);
        let saved = self.saved;
        self.clients.retain(|(asked, ..)| *asked > saved);
    }

    /// Returns whether output waits for the save that is running.
    pub(super) const fn is_running_save_urgent(&self) -> bool {
        self.is_submitted_urgent
    }

    /// Returns whether new output has to wait for a save.
    pub(super) fn is_withholding(&self) -> bool {
        self.awaits_save_after(self.saved)
    }

    /// Returns whether new output has to wait for a later save than `generation`.
    pub(super) fn awaits_save_after(&self, generation: Generation) -> bool {
        self.durable > generation
    }

    /// Returns whether the output of all saves before `generation` has been released.
    pub(super) const fn has_released_all_before(&self, generation: Generation) -> bool {
        self.saved.0 + 1 >= generation.0
    }

    /// Ends the running save without releasing its output, which waits for a later save.
    pub(super) const fn abandon_save(&mut self) {
        self.submitted = self.saved;
    }

    /// Returns the number of queued packets and messages.
    pub(super) fn queued(&self) -> usize {
        self.transmits.len() + self.to_data.len()
    }

    /// Returns the latest cluster view that is not withheld from the data plane.
    pub(super) fn released_view(&self) -> Option<&Arc<ClusterView>> {
        let released = self.to_data.range(..self.released_len());
        let mut views = released.filter_map(|(_, message)| view_in(message));
        views.next_back().or(self.released_view.as_ref())
    }

    /// Marks the cluster as down in every withheld view. The caller must send a new one. The data plane
    /// executes commands between two messages, and must not serve slots that a later view takes away.
    pub(super) fn mark_outdated_views_down(&mut self) {
        let withheld = self.to_data.range_mut(self.released_len()..);
        let views = withheld.filter_map(|(_, message)| match message {
            ToData::View(view) => Some(view),
            ToData::Topology(topology) => topology.view.as_mut(),
            _ => None,
        });
        for view in views {
            *view = Arc::new(view.to_down());
        }
    }

    /// Sends a message to the data plane ahead of the withheld ones. The message must not depend on
    /// any unsaved change.
    pub(super) fn overtake(&mut self, message: ToData) {
        self.to_data
            .insert(self.released_len(), (self.saved, message));
        self.may_merge = false;
    }

    fn released_len(&self) -> usize {
        self.to_data
            .partition_point(|(needs, _)| *needs <= self.saved)
    }

    /// Requests a save of nodes.conf for `CLUSTER SAVECONFIG`.
    ///
    /// If the save fails, the client normally gets an error and the node keeps running. However,
    /// the request may be merged with a save of changed cluster state, whose failure stops the
    /// node.
    pub(super) fn request_save_for_client(&mut self, ticket: Ticket, version: Version) {
        let waiting = self
            .request
            .is_some_and(|is_urgent| is_urgent || !self.is_best_effort);
        let earlier = waiting.then(|| self.take_clients(self.last));
        let generation = self.request_save(true);
        // A waiting request without clients is for a change of the cluster state.
        if !earlier.as_ref().is_some_and(Vec::is_empty) {
            self.clients.extend(earlier.into_iter().flatten());
            self.clients.push((generation, ticket, version));
        }
    }

    /// Removes and returns the clients that requested the save `generation` with
    /// `CLUSTER SAVECONFIG`. The list is empty if that save also includes a change of the cluster
    /// state.
    pub(super) fn take_clients(&mut self, generation: Generation) -> Vec<SaveClient> {
        let asked = |client: &mut SaveClient| client.0 == generation;
        self.clients.extract_if(.., asked).collect()
    }

    /// Replaces the queued reply to the client request `ticket` with `text`.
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
        if core::mem::replace(&mut self.may_merge, true)
            && let Some(last) = self.to_data.back_mut()
            && let Some(merged) = Topology::merge(&last.1, &message)
        {
            *last = (self.durable, merged);
        } else {
            self.to_data.push_back((self.durable, message));
        }
    }

    /// Keeps the queued messages from being merged with later ones, whose saves would delay them.
    pub(super) const fn finish_call(&mut self) {
        self.may_merge = false;
    }

    pub(super) fn poll_transmit(&mut self) -> Option<Transmit> {
        let saved = self.saved;
        self.transmits
            .pop_front_if(|(needs, _)| *needs <= saved)
            .map(|(_, transmit)| transmit)
    }

    pub(super) fn has_message_for_data(&self) -> bool {
        self.to_data
            .front()
            .is_some_and(|(needs, _)| *needs <= self.saved)
    }

    pub(super) fn poll_to_data(&mut self) -> Option<ToData> {
        let saved = self.saved;
        let (_, message) = self.to_data.pop_front_if(|(needs, _)| *needs <= saved)?;
        if let Some(view) = view_in(&message) {
            self.released_view = Some(Arc::clone(view));
        }
        Some(message)
    }
}

fn view_in(message: &ToData) -> Option<&Arc<ClusterView>> {
    match message {
        ToData::View(view) => Some(view),
        ToData::Topology(topology) => topology.view.as_ref(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn polled(barrier: &mut Barrier) -> usize {
        std::iter::from_fn(|| barrier.poll_to_data()).count()
    }

    /// `BecomePrimary` is only an example: every message to the data plane waits for a pending
    /// urgent save of nodes.conf. Any other save delays no message.
    #[test]
    fn role_change_takes_effect_only_after_a_pending_nodes_conf_fsync_completes() {
        let mut barrier = Barrier::default();
        barrier.send_to_data(ToData::BecomePrimary);
        let lazy = barrier.request_save(false);
        barrier.send_to_data(ToData::BecomePrimary);
        assert_eq!(
            polled(&mut barrier),
            2,
            "a non-urgent save must not delay messages"
        );
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), Some(lazy));

        let durable = barrier.request_save(true);
        barrier.send_to_data(ToData::BecomePrimary);
        assert_eq!(polled(&mut barrier), 0);
        barrier.saved(lazy);
        assert_eq!(
            polled(&mut barrier),
            0,
            "completing an older save must not release the message"
        );
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), Some(durable));
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        barrier.saved(durable);
        assert_eq!(polled(&mut barrier), 1);
    }

    #[test]
    fn non_urgent_saves_are_rate_limited_and_never_overlap() {
        let mut barrier = Barrier::default();
        let first = barrier.request_save(false);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), Some(first));
        let second = barrier.request_save(false);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        assert_eq!(barrier.request_save(false), second);
        barrier.saved(first);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), None);
        let later = Instant::ORIGIN + SAVE_INTERVAL;
        assert_eq!(barrier.next_request(), Some(later));
        assert_eq!(barrier.take_request(later, 6), Some(second));
        assert_eq!(barrier.next_request(), None);
        let third = barrier.request_save(true);
        assert_eq!(barrier.take_request(later, 6), None);
        barrier.saved(second);
        assert_eq!(barrier.take_request(later, 6), Some(third));
    }

    #[test]
    fn larger_clusters_wait_longer_between_saves_of_nodes_conf() {
        for (nodes, intervals) in [(1, 1), (100, 1), (101, 2), (1000, 10)] {
            let mut barrier = Barrier::default();
            let first = barrier.request_save(false);
            assert!(barrier.take_request(Instant::ORIGIN, nodes).is_some());
            barrier.saved(first);
            barrier.request_save(false);
            assert_eq!(
                barrier.next_request(),
                Some(Instant::ORIGIN + SAVE_INTERVAL * intervals)
            );
            barrier.request_save(true);
            let durable = barrier.take_request(Instant::ORIGIN, nodes);
            assert!(durable.is_some(), "an urgent save must skip the rate limit");
        }
    }

    #[test]
    fn saveconfig_client_gets_the_result_of_a_save_only_if_nothing_else_needed_that_save() {
        let mut barrier = Barrier::default();
        for ticket in [1, 2] {
            barrier.request_save_for_client(Ticket(ticket), Version::Resp2);
        }
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some(Generation(1))
        );
        barrier.request_save(true);
        assert_eq!(barrier.take_clients(Generation(1)).len(), 2);
        barrier.request_save_for_client(Ticket(3), Version::Resp2);
        assert_eq!(barrier.take_clients(Generation(2)), []);
        barrier.saved(Generation(1));
        assert_eq!(
            barrier.take_request(Instant::ORIGIN, 6),
            Some(Generation(2))
        );
        barrier.request_save_for_client(Ticket(4), Version::Resp2);
        barrier.request_save(false);
        assert_eq!(barrier.take_clients(Generation(3)), []);
    }

    #[test]
    fn pending_save_requests_merge_into_one_urgent_save() {
        let mut barrier = Barrier::default();
        let first = barrier.request_save(true);
        assert_eq!(barrier.request_save(false), first);
        assert_eq!(barrier.take_request(Instant::ORIGIN, 6), Some(first));
        assert_eq!(barrier.durable, first);
        assert!(barrier.request_save(false) > first);
    }
}
