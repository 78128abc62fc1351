//! The source's side of a migration.

mod link;
mod stage;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use core::time::Duration;

use bytes::Bytes;
use shoal_slots::{Instant, Now};

use crate::config::{GRANT_PAUSE_MIN, KEEPALIVE_INTERVAL, MigrationConfig};
use crate::message::Message;
use crate::outcome::{Failure, Outcome};
use crate::plan::{Owner, Plan};
use crate::timer::ContactTimer;
use link::{INPUT_LEN_MAX, Input, Link};
use stage::Stage;

/// The time for which the snapshot waits for the target's `CAPA`, which Valkey never sends. A later
/// `CAPA` still takes effect.
const CAPA_WAIT: Duration = Duration::from_millis(20);
/// The maximum time for which the connection stays open to deliver `ABORT` or `CONFIRM`.
const LINGER: Duration = Duration::from_secs(1);
/// The bytes of unsent changes above which writers are slowed. The keys are sent behind the changes,
/// so a long queue would starve them.
const LAG_MAX: u64 = 4 * 1024 * 1024;

/// An action that the caller of an [`Export`] must perform.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ExportEvent {
    /// Take a config epoch above any that the target can have taken, save it, and then call
    /// [`Export::handle_fenced`].
    Fence,
    /// Close the connection.
    Close,
}

/// The state of the source node, as input to [`Export::advance`].
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct SourceStatus {
    /// Whether all keys and all changes so far have been passed to the export.
    pub all_sent: bool,
    /// Whether the write pause may begin. Must be `false` in the middle of a script.
    pub may_pause: bool,
    /// Whether this node is handing its role over to a replica.
    pub failing_over: bool,
    /// Whether this node considers the cluster up.
    pub cluster_ok: bool,
}

/// The source's state machine for one migration.
///
/// Create it, connect to the target's client port, and report the connection's events. Send the
/// keys while [`wants_snapshot`](Self::wants_snapshot) returns `true`, and the writes to them while
/// [`wants_changes`](Self::wants_changes) does. After each input, call [`advance`](Self::advance),
/// and drain [`poll_transmit`](Self::poll_transmit) and [`poll_event`](Self::poll_event).
///
/// ```
/// use shoal_migration::{Export, MigrationConfig, MigrationId, NodeId, Now, Plan, SlotSet};
///
/// let id = MigrationId::parse(&[b'a'; 40]).unwrap();
/// let plan = Plan::new(id, NodeId::ZERO, NodeId::ZERO, SlotSet::full());
/// let mut export = Export::new(Now::default(), plan, MigrationConfig::default());
/// export.handle_connected(None, None);
/// assert!(export.poll_transmit().unwrap().starts_with(b"*10\r\n$7\r\nCLUSTER\r\n"));
/// export.handle_bytes(Now::default(), b"-ERR Slots are being manually imported\r\n");
/// assert_eq!(export.state(), "failed");
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Export {
    plan: Plan,
    config: MigrationConfig,
    stage: Stage,
    /// The outcome. Before the end, this is the reason for which the grant was revoked.
    outcome: Option<Outcome>,
    events: VecDeque<ExportEvent>,
    link: Link,
    /// Whether the target supports the extensions.
    extensions: bool,
    last_received: Instant,
    next_keepalive: Instant,
    /// The target's progress in bytes and its time, from when it falls behind until it catches up.
    lag: Option<(u64, Instant)>,
    /// The length of the snapshot when the target last fell behind.
    snapshot_at_lag: u64,
}

impl Export {
    /// Creates an export that waits for its connection.
    #[must_use]
    pub fn new(now: Now, plan: Plan, config: MigrationConfig) -> Self {
        Self {
            plan,
            config,
            stage: Stage::Connecting,
            outcome: None,
            events: VecDeque::new(),
            link: Link::default(),
            extensions: false,
            last_received: now.instant,
            next_keepalive: now.instant + KEEPALIVE_INTERVAL,
            lag: None,
            snapshot_at_lag: 0,
        }
    }

    /// Replaces the timeouts and limits.
    pub const fn set_config(&mut self, config: MigrationConfig) {
        self.config = config;
    }

