//! `SAVE`, `BGSAVE` and what follows them: the file, the status, refused writes; and errors of the disk at every step.

use core::time::Duration;

use shoal_core::{DataEvent, MemoryDisk, ShutdownRequest};

use crate::support::Rig;
use crate::support::files::{digest, full, info};

const TEMP: &str = "temp-0.rdb";

/// A rig with keys, saved as often as the test says.
fn rig(text: &str) -> Rig {
    let mut rig = Rig::standalone(&format!("enable-debug-command yes\nsave \"\"\n{text}"));
    let client = rig.client();
    rig.ask(client, "DEBUG POPULATE 1000 key 200");
    rig.ask(client, "RPUSH list a b c");
    rig.ask(client, "SET soon x PX 10000000");
    rig
}

/// The digest of a server that starts with this disk.
fn digest_after_restart(disk: &MemoryDisk) -> String {
    let mut rig = Rig::boot("enable-debug-command yes", disk.clone());
    digest(&mut rig)
}

#[test]
fn what_is_saved_is_there_after_a_restart() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    assert_eq!(rig.ask(client, "SAVE"), "");
    let other = rig.client();
    assert_eq!(rig.ask(other, "GET nothing"), "$-1\r\n");
    rig.resume_disk();
    assert_eq!(rig.read(client), "+OK\r\n");
    assert!(rig.logged("DB saved on disk"));
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "0");
    rig.disk.crash();
    assert_eq!(rig.disk.names().collect::<Vec<_>>(), ["dump.rdb"]);
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn a_background_save_shows_the_moment_when_it_began() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    assert_eq!(rig.ask(client, "BGSAVE"), "+Background saving started\r\n");
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "1");
    assert_eq!(
        rig.ask(client, "BGSAVE"),
        "-ERR Background save already in progress\r\n"
    );
    assert_eq!(
        rig.ask(client, "SAVE"),
        "-ERR Background save already in progress\r\n"
    );
    rig.ask(client, "DEL list");
    rig.ask(client, "SET key:5 changed");
    rig.resume_disk();
    assert!(rig.logged("Background saving terminated with success"));
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    // What changed meanwhile is still to be saved.
    assert_eq!(info(&mut rig, "rdb_changes_since_last_save"), "2");
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn an_error_at_any_step_leaves_the_old_file_and_no_other() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = rig("").with_clients();
        rig.ask(client, "SAVE");
        rig.settle();
        rig.read(client);
        let saved = rig.disk.file("dump.rdb").unwrap().to_vec();
        rig.ask(client, "SET new value");
        rig.disk.fail_after(steps, full());
        rig.ask(client, "BGSAVE");
        rig.settle();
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
        // The disk has room again.
        rig.ask(client, "BGSAVE");
        rig.settle();
        assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
        assert_ne!(rig.disk.file("dump.rdb").unwrap(), saved);
        steps += 1;
    }
    // Create, some writes, sync, close, rename.
    assert!(steps >= 5, "{steps}");
}

