//! AOF writes, fsync policies, disk errors and loading at startup.

use core::time::Duration;

use shoal_core::{ClientId, DataEvent, DiskOperation, Lane, MemoryDisk};

use crate::support::Rig;
use crate::support::files::{aof_path, aof_text, ask, digest, fatal, full, info};

fn start(text: &str, disk: MemoryDisk) -> Rig {
    let text = format!("appendonly yes\nenable-debug-command yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk)
}

fn fresh(text: &str) -> Rig {
    start(text, MemoryDisk::default())
}

fn file<'a>(rig: &'a Rig, name: &str) -> &'a [u8] {
    rig.disk
        .file(&aof_path(name))
        .expect("the file should exist")
}

#[test]
fn first_start_creates_aof_base_incr_and_manifest() {
    let rig = fresh("");
    let names: Vec<&str> = rig.disk.names().collect();
    assert_eq!(
        names,
        [
            aof_path("1.base.rdb"),
            aof_path("1.incr.aof"),
            aof_path("manifest")
        ]
    );
    assert_eq!(
        aof_text(&rig, "manifest"),
        "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    );
    assert!(file(&rig, "1.base.rdb").starts_with(b"REDIS00"));
    assert!(rig.logged("Creating AOF base file appendonly.aof.1.base.rdb on server start"));
    assert!(rig.logged("Creating AOF incr file appendonly.aof.1.incr.aof on server start"));
}

#[test]
fn aof_restores_writes_after_restart() {
    let (mut rig, [client]) = fresh("").with_clients();
    for command in [
        "SET a 1",
        "SELECT 3",
        "RPUSH list x y",
        "MULTI",
        "SET b 2",
        "INCR c",
        "EXEC",
        "SET gone x PX 100000",
        "GET a",
    ] {
        ask(&mut rig, client, command);
    }
    let text = aof_text(&rig, "1.incr.aof");
    assert_eq!(text.matches("SELECT").count(), 2);
    assert!(text.contains("*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\nb"));
    assert!(text.contains("PXAT") && !text.contains("GET\r\n$1\r\na"));
    let before = digest(&mut rig);
    let mut restarted = start("", rig.disk.clone());
    assert_eq!(digest(&mut restarted), before);
    assert!(restarted.logged("Opening AOF incr file appendonly.aof.1.incr.aof on server start"));
    assert!(restarted.logged("DB loaded from base file appendonly.aof.1.base.rdb: "));
    assert!(restarted.logged("DB loaded from incr file appendonly.aof.1.incr.aof: "));
    // New writes are appended to the last incremental file, after a new `SELECT`.
    let client = restarted.client();
    ask(&mut restarted, client, "SET d 4");
    assert_eq!(
        aof_text(&restarted, "1.incr.aof").len(),
        text.len() + 23 + 27
    );
}

#[test]
fn appendfsync_always_withholds_replies_until_fsync() {
    let (mut rig, [writer, reader]) = fresh("appendfsync always").with_clients();
    rig.expect(reader, "PING", "+PONG\r\n");
    rig.disk_stalls = true;
    rig.expect(writer, "SET a 1", "");
    // A read that reveals the write also waits.
    rig.expect(reader, "GET a", "");
    rig.resume_disk();
    rig.expect_output(writer, "+OK\r\n");
    rig.expect_output(reader, "$1\r\n1\r\n");
    assert_eq!(
        rig.ask(reader, "GET a"),
        "$1\r\n1\r\n",
        "a read must not wait once the AOF is synced"
    );
}

#[test]
fn appendfsync_always_fsyncs_in_the_background_only_while_the_disk_is_slow() {
    let (mut rig, [client]) = fresh("appendfsync always").with_clients();
    let stalled = |rig: &mut Rig| {
        rig.disk_stalls = true;
        let answer = rig.ask(client, "INCR n");
        let synced = rig.disk.clone();
        rig.resume_disk();
        rig.read(client);
        (answer.is_empty(), synced)
    };
    assert!(
        stalled(&mut rig).0,
        "the fsync should run in the background"
    );
    rig.disk_latency = Duration::from_micros(100);
    for _ in 0..40 {
        rig.ask(client, "INCR n");
    }
    let (waits, mut disk) = stalled(&mut rig);
    assert!(!waits, "a fast fsync should run on the data thread");
    disk.crash();
    let log = disk.file(&aof_path("1.incr.aof")).unwrap();
    assert_eq!(log.windows(4).filter(|word| word == b"INCR").count(), 42);
    // After a slow fsync, the server stops syncing on the data thread and syncs in the background
    // again.
    rig.disk_latency = Duration::from_millis(20);
    rig.ask(client, "INCR n");
    assert!(stalled(&mut rig).0);
}

#[test]
fn writes_during_fsync_share_next_fsync() {
    let mut rig = fresh("appendfsync always");
    let clients: Vec<ClientId> = (0..20).map(|_| rig.client()).collect();
    rig.disk_stalls = true;
    for (n, client) in clients.iter().enumerate() {
        rig.expect(*client, &format!("SET key:{n} x"), "");
    }
    let queued_syncs = |rig: &Rig| {
        let syncs = rig.disk_queue.iter();
        syncs
            .filter(|request| matches!(request.operation, DiskOperation::Sync { .. }))
            .count()
    };
    assert_eq!(queued_syncs(&rig), 1);
    // The first fsync covers one client. The others share the next one.
    assert!(rig.disk_step());
    rig.drain();
    rig.expect_output(clients[0], "+OK\r\n");
    rig.expect_output(clients[1], "");
    assert_eq!(
        queued_syncs(&rig),
        0,
        "the next fsync should wait briefly for another write from the answered client"
    );
    rig.advance_ms(1);
    assert_eq!(queued_syncs(&rig), 1);
    rig.resume_disk();
    assert!(
        clients[1..]
            .iter()
            .all(|client| rig.read(*client) == "+OK\r\n")
    );
}

#[test]
fn client_that_writes_nonstop_still_gets_replies_with_appendfsync_always() {
    let (mut rig, [client]) = fresh("appendfsync always").with_clients();
    rig.disk_stalls = true;
    let mut answers = 0;
    for n in 0..100 {
        rig.ask(client, &format!("INCR n{n}"));
        if n % 5 == 4 {
            assert!(rig.disk_step());
            rig.drain();
            answers += rig.read(client).matches(":1\r\n").count();
        }
    }
    assert!(answers >= 90, "{answers}");
}

#[test]
fn quit_waits_for_replies_withheld_until_fsync() {
    let (mut rig, [client]) = fresh("appendfsync always").with_clients();
    rig.disk_stalls = true;
    rig.ask(client, "SET a 1");
    rig.expect(client, "QUIT", "");
    assert!(!rig.closed.contains(&client));
    rig.resume_disk();
    assert!(rig.closed.contains(&client));
    rig.expect_output(client, "+OK\r\n+OK\r\n");
}

#[test]
fn appendfsync_everysec_syncs_once_per_second() {
    let (mut rig, [client]) = fresh("appendfsync everysec").with_clients();
    let mut syncs = 0;
    for n in 0..50 {
        rig.disk_stalls = true;
        rig.expect(client, &format!("SET key {n}"), "+OK\r\n");
        rig.advance_ms(100);
        let sync = |op: &DiskOperation| matches!(op, DiskOperation::Sync { .. });
        syncs += rig
            .disk_queue
            .iter()
            .filter(|request| sync(&request.operation))
            .count();
        rig.resume_disk();
    }
    assert!((4..=6).contains(&syncs), "{syncs}");
    rig.advance(Duration::from_secs(2));
    rig.run_pending();
    rig.disk.crash();
    assert!(aof_text(&rig, "1.incr.aof").ends_with("$2\r\n49\r\n"));
}

/// With `appendfsync no` and `everysec`, the reply does not wait for an fsync.
#[test]
fn write_is_appended_to_the_aof_before_the_client_gets_its_reply() {
    for policy in ["no", "everysec"] {
        let (mut rig, [client]) = fresh(&format!("appendfsync {policy}")).with_clients();
        rig.disk_stalls = true;
        for n in 0..10 {
            rig.expect(client, &format!("SET key {n}"), "+OK\r\n");
            assert!(aof_text(&rig, "1.incr.aof").ends_with(&format!("\r\n{n}\r\n")));
        }
    }
}

#[test]
fn appendfsync_everysec_delays_writes_but_not_reads_once_fsync_takes_two_seconds() {
    let (mut rig, [writer, reader]) = fresh("appendfsync everysec").with_clients();
    rig.advance(Duration::from_secs(2));
    rig.disk_stalls = true;
    rig.ask(writer, "SET a 1");
    assert_eq!(rig.disk_queue.len(), 1, "an fsync should be queued");
    // AOF appends have their own queue of disk operations (`Lane::Append`), so they do not wait for
    // the running fsync.
    rig.expect(writer, "SET b 1", "+OK\r\n");
    let lanes: Vec<Lane> = rig.disk_queue.iter().map(|request| request.lane).collect();
    assert_eq!(lanes, [Lane::Log, Lane::Append]);
    rig.advance_ms(1800);
    rig.expect(writer, "SET c 1", "+OK\r\n");
    assert_eq!(info(&mut rig, "aof_delayed_fsync"), "0");
    rig.advance_ms(300);
    rig.expect(writer, "SET d 1", "");
    rig.expect(reader, "GET c", "$1\r\n1\r\n");
    assert_eq!(info(&mut rig, "aof_delayed_fsync"), "1");
    assert_eq!(info(&mut rig, "aof_pending_bio_fsync"), "1");
    assert!(rig.logged("Asynchronous AOF fsync is taking too long"));
    assert_eq!(info(&mut rig, "aof_stalled"), "1");
    rig.resume_disk();
    assert!(!rig.ask(reader, "INFO persistence").contains("aof_stalled"));
    rig.expect_output(writer, "+OK\r\n");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn stalled_disk_pauses_writes_to_bound_aof_buffer() {
    let (mut rig, [writer, reader]) = fresh("appendfsync no").with_clients();
    let value = "v".repeat(4 << 20);
    rig.disk_stalls = true;
    let mut taken = 0;
    while rig.ask(writer, &format!("SET key:{taken} {value}")) == "+OK\r\n" {
        taken += 1;
        assert!(taken < 100, "writes should pause to bound the AOF buffer");
    }
    assert_eq!(
        rig.ask(reader, "EXISTS key:0"),
        ":1\r\n",
        "reads should still be served"
    );
    rig.resume_disk();
    rig.expect_output(writer, "+OK\r\n");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn full_disk_refuses_writes_until_aof_recovers_without_loss() {
    let (mut rig, [client]) = fresh("appendfsync no").with_clients();
    ask(&mut rig, client, "SET a 1");
    rig.disk.fail_after(0, full());
    assert_eq!(ask(&mut rig, client, "SET b 1"), "+OK\r\n");
    assert!(rig.logged("Error writing to the AOF file: No space left on device"));
    let refused = "-MISCONF Errors writing to the AOF file: No space left on device\r\n";
    rig.expect(client, "SET c 1", refused);
    rig.expect(client, "PING", refused);
    rig.expect(client, "GET b", "$1\r\n1\r\n");
    assert_eq!(info(&mut rig, "aof_last_write_status"), "err");
    rig.advance(Duration::from_secs(1));
    rig.run_pending();
    assert!(rig.logged("AOF write error looks solved, Redis can write again."));
    assert_eq!(ask(&mut rig, client, "SET c 1"), "+OK\r\n");
    assert_eq!(info(&mut rig, "aof_last_write_status"), "ok");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn change_to_appendfsync_always_waits_for_an_acknowledged_write_that_has_failed() {
    let (mut rig, [client]) = fresh("").with_clients();
    rig.disk.fail_after(0, full());
    assert_eq!(ask(&mut rig, client, "SET a 1"), "+OK\r\n");
    assert_eq!(
        ask(&mut rig, client, "CONFIG SET appendfsync always"),
        "+OK\r\n"
    );
    for _ in 0..5 {
        rig.disk.fail_after(0, full());
        rig.advance_ms(100);
        rig.run_pending();
    }
    assert!(!rig.has_exited());
    rig.advance(Duration::from_secs(1));
    rig.run_pending();
    assert_eq!(ask(&mut rig, client, "SET b 1"), "+OK\r\n");
    rig.disk.crash();
    let (mut rig, [client]) = start("", rig.disk.clone()).with_clients();
    rig.expect(client, "EXISTS a b", ":2\r\n");
}

#[test]
fn write_or_fsync_error_with_appendfsync_always_is_fatal() {
    for (step, reason) in [
        (
            0,
            "Can't recover from AOF write error when the AOF fsync policy is 'always'. Exiting...",
        ),
        (
            1,
            "Can't persist AOF for fsync error when the AOF fsync policy is 'always': No space left on device. Exiting...",
        ),
    ] {
        let (mut rig, [client]) = fresh("appendfsync always").with_clients();
        rig.disk.fail_after(step, full());
        assert_eq!(ask(&mut rig, client, "SET a 1"), "");
        let is_expected =
            |event: &DataEvent| matches!(event, DataEvent::Fatal { reason: why } if why == reason);
        assert!(rig.has_event(is_expected), "{step}");
    }
}

#[test]
fn truncated_aof_loads_only_complete_commands_and_transactions() {
    let (mut rig, [client]) = fresh("").with_clients();
    for command in ["SET a 1", "MULTI", "SET b 1", "SET c 1", "EXEC", "SET d 1"] {
        ask(&mut rig, client, command);
    }
    let whole = file(&rig, "1.incr.aof").to_vec();
    let mut seen = Vec::new();
    for len in 0..=whole.len() {
        let mut disk = rig.disk.clone();
        disk.put(&aof_path("1.incr.aof"), &whole[..len]);
        let mut restarted = start("", disk);
        assert!(!fatal(&restarted), "{len}: {:?}", restarted.log);
        let client = restarted.client();
        let keys = restarted.ask(client, "DBSIZE");
        assert!(
            [":0\r\n", ":1\r\n", ":3\r\n", ":4\r\n"].contains(&keys.as_str()),
            "{len}: {keys}"
        );
        if seen.last() != Some(&keys) {
            seen.push(keys);
        }
        // The repaired file accepts new writes and loads again.
        ask(&mut restarted, client, "SET e 1");
        let before = digest(&mut restarted);
        assert_eq!(
            digest(&mut start("", restarted.disk.clone())),
            before,
            "{len}"
        );
    }
    assert_eq!(seen.len(), 4);
}

#[test]
fn aof_load_truncated_no_fails_and_leaves_file_unchanged() {
    let (mut rig, [client]) = fresh("").with_clients();
    ask(&mut rig, client, "SET a 1");
    let mut whole = file(&rig, "1.incr.aof").to_vec();
    whole.extend_from_slice(b"*2\r\n$3\r\nDEL\r\n");
    rig.disk.put(&aof_path("1.incr.aof"), &whole);
    let restarted = start("aof-load-truncated no", rig.disk.clone());
    assert!(fatal(&restarted));
    assert_eq!(file(&restarted, "1.incr.aof"), whole);
}

#[test]
fn corrupt_aof_is_fatal_and_reports_file_and_offset() {
    let repair = format!("shoal check-aof --fix {}", aof_path("manifest"));
    for (bad, text) in [
        (
            &b"!!!\r\n"[..],
            "Bad file format reading the append only file appendonly.aof.1.incr.aof",
        ),
        (b"*2\r\n$3\r\nDELxx$1\r\na\r\n", "Bad file format"),
        (b"!!!\r\n", &*repair),
        (
            b"*1\r\n$3\r\nFOO\r\n",
            "Unknown command 'FOO' reading the append only file",
        ),
    ] {
        let (mut rig, [client]) = fresh("").with_clients();
        ask(&mut rig, client, "SET a 1");
        let mut whole = file(&rig, "1.incr.aof").to_vec();
        let offset = whole.len();
        whole.extend_from_slice(bad);
        whole.extend_from_slice(b"*1\r\n$8\r\nFLUSHALL\r\n");
        rig.disk.put(&aof_path("1.incr.aof"), &whole);
        let restarted = start("", rig.disk.clone());
        let is_expected = |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(text));
        assert!(restarted.has_event(is_expected), "{:?}", restarted.events);
        assert!(
            restarted.logged(&format!("offset {offset}")),
            "{:?}",
            restarted.log
        );
        assert_eq!(file(&restarted, "1.incr.aof"), whole);
    }
}

#[test]
fn loaded_aof_is_synced_before_clients_are_served() {
    let (mut rig, [client]) = fresh("appendfsync everysec").with_clients();
    ask(&mut rig, client, "SET a 1");
    // The process exits before the fsync. Its successor reads the write from the page cache, and
    // then the power fails.
    rig.disk.close_all();
    let mut restarted = start("", rig.disk.clone());
    let client = restarted.client();
    restarted.expect(client, "GET a", "$1\r\n1\r\n");
    restarted.disk.crash();
    let mut last = start("", restarted.disk.clone());
    let client = last.client();
    assert_eq!(last.ask(client, "GET a"), "$1\r\n1\r\n");
}

#[test]
fn loaded_file_is_synced_although_a_later_one_is_listed() {
    let (mut rig, [client]) = fresh("appendfsync everysec").with_clients();
    ask(&mut rig, client, "SET a 1");
    // A rewrite has listed the next file, but the process exits before it syncs the first one.
    rig.disk.close_all();
    let manifest = aof_text(&rig, "manifest") + "file appendonly.aof.2.incr.aof seq 2 type i\n";
    rig.disk.put(&aof_path("manifest"), manifest.as_bytes());
    rig.disk.put(&aof_path("2.incr.aof"), b"");
    let (mut restarted, [client]) = start("appendfsync always", rig.disk.clone()).with_clients();
    restarted.expect(client, "INCR a", ":2\r\n");
    restarted.disk.crash();
    let (mut last, [client]) = start("", restarted.disk.clone()).with_clients();
    last.expect(client, "GET a", "$1\r\n2\r\n");
}

#[test]
fn missing_file_listed_in_manifest_is_fatal() {
    for name in ["1.base.rdb", "1.incr.aof"] {
        let rig = fresh("");
        let mut disk = MemoryDisk::default();
        for other in ["1.base.rdb", "1.incr.aof", "manifest"] {
            if other != name {
                disk.put(&aof_path(other), file(&rig, other));
            }
        }
        let restarted = start("", disk);
        let text = format!("appendonly.aof.{name} length. stat: No such file or directory");
        let is_expected = |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(&text));
        assert!(restarted.has_event(is_expected), "{:?}", restarted.events);
    }
}

#[test]
fn aof_without_a_manifest_is_fatal_unless_it_has_no_writes() {
    for has_writes in [true, false] {
        let (mut rig, [client]) = fresh("").with_clients();
        if has_writes {
            ask(&mut rig, client, "SET a 1");
        }
        let mut disk = MemoryDisk::default();
        for name in ["1.base.rdb", "1.incr.aof"] {
            disk.put(&aof_path(name), file(&rig, name));
        }
        let restarted = start("", disk.clone());
        assert_eq!(fatal(&restarted), has_writes);
        let line = "'file appendonly.aof.2.base.rdb seq 2 type b'";
        let shows_format = |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(line));
        assert_eq!(restarted.has_event(shows_format), has_writes);
        for step in (0..10).filter(|_| has_writes) {
            let mut disk = disk.clone();
            disk.fail_after(step, full());
            assert!(fatal(&start("", disk)), "an error in step {step}");
        }
    }
}

#[test]
fn invalid_aof_manifest_is_fatal() {
    let mut rig = fresh("");
    rig.disk
        .put(&aof_path("manifest"), b"file a seq 1 type x\n");
    let restarted = start("", rig.disk.clone());
    assert!(fatal(&restarted));
    assert!(restarted.logged("Reading the manifest file, at line 1"));
    // The manifest is read even with `appendonly no`, because it lists the file names in use.
    let off = Rig::boot("", rig.disk.clone());
    assert!(fatal(&off));
}

#[test]
fn single_file_aof_is_upgraded_to_base_file() {
    let mut old = MemoryDisk::default();
    old.put(
        "appendonly.aof",
        b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n",
    );
    let mut rig = start("", old);
    assert!(!fatal(&rig), "{:?}", rig.events);
    let client = rig.client();
    rig.expect(client, "GET a", "$1\r\n1\r\n");
    assert_eq!(
        aof_text(&rig, "manifest"),
        "file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    );
    assert!(rig.logged("Successfully migrated an old-style AOF file (appendonly.aof)"));
    assert!(rig.disk.file("appendonly.aof").is_none());
}

#[test]
fn disk_error_during_first_start_does_not_prevent_next_start() {
    let mut failed = Vec::new();
    for step in 0..100 {
        let mut disk = MemoryDisk::default();
        disk.fail_after(step, full());
        let first = start("", disk);
        if !fatal(&first) && first.disk.file(&aof_path("manifest")).is_some() {
            continue;
        }
        let restarted = start("", first.disk.clone());
        assert!(!fatal(&restarted), "step {step}: {:?}", restarted.events);
        assert!(
            restarted.disk.file(&aof_path("manifest")).is_some(),
            "step {step}"
        );
        failed.push(step);
    }
    assert!(failed.len() > 10 && !failed.contains(&99), "{failed:?}");
}

/// Applies to `appendfsync always`.
#[test]
fn pubsub_message_about_a_write_is_not_delivered_until_the_write_is_fsynced() {
    let script = "EVAL redis.call('SET','k',1);redis.call('PUBLISH','c','k') 0";
    for commands in [
        &["CONFIG SET notify-keyspace-events E$", "SET k 1"][..],
        &["MULTI", "SET k 1", "PUBLISH c k", "EXEC"],
        &[script],
    ] {
        let (mut rig, [writer, subscriber]) = fresh("appendfsync always").with_clients();
        rig.ask(subscriber, "PSUBSCRIBE *");
        rig.disk_stalls = true;
        rig.ask_all(writer, commands);
        assert_eq!(rig.read(subscriber), "", "{commands:?}");
        rig.resume_disk();
        assert!(rig.read(subscriber).ends_with("\nk\r\n"), "{commands:?}");
    }
}

/// The client disconnects while a script in its transaction is running.
#[test]
fn aof_keeps_working_after_a_client_disconnects_in_the_middle_of_exec() {
    let (mut rig, [gone, writer]) = fresh("appendfsync always").with_clients();
    for command in ["MULTI", "SET a 1", "EVAL for\ti=1,3e6\tdo\tend 0", "EXEC"] {
        rig.ask(gone, command);
    }
    assert_eq!(rig.ask(writer, "SET b 1"), "", "the script is suspended");
    rig.disconnect(gone);
    rig.advance_ms(1000);
    rig.run_pending();
    rig.expect_output(writer, "+OK\r\n");
    rig.disk.crash();
    let (mut restarted, [client]) = start("", rig.disk).with_clients();
    restarted.expect(client, "EXISTS a b", ":2\r\n");
}
