//! Runs random commands during an incremental snapshot. The snapshot must contain exactly the data
//! that existed when it began, with each key once.

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{
    Allocation, CommandWriter, DefragCursor, DefragHint, Keyspace, KeyspaceConfig, SnapshotOptions,
    SnapshotProgress, SnapshotWriter,
};
use shoal_rdb::{Writer, WriterConfig};
use shoal_slots::{Slot, UnixMillis};

use crate::common::Node;
use crate::common::files::{content, load};
use crate::random_commands::command;

#[derive(Clone, Copy, Debug)]
enum Format {
    Rdb,
    Commands,
}

struct MoveAll;

impl DefragHint for MoveAll {
    fn should_move(&mut self, _: Allocation<'_>) -> bool {
        true
    }
}

/// A keyspace under a random workload.
struct World {
    node: Node,
    rng: Pcg64Mcg,
    now: i64,
    defrag: DefragCursor,
}

impl World {
    fn new(config: &KeyspaceConfig, seed: u64) -> Self {
        let mut world = Self {
            node: Node::new(Keyspace::new(config.clone(), seed)),
            rng: Pcg64Mcg::seed_from_u64(seed),
            now: 1_700_000_000_000,
            defrag: DefragCursor::default(),
        };
        (0..300).for_each(|_| world.command());
        (0..10).for_each(|_| world.add_large_value());
        world.add_huge_value();
        (0..2).for_each(|_| world.add_queue());
        world.fill(400);
        world
    }

    fn below(&mut self, n: u32) -> u32 {
        self.rng.next_u32() % n
    }

    fn databases(&self) -> u32 {
        self.node.keyspace.database_count() as u32
    }

    fn command(&mut self) {
        self.node.db = self.below(self.databases()) as usize;
        let tokens = command(&mut self.rng);
        self.node.send(&tokens, self.now);
    }

    /// Adds many small keys, so that a table grows.
    fn fill(&mut self, keys: u32) {
        let tag = self.below(3);
        let first = self.below(1000);
        for n in first..first + keys {
            self.node
                .send(&format!("SET {{tag{tag}}}small{n} {n}"), self.now);
        }
    }

    /// Deletes the small keys of one hash tag, so that a table shrinks.
    fn delete_small_keys(&mut self) {
        let tag = self.below(3);
        for n in 0..1400 {
            self.node
                .send(&format!("DEL {{tag{tag}}}small{n}"), self.now);
        }
    }

    /// Creates a value so large that a snapshot writes it in several steps.
    fn add_large_value(&mut self) {
        self.node.db = self.below(self.databases()) as usize;
        let key = format!("{{tag{}}}key{}", self.below(3), self.below(12));
        let pattern = [
            "HSET K F V F V",
            "SADD K V V V",
            "ZADD K N V N V",
            "RPUSH K V V V V",
            "XADD K * F V F V F V",
        ][self.below(5) as usize];
        self.node.send(&format!("DEL {key}"), self.now);
        for n in 0..600 {
            let fill_in = |token| match token {
                "K" => key.clone(),
                "F" => format!("field{n}"),
                "V" => format!("{n}{}", "value".repeat(1 + n % 30)),
                "N" => n.to_string(),
                token => token.to_owned(),
            };
            let tokens: Vec<_> = pattern.split(' ').map(fill_in).collect();
            self.node.send(&tokens.join(" "), self.now);
        }
        let (members, now) = ("XGROUP CREATE K g 0 MKSTREAM", self.now);
        self.node.send(&members.replace('K', &key), now);
        let read = format!("XREADGROUP GROUP g c COUNT 99 STREAMS {key} >");
        self.node.send(&read, now);
    }

    /// Creates a value so large that a snapshot takes it over when it is deleted. The key expires
    /// soon.
    fn add_huge_value(&mut self) {
        self.node.db = self.below(self.databases()) as usize;
        let key = format!("{{tag{}}}huge{}", self.below(3), self.below(3));
        self.node.send(&format!("DEL {key}"), self.now);
        if self.below(4) == 0 {
            self.node
                .send(&format!("SETRANGE {key} 2200000 x"), self.now);
        } else {
            for n in 0..100 {
                let member = format!("{n}{}", "x".repeat(6000));
                self.node.send(&format!("SADD {key} {member}"), self.now);
            }
        }
        let ttl = 1 + self.below(1000);
        self.node.send(&format!("PEXPIRE {key} {ttl}"), self.now);
    }

    /// Creates a list or stream so large that it shares its nodes with a snapshot.
    fn add_queue(&mut self) {
        let key = format!("{{tag{}}}key{}", self.below(3), self.below(12));
        let name = ["RPUSH", "XADD"][self.below(2) as usize];
        self.node.send(&format!("DEL {key}"), self.now);
        for n in 0..180 {
            self.node
                .send(&format!("{name} {key} * f {n:03000}"), self.now);
        }
    }

    /// Performs one random operation, usually a command.
    fn event(&mut self) {
        match self.below(400) {
            0..3 => self.fill(600),
            3..6 => self.delete_small_keys(),
            6 => drop(self.node.send("FLUSHALL", self.now)),
            7..9 => drop(self.node.send("FLUSHDB", self.now)),
            9..14 => self.swap(),
            14..18 => self.drop_slot(),
            18 => self.node.keyspace.reload(UnixMillis(self.now)).unwrap(),
            19 => self.replace_dataset(),
            20..30 => self.expire(),
            34..38 => self.add_large_value(),
            30..34 => while self.node.keyspace.free_some(10) {},
            50..60 => self.defragment(),
            60 if self.below(8) == 0 => self.add_huge_value(),
            61 if self.below(8) == 0 => self.add_queue(),
            _ => self.command(),
        }
    }

