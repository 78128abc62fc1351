//! Records the selected commands in the audit log.

use shoal_acl::audit::Event;
use shoal_keyspace::command::{
    Attributes, CommandFlags, CommandSpec, Group, attributes, number_of,
};
use shoal_resp::Args;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId};
use crate::data_plane::clients::acl::{implied_commands, ordinary_commands};
use crate::data_plane::clients::{Blocked, Flags};

/// Returns `false` if the audit log has no interest in a command, which is the usual case.
#[inline(always)]
pub(super) fn may_select(plane: &DataPlane, spec: &CommandSpec) -> bool {
    let selection = plane.outbox.audit.selection.as_ref();
    selection.is_some_and(|it| it.may_select(number_of(spec)))
}

/// Like [`may_select`], for a server command, which can have the effect of another.
#[inline]
pub(super) fn may_select_call(plane: &DataPlane, call: &Call<'_>) -> bool {
    plane.outbox.audit.selection.is_some()
        && (may_select(plane, call.spec)
            || implied_commands(call.spec, call.args, true, true)
                .next()
                .is_some())
}

/// Returns the event for a command, if the audit log selects it.
#[cold]
pub(super) fn event_of(
    plane: &DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
) -> Option<Event> {
    let session = plane.clients.get(client)?;
    let (user, flags) = (session.user.name(), session.flags);
    let is_poll = flags.intersects(Flags::NODE | Flags::INTERNAL)
        && attributes(spec).intersects(Attributes::INTERNAL_QUERY | Attributes::POLLED)
        && ordinary_commands(spec, args, true).next().is_none();
    // A replica sends `REPLCONF ACK` every second.
    let is_ack = session.is_replica()
        && attributes(spec).contains(Attributes::POLLED)
        && spec.group != Group::Cluster;
    let (selection, is_managed) = (
        plane.outbox.audit.selection.as_ref()?,
        plane.clients.management.is_some(),
    );
    let mut implied = implied_commands(spec, args, is_managed, plane.env.settings.standby);
    let is_selected =
        selection.selects(user, spec) || implied.any(|it| selection.selects(user, it));
    if is_poll || is_ack || !is_selected {
        return None;
    }
    let event = Event::command(user, plane.clients.peer_addr(client), spec, args);
    let event = event.in_database(session.db);
    // Other clients can run only commands such as `SHUTDOWN` meanwhile, which no script may call.
    let is_in_script =
        plane.executor.scripts.is_running() && !spec.flags.contains(CommandFlags::NOSCRIPT);
    Some(match plane.clients.lock_holder_of(client) {
        _ if is_in_script => event.with_origin(b"script"),
        Some(holder) => event.with_origin(&holder),
        None if flags.contains(Flags::MANAGER) => event.with_origin(b"manager"),
        None => event,
    })
}

/// Records a keyspace command that has run, if it is selected. `error` is the offset of its reply in
/// the client's output, if that is an error.
#[cold]
pub(super) fn record_keyspace_command(
    plane: &mut DataPlane,
    client: ClientId,
    spec: &CommandSpec,
    args: Args<'_>,
    error: Option<usize>,
) {
    if let Some(event) = event_of(plane, client, spec, args) {
        let reply = error.and_then(|start| plane.clients.get(client)?.output.get(start..));
        (plane.outbox).record(|| event.finish(reply.unwrap_or_default()));
    }
}

/// Records a server command that has run, and whose reply begins at the offset `start`.
#[cold]
pub(super) fn record_server_command(
    plane: &mut DataPlane,
    client: ClientId,
    event: Event,
    start: usize,
) {
    let session = plane.clients.get(client);
    let reply = session.and_then(|it| it.output.get(start..));
    let reply = reply.unwrap_or_default();
    match session
        .and_then(|it| it.blocked)
        .filter(|_| reply.is_empty())
    {
        Some(Blocked::Admin(ticket) | Blocked::Driver(ticket))
        | Some(Blocked::Migrate(ticket) | Blocked::Job(ticket)) => {
            plane.outbox.record_later(ticket, event);
        }
        Some(_) => plane.outbox.record(|| event),
        None => plane.outbox.record(|| event.finish(reply)),
    }
}