    /// Starts the handshake. Sends `AUTH` first if there is a `password`.
    pub fn handle_connected(&mut self, user: Option<&[u8]>, password: Option<&[u8]>) {
        if self.stage != Stage::Connecting {
            return;
        }
        let Some(password) = password else {
            return self.establish();
        };
        self.link.send_auth(user, password);
        self.stage = Stage::Authenticating;
    }

    fn establish(&mut self) {
        self.link.send_message(&Message::Establish {
            id: self.plan.id,
            source: self.plan.source,
            slots: Box::new(self.plan.slots.clone()),
        });
        self.link.end_handshake();
        self.stage = Stage::Establishing;
    }

    /// Records that `len` more bytes were written to the connection.
    pub fn handle_written(&mut self, len: usize) {
        self.link.handle_written(len);
    }

    /// Handles bytes from the target.
    pub fn handle_bytes(&mut self, now: Now, bytes: &[u8]) {
        self.last_received = now.instant;
        for chunk in bytes.chunks(INPUT_LEN_MAX) {
            if !self.reads_input() {
                return;
            }
            self.link.receive(chunk);
            while self.reads_input()
                && let Some(input) = self.link.next_input()
            {
                self.handle_input(now, input);
                self.check_invariants();
            }
        }
    }

    fn reads_input(&self) -> bool {
        !self.link.is_closed() && self.outcome().is_none()
    }

    fn handle_input(&mut self, now: Now, input: Input) {
        match (input, self.stage) {
            (Input::Ok, Stage::Authenticating) => self.establish(),
            (Input::Error(text), Stage::Authenticating) => self.fail(now, Failure::Auth(text)),
            (Input::Ok, Stage::Establishing) => {
                self.link.send_message(&Message::Ack);
                self.link.send_message(&Message::Capa { extensions: true });
                let until = now.instant + CAPA_WAIT;
                self.stage = Stage::Negotiating { until };
            }
            (Input::Error(text), Stage::Establishing) if is_unknown_subcommand(&text) => {
                self.fail(now, Failure::Unsupported);
            }
            (Input::Error(text), _) => self.fail(now, Failure::Refused(text)),
            (Input::Message(message), _) if self.is_established() => {
                self.handle_message(now, message);
            }
            (Input::Invalid(fault), _) => self.fail(now, Failure::Protocol(fault)),
            (Input::Ok | Input::Message(_), _) => {
                self.fail(now, Failure::Protocol("unexpected reply".into()));
            }
        }
    }

    fn handle_message(&mut self, now: Now, message: Message) {
        match (message, &mut self.stage) {
            (Message::Capa { extensions: true }, _) if !self.extensions => {
                self.extensions = true;
                self.link.handle_processed(0);
            }
            (Message::Ack | Message::Capa { .. }, _) => {}
            (Message::Processed(len), _) => self.link.handle_processed(len),
            (Message::RequestPause, Stage::Streaming) => self.stage = Stage::WaitingToPause,
            (Message::RequestFailover, Stage::Paused { requested, .. }) => *requested = true,
            (Message::Abort(reason), Stage::Granted { .. } | Stage::Fencing)
                if self.config.fence_after_abort =>
            {
                self.close();
                self.outcome
                    .get_or_insert(Outcome::Failed(Failure::AbortedByTarget(reason)));
                if core::mem::replace(&mut self.stage, Stage::Fencing) != Stage::Fencing {
                    self.events.push_back(ExportEvent::Fence);
                }
            }
            (Message::Abort(reason), _) => {
                self.close();
                self.end_unsuccessfully(now, Failure::AbortedByTarget(reason));
            }
            (other, _) => {
                let fault = format!("unexpected {}", other.name());
                self.fail(now, Failure::Protocol(fault));
            }
        }
    }

    /// Handles the loss of the connection, or the failure to connect.
    pub fn handle_closed(&mut self, now: Now) {
        self.link.close();
        match self.stage {
            Stage::Connecting => self.fail(now, Failure::Connect),
            // A Valkey target also closes the connection after a successful takeover.
            Stage::Granted { .. } => {}
            _ => self.fail(now, Failure::TargetLost),
        }
    }

