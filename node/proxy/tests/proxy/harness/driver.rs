//! Moves bytes between the clients, the proxy and the nodes, and checks the contract of `Output`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_proxy::{Config, ConnectionId, Instant, Output, Proxy};
use shoal_resp::{BytesMut, Decoder, Frame, Limits, write_command};

use super::cluster::{Cluster, State};
use super::link::Link;

/// The size of a read, and the content of generated strings.
static FILLER: [u8; 64 << 10] = [b'x'; 64 << 10];
/// The number of rounds at one instant, or of timeouts, from which the proxy counts as spinning.
const ROUNDS_MAX: usize = 20_000;

pub(crate) struct Client {
    /// The bytes that the client reads per round.
    pub(crate) read_size: usize,
    /// Whether the client only counts its input.
    pub(crate) discards: bool,
    pub(crate) bytes_read: usize,
    pub(crate) input: BytesMut,
    /// The requests in the client's socket, which the proxy reads at its own pace.
    pub(crate) unsent: BytesMut,
    decoder: Decoder,
}

pub(crate) struct Driver {
    pub(crate) proxy: Proxy,
    pub(crate) now: Instant,
    pub(crate) cluster: Cluster,
    pub(crate) links: BTreeMap<ConnectionId, Link>,
    /// The highest memory that the proxy has reported after a call.
    pub(crate) peak_memory: u64,
    clients: BTreeMap<ConnectionId, Client>,
    /// The connections without a `Close` so far, by their indexes.
    open: BTreeMap<usize, ConnectionId>,
    writable: BTreeSet<ConnectionId>,
    paused: BTreeSet<ConnectionId>,
}

impl Driver {
    /// Like [`Self::with_defaults`], but splits commands and orders them only by slot, so that a
    /// client can have requests in flight to several nodes.
    pub(crate) fn new(cluster: Cluster, configure: impl FnOnce(&mut Config)) -> Self {
        Self::with_defaults(cluster, |config| {
            (config.order, config.splits_commands) = (shoal_proxy::Order::Slot, true);
            configure(config);
        })
    }

    /// Starts a proxy with a hold timeout of two seconds, and lets it read the topology.
    pub(crate) fn with_defaults(cluster: Cluster, configure: impl FnOnce(&mut Config)) -> Self {
        let mut config = Config::new(Cluster::address(0));
        config.hold_timeout = Duration::from_secs(2);
        configure(&mut config);
        let mut driver = Self {
            proxy: Proxy::new(config, Instant::ORIGIN, 1),
            now: Instant::ORIGIN,
            cluster,
            links: BTreeMap::new(),
            peak_memory: 0,
            clients: BTreeMap::new(),
            open: BTreeMap::new(),
            writable: BTreeSet::new(),
            paused: BTreeSet::new(),
        };
        driver.settle();
        driver
    }

    /// Connects a client from the proxy's own machine.
    pub(crate) fn connect(&mut self) -> ConnectionId {
        self.connect_from("127.0.0.1:50000")
    }

    pub(crate) fn connect_from(&mut self, peer: &str) -> ConnectionId {
        let id = self.proxy.accept(self.now, peer.parse().unwrap());
        let client = Client {
            read_size: usize::MAX,
            discards: false,
            bytes_read: 0,
            input: BytesMut::new(),
            unsent: BytesMut::new(),
            decoder: Decoder::new(Limits::default()),
        };
        assert!(self.clients.insert(id, client).is_none(), "ID reused");
        self.register(id);
        self.poll();
        id
    }

    /// Connects a client that is ready to use the shared links to all nodes.
    pub(crate) fn client(&mut self) -> ConnectionId {
        let id = self.connect();
        assert_eq!(self.call(id, "MGET a b c"), "[a b c]");
        if !self.cluster.knows_ordered {
            // Writes use other links. One check of the login serves all clients.
            let writer = self.connect();
            assert_eq!(
                self.call(writer, "MSET a 1 b 1 c 1; QUIT"),
                "OK; OK; closed"
            );
        }
        self.cluster.executed.clear();
        self.cluster.received.clear();
        id
    }

    pub(crate) fn peer(&mut self, id: ConnectionId) -> &mut Client {
        self.clients.get_mut(&id).unwrap()
    }

    /// Passes a client's bytes to the proxy, without letting anything else happen.
    pub(crate) fn send_bytes(&mut self, id: ConnectionId, bytes: &[u8]) {
        self.proxy.handle_input(self.now, id, bytes);
        self.poll();
    }

