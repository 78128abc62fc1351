//! What one call leaves to others: to the shell, to the control plane, to the disk. The parts of the plane get it lent, so that
//! none of them needs the plane to say something.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use shoal_slots::Now;

use super::ClientId;
use super::event::{DataEvent, LogLevel};
use super::persistence::files::DiskPurpose;
use super::persistence::loading::LoadedPart;
use super::persistence::snapshots::ReloadOptions;
use super::replication::handover::Target;
use crate::disk::{DiskOperation, DiskRequest, DiskTicket, FileKey, Lane};
use crate::messages::{Ticket, ToControl};

/// What one part of the plane wants of others that it does not know. Carried out by `DataPlane::follow_up`, in order, when that
/// part has returned.
#[derive(Debug)]
pub(crate) enum Followup {
    /// A client that waits under this ticket gets this reply.
    Answer { ticket: Ticket, reply: Vec<u8> },
    /// A client is to be closed when it has its reply.
    CloseAfterReply(ClientId),
    /// Commands that were held back are tried again.
    ReleaseHeld,
    /// What is due of keys on their way to other servers is done.
    AdvanceMigrations,
    /// This node follows another one.
    Follow(Target),
    /// It is a primary again.
    BecomePrimary,
    /// The end of the stream stands still, because a replica is to take our role; or not any more.
    HoldWrites(bool),
    /// Writes wait for a disk that is too slow for the append-only log, or do not any more.
    PauseForDisk(bool),
    /// The snapshot that becomes the next base of the log begins as soon as no other is being made.
    BeginRewriteSnapshot,
    /// It is given up.
    DropRewriteSnapshot,
    /// A file of the log is loaded.
    LoadLogFile {
        path: String,
        /// It is of before Redis 7.
        old: bool,
        part: LoadedPart,
    },
    /// There is no log: `dbfilename` is loaded.
    LoadSavedSnapshot,
    /// The log is loaded, and is to be opened for writing.
    OpenLog,
    /// The node has its data. `empty`: there was none.
    BeginService { empty: bool },
    /// `DEBUG LOADAOF`: all keys go, and come back from the log.
    ReloadLog,
    /// They are back, or the log cannot be loaded.
    LogReloaded { loaded: bool },
    /// The snapshot of `DEBUG RELOAD` is saved, and is loaded next.
    ReloadSnapshot(Ticket, ReloadOptions),
    /// The snapshot before a shutdown is saved, or has failed.
    FinalSnapshotEnded { done: bool },
    /// The log has everything: the process may end.
    ContinueShutdown,
}

/// Messages in the order in which they were said, and the time of the call in which that happens.
#[derive(Debug)]
pub(crate) struct Outbox {
    /// When the call from outside began.
    pub(crate) now: Now,
    events: VecDeque<DataEvent>,
    to_control: VecDeque<ToControl>,
    followups: VecDeque<Followup>,
    /// What the operations are for that the disk has not answered yet.
    asked: BTreeMap<DiskTicket, DiskPurpose>,
    next_disk_ticket: u64,
    next_file: u64,
    next_ticket: u64,
}

impl Outbox {
    pub(crate) const fn new(now: Now) -> Self {
        Self {
            now,
            events: VecDeque::new(),
            to_control: VecDeque::new(),
            followups: VecDeque::new(),
            asked: BTreeMap::new(),
            next_disk_ticket: 0,
            next_file: 0,
            next_ticket: 1,
        }
    }

    /// What follows in this call happens later: a command slept.
    pub(crate) fn pass_time(&mut self, slept: Duration) {
        let micros = u64::try_from(slept.as_micros()).unwrap_or(u64::MAX);
        self.now.instant += slept;
        self.now.unix_micros = self.now.unix_micros.saturating_add(micros);
    }

    /// Asks something of the shell.
    pub(crate) fn push(&mut self, event: DataEvent) {
        self.events.push_back(event);
    }

    /// A line for the node's log file.
    pub(crate) fn log(&mut self, level: LogLevel, text: impl Into<String>) {
        let text = text.into();
        self.push(DataEvent::Log { level, text });
    }

    /// This node must not run on.
    pub(crate) fn give_up(&mut self, reason: String) {
        self.push(DataEvent::Fatal { reason });
    }

    pub(crate) fn tell_control(&mut self, message: ToControl) {
        self.to_control.push_back(message);
    }

    /// Asks something of another part of the plane.
    pub(crate) fn then(&mut self, followup: Followup) {
        self.followups.push_back(followup);
    }

    /// Answers the client that waits under this ticket.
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

    /// Asks for an operation. Its answer comes back with this purpose.
    pub(crate) fn ask_disk(&mut self, lane: Lane, operation: DiskOperation, purpose: DiskPurpose) {
        let ticket = DiskTicket(self.next_disk_ticket);
        self.next_disk_ticket += 1;
        self.asked.insert(ticket, purpose);
        self.push(DataEvent::Disk(DiskRequest {
            lane,
            ticket,
            operation,
        }));
    }

    /// What an operation was for that the disk has answered.
    pub(crate) fn purpose_of(&mut self, ticket: DiskTicket) -> Option<DiskPurpose> {
        self.asked.remove(&ticket)
    }

    /// A name for a file that is about to be opened.
    pub(crate) const fn name_file(&mut self) -> FileKey {
        let key = FileKey(self.next_file);
        self.next_file += 1;
        key
    }

    /// A number under which a client waits for an answer of the shell, the control plane or the disk.
    pub(crate) const fn draw_ticket(&mut self) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        ticket
    }

    /// Whether there is something for the shell, the control plane or another part of this plane.
    pub(crate) fn has_news(&self) -> bool {
        !(self.events.is_empty() && self.to_control.is_empty()) || self.has_followups()
    }

    pub(crate) fn poll_event(&mut self) -> Option<DataEvent> {
        self.events.pop_front()
    }

    pub(crate) fn poll_to_control(&mut self) -> Option<ToControl> {
        self.to_control.pop_front()
    }

    /// The memory of what was published here and the control plane has not been given yet.
    pub(crate) fn published(&self) -> u64 {
        let bytes = |message: &ToControl| match message {
            ToControl::Publish {
                channel, message, ..
            } => (channel.len() + message.len()) as u64,
            _ => 0,
        };
        self.to_control.iter().map(bytes).sum()
    }
}
