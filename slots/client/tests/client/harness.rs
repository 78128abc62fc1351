//! A driver whose nodes are scripted by the test. Nodes are identified by their ports.
//!
//! A connection has the number of its node. Further connections to that node add 10, 20 and so on.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::BytesMut;
use shoal_client::{
    Address, ClusterClient, Config, ConnectionId, Destination, Error, Event, Frame, Instant,
    Limits, Request, RequestId, Version,
};
use shoal_resp::{Decoder, encode};

pub(crate) struct Harness {
    pub(crate) client: ClusterClient,
    pub(crate) now: Instant,
    /// The events that report the result of a refresh.
    pub(crate) refreshes: Vec<Event>,
    connections: BTreeMap<u16, ConnectionId>,
}

impl Harness {
    /// Creates a client with the seed node 1.
    pub(crate) fn unconnected(configure: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(address(1));
        config.strict_order = false;
        // Keep CLUSTER SLOTS out of the scripts of tests that are not about refreshing.
        config.min_refresh_interval = Duration::from_secs(3600);
        configure(&mut config);
        Self {
            client: ClusterClient::new(config, 1, Instant::ORIGIN),
            now: Instant::ORIGIN,
            refreshes: Vec::new(),
            connections: BTreeMap::new(),
        }
    }

    /// Creates a client that has loaded a slot map. Node 1 owns the key `b` and has the replica 3.
    /// Node 2 owns the key `a`.
    pub(crate) fn with(configure: impl FnOnce(&mut Config)) -> Self {
        let mut harness = Self::unconnected(configure);
        harness.accept_handshake(1);
        harness.reply(1, &slots(&[(0, 8191, &[1, 3]), (8192, 16383, &[2])]));
        harness
    }

    pub(crate) fn new() -> Self {
        Self::with(|_| {})
    }

    /// Answers the handshake commands, if any, and returns the commands that follow them.
    pub(crate) fn accept_handshake(&mut self, port: u16) -> Vec<String> {
        let commands = self.sent(port);
        let is_handshake = |command: &String| {
            ["READONLY", "HELLO 3", "CLIENT CAPA cluster"].contains(&command.as_str())
        };
        if !commands.iter().all(is_handshake) {
            return commands;
        }
        self.reply(port, &"+OK\r\n".repeat(commands.len()));
        self.sent(port)
    }

    pub(crate) fn submit(&mut self, request: Request) -> RequestId {
        self.client.submit(self.now, request).unwrap()
    }

    /// Returns the ports of the open connections.
    pub(crate) fn open(&mut self) -> Vec<u16> {
        while let Some(event) = self.client.poll_event() {
            match event {
                Event::Connect {
                    connection,
                    address,
                } => {
                    let mut names = (address.port..).step_by(10);
                    let name = names.find(|name| !self.connections.contains_key(name));
                    self.connections.insert(name.unwrap(), connection);
                }
                Event::Close { connection } => self.connections.retain(|_, id| *id != connection),
                event => self.refreshes.push(event),
            }
        }
        self.connections.keys().copied().collect()
    }

    pub(crate) fn connection(&mut self, port: u16) -> ConnectionId {
        assert!(self.open().contains(&port), "no connection to node {port}");
        self.connections[&port]
    }

    /// Writes the output for a node, and returns it as one line per command.
    pub(crate) fn sent(&mut self, port: u16) -> Vec<String> {
        if !self.open().contains(&port) {
            return Vec::new();
        }
        let connection = self.connection(port);
        let mut bytes = BytesMut::from(self.client.output(connection));
        self.client
            .handle_written(self.now, connection, bytes.len());
        let mut decoder = Decoder::new(Limits::default());
        let commands = std::iter::from_fn(|| decoder.decode(&mut bytes).unwrap());
        commands
            .map(|command| arguments(&command).join(" "))
            .collect()
    }

    pub(crate) fn reply(&mut self, port: u16, bytes: &str) {
        let connection = self.connection(port);
        self.client
            .handle_input(self.now, connection, bytes.as_bytes());
    }

    /// Asserts that a node receives exactly `commands`, and sends `replies` from it.
    #[track_caller]
    pub(crate) fn exchange(&mut self, port: u16, commands: &[&str], replies: &str) {
        assert_eq!(self.sent(port), commands);
        self.reply(port, replies);
    }

    /// Answers the query with which the client checks a node whose slot map has other primaries.
    #[track_caller]
    pub(crate) fn report_state(&mut self, port: u16, state: &str) {
        let info = format!("cluster_state:{state}\r\n");
        let reply = format!("${}\r\n{info}\r\n", info.len());
        self.exchange(port, &["CLUSTER INFO"], &reply);
    }

    pub(crate) fn disconnect(&mut self, port: u16) {
        let connection = self.connection(port);
        self.client.handle_closed(self.now, connection, "reset");
    }

    /// Advances the time to the next timeout, and returns the time that has passed.
    pub(crate) fn wait(&mut self) -> Duration {
        let before = self.now;
        self.now = self.client.poll_timeout().unwrap().max(before);
        self.client.handle_timeout(self.now);
        self.now - before
    }

    pub(crate) fn results(&mut self) -> Vec<Result<Frame, Error>> {
        let replies = std::iter::from_fn(|| self.client.poll_reply());
        replies.map(|reply| reply.result).collect()
    }
}

pub(crate) fn address(port: u16) -> Address {
    Address::new("host", port)
}

/// Returns a request that is routed by its first argument. GET is read-only.
pub(crate) fn request(line: &str) -> Request {
    let args: Vec<&str> = line.split(' ').collect();
    let request = Request::new(Destination::key(args[1]), &args);
    match args[0] {
        "GET" => request.read_only(),
        _ => request,
    }
}

pub(crate) fn integers<const N: usize>(values: [i64; N]) -> [Result<Frame, Error>; N] {
    values.map(|value| Ok(Frame::Integer(value)))
}

pub(crate) fn arguments(command: &Frame) -> Vec<String> {
    let text = |arg: &Frame| String::from_utf8(arg.as_bytes().unwrap().to_vec()).unwrap();
    command.as_items().unwrap().iter().map(text).collect()
}

/// Returns a CLUSTER SLOTS reply, given the first slot, last slot and nodes of each range.
pub(crate) fn slots(ranges: &[(u16, u16, &[u16])]) -> String {
    let integer = |number: u16| Frame::Integer(number.into());
    let reply = Frame::array(ranges.iter().map(|&(first, last, ports)| {
        let node = |&port| Frame::array([Frame::bulk("host"), integer(port)]);
        let bounds = [integer(first), integer(last)];
        Frame::array(bounds.into_iter().chain(ports.iter().map(node)))
    }));
    let mut bytes = Vec::new();
    encode(&reply, Version::Resp2, &mut bytes);
    String::from_utf8(bytes).unwrap()
}
