//! `SAVE`, `BGSAVE`, save points and saving at shutdown, including disk errors at every step.

use core::time::Duration;

use shoal_core::{MemoryDisk, ShutdownRequest};

use crate::support::Rig;
use crate::support::files::{digest, full, info, stat};

const TEMP: &str = "temp-0.rdb";

/// Returns a server with 1002 keys, and no save points unless `text` sets some.
fn rig(text: &str) -> Rig {
    let mut rig = Rig::standalone(&format!("enable-debug-command yes\nsave \"\"\n{text}"));
    let client = rig.client();
    rig.ask(client, "DEBUG POPULATE 1000 key 200");
    rig.ask(client, "RPUSH list a b c");
    rig.ask(client, "SET soon x PX 10000000");
    rig
}

fn digest_after_restart(disk: &MemoryDisk) -> String {
    let mut rig = Rig::boot("enable-debug-command yes", disk.clone());
    digest(&mut rig)
}

#[test]
fn save_persists_dataset_without_blocking_other_clients() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    rig.expect(client, "SAVE", "");
    let other = rig.client();
    rig.expect(other, "GET nothing", "$-1\r\n");
    rig.resume_disk();
    rig.expect_output(client, "+OK\r\n");
    assert!(rig.logged("DB saved on disk"));
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "0");
    rig.disk.crash();
    assert_eq!(rig.disk.names().collect::<Vec<_>>(), ["dump.rdb"]);
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn bgsave_writes_point_in_time_snapshot() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    rig.expect(client, "BGSAVE", "+Background saving started\r\n");
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "1");
    let expected = "-ERR Background save already in progress\r\n";
    rig.expect(client, "BGSAVE", expected);
    let expected = "-ERR Background save already in progress\r\n";
    rig.expect(client, "SAVE", expected);
    rig.ask(client, "DEL list");
    rig.ask(client, "SET key:5 changed");
    rig.resume_disk();
    assert!(rig.logged("Background saving terminated with success"));
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    // Changes made during the save still count as unsaved.
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "2");
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn disk_error_at_any_bgsave_step_keeps_old_rdb_and_no_temp_file() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = rig("").with_clients();
        rig.ask_and_run(client, "SAVE");
        rig.read(client);
        let saved = rig.disk.file("dump.rdb").unwrap().to_vec();
        rig.ask(client, "SET new value");
        rig.disk.fail_after(steps, full());
        rig.ask_and_run(client, "BGSAVE");
        if info(&mut rig, "rdb_last_bgsave_status") == "ok" {
            break;
        }
        assert!(rig.logged("Background saving error"), "step {steps}");
        assert!(rig.logged("No space left on device"), "step {steps}");
        assert_eq!(
            rig.disk.names().collect::<Vec<_>>(),
            ["dump.rdb"],
            "step {steps}"
        );
        assert_eq!(rig.disk.file("dump.rdb").unwrap(), saved, "step {steps}");
        assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "1");
        // The injected error occurs only once, so the retry succeeds.
        rig.ask_and_run(client, "BGSAVE");
        assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
        assert_ne!(rig.disk.file("dump.rdb").unwrap(), saved);
        steps += 1;
    }
    // A save takes at least five disk operations: create, one or more writes, sync, close and
    // rename.
    assert!(steps >= 5, "{steps}");
}

#[test]
fn crash_at_any_bgsave_step_leaves_old_or_new_rdb() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = rig("").with_clients();
        rig.ask_and_run(client, "SAVE");
        let old = digest(&mut rig);
        rig.ask(client, "SET new value");
        let new = digest(&mut rig);
        rig.disk_stalls = true;
        rig.ask_and_run(client, "BGSAVE");
        for _ in 0..steps {
            rig.disk_step();
            rig.run_pending();
        }
        let complete = info(&mut rig, "rdb_bgsave_in_progress") == "0";
        rig.disk.crash();
        let found = digest_after_restart(&rig.disk);
        if complete {
            assert_eq!(found, new);
            return;
        }
        assert!(found == old || found == new, "step {steps}");
        steps += 1;
    }
}

#[test]
fn failed_bgsave_with_save_points_refuses_writes() {
    let (mut rig, [client]) = rig("save 3600 1").with_clients();
    rig.disk.fail_after(0, full());
    rig.ask_and_run(client, "BGSAVE");
    for refused in ["SET a b", "PING", "DEL list"] {
        let expected = "-MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. ";
        rig.expect_prefix(client, refused, expected);
    }
    rig.expect(client, "GET nothing", "$-1\r\n");
    rig.ask(client, "CONFIG SET stop-writes-on-bgsave-error no");
    rig.expect(client, "SET a b", "+OK\r\n");
    rig.ask(client, "CONFIG SET stop-writes-on-bgsave-error yes");
    rig.ask_and_run(client, "BGSAVE");
    rig.expect(client, "SET a b", "+OK\r\n");
}

