//! Decides that one client of `proxy-port` leaves its host.

use shoal_relay::{ClientFlags, ClientState};
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::ClientId;
use crate::data_plane::clients::room::LISTENING;
use crate::data_plane::clients::{Flags, Session, wait};
use crate::data_plane::relay::Exit;
use crate::data_plane::replication::sync::accesses_data;

/// Stops executing a client's input, and lets the client leave once it is ready.
pub(crate) fn ask_to_leave(plane: &mut DataPlane, client: ClientId, exit: Exit) {
    let flags = plane.clients.flags_of(client);
    if !flags.intersects(Flags::LEAVING | Flags::CLOSING) {
        plane.clients.set_flag(client, Flags::LEAVING, true);
        plane.relays.leaving.push((client, exit));
        plane.relays.is_due = true;
    }
}

/// Returns whether the proxy can continue with a client. One that has connected before the default
/// user got a password could not log in there.
pub(crate) fn suits_proxy(plane: &DataPlane, state: &ClientState) -> bool {
    let is_logged_in = !(state.flags).intersects(ClientFlags::NEW | ClientFlags::UNAUTHENTICATED);
    let lacks_password =
        state.password.is_none() && plane.registry.access.users().must_authenticate();
    state.suits_proxy() && !(is_logged_in && lacks_password)
}

/// Moves a `READONLY` client to the proxy, which reads from replicas, if its next command `args` uses
/// data. A client that would lose something by that stays for now.
#[cold]
pub(crate) fn seek_replica(plane: &mut DataPlane, client: ClientId, args: Args<'_>) {
    let Some(session) = plane.clients.get(client) else {
        return;
    };
    let (history, now) = (plane.replication.primary.replid(), plane.outbox.now.instant);
    let password = session.info.password.as_deref();
    if session.flags & (Flags::READONLY | Flags::MULTI | LISTENING) == Flags::READONLY
        && (plane.env.names.resolve(args)).is_ok_and(|it| accesses_data(it, it.flags))
        && session.is_movable()
        && (session.transaction.as_ref()).is_none_or(|it| it.watched() == 0 && !it.is_touched())
        && suits_proxy(plane, &session.state(history, now))
        && password.is_none_or(|it| session.user.accepts(it))
        && !awaits_copies(plane, session)
    {
        ask_to_leave(plane, client, Exit::ToProxy);
    }
}

/// Returns whether `WAIT` or `WAITAOF` could still report more copies of the client's last write.
/// The proxy would keep reporting those that exist at the move.
fn awaits_copies(plane: &DataPlane, session: &Session) -> bool {
    // The client has not written, or a failover may have lost its write.
    if matches!(session.write_offset.0, 0 | u64::MAX) {
        return false;
    }
    let has_synced = |position| plane.persistence.aof.has_synced(position);
    let [applied, local, synced] = wait::confirmations(
        &plane.clients,
        session.id,
        &plane.replication.primary,
        has_synced,
    );
    let view = &plane.env.view;
    let replicas = view.replicas_of(view.myself()).filter(|node| !node.failing);
    let replicas = replicas.count() as u64;
    applied < replicas || (plane.env.config.appendonly() && (local == 0 || synced < replicas))
}
