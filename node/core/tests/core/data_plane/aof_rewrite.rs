//! AOF rewrites during writes, including a crash or an error after each disk operation.

use core::time::Duration;

use shoal_core::{ClientId, MemoryDisk};

use crate::support::files::{aof_path, aof_text, ask, digest, fatal, info, io_error, stat};
use crate::support::net::Net;
use crate::support::{Rig, encode};

fn start(text: &str, disk: MemoryDisk) -> Rig {
    let text = format!("enable-debug-command yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk)
}

fn manifest(rig: &Rig) -> String {
    aof_text(rig, "manifest")
}

const STARTED: &str = "+Background append only file rewriting started\r\n";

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
fn aof_rewrite_replaces_base_and_incr_files() {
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
        let increment = aof_text(&rig, "2.incr.aof");
        assert!(increment.starts_with("*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n"));
        let before = digest(&mut rig);
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut restarted), before);
        assert_eq!(info(&mut rig, "aof_rewrites"), "1");
        assert_eq!(info(&mut rig, "aof_last_bgrewrite_status"), "ok");
    }
}

/// Crashes after `steps` disk operations of a rewrite, while a client runs transactions.
///
/// Asserts that transactions are atomic after the restart and that `appendfsync always` loses no
/// acknowledged write. Returns `true` if the rewrite had finished.
fn crash_after(steps: usize, power_cut: bool, policy: &str) -> bool {
    let (mut rig, [client]) = filled(&format!("appendfsync {policy}")).with_clients();
    rig.disk_stalls = true;
    rig.expect(client, "BGREWRITEAOF", STARTED);
    let (mut sent, mut acknowledged) = (0, 0);
    for _ in 0..steps {
        sent += 1;
        rig.ask(client, "MULTI");
        rig.ask_all(client, &["INCR a", "INCR b", "RPUSH list x", "EXEC"]);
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
    let mut restarted = start("appendonly yes", rig.disk.clone());
    assert!(
        !fatal(&restarted),
        "{steps}: {:?} {:?}",
        restarted.events,
        restarted.log
    );
    let client = restarted.client();
    let number = |reply: String| -> usize {
        let digits: String = reply.lines().nth(1).unwrap_or("0").into();
        digits.parse().unwrap_or(0)
    };
    let a = number(restarted.ask(client, "GET a"));
    let b = number(restarted.ask(client, "GET b"));
    assert_eq!(a, b, "{steps}");
    assert!(a <= sent, "{steps}: {a} of {sent}");
    assert_eq!(
        restarted.ask(client, "LLEN list"),
        format!(":{}\r\n", 3 + a),
        "{steps}: no write may be applied twice"
    );
    assert_eq!(
        restarted.ask(client, "EXISTS key:0 key:49"),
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
fn crash_at_any_rewrite_step_loses_no_acknowledged_write() {
    for power_cut in [false, true] {
        let mut steps = 0;
        while !crash_after(steps, power_cut, "always") {
            steps += 1;
            assert!(steps < 300, "the rewrite did not finish");
        }
        assert!(steps > 15, "{steps}");
        for more in 1..10 {
            crash_after(steps + more, power_cut, "always");
        }
    }
}

#[test]
fn process_crash_at_any_rewrite_step_leaves_consistent_aof() {
    for policy in ["everysec", "no"] {
        for steps in 0..60 {
            crash_after(steps, false, policy);
        }
    }
}

#[test]
fn disk_error_at_any_rewrite_step_loses_no_write() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = filled("appendfsync no").with_clients();
        ask(&mut rig, client, "SET before rewrite");
        rig.disk.fail_after(steps, io_error());
        rig.ask(client, "BGREWRITEAOF");
        rig.ask_and_run(client, "INCR during");
        let failed = info(&mut rig, "aof_last_bgrewrite_status") == "err";
        assert_eq!(
            info(&mut rig, "aof_rewrite_in_progress"),
            "0",
            "step {steps}"
        );
        rig.disk.fail_after(u64::MAX, io_error());
        rig.advance(Duration::from_secs(2));
        rig.run_pending();
        assert_eq!(
            ask(&mut rig, client, "INCR after"),
            ":1\r\n",
            "step {steps}"
        );
        let before = digest(&mut rig);
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert!(!fatal(&restarted), "step {steps}: {:?}", restarted.events);
        assert_eq!(digest(&mut restarted), before, "step {steps}");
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
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut restarted), before, "step {steps}");
        if !failed && steps > 30 {
            break;
        }
        steps += 1;
    }
}

