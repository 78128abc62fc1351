//! `DEBUG PROTOCOL` and `DEBUG ERROR`, which produce each reply type for testing clients.

use shoal_resp::{ReplyWriter, Version};

use crate::data_plane::base::{Call, Flow, Outcome};
use crate::data_plane::clients::Clients;

const UNKNOWN: &str = "ERR Wrong protocol type name. Please use one of the following: \
     string|integer|double|bignum|null|array|set|map|attrib|push|verbatim|true|false";

/// `DEBUG PROTOCOL type`.
#[expect(clippy::approx_constant, reason = "Redis replies with exactly 3.141")]
pub(super) fn protocol(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let name = call.arg(2).unwrap_or_default().to_ascii_lowercase();
    let mut reply = clients.reply(call.client);
    match name.as_slice() {
        b"string" => reply.bulk(b"Hello World"),
        b"integer" => reply.integer(12345),
        b"double" => reply.double(3.141),
        b"bignum" => reply.big_number("1234567999999999999999999999999999999"),
        b"null" => reply.null(),
        b"array" => {
            reply.array(3);
            count_to_three(&mut reply);
        }
        b"set" => {
            reply.set(3);
            count_to_three(&mut reply);
        }
        b"map" => map(&mut reply),
        b"attrib" => attribute(&mut reply),
        b"push" => push(&mut reply),
        b"true" => reply.boolean(true),
        b"false" => reply.boolean(false),
        b"verbatim" => reply.verbatim(b"txt", b"This is a verbatim\nstring"),
        _ => reply.error(UNKNOWN),
    }
    Flow::Next.into()
}

fn count_to_three(reply: &mut ReplyWriter<'_>) {
    for number in 0..3 {
        reply.integer(number);
    }
}

fn map(reply: &mut ReplyWriter<'_>) {
    reply.map(3);
    for number in 0..3 {
        reply.integer(number);
        reply.boolean(number == 1);
    }
}

/// Writes a RESP3 attribute followed by a normal reply, because clients do not treat an attribute
/// as the reply to a command.
fn attribute(reply: &mut ReplyWriter<'_>) {
    if reply.attribute(1) {
        reply.bulk(b"key-popularity");
        reply.array(2);
        reply.bulk(b"key:123");
        reply.integer(90);
    }
    reply.bulk(b"Some real reply following the attribute");
}

/// Writes a RESP3 push message followed by a normal reply, because clients do not treat a push as
/// the reply to a command.
fn push(reply: &mut ReplyWriter<'_>) {
    if reply.version() == Version::Resp2 {
        return reply.error("ERR RESP2 is not supported by this command");
    }
    reply.push(2);
    reply.bulk(b"server-cpu-usage");
    reply.integer(42);
    reply.bulk(b"Some real reply following the push reply");
}

/// `DEBUG ERROR text`: replies with `text` as an error, without adding an error code.
pub(super) fn error(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let text = call.arg(2).unwrap_or_default();
    clients.reply(call.client).error_bytes(text);
    Flow::Next.into()
}
