//! Memory accounting, `maxmemory` and key eviction.

use core::time::Duration;

use shoal_core::{AllocatorAnswer, AllocatorRequest, DataEvent, MemoryDisk, MemoryStats};

use crate::support::{Rig, encode};

const REFUSED: &str = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";

fn allocated(bytes: u64) -> MemoryStats {
    MemoryStats {
        rss: bytes * 2,
        allocated: bytes,
        active: bytes,
        resident: bytes,
    }
}

/// The value is estimated between two readings of the allocator's statistics.
#[test]
fn used_memory_rises_and_falls_immediately_when_a_key_is_set_and_deleted() {
    let (mut rig, [client]) = Rig::standalone("latency-tracking no").with_clients();
    rig.plane.set_memory_stats(allocated(10_000_000));
    assert_eq!(rig.stat(client, "used_memory"), 10_000_000);
    rig.ask(client, &format!("SET key {}", "v".repeat(5000)));
    let used = rig.stat(client, "used_memory");
    assert!((10_005_000..10_006_000).contains(&used), "{used}");
    rig.ask(client, "DEL key");
    let used = rig.stat(client, "used_memory");
    assert!((10_000_000..10_000_100).contains(&used), "{used}");
    let peak = rig.stat(client, "used_memory_peak");
    rig.plane.set_memory_stats(allocated(4_000_000));
    assert_eq!(rig.stat(client, "used_memory"), 4_000_000);
    assert!(rig.stat(client, "used_memory_peak") >= peak.min(10_000_000));
    let startup = rig.stat(client, "used_memory_startup");
    assert_eq!(
        startup, 4_000_000,
        "startup memory must not exceed current usage"
    );
}

/// A command's latency histogram is allocated on its first call. If `used_memory` did not include
/// it at once, the value would jump at the next reading of the allocator's statistics, and could
/// exceed a `maxmemory` set just above it.
#[test]
fn latency_histogram_counts_toward_used_memory_immediately() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.stat(client, "used_memory");
    rig.plane.set_memory_stats(allocated(10_000_000));
    rig.ask(client, "GET a");
    let used = rig.stat(client, "used_memory");
    assert!(used > 10_010_000, "{used}");
    rig.ask(client, "GET a");
    assert_eq!(rig.stat(client, "used_memory"), used);
}

#[test]
fn noeviction_over_maxmemory_rejects_commands_that_allocate() {
    let (mut rig, [client]) = Rig::standalone("maxmemory 10mb").with_clients();
    rig.plane.set_memory_stats(allocated(10 << 20));
    rig.expect(client, "SET a 1", "+OK\r\n");
    rig.plane.set_memory_stats(allocated((10 << 20) + 1));
    rig.expect(client, "SET a 2", REFUSED);
    rig.expect(client, "GET a", "$1\r\n1\r\n");
    rig.expect(client, "MULTI", "+OK\r\n");
    assert_eq!(
        rig.ask(client, "GET a"),
        REFUSED,
        "queueing a command also needs memory"
    );
    let expected = "-EXECABORT Transaction discarded because of previous errors.\r\n";
    rig.expect(client, "EXEC", expected);
    rig.expect(client, "DEL a", ":1\r\n");
    rig.expect(client, "CONFIG SET maxmemory 20mb", "+OK\r\n");
    rig.expect(client, "SET a 2", "+OK\r\n");
}

/// If the AOF buffer counted toward `maxmemory`, a large write would evict keys only because it has
/// not reached the disk yet.
#[test]
fn aof_buffer_counts_toward_used_memory_but_not_maxmemory() {
    let text = "appendonly yes\nlatency-tracking no\nmaxmemory 10150000";
    let mut rig = Rig::boot(text, MemoryDisk::default());
    rig.disk_stalls = true;
    let client = rig.client();
    rig.plane.set_memory_stats(allocated(10_000_000));
    rig.ask(client, &format!("SET a {}", "v".repeat(100_000)));
    assert!(rig.stat(client, "used_memory") > 10_200_000);
    assert!(rig.stat(client, "mem_not_counted_for_evict") > 100_000);
    rig.expect(client, "SET b 1", "+OK\r\n");
}

/// The replication backlog is freed in whole chunks, so it can stay up to two chunks above its
/// configured size after the last replica disconnects. That excess must not evict keys.
#[test]
fn replica_disconnect_does_not_cause_eviction() {
    let options = "repl-backlog-size 16kb\nmaxmemory-policy allkeys-random\nlatency-tracking no";
    let (mut rig, [client, replica]) = Rig::standalone(options).with_clients();
    let write = format!("SETRANGE a 0 {}", "v".repeat(1000));
    rig.ask(client, &write);
    rig.ask(replica, "PSYNC ? -1");
    rig.advance_ms(10_000);
    rig.read(replica);
    for _ in 0..100 {
        rig.ask(client, &write);
    }
    let spared = rig.stat(client, "mem_not_counted_for_evict");
    assert!(spared > 50_000, "{spared}");
    let limit = rig.stat(client, "used_memory") - spared + 8_000;
    rig.ask(client, &format!("CONFIG SET maxmemory {limit}"));
    rig.disconnect(replica);
    rig.ask(client, &write);
    rig.advance_ms(100);
    assert!(rig.stat(client, "mem_replication_backlog") > 30_000);
    assert_eq!(rig.stat(client, "evicted_keys"), 0);
}

