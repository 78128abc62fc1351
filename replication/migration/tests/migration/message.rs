//! Parsing and encoding of `CLUSTER SYNCSLOTS`.

use shoal_migration::{Message, MessageError};

use crate::common::{CAPA, decode, encode, id, node, parse, slots};

const NAME: &str = "1111111111111111111111111111111111111111";
const SOURCE: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

fn establish() -> Message {
    Message::Establish {
        id: id(b'1'),
        source: node(b'a'),
        slots: Box::new(slots("0-9").union(&slots("16383"))),
    }
}

fn finish(failure: Option<&str>) -> Message {
    let (id, failure) = (id(b'1'), failure.map(String::from));
    Message::Finish { id, failure }
}

/// The messages without arguments that Valkey sends, with their names.
const PLAIN: [(Message, &str); 6] = [
    (Message::Ack, "ACK"),
    (Message::SnapshotEof, "SNAPSHOT-EOF"),
    (Message::RequestPause, "REQUEST-PAUSE"),
    (Message::Paused, "PAUSED"),
    (Message::RequestFailover, "REQUEST-FAILOVER"),
    (Message::FailoverGranted, "FAILOVER-GRANTED"),
];

#[test]
fn every_message_round_trips() {
    let (id, slots) = (id(b'1'), Box::new(slots("0-16383")));
    let others = [
        establish(),
        CAPA,
        Message::Capa { extensions: false },
        finish(None),
        finish(Some("")),
        finish(Some("out of memory")),
        Message::Processed(0),
        Message::Processed(i64::MAX as u64),
        Message::Abort("größer".into()),
        Message::Confirm,
        Message::Complete(id),
        Message::ExportBegin { id, slots },
        Message::ExportEnd(id),
        Message::Departed(Box::new(shoal_migration::SlotSet::full())),
        Message::EmptyStart(shoal_slots::UnixMillis(1_800_000_000_000)),
    ];
    for message in PLAIN.map(|(message, _)| message).into_iter().chain(others) {
        assert_eq!(decode(&encode(&message)), Ok(message));
    }
}

#[test]
fn messages_of_the_connection_match_the_bytes_of_valkey() {
    let prefix = "$7\r\nCLUSTER\r\n$9\r\nSYNCSLOTS\r\n";
    let plain =
        PLAIN.map(|(it, name)| (it, format!("*3\r\n{prefix}${}\r\n{name}\r\n", name.len())));
    let bytes = format!(
        "*12\r\n{prefix}$9\r\nESTABLISH\r\n$6\r\nSOURCE\r\n$40\r\n{SOURCE}\r\n$4\r\nNAME\r\n$40\r\n\
         {NAME}\r\n$10\r\nSLOTSRANGE\r\n$1\r\n0\r\n$1\r\n9\r\n$5\r\n16383\r\n$5\r\n16383\r\n"
    );
    for (message, bytes) in plain.into_iter().chain([(establish(), bytes)]) {
        assert_eq!(encode(&message), bytes.as_bytes());
        assert_eq!(decode(bytes.as_bytes()), Ok(message));
    }
}

#[test]
fn finish_from_a_valkey_primary_parses() {
    let line = format!("CLUSTER SYNCSLOTS FINISH STATE SUCCESS NAME {NAME}");
    assert_eq!(parse(&line), Ok(finish(None)));
    let line = format!("CLUSTER SYNCSLOTS FINISH STATE FAILED NAME {NAME}");
    assert_eq!(parse(&line), Ok(finish(Some(""))));
    assert_eq!(parse(&(line + " MESSAGE OOM")), Ok(finish(Some("OOM"))));
}

#[test]
fn fields_in_any_order_and_case_parse() {
    let fields = format!("slotsrange 16383 16383 0 9 name {NAME} Source {SOURCE}");
    let line = format!("cluster syncslots establish {fields}");
    assert_eq!(parse(&line), Ok(establish()));
}

#[test]
fn unknown_capabilities_are_ignored() {
    let without = Message::Capa { extensions: false };
    assert_eq!(parse("CLUSTER SYNCSLOTS CAPA future"), Ok(without));
    assert_eq!(parse("CLUSTER SYNCSLOTS CAPA future shoal-1"), Ok(CAPA));
}

#[test]
fn missing_repeated_or_malformed_argument_is_a_syntax_error() {
    for line in ["CLUSTER", "CLUSTER SYNCSLOTS", "CLUSTER INFO ACK"] {
        assert_eq!(parse(line), Err(MessageError::Syntax), "{line}");
    }
    let tails = [
        "UNKNOWN",
        "ABORT",
        "PROCESSED",
        "PROCESSED -1",
        "COMPLETE NAME",
        "COMPLETE NAME 11",
        "EXPORT-END",
        &format!("EXPORT-BEGIN NAME {NAME}"),
        &format!("COMPLETE NAME {NAME} NAME {NAME}"),
        &format!("COMPLETE NAME {NAME} OTHER 1"),
        &format!("FINISH NAME {NAME}"),
        &format!("FINISH NAME {NAME} STATE other"),
        &format!("ESTABLISH NAME {NAME} SLOTSRANGE 0 0"),
        &format!("ESTABLISH NAME {NAME} SOURCE {SOURCE} SLOTSRANGE 0 0 SLOTSRANGE 1 1"),
    ];
    for tail in tails {
        let result = parse(&format!("CLUSTER SYNCSLOTS {tail}"));
        assert_eq!(result, Err(MessageError::Syntax), "{tail}");
    }
}

#[test]
fn invalid_slot_ranges_have_the_error_texts_of_valkey() {
    let cases = [
        ("NAME", "No slot ranges specified"),
        ("0 1 2", "No end slot for final slot range"),
        ("0 16384", "Invalid or out of range slot"),
        ("-1 0", "Invalid or out of range slot"),
        ("0 x", "Invalid or out of range slot"),
        (
            "2 1",
            "Start slot number 2 is greater than end slot number 1.",
        ),
        (
            "0 1 5 9 3 6",
            "Slot range 3-6 overlaps with previous range 5-9.",
        ),
    ];
    for (ranges, text) in cases {
        let result = parse(&format!("CLUSTER SYNCSLOTS ESTABLISH SLOTSRANGE {ranges}"));
        assert_eq!(result.unwrap_err().to_string(), text);
    }
}

#[test]
fn reason_from_a_peer_becomes_one_bounded_line() {
    let abort = |reason: &str| Ok(Message::Abort(reason.into()));
    assert_eq!(parse("CLUSTER SYNCSLOTS ABORT \0a\r\nb\x1b"), abort("a  b"));
    let line = format!("CLUSTER SYNCSLOTS ABORT {}", "é".repeat(600));
    assert_eq!(parse(&line), abort(&"é".repeat(512)));
}