    /// Handles a change of this node's slot map.
    pub fn handle_owner(&mut self, now: Now, owner: Owner) {
        let lost = || Failure::from("Slots are no longer owned by myself");
        match (owner, self.is_granted()) {
            (Owner::Source, _) | (Owner::Split, true) => {}
            (Owner::Target, true) => self.end(now, Outcome::Success),
            (_, _) => self.end(now, Outcome::Failed(lost())),
        }
    }

    /// Completes [`ExportEvent::Fence`]. Report any earlier change of the slot map first.
    pub fn handle_fenced(&mut self, now: Now) {
        if self.stage == Stage::Fencing {
            self.end_unsuccessfully(now, Failure::NoTakeover);
        }
    }

    /// Cancels the export. Once the takeover is granted, the export can still succeed.
    pub fn cancel(&mut self, now: Now) {
        self.stop(now, Outcome::Canceled);
    }

    /// Fails the export. Once the takeover is granted, the export can still succeed.
    pub fn fail(&mut self, now: Now, failure: Failure) {
        self.stop(now, Outcome::Failed(failure));
    }

    fn stop(&mut self, now: Now, outcome: Outcome) {
        match &mut self.stage {
            Stage::Granted { revoke_at, .. } => {
                if revoke_at.take().is_some() {
                    self.send_outcome(&outcome);
                    self.outcome = Some(outcome);
                }
            }
            Stage::Fencing => {}
            _ => self.end(now, outcome),
        }
        self.check_invariants();
    }

    /// Ends the export with the reason for which the grant was revoked, or else with `failure`.
    fn end_unsuccessfully(&mut self, now: Now, failure: Failure) {
        let outcome = self.outcome.clone().unwrap_or(Outcome::Failed(failure));
        self.end(now, outcome);
    }

    fn end(&mut self, now: Now, outcome: Outcome) {
        if self.outcome().is_none() {
            debug_assert!(
                outcome != Outcome::Success || self.is_granted(),
                "without a grant, the target may lack writes"
            );
            self.send_outcome(&outcome);
            self.outcome = Some(outcome);
            let close_at = now.instant + LINGER;
            self.stage = Stage::Ended { close_at };
        }
    }

    /// Sends `CONFIRM` or `ABORT`. For a Valkey target, closes the connection instead.
    fn send_outcome(&mut self, outcome: &Outcome) {
        if !self.extensions || self.link.is_closed() {
            return self.close();
        }
        self.link.send_message(&match outcome {
            Outcome::Success => Message::Confirm,
            Outcome::Canceled => Message::Abort(String::from("The migration was canceled")),
            Outcome::Failed(failure) => Message::Abort(failure.to_string()),
        });
    }

    fn close(&mut self) {
        if !self.link.is_closed() {
            self.link.close();
            self.events.push_back(ExportEvent::Close);
        }
    }

    /// Queues whole commands that recreate keys on the target.
    pub fn send_snapshot(&mut self, commands: Bytes) {
        if self.wants_changes() {
            self.link.send_snapshot(commands);
        }
    }

    /// Queues write commands that clients have executed on the slots.
    pub fn send_changes(&mut self, commands: Bytes) {
        if self.wants_changes() {
            self.link.send(commands);
        }
    }

