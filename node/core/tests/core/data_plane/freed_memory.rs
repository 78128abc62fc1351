//! `maxmemory-rss`: which keys can give memory, and when their memory is really free.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_core::{DataEvent, MemoryGauge, MemoryStats};

use super::budget::{MoveAll, Process, data, fill, set};
use crate::support::net::Net;
use crate::support::{Rig, encode, encode_args};

const OK: &str = "+OK\r\n";
const MB: u64 = 1 << 20;

fn measure(rig: &mut Rig, resident: u64, waste: u64) -> Process {
    let process = Process::default();
    rig.plane.set_memory_gauge(Box::new(process.clone()));
    rig.plane.set_defrag_hint(Box::new(MoveAll));
    process.set(rig, resident, waste);
    process
}

/// Returns a primary and a replica. Fragmentation takes a fifth of the replica's budget.
fn fragmented_replica(resident: u64) -> (Net, Process) {
    let mut net = Net::replicated("");
    (0..500).for_each(|key| net.expect(0, &set(key), OK));
    net.expect(0, "SETRANGE source 2500000 x", ":2500001\r\n");
    net.expect(1, "CONFIG SET maxmemory-rss 20mb", OK);
    let process = measure(&mut net.rigs[1], resident, 20);
    (net, process)
}

#[test]
fn volatile_policy_evicts_only_for_what_the_keys_with_a_ttl_can_give() {
    let text = "maxmemory-rss 20mb\nmaxmemory-policy volatile-lru\n";
    let (mut rig, [client, uploader]) = Rig::standalone(text).with_clients();
    assert_eq!(fill(&mut rig, client, 1200), 1200);
    (0..300).for_each(|key| rig.expect(client, &format!("EXPIRE key:{key} 999"), ":1\r\n"));
    rig.expect_prefix(client, "SETRANGE large 6000000 x", "-OOM");
    let request = encode_args(["SET", "large", &"v".repeat(6_000_000)]);
    assert_eq!(rig.send(uploader, &request[..1000]), "");
    assert!(rig.send(uploader, &request[1000..]).starts_with("-OOM"));
    rig.advance_ms(500);
    assert_eq!(rig.stat(client, "evicted_keys"), 0);

    rig.expect(client, "SETRANGE large 2500000 x", "");
    rig.advance_ms(500);
    rig.expect_output(client, ":2500001\r\n");
}

#[test]
fn write_waits_for_the_pages_of_keys_that_are_already_gone() {
    let (mut rig, client, process) =
        super::budget::measured("maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n");
    (0..500).for_each(|key| rig.expect(client, &format!("DEL key:{key}"), ":1\r\n"));
    process.set(&mut rig, 80, 45);
    let other = rig.client();
    rig.expect(client, "SETRANGE large 5000000 x", "");
    rig.ask(other, "SELECT 1");
    rig.ask(other, "SET small 1");
    rig.advance_ms(500);
    rig.expect_output(client, "");
    process.set(&mut rig, 35, 0);
    rig.advance_ms(500);
    rig.expect_output(client, ":5000001\r\n");
}

#[test]
fn replica_delays_a_large_effect_or_transaction_until_it_has_defragmented() {
    let append = format!("APPEND large {}", "v".repeat(10_000));
    let transaction = [
        &["MULTI"][..],
        &[append.as_str(); 250],
        &["APPEND large x", "EXEC"],
    ]
    .concat();
    for commands in [
        &["SETRANGE large 2500000 x"][..],
        &["COPY source large"],
        &transaction,
    ] {
        let (mut net, process) = fragmented_replica(90);
        commands.iter().for_each(|it| _ = net.ask(0, it));
        net.advance_ms(4000);
        net.expect(1, "EXISTS large", ":0\r\n");
        process.set(&mut net.rigs[1], 70, 0);
        net.advance_ms(300);
        net.expect(1, "STRLEN large", ":2500001\r\n");
        assert!(!net.rigs[1].logged("CRITICAL"));
        assert_eq!(net.info(0, "sync_full"), "1");
    }
}

