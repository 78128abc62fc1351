//! The primary that this node follows, and the link to it.
//!
//! `shoal_replication::Replica` speaks the protocol and counts the offset. What it decides is carried out by the plane
//! (`link.rs`); here is what is known of that primary besides.

use core::time::Duration;
use std::sync::Arc;

use bytes::BytesMut;
use shoal_acl::{Policy, User};
use shoal_replication::{
    DisconnectReason, History, LinkState, Received, Replica, ReplicaConfig, ReplicaEvent,
};
use shoal_slots::{Instant, NodeId, Now, ReplOffset};

use crate::data_plane::ClientId;
use crate::data_plane::clients::session::Session;
use crate::data_plane::event::{DataEvent, LogLevel, PeerInfo, PrimaryLinkInput};
use crate::data_plane::outbox::Outbox;
use crate::data_plane::persistence::loading::IncomingCopy;
use crate::messages::{PrimaryLinkStatus, Ticket, ToControl};

/// Whose rights our primary has, as `CLIENT LIST` says it.
const SUPERUSER: &[u8] = b"(superuser)";

/// The primary that this node follows.
#[derive(Debug)]
pub(crate) struct PrimaryLink {
    /// Its id, in a cluster.
    node: Option<NodeId>,
    pub(crate) host: String,
    pub(crate) port: u16,
    pub(crate) link: Replica,
    /// The dataset that is arriving.
    pub(crate) incoming: Option<Box<IncomingCopy>>,
    /// The control plane waits until the stream is applied up to here.
    awaited: Option<ReplOffset>,
    /// The request to confirm the primary on the cluster bus, if this connection needed one.
    confirmation: Option<Ticket>,
    /// The shell was told not to read on.
    paused: bool,
    /// When it was connected last, and when a snapshot then began to arrive.
    asked: Option<(Now, Now)>,
    /// Both ends of the connection.
    ends: PeerInfo,
    /// What `CLIENT ID` would answer it, and since when: it is one of the clients as soon as its stream flows.
    as_client: Option<(u64, Now)>,
    /// Keys of the primary that cannot be held here were left out: this is no copy to stand for election with.
    pub(crate) is_partial: bool,
    /// Why the stream does not flow, if that is known.
    pub(crate) failure: Option<String>,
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
            link: Replica::new(config, history, now),
            incoming: None,
            awaited: None,
            confirmation: None,
            paused: false,
            asked: None,
            ends: PeerInfo::default(),
            as_client: None,
            is_partial: false,
            failure: None,
        }
    }

    /// Bytes, or news, of the connection.
    pub(crate) fn handle_input(&mut self, input: PrimaryLinkInput<'_>, outbox: &mut Outbox) {
        let now = outbox.now;
        match input {
            PrimaryLinkInput::Addresses { primary, local } => {
                self.ends.addr = primary.to_owned();
                self.ends.local_addr = local.to_owned();
            }
            PrimaryLinkInput::Connected => {
                self.asked = Some((now, now));
                self.link.handle_connected(now);
            }
            PrimaryLinkInput::Closed => {
                if self.is_up() {
                    outbox.log(LogLevel::Notice, "Connection with master lost.");
                }
                let why = match self.is_syncing() {
                    true => {
                        "The connection ended before the primary had sent a copy: its log may say why"
                    }
                    false => "There is no connection to the primary",
                };
                self.failure.get_or_insert_with(|| why.to_owned());
                self.link.handle_closed(now);
            }
            PrimaryLinkInput::Bytes(bytes) => {
                self.link.handle_bytes(now, &mut BytesMut::from(bytes));
            }
        }
    }

    /// What the protocol wants done.
    pub(crate) fn poll_event(&mut self) -> Option<ReplicaEvent> {
        self.link.poll_event()
    }

    /// Sends pending bytes, and asks the control plane to confirm the primary if necessary.
    pub(crate) fn send(&mut self, outbox: &mut Outbox) {
        while let Some(bytes) = self.link.poll_transmit() {
            outbox.push(DataEvent::PrimaryLinkWrite(bytes));
        }
        if let Some(primary) = self.link.unconfirmed_primary()
            && self.confirmation.is_none()
        {
            let ticket = *self.confirmation.insert(outbox.draw_ticket());
            outbox.tell_control(ToControl::ConfirmPrimary { ticket, primary });
        }
    }

    /// Continues the handshake, unless the confirmation was requested for an earlier connection.
    pub(crate) fn confirm(&mut self, ticket: Ticket) {
        if self.confirmation == Some(ticket) {
            self.link.confirm_primary();
        }
    }

    /// Requests a connection. In a cluster, `expected` is the node that has to answer.
    pub(crate) fn connect(&mut self, expected: Option<NodeId>, outbox: &mut Outbox) {
        self.link.expect_primary(expected);
        self.confirmation = None;
        self.paused = false;
        let (host, port) = (self.host.clone(), self.port);
        let text = format!("Connecting to MASTER {host}:{port}");
        outbox.log(LogLevel::Notice, text);
        outbox.push(DataEvent::ConnectPrimary { host, port });
    }

    /// The stream flows.
    pub(crate) fn note_up(&mut self) {
        self.failure = None;
    }

    /// The primary begins to send a snapshot.
    pub(crate) const fn snapshot_begins(&mut self, now: Now) {
        if let Some((_, answered)) = &mut self.asked {
            *answered = now;
        }
    }

    /// Ends the connection, and says why.
    pub(crate) fn disconnect(&mut self, reason: &DisconnectReason, outbox: &mut Outbox) {
        if let Some(text) = describe(reason) {
            // These two are only what followed from something that is known already.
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

    /// The data is not that of the primary any more, for this reason: everything is copied anew.
    pub(crate) fn refuse(&mut self, why: String, now: Now) {
        self.failure = Some(why);
        self.link.refuse(now);
    }

    /// Lends the commands that wait to be applied.
    pub(crate) fn lend_received(&mut self) -> Option<Received> {
        self.link.lend_received()
    }

    /// Lets the shell read on, or not. Call it when everything was looked at.
    pub(crate) fn pace(&mut self, outbox: &mut Outbox) {
        if self.paused == self.has_room() {
            self.paused = !self.paused;
            outbox.push(DataEvent::PausePrimaryLink(self.paused));
        }
    }

    /// Whether it has become one of the clients, and needs a number as such.
    pub(crate) fn wants_number(&self) -> bool {
        self.is_up() && self.as_client.is_none()
    }

    pub(crate) const fn set_number(&mut self, number: u64, now: Now) {
        self.as_client = Some((number, now));
    }

    /// The id of the primary, in a cluster.
    pub(crate) const fn node(&self) -> Option<NodeId> {
        self.node
    }

    pub(crate) const fn set_node(&mut self, node: NodeId) {
        self.node = Some(node);
    }

    /// The control plane waits until the stream is applied up to here.
    pub(crate) const fn await_offset(&mut self, offset: ReplOffset) {
        self.awaited = Some(offset);
    }

    /// What is to be said of our clock and our primary's, if a snapshot that we asked for was begun at this time (in seconds since
    /// 1970) by the primary's clock. Nothing else in the protocol tells its time.
    pub(crate) fn compare_clocks(&self, created: i64) -> Option<String> {
        /// Smaller differences do no harm.
        const TOLERATED_SECS: i64 = 30;
        const WHAT_FOR: &str = "A replica hides keys whose time to live is over by its own clock: let both follow the same time \
             server (NTP).";
        let (asked, answered) = self.asked?;
        let age = asked.unix().secs().saturating_sub(created);
        let ahead = created.saturating_sub(answered.unix().secs());
        if age > TOLERATED_SECS {
            return Some(format!(
                "The snapshot of our primary was begun {age} s before we asked for it. Unless it was made for another replica, too, \
                 our clock is ahead of the primary's. {WHAT_FOR}"
            ));
        }
        (ahead > TOLERATED_SECS).then(|| {
            format!("Our clock is at least {ahead} s behind that of our primary. {WHAT_FOR}")
        })
    }

    /// Until when our data was kept up to date.
    pub(crate) fn fresh_until(&self, now: Now) -> Option<Instant> {
        let now = self.is_up().then_some(now.instant);
        now.or(self.link.down_since())
    }

    pub(crate) fn is_at(&self, host: &str, port: u16) -> bool {
        self.host == host && self.port == port
    }

    /// The primary among the clients. It has no session; this one is made to be looked at.
    pub(crate) fn session(&self) -> Option<Session> {
        let (number, since) = self.as_client?;
        let mut ends = self.ends.clone();
        if ends.addr.is_empty() {
            ends.addr = self.address();
        }
        let user = Arc::new(User::new(SUPERUSER, Policy::default()));
        let mut session = Session::new(ClientId::NOBODY, number, ends, &user, since);
        session.db = self.stream_db() as usize;
        session.last_active = self.link.last_io();
        Some(session)
    }

    /// As `CLIENT KILL` is told it.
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

    /// A full synchronisation is under way.
    pub(crate) fn is_syncing(&self) -> bool {
        self.link.link() == LinkState::Syncing
    }

    pub(crate) fn offset(&self) -> ReplOffset {
        self.link.offset()
    }

    /// Whether the offset that is waited for was reached. True once.
    pub(crate) fn has_arrived(&mut self) -> bool {
        let offset = self.offset();
        self.awaited.take_if(|awaited| *awaited <= offset).is_some()
    }

    /// The same with what was received and waits to be applied.
    pub(crate) fn received_offset(&self) -> ReplOffset {
        self.link.received_offset()
    }

    /// What we could continue from.
    pub(crate) const fn history(&self) -> Option<History> {
        self.link.history()
    }

    /// The database that the stream has selected.
    pub(crate) const fn stream_db(&self) -> u32 {
        self.link.selected_db()
    }

    pub(crate) fn set_config(&mut self, config: ReplicaConfig) {
        *self.link.config_mut() = config;
    }

    /// Whether what the link brings has room.
    fn has_room(&self) -> bool {
        let incoming = self.incoming.as_ref();
        self.link.wants_bytes() && incoming.is_none_or(|incoming| incoming.has_room())
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.link.poll_timeout()
    }

    /// How long nothing was heard of the primary.
    pub(crate) fn silence(&self, now: Now) -> Duration {
        now.instant.since(self.link.last_io())
    }

    pub(crate) fn down_for(&self, now: Now) -> Option<Duration> {
        self.link.down_since().map(|since| now.instant.since(since))
    }

    /// How many bytes of the snapshot were announced (0: unknown) and have come.
    pub(crate) fn sync_progress(&self) -> (u64, u64) {
        self.incoming
            .as_ref()
            .map_or((0, 0), |incoming| incoming.progress())
    }

    /// The word of `ROLE`.
    pub(crate) fn state_word(&self) -> &'static str {
        match self.link.link() {
            LinkState::Down => "connect",
            LinkState::Connecting if self.link.is_in_handshake() => "handshake",
            LinkState::Connecting => "connecting",
            LinkState::Syncing => "sync",
            LinkState::Up => "connected",
        }
    }

    /// How far the link is; `has_keys` says whether there are any here.
    pub(crate) fn status(&self, has_keys: bool) -> PrimaryLinkStatus {
        if self.is_partial {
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
                has_data: has_keys && self.link.history().is_some(),
            }
        }
    }
}

