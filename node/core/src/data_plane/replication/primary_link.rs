//! A replica's link to its primary.
//!
//! `shoal_replication::Replica` implements the protocol and tracks the offset, and
//! `workflows/link.rs` handles its events. This module holds the remaining state of the connection.

use core::time::Duration;
use std::sync::Arc;

use shoal_acl::{HandshakeStep, NodeHandshake, Policy, User};
use shoal_replication::{
    Credentials, DisconnectReason, History, LinkState, Received, Replica, ReplicaConfig,
    ReplicaEvent,
};
use shoal_slots::{Instant, NodeId, Now, ReplOffset};

use crate::data_plane::base::{
    ClientId, DataEvent, LogLevel, MemberLogin, Outbox, PeerInfo, PrimaryLinkInput, Redaction,
};
use crate::data_plane::clients::Session;
use crate::data_plane::persistence::loading::IncomingSnapshot;
use crate::messages::{PrimaryLinkStatus, Ticket, ToControl};

/// The user name that `CLIENT LIST` shows for the primary.
const SUPERUSER: &[u8] = b"(superuser)";

/// The connection to this node's primary, and its replication state.
#[derive(Debug)]
pub(crate) struct PrimaryLink {
    /// The primary's node ID, in cluster mode.
    node: Option<NodeId>,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) link: Replica,
    /// The snapshot being received during a full resync.
    pub(crate) incoming: Option<Box<IncomingSnapshot>>,
    /// The replication offset that the control plane is waiting for, if any. This replica sends the
    /// control plane a status report as soon as it reaches that offset.
    awaited: Option<ReplOffset>,
    /// The ticket of the `ConfirmPrimary` request, which asks the control plane to verify the
    /// primary's identity over the cluster bus. `None` if no such request was sent for this
    /// connection.
    confirmation: Option<Ticket>,
    /// The check of the former shard's primary that this connection's full resync has requested.
    pub(crate) former_primary: Option<FormerPrimary>,
    /// Whether the I/O driver was asked to stop reading from the primary, because too much input is
    /// buffered.
    paused: bool,
    /// Two times from the latest sync: when the connection was established, and when the snapshot
    /// began to arrive. They are compared with the snapshot's creation time to detect clock skew
    /// between this node and the primary.
    sync_times: Option<(Now, Now)>,
    /// The local and remote addresses.
    addresses: PeerInfo,
    /// The primary's client ID in `CLIENT LIST`, and the time at which the link first came up.
    client_id: Option<(u64, Now)>,
    /// Whether the last full resync skipped keys of unsupported types. The dataset is then
    /// incomplete, so this replica must not be promoted by an election.
    pub(crate) has_skipped_keys: bool,
    /// The reason why the link is down, if known.
    pub(crate) failure: Option<String>,
    /// The offset by which elections rank a former primary until it has synchronized. Its later writes
    /// may be abandoned ones, which must not outrank those of its successor.
    pub(crate) ranking_offset: Option<ReplOffset>,
    /// Whether a managed node has loaded an AOF with a position, which is a copy even without keys.
    pub(crate) has_loaded_copy: bool,
    /// Whether the keys are too old for an election, because the node has lost its AOF.
    pub(crate) has_lost_aof: bool,
    login: Login,
    /// `masteruser` and `masterauth`, which `link` gets unless it is logged in as a node.
    credentials: Option<Credentials>,
}

/// The progress of a [`ToControl::ConfirmFormerPrimary`] request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FormerPrimary {
    pub(crate) ticket: Ticket,
    pub(crate) asked_at: Instant,
    pub(crate) has_replied: bool,
}

/// The state of the connection's login as `shoal-node`.
#[derive(Debug)]
enum Login {
    /// This node is not managed, or the primary has refused the login.
    None,
    /// The output of the replication handshake waits for this one.
    Pending(Box<NodeHandshake>),
    Done,
}

