//! `maxmemory-rss`: the data limit, and the steps that keep resident memory within the budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_core::shoal_keyspace::{Allocation, DefragHint};
use shoal_core::{ClientId, DataEvent, MemoryGauge, MemoryStats};

use crate::support::net::Net;
use crate::support::{Rig, assert_contains, encode, encode_args};

const MB: u64 = 1 << 20;
const CACHE: &str = "maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n";
/// The data limit of a budget of 20 MiB.
const DATA_LIMIT: u64 = 20 * MB / 100 * 85 - 5 * MB;
const OK: &str = "+OK\r\n";
const NO_ROOM: &str = "-OOM The reply does not fit into 'maxmemory-rss'\r\n";

/// The resident memory and the fragmentation of a process, as a test sets them.
#[derive(Clone, Default)]
pub(super) struct Process(Arc<[AtomicU64; 2]>);

impl Process {
    /// Makes a node measure `resident` percent of 20 MiB.
    pub(super) fn install(rig: &mut Rig, resident: u64) -> Self {
        let process = Self::default();
        rig.plane.set_memory_gauge(Box::new(process.clone()));
        process.set(rig, resident, 0);
        process
    }

    /// Sets both as percentages of 20 MiB, and passes a sample to the node.
    pub(super) fn set(&self, rig: &mut Rig, resident: u64, waste: u64) {
        self.0[0].store(20 * MB / 100 * resident + 1, Ordering::Relaxed);
        self.0[1].store(20 * MB / 100 * waste, Ordering::Relaxed);
        rig.plane.set_memory_stats(self.clone().release());
        rig.advance_ms(1);
    }
}

impl MemoryGauge for Process {
    fn resident(&mut self) -> u64 {
        self.0[0].load(Ordering::Relaxed)
    }

    fn release(&mut self) -> MemoryStats {
        let rss = self.resident();
        MemoryStats {
            rss,
            allocated: rss - self.0[1].load(Ordering::Relaxed),
            active: rss,
            resident: rss,
        }
    }
}

pub(super) struct MoveAll;

impl DefragHint for MoveAll {
    fn should_move(&mut self, _: Allocation<'_>) -> bool {
        true
    }
}

/// Returns a node with 10 MB of keys, whose resident memory the test sets.
pub(super) fn measured(text: &str) -> (Rig, ClientId, Process) {
    let (mut rig, [client]) = Rig::standalone(text).with_clients();
    assert_eq!(fill(&mut rig, client, 1000), 1000);
    let process = Process::default();
    rig.plane.set_memory_gauge(Box::new(process.clone()));
    rig.plane.set_defrag_hint(Box::new(MoveAll));
    process.set(&mut rig, 70, 0);
    (rig, client, process)
}

pub(super) fn set(key: usize) -> String {
    format!("SET key:{key} {}", "v".repeat(10_000))
}

/// Writes `count` values of 10 kB, and returns the number of writes that succeeded.
pub(super) fn fill(rig: &mut Rig, client: ClientId, count: usize) -> usize {
    (0..count)
        .filter(|key| rig.ask(client, &set(*key)) == OK)
        .count()
}

pub(super) fn data(rig: &Rig) -> u64 {
    rig.plane.keyspace().memory_used() as u64
}

fn acting(rig: &mut Rig) -> String {
    let client = rig.client();
    rig.info(client, "limits_acting_ms")
}

/// Returns the driver's last instruction about reading from `client`.
fn is_input_paused(rig: &Rig, client: ClientId) -> bool {
    let last = rig.events.iter().rev().find_map(|event| match event {
        DataEvent::PauseInput { client: it, paused } if *it == client => Some(*paused),
        _ => None,
    });
    last.unwrap_or(false)
}

#[test]
fn large_request_waits_for_defragmentation_even_under_lasting_pressure() {
    let (mut rig, client, process) = measured(CACHE);
    let request = encode_args(["SET", "large", &"v".repeat(2_000_000)]);
    process.set(&mut rig, 96, 10);
    rig.send(client, &request[..1_200_000]);
    rig.advance_ms(3500);
    assert!(is_input_paused(&rig, client));
    process.set(&mut rig, 70, 0);
    rig.advance_ms(100);
    assert!(!is_input_paused(&rig, client));
    assert_eq!(rig.send(client, &request[1_200_000..]), OK);
}

