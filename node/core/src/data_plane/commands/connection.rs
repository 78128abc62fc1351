//! Commands about the connection itself: greeting, password, database, protocol.

use shoal_acl::UserFlags;
use shoal_resp::Version;

use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::{Call, Flow, is_word, parse_database, parse_i64};
use crate::data_plane::{DataPlane, REDIS_VERSION};

/// `PING [message]`.
pub(crate) fn ping(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane
        .clients
        .get(call.client)
        .is_some_and(|it| it.is_in_subscriber_mode())
    {
        return pong(plane, call);
    }
    match (call.args.len(), call.arg(1)) {
        (1, _) => plane.clients.reply(call.client).simple("PONG"),
        (2, Some(message)) => plane.clients.reply(call.client).bulk(message),
        _ => return plane.clients.wrong_arity(call),
    }
    Flow::Next
}

/// The answer to a subscriber in RESP2, which expects messages only.
fn pong(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.args.len() > 2 {
        return plane.clients.wrong_arity(call);
    }
    let mut reply = plane.clients.reply(call.client);
    reply.array(2);
    reply.bulk(b"pong");
    reply.bulk(call.arg(1).unwrap_or_default());
    Flow::Next
}

/// `ECHO message`.
pub(crate) fn echo(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane
        .clients
        .reply(call.client)
        .bulk(call.arg(1).unwrap_or_default());
    Flow::Next
}

/// `QUIT`: answered, then closed.
pub(crate) fn quit(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane.clients.reply(call.client).ok();
    plane.clients.close_after_reply(call.client);
    Flow::Stop
}

/// `RESET`: the connection is as if it were new, except that a password must be given again.
pub(crate) fn reset(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    plane.clients.deregister(call.client);
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.reset();
        plane.access.make_default(session);
    }
    plane.clients.reply(call.client).simple("RESET");
    Flow::Next
}

/// `SELECT index`.
pub(crate) fn select(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let index = match parse_database(&plane.settings, call.args) {
        Ok(index) => index,
        Err(text) => return plane.clients.error(call.client, text),
    };
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.db = index;
        session.flags.insert(Flags::KNOWS_DATABASES);
    }
    plane.clients.ok(call.client)
}

const WRONG_PASSWORD: &str = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PASSWORD_SET: &str = "ERR AUTH <password> called without any password configured for the default user. \
     Are you sure your configuration is correct?";
const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
     <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
     the same time";

/// `AUTH [user] password`.
pub(crate) fn auth(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (user, password) = match (call.args.len(), call.arg(1), call.arg(2)) {
        (2, Some(password), _) => {
            if plane
                .access
                .users()
                .default_user()
                .flags()
                .contains(UserFlags::NOPASS)
            {
                return plane.clients.error(call.client, NO_PASSWORD_SET);
            }
            (&b"default"[..], password)
        }
        (3, Some(user), Some(password)) => (user, password),
        _ => return plane.clients.error(call.client, "ERR syntax error"),
    };
    if !plane.authenticate(call.client, user, password, call.args) {
        return plane.clients.error(call.client, WRONG_PASSWORD);
    }
    plane.clients.ok(call.client)
}

/// What `HELLO` asks for beyond the protocol version.
#[derive(Default)]
struct HelloOptions<'a> {
    auth: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

/// `HELLO [protover [AUTH user password] [SETNAME name]]`.
pub(crate) fn hello(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let version = match call.arg(1).map(parse_i64) {
        None => None,
        Some(Some(2)) => Some(Version::Resp2),
        Some(Some(3)) => Some(Version::Resp3),
        Some(Some(_)) => {
            return plane
                .clients
                .error(call.client, "NOPROTO unsupported protocol version");
        }
        Some(None) => {
            return plane.clients.error(
                call.client,
                "ERR Protocol version is not an integer or out of range",
            );
        }
    };
    let options = match hello_options(call) {
        Ok(options) => options,
        Err(text) => return plane.clients.error(call.client, &text),
    };
    if let Some((user, password)) = options.auth
        && !plane.authenticate(call.client, user, password, call.args)
    {
        return plane.clients.error(call.client, WRONG_PASSWORD);
    }
    if plane
        .clients
        .flags_of(call.client)
        .contains(Flags::UNAUTHENTICATED)
    {
        return plane.clients.error(call.client, HELLO_NEEDS_AUTH);
    }
    if let Some(name) = options.name
        && !is_plain_text(name)
    {
        let text = "ERR Client names cannot contain spaces, newlines or special characters.";
        return plane.clients.error(call.client, text);
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.version = version.unwrap_or(session.version);
        if let Some(name) = options.name {
            session.about.name = name.to_vec();
        }
    }
    hello_reply(plane, call);
    Flow::Next
}

fn hello_options<'a>(call: &Call<'a>) -> Result<HelloOptions<'a>, String> {
    let mut options = HelloOptions::default();
    let mut next = 2;
    while let Some(word) = call.arg(next) {
        match (call.arg(next + 1), call.arg(next + 2)) {
            (Some(user), Some(password)) if is_word(word, "AUTH") => {
                options.auth = Some((user, password));
                next += 3;
            }
            (Some(name), _) if is_word(word, "SETNAME") => {
                options.name = Some(name);
                next += 2;
            }
            _ => {
                let word = String::from_utf8_lossy(word);
                return Err(format!("ERR Syntax error in HELLO option '{word}'"));
            }
        }
    }
    Ok(options)
}

fn hello_reply(plane: &mut DataPlane, call: &Call<'_>) {
    let mode = if plane.settings.cluster_enabled {
        "cluster"
    } else {
        "standalone"
    };
    let role = if plane.is_replica() {
        "replica"
    } else {
        "master"
    };
    let Some(number) = plane.clients.get(call.client).map(|session| session.number) else {
        return;
    };
    let mut reply = plane.clients.reply(call.client);
    let proto = if reply.version() == Version::Resp3 {
        3
    } else {
        2
    };
    reply.map(7);
    for (key, value) in [("server", "redis"), ("version", REDIS_VERSION)] {
        reply.bulk(key.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"proto");
    reply.integer(proto);
    reply.bulk(b"id");
    reply.integer(i64::try_from(number).unwrap_or(i64::MAX));
    for (key, value) in [("mode", mode), ("role", role)] {
        reply.bulk(key.as_bytes());
        reply.bulk(value.as_bytes());
    }
    reply.bulk(b"modules");
    reply.array(0);
}

/// Whether a name can stand in `CLIENT LIST` without breaking its lines: `!` to `~` only.
pub(crate) fn is_plain_text(name: &[u8]) -> bool {
    name.iter().all(|byte| (b'!'..=b'~').contains(byte))
}
