//! `MIGRATE`: transfers, errors, and concurrent access to the keys in transit.

use bytes::BytesMut;
use shoal_core::{ClientId, DataEvent, LinkInput};
use shoal_resp::{Decoder, Limits, Version, encode};
use shoal_slots::NodeId;

use crate::support::pair::Pair;
use crate::support::{Rig, assert_contains, whole_cluster};

const OK: &str = "+OK\r\n";

fn pair() -> Pair {
    Pair::standalone("repl-diskless-sync no", "")
}

#[test]
fn migrate_moves_key_with_ttl_and_propagates_del() {
    let mut pair = pair();
    let replica = pair.source.replica();
    pair.ask("SET k v PX 60000");
    pair.source.read(replica);
    assert_eq!(pair.migrate("MIGRATE 127.0.0.1 7000 k 9 1000"), OK);
    assert_eq!(pair.ask("EXISTS k"), ":0\r\n");
    let stream = pair.source.read(replica);
    assert!(
        stream.ends_with("*2\r\n$3\r\nDEL\r\n$1\r\nk\r\n") && !stream.contains("MIGRATE"),
        "{stream}"
    );
    let target_client = pair.target.client();
    pair.target.expect(target_client, "SELECT 9", OK);
    pair.target.expect(target_client, "GET k", "$1\r\nv\r\n");
    pair.target.expect(target_client, "PTTL k", ":60000\r\n");
}

#[test]
fn migrate_of_several_keys_keeps_those_rejected_by_target() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2 c 3");
    pair.ask_target("SET b there");
    let answer = pair.migrate("MIGRATE h 7000  0 1000 KEYS a missing b c");
    assert_eq!(
        answer,
        "-ERR Target instance replied with error: BUSYKEY Target key name already exists.\r\n"
    );
    assert_eq!(pair.ask("MGET a b c"), "*3\r\n$-1\r\n$1\r\n2\r\n$-1\r\n");
    assert_eq!(pair.migrate("MIGRATE h 7000 b 0 1000 REPLACE"), OK);
    assert_eq!(
        pair.ask_target("MGET a b c"),
        "*3\r\n$1\r\n1\r\n$1\r\n2\r\n$1\r\n3\r\n"
    );
    assert_eq!(pair.ask("DBSIZE"), ":0\r\n");
    assert_eq!(
        pair.migrate("MIGRATE h 7000  0 1000 KEYS a b"),
        "+NOKEY\r\n"
    );
}

/// Migrates `keys` to a target that rejects payloads with the given RDB versions.
fn migrate_to_target_rejecting(versions: &[u16], keys: &str) -> (String, Pair) {
    let mut pair = pair();
    for key in ["a", "b", "c"] {
        pair.ask(&format!("HSETEX {key} PX 60000 FIELDS 1 f {key}"));
    }
    pair.ask("SET plain v");
    pair.ask(&format!("MIGRATE h 7000  0 1000 KEYS {keys}"));
    let (link, end) = (pair.connecting_link(), pair.target.client());
    pair.link_input(link, LinkInput::Connected);
    loop {
        let (mut sent, mut answers) = (BytesMut::new(), String::new());
        for event in pair.link_events() {
            if let DataEvent::LinkWrite { bytes, .. } = event {
                sent.extend_from_slice(&bytes);
            }
        }
        while let Ok(Some(frame)) = Decoder::new(Limits::default()).decode(&mut sent) {
            let payload = frame.as_items().and_then(|words| words.get(3)?.as_bytes());
            let footer = payload.and_then(|payload| payload.last_chunk::<10>());
            let version = footer.map(|footer| u16::from_le_bytes([footer[0], footer[1]]));
            let refused = version.is_some_and(|version| versions.contains(&version));
            let mut command = Vec::new();
            encode(&frame, Version::Resp2, &mut command);
            answers += &if refused {
                "-ERR DUMP payload version or checksum are wrong\r\n".to_owned()
            } else {
                pair.target.send(end, &command)
            };
        }
        if answers.is_empty() {
            return (pair.source.read(pair.client), pair);
        }
        pair.link_input(link, LinkInput::Bytes(answers.as_bytes()));
    }
}

