//! Tests of a replica whose primary sends malformed or malicious data (row 30 of
//! `fuzz/bad-input.md`). The replica must not panic or allocate memory for an announced length. It
//! must disconnect with a reason, and not request the same bytes again.

use std::time::Duration;

use bytes::BytesMut;
use shoal_replication::{
    DisconnectReason, EofMark, LineError, LinkState, PayloadHeader, PsyncReply, Replica,
    ReplicaConfig, ReplicaEvent, StreamError,
};
use shoal_slots::{ReplId, ReplOffset};

use crate::support::{ID, assert_disconnects, at, disconnect_reason, events, history, sent};

fn awaiting_psync() -> Replica {
    let mut replica = Replica::new(ReplicaConfig::new(7000), Some(history()), at(0));
    replica.handle_connected(at(0));
    feed(&mut replica, b"+PONG\r\n+OK\r\n+OK\r\n");
    while replica.poll_transmit().is_some() {}
    events(&mut replica);
    replica
}

fn feed(replica: &mut Replica, bytes: impl AsRef<[u8]>) {
    replica.handle_bytes(at(1), &mut BytesMut::from(bytes.as_ref()));
}

fn streaming() -> Replica {
    let mut replica = awaiting_psync();
    feed(&mut replica, b"+CONTINUE\r\n");
    assert_eq!(replica.link(), LinkState::Up);
    events(&mut replica);
    replica
}

/// Asserts that a replica disconnects with `error` if the reply to its PSYNC is `line`.
#[track_caller]
fn assert_rejects(line: &str, error: LineError) {
    let mut replica = awaiting_psync();
    feed(&mut replica, format!("{line}\r\n"));
    let reason = disconnect_reason(&mut replica);
    assert_eq!(reason, Some(DisconnectReason::Line(error)), "{line}");
}

#[test]
fn invalid_replication_id_is_rejected() {
    for id in [
        "",
        "x",
        &ID[1..],
        &format!("{ID}0"),
        &"a".repeat(4000),
        &ID.to_uppercase(),
        &ID.replace('0', "/"),
    ] {
        assert_rejects(&format!("+FULLRESYNC {id} 1"), LineError::BadFullResync);
        if !id.is_empty() {
            assert_rejects(&format!("+CONTINUE {id}"), LineError::BadContinue);
        }
    }
    assert_rejects("+CONTINUEX", LineError::BadContinue);
    assert_rejects("+FULLRESYNC", LineError::BadFullResync);
    assert_rejects("+DUALCHANNELSYNC", LineError::Unexpected);
    assert_rejects(":1", LineError::Unexpected);
}

#[test]
fn replica_rejects_a_negative_malformed_or_overflowing_replication_offset() {
    for (offset, error) in [
        ("9223372036854775808", LineError::OffsetOutOfRange),
        ("18446744073709551616", LineError::OffsetOutOfRange),
        (&*"9".repeat(3000), LineError::OffsetOutOfRange),
        ("-1", LineError::BadFullResync),
        ("+1", LineError::BadFullResync),
        ("1 ", LineError::BadFullResync),
        ("0x10", LineError::BadFullResync),
    ] {
        assert_rejects(&format!("+FULLRESYNC {ID} {offset}"), error);
    }
    // `+FULLRESYNC` with offset `i64::MAX` is accepted, but the first command after the snapshot
    // would overflow the offset.
    let mut replica = awaiting_psync();
    feed(
        &mut replica,
        format!("+FULLRESYNC {ID} {}\r\n$1\r\nR*1\r\n$1\r\nX\r\n", i64::MAX),
    );
    replica.snapshot_loaded(at(1), None);
    assert!(replica.next_command(at(1)).is_none());
    let exhausted = StreamError::OffsetExhausted(ReplOffset(i64::MAX as u64));
    assert_disconnects(&mut replica, DisconnectReason::Stream(exhausted));
}

#[test]
fn overlong_psync_reply_line_disconnects_replica() {
    let mut replica = awaiting_psync();
    for _ in 0..1000 {
        feed(&mut replica, [b'+'; 100]);
    }
    assert_disconnects(
        &mut replica,
        DisconnectReason::Line(LineError::TooLong { max: 4096 }),
    );
    assert_eq!(replica.link(), LinkState::Down);
    assert_eq!(
        replica.history(),
        Some(history()),
        "an invalid line must not discard the replication ID and offset"
    );
}

