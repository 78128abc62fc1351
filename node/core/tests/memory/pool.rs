//! Each consumer of the pool is offered more than the pool of a full node holds. Its allocations must
//! appear in the node's account, and stay within the budget.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use shoal_core::{
    ClientId, DataEvent, DiskAnswer, DiskOperation, DiskRequest, Lane, LinkInput, MemoryGauge,
    ToControl, ToData,
};

use crate::MIB;
use crate::allocator::{assert_growth_below, used};
use crate::commands::Heap;
use crate::support::{Rig, encode, encode_args, half_a_cluster, info_field, node_id};

const OPTIONS: &str = "maxmemory-rss 64mb\nmaxmemory-policy volatile-lru\nsave \"\"\n\
                       repl-diskless-sync-delay 0\nrdbcompression no\nauto-aof-rewrite-percentage 0\n";
const BUDGET: usize = 64 * MIB;
/// The budget, less the part that is left to the program.
const HEAP_MAX: usize = 48 * MIB;
/// The memory that the account may miss, such as idle connections and statistics.
const SLACK: usize = MIB;
/// The bytes that a consumer is offered.
const OFFER: usize = 24 * MIB;
const VALUE_LEN: usize = 10_000;
const READ_LEN: usize = 16 * 1024;

/// Returns a client's nth request. Requests are made on demand, because they are on the same heap.
type Requests = fn(usize) -> Vec<u8>;

struct Sender {
    requests: Requests,
    next: usize,
    count: usize,
    unsent: Vec<u8>,
    is_reading: bool,
}

/// A full cache, with a driver that obeys back-pressure. Its disk discards what it writes.
struct Node {
    rig: Rig,
    admin: ClientId,
    senders: BTreeMap<ClientId, Sender>,
    paused: BTreeSet<ClientId>,
    /// The output for the target of a migration, which never reads.
    link_output: Vec<Bytes>,
    /// The heap usage of the empty node.
    baseline: usize,
}

impl Node {
    fn empty(options: &str) -> Self {
        let text = format!("cluster-enabled yes\n{options}");
        let mut rig = Rig::boot(&text, shoal_core::MemoryDisk::default());
        rig.set_view(half_a_cluster());
        let admin = rig.client();
        Self {
            baseline: used() - rig.plane.keyspace().memory_used(),
            rig,
            admin,
            senders: BTreeMap::new(),
            paused: BTreeSet::new(),
            link_output: Vec::new(),
        }
    }

    fn full(options: &str) -> Self {
        let mut node = Self::empty(&format!("{OPTIONS}{options}"));
        let admin = node.admin;
        let push = encode(&format!("RPUSH {{b}}list {}", "v".repeat(VALUE_LEN)));
        for nth in 0..4200 {
            node.rig
                .write(admin, &if nth < 1500 { push.clone() } else { set(nth) });
            node.drain();
            node.rig.read(admin);
        }
        assert!(node.rig.stat(admin, "evicted_keys") > 0);
        node
    }

    /// Lets the node measure its memory. A command may use all that is free, and only a measurement
    /// shows the part that the program takes.
    fn measured(mut self) -> Self {
        let program = BUDGET - HEAP_MAX - self.baseline;
        self.rig.plane.set_memory_gauge(Box::new(Heap(program)));
        self.rig.plane.set_memory_stats(Heap(program).release());
        self
    }

    fn add_client(&mut self, count: usize, is_reading: bool, requests: Requests) {
        let sender = Sender {
            requests,
            next: 0,
            count,
            unsent: Vec::new(),
            is_reading,
        };
        self.senders.insert(self.rig.client(), sender);
    }

    /// Sends commands from a new client that stops reading at the last one.
    fn start(&mut self, commands: &[&str]) {
        let client = self.rig.client();
        for command in commands {
            self.rig.read(client);
            self.rig.write(client, &encode(command));
            self.drain();
        }
    }

    /// Runs the clients for five seconds. `consumer` must hold memory at some time.
    fn check(&mut self, consumer: &str) {
        let (field, mut most) = (format!("mem_pool_{consumer}"), 0);
        for _ in 0..100 {
            let room = (self.baseline + self.own_memory() + HEAP_MAX).saturating_sub(used());
            assert_growth_below(room, consumer, || {
                (0..25).for_each(|_| self.step());
                self.await_scripts();
            });
            self.rig.write(self.admin, &encode("INFO memory"));
            self.drain();
            let info = self.rig.read(self.admin);
            if info.is_empty() {
                // A script has started right after the last answer. The next round checks its memory.
                continue;
            }
            // Any command can evict keys first, so this must follow `INFO`.
            let heap = used() - self.baseline - self.own_memory();
            let size = |name| {
                info_field(&info, name)
                    .expect(name)
                    .parse::<usize>()
                    .expect(name)
            };
            let data = self.rig.plane.keyspace().memory_used() + size("mem_replication_backlog");
            // A client's buffer doubles when it grows. The account omits the unwritten part.
            let unwritten = size("mem_pool_input") + size("mem_pool_output");
            let missing = heap.saturating_sub(data + size("mem_pool_used") + unwritten);
            assert!(
                missing < SLACK,
                "{missing} bytes are outside the account: {info}"
            );
            most = most.max(size(&field));
        }
        assert!(most > SLACK / 8, "{field} has reached only {most}");
    }