#[test]
fn a_crash_at_any_step_leaves_the_old_file_or_the_new_one() {
    let mut steps = 0;
    loop {
        let (mut rig, [client]) = rig("").with_clients();
        rig.ask(client, "SAVE");
        rig.settle();
        let old = digest(&mut rig);
        rig.ask(client, "SET new value");
        let new = digest(&mut rig);
        rig.disk_stalls = true;
        rig.ask(client, "BGSAVE");
        rig.settle();
        for _ in 0..steps {
            rig.disk_step();
            rig.settle();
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
fn writes_are_refused_while_saving_fails_and_somebody_relies_on_it() {
    let (mut rig, [client]) = rig("save 3600 1").with_clients();
    rig.disk.fail_after(0, full());
    rig.ask(client, "BGSAVE");
    rig.settle();
    for refused in ["SET a b", "PING", "DEL list"] {
        let reply = rig.ask(client, refused);
        assert!(
            reply.starts_with("-MISCONF Redis is configured to save RDB snapshots, but it's currently unable to persist to disk. "),
            "{reply}"
        );
    }
    assert_eq!(rig.ask(client, "GET nothing"), "$-1\r\n");
    rig.ask(client, "CONFIG SET stop-writes-on-bgsave-error no");
    assert_eq!(rig.ask(client, "SET a b"), "+OK\r\n");
    rig.ask(client, "CONFIG SET stop-writes-on-bgsave-error yes");
    rig.ask(client, "BGSAVE");
    rig.settle();
    assert_eq!(rig.ask(client, "SET a b"), "+OK\r\n");
}

#[test]
fn a_failed_save_answers_with_an_error() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.disk.fail_after(1, full());
    rig.disk_stalls = true;
    assert_eq!(rig.ask(client, "SAVE"), "");
    rig.resume_disk();
    assert_eq!(rig.read(client), "-ERR\r\n");
    assert!(rig.logged("Write error while saving DB to the disk(write): No space left on device"));
}

#[test]
fn save_points_are_looked_at_in_every_turn() {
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
fn after_a_failure_nothing_is_tried_for_five_seconds() {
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
fn flushall_stops_a_background_save_and_empties_the_file() {
    let (mut rig, [client]) = rig("rdb-key-save-delay 1000").with_clients();
    rig.ask(client, "BGSAVE");
    rig.settle();
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "1");
    let processed: u64 = info(&mut rig, "current_save_keys_processed")
        .parse()
        .unwrap();
    assert!(processed < 1000, "{processed}");
    rig.ask(client, "FLUSHALL");
    rig.settle();
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    // Without save points nothing is saved, and what changed stays counted.
    assert_eq!(rig.disk.names().count(), 0);
    assert_ne!(info(&mut rig, "rdb_changes_since_last_save"), "0");
}

#[test]
fn flushall_empties_the_file_too() {
    let (mut rig, [client]) = rig("save 3600 1").with_clients();
    rig.ask(client, "SAVE");
    rig.settle();
    let full = rig.disk.file("dump.rdb").unwrap().len();
    rig.ask(client, "FLUSHALL");
    rig.settle();
    assert!(rig.disk.file("dump.rdb").unwrap().len() < full);
    rig.disk.crash();
    let empty = format!("+{}\r\n", "0".repeat(40));
    assert_eq!(digest_after_restart(&rig.disk), empty);
}

#[test]
fn a_delay_per_key_is_kept_without_sleeping() {
    let (mut rig, [client]) = rig("rdb-key-save-delay 1000").with_clients();
    rig.ask(client, "BGSAVE");
    rig.advance_ms(500);
    let processed: u64 = info(&mut rig, "current_save_keys_processed")
        .parse()
        .unwrap();
    assert!((450..=550).contains(&processed), "{processed}");
    assert_eq!(info(&mut rig, "current_save_keys_total"), "1002");
    rig.advance_ms(600);
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_time_sec"), "1");
}

#[test]
fn within_a_transaction_a_background_save_is_scheduled() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask(client, "MULTI");
    assert_eq!(rig.ask(client, "BGSAVE"), "+QUEUED\r\n");
    assert_eq!(
        rig.ask(client, "EXEC"),
        "*1\r\n+Background saving scheduled\r\n"
    );
    rig.advance_ms(200);
    assert_eq!(info(&mut rig, "rdb_saves"), "1");
}

#[test]
fn the_last_file_is_written_before_the_end() {
    let (mut rig, [client]) = rig("").with_clients();
    let before = digest(&mut rig);
    rig.disk_stalls = true;
    assert_eq!(rig.ask(client, "SHUTDOWN SAVE"), "");
    rig.settle();
    assert!(!ends(&rig));
    // What is not in the file must not be answered.
    let other = rig.client();
    assert_eq!(rig.ask(other, "SET too late"), "");
    assert_eq!(rig.ask(other, "GET nothing"), "");
    rig.resume_disk();
    assert!(ends(&rig));
    rig.disk.crash();
    assert_eq!(digest_after_restart(&rig.disk), before);
}

#[test]
fn an_end_without_a_file_is_refused_unless_forced() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.disk.fail_after(0, full());
    assert_eq!(
        rig.ask(client, "SHUTDOWN SAVE"),
        "-ERR Errors trying to SHUTDOWN. Check logs.\r\n"
    );
    assert!(rig.logged("Error trying to save the DB, can't exit."));
    assert!(!ends(&rig));
    assert_eq!(rig.ask(client, "SET on we-go"), "+OK\r\n");
    rig.disk.fail_after(0, full());
    rig.ask(client, "SHUTDOWN SAVE FORCE");
    rig.settle();
    assert!(ends(&rig));
}

#[test]
fn the_end_waits_for_replicas_until_patience_ends() {
    let (mut rig, [client]) = rig("shutdown-timeout 3").with_clients();
    let replica = rig.client();
    rig.ask(replica, "PSYNC ? -1");
    rig.settle();
    rig.ask(client, "SET a b");
    rig.ask(client, "SHUTDOWN");
    rig.advance(Duration::from_secs(1));
    assert!(!ends(&rig));
    assert_eq!(info(&mut rig, "shutdown_in_milliseconds"), "2000");
    rig.advance(Duration::from_secs(2));
    assert!(ends(&rig));
    assert!(rig.logged("0 of 1 replicas are in sync when shutting down."));
}

#[test]
fn an_end_saves_if_there_are_save_points() {
    for (text, saves) in [("save 3600 1", true), ("", false)] {
        let (mut rig, [client]) = rig(text).with_clients();
        rig.ask(client, "SHUTDOWN");
        rig.settle();
        assert!(ends(&rig));
        assert_eq!(rig.disk.file("dump.rdb").is_some(), saves, "{text}");
        assert!(rig.disk.file(TEMP).is_none());
    }
}

#[test]
fn an_end_before_the_file_was_looked_for_leaves_it_alone() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask(client, "SAVE");
    rig.settle();
    let file = rig.disk.file("dump.rdb").map(<[u8]>::to_vec);
    // It waits for its first view of the cluster.
    let text = "cluster-enabled yes\nsave 3600 1";
    let mut rig = Rig::from_disk(text, rig.disk);
    rig.plane
        .request_shutdown(rig.now, ShutdownRequest::default());
    rig.settle();
    assert!(ends(&rig));
    assert_eq!(rig.disk.file("dump.rdb").map(<[u8]>::to_vec), file);
}