#[test]
fn malformed_snapshot_length_header_disconnects_replica() {
    let mut replica = awaiting_psync();
    feed(&mut replica, format!("+FULLRESYNC {ID} 7\r\n"));
    assert_eq!(
        replica.history(),
        Some(history()),
        "a partial resync must stay possible until the dataset is replaced"
    );
    for header in [
        "$",
        "$-1",
        "$+5",
        "$ 5",
        "$9223372036854775808",
        "$EOF",
        "$EOF:",
        "$EOF:short",
        "$eof:",
        "*1",
        "x",
    ] {
        assert!(PayloadHeader::parse(header.as_bytes()).is_err(), "{header}");
        let mut replica = awaiting_psync();
        feed(&mut replica, format!("+FULLRESYNC {ID} 7\r\n{header}\r\n"));
        assert!(
            matches!(
                disconnect_reason(&mut replica),
                Some(DisconnectReason::Line(_))
            ),
            "{header}"
        );
    }
    feed(&mut replica, b"$EOF:");
    feed(&mut replica, [b'm'; 41]);
    feed(&mut replica, b"\r\n");
    assert!(matches!(
        disconnect_reason(&mut replica),
        Some(DisconnectReason::Line(LineError::BadPayloadHeader))
    ));
}

#[test]
fn huge_announced_snapshot_or_bulk_length_is_not_preallocated() {
    let mut replica = awaiting_psync();
    feed(
        &mut replica,
        format!("+FULLRESYNC {ID} 7\r\n${}\r\nabc", i64::MAX),
    );
    let got = events(&mut replica);
    assert!(matches!(got.last(), Some(ReplicaEvent::SnapshotBytes(bytes)) if &bytes[..] == b"abc"));
    replica.handle_closed(at(2));
    assert_eq!(replica.poll_event(), Some(ReplicaEvent::SnapshotAborted));
    let mut replica = streaming();
    feed(&mut replica, b"*2147483647\r\n$9223372036854775807\r\nabc");
    assert!(replica.next_command(at(1)).is_none());
}

#[test]
fn eof_marker_bytes_inside_snapshot_do_not_end_transfer() {
    let mark = [b'M'; 40];
    let mut body = b"REDIS0011 ".to_vec();
    // The snapshot data itself contains half an EOF marker, a whole marker, and a marker with one
    // extra byte.
    for len in [20, 40, 41] {
        body.extend_from_slice(&vec![b'M'; len]);
        body.push(b'.');
    }
    let mut stream = format!("+FULLRESYNC {ID} 7\r\n$EOF:").into_bytes();
    stream.extend_from_slice(&mark);
    stream.extend_from_slice(b"\r\n");
    let header = stream.len();
    stream.extend_from_slice(&body);
    stream.extend_from_slice(&mark);
    // Skip the splits where the first read ends right after a copy of the EOF marker inside the
    // snapshot. That looks exactly like the real end, and Redis also mistakes it for one.
    let fake_end = header + 10 + 21 + 40;
    for cut in (1..stream.len()).filter(|cut| !(fake_end..fake_end + 43).contains(cut)) {
        let mut replica = awaiting_psync();
        feed(&mut replica, &stream[..cut]);
        feed(&mut replica, &stream[cut..]);
        let mut got = Vec::new();
        let mut done = 0;
        while let Some(event) = replica.poll_event() {
            match event {
                ReplicaEvent::SnapshotBytes(bytes) => got.extend_from_slice(&bytes),
                ReplicaEvent::SnapshotDone => done += 1,
                _ => {}
            }
        }
        assert_eq!((done, got == body), (1, true), "cut at {cut}");
    }
}

#[test]
fn malformed_command_stream_makes_replica_discard_replid_and_offset() {
    for bytes in [
        &b"*1\r\n+PING\r\n"[..],
        b"*1\r\n$-1\r\n",
        b"*9999999999\r\n",
        b"*2\r\n$6\r\nSELECT\r\n$2\r\n-1\r\n",
    ] {
        let mut replica = streaming();
        feed(&mut replica, bytes);
        assert!(replica.next_command(at(1)).is_none());
        let reason = disconnect_reason(&mut replica);
        assert!(
            matches!(reason, Some(DisconnectReason::Stream(_))),
            "{reason:?}"
        );
        assert_eq!(
            replica.history(),
            None,
            "a partial resync would deliver the same malformed bytes"
        );
        let retry = replica.poll_timeout().unwrap();
        assert!(
            retry - at(1).instant >= Duration::from_millis(900),
            "the retry must be delayed"
        );
    }
}