    /// Runs until the node answers, which it does not during a script.
    fn await_scripts(&mut self) {
        self.rig.write(self.admin, &encode("PING"));
        self.drain();
        let mut steps = 0..1000;
        while self.rig.read(self.admin).is_empty() {
            assert!(steps.next().is_some(), "the node does not answer");
            self.step();
        }
    }

    fn own_memory(&self) -> usize {
        self.senders.values().map(|it| it.unsent.capacity()).sum()
    }

    /// Reads once from each client, and advances the clock by 2 ms.
    fn step(&mut self) {
        for client in Vec::from_iter(self.senders.keys().copied()) {
            let Some(sender) = self.senders.get_mut(&client) else {
                continue;
            };
            while sender.unsent.len() < READ_LEN && sender.next < sender.count {
                sender.unsent.extend((sender.requests)(sender.next));
                sender.next += 1;
            }
            let len = sender.unsent.len().min(READ_LEN);
            if len > 0 && !self.paused.contains(&client) {
                self.rig
                    .write(client, sender.unsent.drain(..len).as_slice());
            }
            while sender.is_reading && self.rig.plane.take_output(client, READ_LEN).is_some() {}
            self.drain();
        }
        let rig = &mut self.rig;
        rig.now.instant += core::time::Duration::from_millis(2);
        rig.now.unix_micros += 2000;
        rig.plane.handle_timeout(rig.now);
        self.drain();
    }

    fn drain(&mut self) {
        let now = self.rig.now;
        while let Some(event) = self.rig.plane.poll_event() {
            match event {
                DataEvent::Disk(request) => self.execute(request),
                DataEvent::PauseInput {
                    client,
                    paused: true,
                } => _ = self.paused.insert(client),
                DataEvent::PauseInput { client, .. } => _ = self.paused.remove(&client),
                DataEvent::Close(client) => {
                    self.senders.remove(&client);
                    self.rig.disconnect(client);
                }
                DataEvent::LinkConnect { link, .. } => {
                    self.rig.plane.handle_link(now, link, LinkInput::Connected);
                    self.rig
                        .plane
                        .handle_link(now, link, LinkInput::Bytes(b"+OK\r\n"));
                }
                DataEvent::LinkWrite { bytes, .. } => self.link_output.push(bytes),
                DataEvent::LinkClose { .. } => self.link_output.clear(),
                _ => {}
            }
        }
        let is_request = |it: &ToControl| matches!(it, ToControl::DrainBus(_));
        if self.rig.messages().iter().any(is_request) {
            self.rig.plane.handle_control(now, ToData::BusDrained);
            self.drain();
        }
    }

    fn execute(&mut self, mut request: DiskRequest) {
        let rig = &mut self.rig;
        if rig.disk_stalls && request.lane != Lane::Now {
            return rig.disk_queue.push_back(request);
        }
        if let DiskOperation::Write { bytes, .. } = &mut request.operation {
            *bytes = Bytes::new();
        }
        let answer = DiskAnswer {
            ticket: request.ticket,
            result: rig.disk.execute(request.operation),
            took: rig.disk_latency,
        };
        rig.plane.handle_disk_result(rig.now, answer);
    }
}

fn set(nth: usize) -> Vec<u8> {
    encode(&format!("SET {{b}}{nth} {} EX 999", "v".repeat(VALUE_LEN)))
}

#[test]
fn unfinished_requests_stay_in_the_account() {
    let mut node = Node::full("");
    for _ in 0..40 {
        node.add_client(60, true, |nth| match nth {
            0 => b"*3\r\n$3\r\nSET\r\n$3\r\n{b}\r\n$600000\r\n".into(),
            _ => vec![b'v'; VALUE_LEN],
        });
    }
    node.check("input");
}

#[test]
fn transactions_stay_in_the_account() {
    let mut node = Node::full("appendonly yes").measured();
    for _ in 0..8 {
        node.add_client(301, true, |nth| match nth {
            0 => encode("MULTI"),
            300 => encode("EXEC"),
            _ => set(nth),
        });
    }
    node.check("input");
}

#[test]
fn unread_replies_stay_in_the_account() {
    let mut node = Node::full("");
    for _ in 0..20 {
        node.add_client(100, false, |_| encode("LRANGE {b}list 0 1"));
    }
    node.check("output");
}

