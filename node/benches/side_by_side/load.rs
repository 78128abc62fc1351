//! A lockstep load generator: sends one pipeline on every connection, then reads all replies.

use std::io;

use shoal_testkit::Connection;

use crate::operations::Operation;

pub(crate) struct Load {
    connections: Vec<Connection>,
    /// The subscribers, each of which receives one message per command.
    subscribers: Vec<Connection>,
    keys: u32,
    random: Random,
    batch: Vec<u8>,
}

impl Load {
    /// Opens `connections` connections to a server on loopback.
    pub(crate) fn connect(port: u16, connections: usize, keys: u32) -> io::Result<Self> {
        let connections = (0..connections).map(|_| Connection::open(port));
        Ok(Self {
            connections: connections.collect::<io::Result<_>>()?,
            subscribers: Vec::new(),
            keys,
            random: Random::default(),
            batch: Vec::new(),
        })
    }

    pub(crate) fn set_up(&mut self, commands: &[&[&str]]) -> io::Result<()> {
        for connection in &mut self.connections {
            connection.run_all(commands)?;
        }
        Ok(())
    }

    /// Opens `count` more connections that subscribe to `channel`.
    pub(crate) fn add_subscribers(
        &mut self,
        port: u16,
        count: usize,
        channel: &str,
    ) -> io::Result<()> {
        for _ in 0..count {
            let mut subscriber = Connection::open(port)?;
            subscriber.run_all(&[&["SUBSCRIBE", channel]])?;
            self.subscribers.push(subscriber);
        }
        Ok(())
    }

    /// Creates the keys that `operation` needs.
    pub(crate) fn prepare(&mut self, operation: &Operation) -> io::Result<()> {
        self.write_all(operation.keys.min(self.keys), operation.prepare)
    }

    /// Calls [`Connection::write_all`] on the first connection.
    pub(crate) fn write_all(
        &mut self,
        count: u32,
        write: impl Fn(u32, &mut Vec<u8>) -> usize,
    ) -> io::Result<()> {
        match self.connections.first_mut() {
            Some(connection) => connection.write_all(count, write),
            None => Ok(()),
        }
    }

    /// Sends at least `commands` commands with random keys, and returns the actual number.
    pub(crate) fn run(
        &mut self,
        operation: &Operation,
        pipeline: usize,
        commands: u64,
    ) -> io::Result<u64> {
        let per_round = (pipeline * self.connections.len()) as u64;
        let rounds = commands.div_ceil(per_round).max(1);
        let keys = operation.keys.min(self.keys);
        for _ in 0..rounds {
            let mut replies = 0;
            for index in 0..self.connections.len() {
                self.batch.clear();
                replies = 0;
                for _ in 0..pipeline {
                    let (key, random) = (self.random.next() % keys, self.random.next());
                    replies += (operation.write)(key, random, &mut self.batch);
                }
                if let Some(connection) = self.connections.get_mut(index) {
                    connection.send(&self.batch)?;
                }
            }
            for connection in &mut self.connections {
                connection.read_replies(replies)?;
            }
            for subscriber in &mut self.subscribers {
                subscriber.read_replies(per_round as usize)?;
            }
        }
        Ok(rounds * per_round)
    }
}

/// A deterministic xorshift generator, so that all servers get the same keys.
pub(crate) struct Random(u64);

impl Default for Random {
    fn default() -> Self {
        Self(0x9E37_79B9_7F4A_7C15)
    }
}

impl Random {
    pub(crate) const fn next(&mut self) -> u32 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 32) as u32
    }
}
