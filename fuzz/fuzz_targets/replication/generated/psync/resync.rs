//! `PSYNC` and its replies, and the transfer of a snapshot in both framings.

use shoal_replication::{DisconnectReason, History, LineError, ReplicaEvent};
use shoal_slots::ReplOffset;

use super::basics::{around, at, replid};
use super::handshake::reply;
use super::link::{Closed, Link, Position, Stage};
use super::records::Stream;

/// Draws the kind of the next `PSYNC`. Call this before the handshake.
pub fn prepare(link: &mut Link<'_>) {
    if link.draw.one_in(8) {
        link.replica.request_snapshot();
        link.wants_snapshot = true;
    }
    if link.draw.one_in(8) {
        link.replica.hand_over();
        link.hands_over = true;
    }
}

pub fn resync(link: &mut Link<'_>, stream: &mut Stream) -> Result<(), Closed> {
    let history = link.position.history();
    let offered = history.filter(|_| !link.wants_snapshot);
    let from = offered.map_or("? -1".into(), |it| {
        format!("{} {}", it.replid, it.offset.0 + 1)
    });
    let failover = if link.hands_over && history.is_some() {
        " FAILOVER"
    } else {
        ""
    };
    link.expect_command(&format!("PSYNC {from}{failover}"));
    link.stage = Stage::PsyncReply;
    keep_waiting(link)?;

    let choice = link.draw.below(16);
    if choice > 8 && offered.is_some() {
        resume(link, stream);
        return Ok(());
    }
    let snapshot = History {
        replid: replid(link.draw),
        offset: ReplOffset(link.draw.number(1 << 62)),
    };
    let line = match choice {
        0 => link
            .draw
            .pick(&["-NOMASTERLINK x", "-LOADING x", "-BUSY x"])
            .into(),
        1 | 2 => "-ERR unknown command".into(),
        3 if history.is_none() => "+CONTINUE".into(),
        3 => "+OK".into(),
        _ => format!("+FULLRESYNC {} {}", snapshot.replid, snapshot.offset),
    };
    let line = reply(link, &line)?.into();
    let (handed_over, mut snapshot) = (std::mem::take(&mut link.hands_over), Some(snapshot));
    match choice {
        0..=2 if handed_over => link.fail(Some(DisconnectReason::HandOverRefused(line)))?,
        0 => link.fail(Some(DisconnectReason::Refused(line)))?,
        1 | 2 => (snapshot, link.output) = (None, "SYNC\r\n".into()),
        3 => link.fail(Some(DisconnectReason::Line(LineError::Unexpected)))?,
        _ => {}
    }
    link.stage = Stage::Header;
    link.expect(
        snapshot
            .map(|_| ReplicaEvent::FullSync { history: snapshot })
            .as_slice(),
    );
    let is_marked = transfer(link, snapshot, stream)?;
    load(link, snapshot, is_marked, stream)
}

fn keep_waiting(link: &mut Link<'_>) -> Result<(), Closed> {
    while link.draw.one_in(3) {
        reply(link, "")?;
    }
    link.expect(&[]);
    link.disturb()
}

fn resume(link: &mut Link<'_>, stream: &mut Stream) {
    let renamed = link.draw.maybe(replid);
    link.position.replid = renamed.or(link.position.replid);
    let named = link
        .position
        .replid
        .filter(|_| renamed.is_some() || link.draw.flag());
    let line = named.map_or("+CONTINUE\r\n".into(), |it| format!("+CONTINUE {it}\r\n"));
    let first = stream.next_read(link.draw);
    link.feed(&[line.as_bytes(), &first].concat());
    link.hands_over = false;
    come_up(link);
    link.expect(&[ReplicaEvent::Continue { renamed }, ReplicaEvent::LinkUp]);
}

fn come_up(link: &mut Link<'_>) {
    (link.stage, link.heartbeat) = (Stage::Commands, link.now + link.config.ack_period);
    (link.up_since, link.down_since) = (Some(link.now), None);
    (link.aborts, link.acked) = (0, None);
}