#[test]
fn large_request_waits_for_a_limited_time_and_not_on_a_full_node() {
    for (text, millis) in [(CACHE, 31_000), ("maxmemory-rss 20mb\n", 20)] {
        let (mut rig, client, process) = measured(text);
        fill(&mut rig, client, 1400);
        process.set(&mut rig, 96, 10);
        let request = encode_args(["EXISTS", &"k".repeat(2_000_000)]);
        rig.send(client, &request[..1_100_000]);
        let mut steps = 0..millis / 20;
        while is_input_paused(&rig, client) {
            assert!(steps.next().is_some(), "{text}");
            rig.advance_ms(20);
        }
    }
}

#[test]
fn replay_of_an_aof_waits_only_for_defragmentation_that_can_end_the_pressure() {
    let text = format!("{CACHE}appendonly yes\nappendfsync always\n");
    for (resident, waste, waits) in [(97, 10, true), (80, 10, false), (150, 10, false)] {
        let (mut before, [client]) = Rig::boot(&text, Default::default()).with_clients();
        assert_eq!(fill(&mut before, client, 1000), 1000);
        let (mut rig, process) = (Rig::from_disk(&text, before.disk), Process::default());
        rig.plane.set_memory_gauge(Box::new(process.clone()));
        rig.plane.set_defrag_hint(Box::new(MoveAll));
        process.set(&mut rig, resident, waste);
        assert_eq!(rig.plane.keyspace().total_keys() < 100, waits, "{resident}");
        if waits {
            process.set(&mut rig, 80, 0);
            rig.advance_ms(200);
            assert_eq!(rig.plane.keyspace().total_keys(), 1000);
        }
    }
}

#[test]
fn cache_evicts_at_the_data_limit_and_info_names_the_limit() {
    let (mut rig, [client]) = Rig::standalone(CACHE).with_clients();
    assert_eq!(acting(&mut rig), "");
    assert_eq!(fill(&mut rig, client, 2000), 2000);
    assert!(data(&rig).abs_diff(DATA_LIMIT) < 30_000, "{}", data(&rig));
    assert_eq!(rig.stat(client, "maxmemory"), 0);
    assert_eq!(rig.stat(client, "maxmemory_rss"), 20 * MB);
    assert_eq!(rig.stat(client, "maxmemory_effective"), DATA_LIMIT);
    rig.advance_ms(1500);
    rig.ask_all(client, &[&set(2001), &set(2002)]);
    assert_eq!(acting(&mut rig), "maxmemory-rss=1500");
    rig.advance_ms(2500);
    assert_eq!(acting(&mut rig), "");
    assert_contains(&rig.info(client, "limits_total_ms"), "maxmemory-rss=1500,");
}

#[test]
fn node_without_eviction_refuses_writes_at_the_data_limit_even_in_a_pipeline() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    let grow = |key| encode(&format!("SETRANGE key:{key} 100000 x"));
    let replies = rig.send(client, &(0..400).flat_map(grow).collect::<Vec<_>>());
    assert!(replies.ends_with("> 'maxmemory'.\r\n"), "{replies}");
    assert!(data(&rig).abs_diff(DATA_LIMIT) < 300_000, "{}", data(&rig));
    rig.expect(client, "STRLEN key:0", ":100001\r\n");
    rig.expect(client, "DEL key:0 key:1 key:2", ":3\r\n");
    rig.expect(client, "SET a b", OK);
}

#[test]
fn auto_stands_for_the_limit_of_the_container() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    assert_eq!(rig.stat(client, "maxmemory_rss"), 0);
    rig.plane.set_container_memory(Some(1024 * MB));
    assert_eq!(rig.stat(client, "maxmemory_rss"), 1024 * MB);
    rig.expect(client, "CONFIG SET maxmemory 768mb", OK);
    assert_eq!(rig.stat(client, "maxmemory_effective"), 768 * MB);
    assert!(!rig.logged("WARNING"));

    rig.expect(client, "CONFIG SET maxmemory 1gb", OK);
    assert!(rig.logged("'maxmemory-rss' leaves only 854 MiB for data"));
    for (index, size) in ["0", "5gb"].into_iter().enumerate() {
        rig.expect(client, &format!("CONFIG SET maxmemory-rss {size}"), OK);
        assert_eq!(rig.count_logged("The kernel will kill"), index + 1);
    }
    for invalid in ["512", "-1", "1tb", "\"\""] {
        rig.expect_prefix(
            client,
            &format!("CONFIG SET maxmemory-rss {invalid}"),
            "-ERR",
        );
    }
}

