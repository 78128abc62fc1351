//! Hash field TTLs, checked against replies recorded from Valkey 9.1.2 and against a simple model.
//! A replica that applies the propagated commands must stay identical.

use std::collections::BTreeMap;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use serde_json::Value;
use shoal_keyspace::{Effects, EventClass, Keyspace, KeyspaceConfig, Propagation};
use shoal_resp::write_command;
use shoal_slots::UnixMillis;

use crate::common::Node;

const NOW: i64 = 1_800_000_000_000;

fn node() -> Node {
    let mut node = Node::new(Keyspace::new(KeyspaceConfig::standalone(2), 1));
    node.effects.wanted_events = EventClass::all() - EventClass::KEY_MISS;
    node
}

fn replica() -> Node {
    let mut replica = node();
    replica.keyspace.set_replica(true);
    replica
}

/// Applies the propagated effects of `command` to `replica`.
pub(crate) fn replicate(replica: &mut Node, effects: &Effects, command: &[&[u8]], now: i64) {
    let mut stream = Vec::new();
    for expired in &effects.expired {
        write_command(&mut stream, &[b"DEL", &expired.key]);
    }
    if effects.dirty > 0 {
        match &effects.propagation {
            Propagation::Verbatim => write_command(&mut stream, command),
            Propagation::Nothing => {}
            Propagation::Instead(commands) => {
                for tokens in commands {
                    let tokens: Vec<&[u8]> = tokens.iter().map(Vec::as_slice).collect();
                    write_command(&mut stream, &tokens);
                }
            }
        }
    }
    replica.replay(&stream, now);
}

/// Returns whether Shoal intentionally replies differently from the recording.
fn differs(command: &[&str], recorded_reply: &str) -> bool {
    // Shoal keeps small hashes with TTLs as listpacks, whereas Valkey converts them.
    let encoding = command[0] == "OBJECT" && recorded_reply.contains("hashtable");
    // Like Redis 8.6, Shoal also accepts options after the fields.
    let trailing_options = matches!(command[0], "HEXPIRE" | "HGETEX" | "HSETEX")
        && command
            .iter()
            .position(|token| *token == "FIELDS")
            .is_some_and(|at| {
                command[at..]
                    .iter()
                    .any(|token| matches!(*token, "NX" | "EX"))
            });
    encoding || trailing_options
}

#[test]
fn field_ttl_replies_and_events_match_valkey() {
    let recorded = include_str!("../data/hash-fields-valkey-9.1.2.json");
    let recorded: Vec<Value> = serde_json::from_str(recorded).unwrap();
    let (mut node, mut copy) = (node(), replica());
    for step in &recorded {
        let Some(command) = step["command"].as_array() else {
            (node, copy) = (self::node(), replica());
            continue;
        };
        let command: Vec<&str> = command
            .iter()
            .map(|token| token.as_str().unwrap())
            .collect();
        let tokens: Vec<&[u8]> = command.iter().map(|token| token.as_bytes()).collect();
        let reply = String::from_utf8(node.run(&tokens, NOW)).unwrap();
        let recorded_reply = step["reply"].as_str().unwrap();
        if differs(&command, recorded_reply) {
            assert_ne!(reply, recorded_reply, "{command:?}");
        } else {
            assert_eq!(reply, recorded_reply, "{command:?}");
            let events = node.effects.events.iter();
            let events =
                events.map(|it| format!("{} {}", it.name, String::from_utf8_lossy(&it.key)));
            let recorded = step["events"].as_array().unwrap().iter();
            let recorded: Vec<&str> = recorded.map(|event| event.as_str().unwrap()).collect();
            assert_eq!(events.collect::<Vec<_>>(), recorded, "{command:?}");
        }
        let effects = node.effects.clone();
        replicate(&mut copy, &effects, &tokens, NOW);
        assert_eq!(
            copy.keyspace.digest(),
            node.keyspace.digest(),
            "{command:?}"
        );
    }
}

/// A model hash that maps each field to its value and expiry time.
type Model = BTreeMap<u8, (i64, Option<i64>)>;

fn alive(model: &Model, now: i64) -> Vec<(u8, i64, Option<i64>)> {
    let fields = model
        .iter()
        .map(|(name, (value, time))| (*name, *value, *time));
    fields
        .filter(|(_, _, time)| time.is_none_or(|time| now <= time))
        .collect()
}

/// Returns the fields and values from HGETALL, sorted by field.
fn fields_of(node: &mut Node, now: i64) -> Vec<(u8, i64)> {
    let reply = node.send("HGETALL h", now);
    let mut tokens = reply.split("\r\n").skip(2).step_by(2);
    let mut fields = Vec::new();
    while let (Some(name), Some(value)) = (tokens.next(), tokens.next()) {
        fields.push((name.parse().unwrap(), value.parse().unwrap()));
    }
    fields.sort_unstable();
    fields
}

