use shoal_slots::Slot;

use super::super::batch::tests::drain;
use super::super::key::tests::{args, key};
use super::*;

/// A replay of all slots whose stream is at offset 100.
struct Fixture {
    replay: Replay,
    batch: Batch,
}

impl Fixture {
    fn new(scope: Scope) -> Self {
        let mut replay = Replay::new(Slots::new(SlotSet::full(), Default::default()), scope);
        replay.handle_stream_start(position('a', 100));
        let batch = Batch::default();
        Self { replay, batch }
    }

    /// Handles a command in database 0 that ends at `offset`. Returns the resulting requests.
    fn run(&mut self, offset: u64, text: &'static str) -> Vec<String> {
        self.replay.advance(offset - 1, &mut self.batch);
        let action = self.replay.handle_command(0, args(text), &mut self.batch);
        assert_eq!(action, Ok(None));
        self.replay.advance(offset, &mut self.batch);
        drain(&mut self.batch)
    }

    fn sample(&mut self, offset: u64, name: &'static str, content: Content) -> Vec<String> {
        let key = key(0, name);
        let sample = Sample {
            key,
            offset,
            content,
        };
        self.replay.handle_samples(vec![sample], &mut self.batch);
        drain(&mut self.batch)
    }

    fn wanted(&self) -> Vec<Bytes> {
        self.replay.wanted(10).unwrap_or_default().1
    }
}

fn position(digit: char, offset: u64) -> Position {
    let replid = digit.to_string().repeat(40);
    format!("{replid}:{offset}:0").parse().unwrap()
}

fn value() -> Content {
    Content::Value("payload".into(), None)
}

#[test]
fn mset_and_del_are_split_by_key() {
    let mut it = Fixture::new(Scope::All(1));
    assert_eq!(it.run(110, "MSET a 1 b 2"), ["SET a 1", "SET b 2"]);
    assert_eq!(it.run(120, "DEL a b"), ["UNLINK a", "UNLINK b"]);
    assert!(it.replay.is_exact());
    assert_eq!(it.replay.lag(150), Some(30));
}

#[test]
fn write_to_a_stale_key_takes_effect_once_either_in_the_sample_or_after_it() {
    let mut it = Fixture::new(Scope::All(1));
    assert!(it.run(110, "RENAME a b").is_empty());
    assert_eq!(it.wanted(), ["a", "b"]);
    assert!(it.sample(130, "a", Content::Missing).is_empty());
    assert!(it.sample(135, "b", value()).is_empty());
    assert!(it.run(120, "INCR b").is_empty() && it.wanted().is_empty());
    assert_eq!(it.run(130, "INCR b"), ["UNLINK a"]);
    assert!(!it.replay.is_exact());
    // A keepalive message ends at offset 135.
    assert_eq!(it.run(140, "INCR b"), ["RESTORE b 0", "INCR b"]);
    assert!(it.replay.is_exact());
    assert_eq!(it.replay.sample_bytes(), 0);
}

#[test]
fn key_computed_from_a_stale_key_becomes_stale() {
    let mut it = Fixture::new(Scope::All(1));
    it.run(110, "COPY other {t}a");
    assert!(it.run(120, "COPY {t}a {t}b").is_empty());
    assert_eq!(it.wanted(), ["{t}a", "{t}b"]);
    assert_eq!(it.run(130, "COPY {t}c {t}d"), ["COPY {t}c {t}d"]);
}

#[test]
fn sample_of_a_replayed_key_is_compared_at_its_offset() {
    let mut it = Fixture::new(Scope::All(1));
    assert!(it.sample(110, "a", value()).is_empty());
    assert_eq!(it.run(110, "INCR a"), ["INCR a", "DUMP a", "PEXPIRETIME a"]);
    for _ in 0..2 {
        let handled = (it.replay).handle_defect(key(0, "a"), Defect::Differs, &mut it.batch);
        assert_eq!(handled, Ok(()));
    }
    assert_eq!(it.replay.counters.differed, 1);
    assert_eq!(it.sample(110, "a", value()), ["RESTORE a 0"]);
}

