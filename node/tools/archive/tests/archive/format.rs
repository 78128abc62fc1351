//! The stored format.

use std::fs;

use shoal_archive::{Bytes, Error, UnixMillis};
use shoal_rdb::Crc64;
use shoal_resp::Frame;

use crate::support::*;

/// An archive of version 1, with `_` for each `/` of a name. It must stay readable: never rewrite it.
///
/// Of two shards, the first has `b`, which is incremented, moves to the second shard, is incremented
/// again, and is then flushed. The archive also has a library, a hash and a stream in database 2.
const SAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/version-1");

fn load(directory: &str) -> Rig {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_str().unwrap().replace('_', "/");
        rig.store
            .objects
            .insert(name, fs::read(entry.path()).unwrap().into());
    }
    rig
}

/// Returns a rig with the sample, and the last time before its flush.
fn sample() -> (Rig, UnixMillis) {
    let mut rig = load(SAMPLE);
    let time = UnixMillis(rig.list().flushes[0].time.0 - 1);
    (rig, time)
}

#[test]
fn sample_of_version_1_is_restored() {
    let (mut rig, time) = sample();
    assert_eq!(rig.value_at(time), Frame::bulk("3"));
    for (command, expected) in [("FCALL f 0", 7), ("HLEN a", 2), ("SELECT 2; XLEN c", 1)] {
        assert_eq!(
            on(&mut rig.target, FIRST, command),
            Frame::Integer(expected)
        );
    }
    assert_eq!(rig.restore_with(|_| ()).unwrap().keys, 1);
}

/// Each sample has 1.2 MB of each type, and a later `LMOVE`. Never rewrite them either. Those of
/// version 1 have whole values, and the names of the commits that wrote them.
#[test]
fn samples_with_large_values_are_restored_in_pieces() {
    let restored = ["1-40ea5f79", "1-7407bf66", "2"].map(|name| {
        let mut rig = load(&format!(
            "{}/tests/data/large-{name}",
            env!("CARGO_MANIFEST_DIR")
        ));
        // The string is shorter than this limit, but the collections are longer.
        on(&mut rig.target, FIRST, "CONFIG SET proto-max-bulk-len 1mb");
        assert_eq!(rig.restore_with(|_| ()).unwrap().keys, 7);
        for (command, expected) in [
            ("LLEN list", 29),
            ("XLEN stream", 29),
            ("XACK stream group 1 5", 2),
            ("PEXPIRETIME list", 1 << 42),
        ] {
            assert_eq!(
                call(&mut rig.target, command),
                Frame::Integer(expected),
                "{name}: {command}"
            );
        }
        (
            contents(&mut rig.target),
            call(&mut rig.target, "HPEXPIRETIME hash FIELDS 2 7 8"),
        )
    });
    assert!(restored.iter().all(|it| *it == restored[0]));
}

#[test]
fn missing_damaged_or_misplaced_segment_is_reported_before_any_change() {
    let (mut rig, _) = sample();
    // No slot needs the first shard's snapshot, because its only key has moved.
    rig.store
        .objects
        .remove("segment/000000000/002-e142413e46611989-0")
        .unwrap();
    let (names, intact) = (rig.segments(), rig.store.clone());
    assert!(names.len() > 4);
    for (name, other) in names.iter().zip(names.iter().cycle().skip(1)) {
        let mut flipped = intact.objects[name].to_vec();
        *flipped.iter_mut().nth_back(9).unwrap() ^= 1;
        for data in [flipped.into(), Bytes::new(), intact.objects[other].clone()] {
            rig.store.objects.insert(name.clone(), data);
            assert_eq!(
                rig.restore_with(|_| ()).unwrap_err(),
                Error::Damaged(name.clone())
            );
        }
        rig.store.objects.remove(name);
        assert_eq!(
            rig.restore_with(|_| ()).unwrap_err(),
            Error::Missing(name.clone())
        );
        rig.store = intact.clone();
    }
    assert!(contents(&mut rig.target).is_empty());
}

#[test]
fn later_version_is_neither_restored_nor_continued() {
    let (mut rig, time) = sample();
    let head = rig.store.objects.values_mut().next().unwrap();
    let mut body = head[..head.len() - 8].to_vec();
    body[8] = 3;
    *head = [&body[..], &Crc64::of(&body).to_le_bytes()].concat().into();
    assert_eq!(rig.restore(time).unwrap_err(), Error::Version(3));
    rig.start_archiver();
    rig.run_until(|it| it.archivers[0].result == Some(Err(Error::Version(3))));
}