    fn defragment(&mut self) {
        let budget = self.below(1000) as usize;
        let keyspace = &mut self.node.keyspace;
        if !keyspace.defragment(&mut self.defrag, budget, &mut MoveAll) {
            self.defrag = DefragCursor::default();
        }
    }

    fn swap(&mut self) {
        let (a, b) = (self.below(self.databases()), self.below(self.databases()));
        self.node.send(&format!("SWAPDB {a} {b}"), self.now);
    }

    fn drop_slot(&mut self) {
        let key = format!("{{tag{}}}", self.below(7));
        self.node
            .keyspace
            .drop_slots([Slot::of_key(key.as_bytes())]);
    }

    /// Replaces the dataset with a new one, as a full resync does.
    fn replace_dataset(&mut self) {
        let config = if self.node.keyspace.is_cluster() {
            KeyspaceConfig::cluster()
        } else {
            KeyspaceConfig::standalone(4)
        };
        let mut other = Node::new(Keyspace::new(config, self.rng.next_u64()));
        core::mem::swap(&mut self.node, &mut other);
        (0..50).for_each(|_| self.command());
        self.node.keyspace.take_over_from(other.keyspace);
    }

    fn expire(&mut self) {
        self.now += i64::from(self.below(300));
        let budget = self.below(100) as usize;
        let now = UnixMillis(self.now);
        let effects = &mut self.node.effects;
        self.node.keyspace.expire_cycle(now, budget, effects);
    }

    fn begin(&mut self, format: Format) {
        let writer = match format {
            Format::Rdb => SnapshotWriter::Rdb(Writer::new(WriterConfig {
                version: 11,
                ..WriterConfig::default()
            })),
            Format::Commands => SnapshotWriter::Commands(CommandWriter::new()),
        };
        let mut options = SnapshotOptions::new(UnixMillis(self.now));
        options.with_usage = self.below(2) == 0;
        let begun = self.node.keyspace.begin_snapshot(writer, options);
        begun.unwrap();
    }

    fn advance(&mut self, budget: u32) -> bool {
        let now = UnixMillis(self.now);
        self.node.keyspace.advance_snapshot(now, budget as usize)
    }

    /// Takes an RDB snapshot without concurrent operations.
    fn quiescent_snapshot(&mut self) -> Vec<u8> {
        self.begin(Format::Rdb);
        assert!(!self.advance(u32::MAX));
        self.node.keyspace.finish_snapshot().unwrap()
    }

    /// Takes a snapshot during random operations. Returns `None` if it was randomly aborted.
    fn snapshot(&mut self, format: Format) -> Option<Vec<u8>> {
        self.begin(format);
        let abort_step = self.below(400);
        let pace = 1 + self.below(30);
        let mut file = Vec::new();
        for step in 0.. {
            (0..self.below(pace)).for_each(|_| self.event());
            if step % 8 == 0 {
                self.node.keyspace.audit().unwrap();
            }
            if step == abort_step {
                self.node.keyspace.abort_snapshot();
                return None;
            }
            let budget = 1 + self.below(2000);
            if !self.advance(budget) {
                break;
            }
            if self.below(3) == 0 {
                file.extend(self.node.keyspace.take_snapshot_bytes());
            }
        }
        (0..self.below(pace)).for_each(|_| self.event());
        let SnapshotProgress { done, total } = self.node.keyspace.snapshot_progress().unwrap();
        assert_eq!(done, total);
        file.extend(self.node.keyspace.finish_snapshot().unwrap());
        Some(file)
    }
}

fn assert_snapshots_are_point_in_time(config: &KeyspaceConfig, seeds: core::ops::Range<u64>) {
    let mut completed = 0;
    for seed in seeds {
        let mut world = World::new(config, seed);
        for round in 0..8 {
            (0..world.below(100)).for_each(|_| world.event());
            let expected = world.quiescent_snapshot();
            let digest = world.node.keyspace.digest();
            world.node.keyspace.audit().unwrap();
            let format = [Format::Rdb, Format::Commands][world.below(2) as usize];
            if let Some(file) = world.snapshot(format) {
                completed += 1;
                let context = format!("seed {seed}, round {round}, {format:?}");
                let mut loaded = Node::new(Keyspace::new(config.clone(), 1));
                loaded.keyspace.set_replica(true);
                match format {
                    Format::Rdb => {
                        assert_eq!(content(&file), content(&expected), "{context}");
                        load(&mut loaded.keyspace, &file);
                    }
                    Format::Commands => loaded.replay(&file, world.now),
                }
                assert_eq!(loaded.keyspace.digest(), digest, "{context}");
            }
            world.node.keyspace.audit().unwrap();
        }
    }
    assert!(
        completed > 20,
        "only {completed} snapshots completed without being aborted"
    );
}

#[test]
fn cluster_snapshot_during_writes_is_point_in_time() {
    assert_snapshots_are_point_in_time(&KeyspaceConfig::cluster(), 0..12);
}

#[test]
#[ignore = "slow"]
fn multi_database_snapshot_during_writes_is_point_in_time() {
    assert_snapshots_are_point_in_time(&KeyspaceConfig::standalone(4), 0..12);
}

#[test]
fn snapshot_after_aborted_snapshots_contains_every_key() {
    let mut world = World::new(&KeyspaceConfig::standalone(4), 1);
    let set = |world: &mut World, n: u32| world.node.send(&format!("SET old{n} {n}"), world.now);
    (0..600).for_each(|n| drop(set(&mut world, n)));
    for n in 0..600 {
        world.begin(Format::Rdb);
        set(&mut world, n);
        world.node.keyspace.abort_snapshot();
    }
    let expected = world.quiescent_snapshot();
    assert_eq!(content(&expected).len(), world.node.keyspace.total_keys());
    world.node.keyspace.audit().unwrap();
}
