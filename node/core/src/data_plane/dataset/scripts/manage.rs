//! `SCRIPT` and its subcommands.

use shoal_keyspace::command::{Attributes, attributes};
use shoal_script::sha1_hex;

use super::{ScriptsContext, sha_of};
use crate::data_plane::execution::call::{Call, Flow};

pub(crate) fn load(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let text = call.arg(2).unwrap_or_default();
    let sha = sha1_hex(text);
    match cx.scripts.scripts.load(sha, text) {
        Ok(()) => cx.clients.reply(call.client).bulk(&sha),
        Err(error) => {
            let text = [b"ERR ", &error.0[..]].concat();
            cx.clients.reply(call.client).error_bytes(&text);
        }
    }
    Flow::Next
}

pub(crate) fn show(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let sha = call.arg(2).and_then(sha_of);
    let mut reply = cx.clients.reply(call.client);
    match sha.and_then(|sha| cx.scripts.scripts.text(&sha)) {
        Some(text) => reply.bulk(text),
        None => reply.error("NOSCRIPT No matching script."),
    }
    Flow::Next
}

pub(crate) fn exists(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let known: Vec<bool> = call
        .args
        .iter()
        .skip(2)
        .map(|sha| sha_of(sha).is_some_and(|sha| cx.scripts.scripts.flags(&sha).is_some()))
        .collect();
    let mut reply = cx.clients.reply(call.client);
    reply.array(known.len());
    for known in known {
        reply.integer(i64::from(known));
    }
    Flow::Next
}

pub(crate) fn flush(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let said = call.arg_is(2, "SYNC") || call.arg_is(2, "ASYNC");
    if call.args.len() > 3 || call.args.len() == 3 && !said {
        return cx.clients.error(
            call.client,
            "ERR SCRIPT FLUSH only support SYNC|ASYNC option",
        );
    }
    cx.scripts.scripts.flush();
    cx.clients.ok(call.client)
}

/// There is no debugger here: to switch it off is all that can be done.
pub(crate) fn debug(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    if call.arg_is(2, "NO") {
        cx.clients.reply(call.client).ok();
        return Flow::Next;
    }
    let text = match call.arg_is(2, "YES") || call.arg_is(2, "SYNC") {
        true => "ERR The Lua debugger is not supported",
        false => "ERR Use SCRIPT DEBUG YES/SYNC/NO",
    };
    cx.clients.error(call.client, text)
}

/// `SCRIPT KILL`, `FUNCTION KILL`.
pub(crate) fn kill(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let is_eval = !attributes(call.spec).contains(Attributes::MANAGES_FUNCTIONS);
    if let Err(text) = cx.scripts.kill(is_eval) {
        return cx.clients.error(call.client, text);
    }
    cx.clients.ok(call.client)
}