#[test]
fn replica_delays_a_large_effect_while_its_snapshot_holds_the_memory() {
    let (mut net, process) = fragmented_replica(70);
    net.expect(1, "CONFIG SET rdb-key-save-delay 1000000", OK);
    net.ask(1, "BGSAVE");
    net.expect(0, "FLUSHDB", OK);
    process.set(&mut net.rigs[1], 90, 0);
    net.expect(0, "SETRANGE large 2500000 x", ":2500001\r\n");
    for _ in 0..5 {
        net.advance_ms(1000);
        process.set(&mut net.rigs[1], 90, 0);
    }
    net.expect(1, "EXISTS large", ":0\r\n");
    process.set(&mut net.rigs[1], 70, 0);
    net.advance_ms(300);
    net.expect(1, "STRLEN large", ":2500001\r\n");
}

#[test]
fn small_transactions_do_not_wait_for_the_memory_of_the_input_behind_them() {
    let (mut net, _) = fragmented_replica(90);
    let transaction = ["MULTI", &set(0), "INCR count", "EXEC"].map(encode);
    let input = transaction.concat().repeat(300);
    net.rigs[1].primary_link(shoal_core::PrimaryLinkInput::Bytes(&input));
    assert_eq!(net.ask_locally(1, "GET count"), "$3\r\n300\r\n");
}

#[test]
fn replica_that_can_free_nothing_applies_a_large_effect_at_once() {
    let (mut net, process) = fragmented_replica(90);
    process.set(&mut net.rigs[1], 90, 0);
    net.expect(0, "SETRANGE large 30000000 x", ":30000001\r\n");
    net.expect(1, "STRLEN large", ":30000001\r\n");
}

#[test]
fn replica_delays_small_writes_for_a_limited_time_while_buffers_exhaust_its_budget() {
    let mut net = Net::replicated("");
    net.expect(1, "CONFIG SET maxmemory-rss 20mb", OK);
    let process = measure(&mut net.rigs[1], 70, 0);
    net.rigs[1].plane.share_memory_with_proxy(2 * MB, 0);
    process.set(&mut net.rigs[1], 98, 0);
    net.expect(0, "SET first 1", OK);
    net.expect(1, "EXISTS first", ":0\r\n");
    net.advance_ms(3100);
    process.set(&mut net.rigs[1], 99, 0);
    net.expect(0, "SET second 1", OK);
    net.expect(1, "EXISTS first second", ":2\r\n");
}

#[test]
fn read_under_pressure_waits_for_unread_replies_that_exceed_the_headroom() {
    let (mut rig, first, process) = super::budget::measured("maxmemory-rss 20mb\n");
    let (second, push) = (rig.client(), format!("RPUSH list {}", "v".repeat(1000)));
    (0..100).for_each(|_| _ = rig.ask(first, &push));
    process.set(&mut rig, 98, 0);
    // Together, these replies take most of the output that any budget allows.
    for reader in [first, rig.client()] {
        rig.write(reader, &encode("LRANGE list 0 99"));
        rig.plane.set_memory_stats(process.clone().release());
    }
    rig.write(second, &encode("LRANGE list 0 79"));
    assert!(rig.plane.take_output(second, 4096).is_none());
    assert!(rig.read(first).starts_with("*100\r\n"));
    rig.advance_ms(100);
    assert!(rig.read(second).starts_with("*80\r\n"));
}

#[test]
fn replica_stops_reading_a_large_command_while_it_defragments() {
    let (mut net, process) = fragmented_replica(90);
    let replica = &mut net.rigs[1];
    let is_paused = |rig: &Rig| {
        rig.events.iter().rev().find_map(|it| match it {
            DataEvent::PausePrimaryLink(paused) => Some(*paused),
            _ => None,
        })
    };
    let command = encode_args(["SET", "large", &"v".repeat(4 << 20)]);
    replica.primary_link(shoal_core::PrimaryLinkInput::Bytes(&command[..3 << 20]));
    process.set(replica, 97, 20);
    replica.advance_ms(50);
    assert_eq!(is_paused(replica), Some(true));
    process.set(replica, 70, 0);
    replica.advance_ms(300);
    assert_eq!(is_paused(replica), Some(false));
}

#[test]
fn replica_defragments_the_memory_that_its_primary_can_refill() {
    let (mut net, _) = fragmented_replica(80);
    assert_ne!(net.info(1, "active_defrag_hits"), "0");
}

