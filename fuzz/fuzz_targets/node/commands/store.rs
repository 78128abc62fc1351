//! Runs commands on a `Store` with a memory limit, and follows its events with a copy of the data.
//!
//! Usage may exceed the limit only if no key is evictable, and commands that add data must then be
//! refused. The copy rereads only the keys that events name, and must stay equal to the store.

use std::collections::BTreeMap;

use libfuzzer_sys::arbitrary::{Result, Unstructured};
use shoal_keyspace::command::{CommandFlags, resolve};
use shoal_keyspace::{CallError, EvictionPolicy, KeyEvent, Store, StoreEvent};
use shoal_resp::{Args, Frame};
use shoal_slots::UnixMillis;

use super::arguments::Generator;
use super::node::NodeConfig;
use super::{PAUSES, STEPS_MAX, contents, history};

const POLICIES: [EvictionPolicy; 8] = [
    EvictionPolicy::NoEviction,
    EvictionPolicy::AllKeysLru,
    EvictionPolicy::AllKeysLfu,
    EvictionPolicy::AllKeysRandom,
    EvictionPolicy::VolatileLru,
    EvictionPolicy::VolatileLfu,
    EvictionPolicy::VolatileRandom,
    EvictionPolicy::VolatileTtl,
];
/// The possible memory limits, in bytes beyond the usage of an empty store.
const ROOMS: [usize; 5] = [0, 500, 2_000, 10_000, 1_000_000];
/// The possible sizes of the event queue. The small one overflows with the third event.
const QUEUE_BYTES: [usize; 3] = [1 << 20, 1 << 20, 150];
/// The events that remove their key.
const REMOVALS: [&str; 5] = ["del", "expired", "evicted", "rename_from", "move_from"];
/// Data that random commands rarely build.
const SETUP: [&str; 8] = [
    "XADD stream0 1-1 f v",
    "XADD stream0 1-2 f v",
    "XGROUP CREATE stream0 g 0",
    "XREADGROUP GROUP g c COUNT 1 STREAMS stream0 >",
    "HSETEX hash0 EX 100 FIELDS 2 m1 1 m2 2",
    "HSETEX hash1 PX 1000 FIELDS 1 m1 1",
    "SET string0 1 EX 100",
    "PFADD hyper0 a",
];

/// A database index and a key.
type Name = (usize, Vec<u8>);

pub(crate) fn run(input: &mut Unstructured<'_>) -> Result<()> {
    let config = NodeConfig::choose(input)?;
    let generator = Generator::new(config.cluster);
    let mut cache = Cache::new(config.store());
    let empty = cache.store.memory_used();
    history::begin();
    cache
        .store
        .set_event_limit(Some(*input.choose(&QUEUE_BYTES)?));
    for line in SETUP {
        cache.execute(&line.split(' ').map(Vec::from).collect::<Vec<_>>());
    }
    for step in 0..STEPS_MAX {
        if input.is_empty() {
            break;
        }
        cache.now.0 += input.choose(&PAUSES)?;
        let now = cache.now;
        match input.int_in_range(0..=30u8)? {
            action if action == 0 || step == 0 => {
                (cache.limit, cache.policy) =
                    (empty + input.choose(&ROOMS)?, *input.choose(&POLICIES)?);
                cache
                    .store
                    .set_memory_limit(now, Some(cache.limit), cache.policy);
            }
            1 => _ = cache.store.maintain(now),
            2 => {
                let rdb = cache.store.to_rdb(now);
                cache
                    .store
                    .load_rdb(now, &rdb)
                    .expect("the snapshot is valid");
            }
            3 if !config.cluster => cache.db = input.int_in_range(0..=1)?,
            _ => cache.execute(&generator.command(input)?),
        }
        cache.check_limit();
        cache.follow_events(&[]);
    }
    assert_eq!(cache.read_all(), cache.copy, "a change had no event");
    let audit = cache.store.keyspace().audit();
    audit.expect("the accounting matches the keys");
    Ok(())
}

/// A store and the consumer of its events.
struct Cache {
    store: Store,
    now: UnixMillis,
    db: usize,
    limit: usize,
    policy: EvictionPolicy,
    /// The value and the expiry times of every key, according to the events.
    copy: BTreeMap<Name, String>,
}

impl Cache {
    fn new(store: Store) -> Self {
        Self {
            store,
            now: UnixMillis(1_700_000_000_000),
            db: 0,
            limit: usize::MAX,
            policy: EvictionPolicy::NoEviction,
            copy: BTreeMap::new(),
        }
    }