#[test]
fn replica_keeps_keys_beyond_its_budget() {
    let mut net = Net::replicated("");
    let options = "maxmemory-rss 4mb maxmemory-policy allkeys-lru replica-ignore-maxmemory no";
    net.expect(1, &format!("CONFIG SET {options}"), OK);
    for key in 0..600 {
        net.expect(0, &set(key), OK);
    }
    net.advance_ms(3000);
    net.expect(1, "DBSIZE", ":600\r\n");
    assert_eq!(net.info(0, "sync_full"), "1");
    assert_contains(&net.info(1, "limits_acting_ms"), "memory-pressure=");
}

#[test]
fn replica_delays_a_large_write_for_a_limited_time_while_it_defragments() {
    // The long wait is only for a write that defragmentation can bring within the budget.
    for (resident, millis) in [(70, 300), (130, 3300), (90, 29_500)] {
        let mut net = Net::replicated("");
        (0..500).for_each(|key| net.expect(0, &set(key), OK));
        net.expect(1, "CONFIG SET maxmemory-rss 20mb", OK);
        let (process, replica) = (Process::default(), &mut net.rigs[1]);
        replica.plane.set_memory_gauge(Box::new(process.clone()));
        replica.plane.set_defrag_hint(Box::new(MoveAll));
        process.set(replica, 90, 20);
        net.expect(0, &format!("SET large {}", "v".repeat(2 << 20)), OK);
        net.advance_ms(1000);
        net.expect(1, "EXISTS large", ":0\r\n");
        process.set(&mut net.rigs[1], resident, 20);
        net.advance_ms(millis);
        net.expect(1, "EXISTS large", ":1\r\n");
    }
}

#[test]
fn replica_applies_its_delayed_write_when_the_primary_disconnects_or_it_is_promoted() {
    assert!(is_applied_after(
        |replica| replica.primary_link(shoal_core::PrimaryLinkInput::Closed)
    ));
    assert!(is_applied_after(|replica| {
        let client = replica.client();
        replica.expect(client, "REPLICAOF NO ONE", OK);
    }));
    assert!(is_applied_after(|replica| {
        let client = replica.client();
        replica.multi(client, &["REPLICAOF NO ONE"]);
        replica.expect(client, "EXEC", "*1\r\n+OK\r\n");
    }));
}

#[test]
fn delayed_write_to_a_watched_key_aborts_the_promoting_transaction() {
    assert!(is_applied_after(|replica| {
        let client = replica.client();
        replica.expect(client, "WATCH large", OK);
        replica.multi(client, &["SLAVEOF NO ONE"]);
        replica.expect(client, "EXEC", "*-1\r\n");
    }));
}

#[test]
fn replica_applies_its_delayed_write_if_the_link_ends_right_after_the_pressure() {
    assert!(is_applied_after(|replica| {
        let client = replica.client();
        replica.expect(client, "CONFIG SET maxmemory-rss 1gb", OK);
        replica.primary_link(shoal_core::PrimaryLinkInput::Closed);
    }));
}

/// Fills a replica's budget with fragmentation, so that a write of 2 MiB has to wait.
pub(super) fn fragment(replica: &mut Rig) {
    let (process, client) = (Process::default(), replica.client());
    replica.expect(client, "CONFIG SET maxmemory-rss 20mb", OK);
    replica.plane.set_memory_gauge(Box::new(process.clone()));
    replica.plane.set_defrag_hint(Box::new(MoveAll));
    process.set(replica, 90, 20);
}

/// Puts a node with a budget of 20 MiB under pressure, so that the next write waits.
pub(super) fn slow_writes(rig: &mut Rig) {
    let process = Process::default();
    rig.plane.set_memory_gauge(Box::new(process.clone()));
    process.set(rig, 70, 0);
    process.set(rig, 96, 20);
}

/// Returns whether a replica has a write that it was delaying when `end` ran.
fn is_applied_after(end: fn(&mut Rig)) -> bool {
    let mut net = Net::replicated("");
    (0..500).for_each(|key| net.expect(0, &set(key), OK));
    fragment(&mut net.rigs[1]);
    net.expect(0, &format!("SET large {}", "v".repeat(2 << 20)), OK);
    net.advance_ms(100);
    net.expect(1, "EXISTS large", ":0\r\n");
    let replica = &mut net.rigs[1];
    end(replica);
    let client = replica.client();
    replica.ask(client, "EXISTS large") == ":1\r\n"
}

