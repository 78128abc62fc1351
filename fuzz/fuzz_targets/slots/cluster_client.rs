//! Fuzzes the cluster client with arbitrary bytes from its nodes, connection failures and time.
//!
//! Each request must get exactly one reply within a bounded time, and in order if the settings ask
//! for that. A write must not be sent again, or be reported as not applied, unless its node has sent
//! an error. A write that is reported as not applied must not be sent afterwards.
//!
//! The first byte of the input selects the settings. The rest is a list of steps, separated by `|`.
//! [`Driver::step`] defines them.
//!
//! Each input also seeds a workload for a model of a cluster, whose right answers are known.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "model/mod.rs"]
mod model;
#[path = "generated/workload.rs"]
mod workload;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_client::{
    Address, ClusterClient, Config, ConnectionId, Credentials, Destination, Error, Event, Instant,
    Request, RequestId, Slot, Version,
};

struct Driver {
    client: ClusterClient,
    now: Instant,
    links: BTreeMap<ConnectionId, Link>,
    /// The unanswered requests, each with its serial number if it is a write.
    outstanding: VecDeque<(RequestId, Option<u8>)>,
    submitted: u8,
    /// The connection on which each write was last sent, by serial number.
    sent_on: BTreeMap<u8, ConnectionId>,
    not_applied: BTreeSet<u8>,
    is_ordered: bool,
    /// The connection of the last successful WATCH, until it is released.
    watching: Option<ConnectionId>,
}

#[derive(Default)]
struct Link {
    open: bool,
    /// Whether the node has sent a byte that can start an error reply.
    may_have_rejected: bool,
}

/// Precedes the serial number of a write in the output. No other argument contains this byte.
const MARKER: u8 = 0xff;

impl Driver {
    fn step(&mut self, step: &[u8]) {
        let Some((&operation, operand)) = step.split_first() else {
            return;
        };
        let number = operand.first().copied().unwrap_or(0);
        match operation {
            // A node receives its output and sends the operand.
            b'0'..=b'7' => {
                if let Some(id) = self.link(operation) {
                    self.write(id);
                    let link = self.links.get_mut(&id).unwrap();
                    link.may_have_rejected |= operand.iter().any(|byte| b"-!".contains(byte));
                    self.client.handle_input(self.now, id, operand);
                }
            }
            b'x' => {
                if let Some(id) = self.link(number) {
                    self.client.handle_closed(self.now, id, "reset");
                }
            }
            b'c' => {
                if let Some(&(id, _)) = self.outstanding.get(usize::from(number % 8)) {
                    self.client.cancel(self.now, id);
                }
            }
            b'u' => {
                if let Some(connection) = self.watching.take() {
                    self.client.release(self.now, connection);
                }
            }
            b'z' => self.wait(),
            b'f' => self.client.refresh(self.now),
            _ => self.submit(operation, operand),
        }
        self.drain();
    }

    fn submit(&mut self, operation: u8, key: &[u8]) {
        let serial = self.submitted;
        let write: [&[u8]; 2] = [b"SET", &[MARKER, serial]];
        let (request, is_write) = match operation {
            b'r' => (
                Request::new(Destination::key(key), &["GET"]).read_only(),
                false,
            ),
            b's' => (Request::new(Destination::key(key), &["SSUBSCRIBE"]), false),
            b'm' => (
                Request::new(Destination::slot(Slot::of_key(key)), &write),
                true,
            ),
            b't' => (Request::transaction(Destination::key(key), [write]), true),
            b'e' => (
                Request::new(Destination::key(key), &[b"EVAL", write[1]]),
                true,
            ),
            b'b' => {
                let request = Request::new(Destination::key(key), &write);
                (request.blocking(Duration::from_secs(2)), true)
            }
            b'W' => (Request::watch(Destination::key(key), &["k"]), false),
            b'E' => {
                let destination = self
                    .watching
                    .map_or(Destination::any(), Destination::connection);
                (Request::transaction(destination, [write]), true)
            }
            b'a' => (Request::new(Destination::any(), &write), true),
            b'n' => (
                Request::new(Destination::node(Address::new("h", 2)), &write),
                true,
            ),
            _ => (Request::new(Destination::key(key), &write), true),
        };
        if let Ok(id) = self.client.submit(self.now, request) {
            self.outstanding.push_back((id, is_write.then_some(serial)));
            self.submitted += 1;
        }
    }

