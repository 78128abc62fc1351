//! Plays a server whose snapshot and stream have a known meaning, and compares the changes, the
//! positions and the output of a capture with it. Each fault must end the capture with its error.

mod limits;
mod records;
mod seen;
mod snapshot;

use shoal_capture::{
    Capture, CaptureError, Change, Config, Credentials, Instant, Position, ReplOffset,
};

use super::basics::{self, drain, ms, replid, words};
use super::draw::{self, Draw};
use super::multibulk::multibulk;
use super::{encodings, rdb_output, rdb_value, stream};
use seen::Seen;

const NOW: Instant = Instant::ORIGIN;

pub fn check(draw: &mut Draw) {
    let mut config = Config::default();
    assert_eq!(
        (config.timeout, config.change_len_max),
        (ms(60_000), 1 << 30)
    );
    assert!(!config.keep_encoding && !config.keep_parts && config.passive);
    assert!(!config.keep_module_values && !config.keep_extended_streams);
    (config.keep_encoding, config.keep_parts) = (draw.one_in(3), draw.one_in(3));
    (config.keep_module_values, config.keep_extended_streams) = (draw.flag(), draw.flag());
    (config.passive, config.timeout) = (draw.flag(), ms(draw.pick(&[2000, 9000])));
    config.credentials = draw.maybe(|_| Credentials {
        user: None,
        password: "secret".into(),
    });
    let saved = draw.maybe(position);
    let mut capture = Capture::new(config.clone(), saved, NOW);
    assert_eq!(capture.position(), saved);
    limits::check(draw);
    if let Err(error) = serve(draw, &mut capture, &config, saved) {
        // The error is final, and the position stays.
        let position = capture.position();
        capture.handle_bytes(NOW, &multibulk(&words("DEL k")));
        assert_eq!(capture.poll_change(NOW), Err(error));
        assert_eq!(
            (capture.position(), capture.poll_timeout()),
            (position, None)
        );
    }
}

fn position(draw: &mut Draw) -> Position {
    let (offset, db) = (draw.number(1 << 62), draw.number(u32::MAX.into()) as u32);
    let position = Position {
        replid: replid(draw),
        offset: ReplOffset(offset),
        db,
    };
    let text = format!("{}:{offset}:{db}", position.replid);
    assert_eq!(
        (position.to_string(), text.parse()),
        (text.clone(), Ok(position))
    );
    let damaged = [
        format!("{text}:"),
        text[1..].into(),
        text.replacen(':', ":-", 1),
        text[..40].into(),
    ];
    assert!(draw.pick(&damaged).parse::<Position>().is_err());
    position
}

/// Delivers `bytes` in reads of `size`, and returns the changes.
fn feed(capture: &mut Capture, bytes: &[u8], size: usize) -> Result<Vec<Change>, CaptureError> {
    let mut changes = Vec::new();
    for chunk in bytes.chunks(size) {
        capture.handle_bytes(NOW, chunk);
        while let Some(change) = capture.poll_change(NOW)? {
            changes.push(change);
        }
    }
    Ok(changes)
}

#[track_caller]
fn expect_sent(capture: &mut Capture, commands: &[&str]) {
    let expected = Vec::from_iter(commands.iter().flat_map(|it| multibulk(&words(it))));
    let sent = drain(|| capture.poll_transmit()).concat();
    assert!(
        sent == expected,
        "{} instead of {commands:?}",
        sent.escape_ascii()
    );
}

/// Delivers `bytes`, which must cause an error that `is_right` accepts, and returns that error.
#[track_caller]
fn expect_error(
    capture: &mut Capture,
    bytes: &[u8],
    is_right: impl Fn(&CaptureError) -> bool,
) -> Result<(), CaptureError> {
    let result = feed(capture, bytes, bytes.len());
    assert!(result.as_ref().is_err_and(is_right), "{result:?}");
    result.map(drop)
}

