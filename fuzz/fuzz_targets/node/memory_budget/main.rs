//! Fuzzes the memory budget of a server whose resident memory is its keys and a varying overhead.
//!
//! - Reads never wait, and neither do the writes of a server that has ample room.
//! - Every write gets a reply in bounded time. None succeeds above 98% of the budget.
//! - The keys exceed the data limit by at most one write.
//! - `noeviction` loses no key, and a cache keeps a quarter of its data limit.
//! - The data limit recovers once the overhead is gone.
//!
//! The first digit selects the policy. The steps are:
//!
//! | Step | Meaning |
//! | --- | --- |
//! | `w` n | Write n + 1 new keys, each with 1/64 of the budget. |
//! | `d` n | Delete the n + 1 oldest keys. |
//! | `o` n | Set the overhead to n times 11% of the budget. |
//! | `u` n | Set the overhead so that 91% + n% of the budget is resident. |
//! | `t` n | n + 1 times 300 ms pass. |
//!
//! Each input also tests [the pacer](pacing), which slows the writers.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
#[path = "../../shared/fake_stacks.rs"]
mod fake_stacks;
#[path = "../../../../node/core/src/data_plane/base/pacer.rs"]
#[allow(dead_code, reason = "the target uses only a part of the file")]
mod pacer;
mod pacing;
#[path = "../../shared/script.rs"]
#[allow(dead_code, reason = "the target uses only a part of the file")]
mod script;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use script::Script;
use shoal_core::{MemoryGauge, MemoryStats};
use shoal_observer::Info;
use shoal_sim::{HostId, Options, World};

const HOST: HostId = HostId(0);
const BUDGET: u64 = 8 << 20;
const PERCENT: u64 = BUDGET / 100;
/// The share that the manual gives for small budgets.
const DATA_LIMIT: u64 = 60 * PERCENT;
const VALUE_LEN: u64 = BUDGET / 64;
/// The memory of one value, with its spare capacity and the growth of the table.
const SLACK: u64 = VALUE_LEN * 5 / 2;
/// The interval at which a server samples its allocator.
const TICK: Duration = Duration::from_millis(100);
/// Covers the three seconds after which a waiting write fails, and the reliefs before them.
const WAIT_MAX: Duration = Duration::from_secs(10);
const TIME_MAX: Duration = Duration::from_secs(60);
const POLICIES: [&str; 4] = [
    "noeviction",
    "allkeys-lru",
    "allkeys-random",
    "volatile-ttl",
];

/// The resident memory in bytes.
#[derive(Clone, Default)]
struct Gauge(Arc<AtomicU64>);

impl MemoryGauge for Gauge {
    fn resident(&mut self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn release(&mut self) -> MemoryStats {
        MemoryStats {
            rss: self.resident(),
            ..MemoryStats::default()
        }
    }
}

struct Server {
    world: World,
    gauge: Gauge,
    overhead: u64,
    can_evict: bool,
    /// The keys that have been written and not deleted, the oldest first.
    keys: VecDeque<String>,
}

fuzz_target!(|data: &[u8]| {
    pacing::check(&mut draw::Draw::new(data));
    let Some((policy, steps)) = data.split_first() else {
        return;
    };
    let mut server = Server::new(POLICIES[usize::from(*policy) % 4]);
    let usual_limit = server.data_limit();
    Script::run(steps, |letter, script| {
        server.world.elapsed() > TIME_MAX || server.step(letter, script)
    });
    server.overhead = 0;
    (0..20).for_each(|_| server.tick());
    assert_eq!(server.data_limit(), usual_limit);
});

impl Server {
    fn new(policy: &str) -> Self {
        let conf = format!(
            "cluster-enabled no\nsave \"\"\nmaxmemory-rss {BUDGET}\nmaxmemory-policy {policy}\n"
        );
        let options = Options {
            nodes: 1,
            conf,
            ..Options::default()
        };
        let (mut world, gauge) = (World::new(0, options), Gauge::default());
        let copy = Box::new(gauge.clone());
        (world.with_planes(HOST, |_, data, _| data.set_memory_gauge(copy))).unwrap();
        let mut server = Self {
            world,
            gauge,
            overhead: 0,
            can_evict: policy != "noeviction",
            keys: VecDeque::new(),
        };
        server.tick();
        server
    }

