//! Drives a capture with scripted server output. The tests against real servers are in
//! `node/tests/node/capture.rs`.

#![allow(clippy::unwrap_used, clippy::panic, reason = "a test may fail")]

mod migration;
mod serialization;

use std::time::Duration;

use shoal_capture::*;
use shoal_rdb::{Attributes, Writer, WriterConfig};

const NOW: Instant = Instant::ORIGIN;
const ID: &str = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb";
const HANDSHAKE: &str = "+PONG\r\n+OK\r\n+OK\r\n+OK\r\n";

fn position(offset: usize, db: u32) -> Position {
    format!("{ID}:{offset}:{db}").parse().unwrap()
}

fn resp(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        let args: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        shoal_resp::write_command(&mut bytes, &args);
    }
    bytes
}

fn rdb(write: impl FnOnce(&mut Writer)) -> Vec<u8> {
    let mut writer = Writer::new(WriterConfig::default());
    write(&mut writer);
    writer.finish()
}

/// Returns the server's output for a full resync at offset 100.
fn full_resync(rdb: &[u8]) -> Vec<u8> {
    let header = format!("{HANDSHAKE}+FULLRESYNC {ID} 100\r\n${}\r\n", rdb.len());
    [header.as_bytes(), rdb].concat()
}

fn limited(change_len_max: usize) -> Config {
    let mut config = Config::default();
    config.change_len_max = change_len_max;
    config
}

/// Returns a capture that has resumed at offset 100 in database 2.
fn resumed(config: Config) -> Capture {
    let position = position(100, 2);
    let mut capture = Capture::new(config, Some(position), NOW);
    let changes = feed(&mut capture, format!("{HANDSHAKE}+CONTINUE\r\n"), 1);
    assert_eq!(changes, Ok(vec![Change::Resumed { position }]));
    assert!(sent(&mut capture).ends_with(&resp(&[&format!("PSYNC {ID} 101")])));
    capture
}

/// Delivers `bytes` in reads of `read` bytes, and returns the changes.
fn feed(
    capture: &mut Capture,
    bytes: impl AsRef<[u8]>,
    read: usize,
) -> Result<Vec<Change>, CaptureError> {
    let mut changes = Vec::new();
    for chunk in bytes.as_ref().chunks(read) {
        capture.handle_bytes(NOW, chunk);
        while let Some(change) = capture.poll_change(NOW)? {
            changes.push(change);
        }
    }
    Ok(changes)
}

fn sent(capture: &mut Capture) -> Vec<u8> {
    let chunks = std::iter::from_fn(|| capture.poll_transmit());
    chunks.flatten().collect()
}

/// Returns the commands of a transaction as text, and its position.
fn transaction(change: &Change) -> (String, Position) {
    let Change::Transaction { commands, position } = change else {
        panic!("not a transaction: {change:?}");
    };
    let text = |it: &Command| format!("[{}] {}", it.db, it.args.join(&b' ').escape_ascii());
    let lines: Vec<_> = commands.iter().map(text).collect();
    (lines.join("; "), *position)
}

#[test]
fn consecutive_transactions_are_separate_changes_with_exact_positions() {
    let parts = [
        resp(&["MULTI", "SET a 1", "SELECT 5", "SET b 2", "EXEC"]),
        resp(&["MULTI", "DEL a", "SELECT 6", "EXEC"]),
        resp(&["PING", "MULTI", "EXEC", "DEL b"]),
        resp(&["SELECT 7", "PING"]),
    ];
    let after = |count: usize, db| position(100 + parts[..count].concat().len(), db);
    for read in [1, 7, usize::MAX] {
        let mut capture = resumed(Config::default());
        let changes = feed(&mut capture, parts.concat(), read).unwrap();
        let expected = [
            ("[2] SET a 1; [5] SET b 2".to_owned(), after(1, 5)),
            ("[5] DEL a".to_owned(), after(2, 6)),
            ("[6] DEL b".to_owned(), after(3, 6)),
        ];
        assert_eq!(
            changes.iter().map(transaction).collect::<Vec<_>>(),
            expected
        );
        assert_eq!(capture.position(), Some(after(4, 7)));
    }
}

