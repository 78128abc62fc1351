//! Drivers that put each state machine into a given stage.

use std::time::Duration;

use shoal_migration::{
    Args, Export, ExportEvent, Failure, Import, ImportEvent, Instant, Message, MessageError,
    MigrationConfig, MigrationId, NodeId, Now, Outcome, Plan, SlotSet, SourceStatus,
};

/// The implementation at the other end of the connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Peer {
    Shoal,
    /// A peer without extensions.
    Valkey,
}

pub(crate) const PEERS: [Peer; 2] = [Peer::Shoal, Peer::Valkey];
pub(crate) const CAPA: Message = Message::Capa { extensions: true };
pub(crate) const MILLISECOND: Duration = Duration::from_millis(1);
pub(crate) const SECOND: Duration = Duration::from_secs(1);
/// The default of `MigrationConfig::node_timeout`.
pub(crate) const NODE_TIMEOUT: Duration = Duration::from_secs(15);

pub(crate) fn id(digit: u8) -> MigrationId {
    MigrationId::parse(&[digit; 40]).unwrap()
}

pub(crate) fn node(digit: u8) -> NodeId {
    NodeId::parse(&[digit; 40]).unwrap()
}

pub(crate) fn slots(text: &str) -> SlotSet {
    text.parse().unwrap()
}

pub(crate) fn plan() -> Plan {
    Plan::new(id(b'1'), node(b'a'), node(b'b'), slots("0-9"))
}

pub(crate) fn encode(message: &Message) -> Vec<u8> {
    let mut bytes = Vec::new();
    message.encode(&mut bytes);
    bytes
}

/// Parses one RESP command.
pub(crate) fn decode(bytes: &[u8]) -> Result<Message, MessageError> {
    let mut parser = shoal_resp::RequestParser::new(shoal_resp::Limits::default());
    parser.parse(bytes).unwrap();
    Message::parse(parser.args(bytes))
}

/// Parses a command whose arguments are separated by spaces.
pub(crate) fn parse(line: &str) -> Result<Message, MessageError> {
    let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    Message::parse(Args::from_slices(&args))
}

pub(crate) fn failed(failure: impl Into<Failure>) -> Outcome {
    Outcome::Failed(failure.into())
}

/// An export with its clock and its node's status.
pub(crate) struct Source {
    pub(crate) export: Export,
    pub(crate) now: Now,
    pub(crate) status: SourceStatus,
}

impl Source {
    pub(crate) fn new() -> Self {
        let (now, mut status) = (Now::default(), SourceStatus::default());
        (status.may_pause, status.cluster_ok) = (true, true);
        let export = Export::new(now, plan(), MigrationConfig::default());
        Self {
            export,
            now,
            status,
        }
    }

    /// Returns an export in `state`, with all of its output written.
    pub(crate) fn at(state: &str, peer: Peer) -> Self {
        let mut source = Self::new();
        while source.export.state() != state {
            match source.export.state() {
                "connecting" => source.export.handle_connected(None, None),
                "reading-establish-response" => source.receive_bytes(b"+OK\r\n"),
                "waiting-to-snapshot" if peer == Peer::Shoal => source.receive(&CAPA),
                "waiting-to-snapshot" => source.wait(20 * MILLISECOND),
                "snapshotting" => {
                    source.status.all_sent = true;
                    source.advance();
                }
                "replicating" => {
                    let request = encode(&Message::RequestPause);
                    source.export.handle_bytes(source.now, &request);
                }
                "waiting-to-pause" => source.advance(),
                "failover-paused" => source.receive(&Message::RequestFailover),
                other => panic!("{other} does not lead to {state}"),
            }
            source.flush();
        }
        source
    }

    pub(crate) fn configure(&mut self, change: impl FnOnce(&mut MigrationConfig)) {
        let mut config = MigrationConfig::default();
        change(&mut config);
        self.export.set_config(config);
    }

    pub(crate) fn advance(&mut self) {
        self.export.advance(self.now, self.status);
    }