#[test]
fn budget_hastens_defragmentation_even_if_that_is_off() {
    let (mut rig, client, process) = measured(&format!("{CACHE}activedefrag no\n"));
    for (resident, effort) in [(87, 0), (88, 25), (91, 50), (94, 75)] {
        process.set(&mut rig, resident, 20);
        assert_eq!(rig.stat(client, "active_defrag_running"), effort);
    }
}

#[test]
fn growth_under_pressure_slows_writes_but_not_reads() {
    let (mut rig, writer, process) = measured(CACHE);
    let reader = rig.client();
    process.set(&mut rig, 96, 20);
    rig.expect(writer, "SET a 1", "");
    assert_eq!(rig.info(reader, "paused_reason"), "memory_pressure");
    rig.expect(reader, "STRLEN key:1", ":10000\r\n");
    // A client that does not wait for replies is not read any further.
    rig.expect(writer, &format!("SET b {}", "v".repeat(300_000)), "");
    assert!(is_input_paused(&rig, writer));

    rig.advance_ms(260);
    rig.expect_output(writer, &OK.repeat(2));
    assert!(!is_input_paused(&rig, writer));
    assert_contains(&acting(&mut rig), "memory-pressure=2");
    assert_eq!(rig.stat(reader, "evicted_keys"), 0);
}

#[test]
fn other_memory_lowers_the_data_limit_until_it_is_freed() {
    let (mut rig, client, process) = measured(CACHE);
    let before = data(&rig);
    process.set(&mut rig, 96, 0);
    rig.advance_ms(900);
    assert_eq!(data(&rig), before);
    rig.advance_ms(200);
    let evicted = before - data(&rig);
    assert!(evicted.abs_diff(20 * MB / 100 * 2) < 30_000, "{evicted}");
    assert!(rig.logged("Lowering the data limit"));

    // The evicted keys are fragmentation now, and cause no further evictions.
    process.set(&mut rig, 96, 5);
    rig.advance_ms(1100);
    assert_eq!(before - data(&rig), evicted);
    process.set(&mut rig, 70, 0);
    assert_eq!(rig.stat(client, "maxmemory_effective"), DATA_LIMIT);
}

#[test]
fn exhausted_node_holds_writes_and_then_refuses_them_under_any_policy() {
    let (mut rig, client, process) = measured(CACHE);
    process.set(&mut rig, 99, 30);
    rig.expect(client, "SET a 1", "");
    rig.advance_ms(2500);
    rig.expect_output(client, "");
    process.set(&mut rig, 80, 0);
    rig.expect_output(client, OK);

    process.set(&mut rig, 99, 30);
    rig.expect(client, "SET a 1", "");
    rig.advance_ms(3100);
    assert!(rig.read(client).starts_with("-OOM"));
    rig.expect_prefix(client, "SET a 1", "-OOM");
    rig.advance_ms(300);
    rig.expect(client, "DEL key:1", ":1\r\n");
    process.set(&mut rig, 80, 0);
    rig.expect(client, "SET a 1", OK);
}

#[test]
fn stalled_subscribers_are_closed_and_do_not_empty_the_cache() {
    for (maxmemory, kept_percent) in [("0", 100), ("11mb", 70)] {
        let (mut rig, [client]) =
            Rig::standalone(&format!("{CACHE}maxmemory {maxmemory}\n")).with_clients();
        fill(&mut rig, client, 1000);
        let before = data(&rig);
        for _ in 0..300 {
            let subscriber = rig.client();
            rig.ask(subscriber, "SUBSCRIBE news");
        }
        let publish = format!("PUBLISH news {}", "m".repeat(1000));
        while rig.closed.len() < 150 {
            rig.ask(client, &publish);
            rig.advance_ms(20);
        }
        assert!(!rig.closed.contains(&client));
        assert!(data(&rig) >= before / 100 * kept_percent, "{maxmemory}");
    }
}

