//! `CLIENT …`: names, identity, and what a connection wants of its replies.

use super::connection::is_plain_text;
use crate::data_plane::DataPlane;
use crate::data_plane::clients::filter::ClientFilter;
use crate::data_plane::clients::line::client_line;
use crate::data_plane::clients::session::{Flags, Session};
use crate::data_plane::execution::call::{Call, Flow, is_word};
use crate::data_plane::execution::owned_request::encoded_len;

/// `CLIENT ID`.
pub(crate) fn id(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let number = plane
        .clients
        .get(call.client)
        .map_or(0, |session| session.number);
    plane
        .clients
        .reply(call.client)
        .integer(i64::try_from(number).unwrap_or(i64::MAX));
    Flow::Next
}

/// `CLIENT INFO`.
pub(crate) fn info(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let line = plane
        .clients
        .get(call.client)
        .map(|session| client_line(session, call.now.instant, encoded_len(call.args)));
    let text = format!("{}\n", line.unwrap_or_default());
    plane
        .clients
        .reply(call.client)
        .verbatim(b"txt", text.as_bytes());
    Flow::Next
}

/// `CLIENT LIST [filter value]...`.
pub(crate) fn list(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let databases = plane.settings.databases;
    let filter = match ClientFilter::parse(call, plane.access.users(), databases) {
        Ok(filter) => filter,
        Err(text) => return plane.clients.error(call.client, &text),
    };
    let now = call.now.instant;
    let skipped = |session: &Session| session.id == call.client && filter.skips_me(false);
    let mut text = String::new();
    for session in primary(plane)
        .iter()
        .chain(plane.clients.iter())
        .filter(|session| filter.includes(session, now) && !skipped(session))
    {
        let running = match session.id == call.client {
            true => encoded_len(call.args),
            false => 0,
        };
        text.push_str(&client_line(session, now, running));
        text.push('\n');
    }
    plane
        .clients
        .reply(call.client)
        .verbatim(b"txt", text.as_bytes());
    Flow::Next
}

/// Our primary, while its stream flows.
fn primary(plane: &DataPlane) -> Option<Session> {
    let upstream = plane.upstream.as_ref().filter(|primary| primary.is_up())?;
    let mut session = upstream.session()?;
    session.last_command = plane.last_applied;
    Some(session)
}

/// `CLIENT SETNAME name`.
pub(crate) fn setname(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = call.arg(2).unwrap_or_default();
    if !is_plain_text(name) {
        let text = "ERR Client names cannot contain spaces, newlines or special characters.";
        return plane.clients.error(call.client, text);
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.about.name = name.to_vec();
    }
    plane.clients.ok(call.client)
}

/// `CLIENT GETNAME`.
pub(crate) fn getname(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let name = plane
        .clients
        .get(call.client)
        .map(|session| session.about.name.clone());
    match name.filter(|name| !name.is_empty()) {
        Some(name) => plane.clients.reply(call.client).bulk(&name),
        None => plane.clients.reply(call.client).null(),
    }
    Flow::Next
}

/// `CLIENT SETINFO LIB-NAME|LIB-VER text`.
pub(crate) fn setinfo(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (option, value) = (
        call.arg(2).unwrap_or_default(),
        call.arg(3).unwrap_or_default(),
    );
    let is_name = is_word(option, "LIB-NAME");
    if !is_name && !is_word(option, "LIB-VER") {
        let text = format!(
            "ERR Unrecognized option '{}'",
            String::from_utf8_lossy(option)
        );
        return plane.clients.error(call.client, &text);
    }
    if !is_plain_text(value) {
        let option = if is_name { "lib-name" } else { "lib-ver" };
        let text = format!("ERR {option} cannot contain spaces, newlines or special characters.");
        return plane.clients.error(call.client, &text);
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        let place = if is_name {
            &mut session.about.lib_name
        } else {
            &mut session.about.lib_version
        };
        *place = value.to_vec();
    }
    plane.clients.ok(call.client)
}

/// `CLIENT CAPA capability [capability ...]`: those that no server knows are passed over.
pub(crate) fn capa(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let follows = call
        .args
        .iter()
        .skip(2)
        .any(|word| is_word(word, "REDIRECT"));
    if let Some(session) = plane.clients.get_mut(call.client)
        && follows
    {
        session.flags.insert(Flags::FOLLOWS);
    }
    plane.clients.ok(call.client)
}

/// `CLIENT NO-EVICT ON|OFF`.
pub(crate) fn no_evict(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    on_off(plane, call, Flags::NO_EVICT)
}

/// `CLIENT NO-TOUCH ON|OFF`.
pub(crate) fn no_touch(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    on_off(plane, call, Flags::NO_TOUCH)
}

fn on_off(plane: &mut DataPlane, call: &Call<'_>, flag: Flags) -> Flow {
    let on = call.arg_is(2, "ON");
    if !on && !call.arg_is(2, "OFF") {
        return plane.clients.error(call.client, "ERR syntax error");
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.flags.set(flag, on);
    }
    plane.clients.ok(call.client)
}

/// `CLIENT REPLY ON|OFF|SKIP`: only `ON` is answered.
pub(crate) fn reply(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(session) = plane.clients.get_mut(call.client) else {
        return Flow::Next;
    };
    let off = session.flags.contains(Flags::REPLY_OFF);
    if call.arg_is(2, "ON") {
        session
            .flags
            .remove(Flags::REPLY_OFF | Flags::REPLY_SKIP | Flags::REPLY_SKIP_NEXT);
        plane.clients.reply(call.client).ok();
    } else if call.arg_is(2, "OFF") {
        session.flags.insert(Flags::REPLY_OFF);
    } else if call.arg_is(2, "SKIP") {
        session.flags.set(Flags::REPLY_SKIP_NEXT, !off);
    } else {
        return plane.clients.error(call.client, "ERR syntax error");
    }
    Flow::Next
}