    fn link(&self, digit: u8) -> Option<ConnectionId> {
        let open = self.links.iter().filter(|(_, link)| link.open);
        open.cycle().nth(usize::from(digit % 8)).map(|(id, _)| *id)
    }

    fn write(&mut self, id: ConnectionId) {
        let output = self.client.output(id);
        for pair in output.windows(2).filter(|pair| pair[0] == MARKER) {
            assert!(
                !self.not_applied.contains(&pair[1]),
                "a failed write was sent"
            );
            if let Some(earlier) = self.sent_on.insert(pair[1], id) {
                assert!(
                    self.links[&earlier].may_have_rejected,
                    "a write was repeated"
                );
            }
        }
        self.client.handle_written(self.now, id, output.len());
    }

    fn wait(&mut self) {
        self.now = self.now.max(self.client.poll_timeout().unwrap_or(self.now));
        self.client.handle_timeout(self.now);
    }

    fn drain(&mut self) {
        while let Some(event) = self.client.poll_event() {
            match event {
                Event::Connect { connection, .. } => {
                    assert!(!self.links.contains_key(&connection));
                    self.links.entry(connection).or_default().open = true;
                }
                Event::Close { connection } => {
                    assert!(std::mem::take(
                        &mut self.links.get_mut(&connection).unwrap().open
                    ));
                }
                _ => {}
            }
        }
        while let Some(reply) = self.client.poll_reply() {
            let position = self.outstanding.iter().position(|(id, _)| *id == reply.id);
            assert!(!self.is_ordered || position == Some(0));
            let (_, serial) = self.outstanding.remove(position.unwrap()).unwrap();
            self.watching = reply.connection.or(self.watching);
            let Some(serial) = serial else { continue };
            if let Err(Error::NotApplied(_)) = reply.result {
                self.not_applied.insert(serial);
            }
            match (reply.result, self.sent_on.get(&serial)) {
                (Err(Error::NotApplied(_)), Some(id)) => assert!(self.links[id].may_have_rejected),
                (Err(Error::NotApplied(_)), None) | (_, Some(_)) => {}
                (result, None) => panic!("{result:?} for a request that was never sent"),
            }
        }
        assert_eq!(self.client.outstanding(), self.outstanding.len());
    }
}

fuzz_target!(|data: &[u8]| {
    workload::check(&mut draw::Draw::new(data));
    let Some((&flags, steps)) = data.split_first() else {
        return;
    };
    let mut config = Config::new(Address::new("h", 1));
    config.strict_order = false;
    config.read_from_replicas = flags & 1 != 0;
    config.credentials = (flags & 2 != 0).then(|| Credentials::password("secret"));
    if flags & 4 != 0 {
        config.protocol = Version::Resp3;
    }
    if flags & 8 != 0 {
        (
            config.max_requests,
            config.max_connections,
            config.max_attempts,
        ) = (4, 2, 3);
        (config.max_reply_bytes, config.max_pushes) = (64, 1);
    }
    (config.ordered_replies, config.limits_per_node) = (flags & 16 == 0, flags & 16 != 0);
    let mut driver = Driver {
        is_ordered: config.ordered_replies,
        client: ClusterClient::new(config, flags.into(), Instant::ORIGIN),
        now: Instant::ORIGIN,
        links: BTreeMap::new(),
        outstanding: VecDeque::new(),
        submitted: 0,
        sent_on: BTreeMap::new(),
        not_applied: BTreeSet::new(),
        watching: None,
    };
    driver.drain();
    // The limit keeps the serial numbers below `MARKER`.
    for step in steps.split(|&byte| byte == b'|').take(200) {
        driver.step(step);
    }
    // All nodes are silent from here on.
    let deadline = driver.now + Duration::from_secs(60);
    while !driver.outstanding.is_empty() {
        assert!(driver.client.poll_timeout().is_some_and(|at| at < deadline));
        driver.step(b"z");
    }
});