#[test]
fn aof_rewrite_and_bgsave_are_mutually_exclusive() {
    let (mut rig, [client]) = filled("").with_clients();
    rig.disk_stalls = true;
    rig.ask(client, "BGSAVE");
    let expected = "+Background append only file rewriting scheduled\r\n";
    rig.expect(client, "BGREWRITEAOF", expected);
    assert_eq!(info(&mut rig, "aof_rewrite_scheduled"), "1");
    rig.resume_disk();
    rig.disk_stalls = true;
    rig.advance_ms(200);
    assert_eq!(info(&mut rig, "aof_rewrite_in_progress"), "1");
    let expected = "-ERR Background append only file rewriting already in progress\r\n";
    rig.expect(client, "BGREWRITEAOF", expected);
    let expected = "-ERR Another child process is active (AOF?)";
    rig.expect_prefix(client, "BGSAVE", expected);
    rig.resume_disk();
    assert_eq!(info(&mut rig, "aof_rewrite_in_progress"), "0");
    assert_eq!(info(&mut rig, "aof_rewrites"), "1");
}

#[test]
fn aof_growth_triggers_automatic_rewrite() {
    let mut rig = filled("auto-aof-rewrite-min-size 4kb\nauto-aof-rewrite-percentage 100");
    let client = rig.client();
    ask(&mut rig, client, "BGREWRITEAOF");
    let base = stat(&mut rig, "aof_base_size");
    let mut rounds = 0;
    while info(&mut rig, "aof_rewrites") == "1" {
        ask(&mut rig, client, "SET key:0 value");
        rig.advance_ms(100);
        rig.run_pending();
        rounds += 1;
        assert!(rounds < 500);
    }
    assert!(rig.logged("Starting automatic rewriting of AOF on "));
    // Each round appends a command of 35 bytes, and its checksum.
    assert!(rounds * 56 + base >= 4096, "{rounds} {base}");
}

#[test]
fn automatic_rewrite_backs_off_after_three_failures() {
    let mut rig = filled("auto-aof-rewrite-min-size 0\nauto-aof-rewrite-percentage 1");
    let mut failures = 0;
    for _ in 0..100 {
        rig.disk.fail_after(0, io_error());
        rig.advance_ms(100);
        rig.run_pending();
        failures = info(&mut rig, "aof_rewrites_consecutive_failures")
            .parse()
            .unwrap();
        if failures == 3 {
            break;
        }
    }
    assert_eq!(failures, 3);
    rig.advance(Duration::from_secs(30));
    rig.run_pending();
    assert!(rig.logged("will retry in 1 minutes"));
    assert_eq!(info(&mut rig, "aof_rewrites_consecutive_failures"), "3");
    rig.advance(Duration::from_secs(40));
    rig.run_pending();
    assert_eq!(info(&mut rig, "aof_rewrites_consecutive_failures"), "0");
}

/// Returns a replica whose disk has been stalled since before its full resync.
fn replica_before_its_rewrite(policy: &str) -> (Rig, ClientId) {
    let rigs = [7000, 7001].map(|port| {
        let text = format!(
            "port {port}\nappendonly yes\nappendfsync {policy}\nsave \"\"\n\
             repl-diskless-sync-delay 0\nrepl-diskless-load swapdb\n"
        );
        Rig::boot(&text, MemoryDisk::default())
    });
    let mut net = Net::new(rigs.into());
    net.rigs[1].disk_stalls = true;
    net.replicate(1, 0);
    assert_eq!(net.info(1, "aof_awaiting_base"), "1");
    let (rig, [client]) = net.rigs.remove(1).with_clients();
    (rig, client)
}

fn promoted_before_its_rewrite(policy: &str) -> (Rig, ClientId) {
    let (mut rig, client) = replica_before_its_rewrite(policy);
    rig.expect(client, "REPLICAOF NO ONE", "+OK\r\n");
    (rig, client)
}

#[test]
fn always_acknowledges_no_write_before_the_rewrite_after_a_full_resync() {
    let (mut rig, client) = replica_before_its_rewrite("always");
    let pipeline = ["REPLICAOF NO ONE", "SET a 1"].map(encode).concat();
    assert_eq!(rig.send(client, &pipeline), "+OK\r\n");
    let reply = (0..1000).find_map(|_| {
        rig.disk_step();
        rig.advance_ms(10);
        Some(rig.read(client)).filter(|it| !it.is_empty())
    });
    assert_eq!(reply.as_deref(), Some("+OK\r\n"));
    let (mut rig, [client]) = Rig::boot("appendonly yes", rig.disk).with_clients();
    rig.expect(client, "GET a", "$1\r\n1\r\n");
}

#[test]
fn always_refuses_a_transaction_that_promotes_and_writes_before_the_rewrite() {
    let (mut rig, client) = replica_before_its_rewrite("always");
    rig.expect(client, "CONFIG SET replica-read-only no", "+OK\r\n");
    rig.multi(client, &["REPLICAOF NO ONE", "SET a 1"]);
    rig.expect_contains(client, "EXEC", "TRYAGAIN The AOF is still being rewritten");
    rig.multi(client, &["REPLICAOF NO ONE"]);
    rig.expect(client, "EXEC", "*1\r\n+OK\r\n");
}

#[test]
fn change_to_always_pauses_writes_until_the_rewrite_after_a_full_resync() {
    let (mut rig, client) = promoted_before_its_rewrite("everysec");
    rig.expect(client, "SET a 1", "+OK\r\n");
    rig.ask_and_run(client, "CONFIG SET appendfsync always");
    rig.read(client);
    rig.block(client, "SET a 2");
}

