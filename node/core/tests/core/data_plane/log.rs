//! The append-only log: what reaches the disk when, who waits for it, and what a restart finds.

use core::time::Duration;

use shoal_core::{ClientId, DataEvent, DiskOperation, Lane, MemoryDisk};

use crate::support::Rig;
use crate::support::files::{aof_path, ask, digest, fatal, full, info};

/// A server with a log, on this disk.
fn start(text: &str, disk: MemoryDisk) -> Rig {
    let text = format!("appendonly yes\nenable-debug-command yes\nsave \"\"\n{text}");
    Rig::boot(&text, disk)
}

fn fresh(text: &str) -> Rig {
    start(text, MemoryDisk::default())
}

fn file<'a>(rig: &'a Rig, name: &str) -> &'a [u8] {
    rig.disk.file(&aof_path(name)).expect("the file is there")
}

fn text(rig: &Rig, name: &str) -> String {
    String::from_utf8_lossy(file(rig, name)).into_owned()
}

#[test]
fn the_first_start_makes_a_base_an_increment_and_a_manifest() {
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
        text(&rig, "manifest"),
        "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    );
    assert!(file(&rig, "1.base.rdb").starts_with(b"REDIS00"));
    assert!(rig.logged("Creating AOF base file appendonly.aof.1.base.rdb on server start"));
    assert!(rig.logged("Creating AOF incr file appendonly.aof.1.incr.aof on server start"));
}

#[test]
fn what_is_logged_is_there_after_a_restart() {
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
    let text = text(&rig, "1.incr.aof");
    assert_eq!(text.matches("SELECT").count(), 2);
    assert!(text.contains("*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nSET\r\n$1\r\nb"));
    assert!(text.contains("PXAT") && !text.contains("GET\r\n$1\r\na"));
    let before = digest(&mut rig);
    let mut again = start("", rig.disk.clone());
    assert_eq!(digest(&mut again), before);
    assert!(again.logged("Opening AOF incr file appendonly.aof.1.incr.aof on server start"));
    assert!(again.logged("DB loaded from base file appendonly.aof.1.base.rdb: "));
    assert!(again.logged("DB loaded from incr file appendonly.aof.1.incr.aof: "));
    // The last increment goes on, with its own choice of a database.
    let client = again.client();
    ask(&mut again, client, "SET d 4");
    assert_eq!(
        again.disk.file(&aof_path("1.incr.aof")).unwrap().len(),
        text.len() + 23 + 27
    );
}

#[test]
fn with_always_nobody_is_told_before_the_disk_has_it() {
    let (mut rig, [writer, reader]) = fresh("appendfsync always").with_clients();
    assert_eq!(rig.ask(reader, "PING"), "+PONG\r\n");
    rig.disk_stalls = true;
    assert_eq!(rig.ask(writer, "SET a 1"), "");
    // Who sees it waits too.
    assert_eq!(rig.ask(reader, "GET a"), "");
    rig.resume_disk();
    assert_eq!(rig.read(writer), "+OK\r\n");
    assert_eq!(rig.read(reader), "$1\r\n1\r\n");
    assert_eq!(
        rig.ask(reader, "GET a"),
        "$1\r\n1\r\n",
        "nothing is waited for"
    );
}

#[test]
fn with_always_a_quick_disk_is_waited_for_at_once() {
    let (mut rig, [client]) = fresh("appendfsync always").with_clients();
    let stalled = |rig: &mut Rig| {
        rig.disk_stalls = true;
        let answer = rig.ask(client, "INCR n");
        let synced = rig.disk.clone();
        rig.resume_disk();
        rig.read(client);
        (answer.is_empty(), synced)
    };
    assert!(stalled(&mut rig).0, "another thread syncs");
    rig.disk_takes = Duration::from_micros(100);
    for _ in 0..40 {
        rig.ask(client, "INCR n");
    }
    let (waits, mut disk) = stalled(&mut rig);
    assert!(!waits, "nobody else could be answered meanwhile");
    disk.crash();
    let log = disk.file(&aof_path("1.incr.aof")).unwrap();
    assert_eq!(log.windows(4).filter(|word| word == b"INCR").count(), 42);
    // It is slow again: everybody else goes on.
    rig.disk_takes = Duration::from_millis(20);
    rig.ask(client, "INCR n");
    assert!(stalled(&mut rig).0);
}