#[test]
fn incomplete_transaction_is_withheld_and_keeps_the_position() {
    let mut capture = resumed(Config::default());
    let changes = feed(&mut capture, resp(&["MULTI", "SELECT 5", "SET a 1"]), 9);
    assert_eq!(changes, Ok(vec![]));
    assert_eq!(capture.position(), Some(position(100, 2)));
}

#[test]
fn acknowledgment_covers_only_returned_transactions() {
    let mut capture = resumed(Config::default());
    capture.handle_bytes(NOW, &resp(&["DEL a", "DEL b"]));
    capture.poll_change(NOW).unwrap();
    capture.handle_timeout(capture.poll_timeout().unwrap());
    assert_eq!(sent(&mut capture), resp(&["REPLCONF ACK 120"]));
}

#[test]
fn snapshot_yields_whole_keys_and_the_database_of_the_stream() {
    let members: Vec<Bytes> = (0..3000).map(|n| format!("m{n}").into()).collect();
    let expiring = Attributes {
        expire_at: Some(5),
        ..Attributes::default()
    };
    let rdb = rdb(|writer| {
        writer.aux(b"repl-stream-db", b"4");
        writer.function(b"source");
        writer.select_db(1);
        let set = shoal_rdb::Value::Set(members.clone());
        writer.entry(&expiring, b"set").value(&set);
        writer.select_db(3);
        writer.string(&Attributes::default(), b"string", b"text");
    });
    let expected = [
        Change::FullResync,
        Change::FunctionLibrary("source".into()),
        Change::Key {
            db: 1,
            key: "set".into(),
            value: Value::Set(members),
            expire_at: Some(UnixMillis(5)),
        },
        Change::Key {
            db: 3,
            key: "string".into(),
            value: Value::String("text".into()),
            expire_at: None,
        },
        Change::SnapshotEnd {
            position: position(100, 4),
        },
    ];
    for read in [1, 1000, usize::MAX] {
        let mut capture = Capture::new(Config::default(), None, NOW);
        let input = [full_resync(&rdb), resp(&["DEL k"])].concat();
        let changes = feed(&mut capture, input, read).unwrap();
        assert_eq!(changes[..5], expected);
        assert_eq!(transaction(&changes[5]).0, "[4] DEL k");
    }
}

#[test]
fn module_value_is_reported_as_unsupported() {
    // A key of type 7 with a 64-bit module ID and no data, then the end and a zero checksum.
    let rdb = b"REDIS0010\x07\x01k\x81\x45\xe2\x52\x38\xdf\x91\x2c\x00\x00\xff\0\0\0\0\0\0\0\0";
    let mut capture = Capture::new(Config::default(), None, NOW);
    let changes = feed(&mut capture, full_resync(rdb), 1).unwrap();
    let Change::Unsupported { key, reason, .. } = &changes[1] else {
        panic!("{changes:?}");
    };
    assert!(key == "k" && reason.contains("ReJSON-RL"), "{reason}");
    assert!(matches!(changes[2], Change::SnapshotEnd { .. }));
}

/// Returns the result of capturing a module value that has `len` bytes in two strings.
fn capture_module_value(mut config: Config, len: usize) -> Result<Vec<Change>, CaptureError> {
    config.keep_module_values = true;
    let name = shoal_rdb::ModuleName::new("example--").unwrap();
    let rdb = rdb(|writer| {
        let attributes = Attributes::default();
        writer.entry(&attributes, b"k").module(name, 2, |out| {
            (0..2).for_each(|_| out.string(&vec![b'x'; len / 2]))
        });
    });
    feed(&mut Capture::new(config, None, NOW), full_resync(&rdb), 3)
}

#[test]
fn module_value_is_returned_on_request_with_or_without_its_encoding() {
    for keep_encoding in [false, true] {
        let mut config = Config::default();
        config.keep_encoding = keep_encoding;
        let value = match capture_module_value(config, 4).unwrap().swap_remove(1) {
            Change::Key {
                value: Value::Module(value),
                ..
            } if !keep_encoding => value,
            Change::EncodedKey {
                value: shoal_rdb::Value::Module(value),
                ..
            } if keep_encoding => value,
            other => panic!("{other:?}"),
        };
        assert_eq!((value.name().as_str(), value.version()), ("example--", 2));
        assert_eq!(value.into_reader().string().unwrap(), "xx");
    }
}

