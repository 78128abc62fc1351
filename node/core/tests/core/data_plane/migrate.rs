//! MIGRATE: what goes over, what stays, and what everybody else may do meanwhile.

use bytes::BytesMut;
use shoal_core::{ClientId, DataEvent, LinkInput, ToData};
use shoal_resp::{Decoder, Limits, Version, encode};
use shoal_slots::NodeId;

use crate::support::pair::Pair;
use crate::support::{Rig, whole_cluster};

const OK: &str = "+OK\r\n";

fn pair() -> Pair {
    Pair::standalone("repl-diskless-sync no", "")
}

#[test]
fn a_key_goes_over_with_its_time_to_live() {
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
    let there = pair.target.client();
    assert_eq!(pair.target.ask(there, "SELECT 9"), OK);
    assert_eq!(pair.target.ask(there, "GET k"), "$1\r\nv\r\n");
    assert_eq!(pair.target.ask(there, "PTTL k"), ":60000\r\n");
}

#[test]
fn several_keys_go_over_and_those_that_are_refused_stay() {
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

/// `MIGRATE` of these keys to a server that reads no payloads of these versions.
fn migrate_without(versions: &[u16], keys: &str) -> (String, Pair) {
    let mut pair = pair();
    for key in ["a", "b", "c"] {
        pair.ask(&format!("HSETEX {key} PX 60000 FIELDS 1 f {key}"));
    }
    pair.ask("SET plain v");
    pair.ask(&format!("MIGRATE h 7000  0 1000 KEYS {keys}"));
    let (link, end) = (pair.dialled(), pair.target.client());
    pair.tell(link, LinkInput::Connected);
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
            answers += &match refused {
                true => "-ERR DUMP payload version or checksum are wrong\r\n".to_owned(),
                false => pair.target.send(end, &command),
            };
        }
        if answers.is_empty() {
            return (pair.source.read(pair.client), pair);
        }
        pair.tell(link, LinkInput::Bytes(answers.as_bytes()));
    }
}

