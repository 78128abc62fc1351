//! Tests of large values, step sizes, locked keys and progress.

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::{ExportEncoding, NextChunk};
use shoal_slots::UnixMillis;

use super::workload::{FAMILIES, command, fill};
use super::{ENCODINGS, Migration};
use crate::common::split;

const KEY: &str = "{a}large";

/// Starts to export one large value.
fn large_value(family: &str, size: u32, encoding: ExportEncoding) -> Migration {
    let mut migration = Migration::new(1);
    fill(&mut migration, family, KEY, size);
    migration.start(&["a"], encoding);
    migration
}

fn locked_keys(migration: &Migration) -> Vec<&str> {
    let keys = migration.exporter().locked_keys();
    keys.map(|key| str::from_utf8(key).unwrap()).collect()
}

fn command_names(stream: &[u8]) -> Vec<String> {
    let commands = split(stream).into_iter();
    commands
        .map(|args| args[0].escape_ascii().to_string())
        .collect()
}

#[test]
fn busy_large_value_is_sent_once_and_never_locked() {
    const SIZE: u32 = 20_000;
    for (family, encoding) in FAMILIES.iter().zip(ENCODINGS.into_iter().cycle()) {
        let mut idle = large_value(family.name, SIZE, encoding);
        idle.finish();
        let mut busy = large_value(family.name, SIZE, encoding);
        let mut rng = Pcg64Mcg::seed_from_u64(1);
        let mut steps = 0;
        while busy.exporter().has_work() {
            for template in family.patched {
                busy.run(&command(template, SIZE, &mut rng, |_, _| KEY.to_owned()));
            }
            busy.run(&format!("PEXPIRE {KEY} 1000000"));
            busy.now += 5;
            busy.expire();
            busy.advance(16 * 1024);
            assert_eq!(locked_keys(&busy), [""; 0], "{}", family.name);
            steps += 1;
        }
        busy.assert_equal(&["a"]);
        assert!(steps > 20, "{}", family.name);
        assert!(
            busy.stream.len() < idle.stream.len() * 5 / 4,
            "{}",
            family.name
        );
    }
}

#[test]
#[ignore = "slow"]
fn large_value_is_sent_in_bounded_pieces() {
    for family in &FAMILIES {
        for (encoding, piece) in ENCODINGS.into_iter().zip([16 * 1024, 64 * 1024]) {
            let mut migration = large_value(family.name, 20_000, encoding);
            for budget in [1, 5000, 100_000].into_iter().cycle() {
                assert!(migration.advance(budget) < budget + 3000, "{}", family.name);
                if !migration.exporter().has_work() {
                    break;
                }
            }
            let sizes = split(&migration.stream)
                .into_iter()
                .map(|args| args.concat().len());
            assert!(sizes.max().unwrap() < piece + 1024, "{}", family.name);
            migration.assert_equal(&["a"]);
        }
    }
}

#[test]
fn stream_with_many_consumers_and_no_entries_is_sent_in_bounded_pieces() {
    let mut migration = Migration::new(1);
    fill(&mut migration, "stream", KEY, 2000);
    for n in 0..2000 {
        migration.run(&format!("XGROUP CREATECONSUMER {KEY} group1 idle{n}"));
        migration.run(&format!("XGROUP CREATE {KEY} idle{} $", n / 10));
    }
    migration.run(&format!("XTRIM {KEY} MAXLEN 0"));
    migration.start(&["a"], ExportEncoding::Commands);
    while migration.exporter().has_work() {
        assert!(migration.advance(1) < 2000);
    }
    migration.assert_equal(&["a"]);
}

#[test]
fn lexicographical_removal_from_partial_sorted_set_is_patched() {
    let mut migration = Migration::new(1);
    for n in 1000..4000 {
        migration.run(&format!("ZADD {KEY} 0 {n}"));
    }
    migration.start(&["a"], ExportEncoding::Commands);
    migration.advance(20_000);
    migration.run(&format!("ZREMRANGEBYLEX {KEY} [1100 (3000"));
    migration.finish();
    migration.assert_equal(&["a"]);
    assert!(!command_names(&migration.stream).contains(&"UNLINK".to_owned()));
}

#[test]
fn overwritten_partial_value_is_not_sent_again() {
    let mut migration = large_value("hash", 2000, ExportEncoding::Commands);
    migration.advance(5000);
    migration.run(&format!("SET {KEY} {} XX PX 500", "x".repeat(100_000)));
    assert_eq!(migration.advance(5000), 0);
    assert!(!migration.exporter().has_work());
    migration.assert_equal(&["a"]);
}

