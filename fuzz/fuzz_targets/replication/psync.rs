//! Fuzzes the replica state machine with arbitrary bytes from a primary.
//!
//! The offset must never decrease within one replication history, and handshake lines must
//! round-trip. The output must not depend on the read size. The exception is a snapshot that ends
//! with an EOF marker, because by design the marker is recognized only at the end of a read.
//!
//! The first byte selects the read size, and the replication history that the replica sends in
//! PSYNC.
//!
//! Each input also seeds a scripted primary, to which the replica must react exactly.
#![no_main]

#[path = "generated/basics.rs"]
mod basics;
#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/psync/mod.rs"]
mod generated;
#[path = "../shared/multibulk.rs"]
mod multibulk;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use shoal_replication::{
    History, LinkState, PayloadHeader, PsyncReply, PsyncRequest, Replica, ReplicaConfig,
    ReplicaEvent,
};
use shoal_resp::{Args, Limits, Progress, RequestParser};
use shoal_slots::{Instant, Now, ReplId, ReplOffset};

/// The output of the replica state machine.
#[derive(Debug, Default, Eq, PartialEq)]
struct Output {
    sent: Vec<u8>,
    payload: Vec<u8>,
    others: Vec<ReplicaEvent>,
    commands: Vec<(u32, Vec<Vec<u8>>)>,
    stream: Vec<u8>,
    has_eof_marker: bool,
}

const NOW: Now = Now {
    instant: Instant::ORIGIN,
    unix_micros: 0,
};

fn drain(replica: &mut Replica, output: &mut Output) {
    loop {
        while let Some(event) = replica.poll_event() {
            match event {
                ReplicaEvent::SnapshotBytes(bytes) => output.payload.extend_from_slice(&bytes),
                ReplicaEvent::SnapshotDone => {
                    replica.snapshot_loaded(NOW, None);
                    output.others.push(event);
                }
                ReplicaEvent::Connect => {}
                other => {
                    output.has_eof_marker |=
                        matches!(other, ReplicaEvent::SnapshotStart { len: None, .. });
                    output.others.push(other);
                }
            }
        }
        let Some(command) = replica.next_command(NOW) else {
            break;
        };
        let args = command.args.iter().map(<[u8]>::to_vec).collect();
        output.commands.push((command.db, args));
        let before = replica.offset();
        replica.applied();
        // The offset must not decrease, except after a plain SYNC. SYNC provides no replication
        // history, so the offset is meaningless.
        assert!(replica.offset() >= before || replica.history().is_none());
        if let Some(raw) = replica.poll_stream() {
            output.stream.extend_from_slice(&raw);
        }
    }
    if let Some(raw) = replica.poll_stream() {
        output.stream.extend_from_slice(&raw);
    }
    while let Some(bytes) = replica.poll_transmit() {
        output.sent.extend_from_slice(&bytes);
    }
}

fn serve(input: &[u8], read: usize, history: Option<History>) -> Output {
    let mut replica = Replica::new(ReplicaConfig::new(7000), history, NOW);
    let mut output = Output::default();
    replica.handle_connected(NOW);
    drain(&mut replica, &mut output);
    for (index, chunk) in input.chunks(read).enumerate() {
        if index % 3 == 0 {
            let mut bytes = BytesMut::from(chunk);
            replica.handle_bytes(NOW, &mut bytes);
            assert!(bytes.is_empty());
        } else {
            replica.handle_slice(NOW, chunk);
        }
        drain(&mut replica, &mut output);
        if replica.link() == LinkState::Down {
            // Stop once the link is down, because a real driver would close the connection and
            // discard the remaining bytes.
            break;
        }
    }
    replica.handle_closed(NOW);
    drain(&mut replica, &mut output);
    output
}

/// Checks that PSYNC replies, snapshot headers and PSYNC requests in `input` round-trip.
fn check_lines(input: &[u8]) {
    for line in input.split(|byte| *byte == b'\n').take(64) {
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let mut out = Vec::new();
        if let Ok(reply) = PsyncReply::parse(line) {
            reply.write(&mut out);
            let errors = matches!(reply, PsyncReply::TryLater | PsyncReply::NotSupported);
            assert!(errors || PsyncReply::parse(out.trim_ascii_end()) == Ok(reply));
        }
        out.clear();
        if let Ok(header) = PayloadHeader::parse(line) {
            header.write(&mut out);
            let text = out.strip_suffix(b"\r\n").or(out.strip_suffix(b"\n"));
            let text = text.unwrap_or(&out);
            assert!(header == PayloadHeader::Aborted || PayloadHeader::parse(text) == Ok(header));
        }
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        if let Ok(request) = PsyncRequest::parse(Args::from_slices(&words)) {
            check_request(request);
        }
    }
}

fn check_request(request: PsyncRequest) {
    let mut out = Vec::new();
    request.write(&mut out);
    let mut parser = RequestParser::new(Limits::default());
    let consumed = out.len();
    assert_eq!(parser.parse(&out), Ok(Progress::Request { consumed }));
    let again = PsyncRequest::parse(parser.args(&out).slice(1..));
    assert_eq!(again, Ok(request));
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let Some((choice, input)) = data.split_first() else {
        return;
    };
    check_lines(input);
    let history = (choice & 1 == 1).then_some(History {
        replid: ReplId::NONE,
        offset: ReplOffset(u64::from(choice >> 1)),
    });
    let read = [1, 3, 41, 1000][usize::from(choice >> 6)];
    let chunked = serve(input, read, history);
    let bytewise = serve(input, 1, history);
    if !chunked.has_eof_marker && !bytewise.has_eof_marker {
        // Do not compare `sent`: a protocol error drops unsent bytes, so it varies with read size.
        assert_eq!(chunked.others, bytewise.others);
        assert_eq!(chunked.payload, bytewise.payload);
        assert_eq!(chunked.commands, bytewise.commands);
        assert_eq!(chunked.stream, bytewise.stream);
    }
});