    pub(crate) fn receive_bytes(&mut self, bytes: &[u8]) {
        self.export.handle_bytes(self.now, bytes);
        self.advance();
    }

    pub(crate) fn receive(&mut self, message: &Message) {
        self.receive_bytes(&encode(message));
    }

    /// Lets time pass, and advances the export only when `poll_timeout` requires it.
    pub(crate) fn wait(&mut self, duration: Duration) {
        let end = self.now.instant + duration;
        while let Some(at) = next_timeout(self.export.poll_timeout(), self.now, end) {
            self.now.instant = at;
            self.advance();
        }
        self.now.instant = end;
    }

    /// Writes all output. Returns the messages in it, except for keepalives.
    pub(crate) fn flush(&mut self) -> Vec<Message> {
        let mut messages = Vec::new();
        while let Some(bytes) = self.export.poll_transmit() {
            self.export.handle_written(bytes.len());
            if bytes.starts_with(b"*") {
                messages.extend(decode(&bytes).ok().filter(|it| *it != Message::Ack));
            }
        }
        messages
    }

    pub(crate) fn events(&mut self) -> Vec<ExportEvent> {
        std::iter::from_fn(|| self.export.poll_event()).collect()
    }

    pub(crate) fn outcome(&self) -> Option<Outcome> {
        self.export.outcome().cloned()
    }
}

/// An import with its clock.
pub(crate) struct Target {
    pub(crate) import: Import,
    pub(crate) now: Now,
    pub(crate) may_take_over: bool,
}

/// The number of inputs that lead an import to a stage.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Established,
    Receiving,
    ReplicatingSnapshot,
    PauseRequested,
    ReplicatingChanges,
    FailoverRequested,
    Granted,
    TakingOver,
    Unconfirmed,
}

impl Target {
    /// Returns an import after `step`, without pending events.
    pub(crate) fn at(step: Step, peer: Peer) -> Self {
        let now = Now::default();
        let mut import = Import::new(now, MigrationConfig::default());
        for input in 0..step as u8 {
            match input {
                0 => {
                    import.handle_message(now, &Message::Ack);
                    let extensions = peer == Peer::Shoal;
                    import.handle_message(now, &Message::Capa { extensions });
                }
                1 => import.handle_message(now, &Message::SnapshotEof),
                2 | 4 => import.handle_replicated(now),
                3 => import.handle_message(now, &Message::Paused),
                5 => import.handle_message(now, &Message::FailoverGranted),
                6 => import.advance(now, true),
                _ => import.handle_takeover(now, Ok(())),
            }
        }
        while import.poll_event().is_some() {}
        Self {
            import,
            now,
            may_take_over: true,
        }
    }

    pub(crate) fn advance(&mut self) {
        self.import.advance(self.now, self.may_take_over);
    }

    pub(crate) fn receive(&mut self, message: &Message) {
        self.import.handle_message(self.now, message);
        self.advance();
    }

    /// Lets time pass, and advances the import only when `poll_timeout` requires it.
    pub(crate) fn wait(&mut self, duration: Duration) {
        let end = self.now.instant + duration;
        while let Some(at) = next_timeout(self.import.poll_timeout(), self.now, end) {
            self.now.instant = at;
            self.advance();
        }
        self.now.instant = end;
    }

    /// Returns the pending events, except for keepalives.
    pub(crate) fn events(&mut self) -> Vec<ImportEvent> {
        let events = std::iter::from_fn(|| self.import.poll_event());
        let keepalive = ImportEvent::Send(Message::Ack);
        events.filter(|event| *event != keepalive).collect()
    }

    pub(crate) fn outcome(&self) -> Option<Outcome> {
        self.import.outcome().cloned()
    }
}

fn next_timeout(timeout: Option<Instant>, now: Now, end: Instant) -> Option<Instant> {
    let at = timeout.filter(|at| *at <= end)?;
    assert!(at > now.instant, "an expired timer makes the caller spin");
    Some(at)
}