#[test]
fn migrate_sends_hash_field_ttls_in_an_rdb_format_that_the_target_accepts() {
    // Each target rejects the listed RDB versions: Valkey rejects 12, Redis rejects 80, and a
    // server without hash field TTLs rejects both.
    for versions in [&[12][..], &[80], &[12, 80]] {
        let (answer, mut pair) = migrate_to_target_rejecting(versions, "a plain b c");
        if versions.len() == 2 {
            assert_contains(&answer, "not support hash field TTLs");
            assert_eq!(pair.ask("DBSIZE"), ":3\r\n");
            continue;
        }
        assert_eq!(answer, OK);
        assert_eq!(pair.ask("DBSIZE"), ":0\r\n");
        assert_eq!(pair.ask_target("HPTTL c FIELDS 1 f"), "*1\r\n:60000\r\n");
        assert_eq!(pair.ask_target("DBSIZE"), ":4\r\n");
    }
}

#[test]
fn migrate_copy_keeps_key_and_does_not_block_writers() {
    let mut pair = pair();
    pair.ask("RPUSH k x");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000 COPY"), "");
    let other = pair.source.client();
    pair.source.expect(other, "RPUSH k y", ":2\r\n");
    pair.pump();
    assert_eq!(pair.source.read(pair.client), OK);
    assert_eq!(pair.ask("LLEN k"), ":2\r\n");
}

#[test]
fn writes_to_migrating_key_wait_until_migrate_ends() {
    let mut pair = pair();
    pair.ask("MSET k v other o");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let mut others: Vec<ClientId> = (0..6).map(|_| pair.source.client()).collect();
    let reader = others.pop().expect("six");
    pair.source.expect(reader, "GET k", "$1\r\nv\r\n");
    pair.source.expect(reader, "SET other p", OK);
    pair.source.expect(reader, "MULTI", OK);
    pair.source.expect(reader, "APPEND k 4", "+QUEUED\r\n");
    others.push(reader);
    let commands = [
        "APPEND k 1",
        "RENAME other k",
        "SET k 2 GET",
        "FLUSHALL",
        "DEL k",
        "EXEC",
    ];
    for (client, command) in others.iter().zip(commands) {
        pair.source.expect(*client, command, "");
    }
    pair.pump();
    assert_eq!(pair.source.read(pair.client), OK);
    assert_eq!(pair.ask_target("GET k"), "$1\r\nv\r\n");
    let answers: Vec<String> = others
        .iter()
        .map(|client| pair.source.read(*client))
        .collect();
    // The commands ran in arrival order, after the migrated key was deleted.
    assert_eq!(
        answers,
        [":1\r\n", OK, "$1\r\np\r\n", OK, ":0\r\n", "*1\r\n:1\r\n"]
    );
}

#[test]
fn migrate_deletes_acknowledged_keys_before_sending_the_rest() {
    let mut pair = pair();
    let value = "x".repeat(300_000);
    for key in ["a", "b", "c"] {
        pair.ask(&format!("SET {key} {value}"));
    }
    assert_eq!(pair.ask("MIGRATE h 7000  0 1000 KEYS a b c"), "");
    let link = pair.connect_link();
    assert_eq!(pair.link_events().len(), 1, "only SELECT should be sent");
    pair.link_input(link, LinkInput::Bytes(b"+OK\r\n"));
    let sent: Vec<usize> = pair
        .link_events()
        .iter()
        .map(|event| match event {
            DataEvent::LinkWrite { bytes, .. } => bytes.len(),
            other => panic!("{other:?}"),
        })
        .collect();
    assert!(sent.iter().all(|len| *len <= 64 * 1024), "{sent:?}");
    assert!(sent.iter().sum::<usize>() <= 5 * 64 * 1024, "{sent:?}");
    pair.link_input(link, LinkInput::Written(sent.iter().sum()));
    pair.link_input(link, LinkInput::Bytes(b"+OK\r\n"));
    let other = pair.source.client();
    pair.source.expect(other, "EXISTS a b c", ":2\r\n");
}

