//! The node that holds a client's socket.

use std::sync::Arc;

use rand_core::Rng;
use shoal_config::options;
use shoal_keyspace::command::CommandFlags;
use shoal_relay::{ClientFlags, ClientState, Departure, Ending, Error, Event, Frame};
use shoal_resp::{Progress as Parsed, RequestParser};
use shoal_slots::NodeId;

use super::restore::restore;
use super::role::{HANDOVER_SILENCE, SILENT_TICKS_MAX, before, tick_period};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    ClientId, DataEvent, LogLevel, MAY_WRITE, Names, PeerInfo, Settings,
};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::gate::Input;
use crate::data_plane::relay::uplink::Progress;
use crate::data_plane::relay::{Exit, ScriptChange};
use crate::data_plane::services::leaving::{ask_to_leave, suits_proxy};
use crate::data_plane::workflows::submit;
use crate::link::{DataLinkId, LinkInput};

const NO_HOST: &str = "CLUSTERDOWN This node reaches no primary that serves clients";
/// The bits of a client ID that are random, and those that count. Together they fit into a
/// JavaScript number.
const BASE_BITS: u32 = 24;
const COUNTER_BITS: u32 = 28;

/// Registers a new connection, whose certificate has the user `names`.
pub(crate) fn add_client(plane: &mut DataPlane, peer: PeerInfo, names: Vec<Vec<u8>>) -> ClientId {
    let (now, rng) = (plane.outbox.now, &mut plane.env.rng);
    let base = || (rng.next_u64() % (1 << BASE_BITS) + 1) << COUNTER_BITS;
    let number = plane.relays.last_number.get_or_insert_with(base);
    *number += 1;
    let mut state = ClientState::default();
    (state.id, state.certified_names, state.flags) = (*number, names, ClientFlags::NEW);
    state.flags.set(ClientFlags::TLS, peer.tls);
    state.flags.set(ClientFlags::OUTSIDE, peer.outside);
    (state.address, state.local_address) = (peer.addr.clone(), peer.local_addr.clone());
    let user = match &plane.clients.management {
        Some(management) => Arc::clone(&management.relayed_user),
        None => Arc::clone(plane.registry.access.users().default_user()),
    };
    let client = plane.clients.connect(peer, &user, now);
    if let Some(session) = plane.clients.get_mut(client) {
        (session.flags, session.number) = (Flags::ONE_SERVER | Flags::RELAYING, state.id);
    }
    plane.relays.stats.clients += 1;
    admit_waiting(plane, client, &state, Vec::new());
    client
}

/// Takes a client that has no host, and finds it one if possible.
pub(super) fn admit_waiting(
    plane: &mut DataPlane,
    client: ClientId,
    state: &ClientState,
    input: Vec<u8>,
) {
    let (key, flags) = (client.to_u64(), plane.clients.flags_of(client));
    plane.relays.entry.add(key, state, input);
    if flags.contains(Flags::INPUT_ENDED) {
        let is_lost = flags.contains(Flags::DETACHED);
        let ending = if is_lost {
            Ending::Disconnected
        } else {
            Ending::HalfClosed
        };
        plane.relays.entry.end(key, ending);
    }
    place(plane, client);
}

/// Gives a waiting client to the proxy, to this node or to the link, or leaves it waiting.
fn place(plane: &mut DataPlane, client: ClientId) {
    let (relays, key) = (&mut plane.relays, client.to_u64());
    let state = relays.entry.state_of_waiting(key);
    let Some(state) = state.filter(|_| !relays.moving.contains(&client)) else {
        return;
    };
    if relays.needs_proxy() || state.flags.contains(ClientFlags::FOR_PROXY) {
        let is_lost = plane.clients.flags_of(client).contains(Flags::DETACHED);
        if !suits_proxy(plane, &state) || is_lost {
            return close(plane, client);
        }
        plane.relays.moving.insert(client);
        plane.clients.hold_input(client, false, &mut plane.outbox);
        plane.outbox.push(DataEvent::MoveToProxy(client));
    } else if !relays.is_serving {
        relays.entry.attach(key);
    } else if let Some(Departure { input, ending, .. }) = relays.entry.take(key) {
        plane.clients.end_relaying(client);
        restore(plane, client, &state, &input);
        if ending == Some(Ending::Dismissed) {
            ask_to_leave(plane, client, Exit::Dismissed);
        }
    }
}

