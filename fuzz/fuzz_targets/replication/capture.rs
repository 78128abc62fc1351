//! Fuzzes change capture with arbitrary bytes from a server.
//!
//! The changes must be in the documented order, and must not depend on the read size. A capture
//! that resumes at the position of a change must yield the later changes. No transaction may
//! contain a record that servers address to their replicas.
//!
//! The first byte selects the read size, the size limit, and whether the capture has a position.
//!
//! Each input also seeds a scripted server, whose snapshot and stream must be reported exactly.
#![no_main]

#[path = "generated/basics.rs"]
mod basics;
#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/encodings.rs"]
mod encodings;
#[allow(dead_code, reason = "`rdb_stream` uses it")]
#[path = "generated/extended_stream.rs"]
mod extended;
#[path = "generated/capture/mod.rs"]
mod generated;
#[path = "../shared/multibulk.rs"]
mod multibulk;
#[path = "generated/rdb_output.rs"]
mod rdb_output;
#[path = "generated/rdb_value.rs"]
mod rdb_value;
#[allow(dead_code, reason = "`rdb_stream` uses the rest")]
#[path = "generated/stream.rs"]
mod stream;

use libfuzzer_sys::fuzz_target;
use shoal_capture::{
    Capture, CaptureError, Change, Command, Config, Instant, Position, ReplId, ReplOffset,
};

const NOW: Instant = Instant::ORIGIN;
/// The server's replies to a capture that resumes.
const CONTINUE: &[u8] = b"+PONG\r\n+OK\r\n+OK\r\n+OK\r\n+CONTINUE\r\n";

struct Run {
    changes: Vec<Change>,
    error: Option<CaptureError>,
}

fn run(input: &[u8], read: usize, config: &Config, start: Option<Position>) -> Run {
    let mut capture = Capture::new(config.clone(), start, NOW);
    let mut changes = Vec::new();
    let mut feed = |chunk| {
        capture.handle_bytes(NOW, chunk);
        while let Some(change) = capture.poll_change(NOW)? {
            // An event without a position can be inside a block, after an earlier position.
            if !matches!(change, Change::Migration { position: None, .. }) {
                assert_eq!(capture.position(), position_of(&change));
            }
            changes.push(change);
        }
        while capture.poll_transmit().is_some() {}
        Ok(())
    };
    let error = input.chunks(read).try_for_each(&mut feed).err();
    check_order(&changes);
    Run { changes, error }
}

fn position_of(change: &Change) -> Option<Position> {
    match change {
        Change::SnapshotEnd { position }
        | Change::Resumed { position }
        | Change::Transaction { position, .. } => Some(*position),
        Change::Migration { position, .. } => *position,
        _ => None,
    }
}

fn check_order(changes: &[Change]) {
    let is_start = |change: &Change| matches!(change, Change::FullResync | Change::Resumed { .. });
    assert!(changes.first().is_none_or(is_start));
    let mut last: Option<Position> = changes.first().and_then(position_of);
    for change in changes.iter().skip(1) {
        let position = position_of(change);
        match change {
            Change::Migration { position: None, .. } => continue,
            Change::Migration { .. } | Change::Transaction { .. } => {
                let (last, position) = last.zip(position).expect("the stream has started");
                assert!(last.offset < position.offset);
                assert_eq!(position.to_string().parse(), Ok(position));
            }
            _ => assert!(last.is_none() && !is_start(change)),
        }
        if let Change::Transaction { commands, .. } = change {
            assert!(!commands.is_empty() && !commands.iter().any(is_internal));
        }
        last = position;
    }
}

fn is_internal(command: &Command) -> bool {
    let is = |index: usize, word: &str| {
        let arg = command.args.get(index);
        arg.is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    };
    let (names, messages) = (
        ["REPLCONF", "PING", "SELECT"],
        ["SYNCSLOTS", "SETSLOT", "FAILOVER"],
    );
    names.iter().any(|name| is(0, name))
        || (is(0, "CLUSTER") && messages.iter().any(|name| is(1, name)))
}

/// Resumes after the first and the middle change of `stream`, which is the input at `start`.
fn check_resume(stream: &[u8], config: &Config, start: Position) {
    let resume = |position: Position| {
        let rest = &stream[(position.offset.0 - start.offset.0) as usize..];
        run(&[CONTINUE, rest].concat(), 1, config, Some(position))
    };
    let all = resume(start);
    let may_differ = matches!(all.error, Some(CaptureError::TooLarge { .. }));
    for index in [1, all.changes.len() / 2] {
        let Some(position) = all.changes.get(index).and_then(position_of) else {
            continue;
        };
        let (later, expected) = (resume(position).changes, &all.changes[index + 1..]);
        assert!(later[1..].starts_with(expected));
        assert!(may_differ || later[1..] == *expected);
    }
}

fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    let Some((choice, input)) = data.split_first() else {
        return;
    };
    let start = Position {
        replid: ReplId::NONE,
        offset: ReplOffset(100),
        db: 1,
    };
    let mut config = Config::default();
    config.change_len_max = if choice & 2 == 0 { 1 << 20 } else { 200 };
    let position = (choice & 1 == 1).then_some(start);
    let read = [2, 3, 41, 1000][usize::from(choice >> 6)];
    let chunked = run(input, read, &config, position);
    let bytewise = run(input, 1, &config, position);

    // An EOF marker is recognized only at the end of a read. The size limit also applies to
    // incomplete input, which a larger read may complete.
    let has_marker = input.windows(5).any(|window| window == b"$EOF:");
    let limited = |run: &Run| matches!(run.error, Some(CaptureError::TooLarge { .. }));
    if !has_marker && !limited(&chunked) && !limited(&bytewise) {
        assert_eq!(chunked.changes, bytewise.changes);
        assert_eq!(chunked.error.is_some(), bytewise.error.is_some());
    }
    if let Some(stream) = input.strip_prefix(CONTINUE) {
        check_resume(stream, &config, start);
    }
});
