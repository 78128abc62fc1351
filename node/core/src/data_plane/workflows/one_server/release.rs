//! Gives clients back to their entries: all at once in a handover, or one by one.

use shoal_relay::{CHUNK_MAX, ClientFlags, Frame, STATE_MAX};
use shoal_slots::{Instant, NodeId};

use super::{entry, host, role};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, LogLevel};
use crate::data_plane::clients::room::LISTENING;
use crate::data_plane::clients::{Flags, Session, wait};
use crate::data_plane::relay::Exit;
use crate::data_plane::services::{
    back_pressure, next_output, note_written, reconcile_clients, unblock,
};

/// The most unsent output with which a guest is released. Its entry takes that beyond the window.
const LAST_OUTPUT_MAX: usize = 4 * 1024 * 1024;

/// Returns the sessions that run the commands of clients of `proxy-port`.
fn served(plane: &DataPlane) -> Vec<ClientId> {
    let is_served = |it: &&Session| {
        it.flags & (Flags::ONE_SERVER | Flags::RELAYING | Flags::CLOSING) == Flags::ONE_SERVER
    };
    plane
        .clients
        .iter()
        .filter(is_served)
        .map(|it| it.id)
        .collect()
}

/// Stops executing the input of all clients. They leave together, by `deadline`.
pub(super) fn begin_handover(plane: &mut DataPlane, deadline: Instant) {
    (plane.relays.handover_deadline, plane.relays.is_due) = (Some(deadline), true);
    for client in served(plane) {
        plane.clients.set_flag(client, Flags::LEAVING, true);
        // Another primary may already be delivering messages.
        if plane.relays.scope.is_cut_off && plane.clients.flags_of(client).intersects(LISTENING) {
            plane.clients.close_after_reply(client);
        }
    }
}

/// Returns whether a client's state and input are final, and its output can follow them.
fn is_ready(plane: &DataPlane, client: ClientId) -> bool {
    plane.clients.get(client).is_none_or(|session| {
        let is_guest = session.flags.contains(Flags::GUEST);
        session.is_between_commands()
            && !plane.clients.withholds_output(client)
            && !plane.clients.has_withheld_pushes(client)
            && !(is_guest && session.unsent() > LAST_OUTPUT_MAX)
    })
}

/// Returns whether a guest is not worth waiting for in a handover, which delays all other clients.
fn has_stopped_reading(plane: &DataPlane, client: ClientId) -> bool {
    let since = (plane.relays.host.guests.get(&client)).and_then(|it| it.unread_since);
    since.is_some_and(|it| plane.outbox.now.instant.since(it) > role::tick_period(plane) / 5)
}

pub(super) fn release_ready(plane: &mut DataPlane) {
    if plane.relays.leaving.is_empty() && plane.relays.handover_deadline.is_none() {
        return;
    }
    for (client, exit) in core::mem::take(&mut plane.relays.leaving) {
        let is_served = plane.clients.flags_of(client) & (Flags::LEAVING | Flags::CLOSING);
        match exit {
            _ if is_served != Flags::LEAVING => {}
            _ if !is_ready(plane, client) => plane.relays.leaving.push((client, exit)),
            Exit::ToProxy => release(plane, client, ClientFlags::FOR_PROXY),
            Exit::Dismissed => dismiss(plane, client),
        }
    }
    if let Some(deadline) = plane.relays.handover_deadline {
        // A link that is closed too early would lose the last replies of the closing guests.
        let mut guests = plane.relays.host.guests.keys();
        let has_closing = guests.any(|it| {
            plane.clients.flags_of(*it).contains(Flags::CLOSING) && !has_stopped_reading(plane, *it)
        });
        let is_settled = |client| is_ready(plane, client) || has_stopped_reading(plane, client);
        let are_ready = served(plane).into_iter().all(is_settled);
        if (are_ready && !has_closing && !plane.gate.is_closed())
            || deadline <= plane.outbox.now.instant
        {
            hand_over(plane);
        }
    }
    let relays = &mut plane.relays;
    relays.is_waiting |= !relays.leaving.is_empty() || relays.handover_deadline.is_some();
}

/// Answers a blocking command as if it had timed out, and closes the client.
fn dismiss(plane: &mut DataPlane, client: ClientId) {
    let blocked = plane.clients.get(client).and_then(|it| it.blocked);
    if blocked.is_some_and(|it| it.is_blocking_command()) {
        unblock::end_wait(plane, client, None);
    }
    plane.clients.close_after_reply(client);
}