#[test]
fn full_cache_makes_room_for_a_large_value_while_it_arrives() {
    let (mut rig, [client]) = Rig::standalone(CACHE).with_clients();
    fill(&mut rig, client, 2000);
    let request = encode_args([&b"SET"[..], b"large", &vec![b'v'; 8 << 20]]);
    let (most, last) = request.split_at(request.len() - 10);
    for part in most.chunks(1 << 18) {
        rig.send(client, part);
        rig.advance_ms(5);
    }
    // The pool holds the rest.
    assert!(data(&rig) < DATA_LIMIT - 13 * MB / 2, "{}", data(&rig));
    assert_eq!(
        rig.send(client, &[last, &encode("SET a 1")].concat()),
        OK.repeat(2)
    );
    assert!(data(&rig).abs_diff(DATA_LIMIT) < MB, "{}", data(&rig));
    rig.expect(client, "STRLEN large", ":8388608\r\n");
}

#[test]
fn upload_that_loses_its_room_to_a_demotion_gets_the_error_of_a_replica() {
    let (mut rig, [client, other]) = Rig::standalone(CACHE).with_clients();
    fill(&mut rig, client, 2000);
    let request = encode_args(["SET", "large", &"v".repeat(8 << 20)]);
    let mut parts = request.chunks(1 << 18);
    let mut reply = rig.send(client, parts.next().unwrap());
    rig.expect(other, "REPLICAOF 127.0.0.1 7000", OK);
    for _ in 0..1000 {
        rig.advance_ms(20);
        reply.push_str(&rig.read(client));
        if !reply.is_empty() {
            break;
        }
        if !is_input_paused(&rig, client) {
            reply = rig.send(client, parts.next().unwrap());
        }
    }
    assert_contains(&reply, "-READONLY");
}

#[test]
fn pipeline_behind_a_blocked_command_evicts_no_keys() {
    let (mut rig, [client, blocked]) = Rig::standalone(CACHE).with_clients();
    fill(&mut rig, client, 1000);
    rig.block(blocked, "BLPOP list 0");
    while !rig.closed.contains(&blocked) {
        rig.send(blocked, &encode("PING").repeat(20_000));
        rig.advance_ms(5);
    }
    rig.expect(client, "DBSIZE", ":1000\r\n");
}

#[test]
fn request_that_can_never_fit_is_refused_before_any_eviction() {
    let (mut rig, [client, other]) = Rig::standalone(CACHE).with_clients();
    fill(&mut rig, other, 1000);
    let request = encode_args(["SET", "a", &"v".repeat(12_000_000)]);
    let parts = request.chunks(1 << 16);
    assert_eq!(
        String::from_iter(parts.map(|part| rig.send(client, part))),
        "-OOM The request does not fit into 'maxmemory-rss'\r\n"
    );
    rig.expect(client, "PING", "+PONG\r\n");
    rig.expect(other, "DBSIZE", ":1000\r\n");
}

#[test]
fn read_whose_reply_does_not_fit_fails_but_a_shared_value_is_sent() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    rig.call(client, &[b"SET", b"large", &vec![b'v'; 8 << 20]]);
    assert!(rig.ask(client, "GET large").len() > 8 << 20);
    rig.expect(client, "MGET large large large", NO_ROOM);
    rig.expect(client, "EXISTS large", ":1\r\n");
}

#[test]
fn large_value_is_sent_while_writes_are_paused_or_commands_are_monitored() {
    let value = "v".repeat(8 << 20);
    let expected = format!("+PONG\r\n${}\r\n{value}\r\n", value.len());
    for command in ["CLIENT PAUSE 100000 WRITE", "MONITOR"] {
        let (mut rig, [client, other]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
        assert_eq!(rig.call(client, &[b"SET", b"large", value.as_bytes()]), OK);
        rig.expect(other, command, OK);
        let reply = rig.send(client, &[encode("PING"), encode("GET large")].concat());
        assert!(reply == expected, "{command}: {reply:.80}");
    }
}

#[test]
fn reads_behind_a_large_pop_do_not_lose_its_reply() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    for list in [&b"list"[..]; 8].into_iter().chain([&b"other"[..]]) {
        rig.call(client, &[b"RPUSH", list, &vec![b'v'; 1 << 20]]);
    }
    let commands = ["LPOP list 8", "LLEN list", "LINDEX other 0"];
    let replies = rig.send(client, &commands.map(encode).concat());
    assert!(replies.len() > 8 << 20);
    rig.advance_ms(1);
    assert!(rig.read(client).starts_with(":0\r\n$1048576\r\n"));
}

