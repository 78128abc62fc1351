//! Output queues for the driver, the control plane, the disk and other components.
//!
//! Components borrow the outbox, so they can emit output without access to the whole data plane.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_slots::Now;

use super::audit::Audit;
use super::bus_window::BusWindow;
use super::disk_watch::DiskWatch;
use super::diverted::Diverted;
use super::{DataEvent, DiskPurpose, Followup, LogLevel, Redaction, Sizes};
use crate::disk::{DiskOperation, DiskRequest, DiskTicket, FileKey, Lane};
use crate::messages::{Ticket, ToControl};

/// FIFO queues of the data plane's output, and the time of the current call.
#[derive(Debug)]
pub(crate) struct Outbox {
    /// The time at which the current call into the data plane began.
    pub(crate) now: Now,
    /// The filter for user data in the messages for [`Self::log`].
    pub(crate) redaction: Redaction,
    pub(crate) audit: Audit,
    pub(crate) bus: BusWindow,
    pub(crate) disk_watch: DiskWatch,
    pub(crate) diverted: Diverted,
    pub(crate) sizes: Box<Sizes>,
    /// Whether the start has failed because a data file is corrupt or missing.
    pub(crate) has_damaged_files: bool,
    /// Whether the current input has done more than run commands on the fast path.
    pub(crate) has_left_fast_path: bool,
    events: VecDeque<DataEvent>,
    to_control: VecDeque<ToControl>,
    followups: VecDeque<Followup>,
    /// The purpose of each disk operation in flight.
    disk_in_flight: BTreeMap<DiskTicket, DiskPurpose>,
    next_disk_ticket: u64,
    next_file: u64,
    next_ticket: u64,
    primary_link_generation: u64,
}

impl Outbox {
    pub(crate) fn new(now: Now) -> Self {
        Self {
            now,
            redaction: Redaction::Off,
            audit: Audit::default(),
            bus: BusWindow::default(),
            disk_watch: DiskWatch::default(),
            diverted: Diverted::default(),
            sizes: Box::new(Sizes::PRODUCTION),
            has_damaged_files: false,
            has_left_fast_path: false,
            events: VecDeque::new(),
            to_control: VecDeque::new(),
            followups: VecDeque::new(),
            disk_in_flight: BTreeMap::new(),
            next_disk_ticket: 0,
            next_file: 0,
            next_ticket: 1,
            primary_link_generation: 0,
        }
    }

    /// Advances the data plane's clock by the duration of a `DEBUG SLEEP`. The actual sleep happens
    /// later, in the I/O driver.
    pub(crate) fn pass_time(&mut self, slept: Duration) {
        let micros = u64::try_from(slept.as_micros()).unwrap_or(u64::MAX);
        self.now.instant += slept;
        self.now.unix_micros = self.now.unix_micros.saturating_add(micros);
    }

    pub(crate) fn push(&mut self, event: DataEvent) {
        if self.diverted.take(&event) {
            return;
        }
        if matches!(
            event,
            DataEvent::ConnectPrimary { .. } | DataEvent::ClosePrimaryLink
        ) {
            self.primary_link_generation += 1;
        }
        if matches!(event, DataEvent::Shutdown(_) | DataEvent::Fatal { .. }) {
            self.record_pending();
        }
        self.events.push_back(event);
    }

    /// Returns a number that changes whenever the connection to the primary is closed or replaced.
    pub(crate) const fn primary_link_generation(&self) -> u64 {
        self.primary_link_generation
    }

    pub(crate) fn log(&mut self, level: LogLevel, text: impl Into<String>) {
        let text = text.into();
        self.push(DataEvent::Log { level, text });
    }

    /// Requests that the process exit with an unrecoverable error.
    pub(crate) fn fatal(&mut self, reason: String) {
        self.push(DataEvent::Fatal { reason });
    }

    pub(crate) fn send_to_control(&mut self, message: ToControl) {
        let request = self.bus.count(&message);
        self.to_control.push_back(message);
        self.to_control.extend(request);
    }

    /// Queues a request that `follow_up` handles after the caller has returned.
    pub(crate) fn then(&mut self, followup: Followup) {
        self.followups.push_back(followup);
    }

    /// Queues a reply for the client that is waiting for the request with this `ticket`.
    pub(crate) fn answer(&mut self, ticket: Ticket, reply: impl Into<Vec<u8>>) {
        let reply = reply.into();
        self.then(Followup::Answer { ticket, reply });
    }

    pub(crate) fn has_followups(&self) -> bool {
        !self.followups.is_empty()
    }

    pub(crate) fn next_followup(&mut self) -> Option<Followup> {
        self.followups.pop_front()
    }

    /// Queues a disk operation for the I/O driver. `purpose` identifies the requester, and is
    /// retrieved with [`Self::purpose_of`] when the result arrives.
    pub(crate) fn submit_disk_op(
        &mut self,
        lane: Lane,
        operation: DiskOperation,
        purpose: DiskPurpose,
    ) {
        let ticket = DiskTicket(self.next_disk_ticket);
        self.next_disk_ticket += 1;
        self.disk_in_flight.insert(ticket, purpose);
        self.disk_watch.begin(ticket, lane, self.now.instant);
        self.push(DataEvent::Disk(DiskRequest {
            lane,
            ticket,
            operation,
        }));
    }

    /// Removes and returns the record of why a completed disk operation was requested.
    pub(crate) fn purpose_of(&mut self, ticket: DiskTicket) -> Option<DiskPurpose> {
        self.disk_watch.end(ticket);
        self.disk_in_flight.remove(&ticket)
    }

    /// Allocates the handle by which disk operations will refer to a file that is about to be
    /// opened.
    pub(crate) const fn new_file_key(&mut self) -> FileKey {
        let key = FileKey(self.next_file);
        self.next_file += 1;
        key
    }

    /// Allocates a ticket: an ID that matches an asynchronous result to the client that is waiting
    /// for it.
    pub(crate) const fn new_ticket(&mut self) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        ticket
    }

    /// Returns whether anything is queued for the driver, the control plane or another component.
    pub(crate) fn has_queued(&self) -> bool {
        !(self.events.is_empty() && self.to_control.is_empty()) || self.has_followups()
    }

    pub(crate) fn poll_event(&mut self) -> Option<DataEvent> {
        self.events.pop_front()
    }

    pub(crate) fn poll_to_control(&mut self) -> Option<ToControl> {
        self.to_control.pop_front()
    }

    /// Returns the size in bytes of the Pub/Sub messages queued for the control plane.
    pub(crate) fn queued_publish_bytes(&self) -> u64 {
        let bytes = |message: &ToControl| match message {
            ToControl::Publish {
                channel, message, ..
            } => (channel.len() + message.len()) as u64,
            _ => 0,
        };
        self.to_control.iter().map(bytes).sum()
    }
}