#[test]
fn first_rewrite_starts_again_after_an_aborted_shutdown() {
    let (mut rig, client) = promoted_before_its_rewrite("always");
    let other = rig.client();
    rig.block(other, "SHUTDOWN SAVE FORCE");
    rig.expect(client, "SHUTDOWN ABORT", "+OK\r\n");
    rig.resume_disk();
    rig.advance_ms(1000);
    assert!(rig.logged("Background AOF rewrite finished successfully"));
    rig.expect(client, "SET a 1", "+OK\r\n");
}

#[test]
fn always_refuses_writes_while_the_rewrite_after_a_full_resync_fails() {
    let (mut rig, client) = promoted_before_its_rewrite("always");
    rig.block(client, "SET a 1");
    rig.disk_is_full = true;
    rig.resume_disk();
    rig.advance_ms(1000);
    assert!(rig.read(client).starts_with("-MISCONF"));
    rig.disk_is_full = false;
    rig.advance_ms(10_000);
    rig.run_pending();
    rig.ask_and_run(client, "SET a 1");
    rig.expect(client, "GET a", "$1\r\n1\r\n");
}

#[test]
fn toggling_appendonly_during_writes_keeps_aof_consistent() {
    for steps in 0..40 {
        let (mut rig, [client]) = start("", MemoryDisk::default()).with_clients();
        ask(&mut rig, client, "SET a 1");
        rig.disk_stalls = true;
        rig.expect(client, "CONFIG SET appendonly yes", "+OK\r\n");
        for _ in 0..steps {
            rig.ask(client, "INCR n");
            rig.disk_step();
            rig.drain();
        }
        rig.resume_disk();
        assert!(rig.logged("Background AOF rewrite finished successfully"));
        let before = digest(&mut rig);
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut restarted), before, "{steps}");
        assert_eq!(ask(&mut rig, client, "CONFIG SET appendonly no"), "+OK\r\n");
        ask(&mut rig, client, "SET b 1");
        assert_eq!(info(&mut rig, "aof_enabled"), "0");
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert_eq!(digest(&mut restarted), before, "{steps}");
        // After the AOF is enabled again, the new base file has the writes made in between.
        ask(&mut rig, client, "CONFIG SET appendonly yes");
        let now = digest(&mut rig);
        assert_ne!(now, before);
        assert_eq!(digest(&mut start("appendonly yes", rig.disk.clone())), now);
    }
}

#[test]
fn disabling_aof_at_any_rewrite_step_leaves_loadable_files() {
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
        let mut restarted = start("appendonly yes", rig.disk.clone());
        assert!(!fatal(&restarted), "{steps}: {:?}", restarted.events);
        assert_eq!(digest(&mut restarted), before, "{steps}");
        ask(&mut rig, client, "CONFIG SET appendonly yes");
        assert_eq!(
            digest(&mut start("appendonly yes", rig.disk.clone())),
            before
        );
    }
}

#[test]
fn aof_disable_auto_gc_keeps_history_files() {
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
fn aof_timestamp_enabled_annotates_base_and_incr_files() {
    let mut rig = filled("aof-timestamp-enabled yes\naof-use-rdb-preamble no");
    let client = rig.client();
    ask(&mut rig, client, "BGREWRITEAOF");
    let base = aof_text(&rig, "2.base.aof");
    assert!(base.starts_with("#TS:17672256"), "{base}");
    rig.advance(Duration::from_secs(2));
    ask(&mut rig, client, "SET a 1");
    assert!(aof_text(&rig, "2.incr.aof").starts_with("#TS:17672256"));
    let before = digest(&mut rig);
    assert_eq!(
        digest(&mut start("appendonly yes", rig.disk.clone())),
        before
    );
}

#[test]
fn debug_loadaof_preserves_dataset_and_keeps_appending() {
    let (mut rig, [client]) = filled("").with_clients();
    let before = digest(&mut rig);
    ask(&mut rig, client, "SET a 1");
    assert_eq!(ask(&mut rig, client, "DEBUG LOADAOF"), "+OK\r\n");
    assert_eq!(ask(&mut rig, client, "DEL a"), ":1\r\n");
    assert_eq!(digest(&mut rig), before);
    let mut restarted = start("appendonly yes", rig.disk.clone());
    assert_eq!(digest(&mut restarted), before);
}

#[test]
fn debug_loadaof_restores_function_libraries() {
    let (mut rig, [client]) = filled("").with_clients();
    let source = b"#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    rig.call(client, &[b"FUNCTION", b"LOAD", source]);
    // Load the library first from the incremental file, then from the base file.
    for before in ["PING", "BGREWRITEAOF"] {
        ask(&mut rig, client, before);
        rig.advance_ms(1000);
        rig.run_pending();
        assert_eq!(ask(&mut rig, client, "DEBUG LOADAOF"), "+OK\r\n");
        assert_eq!(ask(&mut rig, client, "FCALL one 0"), ":1\r\n");
        assert!(!rig.logged("already exists"));
    }
}
