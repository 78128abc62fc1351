//! Propagation of commands to replicas.
//!
//! The main test replays a capture from Redis 7.2.6 (`data/propagation-7.2.6.json`), skipping
//! unsupported commands, and compares the streams command by command with timestamps masked.

use serde_json::Value;
use shoal_core::{ClientId, DataEvent, LinkInput};
use shoal_keyspace::command::{CommandFlags, lookup};
use shoal_resp::{Limits, Progress, RequestParser};

use crate::support::{Rig, encode_args, latin1, whole_cluster};

fn server() -> (Rig, ClientId, ClientId) {
    let mut rig = Rig::standalone("repl-diskless-sync no");
    let (client, replica) = (rig.client(), rig.replica());
    (rig, client, replica)
}

fn commands(bytes: &[u8]) -> Vec<Vec<String>> {
    let mut parser = RequestParser::new(Limits::default());
    let (mut at, mut found) = (0, Vec::new());
    while let Ok(Progress::Request { consumed }) = parser.parse(&bytes[at..]) {
        let args = parser.args(&bytes[at..]);
        found.push(
            args.iter()
                .map(|arg| arg.iter().map(|byte| char::from(*byte)).collect())
                .collect(),
        );
        at += consumed;
    }
    assert_eq!(
        at,
        bytes.len(),
        "the stream should contain only complete commands"
    );
    found
}

/// Masks timestamps that depend on the clock, but not the capture's fixed one in the year 2100.
fn mask_timestamps(mut command: Vec<String>) -> Vec<String> {
    for word in &mut command {
        // A stream ID has its timestamp before the `-`.
        let (time, rest) = word.split_at(word.find('-').unwrap_or(word.len()));
        let is_time = time.len() == 13 && time.parse::<u64>().is_ok();
        if is_time && !time.starts_with("4102444800") {
            *word = format!("<time>{rest}");
        }
    }
    command
}

fn captured_commands(list: &Value) -> Vec<Vec<String>> {
    let text = |word: &Value| word.as_str().expect("text").to_owned();
    let command = |command: &Value| {
        command
            .as_array()
            .expect("words")
            .iter()
            .map(text)
            .collect()
    };
    list.as_array()
        .expect("commands")
        .iter()
        .map(command)
        .collect()
}

fn without_random_members(requests: &[Vec<String>], mut command: Vec<String>) -> Vec<String> {
    if requests.iter().any(|requests| requests[0] == "SPOP") && command[0] == "SREM" {
        command
            .iter_mut()
            .skip(2)
            .for_each(|member| *member = "<member>".into());
    }
    command
}

/// Removes a known difference from Redis 7.2. Shoal propagates `XREADGROUP` as `XCLAIM` commands
/// followed by an `XGROUP SETID`, which Redis 7.2 does not send. If only one `XCLAIM` remains, the
/// `MULTI` and `EXEC` around it are removed too.
fn without_xgroup_setid(mut stream: Vec<Vec<String>>) -> Vec<Vec<String>> {
    let is_position = |pair: &[Vec<String>]| {
        pair[0][0] == "XCLAIM" && pair[1].get(1).is_some_and(|word| word == "SETID")
    };
    while let Some(claim) = stream.windows(2).position(is_position) {
        stream.remove(claim + 1);
        if stream[claim - 1] == ["MULTI"] && stream[claim + 1] == ["EXEC"] {
            stream.remove(claim + 1);
            stream.remove(claim - 1);
        }
    }
    stream
}

/// Rewrites a `RESTORE` payload captured from Redis to RDB version 10, the version that Shoal
/// propagates, so that the two can be compared.
fn with_portable_payload(mut command: Vec<String>) -> Vec<String> {
    for word in &mut command {
        if let Ok(body) = shoal_rdb::dump::strip_footer(&latin1(word)) {
            let payload = shoal_rdb::dump::append_footer(body.to_vec(), 10);
            *word = payload.into_iter().map(char::from).collect();
        }
    }
    command
}

fn is_blocking(command: &[String]) -> bool {
    let spec = lookup(command[0].as_bytes());
    spec.is_some_and(|spec| spec.flags.contains(CommandFlags::BLOCKING))
}

/// Returns `true` for capture entries that depend on expiry or eviction.
fn depends_on_expiry_or_eviction(client: &[Vec<String>]) -> bool {
    client.iter().any(|command| {
        command
            .iter()
            .any(|word| word == "ex" || word == "maxmemory")
    })
}

