//! Keys in hidden slots must be stored and persisted, but not listed, expired, evicted or reported.

use std::collections::BTreeSet;

use shoal_keyspace::{
    CommandWriter, Eviction, Interest, Keyspace, KeyspaceConfig, SnapshotOptions, SnapshotWriter,
};
use shoal_rdb::{Writer, WriterConfig};
use shoal_slots::{Slot, SlotSet, UnixMillis};

use crate::common::files::NOW;
use crate::common::{Node, split};
use crate::eviction::POLICIES;

const LATER: UnixMillis = UnixMillis(NOW.0 + 10_000);

fn node() -> Node {
    Node::new(Keyspace::new(KeyspaceConfig::cluster(), 1))
}

fn slot_of(key: &str) -> SlotSet {
    [Slot::of_key(key.as_bytes())].into_iter().collect()
}

/// Returns the bulk strings of a reply.
fn strings(reply: &str) -> impl Iterator<Item = String> {
    let lines = reply.lines().filter(|line| !line.starts_with(['*', '$']));
    lines.map(str::to_owned)
}

fn scan(node: &mut Node) -> BTreeSet<String> {
    let (mut keys, mut cursor) = (BTreeSet::new(), "0".to_owned());
    loop {
        let reply = node.send(&format!("SCAN {cursor}"), NOW.0);
        let mut strings = strings(&reply);
        cursor = strings.next().unwrap();
        keys.extend(strings);
        if cursor == "0" {
            return keys;
        }
    }
}

#[test]
fn listing_and_counting_cover_exactly_the_visible_keys() {
    let mut node = node();
    let keys: Vec<String> = (0..3000).map(|n| format!("k{n}")).collect();
    for (n, key) in keys.iter().enumerate() {
        let ttl = if n % 3 == 0 { " EX 5" } else { "" };
        node.send(&format!("SET {key} v{ttl}"), NOW.0);
    }
    let scattered = SlotSet::full().iter().step_by(3).collect();
    let ranges =
        ["0-16383", "3-16300", "0-127 136-143 5000-9001"].map(|text| text.parse().unwrap());
    for hidden in ranges
        .into_iter()
        .chain([scattered, slot_of("k0"), SlotSet::new()])
    {
        node.keyspace.set_hidden_slots(hidden.clone());
        assert_eq!(*node.keyspace.hidden_slots(), hidden);
        let is_visible = |key: &&String| !hidden.contains(Slot::of_key(key.as_bytes()));
        let visible: BTreeSet<String> = keys.iter().filter(is_visible).cloned().collect();
        let expiring = keys.iter().step_by(3).filter(is_visible).count();
        assert_eq!(
            node.send("DBSIZE", NOW.0),
            format!(":{}\r\n", visible.len())
        );
        assert_eq!(node.keyspace.visible_expiring(0), expiring);
        assert_eq!(
            strings(&node.send("KEYS *", NOW.0)).collect::<BTreeSet<_>>(),
            visible
        );
        assert_eq!(scan(&mut node), visible);
        let mut drawn = BTreeSet::new();
        for _ in 0..500 {
            drawn.extend(strings(&node.send("RANDOMKEY", NOW.0)));
        }
        assert!(drawn.is_subset(&visible));
        assert!(drawn.len() >= visible.len().min(400));
        let mut found = false;
        node.keyspace
            .scan_slot(0, Slot::of_key(b"k0"), 0, NOW, &mut |_, _| found = true);
        assert_eq!(found, visible.contains("k0"));
        assert_eq!(found, !node.keyspace.is_hidden(b"k0"));
        assert_eq!(
            (node.keyspace.db_size(0), node.keyspace.expiring(0)),
            (3000, 1000)
        );
    }
}

