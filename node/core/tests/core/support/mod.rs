//! Test harness that drives a data plane with a virtual clock and in-memory I/O.
#![allow(unreachable_pub, reason = "a module shared by test files")]
#![allow(dead_code, reason = "every test file uses its own part of the rig")]

pub mod files;
pub mod net;
pub mod pair;

use core::fmt::Display;
use core::time::Duration;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use shoal_config::{Config, Host};
use shoal_core::{
    ClientId, DataEvent, DataPlane, DiskAnswer, DiskOperation, DiskRequest, Lane, MemoryDisk,
    NotApplied, PeerInfo, PrimaryLinkInput, ToControl, ToData,
};
use shoal_slots::{ClusterState, ClusterView, Instant, NodeId, Now, SlotSet, ViewNode};

/// The time at which every test starts: 2026-01-01.
pub const START: Now = Now {
    instant: Instant::from_micros(1_000_000),
    unix_micros: 1_767_225_600_000_000,
};

/// A server under test: a data plane (the state machine for clients, keys, replication and
/// persistence) with its emitted events, a virtual clock and an in-memory disk.
pub struct Rig {
    pub plane: DataPlane,
    pub now: Now,
    pub events: Vec<DataEvent>,
    pub log: Vec<String>,
    pub closed: BTreeSet<ClientId>,
    pub disk: MemoryDisk,
    /// While true, disk operations stay queued. Only synchronous operations (`Lane::Now`) still
    /// run.
    pub disk_stalls: bool,
    /// While true, every write to a file fails.
    pub disk_is_full: bool,
    pub disk_queue: VecDeque<DiskRequest>,
    /// The duration reported for each disk operation.
    pub disk_latency: Duration,
    /// If set, the next `CONFIG SET` that the I/O driver has to apply fails with this error.
    pub options_refused: Option<NotApplied>,
}

struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _path: &[u8]) -> Result<Vec<u8>, String> {
        Err("no files here".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}

pub fn config(text: &str) -> Config {
    let mut config = Config::new();
    config
        .load(None, text.as_bytes(), &mut NoFiles)
        .expect("a valid configuration");
    config
}

impl Rig {
    /// Creates a standalone server. `text` holds lines of redis.conf.
    pub fn standalone(text: &str) -> Self {
        Self::seeded(text, 1)
    }

    pub fn seeded(text: &str, seed: u64) -> Self {
        let plane = DataPlane::new(config(text), seed, START);
        Self {
            plane,
            now: START,
            events: Vec::new(),
            log: Vec::new(),
            closed: BTreeSet::new(),
            disk: MemoryDisk::default(),
            disk_stalls: false,
            disk_is_full: false,
            options_refused: None,
            disk_queue: VecDeque::new(),
            disk_latency: Duration::from_millis(2),
        }
    }

    /// Creates a server that starts loading from `disk`, without firing any timers.
    pub fn from_disk(text: &str, disk: MemoryDisk) -> Self {
        let mut rig = Self::standalone(text);
        rig.plane = DataPlane::from_disk(config(text), 2, START);
        rig.disk = disk;
        rig.drain();
        rig
    }

    /// Creates a server that starts from `disk`, and runs it until it has loaded its data. `text`
    /// holds lines of redis.conf.
    pub fn boot(text: &str, disk: MemoryDisk) -> Self {
        let mut rig = Self::from_disk(text, disk);
        rig.run_pending();
        rig
    }

    pub fn with_clients<const N: usize>(mut self) -> (Self, [ClientId; N]) {
        let clients = core::array::from_fn(|_| self.client());
        (self, clients)
    }

    /// Ends a stall of the disk and runs everything that was waiting for it.
    pub fn resume_disk(&mut self) {
        self.disk_stalls = false;
        self.run_pending();
    }

    /// Executes the next queued disk operation. Returns `false` if there is none.
    pub fn disk_step(&mut self) -> bool {
        let Some(request) = self.disk_queue.pop_front() else {
            return false;
        };
        self.execute_disk_request(request);
        true
    }

    fn execute_disk_request(&mut self, request: DiskRequest) {
        if self.disk_is_full && matches!(request.operation, DiskOperation::Write { .. }) {
            self.disk.fail_after(0, files::full());
        }
        let answer = DiskAnswer {
            ticket: request.ticket,
            result: self.disk.execute(request.operation),
            took: self.disk_latency,
        };
        self.plane.handle_disk_result(self.now, answer);
    }

    /// Processes all pending events and due timers without advancing the clock.
    pub fn run_pending(&mut self) {
        self.drain();
        while self
            .plane
            .poll_timeout()
            .is_some_and(|due| due <= self.now.instant)
        {
            self.plane.handle_timeout(self.now);
            self.drain();
        }
    }

    /// Creates a cluster node with the given view. `text` holds further lines of redis.conf.
    pub fn cluster(view: ClusterView, text: &str) -> Self {
        let mut rig = Self::standalone(&format!("cluster-enabled yes\n{text}"));
        rig.set_view(view);
        rig
    }

    pub fn control(&mut self, message: ToData) {
        self.plane.handle_control(self.now, message);
        self.drain();
    }

    /// Passes a new view of the cluster, as the control plane does.
    pub fn set_view(&mut self, view: ClusterView) {
        self.control(ToData::View(Arc::new(view)));
    }

    /// Makes this cluster node a replica, as the control plane does.
    pub fn become_replica_of(&mut self, primary: NodeId, host: &str, port: u16) {
        let host = host.into();
        self.control(ToData::BecomeReplicaOf {
            primary,
            host,
            port,
        });
    }

    pub fn client(&mut self) -> ClientId {
        self.client_from("127.0.0.1:50000")
    }

    pub fn resp3_client(&mut self) -> ClientId {
        let client = self.client();
        self.ask(client, "HELLO 3");
        client
    }

    pub fn client_from(&mut self, addr: &str) -> ClientId {
        let peer = PeerInfo {
            addr: addr.into(),
            local_addr: "127.0.0.1:6379".into(),
            ..PeerInfo::default()
        };
        self.plane.connect(self.now, peer).expect("accepted")
    }

    /// Connects a replica that starts a full resync, and discards the snapshot.
    ///
    /// The server needs `repl-diskless-sync no`, so that the snapshot is not delayed.
    pub fn replica(&mut self) -> ClientId {
        let replica = self.client();
        self.ask(replica, "REPLCONF capa psync2");
        let reply = self.ask(replica, "PSYNC ? -1");
        assert!(reply.starts_with("+FULLRESYNC "), "{reply}");
        replica
    }

    pub fn disconnect(&mut self, client: ClientId) {
        self.plane.handle_closed(self.now, client);
    }

    /// Passes input from the link to the primary, without collecting events.
    pub fn primary_link(&mut self, input: PrimaryLinkInput<'_>) {
        self.plane.handle_primary_link(self.now, input);
    }

    /// Passes input from a client, without collecting events or reading the reply.
    pub fn write(&mut self, client: ClientId, bytes: &[u8]) {
        self.plane.handle_input(self.now, client, bytes);
    }

    pub fn send(&mut self, client: ClientId, bytes: &[u8]) -> String {
        self.write(client, bytes);
        self.drain();
        self.read(client)
    }

    /// Sends one command, with arguments separated by single spaces, and returns the reply.
    pub fn ask(&mut self, client: ClientId, command: &str) -> String {
        self.send(client, &encode(command))
    }

    /// Sends one command whose arguments may contain any bytes.
    pub fn call(&mut self, client: ClientId, args: &[&[u8]]) -> String {
        self.send(client, &encode_args(args))
    }

    /// Sends a command and then calls [`Self::run_pending`]. Discards an immediate reply.
    pub fn ask_and_run(&mut self, client: ClientId, command: &str) {
        self.ask(client, command);
        self.run_pending();
    }

    /// Sends the commands one at a time, and discards their replies.
    pub fn ask_all(&mut self, client: ClientId, commands: &[&str]) {
        for command in commands {
            self.ask(client, command);
        }
    }

    /// Sends `MULTI` and then the commands, and discards the replies. The transaction stays open.
    pub fn multi(&mut self, client: ClientId, commands: &[&str]) {
        self.ask(client, "MULTI");
        self.ask_all(client, commands);
    }

    /// Sends a command and asserts that the reply is `expected`.
    #[track_caller]
    pub fn expect(&mut self, client: ClientId, command: &str, expected: &str) {
        assert_eq!(self.ask(client, command), expected, "{command}");
    }

    /// Sends a command and asserts that the reply starts with `prefix`.
    #[track_caller]
    pub fn expect_prefix(&mut self, client: ClientId, command: &str, prefix: &str) {
        let reply = self.ask(client, command);
        assert!(reply.starts_with(prefix), "{command}: {reply}");
    }

    /// Sends a command and asserts that the reply contains `part`.
    #[track_caller]
    pub fn expect_contains(&mut self, client: ClientId, command: &str, part: &str) {
        let reply = self.ask(client, command);
        assert!(reply.contains(part), "{command}: {reply}");
    }

    /// Sends a command and asserts that it blocks.
    #[track_caller]
    pub fn block(&mut self, client: ClientId, command: &str) {
        self.expect(client, command, "");
    }

    /// Returns a field of `INFO`, which must exist.
    pub fn info(&mut self, client: ClientId, name: &str) -> String {
        let info = self.ask(client, "INFO everything");
        info_field(&info, name).expect(name).to_owned()
    }

    pub fn stat(&mut self, client: ClientId, name: &str) -> u64 {
        self.info(client, name).parse().expect(name)
    }

    /// Consumes and returns the client's pending output.
    pub fn read(&mut self, client: ClientId) -> String {
        String::from_utf8_lossy(&self.read_bytes(client)).into_owned()
    }

    /// Consumes the client's pending output and asserts that it is `expected`.
    #[track_caller]
    pub fn expect_output(&mut self, client: ClientId, expected: &str) {
        assert_eq!(self.read(client), expected);
    }

    pub fn read_bytes(&mut self, client: ClientId) -> Vec<u8> {
        let mut all = Vec::new();
        loop {
            let piece = self.plane.output(client).to_vec();
            if piece.is_empty() {
                return all;
            }
            self.plane.output_written(client, piece.len());
            all.extend_from_slice(&piece);
        }
    }

    /// Advances the clock, firing each timer at its deadline.
    pub fn advance(&mut self, time: Duration) {
        let end = self.now.instant + time;
        while let Some(due) = self.plane.poll_timeout().filter(|due| *due <= end) {
            self.set_time(due.max(self.now.instant));
            self.plane.handle_timeout(self.now);
            self.drain();
        }
        self.set_time(end);
        self.plane.handle_timeout(self.now);
        self.drain();
    }

    pub fn advance_ms(&mut self, millis: u64) {
        self.advance(Duration::from_millis(millis));
    }

    fn set_time(&mut self, instant: Instant) {
        let passed = instant.since(self.now.instant);
        self.now.instant = instant;
        self.now.unix_micros += passed.as_micros() as u64;
    }

    /// Collects all events and, unless the disk is stalled, executes queued disk operations.
    pub fn drain(&mut self) {
        loop {
            self.take_events();
            if self.disk_stalls || !self.disk_step() {
                return;
            }
        }
    }

    fn take_events(&mut self) {
        while let Some(event) = self.plane.poll_event() {
            match event {
                DataEvent::Disk(request) if request.lane == Lane::Now => {
                    self.execute_disk_request(request)
                }
                DataEvent::Disk(request) => self.disk_queue.push_back(request),
                DataEvent::Log { text, .. } => self.log.push(text),
                DataEvent::Close(client) => {
                    self.closed.insert(client);
                }
                DataEvent::OptionsChanged { ticket, names } => {
                    let applied = self.options_refused.take().map_or(Ok(()), Err);
                    self.plane.options_applied(self.now, ticket, applied);
                    self.events
                        .push(DataEvent::OptionsChanged { ticket, names });
                }
                other => self.events.push(other),
            }
        }
    }

    pub fn has_event(&self, is_wanted: impl Fn(&DataEvent) -> bool) -> bool {
        self.events.iter().any(is_wanted)
    }

    pub fn has_exited(&self) -> bool {
        self.has_event(|event| matches!(event, DataEvent::Shutdown(_)))
    }

    pub fn logged(&self, part: &str) -> bool {
        self.log.iter().any(|line| line.contains(part))
    }

    pub fn count_logged(&self, part: &str) -> usize {
        self.log.iter().filter(|line| line.contains(part)).count()
    }

    /// Runs a `CONFIG SET` that waits for the control plane, which confirms it. Discards the other
    /// messages for the control plane.
    #[track_caller]
    pub fn set_cluster_option(&mut self, client: ClientId, name_and_value: &str) {
        self.block(client, &format!("CONFIG SET {name_and_value}"));
        for message in self.messages() {
            if let ToControl::ConfirmOptions { ticket, reply } = message {
                self.control(ToData::AdminReply { ticket, reply });
            }
        }
        assert_eq!(self.read(client), "+OK\r\n");
    }

    pub fn messages(&mut self) -> Vec<ToControl> {
        core::iter::from_fn(|| self.plane.poll_to_control()).collect()
    }
}

#[track_caller]
pub fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in {text}");
}