#[test]
fn migrate_keeps_key_if_auth_or_select_fails() {
    let mut pair = Pair::standalone("", "requirepass secret");
    pair.ask("SET k v");
    assert_eq!(
        pair.migrate("MIGRATE h 7000 k 0 1000 AUTH wrong"),
        "-ERR Target instance replied with error: WRONGPASS invalid username-password pair or user is disabled.\r\n"
    );
    assert_eq!(
        pair.migrate("MIGRATE h 7000 k 99 1000 AUTH secret"),
        "-ERR Target instance replied with error: ERR DB index is out of range\r\n"
    );
    assert_eq!(pair.ask("GET k"), "$1\r\nv\r\n");
    assert_eq!(
        pair.migrate("MIGRATE h 7000 k 0 1000 AUTH2 default secret"),
        OK
    );
}

#[test]
fn migrate_connect_write_and_read_failures_return_distinct_errors() {
    let mut pair = pair();
    pair.ask("SET k v");
    // The connection is refused.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let link = pair.connecting_link();
    pair.link_input(link, LinkInput::Closed);
    let connecting = "-IOERR error or timeout connecting to the client\r\n";
    assert_eq!(pair.source.read(pair.client), connecting);
    assert_eq!(pair.ask("MIGRATE h seven k 0 1000"), connecting);
    pair.link_events();
    // Connecting times out.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    pair.source.advance_ms(49);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(1);
    assert_eq!(pair.source.read(pair.client), connecting);
    pair.link_events();
    // Writing times out.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    pair.connect_link();
    pair.source.advance_ms(50);
    let writing = "-IOERR error or timeout writing to target instance\r\n";
    assert_eq!(pair.source.read(pair.client), writing);
    pair.link_events();
    // Reading times out. The timeout is measured from the last progress.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    let link = pair.connect_link();
    pair.source.advance_ms(40);
    pair.link_input(link, LinkInput::Written(23));
    pair.source.advance_ms(40);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(10);
    let reading = "-IOERR error or timeout reading to target instance\r\n";
    assert_eq!(pair.source.read(pair.client), reading);
    assert_eq!(pair.ask("SET k w"), OK);
}

#[test]
fn migrate_retries_once_on_closed_connection() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2 c 3");
    assert_eq!(pair.migrate("MIGRATE h 7000 a 0 1000"), OK);
    assert!(pair.ask("INFO stats").contains("migrate_cached_sockets:1"));
    assert_eq!(pair.ask("MIGRATE h 7000 b 0 1000"), "");
    let events = pair.link_events();
    let [DataEvent::LinkWrite { link, .. }] = events.as_slice() else {
        panic!("the open connection was not used: {events:?}");
    };
    pair.link_input(*link, LinkInput::Closed);
    pair.pump();
    assert_eq!(pair.source.read(pair.client), OK);
    // `MIGRATE` retries only once. If the retry fails too, the client receives the error.
    assert_eq!(pair.ask("MIGRATE h 7001 c 0 1000"), "");
    for _ in 0..2 {
        let link = pair.connect_link();
        pair.link_events();
        pair.link_input(link, LinkInput::Closed);
    }
    assert!(pair.source.read(pair.client).starts_with("-IOERR "));
}

#[test]
fn migrate_closes_cached_connection_after_ten_idle_seconds() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2");
    assert_eq!(pair.migrate("MIGRATE h 7000 a 0 1000"), OK);
    pair.source.advance_ms(9_900);
    assert_eq!(pair.migrate("MIGRATE h 7000 b 0 1000"), OK);
    pair.source.advance_ms(9_900);
    assert!(pair.ask("INFO stats").contains("migrate_cached_sockets:1"));
    pair.source.advance_ms(300);
    assert!(pair.ask("INFO stats").contains("migrate_cached_sockets:0"));
    assert!(matches!(
        pair.link_events().as_slice(),
        [DataEvent::LinkClose { .. }]
    ));
}

