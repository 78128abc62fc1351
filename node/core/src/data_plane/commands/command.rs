//! `COMMAND` and its subcommands.

use shoal_resp::{Args, ReplyWriter};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow};
use crate::data_plane::clients::replies::reply_limit::REPLY_TOO_LARGE;

/// Replies to a `COMMAND` subcommand with the output of `write`, and enforces the client's output
/// buffer limit on that reply.
pub(crate) fn describe(
    plane: &mut DataPlane,
    call: &Call<'_>,
    write: fn(Args<'_>, &mut ReplyWriter<'_>),
) -> Flow {
    let (client, in_script) = (call.client, plane.executor.scripts.is_running());
    let session = plane.clients.get(client);
    let limit = session.map_or(usize::MAX, |it| plane.clients.reply_limits.of_buffer(it));
    let mut writer = plane.clients.reply(client).limited(limit);
    let start = writer.len();
    if call.args.len() <= 2 {
        let (cache, version) = (&mut plane.executor.command_cache, writer.version());
        writer.raw(cache.reply(call.spec, version, |out| write(call.args, out)));
    } else {
        write(call.args, &mut writer);
    }
    if in_script && writer.is_full() {
        writer.truncate(start);
        return plane.clients.error(client, REPLY_TOO_LARGE);
    }
    plane
        .clients
        .enforce_reply_limit(client, start, &mut plane.outbox);
    Flow::Next
}
