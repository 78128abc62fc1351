//! Checks the manifests of backups.
//!
//! An accepted manifest names only files in its own directory, and each slot exactly once. It
//! round-trips, and its receipt detects any change. A file is read only if it is undamaged.

#[path = "../../../../node/tools/src/backup/checked.rs"]
mod checked;
#[path = "../../../../node/tools/src/backup/manifest.rs"]
mod manifest;

use std::io::Read;

use manifest::{FILE_NAME, Manifest};
use sha2::{Digest, Sha256};

use super::draw::Draw;
use super::store::Store;

const CONTENT: &[u8] = b"REDIS0011 and the keys of a shard";

pub(super) fn check(input: &[u8], draw: &mut Draw) {
    let store = Store::default();
    store.put(FILE_NAME, input);
    if let Ok(manifest) = Manifest::read(&store) {
        check_accepted(&manifest, draw);
    }
    check_generated(draw);
}

fn check_accepted(manifest: &Manifest, draw: &mut Draw) {
    let store = Store::default();
    if let Ok(files) = manifest.shard_files(&store) {
        let mut slots = Vec::from_iter(files.iter().flat_map(|it| it.1.iter()));
        let count = slots.len();
        slots.sort_unstable();
        slots.dedup();
        assert_eq!((count, slots.len()), (16_384, 16_384));
        let escapes = |name: &str| name.contains('/') || ["", ".", ".."].contains(&name);
        assert!(!files.iter().any(|it| escapes(&it.0.name)));
    }
    manifest.write(&store).unwrap();
    manifest.write_receipt(&store).unwrap();
    assert_eq!(Manifest::check_receipt(&store), Ok(()));
    let text = store.get(FILE_NAME, u64::MAX).unwrap();
    let copy = Manifest::parse(&mut &text[..]).unwrap();
    assert_eq!(format!("{copy:?}"), format!("{manifest:?}"));
    assert_eq!(copy.id(), manifest.id());
    store.put(FILE_NAME, &damaged(&text, draw));
    assert!(Manifest::check_receipt(&store).is_err());
}

/// Generates the manifest of two shards, with at most one defect.
fn check_generated(draw: &mut Draw) {
    let (mut format, mut name) = (1, "shard-0.rdb");
    let last = 1 + draw.number(16_380);
    let (mut next, mut end) = (last + 1, 16_383);
    let defect = draw.below(10);
    match defect {
        0 => format = draw.pick(&[0, 2]),
        1 => name = draw.pick(&["../a.rdb", "/a.rdb", "a/b.rdb", "a/", "..", ".", ""]),
        2 => next = draw.pick(&[last, last + 2]),
        3 => end = draw.pick(&[16_382, 16_384]),
        _ => {}
    }
    let (len, sha256) = (
        CONTENT.len(),
        checked::hex(Sha256::new_with_prefix(CONTENT)),
    );
    let rest = format!(r#""node": "10.0.0.1:7000", "bytes": {len}, "sha256": "{sha256}""#);
    let text = format!(
        r#"{}{{"format": {format}, "created": "2027-01-01T00:00:00Z", "unknown": [1], "shards": [
            {{"file": "{name}", "slots": "0 1-{last}", {rest}}},
            {{"file": "shard-1.rdb", "slots": "{next}-{end}", {rest}}}]}}"#,
        draw.pick(&["", "\u{feff}"])
    );
    let store = Store::default();
    store.put(FILE_NAME, text.as_bytes());
    let files = Manifest::read(&store).and_then(|it| it.shard_files(&store));
    assert_eq!(files.is_ok(), defect > 3, "{text}");
    let Some((file, slots)) = files.iter().flatten().next() else {
        return;
    };
    assert_eq!(slots.len() as u64, last + 1);
    for content in [CONTENT.to_vec(), damaged(CONTENT, draw)] {
        store.put(name, &content);
        let result = file.open().unwrap().read_to_end(&mut Vec::new());
        assert_eq!(result.is_ok(), content == CONTENT);
    }
}

fn damaged(bytes: &[u8], draw: &mut Draw) -> Vec<u8> {
    let (mut copy, at) = (bytes.to_vec(), draw.number(bytes.len() as u64 - 1) as usize);
    match draw.below(3) {
        0 => copy.truncate(at),
        1 => copy.push(b'\n'),
        _ => copy[at] ^= 1,
    }
    copy
}
