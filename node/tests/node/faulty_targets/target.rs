//! Two simulated shards with a replica each, whose clients have real sockets.

use std::io::{ErrorKind, Read, Write};
use std::time::{Duration, Instant, SystemTime};

use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use shoal_keyspace::Keyspace;
use shoal_simnet::HostId;
use shoal_simworld::{Connection, Options, World};
use shoal_slots::UnixMillis;

/// The number of keys in a complete copy.
pub(super) const KEYS: usize = 200;
/// The first shard at the start.
pub(super) const PRIMARY: HostId = HostId(0);
pub(super) const REPLICA: HostId = HostId(2);
/// The primary of the second shard.
pub(super) const OTHER: HostId = HostId(1);
/// The most that the nodes' clocks advance at once, so that a stalled test causes no failover.
const STEP_MAX: Duration = Duration::from_millis(50);

pub(super) struct Target {
    pub(super) world: World,
    pub(super) is_standby: bool,
    listeners: Vec<TcpListener>,
    clients: Vec<Client>,
    poll: Poll,
    last_tick: Instant,
}

impl Target {
    pub(super) fn start(is_standby: bool) -> Self {
        let poll = Poll::new().unwrap();
        let listeners = [(); 4].map(|()| {
            let mut listener = TcpListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
            poll.registry()
                .register(&mut listener, Token(0), Interest::READABLE)
                .unwrap();
            listener
        });
        let ports = listeners
            .each_ref()
            .map(|it| it.local_addr().unwrap().port());
        let standby = if is_standby { "yes" } else { "no" };
        let options = Options {
            conf: format!("save \"\"\nappendonly yes\nrepl-timeout 600\nstandby {standby}\n"),
            node_timeout: Duration::from_secs(5),
            ..Options::default()
        };
        let mut target = Self {
            world: World::on_loopback(ports[0].into(), options, 2, &ports, unix_time()).unwrap(),
            is_standby,
            listeners: listeners.into(),
            clients: Vec::new(),
            poll,
            last_tick: Instant::now(),
        };
        target.skip_until(|it| it.world.is_fully_healthy());
        target
    }

    pub(super) fn address(&self) -> String {
        self.listeners[OTHER.0 as usize]
            .local_addr()
            .unwrap()
            .to_string()
    }

    /// Executes the next few commands of each client, or waits briefly if there are none.
    pub(super) fn serve(&mut self) {
        for (host, listener) in (0..).map(HostId).zip(&self.listeners) {
            while let Ok((mut stream, peer)) = listener.accept() {
                let interest = Interest::READABLE | Interest::WRITABLE;
                self.poll
                    .registry()
                    .register(&mut stream, Token(0), interest)
                    .unwrap();
                stream.set_nodelay(true).unwrap();
                let connection = self.world.connect_from(host, peer).unwrap().unwrap();
                self.clients.push(Client {
                    stream,
                    connection,
                    unsent: Vec::new(),
                });
            }
        }
        let mut is_busy = false;
        self.clients.retain_mut(|client| {
            let moved = client.relay(&mut self.world);
            is_busy |= moved != Some(0);
            if moved.is_none() {
                self.world.disconnect(client.connection);
            }
            moved.is_some()
        });
        if !is_busy {
            let timeout = self
                .world
                .time_to_next_event()
                .unwrap_or(STEP_MAX)
                .min(STEP_MAX);
            _ = self
                .poll
                .poll(&mut Events::with_capacity(16), Some(timeout));
        }
        let elapsed = std::mem::replace(&mut self.last_tick, Instant::now()).elapsed();
        self.world.tick(elapsed.min(STEP_MAX), unix_time()).unwrap();
    }

    /// Runs the nodes in virtual time, without serving clients.
    #[track_caller]
    pub(super) fn skip_until(&mut self, is_done: impl Fn(&mut Self) -> bool) {
        let deadline = self.world.elapsed() + Duration::from_secs(60);
        while !is_done(self) {
            assert!(self.world.elapsed() < deadline, "{}", self.world.log());
            self.world
                .tick(Duration::from_millis(10), unix_time())
                .unwrap();
        }
    }

    /// Sends a command that must not fail, and returns its reply if that arrives at once.
    #[track_caller]
    pub(super) fn call(&mut self, host: HostId, line: &str) -> String {
        let reply = self.world.command(host, &Vec::from_iter(line.split(' ')));
        let reply = String::from_utf8(reply.unwrap()).unwrap();
        assert!(!reply.starts_with('-'), "{line}: {reply}");
        reply
    }

    /// Returns the number that follows `prefix` in a section of `INFO`, or 0.
    pub(super) fn counter(&mut self, host: HostId, section: &str, prefix: &str) -> u64 {
        let info = self.call(host, &format!("INFO {section}"));
        let value = info
            .lines()
            .find_map(|it| it.strip_prefix(prefix)?.split(',').next());
        value.map_or(0, |it| it.parse().unwrap())
    }

    pub(super) fn keyspace(&self, host: HostId) -> &Keyspace {
        self.world.data(host).unwrap().keyspace()
    }

    pub(super) fn primaries(&self) -> Vec<HostId> {
        let hosts = self.world.hosts().into_iter();
        hosts
            .filter(|it| self.world.gossip(*it).unwrap().myself().is_primary())
            .collect()
    }

    /// Returns a primary and its connected replica.
    pub(super) fn shard_of(&self, primary: HostId) -> impl Iterator<Item = HostId> {
        let hosts = self.world.hosts().into_iter();
        hosts.filter(move |it| it.0 % 2 == primary.0 % 2 && self.world.is_in_sync(*it))
    }

    pub(super) fn holder_of(&self, key: &str) -> Option<HostId> {
        let mut primaries = self.primaries().into_iter();
        primaries.find(|it| {
            self.keyspace(*it)
                .contains(0, key.as_bytes(), UnixMillis(0))
        })
    }

    pub(super) fn key_count(&self) -> usize {
        self.primaries()
            .iter()
            .map(|it| self.keyspace(*it).total_keys())
            .sum()
    }

    /// Returns whether the first shard has about half of its keys, or more.
    pub(super) fn is_halfway(&self) -> bool {
        self.keyspace(PRIMARY).total_keys() >= KEYS / 5
    }
}

struct Client {
    stream: TcpStream,
    connection: Connection,
    unsent: Vec<u8>,
}

impl Client {
    /// Returns the number of bytes moved, or `None` if either side has closed the connection.
    fn relay(&mut self, world: &mut World) -> Option<usize> {
        let moved = |result: std::io::Result<usize>| match result {
            Ok(len) => (len > 0).then_some(len),
            Err(error) => (error.kind() == ErrorKind::WouldBlock).then_some(0),
        };
        let mut buffer = [0; 16 << 10];
        let read = moved(self.stream.read(&mut buffer))?;
        if read > 0 {
            world.send(self.connection, &buffer[..read]);
        }
        self.unsent.extend(world.receive(self.connection));
        if self.unsent.is_empty() {
            return world.is_connected(self.connection).then_some(read);
        }
        let written = moved(self.stream.write(&self.unsent))?;
        self.unsent.drain(..written);
        Some(read + written)
    }
}

fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap()
}
