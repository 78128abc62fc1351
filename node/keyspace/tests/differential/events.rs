//! Compares the keyspace notifications of each random command with those of Redis.

use std::os::unix::net::UnixStream;

use rand_core::SeedableRng;
use rand_pcg::Pcg64Mcg;
use shoal_keyspace::EventClass;
use shoal_testkit::Connection;
use shoal_testkit::differential::{
    Family, Redis, commands, is_of_7_0, random_command, seed, show, unix_millis,
};

use crate::compare::node;

#[test]
#[ignore = "needs redis-server"]
fn string_events_match_redis() {
    compare_events(crate::strings::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn generic_key_events_match_redis() {
    compare_events(crate::generic::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn hash_events_match_redis() {
    compare_events(crate::hashes::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn set_events_match_redis() {
    compare_events(crate::sets::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn list_events_match_redis() {
    compare_events(Family {
        options: &[("hz", "500")],
        ..crate::lists::family()
    });
}

#[test]
#[ignore = "needs redis-server"]
fn sorted_set_events_match_redis() {
    compare_events(crate::zsets::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn geo_events_match_redis() {
    compare_events(crate::geo::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn stream_events_match_redis() {
    compare_events(crate::streams::family());
}

#[test]
#[ignore = "needs redis-server"]
fn bitmap_events_match_redis() {
    compare_events(crate::bits::FAMILY);
}

#[test]
#[ignore = "needs redis-server"]
fn hyperloglog_events_match_redis() {
    compare_events(crate::hyperloglog::FAMILY);
}

fn compare_events(family: Family) {
    let mut redis = Redis::start(family.options);
    redis.call(&[b"CONFIG", b"SET", b"notify-keyspace-events", b"KEAmn"]);
    redis.call(&[b"DEBUG", b"SET-ACTIVE-EXPIRE", b"0"]);
    let mut subscriber = redis.connect();
    let subscribe = ["PSUBSCRIBE", "__keyevent@*", "fence"];
    subscriber.ask(&subscribe).unwrap();
    subscriber.receive().unwrap();
    let (mut node, mut rng) = (node(family), Pcg64Mcg::seed_from_u64(seed() + 1));
    node.effects.wanted_events = EventClass::all();
    let (mut event_count, old) = (0, is_of_7_0());
    for _ in 0..commands() {
        let args = random_command(&mut rng, family);
        let args: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        redis.call(&args);
        redis.call(&[b"PUBLISH", b"fence", b""]);
        let mut want = until_fence(&mut subscriber);
        node.run(&args, unix_millis());
        let mut got: Vec<_> = node
            .effects
            .events
            .iter()
            .map(|event| {
                let channel = format!("__keyevent@{}__:{}", event.db, event.name);
                (channel, event.key.clone())
            })
            .collect();
        for events in [&mut want, &mut got] {
            // With Redis 7.0, ignore consumer events, because that version creates stream consumers
            // at a different point.
            events.retain(|(channel, _)| !(old && channel.ends_with("consumer")));
        }
        assert_eq!(want, got, "{} with seed {}", show(&args), seed());
        event_count += got.len();
    }
    assert!(event_count > commands() / 10, "only {event_count} events");
}

/// Returns the channel and key of each keyspace event, up to the next message on the `fence`
/// channel. The test publishes that message after each command to mark the end of its events.
fn until_fence(subscriber: &mut Connection<UnixStream>) -> Vec<(String, Vec<u8>)> {
    let mut events = Vec::new();
    loop {
        let message = subscriber.receive().unwrap();
        let parts = message.as_items().unwrap();
        let (channel, key) = (&parts[2], &parts[3]);
        let channel = String::from_utf8(channel.as_bytes().unwrap().to_vec()).unwrap();
        if channel == "fence" {
            return events;
        }
        events.push((channel, key.as_bytes().unwrap().to_vec()));
    }
}
