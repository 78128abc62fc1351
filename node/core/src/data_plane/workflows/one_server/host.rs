//! The primary's end of the links: runs the input of guests, and returns their output.

use shoal_relay::{ClientFlags, ClientState, Error, Frame, Guest};
use shoal_slots::{NodeId, ReplOffset};

use super::restore::restore;
use super::role::SILENT_TICKS_MAX;
use super::script_cache;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, ClientInput, LogLevel};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::portable::peer_of;
use crate::data_plane::execution::{process_inputs, turns};
use crate::data_plane::gate::Input;
use crate::data_plane::relay::Exit;
use crate::data_plane::relay::host::{Link, Seat};
use crate::data_plane::services::leaving::ask_to_leave;
use crate::data_plane::services::{next_output, note_written, reconcile_clients, update_slow_path};
use crate::data_plane::workflows::submit;

/// The capacity in bytes that a link's buffers keep between calls.
const CAPACITY_KEPT: usize = 128 * 1024;

/// Turns the connection `link` from the node `entry` into a link, once it has been answered.
pub(crate) fn accept_link(plane: &mut DataPlane, link: ClientId, entry: NodeId) {
    // The entry has given up its earlier link, whose commands must not run after their repetition.
    let links = &plane.relays.host.links;
    if let Some((&earlier, _)) = links.iter().find(|(_, it)| it.entry == entry) {
        close_link(plane, earlier);
    }
    plane.clients.begin_link(link);
    let mut new = Link::new(entry);
    script_cache::write_all(plane, &mut new.frames);
    plane.relays.host.links.insert(link, new);
    plane.relays.is_due = true;
}

fn close_link(plane: &mut DataPlane, link: ClientId) {
    drop_link(plane, link);
    plane.clients.close_now(link, &mut plane.outbox);
}

/// Removes a link and its guests, without running their remaining input.
pub(super) fn drop_link(plane: &mut DataPlane, link: ClientId) {
    let link = plane.relays.host.links.remove(&link);
    for guest in link.into_iter().flat_map(|it| it.guests.into_values()) {
        plane.relays.host.guests.remove(&guest);
        remove_session(plane, guest);
    }
}

/// Removes the session of a guest that has lost its seat.
pub(super) fn remove_session(plane: &mut DataPlane, guest: ClientId) {
    plane.clients.note_disconnected(guest);
    submit(plane, Input::Closed(guest));
}

/// Tells the entry of a guest whose session has ended without a last frame.
pub(super) fn handle_removed(plane: &mut DataPlane, guest: ClientId) {
    let discards = true;
    (plane.relays.host).remove_guest(guest, |client| Frame::Close { client, discards });
    plane.relays.is_due = true;
}

pub(super) fn tick(plane: &mut DataPlane) {
    let mut silent = Vec::new();
    for (id, link) in &mut plane.relays.host.links {
        link.silent_ticks += 1;
        silent.extend((link.silent_ticks > SILENT_TICKS_MAX).then_some(*id));
    }
    silent.into_iter().for_each(|id| close_link(plane, id));
}

/// Handles the complete frames of all links.
#[inline(never)]
pub(crate) fn read_links(plane: &mut DataPlane) {
    plane.relays.is_due = true;
    for id in plane.relays.host.take_readable() {
        let Some(link) = plane.relays.host.links.get_mut(&id) else {
            continue;
        };
        let mut bytes = core::mem::take(&mut link.input);
        match (
            read_frames(plane, id, &bytes),
            plane.relays.host.links.get_mut(&id),
        ) {
            (Ok(rest), Some(link)) => {
                bytes.drain(..bytes.len() - rest);
                bytes.shrink_to(CAPACITY_KEPT.max(2 * bytes.len()));
                link.input = bytes;
            }
            (Ok(_), None) => {}
            (Err(error), _) => {
                let text = format!("Closing a link that relays clients to this node: {error}");
                plane.outbox.log(LogLevel::Warning, text);
                close_link(plane, id);
            }
        }
    }
}

/// Handles the complete frames in `buffer`, and returns the length of the rest.
fn read_frames(plane: &mut DataPlane, id: ClientId, buffer: &[u8]) -> Result<usize, Error> {
    let (mut rest, mut inputs) = (buffer, Vec::new());
    while let Some(frame) = Frame::read(&mut rest)? {
        let Frame::Input { client, bytes } = frame else {
            execute(plane, buffer, &mut inputs);
            handle_frame(plane, id, frame)?;
            continue;
        };
        if let Some(client) = guest_of(plane, id, client)
            && let Some(seat) = plane.relays.host.guests.get_mut(&client)
        {
            seat.windows.handle_input(bytes.len())?;
            let end = buffer.len() - rest.len();
            let range = end - bytes.len()..end;
            inputs.push(ClientInput { client, range });
        }
    }
    execute(plane, buffer, &mut inputs);
    Ok(rest.len())
}

