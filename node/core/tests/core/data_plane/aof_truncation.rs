//! Startup with AOF files truncated at every offset. The server must repair the file as documented
//! or fail with the file name and offset, and never start empty.

use shoal_core::{DataEvent, MemoryDisk};

use crate::support::Rig;
use crate::support::files::{ask, fatal};

const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

fn start(text: &str, disk: &MemoryDisk) -> Rig {
    let text = format!("appendonly yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk.clone())
}

/// Returns a server whose AOF has eight keys in the base file and eight in the incremental file.
fn written(text: &str) -> Rig {
    let (mut rig, [client]) = start(text, &MemoryDisk::default()).with_clients();
    for n in 0..8 {
        ask(&mut rig, client, &format!("SET base:{n} value"));
    }
    ask(&mut rig, client, "BGREWRITEAOF");
    rig.advance_ms(2000);
    for n in 0..8 {
        ask(&mut rig, client, &format!("SET increment:{n} value"));
    }
    rig.advance_ms(2000);
    rig
}

fn cut(rig: &Rig, path: &str, len: usize) -> MemoryDisk {
    let mut disk = rig.disk.clone();
    let whole = disk.file(path).expect("the file should exist").to_vec();
    disk.put(path, &whole[..len]);
    disk
}

fn path(rig: &Rig, suffix: &str) -> String {
    let mut names = rig.disk.names().filter(|name| name.ends_with(suffix));
    let path = names.next().expect("a match should exist").to_owned();
    assert_eq!(names.next(), None, "{suffix}");
    path
}

fn len(rig: &Rig, path: &str) -> usize {
    rig.disk.file(path).expect("the file should exist").len()
}

fn keys(rig: &mut Rig) -> String {
    let client = rig.client();
    rig.ask(client, "DBSIZE")
}

/// Asserts that startup failed with an error that names the file, and left the file unchanged.
fn assert_refused(rig: &Rig, path: &str, cut_to: usize) {
    let name = path.rsplit('/').next().unwrap_or(path);
    assert!(fatal(rig), "{path} cut to {cut_to}: {:?}", rig.log);
    let is_reported =
        |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(name));
    let named = rig.log.iter().any(|line| line.contains(name)) || rig.has_event(is_reported);
    assert!(
        named,
        "{path} cut to {cut_to}: {:?} {:?}",
        rig.log, rig.events
    );
    assert_eq!(len(rig, path), cut_to, "the file must be unchanged");
}

#[test]
fn truncated_incr_aof_is_repaired_to_last_complete_command() {
    let rig = written("");
    let increment = path(&rig, ".incr.aof");
    let whole = len(&rig, &increment);
    let mut last = 8;
    for cut_to in 0..whole {
        let mut restarted = start("", &cut(&rig, &increment, cut_to));
        assert!(!fatal(&restarted), "{cut_to}: {:?}", restarted.log);
        let count = keys(&mut restarted);
        let count: usize = count[1..].trim().parse().expect("a number");
        assert!(
            (last..=last + 1).contains(&count),
            "{cut_to}: {count} after {last}"
        );
        last = count;
        let left = len(&restarted, &increment);
        assert!(left <= cut_to, "{cut_to}: cut to {left}");
        if left < cut_to {
            let text = format!("at offset {left}");
            assert!(restarted.logged(&text), "{cut_to}: {:?}", restarted.log);
        }
    }
    assert_eq!(
        last, 16,
        "a command should load even if its checksum is cut off"
    );
}

#[test]
fn truncated_incr_aof_is_fatal_with_aof_load_truncated_no() {
    let rig = written("");
    let increment = path(&rig, ".incr.aof");
    let whole = rig
        .disk
        .file(&increment)
        .expect("the file should exist")
        .to_vec();
    let complete = |cut_to: usize| {
        let left = start("", &cut(&rig, &increment, cut_to));
        len(&left, &increment) == cut_to
    };
    for cut_to in 0..whole.len() {
        let restarted = start("aof-load-truncated no", &cut(&rig, &increment, cut_to));
        if complete(cut_to) {
            assert!(!fatal(&restarted), "{cut_to} is the end of a command");
        } else {
            assert_refused(&restarted, &increment, cut_to);
            assert!(restarted.logged("offset "), "{cut_to}: {:?}", restarted.log);
        }
    }
}

#[test]
fn truncated_rdb_base_file_is_fatal() {
    let rig = written("");
    let base = path(&rig, ".base.rdb");
    for cut_to in 0..len(&rig, &base) {
        let restarted = start("", &cut(&rig, &base, cut_to));
        assert_refused(&restarted, &base, cut_to);
        assert!(restarted.logged("offset "), "{cut_to}: {:?}", restarted.log);
    }
}

#[test]
fn truncated_aof_base_file_is_fatal_unless_cut_between_commands() {
    let rig = written("aof-use-rdb-preamble no");
    let base = path(&rig, ".base.aof");
    for cut_to in 1..len(&rig, &base) {
        let mut restarted = start("aof-use-rdb-preamble no", &cut(&rig, &base, cut_to));
        if fatal(&restarted) {
            assert_refused(&restarted, &base, cut_to);
        } else {
            // A base file that is cut between two commands looks complete, so the server starts and
            // also loads the incremental file.
            let count = keys(&mut restarted);
            let count: usize = count[1..].trim().parse().expect("a number");
            assert!((8..=16).contains(&count), "{cut_to}: {count}");
        }
    }
}

#[test]
fn truncated_manifest_is_fatal_unless_cut_between_lines() {
    let rig = written("");
    let whole = rig
        .disk
        .file(MANIFEST)
        .expect("the file should exist")
        .to_vec();
    for cut_to in 0..whole.len() {
        let mut restarted = start("", &cut(&rig, MANIFEST, cut_to));
        if whole[..cut_to].ends_with(b"\n") {
            // A manifest that is cut after its first line looks like a valid one without
            // incremental files. As in Redis, only the base file is loaded.
            assert_eq!(keys(&mut restarted), ":8\r\n", "{cut_to}");
        } else {
            assert_refused(&restarted, MANIFEST, cut_to);
        }
    }
}
