//! A client that increments counters, follows redirections, and remembers what was acknowledged.

use core::time::Duration;

use shoal_sim::{Connection, HostId, World};

const KEYS: usize = 64;

pub struct Writer {
    /// The last acknowledged value of each counter.
    values: Vec<u64>,
    next: usize,
    /// The connection that awaits a reply.
    pending: Option<Connection>,
    /// The node for the next write, and whether it must be preceded by `ASKING`.
    route: (HostId, bool),
    pub acknowledged: u64,
    pub is_paused: bool,
}

pub fn key(index: usize) -> String {
    format!("counter:{index}")
}

impl Writer {
    pub fn new() -> Self {
        Self {
            values: vec![0; KEYS],
            next: 0,
            pending: None,
            route: (HostId(0), false),
            acknowledged: 0,
            is_paused: false,
        }
    }

    /// Handles the reply to the pending write, or sends the next write.
    pub fn step(&mut self, world: &mut World) {
        let Some(connection) = self.pending else {
            let (host, is_asking) = core::mem::replace(&mut self.route, (HostId(0), false));
            self.pending = (!self.is_paused).then(|| world.connect(host)).flatten();
            if let Some(connection) = self.pending {
                if is_asking {
                    world.request(connection, &["ASKING"]);
                }
                world.send(
                    connection,
                    format!("INCR {}\r\n", key(self.next)).as_bytes(),
                );
            }
            return;
        };
        let reply = String::from_utf8(world.receive(connection)).unwrap();
        if reply.is_empty() && world.is_connected(connection) {
            return;
        }
        world.disconnect(connection);
        self.pending = None;
        if let Some(value) = reply.strip_prefix(':') {
            let value = value.trim().parse().unwrap();
            assert!(value > self.values[self.next], "a write was lost");
            self.values[self.next] = value;
            self.acknowledged += 1;
        } else if reply.starts_with("-MOVED") || reply.starts_with("-ASK") {
            let (ip, _port) = reply.rsplit(' ').next().unwrap().split_once(':').unwrap();
            self.route = (HostId::from_ip(ip).unwrap(), reply.starts_with("-ASK"));
            return;
        }
        self.next = (self.next + 1) % KEYS;
    }

    /// Asserts that the owner of each counter has at least its acknowledged value.
    pub fn verify(&self, world: &mut World) {
        for (index, expected) in self.values.iter().enumerate().filter(|it| *it.1 > 0) {
            let owner = world.owner_of(key(index).as_bytes()).unwrap();
            let connection = world.connect(owner).unwrap();
            let mut reply = world.request(connection, &["GET", &key(index)]);
            // With synchronous replication, the reply waits for the replicas.
            let deadline = world.elapsed() + Duration::from_secs(5);
            while reply.is_empty() && world.elapsed() < deadline {
                world.run_for(Duration::from_millis(1)).unwrap();
                reply = world.receive(connection);
            }
            world.disconnect(connection);
            let reply = String::from_utf8(reply).unwrap();
            let value = reply.lines().nth(1).and_then(|it| it.parse::<u64>().ok());
            assert!(value >= Some(*expected), "{}: {reply}", key(index));
        }
    }
}