#[test]
fn failed_save_returns_error() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.disk.fail_after(1, full());
    rig.disk_stalls = true;
    rig.expect(client, "SAVE", "");
    rig.resume_disk();
    rig.expect_output(client, "-ERR\r\n");
    assert!(rig.logged("Write error while saving DB to the disk(write): No space left on device"));
}

#[test]
fn save_point_triggers_bgsave_after_enough_changes() {
    let (mut rig, [client]) = rig("save 5 2000").with_clients();
    rig.advance(Duration::from_secs(10));
    assert_eq!(info(&mut rig, "rdb_saves"), "0");
    rig.ask(client, "DEBUG POPULATE 3000 more");
    for n in 0..2000 {
        rig.ask(client, &format!("SET x{n} 1"));
    }
    rig.advance(Duration::from_secs(1));
    assert!(rig.logged("2000 changes in 5 seconds. Saving..."));
    assert_eq!(info(&mut rig, "rdb_saves"), "1");
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "0");
}

#[test]
fn failed_automatic_bgsave_is_retried_after_five_seconds() {
    let mut rig = rig("save 1 1\nstop-writes-on-bgsave-error no");
    rig.disk.fail_after(0, full());
    rig.advance_ms(2100);
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "err");
    rig.advance(Duration::from_secs(5));
    assert_eq!(info(&mut rig, "rdb_saves"), "1");
    rig.advance(Duration::from_secs(2));
    assert_eq!(info(&mut rig, "rdb_saves"), "2");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
}

#[test]
fn flushall_aborts_running_bgsave() {
    let (mut rig, [client]) = rig("rdb-key-save-delay 1000").with_clients();
    rig.ask_and_run(client, "BGSAVE");
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "1");
    let processed = stat(&mut rig, "current_save_keys_processed");
    assert!(processed < 1000, "{processed}");
    rig.ask_and_run(client, "FLUSHALL");
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    // Without save points, `FLUSHALL` writes no file and the changes remain unsaved.
    assert_eq!(rig.disk.names().count(), 0);
    assert_ne!(info(&mut rig, "rdb_changes_since_last_save"), "0");
}

#[test]
fn flushall_with_save_points_writes_empty_rdb() {
    let (mut rig, [client]) = rig("save 3600 1").with_clients();
    rig.ask_and_run(client, "SAVE");
    let full = rig.disk.file("dump.rdb").unwrap().len();
    rig.ask_and_run(client, "FLUSHALL");
    assert!(rig.disk.file("dump.rdb").unwrap().len() < full);
    rig.disk.crash();
    let empty = format!("+{}\r\n", "0".repeat(40));
    assert_eq!(digest_after_restart(&rig.disk), empty);
}

#[test]
fn rdb_key_save_delay_throttles_bgsave_without_blocking() {
    let (mut rig, [client]) = rig("rdb-key-save-delay 1000").with_clients();
    rig.ask(client, "BGSAVE");
    rig.advance_ms(500);
    let processed = stat(&mut rig, "current_save_keys_processed");
    assert!((450..=550).contains(&processed), "{processed}");
    assert_eq!(info(&mut rig, "current_save_keys_total"), "1002");
    rig.advance_ms(600);
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_time_sec"), "1");
}

#[test]
fn bgsave_in_transaction_is_scheduled() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask(client, "MULTI");
    rig.expect(client, "BGSAVE", "+QUEUED\r\n");
    rig.expect(client, "EXEC", "*1\r\n+Background saving scheduled\r\n");
    rig.advance_ms(200);
    assert_eq!(info(&mut rig, "rdb_saves"), "1");
}

#[test]
fn shutdown_save_pauses_clients_and_writes_rdb_before_exit() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    rig.expect(client, "SHUTDOWN SAVE", "");
    rig.run_pending();
    assert!(!rig.has_exited());
    // Commands are paused during the save at shutdown, because a later write would be missing from
    // the RDB file.
    let other = rig.client();
    rig.expect(other, "SET too late", "");
    rig.expect(other, "GET nothing", "");
    rig.resume_disk();
    assert!(rig.has_exited());
    rig.disk.crash();
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn shutdown_with_failed_save_is_refused_unless_forced() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.disk.fail_after(0, full());
    let expected = "-ERR Errors trying to SHUTDOWN. Check logs.\r\n";
    rig.expect(client, "SHUTDOWN SAVE", expected);
    assert!(rig.logged("Error trying to save the DB, can't exit."));
    assert!(!rig.has_exited());
    rig.expect(client, "SET on we-go", "+OK\r\n");
    rig.disk.fail_after(0, full());
    rig.ask_and_run(client, "SHUTDOWN SAVE FORCE");
    assert!(rig.has_exited());
}

