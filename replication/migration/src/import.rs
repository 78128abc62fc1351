//! The target's side of a migration.

use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::ToString;
use core::time::Duration;

use shoal_slots::{Instant, Now};

use crate::config::{GRANT_PAUSE_MIN, KEEPALIVE_INTERVAL, MigrationConfig, REPORT_INTERVAL};
use crate::message::Message;
use crate::outcome::{Failure, Outcome};
use crate::plan::Owner;
use crate::timer::ContactTimer;

/// An action that the caller of an [`Import`] must perform.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ImportEvent {
    /// Send this message to the source.
    Send(Message),
    /// Wait until the replicas and the AOF have stored everything that was imported so far, and
    /// then call [`Import::handle_replicated`].
    Replicate {
        /// Whether all data has arrived. If so, first append [`Message::Complete`] to the journal.
        complete: bool,
    },
    /// Take ownership of the slots, and then call [`Import::handle_takeover`].
    TakeOver {
        /// The takeover must fail at or after this time.
        deadline: Instant,
    },
    /// The import is over. Send the pending messages and close the connection. Then delete the
    /// [copies](crate::Record::copies) and append [`Message::Finish`] to the journal.
    Close,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Stage {
    WaitingForAck,
    ReceivingSnapshot,
    /// The replicas catch up before the write pause, which keeps the pause short.
    ReplicatingSnapshot {
        deadline: Instant,
    },
    WaitingForPaused,
    ReplicatingChanges {
        deadline: Instant,
    },
    /// `deadline` is the time until which a grant is valid.
    FailoverRequested {
        deadline: Instant,
    },
    Granted {
        deadline: Instant,
    },
    TakingOver {
        /// Whether `CONFIRM` has arrived. The source can see the takeover before this machine does.
        confirmed: bool,
    },
    /// This node owns the slots, but the source may still reclaim them until `timer` expires.
    Unconfirmed {
        timer: ContactTimer,
    },
    Closed,
}

/// The target's state machine for one migration.
///
/// Create it after accepting [`Message::Establish`]. Pass every later `CLUSTER SYNCSLOTS` command
/// of that connection to [`handle_message`](Self::handle_message), and apply the other commands
/// while [`accepts_data`](Self::accepts_data) returns `true`. After each input, call
/// [`advance`](Self::advance) and drain [`poll_event`](Self::poll_event).
///
/// ```
/// use shoal_migration::{Import, ImportEvent, Message, MigrationConfig, Now};
///
/// let now = Now::default();
/// let mut import = Import::new(now, MigrationConfig::default());
/// import.handle_message(now, &Message::Ack);
/// import.handle_message(now, &Message::SnapshotEof);
/// import.advance(now, true);
/// // The target's replicas must have the snapshot before the source pauses writes.
/// let mut events = std::iter::from_fn(|| import.poll_event());
/// assert!(events.any(|event| matches!(event, ImportEvent::Replicate { .. })));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Import {
    config: MigrationConfig,
    stage: Stage,
    outcome: Option<Outcome>,
    events: VecDeque<ImportEvent>,
    /// Whether the source supports the extensions.
    extensions: bool,
    connected: bool,
    last_received: Instant,
    next_keepalive: Instant,
    processed: u64,
    /// The value of `processed` in the last `PROCESSED` message.
    reported: u64,
}

impl Import {
    /// Creates an import that waits for the source's first `ACK`.
    #[must_use]
    pub fn new(now: Now, config: MigrationConfig) -> Self {
        Self {
            config,
            stage: Stage::WaitingForAck,
            outcome: None,
            events: VecDeque::new(),
            extensions: false,
            connected: true,
            last_received: now.instant,
            next_keepalive: now.instant + KEEPALIVE_INTERVAL,
            processed: 0,
            reported: 0,
        }
    }

    /// Replaces the timeouts and limits.
    pub const fn set_config(&mut self, config: MigrationConfig) {
        self.config = config;
    }

    /// Records that bytes arrived from the source at time `at`, even if they complete no command.
    pub fn handle_activity(&mut self, at: Instant) {
        self.last_received = self.last_received.max(at);
    }

    /// Records that a command of `len` bytes was executed. Call this for every command of the
    /// connection, including `CLUSTER SYNCSLOTS`.
    #[inline]
    pub const fn handle_processed(&mut self, len: usize) {
        self.processed = self.processed.saturating_add(len as u64);
    }

