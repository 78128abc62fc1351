//! Blocking `XREAD` and `XREADGROUP`.

use crate::support::net::Net;
use crate::support::{Rig, assert_contains, bulk};

/// Returns the `XREAD` reply for one stream with a single entry `f v`.
fn entry(key: &str, id: &str) -> String {
    let fields = "*2\r\n$1\r\nf\r\n$1\r\nv\r\n";
    format!("*1\r\n*2\r\n{}*1\r\n*2\r\n{}{fields}", bulk(key), bulk(id))
}

#[test]
fn xadd_wakes_all_blocked_xread_clients() {
    let (mut rig, [a, b, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "XADD s 1-1 f old");
    rig.block(a, "XREAD BLOCK 0 STREAMS s $");
    rig.block(b, "XREAD BLOCK 0 STREAMS t s 0 1-1");
    rig.ask(other, "XADD s 2-1 f v");
    rig.expect_output(a, &entry("s", "2-1"));
    rig.expect_output(b, &entry("s", "2-1"));
    rig.block(a, "XREAD BLOCK 100 STREAMS s $");
    rig.advance_ms(100);
    rig.expect_output(a, "*-1\r\n");
}

#[test]
fn blocked_xread_ignores_entries_below_requested_id() {
    let (mut rig, [a, b, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.block(a, "XREAD BLOCK 0 STREAMS s 5-0");
    rig.block(b, "XREAD BLOCK 0 STREAMS s 0");
    rig.ask(other, "XADD s 3-1 f v");
    rig.expect_output(a, "");
    rig.expect_output(b, &entry("s", "3-1"));
    rig.ask(other, "XADD s 6-1 f v");
    rig.expect_output(a, &entry("s", "6-1"));
}

#[test]
fn xread_stays_blocked_if_a_transaction_adds_an_entry_and_deletes_it_again() {
    let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "XADD s 1-1 f v");
    rig.block(a, "XREAD BLOCK 0 STREAMS s $");
    rig.ask_all(other, &["MULTI", "XADD s 2-1 f v", "XDEL s 2-1", "EXEC"]);
    rig.expect_output(a, "");
    rig.ask(other, "XADD s 3-1 f v");
    rig.expect_output(a, &entry("s", "3-1"));
}

#[test]
fn blocked_xread_stays_blocked_when_key_is_deleted() {
    let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "XADD s 5-1 f v");
    rig.block(a, "XREAD BLOCK 0 STREAMS s $");
    for command in ["DEL s", "SET s text", "DEL s", "RPUSH s 1", "FLUSHALL"] {
        rig.ask(other, command);
        assert_eq!(rig.read(a), "", "{command}");
    }
    rig.ask(other, "XADD s 6-1 f v");
    rig.expect_output(a, &entry("s", "6-1"));
}

#[test]
fn xadd_wakes_one_blocked_consumer_per_group() {
    let (mut rig, [a, b, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "XGROUP CREATE s g $ MKSTREAM");
    rig.block(a, "XREADGROUP GROUP g alice BLOCK 0 STREAMS s >");
    rig.block(b, "XREADGROUP GROUP g bob BLOCK 0 STREAMS s >");
    rig.ask(other, "XADD s 1-1 f v");
    assert_eq!(
        (rig.read(a), rig.read(b)),
        (entry("s", "1-1"), String::new())
    );
    rig.block(a, "XREADGROUP GROUP g alice BLOCK 0 STREAMS s >");
    rig.ask(other, "XADD s 2-1 f v");
    assert_eq!(
        (rig.read(a), rig.read(b)),
        (String::new(), entry("s", "2-1"))
    );
    rig.expect_prefix(other, "XPENDING s g", "*4\r\n:2\r\n");
}

#[test]
fn blocked_xreadgroup_fails_when_stream_or_group_is_removed() {
    let no_group =
        "-NOGROUP No such key 's' or consumer group 'g' in XREADGROUP with GROUP option\r\n";
    let wrong_type = "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
    for (ways, error) in [
        (&["DEL s"][..], no_group),
        (&["UNLINK s"], no_group),
        (&["FLUSHDB"], no_group),
        (&["FLUSHALL"], no_group),
        (&["RENAME s t"], no_group),
        (&["MOVE s 1"], no_group),
        (&["SWAPDB 0 1"], no_group),
        (&["XGROUP DESTROY s g"], no_group),
        (&["SET s text"], wrong_type),
        (&["SET t text", "RENAME t s"], wrong_type),
        (&["SET t text", "COPY t s REPLACE"], wrong_type),
        (&["XADD t 1-1 f v", "RENAME t s"], no_group),
        (&["SELECT 1", "SET s text", "SWAPDB 0 1"], wrong_type),
        (&["SELECT 1", "XADD s 1-1 f v", "SWAPDB 0 1"], no_group),
    ] {
        let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
        rig.ask(other, "XGROUP CREATE s g $ MKSTREAM");
        rig.block(a, "XREADGROUP GROUP g alice BLOCK 0 STREAMS s >");
        rig.expect_contains(other, "INFO clients", "total_blocking_keys_on_nokey:1\r\n");
        for command in ways {
            assert_eq!(rig.read(a), "", "before {command}");
            rig.ask(other, command);
        }
        assert_eq!(rig.read(a), error, "{ways:?}");
    }
}

#[test]
fn blocked_xreadgroup_fails_when_stream_expires() {
    let (mut rig, [a, other]) = Rig::standalone("enable-debug-command yes").with_clients();
    rig.ask(other, "XGROUP CREATE s g $ MKSTREAM");
    rig.ask(other, "PEXPIRE s 50");
    rig.block(a, "XREADGROUP GROUP g alice BLOCK 0 STREAMS s >");
    rig.advance_ms(2000);
    assert!(rig.read(a).starts_with("-NOGROUP "));
}

#[test]
fn blocked_xread_on_replica_is_woken_by_replicated_entries() {
    let mut net = Net::new(vec![Rig::standalone(""), Rig::standalone("")]);
    let reader = net.rigs[1].client();
    net.ask(1, "REPLICAOF 127.0.0.1 7000");
    // The reader blocks before the full resync and stays blocked during it.
    assert_eq!(net.ask_as(1, reader, "XREAD BLOCK 0 STREAMS s 0"), "");
    net.ask(0, "XADD s 1-1 f v");
    net.advance_ms(8000);
    net.expect(1, "XLEN s", ":1\r\n");
    assert_eq!(net.rigs[1].read(reader), entry("s", "1-1"));
    assert_eq!(net.ask_as(1, reader, "XREAD BLOCK 0 STREAMS s $"), "");
    for command in ["MULTI", "XADD s 2-1 f v", "XADD s 3-1 f v", "EXEC"] {
        net.ask(0, command);
    }
    net.pump();
    let both = net.rigs[1].read(reader);
    assert_contains(&both, "2-1");
    assert_contains(&both, "3-1");
}

#[test]
fn deleting_stream_fails_blocked_xreadgroup_with_old_error_when_emulating_redis_7_0() {
    let (mut rig, [a, other]) = Rig::standalone("encoding-version 7.0").with_clients();
    for gone in ["DEL s", "SET s text", "FLUSHALL"] {
        rig.ask(other, "DEL s");
        rig.ask(other, "XGROUP CREATE s g $ MKSTREAM");
        rig.block(a, "XREADGROUP GROUP g c BLOCK 0 STREAMS s >");
        rig.ask(other, gone);
        let expected = "-UNBLOCKED the stream key no longer exists\r\n";
        assert_eq!(rig.read(a), expected, "{gone}");
    }
}

/// Returns the `XREADGROUP CLAIM` reply for a single entry `f v` that was delivered once.
fn claimed(key: &str, id: &str, idle: u64) -> String {
    entry(key, id).replacen("*2\r\n$3", "*4\r\n$3", 1) + &format!(":{idle}\r\n:1\r\n")
}

#[test]
fn blocked_claim_wakes_when_an_entry_reaches_its_min_idle_time() {
    let (mut rig, [patient, eager, other]) = Rig::standalone("").with_clients();
    rig.ask(other, "XGROUP CREATE t g 0 MKSTREAM");
    rig.ask(other, "XGROUP CREATE s g 0 MKSTREAM");
    rig.ask(other, "XADD s 1-1 f v");
    rig.ask(other, "XREADGROUP GROUP g c STREAMS s >");
    rig.block(
        patient,
        "XREADGROUP GROUP g p CLAIM 555 BLOCK 0 STREAMS s >",
    );
    rig.block(
        eager,
        "XREADGROUP GROUP g e CLAIM 333 BLOCK 0 STREAMS t s > >",
    );
    rig.advance_ms(332);
    rig.expect_output(eager, "");
    rig.advance_ms(1);
    rig.expect_output(eager, &claimed("s", "1-1", 333));
    rig.advance_ms(554);
    rig.expect_output(patient, "");
    rig.advance_ms(1);
    let expected = claimed("s", "1-1", 555).replace(":1\r\n", ":2\r\n");
    rig.expect_output(patient, &expected);
}

#[test]
fn blocked_claim_wakes_for_an_entry_that_becomes_pending_later() {
    for (commands, wait) in [
        (
            &["XGROUP SETID s g 0", "XREADGROUP GROUP g c STREAMS s >"][..],
            500,
        ),
        (&["XCLAIM s g c 0 1-1 FORCE JUSTID IDLE 450"], 50),
        (&["XNACK s g FAIL IDS 1 1-1 FORCE"], 1),
    ] {
        let (mut rig, [reader, other]) = Rig::standalone("").with_clients();
        rig.ask(other, "XADD s 1-1 f v");
        rig.ask(other, "XGROUP CREATE s g $");
        rig.block(reader, "XREADGROUP GROUP g r CLAIM 500 BLOCK 0 STREAMS s >");
        rig.advance_ms(77);
        rig.ask_all(other, commands);
        if wait > 1 {
            rig.advance_ms(wait - 1);
            assert_eq!(rig.read(reader), "", "{commands:?}");
        }
        rig.advance_ms(1);
        assert!(rig.read(reader).contains("1-1"), "{commands:?}");
    }
}

#[test]
fn blocked_claim_keeps_its_timeout_if_the_entry_is_acknowledged_or_deleted() {
    for command in ["XACK s g 1-1", "XDEL s 1-1"] {
        let (mut rig, [reader, other]) = Rig::standalone("").with_clients();
        rig.ask(other, "XGROUP CREATE s g 0 MKSTREAM");
        rig.ask(other, "XADD s 1-1 f v");
        rig.ask(other, "XREADGROUP GROUP g c STREAMS s >");
        rig.block(
            reader,
            "XREADGROUP GROUP g r CLAIM 100 BLOCK 300 STREAMS s >",
        );
        rig.ask(other, command);
        rig.advance_ms(100);
        rig.advance_ms(199);
        assert_eq!(rig.read(reader), "", "{command}");
        rig.advance_ms(1);
        assert_eq!(rig.read(reader), "*-1\r\n", "{command}");
    }
}

#[test]
fn blocked_claim_waits_for_the_end_of_a_write_pause() {
    let (mut rig, [reader, other]) = Rig::standalone("").with_clients();
    rig.ask(other, "XGROUP CREATE s g 0 MKSTREAM");
    rig.ask(other, "XADD s 1-1 f v");
    rig.ask(other, "XREADGROUP GROUP g c STREAMS s >");
    rig.block(reader, "XREADGROUP GROUP g r CLAIM 100 BLOCK 0 STREAMS s >");
    rig.ask(other, "CLIENT PAUSE 10000 WRITE");
    rig.advance_ms(200);
    rig.expect_output(reader, "");
    rig.ask(other, "CLIENT UNPAUSE");
    rig.expect_output(reader, &claimed("s", "1-1", 200));
}

#[test]
fn claim_in_a_transaction_or_script_does_not_block() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "XGROUP CREATE s g 0 MKSTREAM");
    rig.ask(client, "XADD s 1-1 f v");
    rig.ask(client, "XREADGROUP GROUP g c STREAMS s >");
    rig.ask(client, "MULTI");
    rig.ask(client, "XREADGROUP GROUP g r CLAIM 100 BLOCK 0 STREAMS s >");
    rig.expect(client, "EXEC", "*1\r\n*-1\r\n");
    let script = "EVAL return(redis.call(unpack(ARGV))) 0 \
                  XREADGROUP GROUP g r CLAIM 100 BLOCK 0 STREAMS s >";
    rig.expect(client, script, "$-1\r\n");
    rig.advance_ms(100);
    rig.expect(client, script, &claimed("s", "1-1", 100));
}
