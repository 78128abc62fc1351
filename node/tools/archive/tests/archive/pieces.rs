//! Values that travel in pieces.

use shoal_archive::piece::{RangeReader, staging_name};
use shoal_archive::{Error, RestoreConfig, Task};
use shoal_resp::Frame;
use shoal_sim::{HostId, World};

use crate::support::*;

const PIECE_LEN: usize = 200;
const LATER: u64 = 4_000_000_000_000;

/// Writes a key of each type. The stream has pending IDs whose entries are deleted.
pub(crate) fn fill(world: &mut World) {
    for n in 1..=60 {
        let time = LATER + n;
        call(
            world,
            &format!(
                "RPUSH b element{n}; SADD {{b}}set member{n}; ZADD {{b}}zset {n}.1 member{n} inf top; \
             APPEND {{b}}text line{n}; HSET {{b}}hash field{n} {n} lasting{n} x; \
             HPEXPIREAT {{b}}hash {time} FIELDS 1 field{n}; XADD {{b}}stream {n}-1 field {n}"
            ),
        );
    }
    call(
        world,
        &format!(
            "PEXPIREAT b {LATER}; XGROUP CREATE {{b}}stream group 0; XGROUP CREATE {{b}}stream idle $; \
         XGROUP CREATECONSUMER {{b}}stream idle nobody; XREADGROUP GROUP group one COUNT 20 STREAMS {{b}}stream >; \
         XNACK {{b}}stream group FAIL IDS 2 2-1 12-1; XCFGSET {{b}}stream IDMP-DURATION 9000; \
         XADD {{b}}stream IDMP producer first * field value; XTRIM {{b}}stream MINID 5; XDEL {{b}}stream 9-1"
        ),
    );
}

fn rig(target: World, piece_len: usize) -> Rig {
    let mut rig = Rig::idle(start(1, 1, ""), target);
    fill(&mut rig.source);
    (rig.config.piece_len, rig.config.segment_len) = (piece_len, 500);
    rig.start_archiver();
    rig.checkpoint();
    rig
}

#[track_caller]
fn assert_equal(rig: &mut Rig) {
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
    for command in [
        "PEXPIRETIME b",
        "HPEXPIRETIME {b}hash FIELDS 2 field7 lasting7",
        "XPENDING {b}stream group",
        "EXISTS b; XINFO GROUPS {b}stream",
    ] {
        assert_eq!(
            call(&mut rig.target, command),
            call(&mut rig.source, command),
            "{command}"
        );
    }
}

fn versions(rig: &Rig) -> Vec<u8> {
    Vec::from_iter(rig.segments().iter().map(|it| rig.store.objects[it][8]))
}

/// Starts a restore of the list `b`, and returns its temporary name once that exists.
fn begin_restore(rig: &mut Rig, replace: bool) -> String {
    let mut config = RestoreConfig::new(node());
    (config.patterns, config.replace) = (vec![b"b".into()], replace);
    rig.spawn(|seed| Task::restore(config, seed));
    advance(rig, 2);
    let names = on(&mut rig.target, FIRST, "KEYS shoal:piece:{*");
    String::from_utf8_lossy(names.as_items().unwrap()[0].as_bytes().unwrap()).into()
}

/// Runs the restore for at most `count` transactions.
fn advance(rig: &mut Rig, count: u32) {
    rig.writers[0].writes_left = Some(count);
    rig.run(100);
    rig.writers[0].writes_left = None;
}

#[test]
fn every_type_is_restored_with_and_without_later_writes() {
    for piece_len in [PIECE_LEN, usize::MAX] {
        let mut rig = rig(start(2, 2, ""), piece_len);
        assert_eq!(versions(&rig).contains(&2), piece_len == PIECE_LEN);
        let in_pieces = |it: &mut RestoreConfig| (it.piece_len, it.replace) = (PIECE_LEN, true);
        assert_eq!(rig.restore_with(in_pieces).unwrap().keys, 6);
        assert_equal(&mut rig);
        call(
            &mut rig.source,
            "LMOVE b {b}active LEFT RIGHT; BLMPOP 0 1 b RIGHT COUNT 3; SPOP {b}set 2; BZPOPMIN {b}zset 0; \
             SETBIT {b}text 9 1; HINCRBYFLOAT {b}hash field7 0.5; XADD {b}stream MAXLEN 50 * a b; \
             XREADGROUP GROUP group two COUNT 2 STREAMS {b}stream >; XACK {b}stream group 1-1; \
             XADD {b}stream IDMP producer second * field value",
        );
        rig.checkpoint();
        assert_eq!(rig.restore_with(in_pieces).unwrap().keys, 7);
        assert_equal(&mut rig);
        for id in ["first", "second"] {
            let repeat = format!("XADD {{b}}stream IDMP producer {id} * field value");
            assert_eq!(
                call(&mut rig.target, &repeat),
                call(&mut rig.source, &repeat)
            );
        }
    }
}

