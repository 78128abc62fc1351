//! Writing the log anew while writes go on: asked for, by itself, when the log is switched on; with a crash or an error
//! after any step of the disk.

use core::time::Duration;

use shoal_core::MemoryDisk;

use crate::support::Rig;
use crate::support::files::{aof_path, ask, digest, fatal, info, io_error};

fn start(text: &str, disk: MemoryDisk) -> Rig {
    let text = format!("enable-debug-command yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk)
}

fn manifest(rig: &Rig) -> String {
    let text = rig.disk.file(&aof_path("manifest")).expect("a manifest");
    String::from_utf8_lossy(text).into_owned()
}

const STARTED: &str = "+Background append only file rewriting started\r\n";

/// A server with a log and some data.
fn filled(text: &str) -> Rig {
    let mut rig = start(&format!("appendonly yes\n{text}"), MemoryDisk::default());
    let client = rig.client();
    for n in 0..50 {
        rig.ask(client, &format!("SET key:{n} value"));
    }
    ask(&mut rig, client, "RPUSH list a b c");
    rig
}

#[test]
fn a_rewrite_leaves_a_base_and_an_increment() {
    for (preamble, base) in [("yes", "2.base.rdb"), ("no", "2.base.aof")] {
        let mut rig = filled(&format!("aof-use-rdb-preamble {preamble}"));
        let client = rig.client();
        assert_eq!(ask(&mut rig, client, "BGREWRITEAOF"), STARTED);
        assert!(rig.logged("Background append only file rewriting started by pid"));
        assert!(rig.logged("Background AOF rewrite finished successfully"));
        assert!(
            rig.logged("Removing the history file appendonly.aof.1.incr.aof in the background")
        );
        assert_eq!(
            manifest(&rig),
            format!(
                "file appendonly.aof.{base} seq 2 type b\nfile appendonly.aof.2.incr.aof seq 2 type i\n"
            )
        );
        let names: Vec<String> = rig.disk.names().map(str::to_owned).collect();
        assert_eq!(
            names,
            [aof_path(base), aof_path("2.incr.aof"), aof_path("manifest")]
        );
        ask(&mut rig, client, "SET after rewrite");
        let increment = rig.disk.file(&aof_path("2.incr.aof")).unwrap();
        assert!(increment.starts_with(b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"));
        let before = digest(&mut rig);
        let mut again = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut again), before);
        assert_eq!(info(&mut rig, "aof_rewrites"), "1");
        assert_eq!(info(&mut rig, "aof_last_bgrewrite_status"), "ok");
    }
}

/// One client counts up, one step of the disk after the other; whatever was acknowledged is there after a crash, and a
/// pair of keys that is changed together stays a pair.
fn crash_after(steps: usize, power_cut: bool, policy: &str) -> bool {
    let (mut rig, [client]) = filled(&format!("appendfsync {policy}")).with_clients();
    rig.disk_stalls = true;
    assert_eq!(rig.ask(client, "BGREWRITEAOF"), STARTED);
    let (mut sent, mut acknowledged) = (0, 0);
    for _ in 0..steps {
        sent += 1;
        rig.ask(client, "MULTI");
        for command in ["INCR a", "INCR b", "RPUSH list x", "EXEC"] {
            rig.ask(client, command);
        }
        rig.disk_step();
        rig.drain();
        rig.advance_ms(1);
        acknowledged += rig.read(client).matches("*3\r\n").count();
    }
    let finished = rig.logged("Background AOF rewrite finished successfully");
    if power_cut {
        rig.disk.crash();
    } else {
        rig.disk.close_all();
    }
    let mut again = start("appendonly yes", rig.disk.clone());
    assert!(
        !fatal(&again),
        "{steps}: {:?} {:?}",
        again.events,
        again.log
    );
    let client = again.client();
    let number = |reply: String| -> usize {
        let digits: String = reply.lines().nth(1).unwrap_or("0").into();
        digits.parse().unwrap_or(0)
    };
    let a = number(again.ask(client, "GET a"));
    let b = number(again.ask(client, "GET b"));
    assert_eq!(a, b, "{steps}");
    assert!(a <= sent, "{steps}: {a} of {sent}");
    assert_eq!(
        again.ask(client, "LLEN list"),
        format!(":{}\r\n", 3 + a),
        "{steps}: nothing twice"
    );
    assert_eq!(
        again.ask(client, "EXISTS key:0 key:49"),
        ":2\r\n",
        "{steps}"
    );
    if policy == "always" {
        assert!(
            a >= acknowledged,
            "{steps}: {a}, acknowledged {acknowledged}"
        );
    }
    finished
}

#[test]
fn a_crash_after_any_step_of_a_rewrite_loses_nothing_acknowledged() {
    for power_cut in [false, true] {
        let mut steps = 0;
        while !crash_after(steps, power_cut, "always") {
            steps += 1;
            assert!(steps < 300, "it never ends");
        }
        assert!(steps > 15, "{steps}");
        for more in 1..10 {
            crash_after(steps + more, power_cut, "always");
        }
    }
}

#[test]
fn a_process_that_dies_at_any_step_finds_its_files_in_order() {
    for policy in ["everysec", "no"] {
        for steps in 0..60 {
            crash_after(steps, false, policy);
        }
    }
}

#[test]
fn an_error_at_any_step_of_a_rewrite_loses_nothing() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = filled("appendfsync no").with_clients();
        ask(&mut rig, client, "SET before rewrite");
        rig.disk.fail_after(steps, io_error());
        rig.ask(client, "BGREWRITEAOF");
        rig.ask(client, "INCR during");
        rig.settle();
        let failed = info(&mut rig, "aof_last_bgrewrite_status") == "err";
        assert_eq!(
            info(&mut rig, "aof_rewrite_in_progress"),
            "0",
            "step {steps}"
        );
        rig.disk.fail_after(u64::MAX, io_error());
        rig.advance(Duration::from_secs(2));
        rig.settle();
        assert_eq!(
            ask(&mut rig, client, "INCR after"),
            ":1\r\n",
            "step {steps}"
        );
        let before = digest(&mut rig);
        let mut again = start("appendonly yes", rig.disk.clone());
        assert!(!fatal(&again), "step {steps}: {:?}", again.events);
        assert_eq!(digest(&mut again), before, "step {steps}");
        // The next one succeeds.
        assert_eq!(
            ask(&mut rig, client, "BGREWRITEAOF"),
            STARTED,
            "step {steps}"
        );
        assert_eq!(
            info(&mut rig, "aof_last_bgrewrite_status"),
            "ok",
            "step {steps}"
        );
        let mut again = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut again), before, "step {steps}");
        if !failed && steps > 30 {
            break;
        }
        steps += 1;
    }
}

