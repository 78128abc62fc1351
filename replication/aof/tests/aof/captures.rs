//! Tests against AOF directories written by Redis 7.0.15 and Valkey 8.0.1. Manifests must
//! round-trip, files must parse, and truncated files must be repaired as on those servers.

use std::path::{Path, PathBuf};

use crate::common::{OwnedItem, commands, read};
use shoal_aof::{FileFormat, Manifest, TransactionPosition, TruncationKind};

fn directories() -> Vec<PathBuf> {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
    let mut found = Vec::new();
    for server in ["redis-7.0.15", "valkey-8.0.1"] {
        let entries = std::fs::read_dir(data.join(server)).unwrap();
        let paths = entries.map(|entry| entry.unwrap().path());
        found.extend(paths.filter(|path| path.is_dir()));
    }
    assert_eq!(found.len(), 30);
    found
}

fn manifest(directory: &Path) -> (Manifest, String) {
    let text = std::fs::read_to_string(directory.join("appendonly.aof.manifest")).unwrap();
    (Manifest::parse(text.as_bytes()).unwrap(), text)
}

#[test]
fn manifests_written_by_redis_and_valkey_round_trip() {
    for directory in directories() {
        let (manifest, text) = manifest(&directory);
        assert_eq!(manifest.to_string(), text, "{directory:?}");
        let expected = if directory.ends_with("09-rewrite-in-progress") {
            2
        } else {
            1
        };
        assert_eq!(manifest.increments().len(), expected, "{directory:?}");
        assert!(manifest.base().is_some());
    }
}

#[test]
fn aofs_written_by_redis_and_valkey_parse_identically_with_any_chunk_size() {
    for directory in directories() {
        let truncated = ["10-truncated-before", "12-incomplete-multi-before"]
            .iter()
            .any(|name| directory.ends_with(name));
        for file in manifest(&directory).0.files() {
            let bytes = std::fs::read(directory.join(&file.name)).unwrap();
            if FileFormat::of(&bytes) == Some(FileFormat::Rdb) {
                assert!(file.name.ends_with(".rdb") || file.name == "appendonly.aof");
                continue;
            }
            let whole = read(&bytes, bytes.len().max(1));
            assert_eq!(
                whole.1.is_ok_and(|end| end.is_ok()),
                !truncated,
                "{directory:?}"
            );
            for chunk_len in [1, 3, 17, 64] {
                assert_eq!(read(&bytes, chunk_len), whole);
            }
        }
    }
}

/// Each `-before` directory holds a truncated AOF. The matching `-after` directory holds that AOF
/// as the real server repaired it.
#[test]
fn truncated_files_are_repaired_to_same_length_as_redis() {
    for server in ["redis-7.0.15", "valkey-8.0.1"] {
        for (before, after, kind) in [
            (
                "10-truncated-before",
                "11-truncated-after",
                TruncationKind::Item,
            ),
            (
                "12-incomplete-multi-before",
                "13-incomplete-multi-after",
                TruncationKind::Transaction,
            ),
        ] {
            let file = |name: &str| {
                let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data");
                let directory = data.join(server).join(name);
                std::fs::read(directory.join("appendonly.aof.1.incr.aof")).unwrap()
            };
            let truncated = read(&file(before), 5).1.unwrap().unwrap_err();
            assert_eq!(
                (truncated.keep, truncated.kind),
                (file(after).len() as u64, kind)
            );
        }
    }
}

#[test]
fn reader_classifies_commands_as_inside_or_outside_multi_exec() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/redis-7.0.15/02-writes");
    let file = std::fs::read(data.join("appendonly.aof.1.incr.aof")).unwrap();
    let places: Vec<TransactionPosition> = read(&file, 10)
        .0
        .iter()
        .filter_map(|seen| match seen {
            OwnedItem::Command { place, .. } => Some(*place),
            OwnedItem::Annotation { .. } => None,
        })
        .collect();
    assert!(
        places.contains(&TransactionPosition::Begin) && places.contains(&TransactionPosition::End)
    );
    assert!(
        places.contains(&TransactionPosition::Within)
            && places.contains(&TransactionPosition::Alone)
    );
}

#[test]
fn timestamp_annotations_written_by_redis_are_parsed() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/redis-7.0.15/06-timestamps");
    let file = std::fs::read(data.join("appendonly.aof.1.incr.aof")).unwrap();
    let (seen, _) = read(&file, 10);
    let stamps = seen.iter().filter_map(|seen| match seen {
        OwnedItem::Annotation { timestamp, .. } => *timestamp,
        OwnedItem::Command { .. } => None,
    });
    assert!(stamps.eq([1_795_158_588, 1_795_158_589, 1_795_158_590]));
    assert_eq!(commands(&seen), 5);
}

#[test]
fn aof_base_file_without_an_rdb_preamble_is_parsed_as_commands() {
    for directory in directories() {
        if !directory.ends_with("05-no-rdb-preamble") {
            continue;
        }
        let file = std::fs::read(directory.join("appendonly.aof.2.base.aof")).unwrap();
        assert_eq!(FileFormat::of(&file), Some(FileFormat::Commands));
        assert!(commands(&read(&file, 100).0) > 0);
    }
}