fn serve(
    draw: &mut Draw,
    capture: &mut Capture,
    config: &Config,
    saved: Option<Position>,
) -> Result<(), CaptureError> {
    introduce(draw, capture, config, saved)?;
    let mut position = position(draw);
    if let Some(saved) = saved.filter(|_| draw.flag()) {
        (position.offset, position.db) = (saved.offset, saved.db);
        let reply = format!("+CONTINUE {}\r\n", position.replid);
        assert_eq!(
            feed(capture, reply.as_bytes(), 9),
            Ok(vec![Change::Resumed { position }])
        );
    } else {
        let reply = format!("+FULLRESYNC {} {}\r\n", position.replid, position.offset);
        assert_eq!(
            feed(capture, reply.as_bytes(), 9),
            Ok(vec![Change::FullResync])
        );
        assert_eq!(capture.position(), None);
        snapshot::transfer(draw, capture, config, &mut position)?;
    }
    for _ in 0..draw.below(4) {
        assert_eq!(capture.position(), Some(position));
        let (mut bytes, mut expected) = (Vec::new(), Vec::new());
        for _ in 0..=draw.below(3) {
            records::block(draw, &mut position, &mut bytes, &mut expected);
        }
        let found = feed(capture, &bytes, draw.read_size(bytes.len())).unwrap();
        assert_eq!(Seen::all(found), expected);
    }
    assert_eq!(capture.position(), Some(position));
    if draw.flag() {
        let record = multibulk(&words(&records::damaged(draw)));
        let result = expect_error(capture, &record, |it| {
            matches!(it, CaptureError::Protocol(_))
        });
        assert_eq!(capture.position(), Some(position));
        return result;
    }
    check_acknowledgment(capture, position);
    time_out(capture, config)
}

fn introduce(
    draw: &mut Draw,
    capture: &mut Capture,
    config: &Config,
    saved: Option<Position>,
) -> Result<(), CaptureError> {
    let capa = if config.passive {
        "REPLCONF capa eof capa psync2 capa passive"
    } else {
        "REPLCONF capa eof capa psync2"
    };
    let mut commands = Vec::from_iter(config.credentials.as_ref().map(|_| "AUTH secret"));
    commands.extend(["REPLCONF listening-port 0", capa, "REPLCONF version 9.0.0"]);
    expect_sent(capture, &["PING"]);
    assert_eq!(feed(capture, b"+PONG\r\n", 3), Ok(Vec::new()));
    expect_sent(capture, &commands);
    let is_refused = |it: &CaptureError| *it == CaptureError::Refused("LOADING x".into());
    match draw.below(30) {
        0 => return time_out(capture, config),
        1 if config.credentials.is_some() => {
            return expect_error(capture, b"-LOADING x\r\n", is_refused);
        }
        _ => assert_eq!(
            feed(capture, &b"+OK\r\n".repeat(commands.len()), 7),
            Ok(Vec::new())
        ),
    }
    let from = saved.map_or("? -1".into(), |it| {
        format!("{} {}", it.replid, it.offset.0 + 1)
    });
    expect_sent(capture, &[&format!("PSYNC {from}")]);
    let full = format!("+FULLRESYNC {} 0\r\n", draw.id());
    match draw.below(40) {
        0 => expect_error(capture, b"-LOADING x\r\n", is_refused),
        1 => expect_error(capture, (full + "-LOADING x\r\n").as_bytes(), is_refused),
        2 => expect_error(capture, b"-NOPERM\r\n$9\r\n", |it| {
            *it == CaptureError::PsyncRejected
        }),
        3 => expect_error(capture, b"+OK\r\n", |it| {
            matches!(it, CaptureError::Protocol(_))
        }),
        4 => {
            feed(capture, full.as_bytes(), 99).unwrap();
            time_out(capture, config)
        }
        _ => Ok(()),
    }
}

/// Checks that the periodic acknowledgment and the position cover only returned changes.
fn check_acknowledgment(capture: &mut Capture, position: Position) {
    let (trim, due) = (multibulk(&words("TRIMSLOTS RANGES 1 0 0")), NOW + ms(1000));
    assert_eq!(capture.poll_timeout(), Some(due));
    capture.handle_bytes(NOW, &trim);
    assert!(matches!(
        capture.poll_change(NOW),
        Ok(Some(Change::Migration { .. }))
    ));
    capture.handle_timeout(due);
    expect_sent(capture, &[]);
    assert_eq!(capture.position(), Some(position));
    assert!(matches!(
        capture.poll_change(NOW),
        Ok(Some(Change::Transaction { .. }))
    ));
    capture.handle_timeout(due);
    let offset = position.offset.advance(trim.len() as u64);
    assert_eq!(capture.position(), Some(Position { offset, ..position }));
    expect_sent(capture, &[&format!("REPLCONF ACK {offset}")]);
}

fn time_out(capture: &mut Capture, config: &Config) -> Result<(), CaptureError> {
    let deadline = NOW + config.timeout;
    capture.handle_timeout(Instant::from_micros(deadline.as_micros() - 1));
    assert_eq!(capture.poll_change(deadline), Ok(None));
    capture.handle_timeout(deadline);
    assert_eq!(capture.poll_change(deadline), Err(CaptureError::Timeout));
    Err(CaptureError::Timeout)
}