impl PrimaryLink {
    pub(crate) fn new(
        host: &str,
        port: u16,
        config: ReplicaConfig,
        history: Option<History>,
        now: Now,
    ) -> Self {
        Self {
            node: None,
            host: host.to_owned(),
            port,
            ranking_offset: None,
            has_loaded_copy: false,
            has_lost_aof: false,
            login: Login::None,
            credentials: config.credentials.clone(),
            link: Replica::new(config, history, now),
            incoming: None,
            awaited: None,
            confirmation: None,
            former_primary: None,
            paused: false,
            sync_times: None,
            addresses: PeerInfo::default(),
            client_id: None,
            has_skipped_keys: false,
            failure: None,
        }
    }

    /// Handles received bytes or a connection event.
    pub(crate) fn handle_input(&mut self, input: PrimaryLinkInput<'_>, outbox: &mut Outbox) {
        let now = outbox.now;
        match input {
            PrimaryLinkInput::Addresses { primary, local } => {
                self.addresses.addr = primary.to_owned();
                self.addresses.local_addr = local.to_owned();
            }
            PrimaryLinkInput::Connected => {
                self.sync_times = Some((now, now));
                self.link.handle_connected(now);
                if let Login::Pending(handshake) = &self.login {
                    outbox.push(DataEvent::PrimaryLinkWrite(handshake.challenge().into()));
                }
            }
            PrimaryLinkInput::Closed => {
                if self.is_up() {
                    outbox.log(LogLevel::Notice, "Connection with master lost.");
                }
                let why = if self.is_syncing() {
                    "The connection was closed during the full resync. Check the primary's log."
                } else {
                    "There is no connection to the primary"
                };
                self.failure.get_or_insert_with(|| why.to_owned());
                self.link.handle_closed(now);
            }
            PrimaryLinkInput::Bytes(bytes) => match &mut self.login {
                Login::Pending(handshake) => {
                    let step = handshake.handle_bytes(bytes);
                    self.continue_login(step, outbox);
                }
                _ => self.link.handle_slice(now, bytes),
            },
        }
    }

    fn continue_login(&mut self, step: HandshakeStep, outbox: &mut Outbox) {
        match step {
            HandshakeStep::Read => {}
            HandshakeStep::Write(bytes) => outbox.push(DataEvent::PrimaryLinkWrite(bytes.into())),
            HandshakeStep::LoggedIn => self.set_login(Login::Done),
            HandshakeStep::Refused(reason) => {
                let reason = outbox.redaction.error(reason);
                let text = format!("Connecting to MASTER without the node login: {reason}");
                outbox.log(LogLevel::Notice, text);
                self.set_login(Login::None);
            }
            HandshakeStep::Invalid(reason) => {
                let text = format!("Bad protocol from MASTER: {reason}");
                outbox.log(LogLevel::Warning, &text);
                self.failure = Some(text);
                outbox.push(DataEvent::ClosePrimaryLink);
                self.link.handle_closed(outbox.now);
            }
        }
    }

    fn set_login(&mut self, login: Login) {
        self.login = login;
        self.update_credentials();
    }

    fn update_credentials(&mut self) {
        let is_needed = !matches!(self.login, Login::Done);
        self.link.config_mut().credentials = self.credentials.clone().filter(|_| is_needed);
    }

    /// Returns the next event of the protocol state machine.
    pub(crate) fn poll_event(&mut self) -> Option<ReplicaEvent> {
        self.link.poll_event()
    }

    /// Passes the link's outgoing bytes to the I/O driver.
    ///
    /// If the handshake could not verify the primary's node ID, also asks the control plane to
    /// verify that ID over the cluster bus.
    pub(crate) fn send(&mut self, outbox: &mut Outbox) {
        while !matches!(self.login, Login::Pending(_))
            && let Some(bytes) = self.link.poll_transmit()
        {
            outbox.push(DataEvent::PrimaryLinkWrite(bytes));
        }
        if let Some(primary) = self.link.unconfirmed_primary()
            && self.confirmation.is_none()
        {
            let ticket = *self.confirmation.insert(outbox.new_ticket());
            outbox.send_to_control(ToControl::ConfirmPrimary { ticket, primary });
        }
    }