/// Acts as a `MIGRATE` target that replies `+OK` to every command.
fn accept_links(rig: &mut Rig) {
    while let Some(event) = rig.events.pop() {
        match event {
            DataEvent::LinkConnect { link, .. } => {
                rig.plane.handle_link(rig.now, link, LinkInput::Connected);
            }
            DataEvent::LinkWrite { link, bytes } => {
                let answers = b"+OK\r\n".repeat(commands(&bytes).len());
                let answers = LinkInput::Bytes(&answers);
                rig.plane.handle_link(rig.now, link, answers);
            }
            _ => {}
        }
        rig.drain();
    }
}

#[test]
fn replication_stream_matches_stream_recorded_from_redis() {
    let (mut rig, client, replica) = server();
    let captures: Value =
        serde_json::from_str(include_str!("../../data/propagation-7.2.6.json")).expect("json");
    let (mut replayed, mut skipped) = (0, false);
    let mut in_transaction = false;
    for entry in captures.as_array().expect("a list") {
        let requests = captured_commands(&entry["client"]);
        let known = |command: &Vec<String>| lookup(command[0].as_bytes()).is_some();
        if !requests.iter().all(known) || depends_on_expiry_or_eviction(&requests) {
            skipped = true;
            continue;
        }
        if requests[0][0] == "XREADGROUP" && requests[0].contains(&"gg".to_owned()) {
            // The commands captured from Redis use this consumer group but do not include its
            // creation.
            rig.ask(client, "XGROUP CREATE sg gg $ MKSTREAM");
            rig.read_bytes(replica);
        }
        for command in &requests {
            let request = encode_args(command.iter().map(|word| latin1(word)));
            let sender = if is_blocking(command) && !in_transaction {
                rig.client()
            } else {
                client
            };
            match command[0].as_str() {
                "MULTI" => in_transaction = true,
                "EXEC" | "DISCARD" => in_transaction = false,
                _ => {}
            }
            rig.send(sender, &request);
            accept_links(&mut rig);
            if command[0] == "WAIT" {
                // Let `WAIT` time out, as it did in the capture.
                rig.advance_ms(60);
            }
        }
        let stream: Vec<_> = without_xgroup_setid(commands(&rig.read_bytes(replica)))
            .into_iter()
            .map(|command| without_random_members(&requests, mask_timestamps(command)))
            .collect();
        let expected = captured_commands(&entry["stream"])
            .into_iter()
            .map(with_portable_payload)
            .map(|command| without_random_members(&requests, mask_timestamps(command)));
        // Ignore known differences:
        // - `gone` had a TTL in the past and expired on a cron tick of the captured server.
        // - `bl` was deleted between two entries of the capture.
        // - Shoal propagates every new consumer, and Redis does not.
        // - A skipped entry may have contained the `SELECT` for this one.
        let matters = |command: &Vec<String>| {
            command != &["DEL", "gone"]
                && command != &["DEL", "bl"]
                && !command.contains(&"CREATECONSUMER".to_owned())
                && !(skipped && command[0] == "SELECT")
        };
        let expected: Vec<_> = expected.filter(matters).collect();
        let stream: Vec<_> = stream.into_iter().filter(matters).collect();
        assert_eq!(stream, expected, "after {requests:?}");
        skipped = false;
        replayed += 1;
    }
    assert!(replayed >= 50, "only {replayed} entries were replayed");
}

#[test]
fn inline_commands_are_propagated_as_arrays() {
    let (mut rig, client, replica) = server();
    rig.send(client, b"set  key 'a b'\r\n");
    let stream = rig.read_bytes(replica);
    assert_eq!(
        commands(&stream),
        [vec!["SELECT", "0"], vec!["set", "key", "a b"]]
    );
    assert!(stream.starts_with(b"*2\r\n"));
}