#[test]
fn what_comes_during_a_sync_shares_the_next_one() {
    let mut rig = fresh("appendfsync always");
    let clients: Vec<ClientId> = (0..20).map(|_| rig.client()).collect();
    rig.disk_stalls = true;
    for (n, client) in clients.iter().enumerate() {
        assert_eq!(rig.ask(*client, &format!("SET key:{n} x")), "");
    }
    let asked = |rig: &Rig| {
        let syncs = rig.disk_queue.iter();
        syncs
            .filter(|request| matches!(request.operation, DiskOperation::Sync { .. }))
            .count()
    };
    assert_eq!(asked(&rig), 1);
    // The first sync: one client is answered, the others share what follows.
    assert!(rig.disk_step());
    rig.drain();
    assert_eq!(rig.read(clients[0]), "+OK\r\n");
    assert_eq!(rig.read(clients[1]), "");
    assert_eq!(asked(&rig), 0, "the one who was answered may come again");
    rig.advance_ms(1);
    assert_eq!(asked(&rig), 1);
    rig.resume_disk();
    assert!(
        clients[1..]
            .iter()
            .all(|client| rig.read(*client) == "+OK\r\n")
    );
}

#[test]
fn a_client_that_never_pauses_is_answered_all_the_same() {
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
fn a_client_that_quits_gets_its_last_replies() {
    let (mut rig, [client]) = fresh("appendfsync always").with_clients();
    rig.disk_stalls = true;
    rig.ask(client, "SET a 1");
    assert_eq!(rig.ask(client, "QUIT"), "");
    assert!(!rig.closed.contains(&client));
    rig.resume_disk();
    assert!(rig.closed.contains(&client));
    assert_eq!(rig.read(client), "+OK\r\n+OK\r\n");
}

#[test]
fn with_everysec_the_disk_syncs_once_a_second() {
    let (mut rig, [client]) = fresh("appendfsync everysec").with_clients();
    let mut syncs = 0;
    for n in 0..50 {
        rig.disk_stalls = true;
        assert_eq!(rig.ask(client, &format!("SET key {n}")), "+OK\r\n");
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
    rig.settle();
    rig.disk.crash();
    assert!(text(&rig, "1.incr.aof").ends_with("$2\r\n49\r\n"));
}

#[test]
fn whoever_is_answered_finds_the_write_in_the_file() {
    for policy in ["no", "everysec"] {
        let (mut rig, [client]) = fresh(&format!("appendfsync {policy}")).with_clients();
        rig.disk_stalls = true;
        for n in 0..10 {
            assert_eq!(rig.ask(client, &format!("SET key {n}")), "+OK\r\n");
            assert!(text(&rig, "1.incr.aof").ends_with(&format!("\r\n{n}\r\n")));
        }
    }
}

#[test]
fn a_slow_sync_holds_nobody_up_for_two_seconds_and_then_only_writes() {
    let (mut rig, [writer, reader]) = fresh("appendfsync everysec").with_clients();
    rig.advance(Duration::from_secs(2));
    rig.disk_stalls = true;
    rig.ask(writer, "SET a 1");
    assert_eq!(rig.disk_queue.len(), 1, "a sync");
    // What comes now is another lane's, and is written although the sync is under way.
    assert_eq!(rig.ask(writer, "SET b 1"), "+OK\r\n");
    let lanes: Vec<Lane> = rig.disk_queue.iter().map(|request| request.lane).collect();
    assert_eq!(lanes, [Lane::Log, Lane::Append]);
    rig.advance_ms(1800);
    assert_eq!(rig.ask(writer, "SET c 1"), "+OK\r\n");
    assert_eq!(info(&mut rig, "aof_delayed_fsync"), "0");
    rig.advance_ms(300);
    assert_eq!(rig.ask(writer, "SET d 1"), "");
    assert_eq!(rig.ask(reader, "GET c"), "$1\r\n1\r\n");
    assert_eq!(info(&mut rig, "aof_delayed_fsync"), "1");
    assert_eq!(info(&mut rig, "aof_pending_bio_fsync"), "1");
    assert!(rig.logged("Asynchronous AOF fsync is taking too long"));
    rig.resume_disk();
    assert_eq!(rig.read(writer), "+OK\r\n");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn a_disk_that_takes_nothing_holds_writes_back() {
    let (mut rig, [writer, reader]) = fresh("appendfsync no").with_clients();
    let value = "v".repeat(4 << 20);
    rig.disk_stalls = true;
    let mut taken = 0;
    while rig.ask(writer, &format!("SET key:{taken} {value}")) == "+OK\r\n" {
        taken += 1;
        assert!(taken < 100, "memory is bounded");
    }
    assert_eq!(rig.ask(reader, "EXISTS key:0"), ":1\r\n", "others go on");
    rig.resume_disk();
    assert_eq!(rig.read(writer), "+OK\r\n");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn writes_are_refused_while_the_disk_is_full_and_nothing_is_lost() {
    let (mut rig, [client]) = fresh("appendfsync no").with_clients();
    ask(&mut rig, client, "SET a 1");
    rig.disk.fail_after(0, full());
    assert_eq!(ask(&mut rig, client, "SET b 1"), "+OK\r\n");
    assert!(rig.logged("Error writing to the AOF file: No space left on device"));
    let refused = "-MISCONF Errors writing to the AOF file: No space left on device\r\n";
    assert_eq!(rig.ask(client, "SET c 1"), refused);
    assert_eq!(rig.ask(client, "PING"), refused);
    assert_eq!(rig.ask(client, "GET b"), "$1\r\n1\r\n");
    assert_eq!(info(&mut rig, "aof_last_write_status"), "err");
    rig.advance(Duration::from_secs(1));
    rig.settle();
    assert!(rig.logged("AOF write error looks solved, Redis can write again."));
    assert_eq!(ask(&mut rig, client, "SET c 1"), "+OK\r\n");
    assert_eq!(info(&mut rig, "aof_last_write_status"), "ok");
    let before = digest(&mut rig);
    assert_eq!(digest(&mut start("", rig.disk.clone())), before);
}

#[test]
fn with_always_a_failed_write_or_sync_is_the_end() {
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
        let told =
            |event: &DataEvent| matches!(event, DataEvent::Fatal { reason: why } if why == reason);
        assert!(rig.has_event(told), "{step}");
    }
}

#[test]
fn a_log_that_is_cut_anywhere_keeps_what_was_whole() {
    let (mut rig, [client]) = fresh("").with_clients();
    for command in ["SET a 1", "MULTI", "SET b 1", "SET c 1", "EXEC", "SET d 1"] {
        ask(&mut rig, client, command);
    }
    let whole = file(&rig, "1.incr.aof").to_vec();
    let mut seen = Vec::new();
    for len in 0..=whole.len() {
        let mut disk = rig.disk.clone();
        disk.put(&aof_path("1.incr.aof"), &whole[..len]);
        let mut again = start("", disk);
        assert!(!fatal(&again), "{len}: {:?}", again.log);
        let client = again.client();
        let keys = again.ask(client, "DBSIZE");
        assert!(
            [":0\r\n", ":1\r\n", ":3\r\n", ":4\r\n"].contains(&keys.as_str()),
            "{len}: {keys}"
        );
        if seen.last() != Some(&keys) {
            seen.push(keys);
        }
        // What is written next is whole again.
        ask(&mut again, client, "SET e 1");
        let before = digest(&mut again);
        assert_eq!(digest(&mut start("", again.disk.clone())), before, "{len}");
    }
    assert_eq!(seen.len(), 4);
}

#[test]
fn without_permission_nothing_is_cut() {
    let (mut rig, [client]) = fresh("").with_clients();
    ask(&mut rig, client, "SET a 1");
    let mut whole = file(&rig, "1.incr.aof").to_vec();
    whole.extend_from_slice(b"*2\r\n$3\r\nDEL\r\n");
    rig.disk.put(&aof_path("1.incr.aof"), &whole);
    let again = start("aof-load-truncated no", rig.disk.clone());
    assert!(fatal(&again));
    assert_eq!(file(&again, "1.incr.aof"), whole);
}

#[test]
fn corruption_is_fatal_and_names_file_and_offset() {
    for (bad, text) in [
        (
            &b"!!!\r\n"[..],
            "Bad file format reading the append only file appendonly.aof.1.incr.aof",
        ),
        (b"*2\r\n$3\r\nDELxx$1\r\na\r\n", "Bad file format"),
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
        let again = start("", rig.disk.clone());
        let told = |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(text));
        assert!(again.has_event(told), "{:?}", again.events);
        assert!(again.logged(&format!("offset {offset}")), "{:?}", again.log);
        assert_eq!(file(&again, "1.incr.aof"), whole);
    }
}

#[test]
fn what_was_loaded_is_on_the_disk_before_it_is_served() {
    let (mut rig, [client]) = fresh("appendfsync everysec").with_clients();
    ask(&mut rig, client, "SET a 1");
    // The process ends before it syncs; the next one has the write from the system's cache, and then the power goes.
    rig.disk.close_all();
    let mut again = start("", rig.disk.clone());
    let client = again.client();
    assert_eq!(again.ask(client, "GET a"), "$1\r\n1\r\n");
    again.disk.crash();
    let mut last = start("", again.disk.clone());
    let client = last.client();
    assert_eq!(last.ask(client, "GET a"), "$1\r\n1\r\n");
}

#[test]
fn a_missing_file_is_fatal() {
    for name in ["1.base.rdb", "1.incr.aof"] {
        let rig = fresh("");
        let mut disk = MemoryDisk::default();
        for other in ["1.base.rdb", "1.incr.aof", "manifest"] {
            if other != name {
                disk.put(&aof_path(other), file(&rig, other));
            }
        }
        let again = start("", disk);
        let text = format!("appendonly.aof.{name} length. stat: No such file or directory");
        let told = |event: &DataEvent| matches!(event, DataEvent::Fatal { reason } if reason.contains(&text));
        assert!(again.has_event(told), "{:?}", again.events);
    }
}

#[test]
fn a_bad_manifest_is_fatal() {
    let mut rig = fresh("");
    rig.disk
        .put(&aof_path("manifest"), b"file a seq 1 type x\n");
    let again = start("", rig.disk.clone());
    assert!(fatal(&again));
    assert!(again.logged("Reading the manifest file, at line 1"));
    // Also without a log: which names are taken is in it.
    let off = Rig::boot("", rig.disk.clone());
    assert!(fatal(&off));
}

#[test]
fn a_log_of_before_redis_7_becomes_the_base() {
    let mut old = MemoryDisk::default();
    old.put(
        "appendonly.aof",
        b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1\r\n1\r\n",
    );
    let mut rig = start("", old);
    assert!(!fatal(&rig), "{:?}", rig.events);
    let client = rig.client();
    assert_eq!(rig.ask(client, "GET a"), "$1\r\n1\r\n");
    assert_eq!(
        text(&rig, "manifest"),
        "file appendonly.aof seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n"
    );
    assert!(rig.logged("Successfully migrated an old-style AOF file (appendonly.aof)"));
    assert!(rig.disk.file("appendonly.aof").is_none());
}

#[test]
fn an_error_at_any_step_of_the_first_start_ends_it_and_the_next_one_succeeds() {
    let mut steps = 0;
    loop {
        let mut disk = MemoryDisk::default();
        disk.fail_after(steps, full());
        let first = start("", disk);
        if !fatal(&first) && first.disk.file(&aof_path("manifest")).is_some() {
            break;
        }
        let again = start("", first.disk.clone());
        assert!(!fatal(&again), "step {steps}: {:?}", again.events);
        assert!(
            again.disk.file(&aof_path("manifest")).is_some(),
            "step {steps}"
        );
        steps += 1;
    }
    assert!(steps > 10, "{steps}");
}

#[test]
fn message_that_reveals_a_write_waits_for_its_sync() {
    let script = "EVAL redis.call('SET','k',1);redis.call('PUBLISH','c','k') 0";
    for commands in [
        &["CONFIG SET notify-keyspace-events E$", "SET k 1"][..],
        &["MULTI", "SET k 1", "PUBLISH c k", "EXEC"],
        &[script],
    ] {
        let (mut rig, [writer, subscriber]) = fresh("appendfsync always").with_clients();
        rig.ask(subscriber, "PSUBSCRIBE *");
        rig.disk_stalls = true;
        for command in commands {
            rig.ask(writer, command);
        }
        assert_eq!(rig.read(subscriber), "", "{commands:?}");
        rig.resume_disk();
        assert!(rig.read(subscriber).ends_with("\nk\r\n"), "{commands:?}");
    }
}

#[test]
fn transaction_abandoned_during_a_script_does_not_stop_the_aof() {
    let (mut rig, [gone, writer]) = fresh("appendfsync always").with_clients();
    for command in ["MULTI", "SET a 1", "EVAL for\ti=1,3e6\tdo\tend 0", "EXEC"] {
        rig.ask(gone, command);
    }
    assert_eq!(rig.ask(writer, "SET b 1"), "", "the script is suspended");
    rig.disconnect(gone);
    rig.advance_ms(1000);
    rig.settle();
    assert_eq!(rig.read(writer), "+OK\r\n");
    rig.disk.crash();
    let (mut restarted, [client]) = start("", rig.disk).with_clients();
    assert_eq!(restarted.ask(client, "EXISTS a b"), ":2\r\n");
}