    fn execute(&mut self, args: &[Vec<u8>]) {
        history::record(args, self.now.0);
        let slices: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let flags = resolve(Args::from_slices(&slices)).map(|spec| spec.flags);
        let adds_data = flags.is_ok_and(|flags| flags.contains(CommandFlags::DENYOOM));
        self.select(self.db);
        let was_over = self.store.memory_used() > self.limit;
        let expired = self.expired();
        let reply = self.store.call(self.now, args);
        let refused = matches!(reply, Err(CallError::Reply(text)) if text.starts_with("OOM"));
        if refused {
            assert!(was_over && adds_data, "refused without reason");
        } else if was_over && adds_data {
            assert!(self.expired() > expired, "ran without room");
        }
        self.check_limit();
        self.follow_events(if refused { &[] } else { args });
        for arg in args {
            let name = (self.db, arg.clone());
            let value = self.read(&name);
            assert_eq!(
                value.as_ref(),
                self.copy.get(&name),
                "no event for {name:?}"
            );
        }
    }

    fn expired(&self) -> u64 {
        let stats = self.store.keyspace().stats();
        stats.expired + stats.expired_fields
    }

    fn check_limit(&self) {
        use EvictionPolicy::{AllKeysLfu, AllKeysLru, AllKeysRandom, NoEviction};
        let keyspace = self.store.keyspace();
        let evictable = match self.policy {
            NoEviction => 0,
            AllKeysLru | AllKeysLfu | AllKeysRandom => keyspace.total_keys(),
            _ => keyspace.expiring(0) + keyspace.expiring(1),
        };
        assert!(self.store.memory_used() <= self.limit || evictable == 0);
    }

    /// Applies the queued events to the copy. `args` is the command that caused them, if any.
    fn follow_events(&mut self, args: &[Vec<u8>]) {
        let (mut written, mut rebuild) = (Vec::new(), false);
        while let Some(event) = self.store.poll_event() {
            match event {
                StoreEvent::Key(KeyEvent { name, db, key, .. }) => {
                    // The expiry of a hash's last field is followed by `del`.
                    let is_background = matches!(name, "expired" | "evicted" | "hexpired")
                        || name == "del" && written.last() == Some(&(db, key.clone()));
                    assert!(is_background || args.contains(&key), "{name} of {key:?}");
                    let key = (db, key);
                    if REMOVALS.contains(&name) {
                        assert!(
                            self.copy.remove(&key).is_some(),
                            "{name} of missing {key:?}"
                        );
                    } else {
                        self.copy.insert(key.clone(), String::new());
                        written.push(key);
                    }
                }
                StoreEvent::Flushed { db } => {
                    self.copy
                        .retain(|name, _| db.is_some_and(|db| db != name.0));
                }
                StoreEvent::Swapped(a, b) => {
                    let other = |db| if db == a || db == b { a + b - db } else { db };
                    let old = core::mem::take(&mut self.copy).into_iter();
                    self.copy = old
                        .map(|((db, key), value)| ((other(db), key), value))
                        .collect();
                }
                _ => rebuild = true,
            }
        }
        if rebuild {
            self.copy = self.read_all();
            return;
        }
        for name in written {
            if self.copy.contains_key(&name) {
                let value = self.read(&name).expect("a written key exists");
                self.copy.insert(name, value);
            }
        }
        assert_eq!(self.copy.len(), self.store.keyspace().total_keys());
    }

    fn read_all(&mut self) -> BTreeMap<Name, String> {
        let mut all = BTreeMap::new();
        for db in 0..self.store.keyspace().database_count() {
            self.select(db);
            for key in strings(&self.query(&[b"KEYS", b"*"])) {
                let name = (db, key);
                all.extend(self.read(&name).map(|value| (name, value)));
            }
        }
        all
    }

    /// Returns the value and the expiry times of a key, even if it has expired.
    fn read(&mut self, (db, key): &Name) -> Option<String> {
        if !self.store.keyspace().contains(*db, key, UnixMillis(0)) {
            return None;
        }
        self.select(*db);
        let value = contents::read_value(key, |args| self.query(args));
        let mut times = vec![self.query(&[b"PEXPIRETIME", key])];
        if self.query(&[b"TYPE", key]).as_bytes() == Some(b"hash") {
            for field in strings(&self.query(&[b"HKEYS", key])) {
                times.push(self.query(&[b"HPEXPIRETIME", key, b"FIELDS", b"1", &field]));
            }
        }
        Some(format!("{value} until {times:?}"))
    }

    fn select(&mut self, db: usize) {
        self.query(&[b"SELECT", db.to_string().as_bytes()]);
    }

    /// Executes a command at a time when nothing has expired, so that no key changes.
    fn query(&mut self, args: &[&[u8]]) -> Frame {
        let reply = self.store.call(UnixMillis(0), args);
        reply.expect("reads are never refused")
    }
}

/// Returns the strings of an array, sorted.
fn strings(array: &Frame) -> Vec<Vec<u8>> {
    let items = array.as_items().expect("the reply is an array").iter();
    let mut all: Vec<_> = items.filter_map(Frame::as_bytes).map(Vec::from).collect();
    all.sort();
    all
}