#[test]
fn shutdown_waits_for_lagging_replica_until_timeout() {
    let (mut rig, [client]) = rig("shutdown-timeout 3").with_clients();
    let replica = rig.client();
    rig.ask_and_run(replica, "PSYNC ? -1");
    rig.ask(client, "SET a b");
    rig.ask(client, "SHUTDOWN");
    rig.advance(Duration::from_secs(1));
    assert!(!rig.has_exited());
    assert_eq!(info(&mut rig, "shutdown_in_milliseconds"), "2000");
    rig.advance(Duration::from_secs(2));
    assert!(rig.has_exited());
    assert!(rig.logged("0 of 1 replicas are in sync when shutting down."));
}

#[test]
fn shutdown_waits_until_the_first_replica_has_loaded_earlier_writes() {
    let (mut rig, [client]) = rig("shutdown-timeout 3").with_clients();
    rig.ask(client, "SET a b");
    let replica = rig.client();
    rig.ask_and_run(replica, "PSYNC ? -1");
    rig.ask(client, "SHUTDOWN");
    rig.advance(Duration::from_secs(1));
    assert!(!rig.has_exited());
}

#[test]
fn shutdown_writes_rdb_only_if_save_points_are_configured() {
    for (text, saves) in [("save 3600 1", true), ("", false)] {
        let (mut rig, [client]) = rig(text).with_clients();
        rig.ask_and_run(client, "SHUTDOWN");
        assert!(rig.has_exited());
        assert_eq!(rig.disk.file("dump.rdb").is_some(), saves, "{text}");
        assert!(rig.disk.file(TEMP).is_none());
    }
}

#[test]
fn shutdown_before_rdb_is_loaded_does_not_overwrite_it() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask_and_run(client, "SAVE");
    let file = rig.disk.file("dump.rdb").map(<[u8]>::to_vec);
    // A cluster node does not load its RDB file until the control plane has sent it the cluster
    // topology, which never happens here.
    let text = "cluster-enabled yes\nsave 3600 1";
    let mut rig = Rig::from_disk(text, rig.disk);
    rig.plane
        .request_shutdown(rig.now, ShutdownRequest::default());
    rig.run_pending();
    assert!(rig.has_exited());
    assert_eq!(rig.disk.file("dump.rdb").map(<[u8]>::to_vec), file);
}

/// `SHUTDOWN ABORT` cancels the pending shutdown in the meantime.
#[test]
fn shutdown_by_signal_is_postponed_while_cron_is_paused() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask(client, "DEBUG PAUSE-CRON 1");
    let signal = |rig: &mut Rig| {
        rig.plane
            .request_shutdown(rig.now, ShutdownRequest::default())
    };
    signal(&mut rig);
    rig.advance(Duration::from_secs(1));
    assert!(rig.plane.is_shutting_down() && !rig.has_exited());
    rig.expect(client, "SHUTDOWN ABORT", "+OK\r\n");
    assert!(!rig.plane.is_shutting_down());
    let nothing = "-ERR No shutdown in progress.\r\n";
    rig.expect(client, "SHUTDOWN ABORT", nothing);
    signal(&mut rig);
    rig.ask(client, "DEBUG PAUSE-CRON 0");
    rig.advance(Duration::from_secs(1));
    assert!(rig.has_exited());
}

#[test]
fn info_reports_copy_on_write_memory_of_bgsave() {
    let (mut rig, [client]) = rig("databases 2").with_clients();
    let number = |rig: &mut Rig, field: &str| info(rig, field).parse::<u64>().expect(field);
    assert_eq!(number(&mut rig, "current_cow_size"), 0);
    rig.ask(client, "CONFIG SET rdb-key-save-delay 1000");
    rig.ask(client, "BGSAVE");
    assert_eq!(number(&mut rig, "current_save_keys_total"), 1002);
    let used = number(&mut rig, "used_memory");
    let overhead = number(&mut rig, "used_memory_overhead");
    // `current_cow_size` counts what the running save has to retain. An overwritten value is
    // serialized immediately, whereas `FLUSHDB` leaves the whole old table in memory.
    for key in 0..500 {
        rig.ask(client, &format!("SET key:{key} new"));
    }
    let written = number(&mut rig, "current_cow_size");
    assert!(written > 500 * 20, "{written}");
    assert!(number(&mut rig, "current_save_keys_processed") >= 500);
    rig.ask(client, "FLUSHDB");
    let kept = number(&mut rig, "current_cow_size");
    assert!(kept > written + 500 * 200, "{kept}");
    assert_eq!(number(&mut rig, "current_cow_peak"), kept);
    assert!(number(&mut rig, "used_memory") > used / 2);
    assert!(number(&mut rig, "used_memory_overhead") > overhead + 500 * 200);
    rig.advance_ms(2000);
    rig.run_pending();
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(number(&mut rig, "current_cow_size"), 0);
    assert_eq!(number(&mut rig, "current_cow_peak"), 0);
    assert!(number(&mut rig, "rdb_last_cow_size") >= kept);
}

