//! `SCRIPT` and its subcommands.

use shoal_keyspace::command::{Attributes, attributes};
use shoal_relay::Frame;
use shoal_script::sha1_hex;

use super::cache::admit_source;
use super::meter::Vm;
use super::{NO_SCRIPTING, ScriptsContext, sha_of};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, Outcome, Reply};

/// Handles `SCRIPT LOAD script`.
pub(crate) fn load(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if let Some(text) = NO_SCRIPTING {
        return plane.clients.error(call.client, text);
    }
    let text = call.arg(2).unwrap_or_default();
    let sha = sha1_hex(text);
    let is_exempt = call.client.is_replay() || plane.executor.scripts.scripts.is_permanent(&sha);
    let admitted = if is_exempt {
        Ok(None)
    } else {
        admit_source(plane, text.len())
    };
    match admitted {
        Ok(room) => Vm::Eval.limit_growth(plane, room),
        Err(text) => return plane.clients.error(call.client, text),
    }
    let mut reply = plane.clients.reply(call.client);
    match plane.executor.scripts.scripts.load(sha, text) {
        Ok(()) => {
            reply.bulk(&sha);
            if !is_exempt {
                plane.relays.share_script(text, true, &plane.clients);
            }
        }
        Err(error) => reply.error_bytes(&[b"ERR ", &error.0[..]].concat()),
    }
    Flow::Next
}

/// Handles `SCRIPT SHOW sha1`.
pub(crate) fn show(cx: ScriptsContext<'_>, call: &Call<'_>) -> Outcome {
    let sha = call.arg(2).and_then(sha_of);
    let text = sha.and_then(|sha| cx.scripts.scripts.text(&sha));
    let text = text.ok_or("NOSCRIPT No matching script.")?;
    Ok(Reply::Bulk(text.to_vec()))
}

/// Handles `SCRIPT EXISTS sha1 [sha1 ...]`.
pub(crate) fn exists(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let names = call.args.slice(2..);
    let mut reply = cx.clients.reply(call.client);
    reply.array(names.len());
    for name in names {
        let flags = sha_of(name).and_then(|sha| cx.scripts.scripts.flags(&sha));
        reply.integer(i64::from(flags.is_some()));
    }
    Flow::Next
}

/// Handles `SCRIPT FLUSH [ASYNC|SYNC]`.
pub(crate) fn flush(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let has_mode = call.arg_is(2, "SYNC") || call.arg_is(2, "ASYNC");
    if call.args.len() > 2 + usize::from(has_mode) {
        return Err("ERR SCRIPT FLUSH only support SYNC|ASYNC option".into());
    }
    plane.executor.scripts.scripts.flush();
    plane.relays.host.broadcast(Frame::FlushScripts);
    plane.relays.is_due = true;
    Ok(Reply::Ok)
}

/// Handles `SCRIPT DEBUG YES|SYNC|NO`. Shoal has no Lua debugger, so only `NO` succeeds.
pub(crate) fn debug(_: ScriptsContext<'_>, call: &Call<'_>) -> Outcome {
    match call.arg_choice(2, &[("NO", false), ("YES", true), ("SYNC", true)]) {
        Some(false) => Ok(Reply::Ok),
        Some(true) => Err("ERR The Lua debugger is not supported".into()),
        None => Err("ERR Use SCRIPT DEBUG YES/SYNC/NO".into()),
    }
}

/// Handles `SCRIPT KILL` and `FUNCTION KILL`.
pub(crate) fn kill(cx: ScriptsContext<'_>, call: &Call<'_>) -> Outcome {
    let is_eval = !attributes(call.spec).contains(Attributes::MANAGES_FUNCTIONS);
    cx.scripts.kill(is_eval)?;
    Ok(Reply::Ok)
}
