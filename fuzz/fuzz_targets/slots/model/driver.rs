//! Connects a client to the model, and records the traffic. Reads and writes are split at random.
//!
//! The driver checks the rules that always hold: the handshake comes first, `poll_writable` names
//! each connection with output, and each request gets one reply, in order if that is configured.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use shoal_client::{
    Cause, ClusterClient, Config, ConnectionId, Error, Event, Frame, Instant, Limits, Reply,
    Request, RequestId, Version,
};
use shoal_resp::{Progress, RequestParser, encode};

use super::super::draw::Draw;
use super::cluster::{Cluster, Health, Session};

pub struct Driver {
    pub client: ClusterClient,
    pub cluster: Cluster,
    /// The settings from which the handshake of the next connection is expected.
    pub config: Config,
    pub now: Instant,
    pub links: BTreeMap<ConnectionId, Link>,
    /// The reactions to the next commands that contain these texts.
    pub faults: Vec<(String, Fault)>,
    /// The events that end a refresh.
    pub refreshes: Vec<Event>,
    pub is_polling: bool,
    pub outstanding: VecDeque<RequestId>,
    pub replies: BTreeMap<RequestId, (Reply, Duration)>,
    /// The time from which all recorded durations count.
    origin: Instant,
    received: Vec<Received>,
    timeouts: usize,
    draw: Draw,
}

#[derive(Clone)]
pub enum Fault {
    /// The node sends this reply instead of executing the command.
    Reply(Frame),
    /// The node executes the command, and closes the connection without a reply.
    Close,
    /// The node stops serving the connection until [`Driver::resume`].
    Hang,
}

pub struct Link {
    pub session: Session,
    /// The time and the cause of [`Event::Close`].
    pub closed: Option<(Duration, Option<Cause>)>,
    /// The commands of the handshake that have yet to arrive, and the number without a reply.
    handshake: (VecDeque<String>, usize),
    bytes: Vec<u8>,
    inbox: VecDeque<String>,
    is_hanging: bool,
    is_writable: bool,
}

/// A command after the handshake.
#[derive(Clone, Debug)]
pub struct Received {
    pub at: Duration,
    pub link: ConnectionId,
    pub node: usize,
    pub command: String,
}

impl Driver {
    pub fn new(draw: &mut Draw, config: &Config) -> Self {
        let now = Instant::from_micros(draw.number(1 << 40));
        Self {
            client: ClusterClient::new(config.clone(), draw.word(), now),
            cluster: Cluster::new(config),
            config: config.clone(),
            now,
            links: BTreeMap::new(),
            faults: Vec::new(),
            refreshes: Vec::new(),
            is_polling: true,
            outstanding: VecDeque::new(),
            replies: BTreeMap::new(),
            origin: now,
            received: Vec::new(),
            timeouts: 0,
            draw: Draw::new(&draw.word().to_le_bytes()),
        }
    }

    /// Returns a client whose slot map is exactly `min_refresh_interval` old.
    pub fn start(draw: &mut Draw, config: &Config) -> Self {
        let mut driver = Self::new(draw, config);
        driver.wait(config.min_refresh_interval);
        assert_eq!(driver.refreshes, [Event::Refreshed]);
        driver.forget();
        driver
    }

    /// Clears the records, and restarts their clock.
    pub fn forget(&mut self) {
        self.origin = self.now;
        self.received.clear();
        self.refreshes.clear();
    }

    pub fn handshake(&self) -> Vec<String> {
        let config = &self.config;
        let auth = |it| match format!("{it:?}").contains("app") {
            true => "AUTH app secret".into(),
            false => "AUTH secret".into(),
        };
        let commands = [
            config.credentials.as_ref().map(auth),
            (config.protocol == Version::Resp3).then(|| "HELLO 3".into()),
            (config.announce_cluster_capability).then(|| "CLIENT CAPA cluster".into()),
            (config.database > 0).then(|| format!("SELECT {}", config.database)),
            (config.read_from_replicas && !config.standalone).then(|| "READONLY".into()),
        ];
        commands.into_iter().flatten().collect()
    }

    pub fn fault(&mut self, text: &str, fault: Fault) {
        self.faults.push((text.into(), fault));
    }

    pub fn refuse(&mut self, text: &str, error: &str) {
        self.fault(text, Fault::Reply(Frame::error(error)));
    }