#[test]
fn keys_are_evicted_before_command_when_over_maxmemory() {
    let options = "maxmemory-policy allkeys-lru\nmaxmemory-samples 10\nlatency-tracking no";
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    for n in 0..100 {
        rig.ask(client, &format!("SET key:{n} {}", "v".repeat(900)));
        rig.advance(Duration::from_secs(2));
    }
    let used = rig.stat(client, "used_memory");
    rig.ask(client, &format!("CONFIG SET maxmemory {}", used - 20_000));
    rig.expect(client, "SET new 1", "+OK\r\n");
    let evicted = rig.stat(client, "evicted_keys");
    assert!((15..40).contains(&evicted), "{evicted}");
    rig.expect(client, "EXISTS new key:99", ":2\r\n");
    assert!(rig.stat(client, "used_memory") <= used - 20_000);
}

#[test]
fn eviction_continues_in_the_background_if_it_takes_too_long() {
    let mut rig = Rig::standalone("maxmemory-policy allkeys-random\nmaxmemory-eviction-tenacity 1");
    let client = rig.client();
    for n in 0..2000 {
        rig.ask(client, &format!("SET key:{n} v"));
    }
    rig.ask(client, "CONFIG SET maxmemory 1");
    let left = |rig: &mut Rig| rig.stat(client, "evicted_keys");
    let first = left(&mut rig);
    assert!(first < 2000, "{first}");
    rig.advance(Duration::from_secs(1));
    rig.expect(client, "DBSIZE", ":0\r\n");
    assert_eq!(
        rig.ask(client, "SET a 1"),
        REFUSED,
        "no keys are left to evict"
    );
}

#[test]
fn invalidation_messages_for_evicted_keys_do_not_cause_more_eviction() {
    let mut rig = Rig::standalone("maxmemory-policy allkeys-lru\nlatency-tracking no");
    let client = rig.client();
    let readers: Vec<_> = (0..10).map(|_| rig.client()).collect();
    for reader in &readers {
        rig.ask(*reader, "HELLO 3");
        rig.ask(*reader, "CLIENT TRACKING on");
    }
    for n in 0..300 {
        let key = format!("{n}{}", "x".repeat(1000));
        rig.ask(client, &format!("SET {key} x"));
        for reader in &readers {
            rig.ask(*reader, &format!("GET {key}"));
        }
    }
    let used = rig.stat(client, "used_memory");
    rig.ask(client, &format!("CONFIG SET maxmemory {}", used - 40_000));
    rig.advance_ms(50);
    for reader in &readers {
        assert!(rig.read(*reader).contains("invalidate"));
    }
    let evicted = rig.stat(client, "evicted_keys");
    assert!((10..100).contains(&evicted), "{evicted}");
}

/// Keyspace notifications about evicted keys use memory, both while they are unread and afterward,
/// when their buffers are kept for reuse. Neither may evict further keys.
#[test]
fn eviction_notifications_do_not_cause_more_eviction() {
    let options = "maxmemory-policy allkeys-lru\nlatency-tracking no\nnotify-keyspace-events Ee";
    let (mut rig, [client]) = Rig::standalone(options).with_clients();
    let listeners: Vec<_> = (0..10).map(|_| rig.client()).collect();
    for (n, listener) in listeners.iter().enumerate() {
        rig.ask(*listener, "HELLO 3");
        let command = match n % 2 {
            0 => "CLIENT TRACKING on BCAST",
            _ => "SUBSCRIBE __keyevent@0__:evicted",
        };
        rig.ask(*listener, command);
    }
    for n in 0..300 {
        rig.ask(client, &format!("SET {n}{} x", "x".repeat(1000)));
    }
    for listener in &listeners {
        rig.read(*listener);
    }
    let used = rig.stat(client, "used_memory");
    rig.plane.set_memory_stats(allocated(used));
    let limit = used - 40_000;
    rig.ask(client, &format!("CONFIG SET maxmemory {limit}"));
    rig.advance(Duration::from_secs(5));
    let evicted = rig.stat(client, "evicted_keys");
    assert!((10..60).contains(&evicted), "{evicted}");
    for listener in &listeners {
        assert!(rig.read(*listener).contains("xxx"));
    }
    // The buffers of the delivered messages are kept for reuse, so the allocator still reports them
    // as used. They must not evict further keys.
    rig.plane.set_memory_stats(allocated(limit + 200_000));
    rig.advance(Duration::from_secs(5));
    assert_eq!(rig.stat(client, "evicted_keys"), evicted);
}