/// Executes the input of several guests together, so that their keys are prefetched.
fn execute(plane: &mut DataPlane, buffer: &[u8], inputs: &mut Vec<ClientInput>) {
    if !inputs.is_empty() {
        update_slow_path(plane);
        process_inputs(plane, buffer, inputs);
        let events = inputs.drain(..).map(|input| (input.client, false));
        plane.outbox.diverted.events.extend(events);
    }
}

fn guest_of(plane: &DataPlane, link: ClientId, key: u64) -> Option<ClientId> {
    plane
        .relays
        .host
        .links
        .get(&link)?
        .guests
        .get(&key)
        .copied()
}

fn handle_frame(plane: &mut DataPlane, id: ClientId, frame: Frame<'_>) -> Result<(), Error> {
    let Some(link) = plane.relays.host.links.get_mut(&id) else {
        return Ok(());
    };
    match frame {
        Frame::Ping => Frame::Pong.write(&mut link.frames),
        Frame::EndOfBatch => plane.relays.gathering.note_arrival(link.entry),
        Frame::Attach { client, state } if !link.guests.contains_key(&client) => {
            attach(plane, id, client, &ClientState::decode(state)?);
        }
        Frame::Credit { client, .. }
        | Frame::Dismiss { client }
        | Frame::EndOfInput { client }
        | Frame::Disconnect { client } => {
            // The guest may have been closed or released meanwhile.
            if let Some(guest) = link.guests.get(&client).copied() {
                handle_guest_frame(plane, guest, frame);
            }
        }
        _ => return Err(Error::Unexpected),
    }
    Ok(())
}

fn handle_guest_frame(plane: &mut DataPlane, guest: ClientId, frame: Frame<'_>) {
    match frame {
        Frame::Credit { len, .. } => {
            if let Some(seat) = plane.relays.host.guests.get_mut(&guest) {
                seat.windows.handle_credit(len);
            }
        }
        Frame::Dismiss { .. } => ask_to_leave(plane, guest, Exit::Dismissed),
        _ => match (
            turns::end_input(plane, guest),
            matches!(frame, Frame::Disconnect { .. }),
        ) {
            (true, true) => plane.clients.detach(guest, &plane.outbox),
            (true, false) => {}
            (false, true) => submit(plane, Input::Closed(guest)),
            (false, false) => close_half_closed(plane, guest),
        },
    }
    plane.outbox.diverted.events.push((guest, false));
    reconcile_clients(plane);
    // The commands in later frames must not find a client that has left.
    serve_guests(plane);
}

/// Closes a guest without further requests. It waits for a commit only if `maxclients` allows that.
fn close_half_closed(plane: &mut DataPlane, guest: ClientId) {
    let (clients, max) = (&mut plane.clients, plane.env.settings.clients_max);
    if !clients.withholds_output(guest) {
        clients.close_after_reply(guest);
    } else if !clients.close_after_barrier(guest, max, &mut plane.outbox) {
        clients.close_now(guest, &mut plane.outbox);
    }
}

fn attach(plane: &mut DataPlane, link: ClientId, key: u64, state: &ClientState) {
    let user = plane.registry.access.users().default_user();
    let guest = plane
        .clients
        .connect(peer_of(state), user, plane.outbox.now);
    let mut flags = Flags::ONE_SERVER | Flags::GUEST | Flags::STATE_CHANGED;
    // The frame may have crossed the start of a handover.
    flags.set(Flags::LEAVING, !plane.relays.is_serving);
    plane.clients.set_flag(guest, flags, true);
    plane.outbox.diverted.add(guest);
    let seat = Seat {
        link,
        key,
        windows: Guest::default(),
        is_closing: false,
        is_stalled: false,
        unread_since: None,
    };
    plane.relays.host.guests.insert(guest, Box::new(seat));
    if let Some(link) = plane.relays.host.links.get_mut(&link) {
        link.guests.insert(key, guest);
    }
    restore(plane, guest, state, &[]);
    plane.outbox.diverted.events.push((guest, false));
}

