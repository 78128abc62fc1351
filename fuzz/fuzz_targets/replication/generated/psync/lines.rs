//! `PSYNC`, its replies and the header of a snapshot have their documented text. Damaged text is
//! refused with the right error, and so is a stream that would overflow the offset.

use shoal_replication::{
    Args, DisconnectReason, EofMark, History, LineError, Now, PayloadHeader, PsyncError,
    PsyncReply, PsyncRequest, Replica, ReplicaConfig, ReplicaEvent, StreamError,
};
use shoal_slots::ReplOffset;

use super::basics::{any_case, drain, replid, slices, words};
use super::draw::Draw;
use super::multibulk;

pub fn check(draw: &mut Draw) {
    let history = History {
        replid: replid(draw),
        offset: ReplOffset(draw.number(i64::MAX as u64)),
    };
    check_reply(draw, history);
    check_header(draw, history);
    check_request(draw, history);
    check_overflow(draw, history);
}

fn check_reply(draw: &mut Draw, history: History) {
    let (id, offset, short) = (
        history.replid,
        history.offset,
        &history.replid.as_str()[1..],
    );
    let (line, expected) = match draw.below(14) {
        0 => (
            format!("+FULLRESYNC {id} {offset}"),
            Ok(PsyncReply::FullResync(history)),
        ),
        1 => (
            format!("+CONTINUE {id}"),
            Ok(PsyncReply::Continue { replid: Some(id) }),
        ),
        2 => (
            "+CONTINUE".into(),
            Ok(PsyncReply::Continue { replid: None }),
        ),
        3 => (
            format!("+FULLRESYNC {short} {offset}"),
            Err(LineError::BadFullResync),
        ),
        4 => (
            format!("+FULLRESYNC {id}{offset}"),
            Err(LineError::BadFullResync),
        ),
        5 => (
            format!("+FULLRESYNC {id} -{offset}"),
            Err(LineError::BadFullResync),
        ),
        6 => (
            format!("+FULLRESYNC {id} {offset}x"),
            Err(LineError::BadFullResync),
        ),
        7 => (
            format!("+FULLRESYNC {id} 9223372036854775808"),
            Err(LineError::OffsetOutOfRange),
        ),
        8 => (format!("+CONTINUE {short}"), Err(LineError::BadContinue)),
        9 => (format!("+CONTINUE {id}0"), Err(LineError::BadContinue)),
        10 => (format!("+CONTINUE{id}"), Err(LineError::BadContinue)),
        11 => ("-BUSYKEY x".into(), Ok(PsyncReply::NotSupported)),
        12 => ("-BUSY x".into(), Ok(PsyncReply::TryLater)),
        _ => (
            format!("FULLRESYNC {id} {offset}"),
            Err(LineError::Unexpected),
        ),
    };
    assert_eq!(PsyncReply::parse(line.as_bytes()), expected, "{line}");
    if let Some(reply) = expected.ok().filter(|_| line.starts_with('+')) {
        let mut written = Vec::new();
        reply.write(&mut written);
        assert_eq!(written, format!("{line}\r\n").as_bytes());
    }
}

fn check_header(draw: &mut Draw, History { replid, offset }: History) {
    let mark = EofMark::new(*replid.as_bytes());
    let (line, expected) = match draw.below(8) {
        0 => (format!("${offset}"), Ok(PayloadHeader::Length(offset.0))),
        1 => (format!("$EOF:{replid}"), Ok(PayloadHeader::Marked(mark))),
        2 => (format!("$EOF:{replid}0"), Err(LineError::BadPayloadHeader)),
        3 => (
            format!("$EOF:{}", &replid.as_str()[1..]),
            Err(LineError::BadPayloadHeader),
        ),
        4 => (format!("${offset} "), Err(LineError::BadPayloadHeader)),
        5 => (format!("$+{offset}"), Err(LineError::BadPayloadHeader)),
        6 => (
            "$9223372036854775808".into(),
            Err(LineError::BadPayloadHeader),
        ),
        _ => (format!(":{offset}"), Err(LineError::Unexpected)),
    };
    assert_eq!(PayloadHeader::parse(line.as_bytes()), expected, "{line}");
    if let Ok(header) = expected {
        let mut written = Vec::new();
        header.write(&mut written);
        assert_eq!(written, format!("{line}\r\n").as_bytes());
    }
}

fn check_request(draw: &mut Draw, history: History) {
    let parse = |text: String| PsyncRequest::parse(Args::from_slices(&slices(&words(&text))));
    let (replid, next) = (draw.maybe(|_| history.replid), draw.signed());
    let id = any_case(draw, replid.as_ref().map_or("?", |it| it.as_str()));
    let (option, failover) = draw.pick(&[("", false), (" FailOver", true), (" other", false)]);
    let request = PsyncRequest {
        replid,
        next,
        failover,
    };
    assert_eq!(parse(format!("{id} {next}{option}")), Ok(request));
    assert_eq!(
        request.offset(),
        (next > 0).then(|| ReplOffset(next as u64 - 1))
    );
    let damaged = draw.pick(&["", "-", "+1", "1x", "--1", "9223372036854775808"]);
    assert_eq!(
        parse(format!("{id} {damaged}")),
        Err(PsyncError::NotANumber)
    );
    assert_eq!(parse(id), Err(PsyncError::Syntax));
}

fn check_overflow(draw: &mut Draw, mut history: History) {
    let (command, overflows, now) = (multibulk(&words("DEL k")), draw.flag(), Now::default());
    history.offset.0 = i64::MAX as u64 - command.len() as u64 + u64::from(overflows);
    let mut replica = Replica::new(ReplicaConfig::new(1), Some(history), now);
    replica.handle_connected(now);
    replica.handle_slice(
        now,
        &[b"+PONG\r\n+OK\r\n+OK\r\n+CONTINUE\r\n", &command[..]].concat(),
    );
    assert_eq!(replica.next_command(now).is_none(), overflows);
    let reason = DisconnectReason::Stream(StreamError::OffsetExhausted(history.offset));
    let events = drain(|| replica.poll_event());
    assert_eq!(
        events.contains(&ReplicaEvent::Disconnect(reason)),
        overflows
    );
}