#[test]
fn restarted_large_keys_are_locked_from_end_of_scan_until_all_are_sent() {
    let mut migration = large_value("list", 2000, ExportEncoding::Commands);
    migration.source.db = 1;
    fill(&mut migration, "set", "{a}later", 2000);
    migration.source.db = 0;
    migration.advance(5000);
    migration.run(&format!("LINSERT {KEY} BEFORE element1 new"));
    migration.run(&format!("COPY {KEY} {{a}}copy"));
    while migration
        .exporter()
        .progress(&migration.source.keyspace)
        .keys_remaining
        > 2
    {
        assert_eq!(locked_keys(&migration), [""; 0]);
        migration.advance(1);
    }
    migration.advance(1);
    while migration.exporter().has_work() {
        let mut locked = locked_keys(&migration);
        locked.sort_unstable();
        assert_eq!(locked, ["{a}copy", KEY]);
        migration.advance(1);
    }
    assert_eq!(locked_keys(&migration), [""; 0]);
    migration.assert_equal(&["a"]);
}

#[test]
fn small_keys_are_sent_within_budget_and_counted() {
    for encoding in ENCODINGS {
        let mut migration = Migration::new(1);
        for n in 0..9000 {
            migration.source.db = n % 2;
            migration.run(&format!("SET {{{}}}{n} value", ["a", "b", "c"][n % 3]));
        }
        migration.start(&["a", "b"], encoding);
        let mut bytes_remaining = u64::MAX;
        for budget in [1, 4000].into_iter().cycle() {
            let progress = migration.exporter().progress(&migration.source.keyspace);
            assert_eq!(
                progress.keys_done,
                migration.target.keyspace.total_keys() as u64
            );
            assert_eq!(progress.keys_done + progress.keys_remaining, 6000);
            assert!(progress.bytes_remaining <= bytes_remaining);
            bytes_remaining = progress.bytes_remaining;
            if !migration.exporter().has_work() {
                break;
            }
            assert!(migration.advance(budget) < budget + 1000);
        }
        assert_eq!(bytes_remaining, 0);
        migration.assert_equal(&["a", "b"]);
    }
}

#[test]
fn compact_encoding_batches_strings_per_slot_and_restores_collections() {
    let mut migration = Migration::new(1);
    migration.run("MSET {b}1 x {b}2 x {a}1 x {a}2 x");
    migration.run("SET {a}3 x PX 100");
    migration.run("HSET {a}4 field x");
    migration.start(&["a", "b"], ExportEncoding::Compact);
    migration.finish();
    let mut names = command_names(&migration.stream);
    names.sort_unstable();
    assert_eq!(names, ["MSET", "MSET", "RESTORE", "SET"]);
    migration.assert_equal(&["a", "b"]);
}

#[test]
fn keyless_foreign_and_malformed_commands_write_nothing() {
    let mut migration = large_value("set", 1, ExportEncoding::Commands);
    migration.finish();
    let commands: [&[u8]; 5] = [
        b"*3\r\n$7\r\nPUBLISH\r\n$1\r\na\r\n$1\r\nx\r\n",
        b"*3\r\n$8\r\nSPUBLISH\r\n$1\r\na\r\n$1\r\nx\r\n",
        b"*3\r\n$3\r\nSET\r\n$1\r\nc\r\n$1\r\nx\r\n",
        b"*3\r\n$3\r\nSET\r\n$1\r\na",
        b"*x\r\n",
    ];
    for command in commands {
        let written = migration.emit(|exporter, source, out| {
            exporter.record(&source.keyspace, 1, command, out);
        });
        assert_eq!(written, 0);
    }
    migration.run("SET a x");
    migration.assert_equal(&["a"]);
}

#[test]
fn migrate_chunks_rebuild_a_large_collection() {
    for family in ["list", "set", "zset"] {
        let mut migration = Migration::new(1);
        fill(&mut migration, family, KEY, 20_000);
        let (source, key, now) = (&migration.source.keyspace, KEY.as_bytes(), UnixMillis(0));
        let (first, mut cursor) = source.dump_first_chunk(0, key, now).unwrap();
        migration
            .target
            .run(&[b"RESTORE", key, b"0", &first.payload], 0);
        while let NextChunk::Command(command) = source.dump_next_chunk(0, key, &mut cursor, now) {
            migration.target.replay(&command, 0);
        }
        migration.assert_equal(&["a"]);
    }
}
