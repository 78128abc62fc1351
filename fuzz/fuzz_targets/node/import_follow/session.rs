//! A source and a target in memory, and the driver of the [`Replay`] between them.

use std::collections::VecDeque;

use bytes::Bytes;
use shoal_keyspace::{KeyspaceConfig, Store};
use shoal_resp::Frame;
use shoal_slots::{DatabaseSet, Slot, SlotSet, UnixMillis};

use super::super::script::Script;
use super::batch::{Batch, Defects, Operation, Purpose};
use super::key::Key;
use super::replay::{Action, Content, Replay, Sample, Scope};
use super::slots::Slots;

const NOW: UnixMillis = UnixMillis(1000);
const KEYS: [&str; 4] = ["{a}0", "{a}1", "{b}0", "{b}1"];
/// `A` and `B` are keys, and `D` is the other database.
const COMMANDS: [&str; 20] = [
    "INCR A",
    "RPUSH A 1 2",
    "RENAME A B",
    "COPY A B REPLACE",
    "MSET A 1 B 2",
    "DEL A B",
    "LMOVE A B LEFT RIGHT",
    "MOVE A D",
    "PEXPIREAT A 9000",
    "FLUSHDB",
    "SADD A 1 2",
    "SMOVE A B 1",
    "SUNIONSTORE A A B",
    "MSETNX A 3 B 4",
    "COPY A B DB D REPLACE",
    "SORT A DESC STORE B",
    "LPOP A",
    "PERSIST A",
    "RENAMENX A B",
    "FLUSHALL",
];

/// The digest and the expiry time of every key.
type State = Vec<([u8; 20], Frame)>;

pub(crate) struct Session {
    source: Store,
    target: Store,
    /// The source's selected database.
    db: u32,
    /// The commands that the replay has yet to handle. Each advances the offset by one.
    stream: VecDeque<(u32, Vec<Bytes>)>,
    /// The state of the source at each offset.
    states: Vec<State>,
    replay: Replay,
    batch: Batch,
    fails_next_write: bool,
    has_failed: bool,
}

impl Session {
    pub(crate) fn new() -> Self {
        let store = || Store::with_config(KeyspaceConfig::standalone(2), 1);
        let slots = Slots::new(SlotSet::full(), DatabaseSet::default());
        let mut replay = Replay::new(slots, Scope::All(2));
        replay.handle_stream_start(format!("{}:0:0", "a".repeat(40)).parse().unwrap());
        Self {
            source: store(),
            target: store(),
            db: 0,
            stream: VecDeque::new(),
            states: vec![state_of(&mut store())],
            replay,
            batch: Batch::default(),
            fails_next_write: false,
            has_failed: false,
        }
    }

    pub(crate) fn step(&mut self, letter: u8, script: &mut Script<'_>) -> bool {
        match letter {
            b'w' => self.write(script),
            b'd' => self.db ^= 1,
            b'r' => (0..=script.digit()).for_each(|_| self.replay_one()),
            b's' => self.sample_stale_keys(),
            b'v' => self.sample(Key::new(self.db, &KEYS[script.index(4)].into())),
            b'a' => self.apply(),
            b'x' => self.fails_next_write = true,
            b'm' => self.move_slot(KEYS[script.index(4)]),
            b'c' => self.copy_adopted(),
            _ => return false,
        }
        true
    }

    pub(crate) fn finish(mut self) {
        self.fails_next_write = false;
        self.copy_adopted();
        self.apply();
        self.sample_stale_keys();
        self.apply();
        assert!(self.replay.is_exact() && self.replay.sample_bytes() == 0);
        assert!(self.has_failed || self.replay.counters.differed == 0);
    }

    fn write(&mut self, script: &mut Script<'_>) {
        let command = COMMANDS[usize::from(script.byte()) % COMMANDS.len()];
        let keys = [(); 2].map(|()| KEYS[script.index(4)]);
        let args = Vec::from_iter(command.split(' ').map(|word| match word {
            "A" => keys[0].into(),
            "B" => keys[1].into(),
            "D" => (self.db ^ 1).to_string().into(),
            _ => Bytes::from(word),
        }));
        call(&mut self.source, self.db, &args);
        let state = state_of(&mut self.source);
        // A server replicates only the commands that have changed something.
        if self.states.last() != Some(&state) {
            self.states.push(state);
            self.stream.push_back((self.db, args));
        }
    }

    fn handled_offset(&self) -> usize {
        self.states.len() - 1 - self.stream.len()
    }