#[test]
fn write_or_script_that_removes_data_sends_its_whole_reply() {
    let pop = "return redis.call('lpop', 'list', 8)";
    let pops: [&[&[u8]]; 3] = [
        &[b"LPOP", b"list", b"8"],
        &[b"BLMPOP", b"0", b"1", b"list", b"LEFT", b"COUNT", b"8"],
        &[b"EVAL", pop.as_bytes(), b"0"],
    ];
    // A script needs further copies.
    for (pop, size) in pops.into_iter().zip([20, 20, 36]) {
        let (mut rig, [client]) =
            Rig::standalone(&format!("maxmemory-rss {size}mb\n")).with_clients();
        for _ in 0..8 {
            rig.call(client, &[b"RPUSH", b"list", &vec![b'v'; 1 << 20]]);
        }
        assert!(rig.call(client, pop).len() > 8 << 20);
        rig.expect(client, "EXISTS list", ":0\r\n");
    }
}

#[test]
fn script_reply_that_does_not_fit_fails_or_closes_a_client_that_has_written() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    let script = "local s, t = string.rep('x', 1e6), {} for i = 1, 15 do t[i] = s end return t";
    for command in [&b"EVAL"[..], b"EVAL_RO"] {
        assert_eq!(
            rig.call(client, &[command, script.as_bytes(), b"0"]),
            NO_ROOM
        );
    }
    let script = format!("redis.call('set', 'a', 1) {script}");
    assert_eq!(rig.call(client, &[b"EVAL", script.as_bytes(), b"0"]), "");
    assert!(rig.closed.contains(&client));
}

#[test]
fn relief_gives_a_client_ten_seconds_to_read_what_it_has_popped() {
    let script = encode_args([&b"EVAL"[..], b"return redis.call('lpop', 'list')", b"0"]);
    for pop in [encode("LPOP list"), encode("BLPOP list 0"), script] {
        let (mut rig, client, process) = measured(CACHE);
        rig.call(client, &[b"RPUSH", b"list", &vec![b'v'; 900_000]]);
        rig.write(client, &pop);
        rig.drain();
        process.set(&mut rig, 97, 20);
        rig.advance_ms(9900);
        assert!(rig.closed.is_empty());
        rig.advance_ms(1200);
        assert!(rig.closed.contains(&client));
    }
}

#[test]
fn script_has_memory_for_what_it_pops_but_not_for_what_it_repeats() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 50mb\n").with_clients();
    for item in 0..24 {
        rig.call(client, &[b"RPUSH", b"list", &vec![item; 1 << 20]]);
    }
    rig.advance_ms(1100);
    let mut run = |code: &str| {
        let table = "local s, t = string.rep('x', 1e6), {} for i = 1, 100 do t[i] = s end";
        let script = format!("{table} return {code}");
        rig.call(client, &[b"EVAL", script.as_bytes(), b"0"])
    };
    assert_contains(&run("redis.call('exists', unpack(t))"), "not enough memory");
    assert_contains(&run("redis.call('lrange', 'list', 0, -1)"), "too large");
    assert_contains(&run("redis.call('lpop', 'list', 23)"), "OOM");
    let pops = "#{redis.call('lpop', 'list', 7), redis.call('lpop', 'list', 7), s:rep(20)}";
    assert_eq!(run(pops), ":3\r\n");
    assert_contains(&run("#s:rep(40)"), "not enough memory");
}

#[test]
fn node_far_beyond_a_tiny_budget_keeps_an_ordinary_client() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    fill(&mut rig, client, 300);
    rig.expect(client, "CONFIG SET maxmemory-rss 1mb", OK);
    rig.write(client, &encode("GET key:1").repeat(3));
    rig.advance_ms(2500);
    assert!(rig.closed.is_empty());
}

#[test]
fn transaction_that_reads_and_deletes_a_value_sends_it() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    rig.call(client, &[b"RPUSH", b"list", &vec![b'v'; 8 << 20]]);
    let mut run = |last| {
        rig.send(
            client,
            &["MULTI", "LRANGE list 0 -1", last, "EXEC"]
                .map(encode)
                .concat(),
        )
    };
    assert_contains(&run("LLEN list"), NO_ROOM);
    assert!(run("DEL list").ends_with("v\r\n:1\r\n"));
}