/// Why the link ended, for the log; `None` if that is no fault.
fn describe(reason: &DisconnectReason) -> Option<String> {
    Some(match reason {
        DisconnectReason::Closed | DisconnectReason::Stopped => return None,
        DisconnectReason::Timeout => "MASTER timeout: no data nor PING received...".to_owned(),
        DisconnectReason::HandshakeTimeout => "Timeout connecting to the MASTER...".to_owned(),
        DisconnectReason::PayloadTimeout => {
            "Timeout receiving bulk data from MASTER... If the problem persists \
                 try to set the 'repl-timeout' parameter in redis.conf to a larger value."
                .to_owned()
        }
        DisconnectReason::Refused(line) => format!("MASTER refused: {}", line.escape_ascii()),
        DisconnectReason::HandOverRefused(line) => format!(
            "Master does not support PSYNC or is in error state (reply: {})",
            line.escape_ascii()
        ),
        DisconnectReason::AuthRefused(line) => {
            format!("Unable to AUTH to MASTER: {}", line.escape_ascii())
        }
        DisconnectReason::Aborted(line) => {
            format!(
                "MASTER aborted replication with an error: {}",
                line.escape_ascii()
            )
        }
        DisconnectReason::Line(error) => format!("Bad protocol from MASTER: {error}"),
        DisconnectReason::Stream(error) => {
            format!("Bad replication stream from MASTER: {error}")
        }
        DisconnectReason::LoadFailed => {
            "Failed trying to load the MASTER synchronization DB, starting again.".to_owned()
        }
        DisconnectReason::NotApplicable => {
            "This replica has not what its master has any more: it will copy everything anew."
                .to_owned()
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