#[test]
fn unread_messages_stay_in_the_account() {
    let mut node = Node::full("");
    (0..20).for_each(|it| node.start(&[&format!("SUBSCRIBE {}", it % 10)]));
    node.add_client(OFFER / VALUE_LEN, true, |nth| {
        encode(&format!("PUBLISH {} {}", nth % 10, "v".repeat(VALUE_LEN)))
    });
    node.check("output");
}

#[test]
fn stalled_snapshot_stays_in_the_account() {
    let mut node = Node::full("");
    node.rig.disk_stalls = true;
    node.start(&["BGSAVE"]);
    node.add_client(OFFER / VALUE_LEN, true, set);
    node.add_client(1500, true, |_| encode("RPOPLPUSH {b}list {b}list"));
    node.check("snapshot");
}

#[test]
fn stalled_replica_stays_in_the_account() {
    let mut node = Node::full("");
    node.rig.disk_stalls = true;
    node.start(&["REPLCONF capa eof", "PSYNC ? -1"]);
    node.add_client(OFFER / VALUE_LEN, true, |_| set(0));
    node.check("replicas");
}

#[test]
fn stalled_aof_stays_in_the_account() {
    let mut node = Node::full("appendonly yes");
    node.rig.disk_stalls = true;
    node.add_client(2 * OFFER / VALUE_LEN, true, set);
    node.check("aof");
}

#[test]
fn stalled_migration_stays_in_the_account() {
    let mut node = Node::full("");
    node.start(&[&format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE 0 8000 NODE {}",
        node_id(b'b')
    )]);
    node.add_client(OFFER / VALUE_LEN, true, set);
    node.check("migration");
}

#[test]
fn export_fails_instead_of_copying_all_writes_of_a_large_script() {
    let mut node = Node::empty("client-output-buffer-limit replica 1mb 0 0\nrepl-backlog-size 1mb");
    let admin = node.admin;
    let target = node_id(b'b');
    node.start(&[&format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE 0 8000 NODE {target}"
    )]);
    (0..1000).for_each(|_| node.step());
    let script = "local v = string.rep('v', 8192) \
                  for i = 1, 1100 do redis.call('SET', KEYS[1], v) end";
    let request = encode_args(["EVAL", script, "1", "{b}k"]);
    assert_growth_below(14 * MIB, "script", || {
        node.rig.write(admin, &request);
        node.await_scripts();
    });
    node.rig.expect(admin, "STRLEN {b}k", ":8192\r\n");
    (node.rig).expect_contains(
        admin,
        "CLUSTER GETSLOTMIGRATIONS",
        "client-output-buffer-limit",
    );
}

#[test]
fn tracked_keys_stay_in_the_account() {
    let mut node = Node::full("");
    node.add_client(OFFER / 300, true, |nth| match nth {
        0 => encode("HELLO 3"),
        1 => encode("CLIENT TRACKING ON"),
        _ => encode(&format!("GET {{b}}{nth:0150}")),
    });
    node.check("tracking");
}

/// The account treats these names as overhead, so only their limit can be checked.
#[test]
fn watched_keys_and_subscriptions_of_all_clients_share_one_limit() {
    let mut node = Node::full("");
    for _ in 0..10 {
        node.add_client(600, true, |nth| encode(&format!("WATCH {{b}}{nth:02000}")));
        node.add_client(600, true, |nth| encode(&format!("SUBSCRIBE {nth:02000}")));
    }
    assert_growth_below(6 * MIB, "names", || (0..100).for_each(|_| node.step()));
}

#[test]
fn cached_scripts_stay_in_the_account() {
    fn script(nth: usize) -> String {
        format!("return #'{nth}{}'", "v".repeat(50_000))
    }
    let mut node = Node::full("");
    node.add_client(200, true, |nth| encode_args(["EVAL", &script(nth), "0"]));
    node.add_client(200, true, |nth| {
        encode_args(["SCRIPT", "LOAD", &script(200 + nth)])
    });
    node.check("scripts");
}

#[test]
fn temporary_results_stay_within_the_budget() {
    let mut node = Node::full("").measured();
    node.add_client(6, true, |nth| match nth {
        0 => encode("LRANGE {b}list 0 -1"),
        1 => encode("SORT {b}list ALPHA LIMIT 0 1"),
        2 => encode("DUMP {b}list"),
        3 => encode_args([
            "EVAL",
            "return #redis.call('LRANGE', KEYS[1], 0, -1)",
            "1",
            "{b}list",
        ]),
        4 => encode_args(["EVAL", "local t = {} for i = 1, 3e6 do t[i] = i end", "0"]),
        _ => encode("COPY {b}list {b}copy"),
    });
    node.check("size");
}
