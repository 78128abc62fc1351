//! Fuzzes the *guard*, which sets data aside before a node discards what may be its last copy.
//!
//! A shard of three nodes gets writes, crashes and takeovers. If a running node drops a *settled*
//! key, one that it has held while the shard was healthy for long, then a set-aside file on its disk
//! must have that key. No node writes such a file unless a fault has hit a primary or the network.
//!
//! The first two digits select the persistence and the way to load a snapshot, and an odd third one
//! enables voters. The steps are:
//!
//! | Step | Meaning |
//! | --- | --- |
//! | `w` node | Write a new key to a node. |
//! | `t` n | n + 1 times 200 ms pass. |
//! | `q` | Wait until the writes have settled, if the shard is healthy. |
//! | `s` node | `SAVE` |
//! | `k` node, `r` node | Crash or restart a node. |
//! | `e` node | Crash a node, and restart it without its data files. |
//! | `p` node, `T` node | `CLUSTER FAILOVER`, or `CLUSTER FAILOVER TAKEOVER` |
//! | `i` node, `h` | Isolate a node, or heal the network. |
//!
//! Each input also tests [the comparison of datasets and its parser](lineages).
#![no_main]

#[path = "../../../../node/core/src/data_plane/persistence/ancestry.rs"]
#[allow(dead_code, reason = "the target uses only a part of the file")]
mod ancestry;
#[path = "../../shared/draw.rs"]
mod draw;
#[path = "../../shared/fake_stacks.rs"]
mod fake_stacks;
mod lineages;
#[path = "../../shared/script.rs"]
mod script;

use std::collections::BTreeSet;
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use script::Script;
use shoal_sim::{HostId, Loss, Options, SimError, Violation, World};
use shoal_slots::{Role, UnixMillis};

const HOSTS: [HostId; 3] = [HostId(0), HostId(1), HostId(2)];
const NODE_TIMEOUT: Duration = Duration::from_millis(500);
/// Exceeds twice the sum of two node timeouts and a second.
const SETTLING_TIME: Duration = Duration::from_millis(4500);
const TICK: Duration = Duration::from_millis(50);
const TIME_MAX: Duration = Duration::from_secs(60);
const PERSISTENCE: [&str; 4] = [
    "save \"\"",
    "save 3600 1",
    "appendonly yes\nappendfsync always",
    "appendonly yes\nappendfsync everysec",
];
const LOAD_MODES: [&str; 3] = ["disabled", "swapdb", "on-empty-db"];

struct Shard {
    world: World,
    written: Vec<String>,
    /// The settled keys of each node's current process.
    settled: [BTreeSet<String>; 3],
    /// The settled keys that each node has dropped.
    dropped: [BTreeSet<String>; 3],
    may_set_aside: bool,
    has_taken_over: bool,
    /// Whether two primaries share an epoch, after which the simulation cannot continue.
    has_conflict: bool,
}

fuzz_target!(|data: &[u8]| {
    lineages::check(data);
    let Some((header, steps)) = data.split_first_chunk::<3>() else {
        return;
    };
    let mut shard = Shard::new(header.map(|it| it.wrapping_sub(b'0').into()));
    Script::run(steps, |letter, script| {
        shard.has_conflict || shard.world.elapsed() > TIME_MAX || shard.step(letter, script)
    });
    shard.finish();
});

impl Shard {
    fn new([persistence, load_mode, voters]: [usize; 3]) -> Self {
        let conf = format!(
            "{}\nrepl-diskless-load {}\nrepl-diskless-sync-delay 0\nrdbcompression no\n",
            PERSISTENCE[persistence % 4],
            LOAD_MODES[load_mode % 3]
        );
        let options = Options {
            nodes: 3,
            node_timeout: NODE_TIMEOUT,
            conf,
            ..Options::default()
        };
        let mut world = World::preconfigured(0, options, 1).unwrap();
        (world.run_until(TIME_MAX, World::is_fully_healthy)).unwrap();
        if voters % 2 == 1 {
            world.add_voters(&HOSTS).unwrap();
        }
        Self {
            world,
            written: Vec::new(),
            settled: Default::default(),
            dropped: Default::default(),
            may_set_aside: false,
            has_taken_over: false,
            has_conflict: false,
        }
    }