#[test]
fn replay_of_an_aof_waits_while_fragmentation_occupies_the_data_limit() {
    let text = "maxmemory-rss 20mb\nappendonly yes\nappendfsync always\n";
    let (mut before, [client]) = Rig::boot(text, Default::default()).with_clients();
    assert_eq!(fill(&mut before, client, 1000), 1000);
    let mut rig = Rig::from_disk(text, before.disk);
    let process = measure(&mut rig, 45, 20);
    assert!(rig.plane.keyspace().total_keys() < 100);
    process.set(&mut rig, 25, 0);
    rig.advance_ms(200);
    assert_eq!(rig.plane.keyspace().total_keys(), 1000);
}

#[test]
fn free_pages_are_released_once_the_room_of_a_command_does_not_fit_beside_them() {
    struct FreePages(u64, Arc<AtomicU64>);

    impl MemoryGauge for FreePages {
        fn resident(&mut self) -> u64 {
            self.0 + self.1.load(Ordering::Relaxed)
        }

        fn release(&mut self) -> MemoryStats {
            self.1.store(0, Ordering::Relaxed);
            MemoryStats {
                rss: self.0,
                ..MemoryStats::default()
            }
        }
    }

    for (free, kept) in [(100 * MB, 100 * MB), (500 * MB, 0)] {
        let mut rig = Rig::standalone("maxmemory-rss 1gb\n");
        let pages = Arc::new(AtomicU64::new(free));
        rig.plane
            .set_memory_gauge(Box::new(FreePages(data(&rig), pages.clone())));
        rig.plane.set_memory_stats(MemoryStats::default());
        assert_eq!(pages.load(Ordering::Relaxed), kept);
    }
}

#[test]
fn metadata_of_the_allocator_does_not_pass_for_free_pages() {
    struct Metadata;

    impl MemoryGauge for Metadata {
        fn resident(&mut self) -> u64 {
            19 * MB
        }

        fn release(&mut self) -> MemoryStats {
            MemoryStats {
                rss: 19 * MB,
                resident: 19 * MB,
                active: 16 * MB,
                allocated: 12 * MB,
            }
        }
    }

    let (mut rig, client, _) = super::budget::measured("maxmemory-rss 20mb\n");
    rig.plane.set_memory_gauge(Box::new(Metadata));
    rig.plane.set_memory_stats(Metadata.release());
    assert_eq!(rig.stat(client, "active_defrag_running"), 75);
}

#[test]
fn lowered_data_limit_recovers_at_the_usual_level_of_a_small_node() {
    let (mut rig, client, process) =
        super::budget::measured("maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n");
    let usual = rig.stat(client, "maxmemory_effective");
    process.set(&mut rig, 96, 0);
    rig.advance_ms(1100);
    assert!(rig.stat(client, "maxmemory_effective") < usual);
    process.set(&mut rig, 93, 0);
    fill(&mut rig, client, 2000);
    assert_eq!(rig.stat(client, "maxmemory_effective"), usual);
}

#[test]
fn minimum_of_the_pool_shrinks_when_overhead_has_taken_its_memory() {
    let (mut rig, client, process) = super::budget::measured("maxmemory-rss 20mb\n");
    for (resident, percent) in [(93, 4), (97, 2)] {
        process.set(&mut rig, resident, 0);
        assert_eq!(rig.stat(client, "mem_pool_size"), 20 * MB / 100 * percent);
    }
}

#[test]
fn full_resync_ends_a_rewrite_that_would_keep_the_old_keys() {
    let mut net = Net::start(2, "rdbcompression no\n");
    net.expect(1, "CONFIG SET appendonly yes", OK);
    net.advance_ms(1000);
    // A small snapshot would be loaded beside the old keys.
    net.expect(0, "SETRANGE new 2000000 x", ":2000001\r\n");
    (0..100).for_each(|key| net.expect(1, &set(key), OK));
    net.expect(1, "CONFIG SET rdb-key-save-delay 1000000", OK);
    net.expect_prefix(1, "BGREWRITEAOF", "+Background");
    net.replicate(1, 0);
    let line = |text| net.rigs[1].log.iter().position(|it| it.contains(text));
    assert!(line("Killing running AOF rewrite").unwrap() < line("Flushing old data").unwrap());

    net.advance_ms(5000);
    assert_eq!(net.info(1, "aof_rewrite_in_progress"), "0");
    assert_eq!(net.info(1, "aof_rewrite_scheduled"), "0");
    assert_eq!(net.info(1, "aof_last_bgrewrite_status"), "ok");
}
