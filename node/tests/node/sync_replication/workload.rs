//! Concurrent clients that append to one string, read it, and record their history.
//!
//! Each client runs in the namespace of one node, and only ever sends to that node. A partitioned or
//! paused primary therefore keeps its clients, and the time without acknowledgments does not depend
//! on how a client library finds the new primary.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use shoal_simworld::{Anomaly, LogHistory};

use crate::harness::cluster::{Node, wait_long};
use crate::harness::netns::connect;
use crate::harness::{Client, request};

/// The pause between a client's requests, which limits the CPU use and the size of the string.
const PAUSE: Duration = Duration::from_millis(10);
/// The number of acknowledged writes that precede a fault.
const WARM_UP_WRITES: usize = 300;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Role {
    Reader,
    /// Sends pipelines of 16 appends. It does not pause until the fault has struck, so that the
    /// fault interrupts some of them.
    PipeliningWriter,
    Writer,
    /// Sends `WAIT 1` after each append, but relies only on the append's own reply.
    WaitingWriter,
}

/// An acknowledged append.
struct Ack {
    entry: u64,
    node: usize,
    sent: Duration,
    answered: Duration,
}

#[derive(Default)]
struct Records {
    history: LogHistory,
    acks: Vec<Ack>,
    reads: usize,
}

struct Shared {
    key: String,
    start: Instant,
    next_entry: AtomicU64,
    is_paced: AtomicBool,
    is_stopped: AtomicBool,
    records: Mutex<Records>,
}

pub(super) struct Workload {
    shared: Arc<Shared>,
    clients: Vec<JoinHandle<()>>,
}

impl Workload {
    /// Starts one client of each role for `port` of each of `nodes`.
    pub(super) fn start(nodes: &[Node], port: u16, key: &str) -> Self {
        let shared = Arc::new(Shared {
            key: key.to_owned(),
            start: Instant::now(),
            next_entry: AtomicU64::new(0),
            is_paced: AtomicBool::new(false),
            is_stopped: AtomicBool::new(false),
            records: Mutex::default(),
        });
        let mut clients = Vec::new();
        for (index, node) in nodes.iter().enumerate() {
            for role in [
                Role::Reader,
                Role::PipeliningWriter,
                Role::Writer,
                Role::WaitingWriter,
            ] {
                let (shared, address) = (shared.clone(), format!("{}:{port}", node.host.ip()));
                clients.push(node.host.spawn(move || shared.run(role, index, &address)));
            }
        }
        Self { shared, clients }
    }

    /// Waits for the first reads and writes.
    pub(super) fn warm_up(&self) {
        wait_long("the first reads and writes", || {
            let records = self.shared.records.lock().unwrap();
            records.acks.len() >= WARM_UP_WRITES && records.reads > 0
        });
    }

    /// Slows the clients down. Call this once the fault is injected.
    pub(super) fn pace(&self) {
        self.shared.is_paced.store(true, Ordering::Relaxed);
    }

    /// Waits until a node whose index `accept` returns `true` for acknowledges a write that is sent
    /// after this call.
    pub(super) fn wait_for_write(&self, accept: impl Fn(usize) -> bool) {
        self.wait_for_write_after(Duration::ZERO, accept);
    }

    /// Like [`Self::wait_for_write`], for a write that is sent at least `delay` from now.
    pub(super) fn wait_for_write_after(&self, delay: Duration, accept: impl Fn(usize) -> bool) {
        self.pace();
        let earliest = self.shared.start.elapsed() + delay;
        wait_long("an acknowledged write", || {
            let records = self.shared.records.lock().unwrap();
            let acks = records.acks.iter().rev();
            let mut recent = acks.take_while(|ack| ack.answered > earliest);
            recent.any(|ack| ack.sent > earliest && accept(ack.node))
        });
    }

    /// Stops the clients, reads the final string, and waits until all `nodes` have it.
    pub(super) fn finish(mut self, nodes: &[Node]) -> Outcome {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        for client in self.clients.drain(..) {
            client.join().unwrap();
        }
        let log = wait_long("a final read that all nodes agree on", || {
            let read = |node: &Node| self.shared.read(&mut node.client())?;
            let log = nodes.iter().find_map(read)?;
            let has_log = |node: &Node| {
                let mut client = node.client();
                client.ok(&["READONLY"]);
                get(&mut client, &self.shared.key).flatten().as_ref() == Some(&log)
            };
            nodes.iter().all(has_log).then_some(log)
        });
        let stored: BTreeSet<u64> = log.into_iter().collect();
        let Records {
            history,
            acks,
            reads,
        } = &*self.shared.records.lock().unwrap();
        let gaps = acks.windows(2).map(|it| it[1].answered - it[0].answered);
        Outcome {
            acknowledged: acks.len(),
            lost: acks.iter().filter(|it| !stored.contains(&it.entry)).count(),
            reads: *reads,
            longest_gap: gaps.max().unwrap(),
            anomaly: history.check().err(),
        }
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
    }
}

