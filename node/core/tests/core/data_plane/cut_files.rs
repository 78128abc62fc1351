//! Files that end too early, at every byte: the documented repair, or an error that names the file and the place, and
//! never a server that is empty where data was.

use shoal_core::{DataEvent, MemoryDisk};

use crate::support::Rig;
use crate::support::files::{ask, fatal};

const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";

fn start(text: &str, disk: &MemoryDisk) -> Rig {
    let text = format!("appendonly yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk.clone())
}

/// A log with a base of some keys and an increment of some more.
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

/// The same disk with one file cut.
fn cut(rig: &Rig, path: &str, len: usize) -> MemoryDisk {
    let mut disk = rig.disk.clone();
    let whole = disk.file(path).expect("it is there").to_vec();
    disk.put(path, &whole[..len]);
    disk
}

/// The path of the log's only file with this ending.
fn path(rig: &Rig, ending: &str) -> String {
    let mut names = rig.disk.names().filter(|name| name.ends_with(ending));
    let path = names.next().expect("there is one").to_owned();
    assert_eq!(names.next(), None, "{ending}");
    path
}

fn len(rig: &Rig, path: &str) -> usize {
    rig.disk.file(path).expect("it is there").len()
}

fn keys(rig: &mut Rig) -> String {
    let client = rig.client();
    rig.ask(client, "DBSIZE")
}

/// Whether the start was refused with a word about this file, and the file is as it was.
fn refused(rig: &Rig, path: &str, cut_to: usize) {
    let name = path.rsplit('/').next().unwrap_or(path);
    assert!(fatal(rig), "{path} cut to {cut_to}: {:?}", rig.log);
    let told =
        |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(name));
    let named = rig.log.iter().any(|line| line.contains(name)) || rig.has_event(told);
    assert!(
        named,
        "{path} cut to {cut_to}: {:?} {:?}",
        rig.log, rig.events
    );
    assert_eq!(len(rig, path), cut_to, "it stays as it is");
}

#[test]
fn an_increment_is_repaired_up_to_its_last_whole_command() {
    let rig = written("");
    let increment = path(&rig, ".incr.aof");
    let whole = len(&rig, &increment);
    let mut last = 8;
    for cut_to in 0..whole {
        let mut again = start("", &cut(&rig, &increment, cut_to));
        assert!(!fatal(&again), "{cut_to}: {:?}", again.log);
        let count = keys(&mut again);
        let count: usize = count[1..].trim().parse().expect("a number");
        assert!(
            (last..=last + 1).contains(&count),
            "{cut_to}: {count} after {last}"
        );
        last = count;
        let left = len(&again, &increment);
        assert!(left <= cut_to, "{cut_to}: cut to {left}");
        if left < cut_to {
            let text = format!("at offset {left}");
            assert!(again.logged(&text), "{cut_to}: {:?}", again.log);
        }
    }
    assert_eq!(last, 15, "all but the one that is never whole");
}

#[test]
fn an_increment_is_refused_where_no_repair_is_wanted() {
    let rig = written("");
    let increment = path(&rig, ".incr.aof");
    let whole = rig.disk.file(&increment).expect("it is there").to_vec();
    let complete = |cut_to: usize| {
        let left = start("", &cut(&rig, &increment, cut_to));
        len(&left, &increment) == cut_to
    };
    for cut_to in 0..whole.len() {
        let again = start("aof-load-truncated no", &cut(&rig, &increment, cut_to));
        if complete(cut_to) {
            assert!(!fatal(&again), "{cut_to} is the end of a command");
        } else {
            refused(&again, &increment, cut_to);
            assert!(again.logged("offset "), "{cut_to}: {:?}", again.log);
        }
    }
}

#[test]
fn a_base_that_is_a_snapshot_is_refused() {
    let rig = written("");
    let base = path(&rig, ".base.rdb");
    for cut_to in 0..len(&rig, &base) {
        let again = start("", &cut(&rig, &base, cut_to));
        refused(&again, &base, cut_to);
        assert!(again.logged("offset "), "{cut_to}: {:?}", again.log);
    }
}

#[test]
fn a_base_of_commands_is_refused_unless_it_ends_with_a_whole_one() {
    let rig = written("aof-use-rdb-preamble no");
    let base = path(&rig, ".base.aof");
    for cut_to in 1..len(&rig, &base) {
        let mut again = start("aof-use-rdb-preamble no", &cut(&rig, &base, cut_to));
        if fatal(&again) {
            refused(&again, &base, cut_to);
        } else {
            // Nobody can tell that more was there. What follows is.
            let count = keys(&mut again);
            let count: usize = count[1..].trim().parse().expect("a number");
            assert!((8..16).contains(&count), "{cut_to}: {count}");
        }
    }
}

#[test]
fn a_manifest_is_refused_unless_it_ends_with_a_whole_line() {
    let rig = written("");
    let whole = rig.disk.file(MANIFEST).expect("it is there").to_vec();
    for cut_to in 0..whole.len() {
        let mut again = start("", &cut(&rig, MANIFEST, cut_to));
        if whole[..cut_to].ends_with(b"\n") {
            // As with the reference server, nothing tells it from one that never had more lines: a log without
            // increments. What the base has is there.
            assert_eq!(keys(&mut again), ":8\r\n", "{cut_to}");
        } else {
            refused(&again, MANIFEST, cut_to);
        }
    }
}