    fn step(&mut self, letter: u8, script: &mut Script<'_>) -> bool {
        if !b"wdout".contains(&letter) {
            return false;
        }
        let number = script.digit() as u64;
        match letter {
            b'w' => (0..=number).for_each(|_| self.write()),
            b'd' => (0..=number).for_each(|_| self.delete()),
            b'o' => self.overhead = number * 11 * PERCENT,
            b'u' => self.overhead = ((91 + number) * PERCENT).saturating_sub(self.used()),
            _ => (0..3 * number + 2).for_each(|_| self.tick()),
        }
        self.tick();
        true
    }

    fn write(&mut self) {
        self.tick();
        let (used, start) = (self.used(), self.world.elapsed());
        let has_room = used + self.overhead < 75 * PERCENT && used + SLACK < self.data_limit();
        let key = start.as_millis().to_string();
        let value = "x".repeat(VALUE_LEN as usize);
        let (reply, resident) = self.call(&["SET", &key, &value, "EX", "9999"]);
        if reply == b"+OK\r\n" {
            assert!(resident <= 98 * PERCENT, "a write succeeds at {resident}");
            self.keys.push_back(key);
        }
        let is_prompt = reply == b"+OK\r\n" && self.world.elapsed() == start;
        assert!(is_prompt || !has_room, "{}", reply.escape_ascii());
        assert!(self.used() <= DATA_LIMIT + SLACK, "{}", self.used());
    }

    fn delete(&mut self) {
        if let Some(key) = self.keys.pop_front() {
            let (reply, _) = self.call(&["DEL", &key]);
            assert!(reply == b":1\r\n" || self.can_evict && reply == b":0\r\n");
        }
    }

    /// Returns the reply, and the least resident memory while the command was pending. The reply
    /// is empty if the server has closed the client to free memory.
    fn call(&mut self, args: &[&str]) -> (Vec<u8>, u64) {
        let (client, start) = (self.world.connect(HOST).unwrap(), self.world.elapsed());
        let mut resident = self.gauge.resident();
        let mut reply = self.world.request(client, args);
        while reply.is_empty() && self.world.is_connected(client) {
            assert!(self.world.elapsed() < start + WAIT_MAX, "{} hangs", args[0]);
            self.tick();
            resident = resident.min(self.gauge.resident());
            reply = self.world.receive(client);
        }
        self.world.disconnect(client);
        (reply, resident)
    }

    fn tick(&mut self) {
        let before = self.used();
        self.gauge
            .0
            .store(before + self.overhead, Ordering::Relaxed);
        let stats = self.gauge.release();
        (self.world).with_planes(HOST, |_, data, _| data.set_memory_stats(stats));
        self.world.run_for(TICK).unwrap();
        assert!(self.used() + SLACK >= before.min(DATA_LIMIT / 4));
        let reply = self.world.command(HOST, &["GET", "missing"]);
        assert_eq!(reply.unwrap(), b"$-1\r\n", "a read waits");
        let count = self.world.data(HOST).unwrap().keyspace().total_keys();
        assert!(self.can_evict || count >= self.keys.len());
    }

    fn used(&self) -> u64 {
        self.world.data(HOST).unwrap().keyspace().memory_used() as u64
    }

    fn data_limit(&mut self) -> u64 {
        let reply = self.world.command(HOST, &["INFO", "memory"]).unwrap();
        let info = Info::new(String::from_utf8_lossy(&reply));
        info.number("maxmemory_effective").unwrap()
    }
}