impl Shared {
    fn run(&self, role: Role, node: usize, address: &str) {
        let mut connection = None;
        while !self.is_stopped.load(Ordering::Relaxed) {
            connection = connection.or_else(|| connect(address));
            let is_served = connection.as_mut().and_then(|client| match role {
                Role::Reader => self.read(client).map(|log| log.is_some()),
                Role::PipeliningWriter => self.append(client, node, 16),
                Role::Writer => self.append(client, node, 1),
                Role::WaitingWriter => match self.append(client, node, 1)? {
                    true => client.try_text(&["WAIT", "1", "100"]).map(|_| true),
                    false => Some(false),
                },
            });
            if is_served.is_none() {
                connection = None;
            }
            let is_paced = role != Role::PipeliningWriter || self.is_paced.load(Ordering::Relaxed);
            if is_paced || is_served != Some(true) {
                std::thread::sleep(PAUSE);
            }
        }
    }

    /// Appends `count` entries in one pipeline. Returns whether all were acknowledged, or `None` if
    /// the connection has failed.
    ///
    /// An append that gets an error is left out of the history, so the check fails if it took effect.
    fn append(&self, client: &mut Client, node: usize, count: u64) -> Option<bool> {
        let first = self.next_entry.fetch_add(count, Ordering::Relaxed);
        let entries = first..first + count;
        let command = |entry| request(&["APPEND", &self.key, &format!("{entry} ")]);
        let pipeline: Vec<u8> = entries.clone().flat_map(command).collect();
        let sent = self.start.elapsed();
        let (mut is_open, mut is_served) = (client.try_send(&pipeline), true);
        for entry in entries {
            let reply = is_open.then(|| client.try_receive()).flatten();
            let mut records = self.records.lock().unwrap();
            // The clock is read under the lock, so that `acks` is ordered by `answered`.
            let answered = self.start.elapsed();
            match reply {
                Some(reply) if reply.as_error().is_some() => is_served = false,
                Some(_) => {
                    records.history.append(entry, sent, Some(answered));
                    records.acks.push(Ack {
                        entry,
                        node,
                        sent,
                        answered,
                    });
                }
                None => {
                    records.history.append(entry, sent, None);
                    is_open = false;
                }
            }
        }
        is_open.then_some(is_served)
    }

    /// Like [`get`], but adds the read to the history.
    fn read(&self, client: &mut Client) -> Option<Option<Vec<u64>>> {
        let sent = self.start.elapsed();
        let log = get(client, &self.key)?;
        let answered = self.start.elapsed();
        if let Some(log) = log.clone() {
            let mut records = self.records.lock().unwrap();
            records.history.read(log, sent, answered);
            records.reads += 1;
        }
        Some(log)
    }
}

/// Returns the entries of `key`, `Some(None)` for an error reply, or `None` if there is no reply.
fn get(client: &mut Client, key: &str) -> Option<Option<Vec<u64>>> {
    let text = client.try_text(&["GET", key])?;
    let entries = text.split_whitespace().filter(|entry| *entry != "(nil)");
    Some((!text.starts_with('-')).then(|| entries.map(|it| it.parse().unwrap()).collect()))
}

/// The result of a [`Workload`].
pub(super) struct Outcome {
    acknowledged: usize,
    /// The number of acknowledged writes that the final read lacks.
    pub(super) lost: usize,
    reads: usize,
    /// The longest time between two acknowledgments.
    longest_gap: Duration,
    pub(super) anomaly: Option<Anomaly>,
}

impl Outcome {
    #[track_caller]
    pub(super) fn assert_linearizable(&self) {
        assert!(self.lost == 0 && self.anomaly.is_none(), "{self}");
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} of {} writes lost, {} reads, longest gap {:.2?}",
            self.lost, self.acknowledged, self.reads, self.longest_gap
        )?;
        match self.anomaly {
            Some(anomaly) => write!(f, "; {anomaly}"),
            None => Ok(()),
        }
    }
}