/// Moves the output of the guests that have had an event to their links.
pub(super) fn serve_guests(plane: &mut DataPlane) {
    let mut waiting = Vec::new();
    for (id, link) in &mut plane.relays.host.links {
        if !link.stalled.is_empty() && link.has_room(*id, &plane.clients, &plane.outbox.sizes) {
            waiting.append(&mut link.stalled);
        }
    }
    for guest in waiting {
        if let Some(seat) = plane.relays.host.guests.get_mut(&guest) {
            seat.is_stalled = false;
            serve_guest(plane, guest, false);
        }
    }
    let mut next = 0;
    while let Some(&(guest, closes)) = plane.outbox.diverted.events.get(next) {
        serve_guest(plane, guest, closes);
        next += 1;
    }
    plane.outbox.diverted.events.clear();
}

fn serve_guest(plane: &mut DataPlane, guest: ClientId, closes: bool) {
    let flags = plane.clients.flags_of(guest);
    (plane.clients).set_flag(guest, Flags::ANNOUNCED, flags.contains(Flags::DETACHED));
    while let Some((seat, link)) = plane.relays.host.seat_of(guest) {
        seat.is_closing |= closes;
        let output = next_output(&plane.clients, &plane.replication, guest);
        if output.is_empty() && seat.is_closing {
            let discards = flags.contains(Flags::DISCARD_OUTPUT);
            (plane.relays.host).remove_guest(guest, |client| Frame::Close { client, discards });
            return remove_session(plane, guest);
        }
        if !output.is_empty()
            && !seat.is_stalled
            && !link.has_room(seat.link, &plane.clients, &plane.outbox.sizes)
        {
            seat.is_stalled = true;
            link.stalled.push(guest);
        }
        let len = seat
            .windows
            .take_credit(if seat.is_stalled { 0 } else { output.len() });
        let since = seat.unread_since.unwrap_or(plane.outbox.now.instant);
        seat.unread_since = (len == 0 && !output.is_empty() && !seat.is_stalled).then_some(since);
        if len == 0 {
            return report_progress(plane, guest);
        }
        let (client, bytes) = (seat.key, &output[..len]);
        Frame::Output { client, bytes }.write(&mut link.frames);
        note_written(plane, guest, len);
    }
}

/// Tells the entry how far a guest's input has been answered, and how much more it may send.
fn report_progress(plane: &mut DataPlane, guest: ClientId) {
    let (clients, now) = (&mut plane.clients, plane.outbox.now.instant);
    let (Some(session), Some((seat, link))) =
        (clients.get(guest), plane.relays.host.seat_of(guest))
    else {
        return;
    };
    let (client, offset) = (seat.key, session.write_offset);
    let (missing, mut has_sent_state) = (session.missing_input_len(), false);
    // A write without a reply is not withheld, although a crash could still lose it.
    let is_safe = clients.is_committed(offset)
        || !clients.waits_for_commit(guest)
        || offset == ReplOffset(u64::MAX);
    if is_safe
        && session.is_at_checkpoint()
        && !session.flags.contains(Flags::LEAVING)
        && let Some(consumed) = seat.windows.checkpoint(session.unread())
    {
        let mut state = Vec::new();
        if session.flags.contains(Flags::STATE_CHANGED) {
            let current = session.state(plane.replication.primary.replid(), now);
            // Any next command clears these flags.
            has_sent_state =
                !(current.flags).intersects(ClientFlags::CACHING | ClientFlags::REPLY_SKIP);
            state = current.encode();
        }
        let checkpoint = Frame::Checkpoint {
            client,
            consumed,
            write_offset: session.portable_write_offset(),
            state: &state,
        };
        if state.len() > shoal_relay::STATE_MAX {
            return clients.close_now(guest, &mut plane.outbox);
        }
        checkpoint.write(&mut link.frames);
    }
    if has_sent_state {
        clients.set_flag(guest, Flags::STATE_CHANGED, false);
    }
    let has_room = !clients.room.is_short_of_input();
    if !clients.held_input().contains(&guest)
        && let Some(limit) = seat.windows.grant(missing, has_room)
    {
        let received = seat.windows.received();
        Frame::Grant {
            client,
            received,
            limit,
        }
        .write(&mut link.frames);
    }
}

/// Passes the queued frames of each link to the driver.
pub(super) fn flush_links(plane: &mut DataPlane) {
    for (id, link) in &mut plane.relays.host.links {
        if !link.frames.is_empty() {
            plane.clients.reply(*id).raw(&link.frames);
            plane.clients.announce(*id, &mut plane.outbox);
            link.frames.clear();
            link.frames.shrink_to(CAPACITY_KEPT);
        }
    }
}