pub(super) fn place_waiting(plane: &mut DataPlane) {
    for key in plane.relays.entry.waiting() {
        place(plane, ClientId::from_u64(key));
    }
}

/// Removes and returns a client that the driver moves to the proxy.
pub(crate) fn take_moved(plane: &mut DataPlane, client: ClientId) -> Option<Departure> {
    let is_moving = plane.relays.moving.contains(&client);
    let mut departure = is_moving.then(|| plane.relays.entry.take(client.to_u64()))??;
    while let Some(bytes) = plane.clients.output(client).filter(|it| !it.is_empty()) {
        departure.output.extend_from_slice(bytes);
        let (len, now) = (bytes.len(), plane.outbox.now.instant);
        plane.clients.output_written(client, len, now);
    }
    let is_open = !plane.clients.flags_of(client).contains(Flags::CLOSING);
    submit(plane, Input::Closed(client));
    is_open.then_some(departure)
}

fn close(plane: &mut DataPlane, client: ClientId) {
    plane.relays.entry.remove(client.to_u64());
    plane.clients.close_after_reply(client);
}

pub(super) fn handle_removed(plane: &mut DataPlane, client: ClientId) {
    let relays = &mut plane.relays;
    relays.entry.remove(client.to_u64());
    relays.moving.remove(&client);
    relays.slow_readers.remove(&client);
    relays.stats.clients -= 1;
}

/// Closes every client of this entry once its current command is answered.
pub(crate) fn dismiss_clients(plane: &mut DataPlane) {
    for key in plane.relays.entry.waiting() {
        close(plane, ClientId::from_u64(key));
    }
    for client in plane.clients.ids() {
        let flags = plane.clients.flags_of(client);
        if flags.contains(Flags::RELAYING) {
            plane.relays.entry.end(client.to_u64(), Ending::Dismissed);
        } else if flags & (Flags::ONE_SERVER | Flags::GUEST) == Flags::ONE_SERVER {
            ask_to_leave(plane, client, Exit::Dismissed);
        }
    }
}

/// Returns whether the host at the other end of the link still works, so that it is going to hand
/// its clients over once it learns that it has been replaced.
pub(super) fn expects_handover(plane: &DataPlane) -> bool {
    let uplink = &plane.relays.uplink;
    let host = uplink.host().and_then(|id| plane.env.view.find(&id));
    uplink.is_open()
        && uplink.silent_ticks < HANDOVER_SILENCE
        && host.is_some_and(|(_, node)| !node.failing && !node.suspected)
}

/// Makes the link lead to the owner of the slots.
pub(super) fn follow_host(plane: &mut DataPlane) {
    let (relays, now) = (&mut plane.relays, plane.outbox.now.instant);
    // The successor takes a new link as the arrival of all clients of this node.
    let has_clients_to_release = relays.is_serving || relays.handover_deadline.is_some();
    if has_clients_to_release || plane.env.config.read(options::PROXY_PORT) == 0 {
        return;
    }
    let owner = relays.scope.owner.filter(|_| relays.scope.is_one_server);
    let owner = owner.filter(|owner| *owner != plane.env.view.me().id);
    if relays.uplink.host().is_none_or(|host| Some(host) == owner) {
        relays.replaced_at = None;
    } else {
        let since = *relays.replaced_at.get_or_insert(now);
        if !expects_handover(plane) || now.since(since) > tick_period(plane) * HANDOVER_SILENCE {
            close_uplink(plane);
        }
    }
    if let Some(owner) = owner {
        (plane.relays.uplink).connect(owner, &mut plane.env, &mut plane.outbox);
    }
    if plane.relays.needs_proxy() {
        place_waiting(plane);
    }
}