    /// Passes a pipeline to the proxy, without letting anything else happen.
    pub(crate) fn send(&mut self, id: ConnectionId, commands: &str) {
        self.send_bytes(id, &encode(commands));
    }

    /// Sends a pipeline, and returns what the client receives before any time passes.
    pub(crate) fn call(&mut self, id: ConnectionId, commands: &str) -> String {
        self.send(id, commands);
        self.wait(id, 0)
    }

    /// Lets time pass. Returns the client's new replies, separated by `; `, and then `closed` if
    /// the proxy has closed it.
    pub(crate) fn wait(&mut self, id: ConnectionId, millis: u64) -> String {
        self.advance(millis);
        let mut replies = self.take_replies(id);
        replies.extend((!self.is_open(id)).then(|| "closed".to_owned()));
        replies.join("; ")
    }

    /// Returns the complete replies and pushes that a client has read since the last call.
    pub(crate) fn take_replies(&mut self, id: ConnectionId) -> Vec<String> {
        let client = self.peer(id);
        let frames = core::iter::from_fn(|| client.decoder.decode(&mut client.input).unwrap());
        frames.map(|frame| render(&frame)).collect()
    }

    pub(crate) fn is_open(&self, id: ConnectionId) -> bool {
        self.open.get(&id.index()) == Some(&id)
    }

    pub(crate) fn is_paused(&self, id: ConnectionId) -> bool {
        self.paused.contains(&id)
    }

    /// Returns the only link for which `select` is true.
    pub(crate) fn link(&mut self, select: impl Fn(&Link) -> bool) -> &mut Link {
        let mut links = self.links.values_mut().filter(|it| select(it));
        let link = links.next().expect("no link matches");
        assert!(links.next().is_none(), "several links match");
        link
    }

    /// Reports that a connection has failed.
    pub(crate) fn disconnect(&mut self, id: ConnectionId) {
        self.writable.remove(&id);
        self.proxy.handle_closed(self.now, id);
        self.poll();
    }

    /// Closes a node's connections. The node loses the requests that it has not handled.
    pub(crate) fn restart(&mut self, node: usize) {
        self.cluster.nodes[node].state = State::Down;
        self.cluster.nodes[node].restarts += 1;
        self.round(0);
        self.cluster.nodes[node].state = State::Up;
    }

    /// Lets time pass, with every timeout at its exact deadline.
    pub(crate) fn advance(&mut self, millis: u64) {
        let end = self.now + Duration::from_millis(millis);
        for _ in 0..ROUNDS_MAX {
            self.settle();
            let deadline = self.proxy.deadline();
            self.now = deadline.clamp(self.now, end);
            if deadline > end {
                return;
            }
            self.proxy.handle_timeout(self.now);
        }
        panic!("the proxy's deadline does not advance");
    }

    /// Moves bytes until nothing more can happen at this instant.
    pub(crate) fn settle(&mut self) {
        let has_settled = (0..ROUNDS_MAX).any(|_| !self.round(FILLER.len()));
        assert!(has_settled, "the proxy retries without a pause");
    }

    /// Moves up to `size` bytes in each direction of each link, and lets each client read. Returns
    /// whether anything has happened.
    pub(crate) fn round(&mut self, size: usize) -> bool {
        self.poll();
        let mut has_progressed = false;
        let senders = self.clients.iter().filter(|it| !it.1.unsent.is_empty());
        for id in Vec::from_iter(senders.map(|it| *it.0)) {
            if self.is_open(id) && !self.is_paused(id) {
                let count = size.min(self.proxy.read_limit(id));
                let unsent = &mut self.peer(id).unsent;
                let bytes = unsent.split_to(count.min(unsent.len()));
                self.send_bytes(id, &bytes);
                has_progressed = true;
            }
        }
        for id in self.writable.clone() {
            has_progressed |= self.write(id, size);
        }
        for id in Vec::from_iter(self.links.keys().copied()) {
            has_progressed |= self.read(id, size.min(self.proxy.read_limit(id)));
        }
        has_progressed
    }