#[test]
fn lazy_expiry_propagates_del_before_command() {
    let (mut rig, client, replica) = server();
    rig.ask(client, "SET k 1 PX 10");
    rig.ask(client, "DEBUG SET-ACTIVE-EXPIRE 0");
    rig.read_bytes(replica);
    // Advance the clock without a cron tick, so that active expiry does not run.
    rig.now.instant += core::time::Duration::from_millis(50);
    rig.now.unix_micros += 50_000;
    rig.ask(client, "APPEND k x");
    assert_eq!(
        commands(&rig.read_bytes(replica)),
        [
            vec!["MULTI"],
            vec!["DEL", "k"],
            vec!["APPEND", "k", "x"],
            vec!["EXEC"]
        ]
    );
    // `SCAN` propagates each expired key separately, without `MULTI`.
    rig.ask(client, "MSET a 1 b 2");
    for key in ["a", "b"] {
        rig.ask(client, &format!("PEXPIRE {key} 10"));
    }
    rig.read_bytes(replica);
    rig.now.instant += core::time::Duration::from_millis(50);
    rig.now.unix_micros += 50_000;
    rig.ask(client, "SCAN 0");
    let mut stream = commands(&rig.read_bytes(replica));
    stream.sort();
    assert_eq!(stream, [vec!["DEL", "a"], vec!["DEL", "b"]]);
}

#[test]
fn transaction_is_replicated_with_multi_and_exec_only_if_it_has_several_writes() {
    let (mut rig, client, replica) = server();
    let mut stream = |requests: &[&str]| {
        for command in requests {
            rig.ask(client, command);
        }
        commands(&rig.read_bytes(replica))
    };
    let set = |key, value| vec!["SET", key, value];
    assert_eq!(
        stream(&["MULTI", "SET a 1", "GET a", "SELECT 3", "SET b 2", "EXEC"]),
        [
            vec!["MULTI"],
            vec!["SELECT", "0"],
            set("a", "1"),
            vec!["SELECT", "3"],
            set("b", "2"),
            vec!["EXEC"]
        ]
    );
    assert_eq!(
        stream(&["MULTI", "SET a 1", "GET a", "EXEC"]),
        [set("a", "1")]
    );
    let nothing: [Vec<&str>; 0] = [];
    assert_eq!(stream(&["MULTI", "GET a", "INCR x y", "EXEC"]), nothing);
    assert_eq!(stream(&["MULTI", "SET a 2", "DISCARD"]), nothing);
    assert_eq!(
        stream(&["MULTI", "HSET a f v", "INCRBYFLOAT c 0.5", "DEL a", "EXEC"]),
        [
            vec!["MULTI"],
            vec!["SET", "c", "0.5", "KEEPTTL"],
            vec!["DEL", "a"],
            vec!["EXEC"]
        ]
    );
}

#[test]
fn primary_that_loses_a_slot_sends_del_for_its_keys_to_replicas() {
    let mut rig = Rig::cluster(whole_cluster(), "repl-diskless-sync no");
    let (client, replica) = (rig.client(), rig.client());
    rig.ask(client, "SET {foo}1 x");
    rig.ask(replica, "PSYNC ? -1");
    let slots: shoal_slots::SlotSet = [shoal_slots::Slot::of_key(b"foo")].into_iter().collect();
    rig.control(shoal_core::ToData::DropSlots(slots.into()));
    assert_eq!(
        commands(&rig.read_bytes(replica)),
        [vec!["SELECT", "0"], vec!["DEL", "{foo}1"]]
    );
}

#[test]
fn replication_offset_stays_zero_without_replicas() {
    let (mut rig, [client]) = Rig::standalone("").with_clients();
    for _ in 0..10 {
        rig.ask(client, "INCR n");
    }
    rig.expect_contains(client, "INFO replication", "master_repl_offset:0\r\n");
}

#[test]
fn message_in_a_transaction_or_script_is_replicated_with_its_writes() {
    let script = "EVAL redis.call('publish','c','m')redis.call('set','k','v') 0";
    for (sent, expected) in [
        (
            &["MULTI", "SET k v", "PUBLISH c m", "EXEC"][..],
            "multi, set k v, publish c m, exec",
        ),
        (&[script], "multi, publish c m, set k v, exec"),
        (
            &["MULTI", "PUBLISH c 1", "PUBLISH c 2", "EXEC"],
            "publish c 1, publish c 2",
        ),
    ] {
        let (mut rig, client, replica) = server();
        for command in sent {
            rig.ask(client, command);
        }
        let received = commands(&rig.read_bytes(replica));
        let received = received.iter().map(|words| words.join(" ").to_lowercase());
        let received: Vec<_> = received.filter(|it| it != "select 0").collect();
        assert_eq!(received.join(", "), expected);
    }
}