/// Encodes a space-separated command as a RESP array of bulk strings.
pub fn encode(command: &str) -> Vec<u8> {
    encode_args(command.split(' '))
}

pub fn encode_args(args: impl IntoIterator<Item: AsRef<[u8]>>) -> Vec<u8> {
    let args: Vec<_> = args.into_iter().collect();
    let args: Vec<&[u8]> = args.iter().map(AsRef::as_ref).collect();
    let mut out = Vec::new();
    shoal_resp::write_command(&mut out, &args);
    out
}

/// Encodes a value as a RESP bulk string.
pub fn bulk(value: impl Display) -> String {
    let text = value.to_string();
    format!("${}\r\n{text}\r\n", text.len())
}

/// Decodes a string from the JSON captures, which store bytes above 127 as Latin-1 characters.
pub fn latin1(text: &str) -> Vec<u8> {
    text.chars().map(|c| c as u8).collect()
}

pub fn info_field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let value = |line: &'a str| line.strip_prefix(name)?.strip_prefix(':');
    info.lines().find_map(value)
}

pub fn node_id(letter: u8) -> NodeId {
    NodeId::parse(&[letter; 40]).expect("a letter")
}

/// Returns test cluster node `n`, which has port 21300 + `n`.
pub fn node(n: u8) -> ViewNode {
    ViewNode::new(node_id(b'a' + n), "127.0.0.1", 21300 + u16::from(n))
}

/// Returns a cluster that is up and in which this node owns every slot.
pub fn whole_cluster() -> ClusterView {
    split_cluster(&SlotSet::full(), None)
}

/// Returns a cluster that is up and in which this node owns slots 0-8191 and node 1 the rest.
pub fn half_a_cluster() -> ClusterView {
    let half = |range: &str| range.parse().expect("a range of slots");
    split_cluster(&half("0-8191"), Some(&half("8192-16383")))
}

/// Returns the view of a healthy cluster in which this node owns the slots `mine`. If `theirs` is
/// given, a second node owns those slots.
pub fn split_cluster(mine: &SlotSet, theirs: Option<&SlotSet>) -> ClusterView {
    let mut builder = ClusterView::builder(node(0));
    let me = builder.myself();
    builder.table_mut().assign(mine, me);
    if let Some(theirs) = theirs {
        let other = builder.add(node(1)).expect("room for a node");
        builder.table_mut().assign(theirs, other);
    }
    builder.state(ClusterState::Ok);
    builder.build()
}
