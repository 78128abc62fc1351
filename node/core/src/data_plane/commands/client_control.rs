//! `CLIENT KILL`, `PAUSE`, `UNPAUSE`, `UNBLOCK`: one client's power over the others.

use core::time::Duration;

use shoal_slots::Instant;

use crate::data_plane::DataPlane;
use crate::data_plane::clients::filter::ClientFilter;
use crate::data_plane::clients::pause::PauseKind;
use crate::data_plane::execution::call::{Call, Flow, is_word};
use crate::data_plane::replication::primary_link::PrimaryLink;

/// `CLIENT KILL addr` and `CLIENT KILL filter value ...`.
pub(crate) fn kill(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (old_form, now) = (call.args.len() == 3, call.now.instant);
    let filter = if old_form {
        Ok(ClientFilter::of_address(call.arg(2).unwrap_or_default()))
    } else {
        ClientFilter::parse(call, plane.access.users(), plane.settings.databases)
    };
    let filter = match filter {
        Ok(filter) => filter,
        Err(text) => return plane.clients.error(call.client, &text),
    };
    let spare_me = filter.skips_me(!old_form);
    let doomed: Vec<_> = plane
        .clients
        .iter()
        .filter(|session| filter.includes(session, now) && !session.is_closing())
        .map(|session| session.id)
        .filter(|id| !(spare_me && *id == call.client))
        .collect();
    let myself = doomed.contains(&call.client);
    for id in doomed.iter().filter(|id| **id != call.client) {
        plane.clients.close_now(*id, &mut plane.outbox);
    }
    let upstream = plane.upstream.as_deref();
    let primary = upstream.is_some_and(|upstream| includes_primary(&filter, upstream, now));
    if primary {
        plane.close_primary_link();
    }
    let count = doomed.len() + usize::from(primary);
    match (old_form, count) {
        (true, 0) => return plane.clients.error(call.client, "ERR No such client"),
        (true, _) => plane.clients.reply(call.client).ok(),
        (false, count) => plane
            .clients
            .reply(call.client)
            .integer(i64::try_from(count).unwrap_or(i64::MAX)),
    }
    if myself {
        plane.clients.close_after_reply(call.client);
        return Flow::Stop;
    }
    Flow::Next
}

/// Our primary is a client as others are. Besides, it may be named as it was in `REPLICAOF`.
fn includes_primary(filter: &ClientFilter, primary: &PrimaryLink, now: Instant) -> bool {
    let Some(mut session) = primary.session() else {
        return false;
    };
    let address = primary.address();
    if filter.names_address(&address) {
        session.about.peer.addr = address;
    }
    filter.includes(&session, now)
}

/// `CLIENT PAUSE timeout [WRITE|ALL]`.
pub(crate) fn pause(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.args.len() > 4 {
        let word = String::from_utf8_lossy(call.arg(1).unwrap_or_default());
        let text = format!(
            "ERR unknown subcommand or wrong number of arguments for '{word}'. Try CLIENT HELP."
        );
        return plane.clients.error(call.client, &text);
    }
    let kind = match call.arg(3) {
        None => PauseKind::All,
        Some(word) if is_word(word, "WRITE") => PauseKind::Writes,
        Some(word) if is_word(word, "ALL") => PauseKind::All,
        Some(_) => {
            let text = "ERR CLIENT PAUSE mode must be WRITE or ALL";
            return plane.clients.error(call.client, text);
        }
    };
    let millis = match call.arg_i64(2) {
        None => {
            return plane
                .clients
                .error(call.client, "ERR timeout is not an integer or out of range");
        }
        Some(millis) => match u64::try_from(millis) {
            Ok(millis) => millis,
            Err(_) => return plane.clients.error(call.client, "ERR timeout is negative"),
        },
    };
    plane
        .pause
        .by_client(call.now.instant + Duration::from_millis(millis), kind);
    plane.clients.ok(call.client)
}

/// `CLIENT UNPAUSE`.
pub(crate) fn unpause(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane.pause.end_by_client();
    plane.pause_changed();
    plane.clients.ok(call.client)
}

/// `CLIENT UNBLOCK id [TIMEOUT|ERROR]`.
pub(crate) fn unblock(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let with_error = match call.arg(3) {
        None => false,
        Some(word) if is_word(word, "TIMEOUT") => false,
        Some(word) if is_word(word, "ERROR") => true,
        Some(_) => {
            let text = "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR";
            return plane.clients.error(call.client, text);
        }
    };
    let Some(number) = call.arg_i64(2) else {
        return plane
            .clients
            .error(call.client, "ERR value is not an integer or out of range");
    };
    let target = plane.clients.iter().find(|session| {
        i64::try_from(session.number) == Ok(number)
            && session
                .blocked
                .is_some_and(|blocked| blocked.is_blocking_command())
    });
    let target = target.map(|session| session.id);
    if let Some(id) = target {
        let error = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
        plane.end_wait(id, with_error.then_some(error));
    }
    plane
        .clients
        .reply(call.client)
        .integer(i64::from(target.is_some()));
    Flow::Next
}
