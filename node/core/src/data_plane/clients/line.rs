//! Describes a client for `CLIENT LIST`, `CLIENT INFO` and their filters.

use shoal_keyspace::shoal_commands::clients::{ClientFlags, ClientInfo};
use shoal_resp::Version;
use shoal_slots::Instant;

use super::pubsub::Topic;
use super::tracking::ClientTracking;
use super::{Flags, Session};
use crate::data_plane::base::Outbox;

/// Returns the state of a client. `request_len` is the length in bytes of the request being
/// executed, which counts toward `qbuf`.
pub(crate) fn describe(session: &Session, now: Instant, request_len: usize) -> ClientInfo<'_> {
    let transaction = session.transaction.as_ref();
    let mut info = ClientInfo::default();
    info.id = session.number;
    info.addr = session.info.peer.addr.as_str().into();
    info.local_addr = session.info.peer.local_addr.as_str().into();
    info.descriptor = match session.id.is_replay() {
        true => 7,
        false => session.id.index() + 8,
    };
    info.name = &session.info.name;
    info.age_seconds = session.age(now).as_secs();
    info.idle_seconds = now.since(session.last_active).as_secs();
    info.flags = flags(session);
    info.follows_redirects = session.flags.contains(Flags::CAPA_REDIRECT);
    info.db = session.db;
    info.channels = session.subscribed_to(Topic::Channel);
    info.patterns = session.subscribed_to(Topic::Pattern);
    info.shard_channels = session.subscribed_to(Topic::Shard);
    let queued = transaction.map_or(0, |transaction| transaction.len());
    info.queued = session.flags.contains(Flags::MULTI).then_some(queued);
    info.watched_keys = transaction.map_or(0, |transaction| transaction.watched());
    info.input_len = request_len;
    if let Some(pending) = &session.pending {
        info.input_len += pending.unparsed();
        info.input_free = pending.buffer.capacity() - pending.rest().len();
        info.arguments_len = pending.len() - pending.unparsed();
    }
    info.transaction_memory = session.transaction_memory();
    info.output_capacity = session.output.capacity();
    info.output_len = session.limited_output_len();
    info.memory = session.memory() + session.announced();
    info.last_command = session.last_command.map(|spec| spec.name);
    info.user = session.user.name();
    info.redirect = (session.tracking.as_ref()).map(|tracking| tracking.redirect_number());
    info.is_resp3 = session.version == Version::Resp3;
    info.lib_name = &session.info.lib_name;
    info.lib_version = &session.info.lib_version;
    info.bytes_received = session.traffic.input;
    info.bytes_sent = session.traffic.output;
    info.commands = session.traffic.commands;
    info
}

/// Returns a client's line of `CLIENT LIST` as the server log may show it.
pub(crate) fn logged_client_line(session: &Session, outbox: &Outbox) -> String {
    let mut info = describe(session, outbox.now.instant, 0);
    let redact = |text| outbox.redaction.text(String::from_utf8_lossy(text));
    let [name, user] = [info.name, info.user].map(redact);
    info.name = name.as_bytes();
    info.user = user.as_bytes();
    info.to_string()
}

#[rustfmt::skip]
fn flags(session: &Session) -> ClientFlags {
    let has = |flag| session.flags.contains(flag);
    let is_blocked = session.blocked.is_some_and(|blocked| blocked.is_shown());
    let transaction = session.transaction.as_ref();
    let is_touched = transaction.is_some_and(|transaction| transaction.is_touched());
    let tracking = session.tracking.as_deref();
    let mut flags = ClientFlags::empty();
    flags.set(ClientFlags::REPLICA, session.is_replica());
    flags.set(ClientFlags::PRIMARY, session.id.is_replay());
    flags.set(ClientFlags::MONITOR, has(Flags::MONITOR));
    flags.set(ClientFlags::SUBSCRIBED, has(Flags::SUBSCRIBED));
    flags.set(ClientFlags::MULTI, has(Flags::MULTI));
    flags.set(ClientFlags::BLOCKED, is_blocked);
    flags.set(ClientFlags::WATCH_TOUCHED, is_touched);
    flags.set(ClientFlags::TRACKING, tracking.is_some());
    flags.set(ClientFlags::TRACKING_BROKEN, tracking.is_some_and(ClientTracking::is_broken));
    flags.set(ClientFlags::TRACKING_BROADCAST, tracking.is_some_and(ClientTracking::broadcasts));
    flags.set(ClientFlags::CLOSING, session.is_closing());
    flags.set(ClientFlags::READONLY, has(Flags::READONLY));
    flags.set(ClientFlags::UNIX_SOCKET, session.info.peer.unix);
    flags.set(ClientFlags::NO_EVICT, has(Flags::NO_EVICT));
    flags.set(ClientFlags::NO_TOUCH, has(Flags::NO_TOUCH));
    flags.set(ClientFlags::IMPORT_SOURCE, has(Flags::IMPORT_SOURCE));
    flags.set(ClientFlags::SLOT_IMPORT, has(Flags::SLOT_IMPORT));
    flags
}