#[test]
fn a_rewrite_waits_for_a_save_and_a_save_for_a_rewrite() {
    let (mut rig, [client]) = filled("").with_clients();
    rig.disk_stalls = true;
    rig.ask(client, "BGSAVE");
    assert_eq!(
        rig.ask(client, "BGREWRITEAOF"),
        "+Background append only file rewriting scheduled\r\n"
    );
    assert_eq!(info(&mut rig, "aof_rewrite_scheduled"), "1");
    rig.resume_disk();
    rig.disk_stalls = true;
    rig.advance_ms(200);
    assert_eq!(info(&mut rig, "aof_rewrite_in_progress"), "1");
    assert_eq!(
        rig.ask(client, "BGREWRITEAOF"),
        "-ERR Background append only file rewriting already in progress\r\n"
    );
    assert!(
        rig.ask(client, "BGSAVE")
            .starts_with("-ERR Another child process is active (AOF?)")
    );
    rig.resume_disk();
    assert_eq!(info(&mut rig, "aof_rewrite_in_progress"), "0");
    assert_eq!(info(&mut rig, "aof_rewrites"), "1");
}

#[test]
fn a_log_that_has_doubled_is_rewritten() {
    let mut rig = filled("auto-aof-rewrite-min-size 4kb\nauto-aof-rewrite-percentage 100");
    let client = rig.client();
    ask(&mut rig, client, "BGREWRITEAOF");
    let base: u64 = info(&mut rig, "aof_base_size").parse().unwrap();
    let mut rounds = 0;
    while info(&mut rig, "aof_rewrites") == "1" {
        ask(&mut rig, client, "SET key:0 value");
        rig.advance_ms(100);
        rig.settle();
        rounds += 1;
        assert!(rounds < 500);
    }
    assert!(rig.logged("Starting automatic rewriting of AOF on "));
    assert!(rounds * 40 + base >= 4096, "{rounds} {base}");
}

#[test]
fn failures_are_answered_with_patience() {
    let mut rig = filled("auto-aof-rewrite-min-size 0\nauto-aof-rewrite-percentage 1");
    let mut failures = 0;
    for _ in 0..100 {
        rig.disk.fail_after(0, io_error());
        rig.advance_ms(100);
        rig.settle();
        failures = info(&mut rig, "aof_rewrites_consecutive_failures")
            .parse()
            .unwrap();
        if failures == 3 {
            break;
        }
    }
    assert_eq!(failures, 3);
    rig.advance(Duration::from_secs(30));
    rig.settle();
    assert!(rig.logged("will retry in 1 minutes"));
    assert_eq!(info(&mut rig, "aof_rewrites_consecutive_failures"), "3");
    rig.advance(Duration::from_secs(40));
    rig.settle();
    assert_eq!(info(&mut rig, "aof_rewrites_consecutive_failures"), "0");
}