    /// Continues the handshake after the control plane has verified the primary's identity. Does
    /// nothing if `ticket` belongs to an earlier connection.
    pub(crate) fn confirm(&mut self, ticket: Ticket) {
        if self.confirmation == Some(ticket) {
            self.link.confirm_primary();
        }
        if let Some(former) = &mut self.former_primary {
            former.has_replied |= former.ticket == ticket;
        }
    }

    /// Asks the I/O driver to connect to the primary. In a cluster, `expected` is the node ID that
    /// the server at that address must have. With a `member`, the link logs in as a node.
    pub(crate) fn connect(
        &mut self,
        expected: Option<NodeId>,
        member: Option<MemberLogin>,
        outbox: &mut Outbox,
    ) {
        let host = member.as_ref().map(|member| member.ip.to_string());
        let pending = member.map(|mut member| Login::Pending(Box::new(member.begin())));
        self.set_login(pending.unwrap_or(Login::None));
        self.link.announce_coordinated_failover();
        self.link.expect_primary(expected);
        self.confirmation = None;
        self.former_primary = None;
        self.paused = false;
        let (host, port) = (host.unwrap_or_else(|| self.host.clone()), self.port);
        let text = format!("Connecting to MASTER {host}:{port}");
        outbox.log(LogLevel::Notice, text);
        outbox.push(DataEvent::ConnectPrimary { host, port });
    }

    /// Clears the last failure, because the link is up.
    pub(crate) fn note_up(&mut self) {
        self.ranking_offset = None;
        self.has_lost_aof = false;
        self.failure = None;
    }

    /// Records when the snapshot began to arrive.
    pub(crate) const fn snapshot_begins(&mut self, now: Now) {
        if let Some((_, snapshot_began)) = &mut self.sync_times {
            *snapshot_began = now;
        }
    }

    /// Closes the connection and logs the reason.
    pub(crate) fn disconnect(&mut self, reason: &DisconnectReason, outbox: &mut Outbox) {
        if let Some(text) = describe(reason, outbox.redaction) {
            // After a failed snapshot load or a failed command, `self.failure` already holds a more
            // specific message than `text`, so do not overwrite it.
            if !matches!(
                reason,
                DisconnectReason::LoadFailed | DisconnectReason::NotApplicable
            ) {
                self.failure = Some(text.clone());
            }
            outbox.log(LogLevel::Warning, text);
        }
        outbox.push(DataEvent::ClosePrimaryLink);
    }

    /// Forces a full resync because the dataset has diverged, and records `why`.
    pub(crate) fn refuse(&mut self, why: String, now: Now) {
        self.failure = Some(why);
        self.link.command_failed(now);
    }

    /// Takes the buffer of commands received from the primary, so that the caller can apply them.
    /// The caller must give it back with `Replica::take_back`.
    pub(crate) fn lend_received(&mut self) -> Option<Received> {
        self.link.lend_received()
    }

    /// Pauses or resumes reading from the primary. Call after processing all buffered input.
    pub(crate) fn pace(&mut self, outbox: &mut Outbox) {
        if self.paused == self.has_room() {
            self.paused = !self.paused;
            outbox.push(DataEvent::PausePrimaryLink(self.paused));
        }
    }

    /// Pauses reading from the primary until the next [`Self::pace`].
    pub(crate) fn pause(&mut self, outbox: &mut Outbox) {
        if !core::mem::replace(&mut self.paused, true) {
            outbox.push(DataEvent::PausePrimaryLink(true));
        }
    }

    /// Returns whether the primary must now be assigned a client ID for `CLIENT LIST`. The ID is
    /// assigned when the link first comes up.
    pub(crate) fn needs_client_id(&self) -> bool {
        self.is_up() && self.client_id.is_none()
    }

    pub(crate) const fn set_client_id(&mut self, number: u64, now: Now) {
        self.client_id = Some((number, now));
    }

    /// Returns the primary's node ID, in cluster mode.
    pub(crate) const fn node(&self) -> Option<NodeId> {
        self.node
    }

    pub(crate) const fn set_node(&mut self, node: NodeId) {
        self.node = Some(node);
    }

