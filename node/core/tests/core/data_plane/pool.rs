//! The pool of `maxmemory-rss`: its size, and the consumers that have no tests of their own.

use shoal_core::{ClientId, MemoryDisk, MemoryGauge, MemoryStats, ToControl, ToData};

use super::budget::{data, fill, measured, set};
use crate::support::net::Net;
use crate::support::{Rig, encode, half_a_cluster};

const MB: u64 = 1 << 20;
const PERCENT: u64 = 20 * MB / 100;
const CACHE: &str = "maxmemory-rss 20mb\nmaxmemory-policy allkeys-lru\n";
const OK: &str = "+OK\r\n";

fn names(word: &str, numbers: std::ops::Range<u64>) -> String {
    numbers.map(|it| format!("{word} name:{it}")).collect()
}

/// Makes a new client cache 50,000 keys. Returns it, and the number of its invalidations.
fn track(rig: &mut Rig) -> (ClientId, u64) {
    let (client, mut invalidations) = (rig.resp3_client(), 0);
    rig.advance_ms(200);
    rig.expect(client, "CLIENT TRACKING on", OK);
    for start in (0..50_000).step_by(500) {
        let reply = rig.ask(client, &format!("MGET{}", names("", start..start + 500)));
        invalidations += reply.matches("invalidate").count() as u64;
    }
    (client, invalidations)
}

#[test]
fn data_gets_four_fifths_of_a_budget_from_256_mib() {
    for size in [256, 300, 512, 1024] {
        let text = format!("maxmemory-rss {size}mb\n");
        let (mut rig, [client]) = Rig::standalone(&text).with_clients();
        assert!(rig.stat(client, "maxmemory_effective") * 5 >= size * MB * 4);
    }
}

#[test]
fn proxy_gets_room_from_the_keys_only_for_a_request_above_its_ceiling() {
    let (mut rig, client, process) = measured(CACHE);
    process.set(&mut rig, 40, 0);
    let [_, ceiling, most] = rig.plane.share_memory_with_proxy(0, 0).unwrap();
    assert!(most > ceiling + MB);
    for wanted in [ceiling / 2, most, 0] {
        rig.plane.share_memory_with_proxy(0, wanted);
        rig.advance_ms(1000);
        assert!(rig.plane.share_memory_with_proxy(0, wanted).unwrap()[1] >= wanted);
        assert_eq!(rig.stat(client, "mem_pool_claimed") > 0, wanted == most);
    }
    // The evicted keys are still resident.
    process.set(&mut rig, 90, 50);
    rig.plane.share_memory_with_proxy(0, most);
    rig.advance_ms(300);
    assert!(rig.plane.share_memory_with_proxy(0, most).unwrap()[1] <= ceiling);
}

#[test]
fn proxy_grows_between_reports_only_by_what_another_consumer_leaves() {
    let (mut rig, client, process) = measured(CACHE);
    process.set(&mut rig, 40, 0);
    let size = rig.stat(client, "mem_pool_size");
    let mut held = 0;
    for _ in 0..10 {
        let [share, ..] = rig.plane.share_memory_with_proxy(held, 0).unwrap();
        assert!(share < held + (size - held) / 3, "{share} of {size}");
        held = share;
    }
    assert!(held > size / 3 * 2, "{held} of {size}");
}

#[test]
fn overhead_shrinks_the_pool_to_its_minimum() {
    let (mut rig, client, process) = measured(CACHE);
    let usual = rig.stat(client, "mem_pool_size");
    process.set(&mut rig, 90, 20);
    let free = rig.stat(client, "mem_pool_size") - rig.stat(client, "mem_pool_used");
    assert!(free.abs_diff(6 * PERCENT) < 30_000, "{free}");
    rig.advance_ms(20);
    process.set(&mut rig, 93, 20);
    assert_eq!(rig.stat(client, "mem_pool_size"), 4 * PERCENT);
    let [_, ceiling, _] = rig.plane.share_memory_with_proxy(0, 0).unwrap();
    assert_eq!(ceiling, MB, "the proxy's own minimum");
    process.set(&mut rig, 70, 0);
    assert_eq!(rig.stat(client, "mem_pool_size"), usual);
}

#[test]
fn relief_leaves_a_quarter_of_the_data_limit() {
    let (mut rig, client, process) = measured(CACHE);
    let floor = rig.stat(client, "maxmemory_effective") / 4;
    process.set(&mut rig, 99, 0);
    rig.advance_ms(10_000);
    assert!(data(&rig).abs_diff(floor) < 30_000, "{}", data(&rig));
}

#[test]
fn socket_buffers_count_unless_the_container_has_room_for_them() {
    struct Stalled;

    impl MemoryGauge for Stalled {
        fn resident(&mut self) -> u64 {
            10 * MB
        }

        fn release(&mut self) -> MemoryStats {
            MemoryStats {
                rss: self.resident(),
                ..MemoryStats::default()
            }
        }

        fn socket_buffers(&mut self) -> u64 {
            10 * MB
        }
    }

    for (container, reply) in [(Some(20 * MB), "-OOM"), (Some(25 * MB), OK), (None, OK)] {
        let (mut rig, [client]) = Rig::standalone(CACHE).with_clients();
        rig.plane.set_memory_gauge(Box::new(Stalled));
        rig.plane.set_container_memory(container);
        rig.advance_ms(5100);
        rig.expect_prefix(client, "SET a 1", reply);
    }
}

