//! `CLIENT KILL`, `PAUSE`, `UNPAUSE` and `UNBLOCK`, which act on other clients.

use core::time::Duration;

use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_slots::Instant;

use super::client::parse_filter;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, NOT_AN_INTEGER, Outcome, Reply};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::line::describe;
use crate::data_plane::clients::pause::{Pause, PauseKind};
use crate::data_plane::clients::proxy_queries::Found;
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::sentinel::access_of;
use crate::data_plane::services::unblock;
use crate::data_plane::workflows::{close_primary_link, pause_changed};

/// `CLIENT KILL addr` and `CLIENT KILL filter value ...`.
pub(crate) fn kill(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let now = call.now.instant;
    let caller = plane.clients.flags_of(call.client);
    let access = access_of(caller, plane.sentinel.as_deref(), &plane.registry.access);
    let filter = parse_filter(call, access, &plane.env.settings)?;
    let victims: Vec<_> = plane
        .clients
        .iter()
        .filter(|session| !session.is_closing() || plane.clients.has_last_replies(session.id))
        .filter(|session| access.may_manage(session))
        .filter(|session| session.flags.is_visible_to(caller))
        .filter(|session| filter.includes(&describe(session, now, 0), session.id == call.client))
        .map(|session| session.id)
        .collect();
    for id in victims.iter().filter(|id| **id != call.client) {
        plane.clients.force_close(*id, &mut plane.outbox);
    }
    let upstream = plane.replication.upstream.as_deref();
    let primary = !caller.contains(Flags::SENTINEL)
        && upstream.is_some_and(|upstream| includes_primary(&filter, upstream, now));
    if primary {
        let was_up = upstream.is_some_and(PrimaryLink::is_up);
        close_primary_link(plane);
        // Only a full resync makes the data exact again, and it needs a running primary.
        if was_up
            && plane.replication.data_may_differ()
            && let Some(upstream) = &mut plane.replication.upstream
        {
            upstream.link.request_snapshot();
        }
    }
    let found = Found::Killed {
        count: victims.len() + usize::from(primary),
        is_old_form: filter.is_old_form(),
        includes_caller: victims.contains(&call.client),
    };
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    (plane.registry.proxy_queries).complete(call, filter, found, clients, outbox)
}

/// Returns whether a `CLIENT KILL` filter matches this replica's connection to its primary. An
/// address filter matches either the connection's peer address or the one given to `REPLICAOF`.
fn includes_primary(filter: &ClientFilter, primary: &PrimaryLink, now: Instant) -> bool {
    let Some(mut session) = primary.session() else {
        return false;
    };
    let address = primary.address();
    if filter.has_address(&address) {
        session.info.peer.addr = address;
    }
    filter.includes(&describe(&session, now, 0), false)
}

/// `CLIENT PAUSE timeout [WRITE|ALL]`.
pub(crate) fn pause(pause: &mut Pause, call: &Call<'_>) -> Outcome {
    let kind = match call.args.len() {
        ..=3 => PauseKind::All,
        4 if call.arg_is(3, "ALL") => PauseKind::All,
        4 if call.arg_is(3, "WRITE") => PauseKind::Writes,
        4 => return Err("ERR CLIENT PAUSE mode must be WRITE or ALL".into()),
        _ => return Err(call.usage_error()),
    };
    let millis = call.arg_i64(2);
    let millis = millis.ok_or("ERR timeout is not an integer or out of range")?;
    let millis = u64::try_from(millis).map_err(|_| "ERR timeout is negative")?;
    pause.by_client(call.now.instant + Duration::from_millis(millis), kind);
    Ok(Reply::Ok)
}

/// Handles `CLIENT UNPAUSE`.
pub(crate) fn unpause(plane: &mut DataPlane, _: &Call<'_>) -> Outcome {
    plane.pause.end_by_client();
    pause_changed(plane);
    Ok(Reply::Ok)
}

/// `CLIENT UNBLOCK id [TIMEOUT|ERROR]`.
pub(crate) fn unblock(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let with_error = call.arg_is(3, "ERROR");
    if call.args.len() > 3 && !with_error && !call.arg_is(3, "TIMEOUT") {
        return Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR".into());
    }
    let number = call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    let caller = plane.clients.flags_of(call.client);
    let access = access_of(caller, plane.sentinel.as_deref(), &plane.registry.access);
    let target = plane.clients.iter().find(|session| {
        i64::try_from(session.number) == Ok(number)
            && access.may_manage(session)
            && session.blocked.is_some_and(|it| it.is_blocking_command())
    });
    let target = target.map(|session| session.id);
    if let Some(id) = target {
        let error = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
        unblock::end_wait(plane, id, with_error.then_some(error));
    }
    Ok(Reply::Integer(target.is_some().into()))
}