    /// Handles timeouts, sends keepalives, and enters the next stage if `status` allows it.
    pub fn advance(&mut self, now: Now, status: SourceStatus) {
        let at = now.instant;
        let was_granted = self.is_granted();
        let backlog = self.link.unsent_changes();
        if self.is_before_grant() {
            if self.idle_deadline() <= at {
                return self.fail(now, Failure::Idle);
            }
            if self.config.backlog_max.is_some_and(|max| backlog > max) {
                return self.fail(now, Failure::Backlog(backlog));
            }
        }
        let has_caught_up = |max| self.link.has_caught_up(max);
        let is_caught_up = self.config.pause_backlog_max.is_none_or(has_caught_up);
        match &mut self.stage {
            Stage::Negotiating { until } if self.extensions || *until <= at => {
                self.stage = Stage::Snapshotting;
            }
            Stage::Snapshotting if status.all_sent => {
                self.link.send_message(&Message::SnapshotEof);
                self.stage = Stage::Streaming;
            }
            Stage::WaitingToPause if status.all_sent && status.may_pause && is_caught_up => {
                self.link.send_message(&Message::Paused);
                self.stage = Stage::Paused {
                    until: at + self.config.pause_timeout,
                    requested: false,
                };
            }
            Stage::Paused { until, .. } if *until <= at => self.fail(now, Failure::PauseExpired),
            // A replica that is being promoted would accept writes without knowing of the grant.
            Stage::Paused {
                until,
                requested: true,
            } if status.all_sent && !status.failing_over => {
                self.link.send_message(&Message::FailoverGranted);
                self.stage = Stage::Granted {
                    revoke_at: Some((*until).max(at + GRANT_PAUSE_MIN)),
                    timer: ContactTimer::new(at),
                };
            }
            Stage::Granted { revoke_at, timer } => {
                timer.sample(at, status.cluster_ok);
                let may_fence = timer.has_expired(self.config.propagation_time());
                if may_fence || revoke_at.is_some_and(|revoke_at| revoke_at <= at) {
                    self.fail(now, Failure::NoTakeover);
                }
                if may_fence {
                    self.stage = Stage::Fencing;
                    self.events.push_back(ExportEvent::Fence);
                }
            }
            Stage::Ended { close_at } if *close_at <= at => self.close(),
            _ => {}
        }
        if self.sends_keepalives() && self.next_keepalive <= at {
            self.next_keepalive = at + KEEPALIVE_INTERVAL;
            self.link.send_message(&Message::Ack);
        }
        debug_assert!(
            !was_granted || self.is_granted(),
            "a timeout must not resume writes, because the target may own the slots"
        );
        self.check_invariants();
    }

    /// Returns `true` if client writes should be slowed, because the target makes progress but falls
    /// behind. `unqueued` is the length of the changes that [`Self::send_changes`] has yet to get.
    ///
    /// Writes should stay slow until the target has caught up, or the migration would never end.
    pub fn should_pause_writers(&mut self, now: Now, unqueued: u64) -> bool {
        let has_caught_up = match self.stage {
            // The snapshot gets as much of the connection as the changes have had.
            Stage::Snapshotting => {
                self.link.snapshot_len() - self.snapshot_at_lag >= self.lag_max()
            }
            _ => self.link.has_caught_up(0),
        };
        if has_caught_up || self.lag.is_none() {
            (self.lag, self.snapshot_at_lag) = (None, self.link.snapshot_len());
        }
        let progress = self.link.progress();
        let known = self.lag.filter(|(bytes, _)| *bytes == progress);
        self.lag = (self.is_lagging(unqueued)).then(|| known.unwrap_or((progress, now.instant)));
        (self.lag).is_some_and(|(_, at)| now.instant.since(at) < self.config.writer_patience)
    }

    /// Returns `false` if [`Self::should_pause_writers`] would, and is cheap enough for every write.
    #[must_use]
    #[doc(hidden)]
    pub fn is_lagging(&self, unqueued: u64) -> bool {
        let is_behind =
            self.lag.is_some() || self.link.unsent_changes() + unqueued > self.lag_max();
        is_behind && self.wants_changes() && !self.config.writer_patience.is_zero()
    }

    fn lag_max(&self) -> u64 {
        (self.config.backlog_max).map_or(LAG_MAX, |it| LAG_MAX.min(it / 4))
    }

    /// Returns the time at which [`Self::advance`] must be called next.
    #[must_use]
    pub fn poll_timeout(&self) -> Option<Instant> {
        let stage = match self.stage {
            Stage::Negotiating { until } | Stage::Paused { until, .. } => Some(until),
            Stage::Granted { timer, .. } => Some(timer.next_sample()),
            Stage::Ended { close_at } if !self.link.is_closed() => Some(close_at),
            _ => None,
        };
        let idle = self.is_before_grant().then(|| self.idle_deadline());
        let keepalive = self.sends_keepalives().then_some(self.next_keepalive);
        [stage, idle, keepalive].into_iter().flatten().min()
    }

    /// Returns the next bytes to write to the connection.
    pub fn poll_transmit(&mut self) -> Option<Bytes> {
        self.link.poll_transmit()
    }