    pub fn try_submit(&mut self, request: Request) -> Option<RequestId> {
        let id = self.client.submit(self.now, request).ok()?;
        self.outstanding.push_back(id);
        self.poll();
        Some(id)
    }

    /// Submits a request, but does not write it yet.
    pub fn submit(&mut self, request: Request) -> RequestId {
        self.try_submit(request).expect("the client is not full")
    }

    pub fn cancel(&mut self, id: RequestId) {
        self.client.cancel(self.now, id);
        self.poll();
    }

    /// Waits for the result of a request, and returns it with its time.
    pub fn finish(&mut self, id: RequestId) -> (Result<Frame, Error>, Duration) {
        self.settle();
        while !self.replies.contains_key(&id) {
            self.time_out(self.client.poll_timeout().expect("a request is stuck"));
        }
        let (reply, at) = &self.replies[&id];
        (reply.result.clone(), *at)
    }

    pub fn call(&mut self, request: Request) -> Result<Frame, Error> {
        let id = self.submit(request);
        self.finish(id).0
    }

    /// Waits for a request that must succeed. Returns the position of its last command's execution.
    pub fn position(&mut self, id: RequestId) -> usize {
        let reply = self.finish(id).0.unwrap();
        let last = reply.as_items().map_or(&reply, |it| it.last().unwrap());
        last.as_integer().unwrap_or_else(|| panic!("{reply:?}")) as usize
    }

    /// Completes a request that must succeed. Returns the node that has executed it.
    pub fn run(&mut self, request: Request) -> usize {
        let id = self.submit(request);
        let position = self.position(id);
        self.cluster.executed[position].1
    }

    /// Returns the received commands that contain `text`.
    pub fn sent(&self, text: &str) -> Vec<Received> {
        let matching = self.received.iter().filter(|it| it.command.contains(text));
        matching.cloned().collect()
    }

    pub fn nodes(&self, text: &str) -> Vec<usize> {
        self.sent(text).iter().map(|it| it.node).collect()
    }

    pub fn times(&self, text: &str) -> Vec<Duration> {
        self.sent(text).iter().map(|it| it.at).collect()
    }

    pub fn commands(&self, text: &str) -> Vec<String> {
        self.sent(text).into_iter().map(|it| it.command).collect()
    }

    /// Returns the connection of the last command that contains `text`.
    pub fn link(&self, text: &str) -> ConnectionId {
        self.sent(text).last().expect(text).link
    }

    pub fn executions(&self, text: &str) -> usize {
        let executed = self.cluster.executed.iter();
        executed.filter(|it| it.0.contains(text)).count()
    }

    pub fn open_links(&self) -> Vec<ConnectionId> {
        let open = self.links.iter().filter(|(_, it)| it.closed.is_none());
        open.map(|(id, _)| *id).collect()
    }

    pub fn wait(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.settle();
        while let Some(at) = self.client.poll_timeout().filter(|at| *at <= end) {
            self.time_out(at);
        }
        self.now = end;
    }

    fn time_out(&mut self, at: Instant) {
        self.timeouts += 1;
        assert!(self.timeouts < 5000, "the timeouts do not end");
        // An early call must have no effect.
        let early = at.as_micros().saturating_sub(self.draw.one_in(4).into());
        self.now = self.now.max(Instant::from_micros(early));
        self.client.handle_timeout(self.now);
        self.settle();
    }

    pub fn resume(&mut self) {
        self.links.values_mut().for_each(|it| it.is_hanging = false);
        self.settle();
    }

    /// Exchanges bytes until nothing more happens at the current time.
    pub fn settle(&mut self) {
        for _ in 0..1000 {
            self.poll();
            let mut has_progressed = false;
            for id in self.open_links() {
                loop {
                    let limit = self.draw.read_size(self.client.output(id).len());
                    let limit = self.draw.pick(&[limit, usize::MAX]);
                    if !self.write(id, limit) {
                        break;
                    }
                }
                while self.serve(id) {
                    has_progressed = true;
                }
            }
            if !has_progressed {
                return;
            }
        }
        panic!("the traffic does not end");
    }