fn hand_over(plane: &mut DataPlane) {
    let (mut entries, mut released, mut closed) = (Vec::<NodeId>::new(), 0, 0);
    plane.relays.handover_deadline = None;
    let leaving = core::mem::take(&mut plane.relays.leaving);
    for (client, _) in leaving
        .into_iter()
        .filter(|(_, exit)| *exit == Exit::Dismissed)
    {
        plane.clients.close_after_reply(client);
    }
    for client in served(plane) {
        let seat = plane.relays.host.seat_of(client);
        let entry = seat.map_or(plane.env.view.me().id, |(_, link)| link.entry);
        if is_ready(plane, client) {
            release(plane, client, ClientFlags::empty());
            entries.extend((!entries.contains(&entry)).then_some(entry));
            released += 1;
        } else {
            plane.clients.close_now(client, &mut plane.outbox);
            closed += 1;
        }
    }
    for guest in Vec::from_iter(plane.relays.host.guests.keys().copied()) {
        finish_guest(plane, guest);
    }
    let ids = Vec::from_iter(entries.iter().flat_map(|id| *id.as_bytes()));
    plane
        .relays
        .host
        .broadcast(Frame::Handover { entries: &ids });
    // The entry closes the link. Unread input would make the kernel discard the last frames.
    for link in plane.relays.host.links.values_mut() {
        (link.is_retired, link.input) = (true, Vec::new());
    }
    (plane.relays.gathering).note_handover(entries, plane.outbox.now.instant);
    if released + closed > 0 {
        let text =
            format!("Handed over the clients of proxy-port: {released}. Not ready: {closed}");
        plane.outbox.log(LogLevel::Notice, text);
    }
    reconcile_clients(plane);
    role::update_role(plane);
}

/// Closes a guest that cannot be handed over, after the output that fits.
fn finish_guest(plane: &mut DataPlane, guest: ClientId) {
    if plane
        .clients
        .get(guest)
        .is_some_and(|it| it.unsent() <= LAST_OUTPUT_MAX && !it.is_replica())
    {
        send_last_output(plane, guest);
    }
    let discards = false;
    (plane.relays.host).remove_guest(guest, |client| Frame::Close { client, discards });
    host::remove_session(plane, guest);
}

/// Gives a client that is ready back to its entry, or closes it if it cannot move.
fn release(plane: &mut DataPlane, client: ClientId, flags: ClientFlags) {
    let Some(session) = plane.clients.get(client) else {
        return;
    };
    let now = plane.outbox.now.instant;
    let last = plane
        .relays
        .last_history
        .filter(|_| !plane.relays.is_serving);
    let primary = &plane.replication.primary;
    let mut state = session.state(last.unwrap_or(primary.replid()), now);
    state.flags |= flags;
    if !plane.is_replica() {
        let has_synced = |position| plane.persistence.aof.has_synced(position);
        state.confirmations = wait::confirmations(&plane.clients, client, primary, has_synced);
    }
    let encoded = state.encode();
    if !session.is_movable() || encoded.len() > STATE_MAX {
        return plane.clients.close_after_reply(client);
    }
    let input = session.unexecuted_input(now);
    if !session.flags.contains(Flags::GUEST) {
        plane.clients.begin_relaying(client);
        back_pressure::input::review(plane, client);
        reconcile_clients(plane);
        return entry::admit_waiting(plane, client, &state, input);
    }
    send_last_output(plane, client);
    let Some((seat, link)) = plane.relays.host.seat_of(client) else {
        return;
    };
    let (key, received) = (seat.key, seat.windows.received());
    for bytes in input.chunks(CHUNK_MAX) {
        Frame::Unread { client: key, bytes }.write(&mut link.frames);
    }
    plane
        .relays
        .host
        .remove_guest(client, |client| Frame::Release {
            client,
            received,
            state: &encoded,
        });
    host::remove_session(plane, client);
}

/// Sends all output of a guest, regardless of its window.
fn send_last_output(plane: &mut DataPlane, guest: ClientId) {
    while let Some((seat, link)) = plane.relays.host.seat_of(guest)
        && let output @ [_, ..] = next_output(&plane.clients, &plane.replication, guest)
    {
        let (client, len) = (seat.key, output.len().min(CHUNK_MAX));
        let bytes = &output[..len];
        Frame::Output { client, bytes }.write(&mut link.frames);
        note_written(plane, guest, len);
    }
}