#[test]
fn a_log_is_switched_on_and_off_while_writes_go_on() {
    for steps in 0..40 {
        let (mut rig, [client]) = start("", MemoryDisk::default()).with_clients();
        ask(&mut rig, client, "SET a 1");
        rig.disk_stalls = true;
        assert_eq!(rig.ask(client, "CONFIG SET appendonly yes"), "+OK\r\n");
        for _ in 0..steps {
            rig.ask(client, "INCR n");
            rig.disk_step();
            rig.drain();
        }
        rig.resume_disk();
        assert!(rig.logged("Background AOF rewrite finished successfully"));
        let before = digest(&mut rig);
        let mut again = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut again), before, "{steps}");
        assert_eq!(ask(&mut rig, client, "CONFIG SET appendonly no"), "+OK\r\n");
        ask(&mut rig, client, "SET b 1");
        assert_eq!(info(&mut rig, "aof_enabled"), "0");
        let mut again = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut again), before, "{steps}");
        // On again: what was not logged meanwhile is in the base.
        ask(&mut rig, client, "CONFIG SET appendonly yes");
        let now = digest(&mut rig);
        assert_ne!(now, before);
        assert_eq!(digest(&mut start("appendonly yes", rig.disk.clone())), now);
    }
}

#[test]
fn switching_off_in_the_middle_of_anything_leaves_sound_files() {
    for steps in 0..40 {
        let (mut rig, [client]) = filled("appendfsync always").with_clients();
        rig.disk_stalls = true;
        rig.ask(client, "BGREWRITEAOF");
        for _ in 0..steps {
            rig.disk_step();
            rig.drain();
        }
        rig.ask(client, "SET last 1");
        rig.ask(client, "CONFIG SET appendonly no");
        rig.resume_disk();
        assert!(rig.read(client).ends_with("+OK\r\n+OK\r\n"), "{steps}");
        let before = digest(&mut rig);
        let mut again = start("appendonly yes", rig.disk.clone());
        assert!(!fatal(&again), "{steps}: {:?}", again.events);
        assert_eq!(digest(&mut again), before, "{steps}");
        ask(&mut rig, client, "CONFIG SET appendonly yes");
        assert_eq!(
            digest(&mut start("appendonly yes", rig.disk.clone())),
            before
        );
    }
}

#[test]
fn history_is_kept_when_asked_for() {
    let (mut rig, [client]) = filled("aof-disable-auto-gc yes").with_clients();
    ask(&mut rig, client, "BGREWRITEAOF");
    assert_eq!(
        manifest(&rig),
        "file appendonly.aof.2.base.rdb seq 2 type b\nfile appendonly.aof.1.incr.aof seq 1 type h\n\
         file appendonly.aof.1.base.rdb seq 1 type h\nfile appendonly.aof.2.incr.aof seq 2 type i\n"
    );
    assert!(rig.disk.file(&aof_path("1.incr.aof")).is_some());
    ask(&mut rig, client, "CONFIG SET aof-disable-auto-gc no");
    assert_eq!(
        manifest(&rig),
        "file appendonly.aof.2.base.rdb seq 2 type b\nfile appendonly.aof.2.incr.aof seq 2 type i\n"
    );
    assert!(rig.disk.file(&aof_path("1.incr.aof")).is_none());
}

#[test]
fn timestamps_are_written_when_asked_for() {
    let mut rig = filled("aof-timestamp-enabled yes\naof-use-rdb-preamble no");
    let client = rig.client();
    ask(&mut rig, client, "BGREWRITEAOF");
    let base = rig.disk.file(&aof_path("2.base.aof")).unwrap();
    assert!(base.starts_with(b"#TS:17672256"), "{}", base.escape_ascii());
    rig.advance(Duration::from_secs(2));
    ask(&mut rig, client, "SET a 1");
    let increment = rig.disk.file(&aof_path("2.incr.aof")).unwrap();
    assert!(increment.starts_with(b"#TS:17672256"));
    let before = digest(&mut rig);
    assert_eq!(
        digest(&mut start("appendonly yes", rig.disk.clone())),
        before
    );
}

#[test]
fn the_log_is_loaded_again_when_asked_for() {
    let (mut rig, [client]) = filled("").with_clients();
    let before = digest(&mut rig);
    ask(&mut rig, client, "SET a 1");
    assert_eq!(ask(&mut rig, client, "DEBUG LOADAOF"), "+OK\r\n");
    assert_eq!(ask(&mut rig, client, "DEL a"), ":1\r\n");
    assert_eq!(digest(&mut rig), before);
    let mut again = start("appendonly yes", rig.disk.clone());
    assert_eq!(digest(&mut again), before);
}

#[test]
fn libraries_come_back_from_the_log_when_it_is_loaded_again() {
    let (mut rig, [client]) = filled("").with_clients();
    let source = b"#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    rig.call(client, &[b"FUNCTION", b"LOAD", source]);
    // Once from the commands, once from the base.
    for before in ["PING", "BGREWRITEAOF"] {
        ask(&mut rig, client, before);
        rig.advance_ms(1000);
        rig.settle();
        assert_eq!(ask(&mut rig, client, "DEBUG LOADAOF"), "+OK\r\n");
        assert_eq!(ask(&mut rig, client, "FCALL one 0"), ":1\r\n");
        assert!(!rig.logged("already exists"));
    }
}