#[test]
fn fields_with_times_to_live_go_in_the_form_that_the_other_server_reads() {
    // Valkey, Redis, and one that reads neither.
    for versions in [&[12][..], &[80], &[12, 80]] {
        let (answer, mut pair) = migrate_without(versions, "a plain b c");
        if versions.len() == 2 {
            assert!(answer.contains("cannot hold fields of hashes"), "{answer}");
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
fn a_copy_leaves_the_key_and_holds_nobody_back() {
    let mut pair = pair();
    pair.ask("RPUSH k x");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000 COPY"), "");
    let other = pair.source.client();
    assert_eq!(pair.source.ask(other, "RPUSH k y"), ":2\r\n");
    pair.carry();
    assert_eq!(pair.source.read(pair.client), OK);
    assert_eq!(pair.ask("LLEN k"), ":2\r\n");
}

#[test]
fn what_would_change_a_key_waits_until_it_is_decided_where_it_lives() {
    let mut pair = pair();
    pair.ask("MSET k v other o");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let mut others: Vec<ClientId> = (0..6).map(|_| pair.source.client()).collect();
    let reader = others.pop().expect("six");
    assert_eq!(pair.source.ask(reader, "GET k"), "$1\r\nv\r\n");
    assert_eq!(pair.source.ask(reader, "SET other p"), OK);
    assert_eq!(pair.source.ask(reader, "MULTI"), OK);
    assert_eq!(pair.source.ask(reader, "APPEND k 4"), "+QUEUED\r\n");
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
        assert_eq!(pair.source.ask(*client, command), "", "{command}");
    }
    pair.carry();
    assert_eq!(pair.source.read(pair.client), OK);
    assert_eq!(pair.ask_target("GET k"), "$1\r\nv\r\n");
    let answers: Vec<String> = others
        .iter()
        .map(|client| pair.source.read(*client))
        .collect();
    // In the order in which they came, on what was left: nothing of the old value.
    assert_eq!(
        answers,
        [":1\r\n", OK, "$1\r\np\r\n", OK, ":0\r\n", "*1\r\n:1\r\n"]
    );
}

#[test]
fn the_first_keys_are_free_before_the_last_are_sent() {
    let mut pair = pair();
    let value = "x".repeat(300_000);
    for key in ["a", "b", "c"] {
        pair.ask(&format!("SET {key} {value}"));
    }
    assert_eq!(pair.ask("MIGRATE h 7000  0 1000 KEYS a b c"), "");
    let link = pair.dialled();
    pair.tell(link, LinkInput::Connected);
    assert_eq!(pair.link_events().len(), 1, "SELECT alone");
    pair.tell(link, LinkInput::Bytes(b"+OK\r\n"));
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
    pair.tell(link, LinkInput::Written(sent.iter().sum()));
    pair.tell(link, LinkInput::Bytes(b"+OK\r\n"));
    let other = pair.source.client();
    assert_eq!(pair.source.ask(other, "EXISTS a b c"), ":2\r\n");
}

#[test]
fn nothing_is_sent_before_the_greeting_is_accepted() {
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
fn errors_of_the_connection_have_their_texts() {
    let mut pair = pair();
    pair.ask("SET k v");
    // It cannot be made.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let link = pair.dialled();
    pair.tell(link, LinkInput::Closed);
    let connecting = "-IOERR error or timeout connecting to the client\r\n";
    assert_eq!(pair.source.read(pair.client), connecting);
    assert_eq!(pair.ask("MIGRATE h seven k 0 1000"), connecting);
    pair.link_events();
    // Nobody answers the call.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    pair.source.advance_ms(49);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(1);
    assert_eq!(pair.source.read(pair.client), connecting);
    pair.link_events();
    // Nothing is taken.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    let link = pair.dialled();
    pair.tell(link, LinkInput::Connected);
    pair.source.advance_ms(50);
    let writing = "-IOERR error or timeout writing to target instance\r\n";
    assert_eq!(pair.source.read(pair.client), writing);
    pair.link_events();
    // It is taken, and nothing is said. Time counts from the last progress.
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 50"), "");
    let link = pair.dialled();
    pair.tell(link, LinkInput::Connected);
    pair.source.advance_ms(40);
    pair.tell(link, LinkInput::Written(23));
    pair.source.advance_ms(40);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(10);
    let reading = "-IOERR error or timeout reading to target instance\r\n";
    assert_eq!(pair.source.read(pair.client), reading);
    assert_eq!(pair.ask("SET k w"), OK);
}

#[test]
fn a_connection_that_was_closed_meanwhile_is_replaced_once() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2 c 3");
    assert_eq!(pair.migrate("MIGRATE h 7000 a 0 1000"), OK);
    assert!(pair.ask("INFO stats").contains("migrate_cached_sockets:1"));
    assert_eq!(pair.ask("MIGRATE h 7000 b 0 1000"), "");
    let events = pair.link_events();
    let [DataEvent::LinkWrite { link, .. }] = events.as_slice() else {
        panic!("the open connection was not used: {events:?}");
    };
    pair.tell(*link, LinkInput::Closed);
    pair.carry();
    assert_eq!(pair.source.read(pair.client), OK);
    // Not twice.
    assert_eq!(pair.ask("MIGRATE h 7001 c 0 1000"), "");
    for _ in 0..2 {
        let link = pair.dialled();
        pair.tell(link, LinkInput::Connected);
        pair.link_events();
        pair.tell(link, LinkInput::Closed);
    }
    assert!(pair.source.read(pair.client).starts_with("-IOERR "));
}

#[test]
fn connections_are_kept_for_ten_seconds() {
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
fn a_key_stays_if_the_other_end_is_no_server_of_our_kind() {
    let mut pair = pair();
    pair.ask("SET k v");
    assert_eq!(pair.ask("MIGRATE h 80 k 0 1000"), "");
    let link = pair.dialled();
    pair.tell(link, LinkInput::Connected);
    pair.tell(link, LinkInput::Bytes(b"HTTP/1.1 400 Bad Request\r\n"));
    assert!(pair.source.read(pair.client).starts_with("-IOERR "));
    assert_eq!(pair.ask("GET k"), "$1\r\nv\r\n");
}

#[test]
fn nothing_is_deleted_while_writes_are_paused() {
    let mut pair = pair();
    let replica = pair.source.replica();
    pair.ask("SET k v");
    pair.source.read(replica);
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let other = pair.source.client();
    assert_eq!(pair.source.ask(other, "CLIENT PAUSE 5000 WRITE"), OK);
    pair.carry();
    assert_eq!(pair.source.read(pair.client), "");
    assert_eq!(pair.source.ask(other, "EXISTS k"), ":1\r\n");
    assert!(!pair.source.read(replica).contains("DEL"));
    // The answer came: that it takes long to act on it is no fault of the other server.
    pair.source.advance_ms(4_000);
    assert_eq!(pair.source.read(pair.client), "");
    pair.source.advance_ms(1_000);
    assert_eq!(pair.source.read(pair.client), OK);
    assert_eq!(pair.source.ask(other, "EXISTS k"), ":0\r\n");
    assert!(pair.source.read(replica).contains("DEL"));
}

#[test]
fn a_node_that_becomes_a_replica_gives_up() {
    let mut pair = Pair::new(Rig::cluster(whole_cluster(), ""), Rig::standalone(""));
    pair.ask("SET k v");
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let link = pair.dialled();
    pair.source.control(ToData::BecomeReplicaOf {
        primary: NodeId::ZERO,
        host: "10.0.0.1".into(),
        port: 7000,
    });
    assert!(pair.source.read(pair.client).starts_with("-UNBLOCKED "));
    assert!(matches!(
        pair.link_events().as_slice(),
        [DataEvent::LinkClose { .. }]
    ));
    pair.tell(link, LinkInput::Connected);
    assert_eq!(pair.ask("GET k"), "$1\r\nv\r\n");
}

#[test]
fn a_transaction_waits_for_its_keys() {
    let mut pair = pair();
    pair.ask("MSET a 1 b 2");
    pair.ask("MULTI");
    pair.ask("MIGRATE h 7000 a 0 1000");
    pair.ask("INCR b");
    assert_eq!(pair.ask("EXEC"), "*2\r\n");
    // Meanwhile somebody else begins to move what the rest of it wants to change.
    let other = pair.source.client();
    assert_eq!(pair.source.ask(other, "MIGRATE h 7000 b 0 1000"), "");
    let events = pair.link_events();
    let links: Vec<_> = events
        .iter()
        .map(|event| match event {
            DataEvent::LinkConnect { link, .. } => *link,
            other => panic!("{other:?}"),
        })
        .collect();
    for link in &links {
        pair.tell(*link, LinkInput::Connected);
    }
    pair.link_events();
    pair.tell(links[0], LinkInput::Bytes(b"+OK\r\n"));
    pair.tell(links[0], LinkInput::Bytes(b"+OK\r\n"));
    assert_eq!(pair.source.read(pair.client), OK);
    for _ in 0..2 {
        pair.tell(links[1], LinkInput::Bytes(b"+OK\r\n"));
    }
    assert_eq!(pair.source.read(other), OK);
    assert_eq!(pair.source.read(pair.client), ":1\r\n");
}

#[test]
fn scripts_wait_for_their_keys_and_change_no_others_on_their_way() {
    let mut pair = pair();
    pair.ask("SET k v");
    let migrate = "EVAL return(redis.call('migrate','h','7000','k',0,1000)) 0";
    assert!(pair.ask(migrate).contains("not allowed from script"));
    assert_eq!(pair.ask("MIGRATE h 7000 k 0 1000"), "");
    let (declares, does_not) = (pair.source.client(), pair.source.client());
    let eval = "EVAL return(redis.call('append',KEYS[1],'x')) 1 k";
    assert_eq!(pair.source.ask(declares, eval), "");
    let eval = "EVAL return(redis.call('append','k','x')) 0";
    let answer = pair.source.ask(does_not, eval);
    assert!(answer.starts_with("-TRYAGAIN "), "{answer}");
    pair.carry();
    assert_eq!(pair.source.read(declares), ":1\r\n");
    assert_eq!(pair.ask_target("GET k"), "$1\r\nv\r\n");
}

/// The value has its own checksum: whatever spoils it on its way is noticed where it arrives.
#[test]
fn row_34_a_value_that_was_damaged_on_its_way_stays() {
    const VALUE: &str = "a-value-of-some-length";
    for at in 0..VALUE.len() {
        let mut pair = pair();
        pair.ask(&format!("SET k {VALUE}"));
        pair.ask("MIGRATE h 7000 k 0 1000");
        let link = pair.dialled();
        pair.tell(link, LinkInput::Connected);
        let there = pair.target.client();
        // The greeting first, then the key.
        for _ in 0..2 {
            for event in pair.link_events() {
                let DataEvent::LinkWrite { bytes, .. } = event else {
                    continue;
                };
                let mut bytes = bytes.to_vec();
                let mut places = bytes.windows(VALUE.len());
                if let Some(place) = places.position(|place| place == VALUE.as_bytes()) {
                    bytes[place + at] ^= 1;
                }
                let answer = pair.target.send(there, &bytes);
                pair.tell(link, LinkInput::Bytes(answer.as_bytes()));
            }
        }
        let answer = pair.source.read(pair.client);
        assert!(answer.contains("checksum"), "{answer}");
        assert_eq!(pair.ask("EXISTS k"), ":1\r\n");
    }
}

/// Whatever the other end does, in whatever order: nothing breaks, the client is answered once, and a key is deleted only
/// for a `+` that came after it was sent.
#[test]
fn a_hostile_target_cannot_take_a_key_that_it_did_not_accept() {
    const WORDS: [&[u8]; 8] = [
        b"+OK\r\n",
        b"-ERR no\r\n",
        b"+",
        b"\r\n",
        b"$-1\r\n",
        b"+OK\r\n+OK\r\n+OK\r\n",
        b"-",
        b"\xff\x00",
    ];
    let mut dice = 1_u64;
    let mut roll = move |sides: u64| {
        dice = dice
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (dice >> 33) % sides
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
                0 | 1 => pair.tell(link, LinkInput::Connected),
                2 => pair.tell(link, LinkInput::Closed),
                3 => pair.tell(link, LinkInput::Written(roll(100) as usize)),
                4 => pair.source.advance_ms(600),
                _ => {
                    let word = WORDS[roll(WORDS.len() as u64) as usize];
                    accepted += word.iter().filter(|byte| **byte == b'+').count();
                    pair.tell(link, LinkInput::Bytes(word));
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