    /// Arranges for the control plane to get a status report once the replication stream has been
    /// applied up to `offset`.
    pub(crate) const fn await_offset(&mut self, offset: ReplOffset) {
        self.awaited = Some(offset);
    }

    /// Returns a warning if this node's clock appears to differ from the primary's.
    ///
    /// `created` is the `ctime` field of the primary's snapshot, in Unix seconds. The replication
    /// protocol carries no other reading of the primary's clock.
    pub(crate) fn compare_clocks(&self, created: i64) -> Option<String> {
        const TOLERATED_SECS: i64 = 30;
        const ADVICE: &str = "A replica uses its own clock to hide expired keys, so synchronize \
            both nodes with the same time server (NTP).";
        let (connected, snapshot_began) = self.sync_times?;
        let age = connected.unix().secs().saturating_sub(created);
        let ahead = created.saturating_sub(snapshot_began.unix().secs());
        if age > TOLERATED_SECS {
            return Some(format!(
                "Possible clock skew: the primary's snapshot is dated {age} s before this \
                 replica requested it. Unless the snapshot was started for another replica, this \
                 node's clock is ahead of the primary's. {ADVICE}"
            ));
        }
        (ahead > TOLERATED_SECS).then(|| {
            format!(
                "Clock skew: this node's clock is at least {ahead} s behind the primary's. \
                {ADVICE}"
            )
        })
    }

    /// Returns the last time at which the link was up.
    pub(crate) fn last_up_at(&self, now: Now) -> Option<Instant> {
        let now = self.is_up().then_some(now.instant);
        now.or(self.link.down_since())
    }

    /// Returns the time since this replica last received the stream, if it has since its start.
    pub(crate) fn data_age(&self, now: Now) -> Option<Duration> {
        let silence = self.is_up().then(|| self.silence(now));
        silence.or(self.down_for(now))
    }

    pub(crate) fn is_at(&self, host: &str, port: u16) -> bool {
        self.host == host && self.port == port
    }

    /// Builds a temporary session that represents the primary in commands such as `CLIENT LIST`.
    pub(crate) fn session(&self) -> Option<Session> {
        let (number, since) = self.client_id?;
        let mut addresses = self.addresses.clone();
        if addresses.addr.is_empty() {
            addresses.addr = self.address();
        }
        let user = Arc::new(User::new(SUPERUSER, Policy::default()));
        let mut session = Session::new(ClientId::REPLAY, number, addresses, &user, since);
        session.db = self.stream_db() as usize;
        session.last_active = self.link.last_io();
        Some(session)
    }

    /// Returns the primary's address in the format that `CLIENT KILL` accepts.
    pub(crate) fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    pub(crate) fn is_up(&self) -> bool {
        self.link.link() == LinkState::Up
    }

    /// Returns whether a full resync is in progress.
    pub(crate) fn is_syncing(&self) -> bool {
        self.link.link() == LinkState::Syncing
    }

    pub(crate) fn offset(&self) -> ReplOffset {
        self.link.offset()
    }

    /// Returns whether this replica has reached the offset passed to [`Self::await_offset`].
    /// Returns `true` only once per awaited offset.
    pub(crate) fn reached_awaited_offset(&mut self) -> bool {
        let offset = self.offset();
        self.awaited.take_if(|awaited| *awaited <= offset).is_some()
    }

    /// Returns the offset including commands that are received but not yet applied.
    pub(crate) fn received_offset(&self) -> ReplOffset {
        self.link.received_offset()
    }

    /// Returns the replication ID and offset to send in `PSYNC` for a partial resync, if they are
    /// known.
    pub(crate) const fn history(&self) -> Option<History> {
        self.link.history()
    }

    /// Returns the database selected in the replication stream.
    pub(crate) const fn stream_db(&self) -> u32 {
        self.link.selected_db()
    }

    pub(crate) fn set_config(&mut self, config: ReplicaConfig) {
        self.credentials.clone_from(&config.credentials);
        *self.link.config_mut() = config;
        self.update_credentials();
    }