#[test]
fn module_value_over_the_limit_fails() {
    for keep_encoding in [false, true] {
        let mut config = limited(1000);
        config.keep_encoding = keep_encoding;
        let error = capture_module_value(config, 1200).unwrap_err();
        assert!(matches!(error, CaptureError::TooLarge { .. }), "{error}");
    }
}

#[test]
fn corrupt_or_truncated_snapshot_fails_without_a_position() {
    let valid = rdb(|writer| writer.string(&Attributes::default(), b"k", b"v"));
    let mut corrupt = valid.clone();
    *corrupt.last_mut().unwrap() ^= 1;
    for rdb in [&corrupt[..], &valid[..valid.len() - 1], b""] {
        let mut capture = Capture::new(Config::default(), Some(position(7, 0)), NOW);
        let error = feed(&mut capture, full_resync(rdb), 5).unwrap_err();
        assert!(matches!(error, CaptureError::Snapshot(_)), "{error:?}");
        assert_eq!(capture.position(), None);
    }
}

#[test]
fn value_over_the_limit_fails_with_its_key() {
    let set = shoal_rdb::Value::Set((0..9000).map(|n| format!("m{n}").into()).collect());
    let rdb = rdb(|writer| writer.entry(&Attributes::default(), b"big").value(&set));
    let mut capture = Capture::new(limited(50_000), None, NOW);
    let error = feed(&mut capture, full_resync(&rdb), 100).unwrap_err();
    let expected = "the value of key 'big' exceeds 50000 bytes; raise `change_len_max`";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn endless_snapshot_data_fails_at_the_limit() {
    let header = format!("{HANDSHAKE}+FULLRESYNC {ID} 100\r\n$EOF:{ID}\r\n");
    let long_string = b"REDIS0010\x00\x01k\x80\x10\x00\x00\x00".to_vec();
    for start in [rdb(|_| {}), long_string] {
        let mut capture = Capture::new(limited(1000), None, NOW);
        let input = [header.as_bytes(), &start, &[0; 1200]].concat();
        let error = feed(&mut capture, input, 100).unwrap_err();
        assert!(matches!(error, CaptureError::TooLarge { max: 1000, .. }));
    }
}

#[test]
fn transaction_over_the_limit_fails_and_keeps_the_position() {
    let unfinished = [resp(&["MULTI"]), resp(&["DEL k"; 100])].concat();
    let finished = [unfinished.clone(), resp(&["EXEC"])].concat();
    let too_large = CaptureError::TooLarge {
        key: None,
        max: 1000,
    };
    for (input, read) in [(unfinished, 10), (finished, usize::MAX)] {
        let mut capture = resumed(limited(1000));
        assert_eq!(feed(&mut capture, input, read), Err(too_large.clone()));
        assert_eq!(capture.position(), Some(position(100, 2)));
        let again = feed(&mut capture, resp(&["EXEC"]), 1);
        assert_eq!(again, Err(too_large.clone()));
        assert_eq!(capture.poll_timeout(), None);
    }
}

#[test]
fn many_small_transactions_in_one_read_do_not_exceed_the_limit() {
    let changes = feed(&mut resumed(limited(100)), resp(&["DEL k"; 99]), usize::MAX);
    assert_eq!(changes.unwrap().len(), 99);
}

#[test]
fn malformed_stream_fails_after_the_valid_transactions() {
    let mut capture = resumed(Config::default());
    capture.handle_bytes(NOW, &resp(&["DEL k", "SELECT x"]));
    let first = capture.poll_change(NOW).unwrap().unwrap();
    let error = capture.poll_change(NOW).unwrap_err();
    assert!(matches!(error, CaptureError::Protocol(_)), "{error:?}");
    assert_eq!(capture.position(), Some(transaction(&first).1));
}

#[test]
fn refusal_or_missing_psync_fails_and_keeps_the_position() {
    let loading = CaptureError::Refused("LOADING wait".into());
    let plain_sync = format!("{HANDSHAKE}-ERR unknown command\r\n$5\r\n");
    for (input, error) in [
        ("-LOADING wait\r\n", loading),
        (&plain_sync, CaptureError::PsyncRejected),
    ] {
        let mut capture = Capture::new(Config::default(), Some(position(7, 0)), NOW);
        assert_eq!(feed(&mut capture, input, 1), Err(error));
        assert_eq!(capture.position(), Some(position(7, 0)));
    }
}

#[test]
fn silent_server_causes_a_timeout() {
    let mut capture = resumed(Config::default());
    for (secs, expected) in [(59, Ok(None)), (60, Err(CaptureError::Timeout))] {
        let now = NOW + Duration::from_secs(secs);
        capture.handle_timeout(now);
        assert_eq!(capture.poll_change(now), expected);
    }
}

#[test]
fn malformed_position_is_rejected() {
    for rest in ["", ":1", ":-1:0", ":1:x", ":1:0:0", "0:1:0"] {
        assert!(format!("{ID}{rest}").parse::<Position>().is_err(), "{rest}");
    }
}

#[test]
fn changes_round_trip_through_serde_and_empty_commands_are_rejected() {
    use serde_json::{from_value, json, to_value};

    let snapshot =
        rdb(|writer| writer.hash(&Attributes::default(), b"h", [(&b"f"[..], &b"v"[..])]));
    let mut capture = Capture::new(Config::default(), None, NOW);
    capture.handle_bytes(NOW, &[full_resync(&snapshot), resp(&["SET k v"])].concat());
    let changes: Vec<Change> = std::iter::from_fn(|| capture.poll_change(NOW).unwrap()).collect();
    assert_eq!(changes.len(), 4, "{changes:?}");
    let mut stored = to_value(&changes).unwrap();
    assert_eq!(from_value::<Vec<Change>>(stored.clone()).unwrap(), changes);

    stored[3]["Transaction"]["commands"][0]["args"] = json!([]);
    assert!(from_value::<Change>(stored[3].clone()).is_err());
    stored[3]["Transaction"]["commands"] = json!([]);
    assert!(from_value::<Change>(stored[3].clone()).is_err());
}

#[test]
fn keep_encoding_returns_a_large_value_whole_and_within_the_size_limit() {
    let members = (0..50_000).map(|number| Bytes::from(format!("member {number}")));
    let value = shoal_rdb::Value::Set(members.collect());
    let attributes = Attributes::default();
    let bytes = full_resync(&rdb(|out| out.entry(&attributes, b"set").value(&value)));
    let capture = |change_len_max| {
        let mut config = limited(change_len_max);
        config.keep_encoding = true;
        feed(&mut Capture::new(config, None, NOW), &bytes, 4096)
    };
    let expected = Change::EncodedKey {
        db: 0,
        key: "set".into(),
        value: value.clone(),
        expire_at: None,
    };
    assert!(capture(1 << 30).unwrap()[1] == expected);
    assert!(matches!(
        capture(1 << 20),
        Err(CaptureError::TooLarge { .. })
    ));
}

#[test]
fn keep_parts_returns_a_long_string_in_bounded_parts() {
    let text = Vec::from_iter((0..500_000).flat_map(|it| format!("line {it}").into_bytes()));
    let bytes = full_resync(&rdb(|out| {
        out.string(&Attributes::default(), b"one", &text);
        out.string(&Attributes::default(), b"two", &text);
    }));
    let mut config = Config::default();
    config.keep_parts = true;
    let (mut joined, mut keys) = (Vec::new(), Vec::new());
    for change in feed(&mut Capture::new(config, None, NOW), &bytes, 4096).unwrap() {
        if let Change::KeyPart {
            key,
            value: shoal_rdb::Value::String(part),
            is_last,
            ..
        } = change
        {
            assert!(part.len() < 1 << 20);
            joined.extend_from_slice(&part);
            if is_last {
                assert!(std::mem::take(&mut joined) == text);
                keys.push(key);
            }
        }
    }
    assert_eq!(keys, ["one", "two"]);
}
