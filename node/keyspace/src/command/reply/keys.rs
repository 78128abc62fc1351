//! COMMAND GETKEYS and GETKEYSANDFLAGS: which arguments of a request are keys.

use shoal_resp::{Args, ReplyWriter};

use super::write_names;
use crate::command::{CommandFlags, CommandSpec, KeyFlags, KeySpec, Keys, find};

/// Writes the reply to `COMMAND GETKEYS`.
pub fn get_keys(args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    write_keys(find(args.slice(2..)), args, reply);
}

/// Like [`get_keys`]. `spec` is the command that the request asks about, if it exists.
pub(super) fn write_keys(
    spec: Option<&'static CommandSpec>,
    args: Args<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let Some((_, keys)) = keys_of(spec, args.slice(2..), reply) else {
        return;
    };
    reply.array(keys.clone().count());
    keys.for_each(|found| reply.bulk(found.key));
}

/// Writes the reply to `COMMAND GETKEYSANDFLAGS`.
pub fn get_keys_and_flags(args: Args<'_>, reply: &mut ReplyWriter<'_>) {
    write_keys_and_flags(find(args.slice(2..)), args, reply);
}

/// Like [`get_keys_and_flags`]. `spec` is the command that the request asks about, if it exists.
pub(super) fn write_keys_and_flags(
    spec: Option<&'static CommandSpec>,
    args: Args<'_>,
    reply: &mut ReplyWriter<'_>,
) {
    let request = args.slice(2..);
    let Some((spec, keys)) = keys_of(spec, request, reply) else {
        return;
    };
    reply.array(keys.clone().count());
    for found in keys {
        reply.array(2);
        reply.bulk(found.key);
        write_names(spec.flags_of(&found, request).names(), reply);
    }
}

/// Returns the command and the keys of a request, or writes an error reply and returns `None`.
fn keys_of<'a>(
    spec: Option<&'static CommandSpec>,
    request: Args<'a>,
    reply: &mut ReplyWriter<'_>,
) -> Option<(&'static CommandSpec, Keys<'a>)> {
    let reject = |text: &str, reply: &mut ReplyWriter<'_>| {
        reply.error(text);
        None
    };
    let Some(spec) = spec else {
        return reject("ERR Invalid command specified", reply);
    };
    // An argument flagged `NOT_KEY`, such as a shard channel, determines the command's slot but is
    // not a key.
    let is_key = |key_spec: &KeySpec| !key_spec.flags.contains(KeyFlags::NOT_KEY);
    if !spec.key_specs.iter().any(is_key) {
        return reject("ERR The command has no key arguments", reply);
    }
    if !spec.accepts_arg_count(request.len()) {
        return reject(
            "ERR Invalid number of arguments specified for command",
            reply,
        );
    }
    let keys = spec.keys(request);
    let keys_are_optional = spec.flags.contains(CommandFlags::NO_MANDATORY_KEYS);
    if keys.clone().next().is_none() && !keys_are_optional {
        return reject("ERR Invalid arguments specified for command", reply);
    }
    Some((spec, keys))
}