    fn replay_one(&mut self) {
        let Some((db, args)) = self.stream.pop_front() else {
            return;
        };
        match self.replay.handle_command(db, args, &mut self.batch) {
            Ok(None) => {}
            Ok(Some(Action::Flush(only))) => {
                self.execute_batch();
                call(
                    &mut self.target,
                    db,
                    &[only.map_or("FLUSHALL", |_| "FLUSHDB")],
                );
                self.replay.handle_flushed(only);
            }
            other => panic!("{other:?}"),
        }
        (self.replay).advance(self.handled_offset() as u64, &mut self.batch);
    }

    fn sample_stale_keys(&mut self) {
        while let Some((db, names)) = self.replay.wanted(3) {
            (names.into_iter()).for_each(|name| self.sample(Key { db, name }));
        }
    }

    fn sample(&mut self, key: Key) {
        let mut read = |name: &[u8]| call(&mut self.source, key.db, &[name, &key.name]);
        let content = match (read(b"DUMP"), read(b"PEXPIRETIME").as_integer()) {
            (Frame::Bulk(payload), time) => Content::Value(payload, time.filter(|it| *it > 0)),
            _ => Content::Missing,
        };
        let offset = self.states.len() as u64 - 1;
        let sample = Sample {
            key,
            offset,
            content,
        };
        self.replay.handle_samples(vec![sample], &mut self.batch);
    }

    fn move_slot(&mut self, name: &str) {
        self.execute_batch();
        let slots = SlotSet::from_iter([Slot::of_key(name.as_bytes())]);
        self.replay.release(&slots);
        call(&mut self.target, self.db, &["SET", name, "outdated"]);
        self.replay.adopt(&slots);
    }

    /// Marks the keys of the adopted slots that either side has now, and then catches up.
    fn copy_adopted(&mut self) {
        self.execute_batch();
        self.replay.start_copy();
        for Key { db, name } in all_keys() {
            let has = |it: &Store| it.keyspace().contains(db as usize, &name, NOW);
            let is_copied = self.replay.slots().copying().contains(Slot::of_key(&name));
            if is_copied && (has(&self.source) || has(&self.target)) {
                self.replay.invalidate(Key { db, name }).unwrap();
            }
        }
        (0..self.stream.len()).for_each(|_| self.replay_one());
        self.replay.finish_copy();
    }

    fn apply(&mut self) {
        self.execute_batch();
        if self.replay.is_exact() {
            let offset = self.handled_offset();
            assert!(
                state_of(&mut self.target) == self.states[offset],
                "at {offset}"
            );
        }
    }

    fn execute_batch(&mut self) {
        let (mut batch, mut defects) = (std::mem::take(&mut self.batch), Defects::default());
        for operation in batch.runs().flatten() {
            defects
                .check(operation, &self.execute(operation), NOW.0)
                .unwrap();
        }
        for (key, defect) in defects.list {
            assert!(self.has_failed, "{key:?}: {defect:?}");
            (self.replay.handle_defect(key, defect, &mut self.batch)).unwrap();
        }
    }

    fn execute(&mut self, Operation { db, args, purpose }: &Operation) -> Frame {
        let keys = args.iter().filter(|it| it.starts_with(b"{"));
        let slots = SlotSet::from_iter(keys.map(|it| Slot::of_key(it)));
        assert_eq!(slots.len(), 1, "{args:?}");
        let mut args = args.clone();
        match purpose {
            Purpose::Restore(payload, expires) => {
                args.extend([expires.unwrap_or(0).to_string().into(), payload.clone()]);
                args.extend(["REPLACE", "ABSTTL"].map(Bytes::from));
            }
            Purpose::Write(_) | Purpose::MultiKeyWrite(_) if self.fails_next_write => {
                (self.fails_next_write, self.has_failed) = (false, true);
                return Frame::error("ERR injected");
            }
            _ => {}
        }
        call(&mut self.target, *db, &args)
    }
}

fn all_keys() -> impl Iterator<Item = Key> {
    (0..2).flat_map(|db| KEYS.map(|name| Key::new(db, &name.into())))
}

fn state_of(store: &mut Store) -> State {
    let state = all_keys().map(|Key { db, name }| {
        let expiry = call(store, db, &[b"PEXPIRETIME", &name[..]]);
        (store.keyspace().digest_value(db as usize, &name), expiry)
    });
    state.collect()
}

fn call(store: &mut Store, db: u32, args: &[impl AsRef<[u8]>]) -> Frame {
    store.call(NOW, &["SELECT", &db.to_string()]).unwrap();
    (store.call(NOW, args)).unwrap_or_else(|error| Frame::error(&error.to_string()))
}
