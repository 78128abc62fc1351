//! The time limits of scripts and libraries, with a fake stopwatch.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_core::{ClientId, ShutdownRequest};
use shoal_rdb::dump_functions;

use crate::support::net::Net;
use crate::support::{Rig, assert_contains, encode_args};

const MILLISECOND: u64 = 1_000_000;
const ENDLESS: &str = "while true do end";
const TIMEOUT: &str = "-ERR Error registering functions: ERR FUNCTION LOAD timeout\r\n";
/// A library that takes 60 checks to load.
const SLOW_LIBRARY: &[u8] = b"#!lua name=slow
    for _ = 1, 3e5 do end
    redis.register_function('f', function() return 7 end)";

/// Sets a stopwatch that advances by `step` nanoseconds with each reading, and returns its value.
fn set_stopwatch(rig: &mut Rig, step: u64) -> Arc<AtomicU64> {
    let nanos = Arc::new(AtomicU64::new(0));
    let shared = Arc::clone(&nanos);
    let read = move || shared.fetch_add(step, Ordering::Relaxed) + step;
    rig.plane.set_stopwatch(Box::new(read));
    nanos
}

#[track_caller]
fn start(rig: &mut Rig, client: ClientId, script: &str) {
    assert_eq!(rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]), "");
}

#[test]
fn slow_or_endless_library_is_refused_after_500_ms() {
    let library: &[u8] = b"#!lua name=padding
        local pad, i = '', 0
        while i < 64 do pad = pad .. ' ' end";
    let payload = dump_functions::write(10, false, [library]);
    for command in [
        [b"FUNCTION", &b"LOAD"[..], library],
        [b"FUNCTION", b"RESTORE", &payload],
        [b"FUNCTION", b"LOAD", SLOW_LIBRARY],
    ] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let nanos = set_stopwatch(&mut rig, 10 * MILLISECOND);
        assert_eq!(rig.call(client, &command), TIMEOUT);
        let millis = nanos.load(Ordering::Relaxed) / MILLISECOND;
        assert!((500..600).contains(&millis), "{millis}");
    }
}

#[test]
fn endless_code_is_limited_if_the_stopwatch_stands_still() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    set_stopwatch(&mut rig, 0);
    let library = b"#!lua name=long\nfor _ = 1, 6e7 do end";
    assert_eq!(rig.call(client, &[b"FUNCTION", b"LOAD", library]), TIMEOUT);
    start(&mut rig, client, "for _ = 1, 2e6 do end");
}

#[test]
fn accepted_library_loads_on_a_slow_replica_and_after_a_reload() {
    let mut net = Net::replicated("enable-debug-command yes");
    set_stopwatch(&mut net.rigs[1], 100 * MILLISECOND);
    let client = net.rigs[0].client();
    net.rigs[0].call(client, &[b"FUNCTION", b"LOAD", SLOW_LIBRARY]);
    net.advance_ms(100);
    set_stopwatch(&mut net.rigs[0], 100 * MILLISECOND);
    net.rigs[0].ask(client, "DEBUG RELOAD");
    net.advance_ms(100);
    net.rigs[0].expect_output(client, "+OK\r\n");
    for rig in &mut net.rigs {
        let client = rig.client();
        rig.expect_contains(client, "FUNCTION LIST", "slow");
    }
}

#[test]
fn function_restore_notimeout_needs_config_set_and_is_not_propagated() {
    let (mut rig, [admin, user]) = Rig::standalone("").with_clients();
    let replica = rig.replica();
    rig.ask(admin, "ACL SETUSER app on nopass +@scripting");
    rig.expect(user, "AUTH app any", "+OK\r\n");
    set_stopwatch(&mut rig, 100 * MILLISECOND);
    let payload = dump_functions::write(10, false, [SLOW_LIBRARY]);
    let restore: [&[u8]; 5] = [b"FUNCTION", b"RESTORE", &payload, b"APPEND", b"NOTIMEOUT"];
    assert_eq!(rig.call(admin, &restore[..4]), TIMEOUT);
    assert_contains(&rig.call(user, &restore), "-NOPERM ");
    assert_eq!(rig.call(admin, &restore), "+OK\r\n");
    rig.advance_ms(10);
    let stream = rig.read(replica);
    assert!(stream.contains("APPEND") && !stream.contains("NOTIMEOUT"));
}

#[test]
fn script_pauses_after_the_command_that_ends_its_slice() {
    for (command, name) in [
        ("'lrange', 'k', 0, -1", "lrange"),
        ("'publish', 'c', 1", "publish"),
    ] {
        let (mut rig, [client]) = Rig::standalone("").with_clients();
        let nanos = set_stopwatch(&mut rig, MILLISECOND);
        let script = format!("for _ = 1, 100 do redis.call({command}) end return 1");
        start(&mut rig, client, &script);
        assert!(nanos.load(Ordering::Relaxed) <= 20 * MILLISECOND);
        rig.advance_ms(50);
        rig.expect_output(client, ":1\r\n");
        let calls = format!("cmdstat_{name}:calls=100,");
        rig.expect_contains(client, "INFO commandstats", &calls);
    }
}