#[test]
fn relief_closes_no_idle_client_and_spares_few_readers() {
    let (mut rig, idle, process) = measured(CACHE);
    rig.call(idle, &[b"SET", b"large", &vec![b'v'; 900_000]]);
    let [uploads, readers] = [(); 2].map(|()| [(); 6].map(|()| rig.client()));
    for (upload, reader) in uploads.into_iter().zip(readers) {
        rig.write(
            upload,
            &encode_args([&b"SET"[..], b"a", &vec![b'v'; 600_000]])[..500_000],
        );
        rig.write(reader, &encode("SET large a NX GET"));
        rig.advance_ms(1);
    }
    process.set(&mut rig, 97, 20);
    rig.advance_ms(3000);
    assert!(rig.closed.contains(&uploads[0]) && rig.closed.contains(&readers[1]));
    assert!(!rig.closed.contains(&idle) && !rig.closed.contains(&readers[0]));
}

#[test]
fn one_relief_closes_half_of_many_equal_stalled_clients() {
    let (mut rig, _, process) = measured(CACHE);
    let request = encode_args([&b"SET"[..], b"a", &vec![b'v'; 110_000]]);
    for _ in 0..40 {
        let upload = rig.client();
        rig.write(upload, &request[..100_000]);
    }
    process.set(&mut rig, 96, 0);
    for _ in 0..100 {
        if rig.closed.is_empty() {
            rig.advance_ms(20);
        }
    }
    // Five would free the excess. The node admits about 30, and the others wait.
    assert!((10..20).contains(&rig.closed.len()), "{}", rig.closed.len());
}

#[test]
fn reader_is_spared_at_any_size_behind_a_small_one() {
    let (mut rig, first, process) = measured(CACHE);
    let second = rig.client();
    for (client, len) in [(first, 70_000), (second, 3 << 20)] {
        rig.expect(client, "DEL list", ":0\r\n");
        for _ in 0..4 {
            rig.call(client, &[b"RPUSH", b"list", &vec![b'v'; len / 4]]);
        }
        rig.write(client, &encode("LPOP list 4"));
        rig.advance_ms(1);
    }
    process.set(&mut rig, 97, 20);
    rig.advance_ms(1500);
    assert!(rig.closed.is_empty());
}

#[test]
fn one_relief_evicts_at_most_a_sixteenth_of_the_budget() {
    let (mut rig, _, process) = measured(CACHE);
    let before = data(&rig);
    process.set(&mut rig, 200, 0);
    rig.advance_ms(150);
    let evicted = before - data(&rig);
    assert!(evicted.abs_diff(20 * MB / 16) < 30_000, "{evicted}");
}

#[test]
fn pipelined_reads_share_the_room_for_replies() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    rig.call(client, &[b"SET", b"large", &vec![b'v'; 1 << 20]]);
    let replies = rig.send(client, &encode("GETRANGE large 0 -1").repeat(30));
    assert!(replies.starts_with("$1048576\r\n") && replies.ends_with("v\r\n"));
    assert!(replies.len() < 10 << 20, "{}", replies.len());
}

#[test]
fn refused_read_still_invalidates_the_key_that_it_has_expired() {
    let (mut rig, [client]) =
        Rig::standalone("maxmemory-rss 20mb\nenable-debug-command yes\n").with_clients();
    rig.call(client, &[b"SET", b"large", &vec![b'v'; 8 << 20]]);
    let setup = [
        "DEBUG SET-ACTIVE-EXPIRE 0",
        "SET a 1 PX 5",
        "HELLO 3",
        "CLIENT TRACKING on",
        "GET a",
    ];
    rig.ask_all(client, &setup);
    rig.advance_ms(10);
    let replies = rig.ask(client, "MGET a large large");
    assert_contains(&replies, NO_ROOM);
    assert_contains(&replies, "invalidate");
}

#[test]
fn relief_closes_a_slowed_writer_after_the_clients_that_do_not_read() {
    let (mut rig, writer, process) = measured(CACHE);
    let subscribers = [(); 4].map(|()| rig.client());
    for subscriber in subscribers {
        rig.ask(subscriber, "SUBSCRIBE news");
    }
    rig.ask(writer, &format!("PUBLISH news {}", "m".repeat(150_000)));
    process.set(&mut rig, 96, 20);
    rig.send(writer, &encode(&set(1)).repeat(20));
    process.set(&mut rig, 97, 20);
    assert!(rig.closed.contains(&subscribers[0]) && !rig.closed.contains(&writer));
}