    fn step(&mut self, letter: u8, script: &mut Script<'_>) -> bool {
        match letter {
            b't' => self.wait(TICK * 4 * (script.digit() as u32 + 1)),
            b'q' => self.settle(),
            b'h' => self.world.network_mut().heal(),
            _ if b"wskrepTi".contains(&letter) => self.act(letter, HOSTS[script.index(3)]),
            _ => return false,
        }
        true
    }

    fn act(&mut self, letter: u8, host: HostId) {
        let world = &mut self.world;
        match letter {
            b'w' => {
                let key = format!("key-{:03}", self.written.len());
                world.command(host, &["SET", &key, "value"]);
                self.written.push(key);
            }
            b's' => drop(world.command(host, &["SAVE"])),
            b'p' => drop(world.command(host, &["CLUSTER", "FAILOVER"])),
            b'T' => {
                (self.may_set_aside, self.has_taken_over) = (true, true);
                world.command(host, &["CLUSTER", "FAILOVER", "TAKEOVER"]);
            }
            b'i' => {
                self.may_set_aside = true;
                world.network_mut().isolate(host, HOSTS);
            }
            b'k' => self.crash(host),
            b'e' => {
                self.crash(host);
                let is_data = |path: &str| !path.contains("nodes.conf") && !is_set_aside(path);
                self.world.lose_files(host, is_data);
                self.act(b'r', host);
            }
            _ if world.is_running(host) || self.has_conflict => {}
            _ => {
                let result = world.restart(host);
                self.check(result);
            }
        }
    }

    fn check(&mut self, result: Result<(), SimError>) {
        match result {
            // A takeover needs no vote, so another node can take the same epoch.
            Err(SimError::Violated(Violation::TwoPrimaries { .. })) if self.has_taken_over => {
                self.has_conflict = true;
            }
            other => other.unwrap(),
        }
    }

    fn crash(&mut self, host: HostId) {
        let view = self.world.gossip(host);
        self.may_set_aside |= view.is_some_and(|it| it.my_role() == Role::Primary);
        self.world.crash(host, Loss::Unsynced);
        self.settled[host.0 as usize].clear();
    }

    fn has(&self, host: HostId, key: &str) -> bool {
        let data = self.world.data(host);
        data.is_some_and(|it| it.keyspace().contains(0, key.as_bytes(), UnixMillis(0)))
    }

    fn wait(&mut self, time: Duration) {
        for _ in 0..time.as_millis() / TICK.as_millis() {
            if self.has_conflict {
                return;
            }
            let result = self.world.run_for(TICK);
            self.check(result);
            // A node is empty while it loads a snapshot.
            for host in HOSTS.into_iter().filter(|it| self.world.is_in_sync(*it)) {
                let settled = self.settled[host.0 as usize].iter();
                let missing = Vec::from_iter(settled.filter(|it| !self.has(host, it)).cloned());
                self.dropped[host.0 as usize].extend(missing);
            }
        }
    }

    /// Settles the keys of the nodes that stay in sync with a healthy shard for long enough.
    fn settle(&mut self) {
        self.wait(TICK);
        let all = HOSTS.into_iter().flat_map(|host| {
            let written = self.written.iter();
            written.map(move |key| (host, key.clone()))
        });
        let mut held = Vec::from_iter(all);
        for _ in 0..SETTLING_TIME.as_millis() / TICK.as_millis() {
            let world = &self.world;
            let is_healthy = world.is_fully_healthy() && !world.network().is_partitioned();
            held.retain(|(host, key)| is_healthy && self.has(*host, key));
            self.wait(TICK);
        }
        for (host, key) in held {
            self.settled[host.0 as usize].insert(key);
        }
    }

    fn finish(mut self) {
        self.world.network_mut().heal();
        HOSTS.into_iter().for_each(|host| self.act(b'r', host));
        self.wait(SETTLING_TIME);
        for (host, dropped) in HOSTS.into_iter().zip(self.dropped) {
            let (world, mut saved) = (&mut self.world, String::new());
            world.crash(host, Loss::Unsynced);
            for (path, _) in world.files(host).iter().filter(|it| is_set_aside(&it.0)) {
                assert!(self.may_set_aside, "{}\n{host} has {path}", world.log());
                world.edit_file(host, path, |it| saved += &String::from_utf8_lossy(it));
            }
            let lost = Vec::from_iter(dropped.iter().filter(|it| !saved.contains(*it)));
            assert!(lost.is_empty(), "{}\n{host} has lost {lost:?}", world.log());
        }
    }
}

fn is_set_aside(path: &str) -> bool {
    path.contains("set-aside-") || path.contains("lost-slots-")
}