#[test]
fn length_of_a_large_key_is_compared_but_never_replaces_a_stale_key() {
    let (mut it, length) = (Fixture::new(Scope::All(1)), || {
        Content::Length("LLEN", 9, None)
    });
    assert_eq!(it.sample(100, "b", length()), ["LLEN b", "PEXPIRETIME b"]);
    it.run(110, "COPY a b");
    assert!(it.sample(110, "b", length()).is_empty());
    assert_eq!(it.wanted(), ["b"]);
}

#[test]
fn command_across_slots_is_replayed_in_an_unsharded_database() {
    let mut it = Fixture::new(Scope::All(2));
    (it.replay.databases, it.replay.unsharded) = ("0:1".parse().unwrap(), "1".parse().unwrap());
    assert_eq!(it.run(110, "RPOPLPUSH a b"), ["RPOPLPUSH a b"]);
}

#[test]
fn samples_are_read_again_after_a_failover_but_not_after_a_reconnect() {
    let mut it = Fixture::new(Scope::All(1));
    it.run(110, "COPY a b");
    it.sample(130, "b", value());
    assert!(!it.replay.handle_stream_start(position('a', 110)));
    assert!(it.wanted().is_empty());
    assert!(it.replay.handle_stream_start(position('b', 110)));
    assert_eq!(it.wanted(), ["b"]);
    assert!(it.run(140, "INCR b").is_empty());
}

#[test]
fn refused_key_is_reported_until_the_source_deletes_it() {
    let mut it = Fixture::new(Scope::All(1));
    it.run(110, "COPY a b");
    let module = Content::Unsupported("module data".into());
    assert_eq!(it.sample(110, "b", module), ["UNLINK b"]);
    let refused = Vec::from_iter(it.replay.refused());
    assert_eq!(refused, [(0, "key 'b' in database 0: module data".into())]);
    it.run(120, "DEL b");
    it.sample(120, "b", Content::Missing);
    assert!(it.replay.is_exact() && it.replay.refused().next().is_none());
}

#[test]
fn other_databases_are_skipped_only_on_request() {
    let mut it = Fixture::new(Scope::OnlyDb0);
    for text in ["SET a 1", "MOVE a 0"] {
        let action = it.replay.handle_command(3, args(text), &mut it.batch);
        assert_eq!(action, Ok(None));
    }
    assert!(drain(&mut it.batch).is_empty());
    assert_eq!(it.replay.wanted(10), Some((0, vec!["a".into()])));

    let mut it = Fixture::new(Scope::All(3));
    let action = it.replay.handle_command(3, args("SET a 1"), &mut it.batch);
    assert_eq!(action, Err(ReplayError::NoSuchDatabase(3)));
}

#[test]
fn released_slot_keeps_its_keys_and_discards_its_samples() {
    let mut it = Fixture::new(Scope::All(1));
    it.run(110, "COPY a b");
    it.sample(120, "b", Content::Missing);
    it.replay.release(&SlotSet::from_iter([Slot::of_key(b"b")]));
    assert_eq!(it.run(120, "DEL a b"), ["UNLINK a"]);
    assert!(it.replay.is_exact());
}

#[test]
fn write_to_an_adopted_slot_is_replayed_only_after_a_whole_copy() {
    let mut it = Fixture::new(Scope::All(1));
    let slots = SlotSet::from_iter([Slot::of_key(b"b")]);
    it.replay.adopt(&slots);
    it.replay.start_copy();
    it.replay.release(&slots);
    it.replay.adopt(&slots);
    it.replay.finish_copy();
    assert!(it.run(110, "INCR b").is_empty());
    assert_eq!(it.sample(110, "b", value()), ["RESTORE b 0"]);
    assert!(!it.replay.is_exact());
    it.replay.start_copy();
    it.replay.finish_copy();
    assert_eq!(it.run(120, "INCR b"), ["INCR b"]);
}

#[test]
fn unconfirmed_deletion_reads_its_keys_again() {
    let mut it = Fixture::new(Scope::All(1));
    let mut run = |text| {
        let action = it.replay.handle_unconfirmed(0, args(text), &mut it.batch);
        assert_eq!((action, it.batch.size()), (Ok(None), 0));
        (it.replay.wanted_count(), it.replay.slots().adopted().len())
    };
    assert_eq!(run("DEL a"), (1, 0));
    assert_eq!(run("UNLINK b c"), (3, 0));
    assert_eq!(run("FLUSHALL"), (0, 16_384));
}