    /// Returns the next action for the caller.
    pub fn poll_event(&mut self) -> Option<ExportEvent> {
        self.events.pop_front()
    }

    /// Returns the slots and nodes of the migration.
    #[must_use]
    pub const fn plan(&self) -> &Plan {
        &self.plan
    }

    /// Returns `true` if the connection has room for [`Self::send_snapshot`].
    #[must_use]
    pub fn wants_snapshot(&self) -> bool {
        self.wants_changes() && self.link.has_room()
    }

    /// Returns `true` from the start of the snapshot until the takeover is granted.
    #[must_use]
    #[inline]
    pub const fn wants_changes(&self) -> bool {
        matches!(
            self.stage,
            Stage::Snapshotting | Stage::Streaming | Stage::WaitingToPause | Stage::Paused { .. }
        )
    }

    /// Returns `true` while client writes to the slots must be delayed.
    #[must_use]
    pub const fn pauses_writes(&self) -> bool {
        matches!(self.stage, Stage::Paused { .. }) || self.is_granted()
    }

    /// Returns `true` once the target has accepted the migration, or the export has ended.
    #[must_use]
    pub const fn is_established(&self) -> bool {
        !matches!(
            self.stage,
            Stage::Connecting | Stage::Authenticating | Stage::Establishing
        )
    }

    /// Returns `true` while the target may take over, or may already have taken over. The source
    /// must not start a manual failover meanwhile.
    #[must_use]
    pub const fn is_granted(&self) -> bool {
        matches!(self.stage, Stage::Granted { .. } | Stage::Fencing)
    }

    /// Returns `true` once the export has ended and its connection is closed.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.link.is_closed() && self.outcome().is_some()
    }

    /// Returns `true` if the target supports Shoal's extensions and encodings.
    #[must_use]
    pub const fn has_extensions(&self) -> bool {
        self.extensions
    }

    /// Returns the outcome, once it is known.
    #[must_use]
    pub fn outcome(&self) -> Option<&Outcome> {
        let has_ended = matches!(self.stage, Stage::Ended { .. });
        self.outcome.as_ref().filter(|_| has_ended)
    }

    /// Returns the `state` that `CLUSTER GETSLOTMIGRATIONS` reports.
    #[must_use]
    pub fn state(&self) -> &'static str {
        let ended = || self.outcome.as_ref().map_or("failed", Outcome::state);
        self.stage.name().unwrap_or_else(ended)
    }

    /// Returns the time at which bytes last arrived from the target.
    #[must_use]
    pub const fn last_received(&self) -> Instant {
        self.last_received
    }

    /// Returns the number of bytes that were written to the connection.
    #[must_use]
    pub const fn bytes_written(&self) -> u64 {
        self.link.written()
    }

    /// Returns the number of bytes that are queued but not yet written.
    #[must_use]
    pub const fn bytes_unsent(&self) -> u64 {
        self.link.unsent()
    }

    fn is_before_grant(&self) -> bool {
        !self.is_granted() && self.outcome().is_none()
    }

    fn sends_keepalives(&self) -> bool {
        self.is_established() && self.is_before_grant()
    }

    fn idle_deadline(&self) -> Instant {
        self.last_received + self.config.idle_timeout
    }

    /// In debug builds, panics if the state contradicts itself.
    fn check_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        // A closed link discards changes, so it must never lead to a grant.
        assert!(!self.link.is_closed() || !self.is_before_grant());
        let is_revoked_or_ended = matches!(
            self.stage,
            Stage::Granted {
                revoke_at: None,
                ..
            } | Stage::Fencing
                | Stage::Ended { .. }
        );
        // The source fences only after revoking its grant, and grants nothing after an outcome.
        assert_eq!(self.outcome.is_some(), is_revoked_or_ended);
    }
}

/// Returns `true` for the error with which Redis, Valkey 8 and earlier Shoal releases answer
/// `CLUSTER SYNCSLOTS`.
fn is_unknown_subcommand(error: &str) -> bool {
    let error = error.to_ascii_lowercase();
    error.starts_with("err unknown subcommand")
}
