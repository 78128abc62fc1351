//! Several servers connected by in-memory replication links. Server `n` is `rigs[n]` and has port
//! 7000 + `n`.

use shoal_core::{ClientId, DataEvent, PrimaryLinkInput};

use super::Rig;

pub struct Net {
    pub rigs: Vec<Rig>,
    clients: Vec<ClientId>,
    /// For each server that is connected to a primary, the index of that primary and the server's
    /// client ID on it.
    links: Vec<Option<(usize, ClientId)>>,
    /// For each server, whether reading from its primary is paused.
    paused: Vec<bool>,
    /// Indices of the servers that replicas fail to connect to.
    pub unreachable: Vec<usize>,
    /// Maximum number of bytes delivered to a replica in one read.
    pub max_read_len: usize,
}

impl Net {
    /// Starts independent servers that serve a full resync without delay.
    pub fn start(count: u64, text: &str) -> Self {
        let rig = |n| {
            let text = format!("port {}\nrepl-diskless-sync-delay 0\n{text}", 7000 + n);
            Rig::seeded(&text, n + 1)
        };
        Self::new((0..count).map(rig).collect())
    }

    /// Starts two servers, and makes server 1 a replica of server 0 with [`Self::replicate`].
    pub fn replicated(text: &str) -> Self {
        let mut net = Self::start(2, text);
        net.replicate(1, 0);
        net
    }

    pub fn new(mut rigs: Vec<Rig>) -> Self {
        Self {
            clients: rigs.iter_mut().map(Rig::client).collect(),
            links: rigs.iter().map(|_| None).collect(),
            paused: rigs.iter().map(|_| false).collect(),
            rigs,
            unreachable: Vec::new(),
            max_read_len: 4096,
        }
    }

    pub fn add(&mut self, mut rig: Rig) {
        self.clients.push(rig.client());
        self.rigs.push(rig);
        self.links.push(None);
        self.paused.push(false);
    }

    /// Pauses or resumes delivery of the replication stream to server `n`.
    pub fn hold(&mut self, n: usize, held: bool) {
        self.paused[n] = held;
    }

    pub fn is_paused(&self, n: usize) -> bool {
        self.paused[n]
    }

    /// Delivers data on all replication links until none is pending.
    pub fn pump(&mut self) {
        while (0..self.rigs.len()).fold(false, |moved, n| {
            self.move_events(n) | self.move_stream(n) | moved
        }) {}
    }

    /// Sends a command to server `n`, delivers all pending replication traffic and returns the
    /// reply.
    pub fn ask(&mut self, n: usize, command: &str) -> String {
        self.ask_as(n, self.clients[n], command)
    }

    /// Runs [`Self::ask`] and asserts that the reply is `expected`.
    #[track_caller]
    pub fn expect(&mut self, n: usize, command: &str, expected: &str) {
        assert_eq!(self.ask(n, command), expected, "{command}");
    }

    /// Runs [`Self::ask`] and asserts that the reply starts with `prefix`.
    #[track_caller]
    pub fn expect_prefix(&mut self, n: usize, command: &str, prefix: &str) {
        let reply = self.ask(n, command);
        assert!(reply.starts_with(prefix), "{command}: {reply}");
    }

    /// Runs [`Self::ask`] and asserts that the reply contains `part`.
    #[track_caller]
    pub fn expect_contains(&mut self, n: usize, command: &str, part: &str) {
        let reply = self.ask(n, command);
        assert!(reply.contains(part), "{command}: {reply}");
    }

    /// Makes server `n` a replica of server `primary`, and allows 1.5 s for the resync.
    pub fn replicate(&mut self, n: usize, primary: usize) {
        self.ask(n, &format!("REPLICAOF 127.0.0.1 {}", 7000 + primary));
        self.advance_ms(1500);
    }

    /// Sends a command to server `n` and returns the reply, without delivering any replication
    /// traffic.
    pub fn ask_locally(&mut self, n: usize, command: &str) -> String {
        self.rigs[n].ask(self.clients[n], command)
    }

    /// Returns the replies that server `n` has sent since [`Self::ask`] returned, such as the reply
    /// to a command that blocked.
    pub fn read(&mut self, n: usize) -> String {
        self.rigs[n].read(self.clients[n])
    }

    /// Returns a field of `INFO` from server `n`, without delivering any replication traffic.
    pub fn info(&mut self, n: usize, name: &str) -> String {
        self.rigs[n].info(self.clients[n], name)
    }

    /// Sends a command to server `n` as `client`, delivers all pending replication traffic and
    /// returns the reply.
    pub fn ask_as(&mut self, n: usize, client: ClientId, command: &str) -> String {
        let mut answer = self.rigs[n].ask(client, command);
        self.pump();
        answer.push_str(&self.rigs[n].read(client));
        answer
    }

    pub fn advance_ms(&mut self, millis: u64) {
        for _ in 0..millis.div_ceil(20) {
            for rig in &mut self.rigs {
                rig.advance_ms(20);
            }
            self.pump();
        }
    }

    /// Breaks the replication link from server `n` to its primary.
    pub fn cut(&mut self, n: usize) {
        if let Some((primary, session)) = self.links[n].take() {
            self.rigs[primary].disconnect(session);
            self.rigs[n].primary_link(PrimaryLinkInput::Closed);
        }
    }

    fn move_events(&mut self, n: usize) -> bool {
        self.rigs[n].drain();
        let events = core::mem::take(&mut self.rigs[n].events);
        let any = !events.is_empty();
        for event in events {
            match event {
                DataEvent::ConnectPrimary { port, .. } => self.connect(n, usize::from(port - 7000)),
                DataEvent::PausePrimaryLink(paused) => self.paused[n] = paused,
                DataEvent::PrimaryLinkWrite(bytes) => {
                    if let Some((primary, session)) = self.links[n] {
                        self.rigs[primary].write(session, &bytes);
                    }
                }
                DataEvent::ClosePrimaryLink => {
                    if let Some((primary, session)) = self.links[n].take() {
                        self.rigs[primary].disconnect(session);
                    }
                }
                _ => {}
            }
        }
        any
    }

    fn connect(&mut self, n: usize, primary: usize) {
        self.links[n] = None;
        self.paused[n] = false;
        if !self.unreachable.contains(&primary) {
            let session = self.rigs[primary].client_from(&format!("127.0.0.1:{}", 40000 + n));
            self.links[n] = Some((primary, session));
        }
        let connected = self.links[n].is_some();
        let input = if connected {
            PrimaryLinkInput::Connected
        } else {
            PrimaryLinkInput::Closed
        };
        self.rigs[n].primary_link(input);
    }

    fn move_stream(&mut self, n: usize) -> bool {
        let Some((primary, session)) = self.links[n] else {
            return false;
        };
        let bytes = if self.paused[n] {
            Vec::new()
        } else {
            self.rigs[primary].read_bytes(session)
        };
        for piece in bytes.chunks(self.max_read_len) {
            self.rigs[n].primary_link(PrimaryLinkInput::Bytes(piece));
        }
        self.rigs[primary].drain();
        if self.rigs[primary].closed.contains(&session) || self.unreachable.contains(&primary) {
            self.cut(n);
            return true;
        }
        !bytes.is_empty()
    }
}