/// The event loop's clock follows the stopwatch here, as it does in a server.
#[test]
fn runaway_script_is_busy_within_a_fifth_more_than_the_threshold() {
    for body in [
        "redis.call('lrange', 'k', 0, -1)",
        "redis.call('get', 'k')",
        "redis.pcall('unknown')",
        "local _ = text:upper()",
        "",
    ] {
        let (mut rig, [client, other]) = Rig::standalone("busy-reply-threshold 23").with_clients();
        let nanos = set_stopwatch(&mut rig, MILLISECOND / 10);
        let began = rig.now.instant;
        let script = format!("local text = ('x'):rep(1e4) while true do {body} end");
        start(&mut rig, client, &script);
        let elapsed = || core::time::Duration::from_nanos(nanos.load(Ordering::Relaxed));
        let mut reply = rig.ask(other, "PING");
        while reply.is_empty() {
            nanos.fetch_add(MILLISECOND / 10, Ordering::Relaxed);
            rig.now.instant = began + elapsed();
            rig.plane.handle_timeout(rig.now);
            reply = rig.read(other);
        }
        assert_contains(&reply, "-BUSY ");
        assert!(
            (23_000..27_600).contains(&elapsed().as_micros()),
            "{body}: {:?}",
            elapsed()
        );
    }
}

#[test]
fn slow_log_has_one_entry_with_all_slices_of_a_script() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    set_stopwatch(&mut rig, MILLISECOND);
    start(&mut rig, client, "for _ = 1, 5e5 do end");
    rig.advance_ms(50);
    rig.expect_output(client, "$-1\r\n");
    let log = rig.ask(client, "SLOWLOG GET");
    assert!(log.starts_with("*1\r\n") && log.contains("5e5"), "{log}");
    let micros: u64 = log.lines().nth(4).unwrap()[1..].parse().unwrap();
    assert!((100_000..150_000).contains(&micros), "{micros}");
    rig.expect_contains(client, "INFO commandstats", "cmdstat_eval:calls=1,");
}

#[test]
fn script_can_be_killed_without_a_busy_reply_threshold() {
    let (mut rig, [client, reader, admin]) =
        Rig::standalone("busy-reply-threshold 0").with_clients();
    set_stopwatch(&mut rig, 20 * MILLISECOND);
    start(&mut rig, client, "for _ = 1, 1e8 do end");
    rig.expect(reader, "GET k", "");
    rig.expect(admin, "SCRIPT KILL", "");
    rig.advance_ms(5010);
    rig.expect_output(admin, "+OK\r\n");
    assert_contains(&rig.read(client), "Script killed");
    rig.expect_output(reader, "$-1\r\n");
}

/// Starts `script`, and then requests a shutdown as a signal does.
fn signal_during(script: &str, options: &str, save: Option<bool>) -> Rig {
    let options = format!("busy-reply-threshold 10\n{options}");
    let (mut rig, [client]) = Rig::boot(&options, shoal_core::MemoryDisk::default()).with_clients();
    set_stopwatch(&mut rig, 20 * MILLISECOND);
    start(&mut rig, client, script);
    let request = ShutdownRequest {
        save,
        ..ShutdownRequest::default()
    };
    rig.plane.request_shutdown(rig.now, request);
    rig
}

#[test]
fn signal_kills_an_endless_script_that_has_not_written_and_saves() {
    let mut rig = signal_during(ENDLESS, "save 3600 1", None);
    rig.advance_ms(100);
    assert!(rig.has_exited() && rig.logged("DB saved on disk"));
}

#[test]
fn signal_ends_a_script_that_has_written_unless_the_node_needs_a_snapshot() {
    let script = format!("redis.call('set', 'k', 1) {ENDLESS}");
    for (options, save, exits) in [
        ("save \"\"", None, true),
        ("save 3600 1\nappendonly yes", None, true),
        ("save 3600 1", Some(false), true),
        ("save 3600 1", None, false),
        ("save \"\"", Some(true), false),
    ] {
        let mut rig = signal_during(&script, options, save);
        rig.advance_ms(1100);
        assert_eq!(rig.has_exited(), exits, "{options} {save:?}");
        assert!(!rig.logged("DB saved on disk"));
    }
}

#[test]
fn signal_does_not_kill_the_script_of_a_transaction_that_writes() {
    let (write, script) = (
        encode_args(["SET", "k", "1"]),
        encode_args(["EVAL", ENDLESS, "0"]),
    );
    for commands in [[&write, &script], [&script, &write]] {
        let options = "busy-reply-threshold 10\nsave 3600 1";
        let (mut rig, [client]) = Rig::standalone(options).with_clients();
        set_stopwatch(&mut rig, 20 * MILLISECOND);
        rig.ask(client, "MULTI");
        for command in commands {
            rig.send(client, command);
        }
        rig.ask(client, "EXEC");
        rig.advance_ms(200);
        rig.plane
            .request_shutdown(rig.now, ShutdownRequest::default());
        rig.advance_ms(200);
        assert!(!rig.has_exited() && !rig.logged("DB saved on disk"));
    }
}