/// Sends a snapshot. Returns whether it has ended with a marker.
fn transfer(
    link: &mut Link<'_>,
    history: Option<History>,
    stream: &mut Stream,
) -> Result<bool, Closed> {
    keep_waiting(link)?;
    match link.draw.below(16) {
        0 | 1 => {
            let line = reply(link, "-ERR no snapshot")?;
            link.fail(Some(DisconnectReason::Aborted(line.into())))?
        }
        2 => {
            reply(link, "$-1")?;
            link.fail(Some(DisconnectReason::Line(LineError::BadPayloadHeader)))?
        }
        _ => {}
    }
    let (mark, mut content) = (link.draw.maybe(|draw| draw.id()), link.draw.bytes(300));
    let (header, len) = match &mark {
        Some(mark) => (format!("$EOF:{mark}"), None),
        None => (format!("${}", content.len()), Some(content.len() as u64)),
    };
    reply(link, &header)?;
    let mut events = Vec::from_iter(
        history
            .is_none()
            .then_some(ReplicaEvent::FullSync { history }),
    );
    events.push(ReplicaEvent::SnapshotStart { len, history });
    (link.stage, link.heartbeat) = (Stage::Payload, link.now + link.config.ack_period);
    link.payload.clear();

    let mut reads = Vec::new();
    if let Some(mark) = mark.as_ref().filter(|_| link.draw.one_in(4)) {
        // A marker is data unless a read ends with it.
        reads.push(format!("{mark}!").into_bytes());
    }
    let rest = [&content, mark.as_deref().unwrap_or("").as_bytes()].concat();
    content.splice(..0, reads.concat());
    let size = link.draw.pick(&[7, 40, 100]);
    reads.extend(rest.chunks(around(link.draw, size) as usize).map(Vec::from));
    if let Some(last) = reads.last_mut().filter(|_| mark.is_none()) {
        last.extend(stream.next_read(link.draw));
    }
    for bytes in reads {
        link.expect(&std::mem::take(&mut events));
        match link.draw.below(60) {
            0 | 1 => link.close()?,
            2 => fail_load(link)?,
            _ => link.disturb()?,
        }
        link.read(&bytes);
    }
    link.stage = Stage::Load { is_connected: true };
    events.push(ReplicaEvent::SnapshotDone);
    link.expect(&events);
    assert_eq!(link.payload, content);
    Ok(mark.is_some())
}

fn fail_load(link: &mut Link<'_>) -> Result<(), Closed> {
    link.replica.snapshot_failed(at(link.now));
    link.reports_version = false;
    link.fail(Some(DisconnectReason::LoadFailed))
}

fn load(
    link: &mut Link<'_>,
    history: Option<History>,
    is_marked: bool,
    stream: &mut Stream,
) -> Result<(), Closed> {
    if link.draw.flag() {
        link.replica.discard_history();
        (link.position.replid, link.down_since) = (None, None);
    }
    if !is_marked {
        let bytes = stream.next_read(link.draw);
        link.read(&bytes);
    }
    check_backpressure(link, stream.sent);
    assert!(link.replica.next_command(at(link.now)).is_none());
    if link.draw.one_in(8) {
        link.close()?;
    }
    match link.draw.below(8) {
        // No timeout applies while the driver loads.
        0 => link.wait(Some(link.last_io + link.config.timeout))?,
        1 | 2 => fail_load(link)?,
        _ => link.disturb()?,
    }
    let db = link.draw.maybe(|draw| draw.short().into());
    link.replica.snapshot_loaded(at(link.now), db);
    let offset = history.map_or(0, |it| it.offset.0);
    link.position = Position {
        replid: history.map(|it| it.replid),
        db: db.unwrap_or(0),
        last_write: offset,
        offset,
        ..Position::default()
    };
    (link.wants_snapshot, link.ack_limit) = (false, link.ack_limit.map(|_| 0));
    if link.stage
        == (Stage::Load {
            is_connected: false,
        })
    {
        link.down_since.get_or_insert(link.now);
        return link.reconnect(Vec::new());
    }
    come_up(link);
    if is_marked {
        link.expect_ack();
    }
    link.expect(&[ReplicaEvent::LinkUp]);
    Ok(())
}

/// Checks that the replica stops reading at exactly the limit, with `buffered` bytes waiting.
pub fn check_backpressure(link: &mut Link<'_>, buffered: usize) {
    for max in [buffered, buffered + 1] {
        link.replica.config_mut().buffer_len_max = max;
        assert_eq!(link.replica.wants_bytes(), max > buffered);
    }
}