    /// Handles a message from the source.
    pub fn handle_message(&mut self, now: Now, message: &Message) {
        self.handle_activity(now.instant);
        match (message, self.stage) {
            (Message::Ack, Stage::WaitingForAck) => self.stage = Stage::ReceivingSnapshot,
            (Message::Capa { extensions: true }, _) if !self.extensions => {
                self.extensions = true;
                self.send(Message::Capa { extensions: true });
            }
            (Message::Ack | Message::Capa { .. } | Message::EmptyStart(_), _) => {}
            (Message::SnapshotEof, Stage::ReceivingSnapshot) => {
                let deadline = now.instant + self.config.idle_timeout;
                self.stage = Stage::ReplicatingSnapshot { deadline };
                self.emit(ImportEvent::Replicate { complete: false });
            }
            (Message::Paused, Stage::WaitingForPaused) => {
                // Time out before the source does, so that both nodes report the real reason.
                let deadline = now.instant + self.config.pause_timeout / 2;
                self.stage = Stage::ReplicatingChanges { deadline };
                self.emit(ImportEvent::Replicate { complete: true });
            }
            (Message::FailoverGranted, Stage::FailoverRequested { deadline }) => {
                self.stage = Stage::Granted { deadline };
            }
            (Message::Confirm, Stage::TakingOver { .. }) => {
                self.stage = Stage::TakingOver { confirmed: true };
            }
            (Message::Confirm, Stage::Unconfirmed { .. }) => self.close(),
            (Message::Abort(reason), _) => self.fail(Failure::AbortedBySource(reason.clone())),
            (other, _) => self.fail(Failure::Protocol(format!("unexpected {}", other.name()))),
        }
        self.check_invariants();
    }

    /// Completes the latest [`ImportEvent::Replicate`].
    pub fn handle_replicated(&mut self, now: Now) {
        match self.stage {
            Stage::ReplicatingSnapshot { .. } => {
                self.stage = Stage::WaitingForPaused;
                self.send(Message::RequestPause);
            }
            Stage::ReplicatingChanges { .. } => {
                // The grant is sent after the request, so measuring from here can only overestimate
                // the age of the grant.
                let deadline = now.instant + self.grant_lifetime();
                self.stage = Stage::FailoverRequested { deadline };
                self.send(Message::RequestFailover);
            }
            _ => {}
        }
    }

    /// Returns how long a grant is valid.
    ///
    /// A Shoal source fences after two node timeouts. It may have been partitioned without noticing
    /// during the second, so the takeover must reach it during the first. Half of that time is for
    /// the takeover, and half for its propagation.
    fn grant_lifetime(&self) -> Duration {
        if self.extensions {
            self.config.node_timeout / 2
        } else {
            GRANT_PAUSE_MIN / 2
        }
    }

    /// Completes [`ImportEvent::TakeOver`].
    ///
    /// An error must guarantee that this node has not claimed the slots and never will. After a
    /// success, report only slot maps that include the takeover to [`Self::handle_owner`].
    pub fn handle_takeover(&mut self, now: Now, result: Result<(), Failure>) {
        let Stage::TakingOver { confirmed } = self.stage else {
            return;
        };
        if let Err(failure) = result {
            return self.abort(failure);
        }
        self.outcome = Some(Outcome::Success);
        let timer = ContactTimer::new(now.instant);
        self.stage = Stage::Unconfirmed { timer };
        if confirmed {
            self.close();
        } else if !self.connected {
            self.handle_closed();
        }
        self.check_invariants();
    }

    /// Handles a change of this node's slot map.
    pub fn handle_owner(&mut self, owner: Owner) {
        match (self.stage, owner) {
            (Stage::Unconfirmed { .. }, Owner::Target) => {}
            (Stage::Unconfirmed { .. }, _) => {
                let reason = "Another node claimed the slots before the source confirmed the move";
                self.outcome = Some(Outcome::Failed(reason.into()));
                self.close();
            }
            (_, Owner::Source) => {}
            (_, Owner::Target) => {
                self.fail("Slots were unexpectedly assigned to myself during import".into());
            }
            (_, Owner::Split | Owner::Other) => {
                self.fail("Slots are no longer owned by source node".into());
            }
        }
        self.check_invariants();
    }

    /// Handles the loss of the connection.
    pub fn handle_closed(&mut self) {
        self.connected = false;
        match self.stage {
            // A Valkey source has no `CONFIRM`. It closes the connection once it sees the takeover.
            Stage::Unconfirmed { .. } if !self.extensions => self.close(),
            _ => self.fail(Failure::SourceLost),
        }
        self.check_invariants();
    }

    /// Fails the import. Does nothing once the takeover has begun.
    pub fn fail(&mut self, failure: Failure) {
        if self.accepts_data() {
            self.abort(failure);
        }
    }

    fn abort(&mut self, failure: Failure) {
        debug_assert!(
            self.outcome.is_none(),
            "ABORT lets the source resume writes, so it must not follow a takeover"
        );
        if self.extensions {
            self.send(Message::Abort(failure.to_string()));
        }
        self.outcome = Some(Outcome::Failed(failure));
        self.close();
    }

    fn close(&mut self) {
        self.stage = Stage::Closed;
        self.emit(ImportEvent::Close);
    }