#[test]
fn tracking_table_of_a_full_node_invalidates_what_does_not_fit() {
    let mut net = Net::replicated(CACHE);
    (0..1300).for_each(|key| net.expect(0, &set(key), OK));
    net.advance_ms(200);
    for rig in &mut net.rigs {
        let (client, before) = (rig.client(), data(rig));
        let (_, invalidations) = track(rig);
        let tracked = rig.stat(client, "tracking_total_keys");
        assert!(tracked > 1000 && tracked + invalidations == 50_000);
        assert!(rig.stat(client, "mem_pool_tracking") < 7 * PERCENT);
        assert_eq!(data(rig), before);
    }
}

#[test]
fn relief_empties_the_tracking_table_before_it_evicts_keys() {
    let (mut rig, client, process) = measured(CACHE);
    let (reader, _) = track(&mut rig);
    assert!(rig.stat(client, "mem_pool_tracking") > 2 * PERCENT);
    process.set(&mut rig, 96, 0);
    rig.advance_ms(100);
    assert!(rig.read(reader).contains("invalidate"));
    assert!(rig.stat(client, "mem_pool_tracking") < 70_000);
    assert_eq!(rig.stat(client, "evicted_keys"), 0);
}

#[test]
fn relief_sends_the_invalidations_in_small_steps() {
    let (mut rig, client, process) = measured(CACHE);
    track(&mut rig);
    let tracked = rig.stat(client, "tracking_total_keys");
    process.set(&mut rig, 96, 0);
    let counts = Vec::from_iter((0..100).map(|_| {
        rig.advance_ms(1);
        rig.stat(client, "tracking_total_keys")
    }));
    let is_partial = |count| (tracked / 10..tracked / 10 * 9).contains(count);
    assert!(counts.iter().any(is_partial), "{tracked}, then {counts:?}");
}

#[test]
fn client_with_too_many_names_is_refused_and_others_are_not() {
    for (command, word) in [
        ("SUBSCRIBE", ""),
        ("PSUBSCRIBE", ""),
        ("SSUBSCRIBE", ""),
        ("WATCH", ""),
        ("CLIENT TRACKING on BCAST", " PREFIX"),
    ] {
        let (mut rig, [client, other]) = Rig::standalone(CACHE).with_clients();
        fill(&mut rig, client, 1300);
        let request = |start| format!("{command}{}", names(word, start..start + 50));
        let mut starts = (10_000..20_000).step_by(50);
        let refused = starts.position(|it| rig.ask(client, &request(it)).starts_with("-OOM"));
        assert!(refused > Some(20), "{command}: {refused:?}");
        assert_eq!(rig.closed.contains(&client), command == "WATCH");
        assert!(!rig.ask(other, &request(30_000)).starts_with('-'));
    }
}

#[test]
fn writes_wait_for_a_slow_disk_before_the_aof_outgrows_the_pool() {
    let text = format!("{CACHE}appendonly yes\nauto-aof-rewrite-percentage 0\n");
    let (mut rig, [writer, client]) = Rig::boot(&text, MemoryDisk::default()).with_clients();
    fill(&mut rig, writer, 1300);
    rig.disk_stalls = true;
    rig.advance_ms(1100);
    assert!((0..200).any(|key| rig.ask(writer, &set(key)) != OK));
    assert_eq!(rig.info(client, "paused_reason"), "aof_backlog");
    assert!(rig.stat(client, "mem_pool_aof") < 7 * PERCENT);
    rig.resume_disk();
    rig.expect_output(writer, OK);
}

#[test]
fn publishers_wait_for_the_bus_and_lose_no_message() {
    let (mut rig, [publisher, other]) = Rig::cluster(half_a_cluster(), CACHE).with_clients();
    rig.advance_ms(200);
    let published = |rig: &mut Rig| {
        let is_publish = |it: &&ToControl| matches!(it, ToControl::Publish { .. });
        rig.messages().iter().filter(is_publish).count()
    };
    rig.send(publisher, &encode("PUBLISH news m").repeat(6000));
    let first = published(&mut rig);
    assert!((1000..3000).contains(&first), "{first}");
    rig.expect(other, "SET b 1", OK);

    rig.control(ToData::BusDrained);
    let second = published(&mut rig);
    assert!((500..1500).contains(&second), "{second}");
    rig.disconnect(publisher);
    (0..10).for_each(|_| rig.control(ToData::BusDrained));
    assert_eq!(first + second + published(&mut rig), 6000);
}

#[test]
fn running_script_waits_for_the_bus_and_loses_no_message() {
    let (mut rig, [client]) = Rig::cluster(half_a_cluster(), CACHE).with_clients();
    rig.advance_ms(200);
    let published = |rig: &mut Rig| {
        rig.advance_ms(100);
        let is_publish = |message: &&ToControl| matches!(message, ToControl::Publish { .. });
        rig.messages().iter().filter(is_publish).count()
    };
    let script = b"for i = 1, 6000 do redis.call('publish', 'news', 'm') end return 1";
    rig.call(client, &[b"EVAL", script, b"0"]);
    let mut count = published(&mut rig);
    assert!((1000..3000).contains(&count), "{count}");
    for _ in 0..20 {
        rig.control(ToData::BusDrained);
        count += published(&mut rig);
    }
    assert_eq!(count, 6000);
    rig.expect_output(client, ":1\r\n");
}

#[test]
fn lost_message_from_the_bus_closes_exactly_its_subscribers() {
    let (mut rig, [named, pattern, other, _idle]) = Rig::standalone("").with_clients();
    rig.ask(named, "SUBSCRIBE news");
    rig.ask(pattern, "PSUBSCRIBE n*");
    rig.ask_all(other, &["SUBSCRIBE sports", "PSUBSCRIBE s*"]);
    for (channel, closed) in [(Some("news".into()), 2), (None, 3)] {
        rig.control(ToData::MessageLost { channel });
        assert!(rig.closed.iter().eq(&[named, pattern, other][..closed]));
    }
}