#[test]
fn random_field_ttl_commands_match_model() {
    for seed in 0..40 {
        let mut rng = Pcg64Mcg::seed_from_u64(seed);
        let (mut node, mut copy) = (node(), replica());
        for node in [&mut node, &mut copy] {
            // Use a low limit, so that listpacks are converted to hash tables during the test.
            node.keyspace.options_mut().hash_max_listpack_entries = 6;
        }
        let (mut model, mut now) = (Model::new(), NOW);
        for step in 0..400 {
            let mut draw = |below: u32| rng.next_u32() % below;
            now += i64::from(draw(30));
            let (name, value) = (draw(12) as u8, i64::from(draw(100)));
            let time = now + i64::from(draw(200)) + 1;
            let found = alive(&model, now).into_iter().find(|field| field.0 == name);
            let command = match draw(10) {
                0 | 1 => {
                    model.insert(name, (value, None));
                    format!("HSET h {name} {value}")
                }
                2 | 3 => {
                    model.insert(name, (value, Some(time)));
                    format!("HSETEX h PXAT {time} FIELDS 1 {name} {value}")
                }
                4 | 5 => {
                    if let Some((_, value, _)) = found {
                        model.insert(name, (value, Some(time)));
                    }
                    format!("HPEXPIREAT h {time} FIELDS 1 {name}")
                }
                6 => {
                    if let Some((_, value, _)) = found {
                        model.insert(name, (value, None));
                    }
                    format!("HPERSIST h FIELDS 1 {name}")
                }
                7 => {
                    let (old, time) = found.map_or((0, None), |(_, value, time)| (value, time));
                    model.insert(name, (old + value, time));
                    format!("HINCRBY h {name} {value}")
                }
                8 => {
                    if found.is_some() {
                        model.remove(&name);
                    }
                    format!("HGETDEL h FIELDS 1 {name}")
                }
                _ => {
                    let (_, time) = found.map_or((0, None), |(_, value, time)| (value, time));
                    model.insert(name, (value, time));
                    format!("HSETEX h KEEPTTL FIELDS 1 {name} {value}")
                }
            };
            let reply = node.send(&command, now);
            let context = format!("seed {seed}, step {step}: {command}: {reply}");
            assert_ne!(reply.as_bytes()[0], b'-', "{context}");
            let effects = node.effects.clone();
            let tokens: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
            replicate(&mut copy, &effects, &tokens, now);
            if draw(8) == 0 {
                node.effects.clear();
                node.keyspace
                    .expire_fields(UnixMillis(now), 1000, &mut node.effects);
                let effects = node.effects.clone();
                replicate(&mut copy, &effects, &[], now);
            }
            let expected = alive(&model, now)
                .into_iter()
                .map(|(name, value, _)| (name, value));
            let expected: Vec<(u8, i64)> = expected.collect();
            assert_eq!(fields_of(&mut node, now), expected, "{context}");
            copy.from_primary = false;
            assert_eq!(
                fields_of(&mut copy, now),
                expected,
                "the replica, {context}"
            );
            let timed = alive(&model, now)
                .iter()
                .filter(|field| field.2.is_some())
                .count();
            assert!(
                node.keyspace.hashes_with_field_ttls(0) >= usize::from(timed > 0),
                "{context}"
            );
        }
    }
}

#[test]
fn active_expiry_deletes_expired_fields_and_emptied_keys() {
    let mut node = node();
    for hash in 0..300 {
        let fields: Vec<String> = (0..hash + 1).map(|field| format!("{field} v")).collect();
        let command = format!(
            "HSETEX hash:{hash} PXAT {} FIELDS {} {}",
            NOW + 10,
            fields.len(),
            fields.join(" ")
        );
        assert_eq!(node.send(&command, NOW), ":1\r\n");
    }
    node.send("HSET hash:5 stays 1", NOW);
    let (mut expired, mut rounds) = (0, 0);
    while node.keyspace.hashes_with_field_ttls(0) > 0 {
        node.effects.clear();
        let report = node
            .keyspace
            .expire_fields(UnixMillis(NOW + 11), 100, &mut node.effects);
        assert!(
            report.checked < 100 + 2 * 300,
            "one call must do bounded work"
        );
        expired += report.expired;
        rounds += 1;
        assert!(rounds < 5000, "active expiry does not finish");
    }
    assert_eq!(expired, 300 * 301 / 2);
    assert_eq!(node.keyspace.stats().expired_fields, expired as u64);
    assert_eq!(node.keyspace.total_keys(), 1);
    assert_eq!(
        node.send("HGETALL hash:5", NOW + 11),
        "*2\r\n$5\r\nstays\r\n$1\r\n1\r\n"
    );
}

#[test]
fn hdel_of_live_and_expired_fields_keeps_key_ttl_on_replica() {
    let (mut primary, mut replica) = (node(), replica());
    for (command, now) in [
        ("HSET h live 1 expired 2", NOW),
        ("HPEXPIRE h 10 FIELDS 1 expired", NOW),
        ("PEXPIRE h 1000", NOW),
        ("HDEL h live expired", NOW + 20),
        ("HSET h new 3", NOW + 20),
    ] {
        let command: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
        primary.run(&command, now);
        replicate(&mut replica, &primary.effects, &command, now);
    }
    assert_eq!(replica.send("PTTL h", NOW + 20), ":980\r\n");
    assert_eq!(replica.keyspace.digest(), primary.keyspace.digest());
}