#[test]
fn migrate_keeps_key_on_non_resp_reply() {
    let mut pair = pair();
    pair.ask("SET k v");
    assert_eq!(pair.ask("MIGRATE h 80 k 0 1000"), "");
    let link = pair.connect_link();
    pair.link_input(link, LinkInput::Bytes(b"HTTP/1.1 400 Bad Request\r\n"));
    assert!(pair.source.read(pair.client).starts_with("-IOERR "));
    assert_eq!(pair.ask("GET k"), "$1\r\nv\r\n");
}

#[test]
fn migrate_defers_deletion_while_writes_are_paused() {
    let mut pair = pair();
    let replica = pair.source.replica();
    pair.ask("SET k v");
    pair.source.read(replica);
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let other = pair.source.client();
    pair.source.expect(other, "CLIENT PAUSE 5000 WRITE", OK);
    pair.pump();
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.expect(other, "EXISTS k", ":1\r\n");
    assert!(!pair.source.read(replica).contains("DEL"));
    // The target has already replied and only the local deletion waits for the write pause, so
    // `MIGRATE` must not time out.
    pair.source.advance_ms(4_000);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(1_000);
    assert_eq!(pair.source.read(pair.client), OK);
    pair.source.expect(other, "EXISTS k", ":0\r\n");
    assert!(pair.source.read(replica).contains("DEL"));
}

#[test]
fn migrate_is_aborted_when_node_becomes_replica() {
    let mut pair = Pair::new(Rig::cluster(whole_cluster(), ""), Rig::standalone(""));
    pair.ask("SET k v");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let link = pair.connecting_link();
    pair.source
        .become_replica_of(NodeId::ZERO, "10.0.0.1", 7000);
    assert!(pair.source.read(pair.client).starts_with("-UNBLOCKED "));
    assert!(matches!(
        pair.link_events().as_slice(),
        [DataEvent::LinkClose { .. }]
    ));
    pair.link_input(link, LinkInput::Connected);
    assert_eq!(pair.ask("GET k"), "$1\r\nv\r\n");
}

/// The other client starts while the transaction waits for its own `MIGRATE`.
#[test]
fn transaction_waits_before_writing_a_key_that_another_client_is_migrating() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2");
    pair.ask("MULTI");
    pair.ask("MIGRATE h 7000 a 0 1000");
    pair.ask("INCR b");
    assert_eq!(pair.ask("EXEC"), "*2\r\n");
    // Another client starts to migrate the key that the transaction writes next.
    let other = pair.source.client();
    pair.source.expect(other, "MIGRATE h 7000 b 0 1000", "");
    let events = pair.link_events();
    let links: Vec<_> = events
        .iter()
        .map(|event| match event {
            DataEvent::LinkConnect { link, .. } => *link,
            other => panic!("{other:?}"),
        })
        .collect();
    for link in &links {
        pair.link_input(*link, LinkInput::Connected);
    }
    pair.link_events();
    pair.link_input(links[0], LinkInput::Bytes(b"+OK\r\n"));
    pair.link_input(links[0], LinkInput::Bytes(b"+OK\r\n"));
    assert_eq!(pair.source.read(pair.client), OK);
    for _ in 0..2 {
        pair.link_input(links[1], LinkInput::Bytes(b"+OK\r\n"));
    }
    assert_eq!(pair.source.read(other), OK);
    assert_eq!(pair.source.read(pair.client), ":1\r\n");
}

/// Access to an undeclared key that `MIGRATE` is moving fails with `TRYAGAIN`.
#[test]
fn script_that_declares_a_key_waits_while_migrate_is_moving_that_key() {
    let mut pair = pair();
    pair.ask("SET k v");
    let migrate = "EVAL return(redis.call('migrate','h','7000','k',0,1000)) 0";
    assert!(pair.ask(migrate).contains("not allowed from script"));
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let (declares, does_not) = (pair.source.client(), pair.source.client());
    let eval = "EVAL return(redis.call('append',KEYS[1],'x')) 1 k";
    pair.source.expect(declares, eval, "");
    let eval = "EVAL return(redis.call('append','k','x')) 0";
    pair.source.expect_prefix(does_not, eval, "-TRYAGAIN ");
    pair.pump();
    assert_eq!(pair.source.read(declares), ":1\r\n");
    assert_eq!(pair.ask_target("GET k"), "$1\r\nv\r\n");
}