#[test]
fn eviction_with_nearly_all_keys_hidden_finds_a_visible_key_on_every_call() {
    let mut node = node();
    for n in 0..50_000 {
        node.send(&format!("SET {{h}}{n} v EX 1"), NOW.0);
    }
    node.send("SET exempt v EX 1", NOW.0);
    node.keyspace.exempt_from_eviction(slot_of("exempt"));
    node.keyspace.set_hidden_slots(slot_of("h"));
    for policy in POLICIES {
        node.keyspace.options_mut().policy = policy;
        for n in 0..5 {
            node.send(&format!("SET visible{n} v EX 100"), NOW.0);
        }
        for _ in 0..5 {
            let eviction = node.keyspace.evict(NOW, &mut node.effects);
            let visible =
                matches!(&eviction, Eviction::Evicted { key, .. } if key.starts_with(b"visible"));
            assert!(visible, "{policy:?}: {eviction:?}");
        }
        assert_eq!(
            node.keyspace.evict(NOW, &mut node.effects),
            Eviction::Nothing
        );
    }
    node.keyspace.exempt_from_eviction(SlotSet::new());
    assert_ne!(
        node.keyspace.evict(NOW, &mut node.effects),
        Eviction::Nothing
    );
    assert_eq!(
        node.keyspace.evict(NOW, &mut node.effects),
        Eviction::Nothing
    );
    assert_eq!(node.keyspace.total_keys(), 50_000);
}

#[test]
fn eviction_candidates_in_newly_hidden_slot_are_spared() {
    let mut node = node();
    node.keyspace.options_mut().policy = shoal_keyspace::EvictionPolicy::AllKeysLru;
    node.keyspace.populate(0, 100, b"{h}", 1, NOW);
    node.keyspace.evict(LATER, &mut node.effects);
    node.keyspace.set_hidden_slots(slot_of("h"));
    node.send("SET visible v", LATER.0);
    node.keyspace.evict(LATER, &mut node.effects);
    assert_eq!(
        (node.keyspace.visible_keys(0), node.keyspace.db_size(0)),
        (0, 99)
    );
}

#[test]
fn hidden_keys_and_fields_expire_only_after_the_slot_becomes_visible() {
    let mut node = node();
    for (tag, count) in [("h", 1000), ("v", 1)] {
        for n in 0..count {
            node.send(&format!("SET {{{tag}}}s{n} v EX 1"), NOW.0);
            node.send(&format!("HSETEX {{{tag}}}h{n} EX 1 FIELDS 1 f v"), NOW.0);
        }
    }
    node.keyspace.set_hidden_slots(slot_of("h"));
    assert_eq!(node.send("GET {h}s0", LATER.0), "$-1\r\n");
    let (keyspace, effects) = (&mut node.keyspace, &mut node.effects);
    assert_eq!(
        keyspace.expire_key(0, b"{h}s0", LATER, effects),
        Some(false)
    );
    assert_eq!(keyspace.expire_cycle(LATER, 10, effects).expired, 1);
    assert_eq!(keyspace.expire_fields(LATER, 10, effects).expired, 1);
    assert_eq!(keyspace.expire_cycle(LATER, usize::MAX, effects).checked, 0);
    assert_eq!(
        keyspace.expire_fields(LATER, usize::MAX, effects).checked,
        0
    );
    assert_eq!(keyspace.visible_hashes_with_field_ttls(0), 0);
    assert!(keyspace.has_field_ttls());
    keyspace.reload(LATER).unwrap();
    assert_eq!(keyspace.total_keys(), 2000);
    keyspace.set_hidden_slots(SlotSet::new());
    keyspace.expire_cycle(LATER, usize::MAX, effects);
    keyspace.expire_fields(LATER, usize::MAX, effects);
    assert_eq!(keyspace.total_keys(), 0);
}

#[test]
fn hash_queued_for_field_expiry_before_hiding_is_spared() {
    let mut node = node();
    node.send("HSETEX h EX 1 FIELDS 1 f v", NOW.0);
    assert_eq!(
        node.keyspace
            .expire_fields(LATER, 1, &mut node.effects)
            .expired,
        0
    );
    node.keyspace.set_hidden_slots(slot_of("h"));
    node.send("HSETEX visible EX 100 FIELDS 1 f v", NOW.0);
    assert_eq!(
        node.keyspace
            .expire_fields(LATER, 100, &mut node.effects)
            .expired,
        0
    );
}