#[test]
fn idempotent_ids_of_trimmed_entries_are_restored() {
    let add = |id| format!("XADD {{b}}stream IDMP producer {id} * field value");
    for kept in [0, 30] {
        let mut rig = rig(start(1, 1, ""), PIECE_LEN);
        let later = Vec::from_iter((0..40).map(|it| add(it.to_string())));
        call(&mut rig.source, &later.join("; "));
        call(&mut rig.source, &format!("XTRIM {{b}}stream MAXLEN {kept}"));
        rig.checkpoint();
        rig.restore_with(|it| it.piece_len = PIECE_LEN).unwrap();
        assert_equal(&mut rig);
        for repeat in ["first", "0", "39"].map(|it| add(it.into())) {
            assert_eq!(
                call(&mut rig.target, &repeat),
                call(&mut rig.source, &repeat)
            );
        }
    }
}

#[test]
fn user_who_may_not_build_values_restores_them_whole() {
    for rights in [
        "resetkeys ~b ~{b}*",
        "-@write +restore",
        "-multi",
        "-rename",
        "-renamenx",
        "-pexpireat",
        "-hdel",
        "-hpexpireat",
        "-@scripting",
        "-xrange",
        "-xclaim",
        "-xgroup",
        "-xnack",
    ] {
        let mut rig = rig(start(1, 1, ""), PIECE_LEN);
        on(
            &mut rig.target,
            FIRST,
            &format!("ACL SETUSER default {rights}"),
        );
        rig.restore_with(|it| it.piece_len = PIECE_LEN).unwrap();
        on(&mut rig.target, FIRST, "ACL SETUSER default +@all allkeys");
        assert_equal(&mut rig);
    }
}

#[test]
fn range_reader_sends_every_command_of_a_stream_before_its_first_piece() {
    let mut source = start(1, 1, "");
    fill(&mut source);
    let (mut reader, mut has_begun) = (RangeReader::new("{b}stream".into(), 100, 100), false);
    while let Some(args) = reader.request() {
        assert!(!has_begun || args[0] == "XRANGE", "{args:?}");
        let line = String::from_utf8(args.join(&b' ')).unwrap();
        reader.handle(&on(&mut source, FIRST, &line), 0).unwrap();
        has_begun |= reader.pop().is_some();
    }
    assert!(has_begun);
}

#[test]
fn archiver_of_a_cluster_needs_only_its_original_permissions() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    fill(&mut rig.source);
    let rights = "+cluster|info +cluster|nodes +info +ping +psync +replconf +time";
    on(
        &mut rig.source,
        FIRST,
        &format!("ACL SETUSER default -@all {rights}"),
    );
    rig.config.piece_len = PIECE_LEN;
    rig.start_archiver();
    let time = rig.checkpoint();
    assert_eq!(rig.restore(time).unwrap().keys, 6);
}

#[test]
fn standby_receives_every_type_in_pieces() {
    let mut rig = rig(start(2, 2, STANDBY), PIECE_LEN);
    rig.start_follower();
    rig.assert_standby_catches_up();
    assert_equal(&mut rig);
}

#[test]
fn first_load_of_a_standby_resumes_after_any_transaction_without_a_rebuild() {
    for count in (1..90).step_by(3) {
        let mut rig = rig(start(1, 1, STANDBY), PIECE_LEN);
        rig.start_follower().writes_left = Some(count);
        rig.run(1000);
        rig.kill_writer();
        rig.start_follower();
        rig.assert_standby_catches_up();
        assert_equal(&mut rig);
        assert!(!has_rebuilt(&rig), "{count}");
    }
}

#[test]
fn first_load_of_a_standby_resumes_without_access_to_temporary_keys() {
    for count in 1..12 {
        let mut rig = rig(start(1, 1, STANDBY), PIECE_LEN);
        let restrict = "ACL SETUSER default resetkeys ~b ~{b}* ~shoal:standby:*";
        on(&mut rig.target, FIRST, restrict);
        rig.start_follower().writes_left = Some(count);
        rig.run(1000);
        rig.kill_writer();
        rig.start_follower();
        rig.assert_standby_catches_up();
    }
}

/// Earlier releases moved the marker with each piece, and used the same temporary name.
#[test]
fn standby_rebuilds_if_its_marker_is_inside_an_unfinished_value() {
    let mut rebuilds = 0;
    for count in (1..90).step_by(6) {
        let mut rig = rig(start(1, 1, STANDBY), PIECE_LEN);
        rig.start_follower().writes_left = Some(count);
        rig.run(1000);
        rig.kill_writer();
        let keys = on(&mut rig.target, FIRST, "KEYS *");
        let names = keys.as_items().unwrap().iter().filter_map(Frame::as_bytes);
        for key in names.filter(|key| !key.starts_with(b"shoal:")) {
            let name = String::from_utf8(staging_name(0, key)).unwrap();
            let rename = format!(
                "CLIENT IMPORT-SOURCE ON; RENAME {} {name}",
                key.escape_ascii()
            );
            on(&mut rig.target, FIRST, &rename);
        }
        rig.start_follower();
        rig.run(5000);
        if has_rebuilt(&rig) {
            rebuilds += 1;
            rig.assert_standby_catches_up();
        }
    }
    assert!(rebuilds > 0);
}