#[test]
fn bgsave_cancel_stops_running_or_scheduled_save() {
    const NOTHING: &str = "-ERR Background saving is currently not in progress or scheduled\r\n";
    let (mut rig, [client]) = rig("").with_clients();
    rig.expect(client, "BGSAVE CANCEL", NOTHING);
    rig.ask(client, "CONFIG SET rdb-key-save-delay 1000000");
    rig.ask(client, "BGSAVE");
    let canceled = "+Background saving cancelled\r\n";
    rig.expect(client, "bgsave cancel", canceled);
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    rig.run_pending();
    assert_eq!(rig.disk.names().count(), 0);
    // A scheduled save can be canceled before it starts.
    rig.ask_and_run(client, "BGREWRITEAOF");
    let scheduled = "+Background saving scheduled\r\n";
    rig.expect(client, "BGSAVE SCHEDULE", scheduled);
    let canceled = "+Scheduled background saving cancelled\r\n";
    rig.expect(client, "BGSAVE CANCEL", canceled);
    rig.expect(client, "BGSAVE CANCEL", NOTHING);
}

fn add_hash(rig: &mut Rig, key: &str, fields: usize) {
    let client = rig.client();
    for first in (0..fields).step_by(1000) {
        let pairs = (first..first + 1000).map(|n| format!(" field:{n} {}", "v".repeat(100)));
        rig.ask(client, &format!("HSET {key}{}", pairs.collect::<String>()));
    }
}

#[test]
fn write_to_huge_value_waits_until_snapshot_has_saved_it() {
    for in_transaction in [false, true] {
        let mut rig = rig("rdbcompression no");
        add_hash(&mut rig, "huge", 20_000);
        add_hash(&mut rig, "other", 20_000);
        let before = digest(&mut rig);
        let (saver, writer, other) = (rig.client(), rig.client(), rig.client());
        if in_transaction {
            rig.ask(writer, "MULTI");
            rig.expect(writer, "HSET huge field:7 new", "+QUEUED\r\n");
        }
        rig.ask(saver, "BGSAVE");
        let change = ["HSET huge field:7 new", "EXEC"][usize::from(in_transaction)];
        rig.expect(writer, change, "");
        rig.expect(other, "SET a 1", "+OK\r\n");
        assert_eq!(
            rig.ask(other, "HGET huge field:8").len(),
            108,
            "a read must not wait for the snapshot"
        );
        rig.run_pending();
        let reply = [":0\r\n", "*1\r\n:0\r\n"][usize::from(in_transaction)];
        rig.expect_output(writer, reply);
        rig.expect(other, "HGET huge field:7", "$3\r\nnew\r\n");
        assert_eq!(digest_after_restart(&rig.disk), before);
    }
}

/// The key is in the database that a queued `SELECT` switches to.
#[test]
fn transaction_that_writes_to_a_huge_key_waits_until_bgsave_has_saved_that_key() {
    let mut rig = rig("rdbcompression no");
    add_hash(&mut rig, "huge", 20_000);
    let (saver, writer) = (rig.client(), rig.client());
    for command in ["SELECT 1", "MULTI", "SELECT 0", "HSET huge field:7 new"] {
        rig.ask(writer, command);
    }
    rig.ask(saver, "BGSAVE");
    rig.expect(writer, "EXEC", "");
    rig.run_pending();
    rig.expect_output(writer, "*2\r\n+OK\r\n:0\r\n");
}

#[test]
fn write_to_huge_value_waits_at_most_one_second_for_stalled_snapshot() {
    let mut rig = rig("rdbcompression no");
    add_hash(&mut rig, "huge", 100_000);
    let before = digest(&mut rig);
    let client = rig.client();
    rig.disk_stalls = true;
    rig.ask(client, "BGSAVE");
    rig.expect(client, "HSET huge field:7 new", "");
    rig.advance_ms(900);
    rig.expect_output(client, "");
    rig.advance_ms(300);
    rig.expect_output(client, ":0\r\n");
    rig.resume_disk();
    assert_eq!(digest_after_restart(&rig.disk), before);
}