    fn write(&mut self, id: ConnectionId, size: usize) -> bool {
        if !self.writable.contains(&id) {
            return false;
        }
        let output = self.proxy.output(id);
        let mut count = 0;
        if let Some(client) = self.clients.get_mut(&id) {
            count = output.len().min(client.read_size);
            client.bytes_read += count;
            if !client.discards {
                client.input.extend_from_slice(&output[..count]);
            }
        } else if let Some(link) = self.links.get_mut(&id)
            && matches!(
                self.cluster.nodes[link.node].state,
                State::Up | State::Frozen
            )
        {
            count = output.len().min(size);
            link.input.extend_from_slice(&output[..count]);
        }
        if count == output.len() {
            self.writable.remove(&id);
        }
        if count > 0 {
            self.proxy.consume_output(self.now, id, count);
            self.poll();
        }
        count > 0
    }

    fn read(&mut self, id: ConnectionId, size: usize) -> bool {
        let Some(link) = self.links.get_mut(&id) else {
            return false;
        };
        let state = self.cluster.nodes[link.node].state;
        let has_served = state == State::Up && link.serve(&mut self.cluster);
        if state == State::Down || (link.is_closing && link.output.is_empty()) {
            link.is_closing = true;
            self.disconnect(id);
            return true;
        }
        if self.paused.contains(&id) {
            return has_served;
        }
        if !link.output.is_empty() {
            let bytes = link.output.drain(..size.min(link.output.len()));
            self.proxy.handle_input(self.now, id, bytes.as_slice());
        } else if link.to_generate > 0 {
            let count = link.to_generate.min(size);
            link.to_generate -= count;
            if link.to_generate == 0 {
                link.output.extend(b"\r\n");
            }
            self.proxy.handle_input(self.now, id, &FILLER[..count]);
        } else {
            return has_served;
        }
        self.poll();
        true
    }

    /// Carries out the proxy's outputs.
    pub(crate) fn poll(&mut self) {
        let mut unreachable = Vec::new();
        while let Some(output) = self.proxy.poll_output() {
            if let Output::Write(id) | Output::Pause(id) | Output::Resume(id) | Output::Close(id) =
                output
            {
                assert!(self.is_open(id), "{output:?} for a closed connection");
            }
            match output {
                Output::Connect { id, address } => {
                    self.register(id);
                    match self.cluster.node_at(&address) {
                        Some(node) => _ = self.links.insert(id, Link::new(node, &self.cluster)),
                        None => unreachable.push(id),
                    }
                }
                Output::ConnectLocal(id) => {
                    self.register(id);
                    let own = self.cluster.node_at(&self.proxy.config().seeds[0]).unwrap();
                    self.links.insert(id, Link::new(own, &self.cluster));
                }
                Output::Write(id) => _ = self.writable.insert(id),
                Output::Pause(id) => assert!(self.paused.insert(id), "paused twice"),
                Output::Resume(id) => assert!(self.paused.remove(&id), "resumed twice"),
                Output::Close(id) => self.close(id),
                _ => {}
            }
        }
        self.peak_memory = self.peak_memory.max(self.proxy.stats().memory);
        unreachable.into_iter().for_each(|id| self.disconnect(id));
    }

    fn register(&mut self, id: ConnectionId) {
        assert!(self.open.insert(id.index(), id).is_none(), "index in use");
    }

    fn close(&mut self, id: ConnectionId) {
        self.open.remove(&id.index());
        self.writable.remove(&id);
        self.paused.remove(&id);
        // A node still executes the requests that it has received.
        if let Some(mut link) = self.links.remove(&id)
            && self.cluster.nodes[link.node].state == State::Up
        {
            link.serve(&mut self.cluster);
        }
    }
}

/// Encodes commands that are separated by `; `.
pub(crate) fn encode(commands: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    for command in commands.split("; ") {
        let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
        write_command(&mut bytes, &words);
    }
    bytes
}

/// Returns a reply as text. An error is reduced to its code, as in `-ERR`.
fn render(frame: &Frame) -> String {
    let list = |items: Vec<&Frame>| {
        let texts = Vec::from_iter(items.into_iter().map(render));
        format!("[{}]", texts.join(" "))
    };
    if let Some(error) = frame.as_error() {
        let code = error.split(|byte| *byte == b' ').next().unwrap();
        format!("-{}", String::from_utf8_lossy(code))
    } else if let Some(bytes) = frame.as_bytes() {
        String::from_utf8_lossy(bytes).into_owned()
    } else if let Some(items) = frame.as_items() {
        list(items.iter().collect())
    } else if let Some(pairs) = frame.as_pairs() {
        list(pairs.flat_map(<[_; 2]>::from).collect())
    } else {
        (frame.as_integer()).map_or_else(|| "nil".to_owned(), |it| it.to_string())
    }
}
