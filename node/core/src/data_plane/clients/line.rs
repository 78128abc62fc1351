//! Formats a client as a line of `CLIENT LIST` or `CLIENT INFO`.

use std::fmt::Write as _;

use shoal_resp::Version;
use shoal_slots::Instant;

use super::pubsub::Topic;
use super::tracking::ClientTracking;
use super::{Flags, Session};
use crate::data_plane::base::{Outbox, Redaction};

/// The client types that `CLIENT LIST TYPE` and `CLIENT KILL TYPE` distinguish.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ClientType {
    Normal,
    Primary,
    Replica,
    PubSub,
}

impl ClientType {
    pub(crate) fn parse(word: &[u8]) -> Option<Self> {
        let word = word.to_ascii_lowercase();
        match word.as_slice() {
            b"normal" => Some(Self::Normal),
            b"slave" | b"replica" => Some(Self::Replica),
            b"pubsub" => Some(Self::PubSub),
            b"master" | b"primary" => Some(Self::Primary),
            _ => None,
        }
    }

    pub(crate) fn of(session: &Session) -> Self {
        if session.id.is_replay() {
            Self::Primary
        } else if session.is_replica() {
            Self::Replica
        } else if session.flags.contains(Flags::SUBSCRIBED) {
            Self::PubSub
        } else {
            Self::Normal
        }
    }
}

/// Returns a client's line of `CLIENT LIST`, without a trailing newline. `request_len` is the
/// length in bytes of the request being executed, which counts toward `qbuf`.
pub(crate) fn client_line(session: &Session, now: Instant, request_len: usize) -> String {
    format_line(session, now, request_len, Redaction::Off)
}

/// Returns a client's line of `CLIENT LIST` as the server log may show it.
pub(crate) fn logged_client_line(session: &Session, outbox: &Outbox) -> String {
    format_line(session, outbox.now.instant, 0, outbox.redaction)
}

fn format_line(
    session: &Session,
    now: Instant,
    request_len: usize,
    redaction: Redaction,
) -> String {
    let info = &session.info;
    let lossy = String::from_utf8_lossy;
    let output = session.limited_output_len();
    let (unparsed, free, parsed) = session.pending.as_ref().map_or((0, 0, 0), |pending| {
        let free = pending.buffer.capacity() - pending.rest().len();
        (pending.unparsed(), free, pending.len() - pending.unparsed())
    });
    let mut line = String::with_capacity(400);
    let _ = write!(
        line,
        "id={} addr={} laddr={} fd={} name={} age={} idle={} flags={}{} db={} sub={} psub={} ssub={} multi={} watch={} ",
        session.number,
        info.peer.addr,
        info.peer.local_addr,
        descriptor(session),
        redaction.text(lossy(&info.name)),
        now.since(info.created).as_secs(),
        now.since(session.last_active).as_secs(),
        flag_letters(session),
        if session.flags.contains(Flags::CAPA_REDIRECT) {
            " capa=r"
        } else {
            ""
        },
        session.db,
        session.subscribed_to(Topic::Channel),
        session.subscribed_to(Topic::Pattern),
        session.subscribed_to(Topic::Shard),
        queued(session),
        session.transaction.as_ref().map_or(0, |it| it.watched()),
    );
    let _ = write!(
        line,
        "qbuf={} qbuf-free={free} argv-mem={parsed} multi-mem={} rbs={} rbp=0 obl={output} oll=0 omem={} tot-mem={} events=r ",
        unparsed + request_len,
        session.transaction_memory(),
        session.output.capacity(),
        output,
        session.memory() + session.announced(),
    );
    let redirect = session
        .tracking
        .as_ref()
        .map_or(-1, |tracking| tracking.redirect_number());
    let command = session.last_command.map_or("NULL", |spec| spec.name);
    let _ = write!(
        line,
        "cmd={command} user={} redir={redirect} resp={} lib-name={} lib-ver={} tot-net-in={} tot-net-out={} tot-cmds={}",
        redaction.text(lossy(session.user.name())),
        if session.version == Version::Resp3 {
            3
        } else {
            2
        },
        lossy(&info.lib_name),
        lossy(&info.lib_version),
        session.traffic.input,
        session.traffic.output,
        session.traffic.commands,
    );
    line
}

/// Returns a made-up but unique value for the `fd` field of `CLIENT LIST`. Only the I/O driver
/// knows the real file descriptor.
fn descriptor(session: &Session) -> usize {
    if session.id.is_replay() {
        7
    } else {
        session.id.index() + 8
    }
}

/// Returns the number of queued commands, or -1 outside a transaction.
fn queued(session: &Session) -> i64 {
    let len = session.transaction.as_ref().map_or(0, |it| it.len());
    if session.flags.contains(Flags::MULTI) {
        i64::try_from(len).unwrap_or(i64::MAX)
    } else {
        -1
    }
}

pub(super) fn flag_letters(session: &Session) -> String {
    let mut letters = String::new();
    let blocked = session.blocked.is_some_and(|blocked| blocked.is_shown());
    let transaction = session.transaction.as_ref();
    let tracking = session.tracking.as_deref();
    let touched = transaction.is_some_and(|transaction| transaction.is_touched());
    for (set, letter) in [
        (session.is_replica(), 'S'),
        (session.id.is_replay(), 'M'),
        (session.flags.contains(Flags::MONITOR), 'O'),
        (session.flags.contains(Flags::SUBSCRIBED), 'P'),
        (session.flags.contains(Flags::MULTI), 'x'),
        (blocked, 'b'),
        (touched, 'd'),
        (tracking.is_some(), 't'),
        (tracking.is_some_and(ClientTracking::is_broken), 'R'),
        (tracking.is_some_and(ClientTracking::broadcasts), 'B'),
        (session.is_closing(), 'c'),
        (session.flags.contains(Flags::READONLY), 'r'),
        (session.info.peer.unix, 'U'),
        (session.flags.contains(Flags::NO_EVICT), 'e'),
        (session.flags.contains(Flags::NO_TOUCH), 'T'),
        (session.flags.contains(Flags::IMPORT_SOURCE), 'I'),
        (session.flags.contains(Flags::SLOT_IMPORT), 'i'),
    ] {
        if set {
            letters.push(letter);
        }
    }
    if letters.is_empty() {
        letters.push('N');
    }
    letters
}