/// Closes the link, and the clients that cannot go back to their last checkpoint.
pub(super) fn close_uplink(plane: &mut DataPlane) {
    let (relays, now) = (&mut plane.relays, plane.outbox.now.instant);
    relays.uplink.close(&mut plane.outbox);
    let (names, settings) = (&plane.env.names, &plane.env.settings);
    let lost = (relays.entry).close_link(|input| is_repeatable(input, names, settings));
    relays.stats.unknown_outcomes += lost.len() as u64;
    if !relays.is_serving {
        relays.unserved_since.get_or_insert(now);
    }
    if !lost.is_empty() {
        let text = format!(
            "The link to the primary is lost. Closing the clients of proxy-port that may have \
             missed a reply or a message: {}",
            lost.len()
        );
        plane.outbox.log(LogLevel::Notice, text);
    }
    for key in lost {
        plane.clients.close_after_reply(ClientId::from_u64(key));
    }
    place_waiting(plane);
}

/// Returns whether no client could tell that the complete requests in `input` have run twice.
fn is_repeatable(mut input: &[u8], names: &Names, settings: &Settings) -> bool {
    let mut parser = RequestParser::new(settings.limits);
    loop {
        let consumed = match parser.parse(input) {
            Ok(Parsed::Request { consumed }) => {
                let args = parser.args(input);
                // These stand for the last entry of a stream, which changes.
                let is_relative = args.iter().any(|arg| arg == b"$" || arg == b"+");
                if names.resolve(args).is_ok_and(|spec| {
                    spec.flags.intersects(MAY_WRITE | CommandFlags::ADMIN)
                        || Transaction::is_exec(spec)
                        || (spec.flags.contains(CommandFlags::BLOCKING) && is_relative)
                }) {
                    return false;
                }
                consumed
            }
            Ok(Parsed::Skipped { consumed }) => consumed,
            Ok(Parsed::Incomplete) => return true,
            Err(_) => return false,
        };
        input = &input[consumed..];
    }
}

/// Handles an event on the link to the host.
pub(crate) fn handle_uplink(plane: &mut DataPlane, link: DataLinkId, input: LinkInput<'_>) {
    let relays = &mut plane.relays;
    match (relays.uplink).handle(link, input, &plane.env, &mut plane.outbox) {
        Progress::None => return,
        Progress::Closed => return close_uplink(plane),
        Progress::Opened => {
            (relays.unserved_since, relays.has_given_up) = (None, false);
            relays.gathering.forget_handover();
            relays.entry.open_link();
            place_waiting(plane);
            plane.relays.entry.end_batch();
        }
        Progress::Frames => {}
    }
    let mut bytes = core::mem::take(&mut plane.relays.uplink.input);
    match read_frames(plane, &bytes) {
        Ok(Some(rest)) => {
            bytes.drain(..bytes.len() - rest);
            bytes.shrink_to(2 * bytes.len().max(shoal_relay::CHUNK_MAX));
            return plane.relays.uplink.input = bytes;
        }
        Ok(None) => {}
        Err(error) => {
            let text = format!("Closing the link that relays clients to the primary: {error}");
            plane.outbox.log(LogLevel::Warning, text);
        }
    }
    close_uplink(plane);
    follow_host(plane);
}

/// Handles the complete frames. Returns the length of the rest, or `None` after a handover.
fn read_frames(plane: &mut DataPlane, mut bytes: &[u8]) -> Result<Option<usize>, Error> {
    while let Some(frame) = Frame::read(&mut bytes)? {
        let relays = &mut plane.relays;
        let change = match frame {
            Frame::Pong => continue,
            Frame::Handover { entries } => {
                let entries = entries.chunks(size_of::<NodeId>()).map(NodeId::parse);
                let entries = entries
                    .collect::<Result<_, _>>()
                    .or(Err(Error::Malformed))?;
                (relays.gathering).note_handover(entries, plane.outbox.now.instant);
                relays.entry.handle_handover();
                relays.is_due = true;
                return Ok(None);
            }
            Frame::Script { is_permanent, text } => ScriptChange::Add {
                is_permanent,
                text: text.to_vec(),
            },
            Frame::FlushScripts => ScriptChange::Flush,
            _ => {
                if let Some(event) = relays.entry.handle_frame(frame)? {
                    handle_event(plane, event);
                }
                continue;
            }
        };
        relays.script_changes.push_back(change);
        relays.is_due = true;
    }
    Ok(Some(bytes.len()))
}