#[test]
fn replica_disconnects_if_it_asks_for_a_full_resync_and_is_offered_a_partial_one() {
    let mut replica = Replica::new(ReplicaConfig::new(7000), None, at(0));
    replica.handle_connected(at(0));
    feed(&mut replica, b"+PONG\r\n+OK\r\n+OK\r\n");
    assert!(sent(&mut replica).ends_with("*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n"));
    feed(
        &mut replica,
        format!("+CONTINUE {ID}\r\n*1\r\n$7\r\nFLUSHDB\r\n"),
    );
    assert_disconnects(&mut replica, DisconnectReason::Line(LineError::Unexpected));
    assert!(replica.next_command(at(1)).is_none());
}

#[test]
fn busy_reply_to_psync_is_temporary() {
    let reply = PsyncReply::parse(b"-BUSY Redis is busy running a script.");
    assert_eq!(reply, Ok(PsyncReply::TryLater));
}

#[test]
fn psync_replies_and_payload_headers_round_trip() {
    let replies = [
        PsyncReply::KeepWaiting,
        PsyncReply::FullResync(history()),
        PsyncReply::Continue { replid: None },
        PsyncReply::Continue {
            replid: Some(ReplId::NONE),
        },
    ];
    for reply in replies {
        let mut line = Vec::new();
        reply.write(&mut line);
        let text = line
            .strip_suffix(b"\r\n")
            .or(line.strip_suffix(b"\n"))
            .unwrap();
        assert_eq!(PsyncReply::parse(text), Ok(reply));
    }
    for header in [
        PayloadHeader::Length(0),
        PayloadHeader::Length(i64::MAX as u64),
        PayloadHeader::Marked(EofMark::new([7; 40])),
    ] {
        let mut line = Vec::new();
        header.write(&mut line);
        assert_eq!(
            PayloadHeader::parse(line.strip_suffix(b"\r\n").unwrap()),
            Ok(header)
        );
    }
}

#[test]
fn replica_stops_reading_when_buffer_fills_during_snapshot_load() {
    let mut replica = awaiting_psync();
    feed(&mut replica, format!("+FULLRESYNC {ID} 7\r\n$3\r\nRDB"));
    assert!(replica.wants_bytes());
    while replica.wants_bytes() {
        feed(&mut replica, [b'\n'; 100_000]);
    }
    replica.discard_history();
    replica.snapshot_failed(at(5));
    assert_disconnects(&mut replica, DisconnectReason::LoadFailed);
    assert_eq!(replica.history(), None);
}

#[test]
fn replica_frees_the_buffer_of_a_large_command_after_applying_the_command() {
    const LEN: usize = 4 << 20;
    let command = [
        format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${LEN}\r\n").as_bytes(),
        &[b'x'; LEN],
        b"\r\n",
    ]
    .concat();
    // Test the large command both alone and followed by the first bytes of another command.
    for next in [&b""[..], b"*1\r\n$4\r\nPI"] {
        let mut replica = streaming();
        let mut input = BytesMut::from(&[&command, next].concat()[..]);
        replica.handle_bytes(at(1), &mut input);
        assert!(replica.next_command(at(1)).is_some());
        replica.applied();
        assert!(replica.next_command(at(1)).is_none());
        assert_eq!(replica.poll_stream().unwrap().len(), command.len());
        // `try_reclaim` succeeds only if `input` is the last reference to its allocation, which
        // proves that the replica has released the buffer.
        assert!(input.try_reclaim(LEN));
    }
}

#[test]
fn replica_that_fails_to_apply_a_command_does_a_full_resync_after_a_growing_delay() {
    let mut replica = streaming();
    let mut pause = Duration::from_secs(1);
    for attempt in 0..4 {
        feed(&mut replica, b"*2\r\n$3\r\nNEW\r\n$1\r\nk\r\n");
        assert!(replica.next_command(at(1)).is_some());
        replica.command_failed(at(1));
        assert!(replica.next_command(at(1)).is_none());
        assert_disconnects(&mut replica, DisconnectReason::NotApplicable);
        assert_eq!((replica.link(), replica.history()), (LinkState::Down, None));
        // The delay before the next full resync doubles each time.
        assert_eq!(
            replica.poll_timeout(),
            Some(at(1).instant + pause),
            "{attempt}"
        );
        pause *= 2;
        replica.handle_timeout(at(1_000_000));
        replica.handle_connected(at(1_000_000));
        let answers = format!("+PONG\r\n+OK\r\n+OK\r\n+FULLRESYNC {ID} 7\r\n$1\r\nx");
        feed(&mut replica, answers);
        replica.snapshot_loaded(at(1), None);
        assert_eq!(replica.link(), LinkState::Up);
        events(&mut replica);
    }
}