    /// Transfers up to `limit` bytes to a node. Returns whether there were any.
    pub fn write(&mut self, id: ConnectionId, limit: usize) -> bool {
        let (link, output) = (self.links.get_mut(&id).unwrap(), self.client.output(id));
        let node = link.session.node;
        assert!(link.is_writable || output.is_empty(), "unannounced output");
        link.is_writable = !output.is_empty();
        if !link.is_writable || !matches!(self.cluster.health[node], Health::Up | Health::Frozen) {
            return false;
        }
        let len = limit.min(output.len());
        link.bytes.extend(&output[..len]);
        self.client.handle_written(self.now, id, len);
        let mut parser = RequestParser::new(Limits::default());
        while let Progress::Request { consumed } = parser.parse(&link.bytes).unwrap() {
            assert!(!parser.is_inline());
            let words = parser.args(&link.bytes).iter();
            let words = words.map(|it| String::from_utf8_lossy(&it[..it.len().min(40)]));
            let command = Vec::from_iter(words).join(" ");
            link.bytes.drain(..consumed);
            link.inbox.push_back(command.clone());
            if let Some(expected) = link.handshake.0.pop_front() {
                assert_eq!(command, expected);
                continue;
            }
            assert_eq!(
                link.handshake.1, 0,
                "{command} precedes the handshake's end"
            );
            let at = self.now - self.origin;
            self.received.push(Received {
                at,
                link: id,
                node,
                command,
            });
        }
        true
    }

    /// Lets a node handle one command. Returns whether anything has happened.
    pub fn serve(&mut self, id: ConnectionId) -> bool {
        let link = self.links.get_mut(&id).unwrap();
        match self.cluster.health[link.session.node] {
            _ if link.closed.is_some() => return false,
            Health::Down => {
                self.disconnect(id);
                return true;
            }
            Health::Up if !link.is_hanging && !link.inbox.is_empty() => {}
            _ => return false,
        }
        let fault = (self.faults.iter()).position(|(text, _)| link.inbox[0].contains(text));
        let fault = fault.map(|index| self.faults.remove(index).1);
        let refusal = match &fault {
            Some(Fault::Hang) => {
                link.is_hanging = true;
                return false;
            }
            Some(Fault::Reply(reply)) => Some(reply.clone()),
            _ => None,
        };
        let command = link.inbox.pop_front().unwrap();
        let reply = self.cluster.handle(&mut link.session, &command, refusal);
        if let Some(Fault::Close) = fault {
            self.disconnect(id);
            return true;
        }
        link.handshake.1 = link.handshake.1.saturating_sub(fault.is_none().into());
        let mut bytes = Vec::new();
        encode(&reply, link.session.version, &mut bytes);
        let (first, second) = bytes.split_at(self.draw.below(bytes.len()));
        self.feed(id, first);
        self.feed(id, second);
        true
    }

    pub fn feed(&mut self, id: ConnectionId, bytes: &[u8]) {
        self.client.handle_input(self.now, id, bytes);
        self.links.get_mut(&id).unwrap().is_writable = true;
        self.poll();
    }

    pub fn disconnect(&mut self, id: ConnectionId) {
        self.client.handle_closed(self.now, id, "reset");
        self.poll();
        assert!(self.links[&id].closed.is_some());
    }

    pub fn poll(&mut self) {
        let at = self.now - self.origin;
        while let Some(event) = self.client.poll_event() {
            match event {
                Event::Connect {
                    connection,
                    address,
                } => {
                    let commands = self.handshake();
                    let link = Link {
                        session: self.cluster.connect(&address),
                        closed: None,
                        handshake: (commands.clone().into(), commands.len()),
                        bytes: Vec::new(),
                        inbox: VecDeque::new(),
                        is_hanging: false,
                        is_writable: false,
                    };
                    assert!(self.links.insert(connection, link).is_none());
                }
                Event::Close { connection } => {
                    let closed = &mut self.links.get_mut(&connection).unwrap().closed;
                    assert_eq!(
                        closed.replace((at, self.client.close_cause().cloned())),
                        None
                    );
                }
                event => self.refreshes.push(event),
            }
        }
        while let Some(id) = self.client.poll_writable() {
            self.links.get_mut(&id).unwrap().is_writable = true;
        }
        while self.is_polling
            && let Some(reply) = self.client.poll_reply()
        {
            let index = self.outstanding.iter().position(|id| *id == reply.id);
            assert!(index == Some(0) || !self.config.ordered_replies);
            self.outstanding
                .remove(index.expect("a request has two replies"));
            self.replies.insert(reply.id, (reply, at));
        }
        assert_eq!(self.client.outstanding(), self.outstanding.len());
    }
}