    /// Returns whether more input can be accepted.
    fn has_room(&self) -> bool {
        let incoming = self.incoming.as_ref();
        self.link.wants_bytes() && incoming.is_none_or(|incoming| incoming.has_room())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.link.poll_timeout()
    }

    /// Returns the time since the last I/O with the primary.
    pub(crate) fn silence(&self, now: Now) -> Duration {
        now.instant.since(self.link.last_io())
    }

    pub(crate) fn down_for(&self, now: Now) -> Option<Duration> {
        self.link.down_since().map(|since| now.instant.since(since))
    }

    /// Returns the total size of the incoming snapshot and the number of bytes received so far. The
    /// total is 0 if it is unknown.
    pub(crate) fn sync_progress(&self) -> (u64, u64) {
        self.incoming
            .as_ref()
            .map_or((0, 0), |incoming| incoming.progress())
    }

    /// Returns the link state as `ROLE` reports it.
    pub(crate) fn state_name(&self) -> &'static str {
        match self.link.link() {
            LinkState::Down => "connect",
            LinkState::Connecting if self.link.is_in_handshake() => "handshake",
            LinkState::Connecting => "connecting",
            LinkState::Syncing => "sync",
            LinkState::Up => "connected",
        }
    }

    /// Returns the link status for the control plane. `has_copy` is whether this node has its shard's data.
    pub(crate) fn status(&self, has_copy: bool) -> PrimaryLinkStatus {
        if self.has_skipped_keys {
            PrimaryLinkStatus::Down {
                since: None,
                has_data: false,
            }
        } else if self.is_up() {
            PrimaryLinkStatus::Up {
                last_io: self.link.last_io(),
            }
        } else {
            PrimaryLinkStatus::Down {
                since: self.link.down_since(),
                has_data: has_copy && self.link.history().is_some(),
            }
        }
    }
}

/// Returns the log message for a disconnection, or `None` if it is not an error.
fn describe(reason: &DisconnectReason, redaction: Redaction) -> Option<String> {
    let shown = |reply: &[u8]| redaction.error(reply.escape_ascii());
    Some(match reason {
        DisconnectReason::Closed | DisconnectReason::Stopped => return None,
        DisconnectReason::Timeout => "MASTER timeout: no data nor PING received...".to_owned(),
        DisconnectReason::HandshakeTimeout => "Timeout connecting to the MASTER...".to_owned(),
        DisconnectReason::PayloadTimeout => {
            "Timeout receiving bulk data from MASTER... If the problem persists \
                 try to set the 'repl-timeout' parameter in redis.conf to a larger value."
                .to_owned()
        }
        DisconnectReason::Refused(line) => format!("MASTER refused: {}", shown(line)),
        DisconnectReason::HandOverRefused(line) => format!(
            "Master does not support PSYNC or is in error state (reply: {})",
            shown(line)
        ),
        DisconnectReason::AuthRefused(line) => {
            format!("Unable to AUTH to MASTER: {}", shown(line))
        }
        DisconnectReason::Aborted(line) => {
            format!("MASTER aborted replication with an error: {}", shown(line))
        }
        DisconnectReason::Line(error) => format!("Bad protocol from MASTER: {error}"),
        DisconnectReason::Stream(error) => {
            format!("Bad replication stream from MASTER: {error}")
        }
        DisconnectReason::LoadFailed => {
            "Failed trying to load the MASTER synchronization DB, starting again.".to_owned()
        }
        DisconnectReason::NotApplicable => {
            "Replica has diverged from its master; forcing a full resync.".to_owned()
        }
        DisconnectReason::WrongPrimary { found } => {
            let found = found.map_or("a standalone server".to_owned(), |id| format!("node {id}"));
            format!(
                "Not replicating: the master's address now belongs to {found}. Keeping the data \
                 until a failover or until the master returns."
            )
        }
        DisconnectReason::PrimaryUnconfirmed => {
            "Not replicating: the master does not answer on the cluster bus, so the server at its \
             address cannot be identified. Check that the master's bus port is reachable."
                .to_owned()
        }
        other => format!("Disconnected from MASTER: {other:?}"),
    })
}