#[test]
fn a_signal_waits_while_cron_is_paused_and_can_be_taken_back() {
    let (mut rig, [client]) = rig("").with_clients();
    rig.ask(client, "DEBUG PAUSE-CRON 1");
    let signal = |rig: &mut Rig| {
        rig.plane
            .request_shutdown(rig.now, ShutdownRequest::default())
    };
    signal(&mut rig);
    rig.advance(Duration::from_secs(1));
    assert!(rig.plane.is_ending() && !ends(&rig));
    assert_eq!(rig.ask(client, "SHUTDOWN ABORT"), "+OK\r\n");
    assert!(!rig.plane.is_ending());
    let nothing = "-ERR No shutdown in progress.\r\n";
    assert_eq!(rig.ask(client, "SHUTDOWN ABORT"), nothing);
    signal(&mut rig);
    rig.ask(client, "DEBUG PAUSE-CRON 0");
    rig.advance(Duration::from_secs(1));
    assert!(ends(&rig));
}

fn ends(rig: &Rig) -> bool {
    let end = |event: &DataEvent| matches!(event, DataEvent::Shutdown(_));
    rig.has_event(end)
}

#[test]
fn what_a_snapshot_keeps_is_known() {
    let (mut rig, [client]) = rig("databases 2").with_clients();
    let number = |rig: &mut Rig, field: &str| info(rig, field).parse::<u64>().expect(field);
    assert_eq!(number(&mut rig, "current_cow_size"), 0);
    rig.ask(client, "CONFIG SET rdb-key-save-delay 1000");
    rig.ask(client, "BGSAVE");
    assert_eq!(number(&mut rig, "current_save_keys_total"), 1002);
    let used = number(&mut rig, "used_memory");
    let overhead = number(&mut rig, "used_memory_overhead");
    // Old values are written at once; a table that goes is kept as a whole.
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
    rig.settle();
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(number(&mut rig, "current_cow_size"), 0);
    assert_eq!(number(&mut rig, "current_cow_peak"), 0);
    assert!(number(&mut rig, "rdb_last_cow_size") >= kept);
}

