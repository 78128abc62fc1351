//! A node at its limits: the memory that it frees, the clients that it spares, and its `INFO`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_core::{ClientId, MemoryDisk, MemoryGauge, MemoryStats, PeerInfo};

use crate::support::{Rig, encode_args};

const MB: u64 = 1 << 20;
const BUDGET: u64 = 20 * MB;
const DATA_LIMIT: u64 = BUDGET / 100 * 85 - 5 * MB;
const CACHE: &str = "maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n";
const OK: &str = "+OK\r\n";

/// The resident memory of a process without fragmentation, as a percentage of the budget.
#[derive(Clone)]
struct Resident(Arc<AtomicU64>);

impl Resident {
    fn install(rig: &mut Rig, percent: u64) -> Self {
        let resident = Self(Arc::new(percent.into()));
        rig.plane.set_memory_gauge(Box::new(resident.clone()));
        rig.plane.set_memory_stats(resident.clone().release());
        resident
    }
}

impl MemoryGauge for Resident {
    fn resident(&mut self) -> u64 {
        BUDGET / 100 * self.0.load(Ordering::Relaxed)
    }

    fn release(&mut self) -> MemoryStats {
        let rss = self.resident();
        MemoryStats {
            rss,
            allocated: rss,
            active: rss,
            resident: rss,
        }
    }
}

fn set(key: &str, len: u64) -> Vec<u8> {
    encode_args([b"SET", key.as_bytes(), &vec![b'v'; len as usize]])
}

fn data(rig: &Rig) -> u64 {
    rig.plane.keyspace().memory_used() as u64
}

/// Returns a cache at its data limit.
fn full_cache(has_backlog: bool, has_aof: bool) -> (Rig, ClientId) {
    let aof = if has_aof { "yes" } else { "no" };
    let text = format!("{CACHE}appendonly {aof}\nrepl-diskless-sync no\nrepl-backlog-size 16kb\n");
    let (mut rig, [client]) = Rig::boot(&text, MemoryDisk::default()).with_clients();
    if has_backlog {
        let replica = rig.replica();
        rig.disconnect(replica);
    }
    for key in 0..1400 {
        assert_eq!(rig.send(client, &set(&format!("key:{key}"), 10_000)), OK);
    }
    assert!(data(&rig).abs_diff(DATA_LIMIT) < 50_000, "{}", data(&rig));
    (rig, client)
}

#[test]
fn full_cache_makes_room_for_the_copies_of_a_large_request_while_it_arrives() {
    const LEN: u64 = 5 * MB / 2;
    for (has_backlog, has_aof) in [(false, false), (true, false), (false, true), (true, true)] {
        let (mut rig, client) = full_cache(has_backlog, has_aof);
        let (before, request) = (data(&rig), set("large", LEN));
        let (most, last) = request.split_at(request.len() - 10);
        for part in most.chunks(1 << 18) {
            rig.send(client, part);
            rig.advance_ms(5);
        }
        // Only what exceeds three quarters of the pool displaces keys.
        let copies = u64::from(has_backlog) + u64::from(has_aof);
        let expected = (1 + copies) * LEN - BUDGET / 100 * 9 / 4 * 3;
        let evicted = before - data(&rig);
        assert!(evicted.abs_diff(expected) < MB / 8, "{evicted} {expected}");
        assert_eq!(rig.send(client, last), OK);
        rig.expect(client, "STRLEN large", &format!(":{LEN}\r\n"));
    }
}

#[test]
fn request_is_refused_if_its_copies_cannot_fit() {
    let refused = "-OOM The request does not fit into 'maxmemory-rss'\r\n";
    // Three quarters of the data limit are 9 MiB.
    for (has_aof, expected) in [(false, "+OK\r\n"), (true, refused)] {
        let (mut rig, client) = full_cache(true, has_aof);
        let request = set("large", 4 * MB);
        rig.send(client, &request[..100]);
        assert_eq!(rig.send(client, &request[100..]), expected);
    }
}

#[test]
fn relief_lowers_the_data_limit_although_a_write_has_just_exceeded_it() {
    let (mut rig, client) = full_cache(false, false);
    let resident = Resident::install(&mut rig, 96);
    rig.advance_ms(600);
    assert_eq!(rig.stat(client, "maxmemory_effective"), DATA_LIMIT);
    // The next measurement follows the write, and precedes the evictions for it.
    resident.0.store(99, Ordering::Relaxed);
    rig.expect(client, "SETRANGE new 200000 x", ":200001\r\n");
    let limit = rig.stat(client, "maxmemory_effective");
    let expected = DATA_LIMIT + 200_000 - BUDGET / 100 * 5;
    assert!(limit.abs_diff(expected) < 50_000, "{limit} {expected}");
}

#[test]
fn relief_closes_a_large_transaction_unless_its_client_has_no_evict() {
    let (mut rig, [spared, other]) = Rig::standalone(CACHE).with_clients();
    rig.expect(spared, "CLIENT NO-EVICT ON", OK);
    for (client, writes) in [(spared, 20), (other, 10)] {
        rig.multi(client, &[]);
        rig.send(client, &set("key", 100_000).repeat(writes));
    }
    Resident::install(&mut rig, 96);
    rig.advance_ms(900);
    assert!(rig.closed.is_empty());
    rig.advance_ms(1500);
    assert!(rig.closed.iter().eq([&other]), "{:?}", rig.closed);
}