/// The target detects corruption in transit through the checksum of the `DUMP` payload.
#[test]
fn migrate_keeps_key_if_payload_is_corrupted() {
    const VALUE: &str = "a-value-of-some-length";
    for at in 0..VALUE.len() {
        let mut pair = pair();
        pair.ask(&format!("SET k {VALUE}"));
        pair.ask("MIGRATE h 7000 k 0 1000");
        let link = pair.connect_link();
        let target_client = pair.target.client();
        // `MIGRATE` needs two round trips: the first sends `SELECT`, and the second `RESTORE`.
        for _ in 0..2 {
            for event in pair.link_events() {
                let DataEvent::LinkWrite { bytes, .. } = event else {
                    continue;
                };
                let mut bytes = bytes.to_vec();
                let mut windows = bytes.windows(VALUE.len());
                if let Some(offset) = windows.position(|offset| offset == VALUE.as_bytes()) {
                    bytes[offset + at] ^= 1;
                }
                let answer = pair.target.send(target_client, &bytes);
                pair.link_input(link, LinkInput::Bytes(answer.as_bytes()));
            }
        }
        let answer = pair.source.read(pair.client);
        assert_contains(&answer, "checksum");
        assert_eq!(pair.ask("EXISTS k"), ":1\r\n");
    }
}

/// For any sequence of target behavior, the client receives exactly one reply, and no more keys are
/// deleted than were sent and acknowledged.
#[test]
fn migrate_to_misbehaving_target_deletes_only_acknowledged_keys() {
    const REPLIES: [&[u8]; 8] = [
        b"+OK\r\n",
        b"-ERR no\r\n",
        b"+",
        b"\r\n",
        b"$-1\r\n",
        b"+OK\r\n+OK\r\n+OK\r\n",
        b"-",
        b"\xff\x00",
    ];
    let mut rng_state = 1_u64;
    let mut roll = move |sides: u64| {
        rng_state = rng_state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (rng_state >> 33) % sides
    };
    for round in 0..2_000 {
        let mut pair = pair();
        pair.ask("MSET a 1 b 2 c 3");
        let mut answers = pair.ask("MIGRATE h 7000  0 1000 KEYS a b c");
        let (mut restores, mut accepted, mut link) = (0, 0, None);
        for _ in 0..12 {
            for event in pair.link_events() {
                match event {
                    DataEvent::LinkConnect { link: new, .. } => link = Some(new),
                    DataEvent::LinkWrite { bytes, .. } => {
                        let text = String::from_utf8_lossy(&bytes);
                        restores += text.matches("RESTORE").count();
                    }
                    _ => {}
                }
            }
            let Some(link) = link else { break };
            match roll(8) {
                0 | 1 => pair.link_input(link, LinkInput::Connected),
                2 => pair.link_input(link, LinkInput::Closed),
                3 => pair.link_input(link, LinkInput::Written(roll(100) as usize)),
                4 => pair.source.advance_ms(600),
                _ => {
                    let word = REPLIES[roll(REPLIES.len() as u64) as usize];
                    accepted += word.iter().filter(|byte| **byte == b'+').count();
                    pair.link_input(link, LinkInput::Bytes(word));
                }
            }
            answers += &pair.source.read(pair.client);
        }
        pair.source.advance_ms(3_000);
        answers += &pair.source.read(pair.client);
        assert_eq!(answers.lines().count(), 1, "round {round}: {answers}");
        let left = pair.ask("DBSIZE");
        let gone = 3 - left[1..2].parse::<usize>().unwrap();
        assert!(gone <= accepted && gone <= restores, "round {round}");
    }
}
