//! Connection commands, such as `HELLO`, `AUTH`, `SELECT` and `PING`.

use shoal_acl::UserFlags;
use shoal_config::{Config, options};
use shoal_keyspace::Keyspace;
use shoal_resp::Version;
use shoal_slots::ClusterView;

use super::client::set_name;
use super::mode::Mode;
use super::role::ReportedRole;
use crate::data_plane::REDIS_VERSION;
use crate::data_plane::base::{
    Call, Flow, Outbox, Outcome, Reply, ReplyWriterExt, SYNTAX, Settings, SlowPath, is_word,
    parse_database, parse_i64,
};
use crate::data_plane::clients::acl::Access;
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::replication::Replication;

/// The parts of the data plane that `AUTH`, `HELLO`, `RESET` and `SELECT` use.
pub(crate) struct ConnectionContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) access: &'a mut Access,
    pub(crate) config: &'a Config,
    pub(crate) settings: &'a Settings,
    pub(crate) replication: &'a Replication,
    pub(crate) view: &'a ClusterView,
    pub(crate) slow_path: &'a SlowPath,
    pub(crate) keyspace: &'a Keyspace,
}

/// `PING [message]`.
pub(crate) fn ping(clients: &mut Clients, call: &Call<'_>) -> Flow {
    if call.args.len() > 2 {
        return clients.wrong_arity(call);
    }
    let session = clients.get(call.client);
    let is_subscriber = session.is_some_and(|it| it.is_in_subscriber_mode());
    let mut reply = clients.reply(call.client);
    match call.arg(1) {
        // In RESP2 subscriber mode, the reply to `PING` is an array, like a Pub/Sub message.
        message if is_subscriber => reply.bulks(&[&b"pong"[..], message.unwrap_or_default()]),
        Some(message) => reply.bulk(message),
        None => reply.simple("PONG"),
    }
    Flow::Next
}

/// `ECHO message`.
pub(crate) fn echo(clients: &mut Clients, call: &Call<'_>) -> Flow {
    let message = call.arg(1).unwrap_or_default();
    clients.reply(call.client).bulk(message);
    Flow::Next
}

/// Handles `QUIT`: replies `OK` and closes the connection.
pub(crate) fn quit(clients: &mut Clients, call: &Call<'_>) -> Flow {
    clients.respond_and_close(call.client, Reply::Ok)
}

/// `RESET`: returns the connection to its initial state, including switching back to the default
/// user.
pub(crate) fn reset(cx: ConnectionContext<'_>, call: &Call<'_>) -> Outcome {
    cx.clients.deregister(call.client);
    cx.clients.set_waits_for_commit(call.client, None);
    if let Some(management) = &mut cx.clients.management {
        management.lock.set_token(call.client, 0);
    }
    if let Some(session) = cx.clients.get_mut(call.client) {
        session.reset();
        cx.access.make_default(session);
    }
    Ok(Reply::Simple("RESET".into()))
}

/// `SELECT index`.
pub(crate) fn select(cx: ConnectionContext<'_>, call: &Call<'_>) -> Outcome {
    let index = parse_database(cx.settings, call.args)?;
    if !cx.keyspace.is_database_open(index) {
        return Err("ERR DB index is out of range on another node of this shard".into());
    }
    if let Some(session) = cx.clients.get_mut(call.client) {
        session.db = index;
        session.flags.insert(Flags::MULTI_DB_AWARE);
    }
    Ok(Reply::Ok)
}

const NO_PASSWORD_SET: &str = "ERR AUTH <password> called without any password configured for the default user. \
     Are you sure your configuration is correct?";
const HELLO_NEEDS_AUTH: &str = "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO \
     <proto> AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at \
     the same time";

/// `AUTH [user] password`.
pub(crate) fn auth(cx: ConnectionContext<'_>, call: &Call<'_>) -> Outcome {
    let default_flags = cx.access.users().default_user().flags();
    // A node that refuses clients may not know the default user's password yet.
    let is_refused = (cx.clients.refusal_for(cx.clients.flags_of(call.client))).is_some();
    let has_no_password = default_flags.contains(UserFlags::NOPASS)
        && !is_refused
        && cx.access.login_refusal().is_none();
    let (user, password) = match (call.args.len(), call.arg(1), call.arg(2)) {
        (2, ..) if has_no_password => return Err(NO_PASSWORD_SET.into()),
        (2, Some(password), _) => (&b"default"[..], password),
        (3, Some(user), Some(password)) => (user, password),
        _ => return Err(SYNTAX.into()),
    };
    cx.access
        .authenticate(cx.clients, call, user, password, cx.outbox)?;
    Ok(Reply::Ok)
}

#[derive(Default)]
struct HelloOptions<'a> {
    auth: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

/// `HELLO [protover [AUTH user password] [SETNAME name]]`.
pub(crate) fn hello(cx: ConnectionContext<'_>, call: &Call<'_>) -> Outcome {
    let version = match call.arg(1).map(parse_i64) {
        None => None,
        Some(Some(2)) => Some(Version::Resp2),
        Some(Some(3)) => Some(Version::Resp3),
        Some(Some(_)) => return Err("NOPROTO unsupported protocol version".into()),
        Some(None) => return Err("ERR Protocol version is not an integer or out of range".into()),
    };
    let options = hello_options(call)?;
    if let Some((user, password)) = options.auth {
        cx.access
            .authenticate(cx.clients, call, user, password, cx.outbox)?;
    }
    let flags = cx.clients.flags_of(call.client);
    if flags.contains(Flags::UNAUTHENTICATED) {
        let refusal = cx.access.login_refusal();
        return Err(refusal.unwrap_or(HELLO_NEEDS_AUTH).into());
    }
    if let Some(name) = options.name {
        set_name(cx.clients, call, name)?;
    }
    let Some(session) = cx.clients.get_mut(call.client) else {
        return Flow::Next.into();
    };
    session.version = version.unwrap_or(session.version);
    let (id, resp3) = (session.number, session.version == Version::Resp3);
    let mode = Mode::of(flags, cx.settings);
    let role = match ReportedRole::seen_by(flags, cx.replication, cx.view, *cx.slow_path) {
        ReportedRole::Primary => "master",
        ReportedRole::Replica(_) => "replica",
        ReportedRole::Sentinel => "sentinel",
    };
    let role = (mode != Mode::Sentinel).then_some(role);
    let zone = cx.config.read_bytes(options::AVAILABILITY_ZONE);
    let mut reply = cx.clients.reply(call.client);
    reply.map(6 + usize::from(role.is_some()) + usize::from(zone.is_some()));
    reply.field("server").bulk(b"redis");
    reply.field("version").bulk(REDIS_VERSION.as_bytes());
    reply.field("proto").integer(if resp3 { 3 } else { 2 });
    reply.field("id").count(id);
    reply.field("mode").bulk(mode.name().as_bytes());
    if let Some(role) = role {
        reply.field("role").bulk(role.as_bytes());
    }
    reply.field("modules").array(0);
    if let Some(zone) = zone {
        reply.field("availability_zone").bulk(zone);
    }
    Flow::Next.into()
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