fn guest(rig: &mut Rig) -> ClientId {
    let peer = PeerInfo {
        addr: "127.0.0.1:50000".into(),
        ..PeerInfo::default()
    };
    rig.advance_ms(1);
    let client = rig.plane.connect_with_reserve(rig.now, peer);
    rig.drain();
    client.expect("room in the reserve")
}

fn operator(rig: &mut Rig) -> ClientId {
    let client = guest(rig);
    rig.expect_contains(client, "INFO clients", "maxclients:1");
    client
}

#[test]
fn operators_are_spared_only_up_to_half_of_the_reserve() {
    for count in [16, 17, 32] {
        let (mut rig, [_]) = Rig::standalone("maxclients 1\n").with_clients();
        let mut operators: Vec<_> = (0..count).map(|_| operator(&mut rig)).collect();
        let newest = operators[count - 16..].to_vec();
        for _ in 0..100 {
            guest(&mut rig);
        }
        operators.retain(|it| !rig.closed.contains(it));
        assert_eq!(operators, newest);
    }
}

#[test]
fn operator_in_the_reserve_is_closed_after_a_minute_of_silence() {
    let (mut rig, [_]) = Rig::standalone("maxclients 1\n").with_clients();
    let client = operator(&mut rig);
    rig.advance_ms(59_000);
    assert!(rig.closed.is_empty());
    rig.advance_ms(2000);
    rig.expect_output(client, "-ERR max number of clients reached\r\n");
    assert!(rig.closed.contains(&client));
}

/// Lets six seconds pass, and returns the limits that have acted for at least five.
fn lasting_limits(rig: &mut Rig) -> Vec<String> {
    rig.advance_ms(6000);
    let client = rig.client();
    let acting = rig.info(client, "limits_acting_ms");
    let pairs = acting.split(',').filter_map(|pair| pair.split_once('='));
    let lasting = pairs.filter(|(_, millis)| millis.parse().is_ok_and(|it: u64| it >= 5000));
    lasting.map(|(name, _)| name.to_owned()).collect()
}

#[test]
fn info_names_out_of_memory_until_keys_are_deleted() {
    let (mut rig, [client]) = Rig::standalone("maxmemory 4mb\n").with_clients();
    rig.ask(client, "SETRANGE key 5000000 x");
    rig.expect_prefix(client, "SET a 1", "-OOM");
    assert!(lasting_limits(&mut rig).contains(&"out-of-memory".into()));
    rig.expect(client, "DEL key", ":1\r\n");
    assert_eq!(lasting_limits(&mut rig), [""; 0]);
}

#[test]
fn info_names_the_disk_while_the_aof_cannot_be_written() {
    let (mut rig, [client]) = Rig::boot("appendonly yes\n", MemoryDisk::default()).with_clients();
    rig.disk_is_full = true;
    rig.ask_and_run(client, "SET a 1");
    assert_eq!(lasting_limits(&mut rig), ["disk"]);
    rig.expect_prefix(client, "SET a 2", "-MISCONF");
}

#[test]
fn info_names_the_aof_backlog_while_writes_wait_for_the_disk() {
    let text = "appendonly yes\nappendfsync no\nauto-aof-rewrite-percentage 0\n";
    let (mut rig, [client]) = Rig::boot(text, MemoryDisk::default()).with_clients();
    rig.disk_stalls = true;
    let write = set("key", 4 * MB);
    assert!((0..100).any(|_| rig.send(client, &write) != OK));
    assert_eq!(lasting_limits(&mut rig), ["aof-backlog"]);
    rig.resume_disk();
    assert_eq!(lasting_limits(&mut rig), [""; 0]);
}

#[test]
fn buffer_of_a_stalled_subscriber_grows_in_small_steps() {
    let (mut rig, [client, subscriber]) = Rig::standalone("").with_clients();
    rig.ask(subscriber, "SUBSCRIBE news");
    let (mut before, mut expected) = (rig.stat(client, "mem_clients_normal"), String::new());
    for index in 0..500 {
        let text = format!("{index:01000}");
        rig.expect(client, &format!("PUBLISH news {text}"), ":1\r\n");
        expected.extend([
            "*3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$1000\r\n",
            &text,
            "\r\n",
        ]);
        let after = rig.stat(client, "mem_clients_normal");
        assert!(after < before + 100_000, "{before} to {after}");
        before = after;
    }
    assert!(before > 500_000);
    assert_eq!(rig.read(subscriber), expected);
}

#[test]
fn string_that_is_built_in_pieces_can_fill_the_data_limit() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    let append = format!("APPEND key {}", "v".repeat(1 << 16));
    for _ in 0..(DATA_LIMIT - 2 * MB) >> 16 {
        rig.expect_prefix(client, &append, ":");
    }
}

#[test]
fn stalled_subscribers_are_closed_before_a_publisher_that_holds_more() {
    let (mut rig, [client]) = Rig::standalone(CACHE).with_clients();
    for _ in 0..100 {
        let subscriber = rig.client();
        rig.ask(subscriber, "SUBSCRIBE news");
    }
    let publish = |len| encode_args([&b"PUBLISH"[..], b"news", &vec![b'm'; len]]);
    rig.send(client, &publish(20_000));
    rig.send(client, &publish(50_000)[..45_000]);
    Resident::install(&mut rig, 99);
    rig.drain();
    assert!(!rig.closed.is_empty() && !rig.closed.contains(&client));
}