#[test]
fn hiding_slots_changes_neither_snapshots_nor_digest_nor_memory() {
    let mut node = node();
    node.send("SET h v EX 100", NOW.0);
    node.send("SET visible v", NOW.0);
    let state = |keyspace: &mut Keyspace| {
        let rdb = SnapshotWriter::Rdb(Writer::new(WriterConfig::default()));
        let files = [rdb, SnapshotWriter::Commands(CommandWriter::new())].map(|writer| {
            keyspace
                .begin_snapshot(writer, SnapshotOptions::new(NOW))
                .unwrap();
            while keyspace.advance_snapshot(NOW, 4096) {}
            keyspace.finish_snapshot().unwrap()
        });
        let in_slot = keyspace.keys_of(0, Slot::of_key(b"h"), 10);
        (files, keyspace.digest(), keyspace.memory_used(), in_slot)
    };
    let before = state(&mut node.keyspace);
    assert!(split(&before.0[1]).iter().any(|command| command[1] == b"h"));
    node.keyspace.set_hidden_slots(slot_of("h"));
    assert_eq!(state(&mut node.keyspace), before);
    assert_eq!(node.keyspace.count_keys_in_slot(Slot::of_key(b"h")), 1);
}

#[test]
fn changes_to_hidden_keys_are_reported_only_to_watchers_once_visible() {
    let mut node = node();
    let touched = |node: &mut Node| -> BTreeSet<Vec<u8>> {
        let names = node.keyspace.take_touched(true);
        names.into_iter().map(|name| name.key).collect()
    };
    node.keyspace.set_report_all_changes(true);
    node.keyspace
        .register_interest(0, b"{h}watched", Interest::Watched);
    node.keyspace.set_hidden_slots(slot_of("h"));
    node.send("SET {h}gone v", NOW.0);
    node.keyspace
        .delete_from_slot(0, Slot::of_key(b"h"), 1, &mut |_| {});
    for command in [
        "SET h 1",
        "INCR h",
        "SADD {h}watched a",
        "SADD {h}watched b",
        "SET visible v",
    ] {
        node.send(command, NOW.0);
    }
    assert_eq!(touched(&mut node), [b"visible".to_vec()].into());
    node.keyspace.set_hidden_slots(SlotSet::new());
    assert_eq!(touched(&mut node), [b"{h}watched".to_vec()].into());
}

#[test]
fn hidden_slots_survive_flush_but_not_replacement_of_the_keyspace() {
    let mut old = node().keyspace;
    old.set_report_all_changes(true);
    old.set_hidden_slots(slot_of("h"));
    old.flush(None);
    assert!(old.is_hidden(b"h"));
    let mut new = node();
    new.keyspace.inherit_signals(&mut old);
    new.keyspace.take_over_from(old);
    assert!(new.keyspace.hidden_slots().is_empty());
    new.send("SET h v", NOW.0);
    assert_eq!(new.keyspace.take_touched(true).len(), 1);
}

#[test]
fn hiding_slots_outside_of_cluster_mode_has_no_effect() {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(1), 1));
    node.send("SET h v", NOW.0);
    node.keyspace.set_hidden_slots(SlotSet::full());
    assert_eq!(node.send("DBSIZE", NOW.0), ":1\r\n");
}

#[test]
fn eviction_with_hidden_slots_covers_every_database() {
    let mut config = KeyspaceConfig::cluster();
    config.databases = 3;
    let mut node = Node::new(Keyspace::new(config, 1));
    node.keyspace.options_mut().policy = shoal_keyspace::EvictionPolicy::AllKeysRandom;
    for db in [0, 2] {
        node.keyspace.populate(db, 10, b"{h}", 1, NOW);
        node.keyspace.populate(db, 10, b"{v}", 1, NOW);
    }
    node.keyspace.set_hidden_slots(slot_of("h"));
    for _ in 0..20 {
        node.keyspace.evict(NOW, &mut node.effects);
    }
    assert_eq!(node.keyspace.count_keys_in_slot(Slot::of_key(b"v")), 0);
    assert_eq!(node.keyspace.total_keys(), 20);
}
