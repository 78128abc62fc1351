//! The handling of each class of commands.

use shoal_keyspace::extension::{Call, Error};

use super::super::batch::tests::drain;
use super::super::key::tests::args;
use super::*;

fn reply_ok(call: &mut Call<'_>) -> Result<(), Error> {
    call.reply.ok();
    Ok(())
}

use {reply_ok as exact, reply_ok as mset, reply_ok as reset, reply_ok as set};

shoal_keyspace::extension! {
    static DOCUMENTS { name: "docs", version: 1, category: "docs", types: [] }
    /// Has a key that is not its first argument.
    fn set "DOC.SET mode key" { flags: "write", keys: "RW update", }
    /// Has the same result in every server.
    fn exact "DOC.EXACT key" { flags: "write", keys: "RW update", tips: &["module_replay:exact"], }
    /// Has several keys.
    fn mset "DOC.MSET pair=(key value)..." { flags: "write", keys: "RW update", }
    /// Has no keys.
    fn reset "DOC.RESET" { flags: "write", }
}

const SHOAL: &str = "shoal_version:1\r\nmodule:name=other,ver=1\r\nmodule:name=docs,ver=1";

/// Describes the result of a command in database 2 of a source whose reply to `INFO` is `info`.
fn outcome(info: &str, text: &'static str) -> String {
    let slots = Slots::new(SlotSet::full(), Default::default());
    let (mut replay, mut batch) = (Replay::new(slots, Scope::All(6)), Batch::default());
    replay.dialect = Dialect::new(&Extensions::new([&DOCUMENTS]).unwrap(), &Info::new(info));
    match replay.handle_command(2, args(text), &mut batch) {
        Err(error) => format!("{error:?}"),
        Ok(Some(Action::FindKeys(_))) => "unknown".into(),
        Ok(Some(action)) => format!("{action:?}"),
        Ok(None) => {
            let stale = replay
                .wanted
                .iter()
                .map(|it| format!("read {}/{}", it.db, it.name.escape_ascii()));
            let slots = replay.slots.adopted().iter().map(|it| format!("slot {it}"));
            Vec::from_iter(drain(&mut batch).into_iter().chain(stale).chain(slots)).join(", ")
        }
    }
}

#[test]
fn command_within_one_slot_is_replayed() {
    for text in [
        "DOC.SET m a",
        "DOC.MSET {t}a 1 {t}b 2",
        "XGROUP CREATE s g 0",
        "SUNIONSTORE {t}a {t}b",
        "COPY {t}b {t}a REPLACE",
        "XADD IDMP 1-0 IDMP p i v",
        "XADD s LIMIT 1 IDMP p",
    ] {
        assert_eq!(outcome(SHOAL, text), text);
    }
}

#[test]
fn command_of_a_module_is_replayed_only_if_the_same_module_is_declared_exact() {
    let (same, other) = ("module:name=docs,ver=1", "module:name=other,ver=1");
    assert_eq!(outcome(same, "DOC.SET m a"), "read 2/a");
    assert_eq!(outcome(same, "DOC.EXACT a"), "DOC.EXACT a");
    assert_eq!(outcome(other, "DOC.SET m a"), "read 2/a");
    assert_eq!(outcome(other, "DOC.EXACT a"), "read 2/a");
    assert_eq!(outcome(other, "SET a 1"), "SET a 1");
}

#[test]
fn command_on_independent_keys_or_with_an_idempotent_id_is_rewritten() {
    for (text, expected) in [
        ("del a b", "UNLINK a, UNLINK b"),
        ("MSETNX a 1 b 2", "SET a 1, SET b 2"),
        (
            "XADD s DELREF idmp p * MAXLEN = 5 1-0 f v",
            "XADD s DELREF MAXLEN = 5 1-0 f v, XIDMPRECORD s p * 1-0",
        ),
        ("XADD s IDMP p i * f v", ""),
        ("XADD s MINID 3 IDMPAUTO p * f v", ""),
    ] {
        assert_eq!(outcome(SHOAL, text), expected, "{text}");
    }
}

#[test]
fn command_across_slots_or_databases_recopies_only_the_written_keys() {
    for (text, expected) in [
        ("DOC.MSET a 1 b 2", "read 2/a, read 2/b"),
        ("RENAME a b", "read 2/a, read 2/b"),
        ("ZUNIONSTORE a 2 b c", "read 2/a"),
        ("BITOP AND a b c", "read 2/a"),
        ("SORT {t}a BY w* STORE {t}b", "read 2/{t}b"),
        ("MOVE a 5", "read 2/a, read 5/a"),
        ("COPY a a REPLACE db 5", "read 5/a"),
        ("COPY {t}a {t}b DB 2", "read 2/{t}b"),
    ] {
        assert_eq!(outcome(SHOAL, text), expected, "{text}");
    }
}

#[test]
fn command_without_known_keys_is_never_ignored_if_it_may_change_data() {
    for (text, expected) in [
        ("FLUSHALL ASYNC", "Flush(None)"),
        ("FLUSHDB", "Flush(Some(2))"),
        ("SWAPDB 0 1", "StartOver"),
        ("FUNCTION DELETE library", "CopyFunctions"),
        ("RESTORE-ASKING a 0 x", "read 2/a"),
        ("CLUSTER FLUSHSLOT 5", "slot 5"),
        ("TRIMSLOTS RANGES 1 0 1", "slot 0, slot 1"),
        ("EVALSHA 00 1 a", "Script"),
        ("JSON.SET a $ 1", "unknown"),
        ("DOC.RESET", "unknown"),
        ("MOVE a x", "unknown"),
        ("SET", "unknown"),
        ("SCRIPT LOAD x", ""),
    ] {
        assert_eq!(outcome(SHOAL, text), expected, "{text}");
    }
}

#[test]
fn expiry_is_not_taken_for_a_client_write() {
    for text in ["DEL a", "unlink a", "HDEL a f g", "PUBLISH c m"] {
        assert!(!is_client_write(&args(text)), "{text}");
    }
    assert!(is_client_write(&args("DEL a b")) && is_client_write(&args("INCR a")));
}