#[test]
fn invalidation_of_evicted_key_precedes_command_reply() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-policy volatile-random").with_clients();
    let used = rig.stat(client, "used_memory");
    rig.ask(client, &format!("CONFIG SET maxmemory {}", used + 150_000));
    rig.ask(client, "HELLO 3");
    rig.ask(client, "CLIENT TRACKING on");
    rig.ask(client, "SETEX k 10000 x");
    rig.ask(client, "GET k");
    rig.ask(client, "SETBIT large 1600000 0");
    let expected = ">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nk\r\n:0\r\n";
    rig.expect(client, "GETBIT large 0", expected);
}

#[test]
fn only_the_touch_command_resets_the_idle_time_of_a_key_when_client_no_touch_is_on() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    rig.ask(client, "SET a 1");
    rig.ask(client, "CLIENT NO-TOUCH on");
    rig.advance(Duration::from_secs(10));
    for command in ["GET a", "STRLEN a", "EVAL redis.call('get','a') 1 a"] {
        rig.ask(client, command);
        assert_eq!(rig.ask(client, "OBJECT IDLETIME a"), ":10\r\n", "{command}");
    }
    rig.expect(client, "TOUCH a", ":1\r\n");
    rig.expect(client, "OBJECT IDLETIME a", ":0\r\n");
    rig.advance(Duration::from_secs(10));
    rig.ask(client, "CLIENT NO-TOUCH off");
    rig.ask(client, "GET a");
    rig.expect(client, "OBJECT IDLETIME a", ":0\r\n");
}

#[test]
fn eviction_of_watched_key_aborts_exec() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-policy allkeys-random").with_clients();
    rig.ask(client, "SET key 1");
    rig.ask(client, "WATCH key");
    rig.ask(client, "CONFIG SET maxmemory 1");
    rig.advance_ms(200);
    rig.ask(client, "CONFIG SET maxmemory 0");
    rig.multi(client, &["PING"]);
    rig.expect(client, "EXEC", "*-1\r\n");
}

#[test]
fn unlink_of_large_hash_frees_it_lazily() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for n in 0..1000 {
        rig.ask(client, &format!("HSET hash field:{n} value"));
    }
    rig.ask(client, "UNLINK hash");
    let freed = rig.has_event(|event| matches!(event, DataEvent::Free(_)));
    assert!(freed);
    assert_eq!(rig.stat(client, "lazyfree_pending_objects"), 1);
    rig.events.clear();
    assert_eq!(rig.stat(client, "lazyfree_pending_objects"), 0);
    assert_eq!(rig.stat(client, "lazyfreed_objects"), 1);
    rig.ask(client, "CONFIG RESETSTAT");
    assert_eq!(rig.stat(client, "lazyfreed_objects"), 0);
}

#[test]
fn memory_purge_blocks_client_until_allocator_has_purged() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    let both = [encode("MEMORY PURGE"), encode("PING")].concat();
    assert_eq!(rig.send(client, &both), "");
    let ticket = rig.events.iter().find_map(|event| match event {
        DataEvent::Allocator { ticket, request } if *request == AllocatorRequest::Purge => {
            Some(*ticket)
        }
        _ => None,
    });
    rig.plane
        .handle_allocator_result(rig.now, ticket.expect("asked"), Ok(AllocatorAnswer::Done));
    rig.expect_output(client, "+OK\r\n+PONG\r\n");
}

#[test]
fn active_expiry_deletes_many_expired_keys() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for n in 0..20_000 {
        rig.ask(client, &format!("SET key:{n} v PX 1000"));
    }
    rig.ask(client, "SET forever v");
    rig.advance_ms(1500);
    rig.expect(client, "DBSIZE", ":1\r\n");
    assert_eq!(rig.stat(client, "expired_keys"), 20_000);
    rig.expect_contains(client, "INFO keyspace", "db0:keys=1,expires=0,avg_ttl=0");
}

#[test]
fn allocator_sample_is_wanted_only_after_much_work_or_near_a_limit() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 1gb").with_clients();
    let large = format!("SET key {}", "v".repeat(500_000));
    for (command, millis, is_wanted) in [
        ("SET key value", 1, false),
        ("GET key", 50, true),
        ("GET key", 1, false),
        (&large, 1, true),
        ("CONFIG SET maxmemory 100mb", 1, false),
        ("CONFIG SET maxmemory 15mb", 1, true),
    ] {
        rig.plane.set_memory_stats(allocated(10_000_000));
        rig.ask(client, command);
        rig.plane.record_lock_time(Duration::from_millis(millis));
        assert_eq!(rig.plane.wants_memory_stats(), is_wanted, "{command:.30}");
    }
}