fn has_rebuilt(rig: &Rig) -> bool {
    rig.writers[0].stages.contains("Rebuilding")
}

#[test]
fn archiver_continues_an_archive_of_whole_values() {
    let mut rig = rig(start(1, 1, ""), usize::MAX);
    let (time, before) = (rig.checkpoint(), contents(&mut rig.source));
    rig.kill_archiver();
    rig.config.piece_len = PIECE_LEN;
    rig.start_archiver();
    call(&mut rig.source, "LPOP b");
    rig.assert_restores_the_present();
    rig.archivers[0].task.request_snapshots();
    rig.run_until(|it| versions(it).contains(&2));
    rig.assert_restores_the_present();
    rig.restore(time).unwrap();
    assert_eq!(contents(&mut rig.target), before);
}

#[test]
fn reader_sees_the_old_value_until_the_new_one_is_complete() {
    let mut rig = rig(start(1, 1, ""), PIECE_LEN);
    call(&mut rig.target, "RPUSH b old");
    let name = begin_restore(&mut rig, true);
    // The restore must notice this, and start over.
    call(&mut rig.target, &format!("DEL {name}"));
    while call(&mut rig.target, "LLEN b") == Frame::Integer(1) {
        assert_eq!(rig.writers[0].result, None);
        advance(&mut rig, 1);
    }
    assert_eq!(call(&mut rig.target, "LLEN b"), Frame::Integer(60));
    assert_eq!(
        call(&mut rig.target, "PEXPIRETIME b"),
        Frame::Integer(LATER as i64)
    );
    rig.join().unwrap();
    assert_eq!(contents(&mut rig.target).len(), 1);
}

#[test]
fn key_that_a_client_creates_meanwhile_is_kept() {
    let mut rig = rig(start(1, 1, ""), PIECE_LEN);
    begin_restore(&mut rig, false);
    call(&mut rig.target, "SET b mine");
    rig.join().unwrap();
    assert_eq!(call(&mut rig.target, "GET b; PTTL b"), Frame::Integer(-1));
    assert_eq!(contents(&mut rig.target).len(), 1);
}

#[test]
fn next_restore_removes_the_leftovers_of_an_interrupted_one() {
    let mut rig = rig(start(1, 1, ""), PIECE_LEN);
    begin_restore(&mut rig, false);
    rig.kill_writer();
    rig.restore_with(|it| it.patterns = vec![b"*text".into()])
        .unwrap();
    assert_eq!(
        Vec::from_iter(contents(&mut rig.target).keys()),
        ["0/{b}text"]
    );
}

#[test]
fn target_that_becomes_full_keeps_no_part_of_the_value() {
    let mut rig = rig(start(1, 1, ""), PIECE_LEN);
    begin_restore(&mut rig, false);
    on(
        &mut rig.target,
        FIRST,
        "DEL shoal:piece:unfinished; CONFIG SET maxmemory 1",
    );
    assert!(matches!(rig.join(), Err(Error::Full(..))));
    assert!(contents(&mut rig.target).is_empty());
}

#[test]
fn failover_that_loses_pieces_publishes_no_partial_value() {
    for lost in 1..12 {
        let mut rig = rig(start(2, 1, ""), PIECE_LEN);
        begin_restore(&mut rig, false);
        rig.target.suspend_replication(HostId(1));
        advance(&mut rig, lost);
        take_over(&mut rig.target, HostId(1));
        rig.join().unwrap();
        assert_eq!(
            on(&mut rig.target, HostId(1), "LLEN b"),
            Frame::Integer(60),
            "{lost}"
        );
        assert_eq!(
            on(&mut rig.target, HostId(1), "DBSIZE"),
            Frame::Integer(1),
            "{lost}"
        );
    }
}

#[test]
fn hash_keeps_its_lasting_fields_if_whole_pieces_have_expired() {
    let mut rig = Rig::idle(start(1, 1, ""), start(1, 1, ""));
    call(
        &mut rig.source,
        "HSETEX b EX 20 FIELDS 2 x 1 y 2; HSET b z 3; HSETEX gone EX 20 FIELDS 1 x 1",
    );
    rig.config.piece_len = 1;
    rig.start_archiver();
    let time = rig.checkpoint();
    rig.run(21_000);
    rig.restore(time).unwrap();
    assert_eq!(contents(&mut rig.target), contents(&mut rig.source));
}