    /// Handles timeouts, sends keepalives, and starts a granted takeover if `may_take_over` is set.
    pub fn advance(&mut self, now: Now, may_take_over: bool) {
        let expired = self.deadline().is_some_and(|at| at <= now.instant);
        match self.stage {
            Stage::Unconfirmed { ref mut timer } => {
                // A partitioned node refuses writes anyway, so only a suspension must not count.
                timer.sample(now.instant, true);
                if timer.has_expired(self.config.confirm_timeout()) {
                    self.close();
                }
            }
            Stage::ReplicatingSnapshot { .. } | Stage::ReplicatingChanges { .. } if expired => {
                self.fail(Failure::NotReplicated);
            }
            _ if expired => self.fail(Failure::GrantExpired),
            Stage::Granted { deadline } if may_take_over => {
                self.stage = Stage::TakingOver { confirmed: false };
                self.emit(ImportEvent::TakeOver { deadline });
            }
            _ if self.idle_deadline() <= now.instant => self.fail(Failure::Idle),
            _ => {}
        }
        self.check_invariants();
        if !self.sends_keepalives() {
            return;
        }
        if self.extensions && self.processed - self.reported >= REPORT_INTERVAL {
            self.reported = self.processed;
            self.send(Message::Processed(self.processed));
        }
        if self.next_keepalive <= now.instant {
            self.next_keepalive = now.instant + KEEPALIVE_INTERVAL;
            self.send(Message::Ack);
        }
    }

    /// Returns the time at which [`Self::advance`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let idle = self.accepts_data().then(|| self.idle_deadline());
        let keepalive = self.sends_keepalives().then_some(self.next_keepalive);
        [self.deadline(), idle, keepalive]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns the next action for the caller.
    pub fn poll_event(&mut self) -> Option<ImportEvent> {
        self.events.pop_front()
    }

    /// Returns `true` while the source's data commands must be applied.
    #[must_use]
    #[inline]
    pub const fn accepts_data(&self) -> bool {
        !matches!(
            self.stage,
            Stage::TakingOver { .. } | Stage::Unconfirmed { .. } | Stage::Closed
        )
    }

    /// Returns `true` while client writes to the slots must be delayed. The source might not have
    /// seen the takeover, and such writes would be lost if it reclaimed the slots.
    #[must_use]
    pub const fn pauses_writes(&self) -> bool {
        matches!(
            self.stage,
            Stage::TakingOver { .. } | Stage::Unconfirmed { .. }
        )
    }

    /// Returns `true` if the source supports Shoal's extensions.
    #[must_use]
    pub const fn has_extensions(&self) -> bool {
        self.extensions
    }

    /// Returns the outcome, once it is known.
    #[must_use]
    pub const fn outcome(&self) -> Option<&Outcome> {
        self.outcome.as_ref()
    }

    /// Returns the `state` that `CLUSTER GETSLOTMIGRATIONS` reports.
    #[must_use]
    pub fn state(&self) -> &'static str {
        match (self.stage, &self.outcome) {
            (_, Some(outcome)) => outcome.state(),
            (Stage::WaitingForAck, _) => "waiting-for-ack",
            (Stage::ReceivingSnapshot, _) => "receiving-snapshot",
            (Stage::ReplicatingSnapshot { .. } | Stage::ReplicatingChanges { .. }, _) => {
                "waiting-for-replicas"
            }
            (Stage::WaitingForPaused, _) => "waiting-for-paused",
            (Stage::FailoverRequested { .. }, _) => "failover-requested",
            _ => "failover-granted",
        }
    }

    /// Returns the time at which bytes last arrived from the source.
    #[must_use]
    pub const fn last_received(&self) -> Instant {
        self.last_received
    }

    /// Returns the number of bytes that were executed since `ESTABLISH`.
    #[must_use]
    pub const fn bytes_processed(&self) -> u64 {
        self.processed
    }

    fn deadline(&self) -> Option<Instant> {
        match self.stage {
            Stage::ReplicatingSnapshot { deadline }
            | Stage::ReplicatingChanges { deadline }
            | Stage::FailoverRequested { deadline }
            | Stage::Granted { deadline } => Some(deadline),
            Stage::Unconfirmed { timer } => Some(timer.next_sample()),
            _ => None,
        }
    }

    fn idle_deadline(&self) -> Instant {
        self.last_received + self.config.idle_timeout
    }

    /// Before the first `ACK`, the source would read a keepalive as the reply to `ESTABLISH`.
    fn sends_keepalives(&self) -> bool {
        self.accepts_data() && self.stage != Stage::WaitingForAck
    }

    fn send(&mut self, message: Message) {
        if self.connected && self.stage != Stage::Closed {
            self.emit(ImportEvent::Send(message));
        }
    }

    fn emit(&mut self, event: ImportEvent) {
        self.events.push_back(event);
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        // A revocation could not arrive without the connection, so no takeover may begin then.
        assert!(self.connected || !self.accepts_data());
        // An import that has failed must not go on to take the slots, nor succeed without them.
        assert!(match self.stage {
            Stage::Unconfirmed { .. } => self.outcome == Some(Outcome::Success),
            Stage::Closed => self.outcome.is_some(),
            _ => self.outcome.is_none(),
        });
    }
}