fn handle_event(plane: &mut DataPlane, event: Event<'_>) {
    match event {
        Event::Output { client: key, bytes } => {
            let client = ClientId::from_u64(key);
            let Some(session) = plane.clients.get(client) else {
                return;
            };
            if plane
                .relays
                .entry
                .return_credit(key, session.limited_output_len())
            {
                plane.relays.slow_readers.insert(client);
            }
            if !session
                .flags
                .intersects(Flags::DETACHED | Flags::DISCARD_OUTPUT)
            {
                plane.clients.reply(client).raw(bytes);
                plane.clients.announce(client, &mut plane.outbox);
            }
        }
        Event::Close { client, discards } => match discards {
            true => (plane.clients).close_now(ClientId::from_u64(client), &mut plane.outbox),
            false => plane.clients.close_after_reply(ClientId::from_u64(client)),
        },
        // The other clients of a handover are placed together, at its end.
        Event::Released { client } => {
            let state = plane.relays.entry.state_of_waiting(client);
            if state.is_some_and(|it| it.flags.contains(ClientFlags::FOR_PROXY)) {
                place(plane, ClientId::from_u64(client));
            }
        }
        _ => {}
    }
}

/// Returns the credit of the clients that have caught up, and writes the queued frames.
pub(super) fn write_uplink(plane: &mut DataPlane) {
    let (relays, clients) = (&mut plane.relays, &plane.clients);
    relays.slow_readers.retain(|client| {
        let unwritten = clients.get(*client).map_or(0, |it| it.limited_output_len());
        relays.entry.return_credit(client.to_u64(), unwritten)
    });
    if relays.entry.has_frames() {
        (relays.uplink).write(relays.entry.take_frames(), &mut plane.outbox);
    }
}

/// Probes the link, and closes the clients that have waited too long for a host.
pub(super) fn tick(plane: &mut DataPlane) {
    let (now, tick) = (plane.outbox.now.instant, tick_period(plane));
    let relays = &mut plane.relays;
    if relays.uplink.host().is_some() {
        relays.uplink.silent_ticks += 1;
        if !relays.uplink.is_open() && relays.uplink.silent_ticks >= HANDOVER_SILENCE {
            close_uplink(plane);
        } else if relays.uplink.silent_ticks > SILENT_TICKS_MAX {
            relays.unserved_since = Some(before(now, tick * SILENT_TICKS_MAX));
            close_uplink(plane);
        } else if relays.uplink.is_open() {
            relays.entry.ping();
        }
    }
    let relays = &mut plane.relays;
    if relays.is_serving || relays.uplink.is_open() {
        return;
    }
    let mut patience = tick * SILENT_TICKS_MAX;
    if relays.scope.is_owner_failing {
        patience = plane.env.config.read(options::PROXY_HOLD_TIMEOUT);
    }
    relays.has_given_up = now.since(*relays.unserved_since.get_or_insert(now)) >= patience;
    let abandoned = core::mem::take(&mut relays.abandoned);
    for client in relays.entry.waiting().into_iter().map(ClientId::from_u64) {
        // A client that has left may already have sent its commands on another connection.
        if abandoned.contains(&client) {
            close(plane, client);
        } else if plane.relays.has_given_up && !plane.relays.moving.contains(&client) {
            give_up(plane, client);
        } else if plane.clients.flags_of(client).contains(Flags::INPUT_ENDED) {
            plane.relays.abandoned.insert(client);
        }
    }
}

/// Closes a waiting client, with an error if it waits for a reply.
fn give_up(plane: &mut DataPlane, client: ClientId) {
    let departure = plane.relays.entry.take(client.to_u64());
    if departure.is_some_and(|it| !it.input.is_empty() || it.state.blocked.is_some()) {
        plane.relays.stats.hold_timeouts += 1;
        plane.clients.error(client, NO_HOST);
    }
    plane.clients.close_after_reply(client);
    let text =
        "Closing the clients of proxy-port, because this node reaches no primary that serves";
    plane.clients.warn_rate_limited(text, &mut plane.outbox);
}
