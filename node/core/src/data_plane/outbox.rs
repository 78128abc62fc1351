//! Output queues for the driver, the control plane, the disk and other components.
//!
//! Components borrow the outbox, so they can emit output without access to the whole data plane.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_slots::{Instant, Now};

use super::ClientId;
use super::event::{DataEvent, LogLevel};
use super::persistence::files::DiskPurpose;
use super::persistence::loading::LoadedPart;
use super::persistence::snapshots::ReloadOptions;
use super::redaction::Redaction;
use super::replication::handover::Target;
use crate::disk::{DiskOperation, DiskRequest, DiskTicket, FileKey, Lane};
use crate::messages::{Ticket, ToControl};

/// A request from one component of the data plane for work that involves other components, which it
/// cannot access. `DataPlane::follow_up` handles the requests in order, after the requesting
/// component has returned.
#[derive(Debug)]
pub(crate) enum Followup {
    /// Send `reply` to the client that is waiting for the request with this `ticket`.
    Answer {
        ticket: Ticket,
        reply: Vec<u8>,
    },
    /// Close the client after its reply is sent.
    CloseAfterReply(ClientId),
    /// Retry the client commands that were postponed, for example by a pause or a key migration.
    ReleaseHeld,
    /// Start the write pause of a manual failover that had to wait for a slot migration.
    PauseForFailover {
        until: Instant,
    },
    /// Become a replica of the server at this address.
    Follow(Target),
    BecomePrimary,
    /// Pause (`true`) or resume writes for `FAILOVER`, which needs a fixed replication offset.
    HoldWrites(bool),
    /// Pause (`true`) or resume writes because the disk cannot keep up with the AOF.
    PauseForDisk(bool),
    /// Start the base snapshot of an AOF rewrite as soon as no other snapshot is running.
    BeginRewriteSnapshot,
    /// Cancel the base snapshot of an AOF rewrite.
    DropRewriteSnapshot,
    /// Load one file of the AOF.
    LoadAofFile {
        path: String,
        /// Whether the file is a single-file AOF from before Redis 7.
        old: bool,
        part: LoadedPart,
    },
    /// Load `dbfilename`, because there is no AOF.
    LoadSavedSnapshot,
    /// Open the loaded AOF for writing.
    OpenAof,
    /// Start serving clients after loading. `empty` is set if there was no data to load.
    BeginService {
        empty: bool,
    },
    /// `DEBUG LOADAOF`: delete all keys and reload them from the AOF.
    ReloadAof,
    /// `DEBUG LOADAOF` has succeeded or failed.
    AofReloaded {
        loaded: bool,
    },
    /// Load the snapshot that `DEBUG RELOAD` has saved.
    ReloadSnapshot(Ticket, ReloadOptions),
    /// The final snapshot before a shutdown has ended. `done` is whether it was saved.
    FinalSnapshotEnded {
        done: bool,
    },
    /// Continue the shutdown now that the AOF is flushed.
    ContinueShutdown,
}

/// FIFO queues of the data plane's output, and the time of the current call.
#[derive(Debug)]
pub(crate) struct Outbox {
    /// The time at which the current call into the data plane began.
    pub(crate) now: Now,
    /// The filter for user data in the messages for [`Self::log`].
    pub(crate) redaction: Redaction,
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
    pub(crate) const fn new(now: Now) -> Self {
        Self {
            now,
            redaction: Redaction::Off,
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
        if matches!(
            event,
            DataEvent::ConnectPrimary { .. } | DataEvent::ClosePrimaryLink
        ) {
            self.primary_link_generation += 1;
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
        self.to_control.push_back(message);
    }

    /// Queues a request that `DataPlane::follow_up` handles after the caller has returned.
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
        self.push(DataEvent::Disk(DiskRequest {
            lane,
            ticket,
            operation,
        }));
    }

    /// Removes and returns the record of why a completed disk operation was requested.
    pub(crate) fn purpose_of(&mut self, ticket: DiskTicket) -> Option<DiskPurpose> {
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