#[test]
fn long_request_is_read_under_lasting_pressure() {
    // A cache first tries to make room.
    for (text, millis) in [("maxmemory-rss 20mb\n", 300), (CACHE, 3000)] {
        let (mut rig, client, process) = measured(text);
        process.set(&mut rig, 96, 20);
        rig.advance_ms(300);
        let request = encode_args([&b"DEL"[..], &vec![b'k'; 600_000]]);
        rig.send(client, &request[..500_000]);
        assert_eq!(is_input_paused(&rig, client), text == CACHE);
        rig.advance_ms(millis);
        assert!(!is_input_paused(&rig, client));
    }
}

#[test]
fn memory_that_is_slow_to_return_is_not_paid_for_twice() {
    let (mut rig, client, process) = measured(CACHE);
    let before = data(&rig);
    process.set(&mut rig, 98, 0);
    for _ in 0..16 {
        rig.advance_ms(10);
        rig.expect(client, "PING", "+PONG\r\n");
    }
    let evicted = before - data(&rig);
    assert!(evicted.abs_diff(20 * MB / 100 * 4) < 30_000, "{evicted}");
}

#[test]
fn stalled_uploads_do_not_empty_the_cache() {
    let (mut rig, [client]) = Rig::standalone(CACHE).with_clients();
    fill(&mut rig, client, 2000);
    let request = encode_args([&b"SET"[..], b"large", &vec![b'v'; 2 << 20]]);
    for _ in 0..20 {
        let stalled = rig.client();
        for part in request[..1_100_000].chunks(1 << 16) {
            if !is_input_paused(&rig, stalled) {
                rig.send(stalled, part);
            }
        }
        rig.advance_ms(5);
    }
    assert!(data(&rig) > DATA_LIMIT / 4 * 3, "{}", data(&rig));
}

#[test]
fn script_cannot_allocate_beyond_the_budget() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 20mb\n").with_clients();
    let script: [&[u8]; 3] = [b"EVAL", b"return #string.rep('x', 30000000)", b"0"];
    assert_contains(&rig.call(client, &script), "not enough memory");
    rig.expect(client, "CONFIG SET maxmemory-rss 0", OK);
    assert_eq!(rig.call(client, &script), ":30000000\r\n");
}

#[test]
fn promoted_replica_limits_scripts_at_once() {
    let mut net = Net::replicated("maxmemory-rss 20mb\n");
    net.advance_ms(1100);
    net.expect(1, "REPLICAOF NO ONE", OK);
    assert_contains(
        &net.ask(1, "EVAL return#string.rep('x',3e7) 0"),
        "not enough memory",
    );
}

#[test]
fn garbage_of_a_script_does_not_stay_in_the_budget() {
    let (mut rig, [client]) = Rig::standalone("maxmemory-rss 100mb\n").with_clients();
    let script = b"local t = {} for i = 1, 1e5 do t[i] = 'text' .. i end return {map = {a = t}}";
    assert!(
        rig.call(client, &[b"EVAL", script, b"0"])
            .ends_with("text100000\r\n")
    );
    let used = rig.stat(client, "used_memory_vm_eval");
    assert!(used < 2 * MB, "{used}");
}

#[test]
fn stalled_replica_is_dropped_within_the_budget_without_evicting_keys() {
    let mut net = Net::replicated(CACHE);
    for key in 0..1000 {
        net.expect(0, &set(key), OK);
    }
    net.hold(1, true);
    net.rigs[0].advance_ms(4000);
    for key in 0..2200 {
        net.expect(0, &set(key % 1000), OK);
    }
    assert!(net.rigs[0].logged("closed for overcoming of output buffer limits"));
    net.expect(0, "DBSIZE", ":1000\r\n");
}

#[test]
fn node_near_its_budget_wants_every_allocator_sample() {
    let (mut rig, _, process) = measured(CACHE);
    for (resident, is_wanted) in [(70, false), (89, true), (70, false)] {
        process.set(&mut rig, resident, 0);
        assert_eq!(rig.plane.wants_memory_stats(), is_wanted, "{resident}%");
    }
}

#[test]
fn small_reads_add_up_to_a_measurement_of_resident_memory() {
    let (mut rig, client, process) = measured(CACHE);
    let read = format!("GET {}", "k".repeat(500));
    rig.ask(client, &read);
    process.0[0].store(18 * MB, Ordering::Relaxed);
    assert!(!rig.plane.wants_memory_stats());
    for _ in 0..2000 {
        rig.ask(client, &read);
    }
    assert!(rig.plane.wants_memory_stats());
}