#[test]
fn a_background_save_can_be_given_up() {
    const NOTHING: &str = "-ERR Background saving is currently not in progress or scheduled\r\n";
    let (mut rig, [client]) = rig("").with_clients();
    assert_eq!(rig.ask(client, "BGSAVE CANCEL"), NOTHING);
    rig.ask(client, "CONFIG SET rdb-key-save-delay 1000000");
    rig.ask(client, "BGSAVE");
    let cancelled = "+Background saving cancelled\r\n";
    assert_eq!(rig.ask(client, "bgsave cancel"), cancelled);
    assert_eq!(info(&mut rig, "rdb_bgsave_in_progress"), "0");
    assert_eq!(info(&mut rig, "rdb_last_bgsave_status"), "ok");
    rig.settle();
    assert_eq!(rig.disk.names().count(), 0);
    // One that waits for its turn does not begin.
    rig.ask(client, "BGREWRITEAOF");
    rig.settle();
    let scheduled = "+Background saving scheduled\r\n";
    assert_eq!(rig.ask(client, "BGSAVE SCHEDULE"), scheduled);
    let cancelled = "+Scheduled background saving cancelled\r\n";
    assert_eq!(rig.ask(client, "BGSAVE CANCEL"), cancelled);
    assert_eq!(rig.ask(client, "BGSAVE CANCEL"), NOTHING);
}

/// A hash with so many fields of a hundred bytes each.
fn add_hash(rig: &mut Rig, key: &str, fields: usize) {
    let client = rig.client();
    for first in (0..fields).step_by(1000) {
        let pairs = (first..first + 1000).map(|n| format!(" field:{n} {}", "v".repeat(100)));
        rig.ask(client, &format!("HSET {key}{}", pairs.collect::<String>()));
    }
}

#[test]
fn who_would_change_a_huge_value_waits_until_a_snapshot_has_it() {
    for in_transaction in [false, true] {
        let mut rig = rig("rdbcompression no");
        add_hash(&mut rig, "huge", 20_000);
        add_hash(&mut rig, "other", 20_000);
        let before = digest(&mut rig);
        let (saver, writer, other) = (rig.client(), rig.client(), rig.client());
        if in_transaction {
            rig.ask(writer, "MULTI");
            assert_eq!(rig.ask(writer, "HSET huge field:7 new"), "+QUEUED\r\n");
        }
        rig.ask(saver, "BGSAVE");
        let change = ["HSET huge field:7 new", "EXEC"][usize::from(in_transaction)];
        assert_eq!(rig.ask(writer, change), "");
        assert_eq!(rig.ask(other, "SET a 1"), "+OK\r\n");
        assert_eq!(
            rig.ask(other, "HGET huge field:8").len(),
            108,
            "who reads does not wait"
        );
        rig.settle();
        let reply = [":0\r\n", "*1\r\n:0\r\n"][usize::from(in_transaction)];
        assert_eq!(rig.read(writer), reply);
        assert_eq!(rig.ask(other, "HGET huge field:7"), "$3\r\nnew\r\n");
        assert_eq!(digest_after_restart(&rig.disk), before);
    }
}

#[test]
fn exec_with_select_waits_for_snapshot_of_key_in_selected_database() {
    let mut rig = rig("rdbcompression no");
    add_hash(&mut rig, "huge", 20_000);
    let (saver, writer) = (rig.client(), rig.client());
    for command in ["SELECT 1", "MULTI", "SELECT 0", "HSET huge field:7 new"] {
        rig.ask(writer, command);
    }
    rig.ask(saver, "BGSAVE");
    assert_eq!(rig.ask(writer, "EXEC"), "");
    rig.settle();
    assert_eq!(rig.read(writer), "*2\r\n+OK\r\n:0\r\n");
}

#[test]
fn nobody_waits_long_for_a_snapshot_that_waits_for_the_disk() {
    let mut rig = rig("rdbcompression no");
    add_hash(&mut rig, "huge", 100_000);
    let before = digest(&mut rig);
    let client = rig.client();
    rig.disk_stalls = true;
    rig.ask(client, "BGSAVE");
    assert_eq!(rig.ask(client, "HSET huge field:7 new"), "");
    rig.advance_ms(900);
    assert_eq!(rig.read(client), "");
    rig.advance_ms(300);
    assert_eq!(rig.read(client), ":0\r\n");
    rig.resume_disk();
    assert_eq!(digest_after_restart(&rig.disk), before);
}
