//! `CLIENT` subcommands for names, identity and reply modes.

use shoal_acl::NodeLogin;
use shoal_keyspace::command::CommandSpec;
use shoal_keyspace::shoal_commands::clients::ClientFilter;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, Outcome, Reply, SYNTAX, Settings, encoded_len, is_word};
use crate::data_plane::clients::acl::Access;
use crate::data_plane::clients::line::describe;
use crate::data_plane::clients::proxy_queries::Found;
use crate::data_plane::clients::{Clients, Flags};
use crate::data_plane::replication::primary_link::PrimaryLink;
use crate::data_plane::sentinel::{Sentinel, access_of};

/// Handles `CLIENT ID`.
pub(crate) fn id(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let session = clients.get(call.client);
    Ok(Reply::count(session.map_or(0, |session| session.number)))
}

/// Handles `CLIENT INFO`.
pub(crate) fn info(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let line = clients.client_list_line(call.client, call.now.instant, encoded_len(call.args));
    Ok(Reply::Text(line + "\n"))
}

/// The parts of the data plane that `CLIENT LIST` reads.
#[derive(Clone, Copy)]
pub(crate) struct ListContext<'a> {
    pub(crate) clients: &'a Clients,
    pub(crate) access: &'a Access,
    pub(crate) sentinel: &'a Option<Box<Sentinel>>,
    pub(crate) settings: &'a Settings,
    pub(crate) last_applied: &'a Option<&'static CommandSpec>,
    pub(crate) upstream: &'a Option<Box<PrimaryLink>>,
}

/// `CLIENT LIST [filter value]...`.
pub(crate) fn list(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let cx = ListContext::of(plane);
    let caller = cx.clients.flags_of(call.client);
    let access = access_of(caller, cx.sentinel.as_deref(), cx.access);
    let filter = parse_filter(call, access, cx.settings)?;
    // On a replica, the connection to the primary is listed as a client while it is up.
    let link = cx.upstream.as_deref().filter(|link| link.is_up());
    let mut primary = link.and_then(PrimaryLink::session);
    if let Some(session) = &mut primary {
        session.last_command = *cx.last_applied;
    }
    let mut text = String::new();
    let sessions = primary.iter().chain(cx.clients.iter());
    for session in sessions.filter(|it| access.may_manage(it) && it.flags.is_visible_to(caller)) {
        let is_caller = session.id == call.client;
        let running = if is_caller { encoded_len(call.args) } else { 0 };
        let info = describe(session, call.now.instant, running);
        if filter.includes(&info, is_caller) {
            text.extend([&info.to_string(), "\n"]);
        }
    }
    let (clients, outbox) = (&mut plane.clients, &mut plane.outbox);
    (plane.registry.proxy_queries).complete(call, filter, Found::Listed(text), clients, outbox)
}

/// `CLUSTER MANAGER CLIENTS CLIENT LIST|KILL [arg...]`: runs a command on the clients of this node's
/// proxy, and returns their lines. The sender has checked the arguments and the permission.
pub(super) fn query_proxy(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let filter = ClientFilter::parse(call.args.slice(3..), usize::MAX, |_| true)?;
    let (kills, lines) = (call.arg_is(4, "KILL"), Vec::new());
    let (found, queries) = (
        Found::Requested { kills, lines },
        &mut plane.registry.proxy_queries,
    );
    queries.complete(call, filter, found, &mut plane.clients, &mut plane.outbox)
}

/// Parses the arguments of `CLIENT KILL` or `CLIENT LIST`, or returns the error reply.
pub(super) fn parse_filter(
    call: &Call<'_>,
    access: &Access,
    settings: &Settings,
) -> Result<ClientFilter, String> {
    let is_user =
        |name: &[u8]| name == NodeLogin::USER.as_bytes() || access.users().get(name).is_some();
    ClientFilter::parse(call.args, settings.databases, is_user)
}

/// Handles `CLIENT SETNAME name`.
pub(crate) fn setname(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    set_name(clients, call, call.arg(2).unwrap_or_default())
}

/// Validates and sets the name of the calling client.
pub(super) fn set_name(clients: &mut Clients, call: &Call<'_>, name: &[u8]) -> Outcome {
    check_label("Client names", name)?;
    if let Some(session) = clients.get_mut(call.client) {
        session.info.name = name.to_vec();
    }
    Ok(Reply::Ok)
}

/// Rejects text that would break the format of `CLIENT LIST`.
fn check_label(subject: &str, text: &[u8]) -> Result<(), String> {
    if text.iter().all(u8::is_ascii_graphic) {
        return Ok(());
    }
    Err(format!(
        "ERR {subject} cannot contain spaces, newlines or special characters."
    ))
}

/// Handles `CLIENT GETNAME`.
pub(crate) fn getname(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let name = clients.get(call.client).map(|it| it.info.name.clone());
    let name = name.filter(|name| !name.is_empty());
    Ok(name.map_or(Reply::Null, Reply::Bulk))
}

/// `CLIENT SETINFO LIB-NAME|LIB-VER text`.
pub(crate) fn setinfo(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    let is_name = call.arg_is(2, "LIB-NAME");
    if !is_name && !call.arg_is(2, "LIB-VER") {
        return Err(format!("ERR Unrecognized option '{}'", call.arg_lossy(2)));
    }
    let value = call.arg(3).unwrap_or_default();
    check_label(if is_name { "lib-name" } else { "lib-ver" }, value)?;
    match clients.get_mut(call.client) {
        Some(session) if is_name => session.info.lib_name = value.to_vec(),
        Some(session) => session.info.lib_version = value.to_vec(),
        None => {}
    }
    Ok(Reply::Ok)
}

/// `CLIENT CAPA capability [capability ...]`. Unknown capabilities are ignored.
pub(crate) fn capa(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    if call.args.iter().skip(2).any(|arg| is_word(arg, "REDIRECT")) {
        clients.set_flag(call.client, Flags::CAPA_REDIRECT, true);
    }
    if call.args.iter().skip(2).any(|arg| is_word(arg, "CLUSTER")) {
        clients.set_flag(call.client, Flags::STANDALONE, false);
    }
    Ok(Reply::Ok)
}

/// `CLIENT NO-EVICT ON|OFF`.
pub(crate) fn no_evict(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    on_off(clients, call, Flags::NO_EVICT)
}

/// `CLIENT NO-TOUCH ON|OFF`.
pub(crate) fn no_touch(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    on_off(clients, call, Flags::NO_TOUCH)
}

/// `CLIENT ORDERED ON|OFF`. `OFF` returns whether a command was rejected since `ON`.
pub(crate) fn ordered(clients: &mut Clients, call: &Call<'_>) -> Outcome {
    // Only a client that follows redirections has a use for this command.
    clients.set_flag(call.client, Flags::STANDALONE, false);
    let reply = on_off(clients, call, Flags::ORDERED)?;
    let flags = clients.flags_of(call.client);
    if flags.contains(Flags::ORDERED) {
        return Ok(reply);
    }
    let has_stopped = flags.contains(Flags::SKIPPING);
    clients.set_flag(call.client, Flags::SKIPPING, false);
    // Outside of `MULTI`, watched keys stay watched.
    if has_stopped && flags.contains(Flags::MULTI) {
        clients.end_transaction(call.client);
    }
    Ok(Reply::count(u64::from(has_stopped)))
}

/// `CLIENT SYNC-REPLICATION ON|OFF`.
pub(crate) fn sync_replication(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let on = call
        .arg_choice(2, &[("ON", true), ("OFF", false)])
        .ok_or(SYNTAX)?;
    if on && plane.replication.sync.is_none() {
        return Err(
            "ERR Synchronous replication is off. See CLUSTER CONFIG-SET sync-replication".into(),
        );
    }
    plane.clients.set_waits_for_commit(call.client, Some(on));
    Ok(Reply::Ok)
}

/// `CLIENT IMPORT-SOURCE ON|OFF`.
pub(crate) fn import_source(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let (clients, settings) = (&mut plane.clients, &plane.env.settings);
    let both = Flags::IMPORT_SOURCE | Flags::FOLLOWER;
    if call.arg_is(2, "OFF") {
        return on_off(clients, call, both);
    }
    // This applies to the user of nodes too, because the shared settings may hold a promotion.
    if let Some(text) = clients.refusal_for(Flags::empty()) {
        return Err(text.into());
    }
    if !settings.import_mode {
        return Err("ERR Server is not in import mode".into());
    }
    if !settings.standby {
        return on_off(clients, call, Flags::IMPORT_SOURCE);
    }
    on_off(clients, call, both)
}

fn on_off(clients: &mut Clients, call: &Call<'_>, flag: Flags) -> Outcome {
    let on = call.arg_choice(2, &[("ON", true), ("OFF", false)]);
    clients.set_flag(call.client, flag, on.ok_or(SYNTAX)?);
    Ok(Reply::Ok)
}

/// `CLIENT REPLY ON|OFF|SKIP`. Only `ON` gets a reply.
pub(crate) fn reply(clients: &mut Clients, call: &Call<'_>) -> Flow {
    let Some(flags) = clients.get_mut(call.client).map(|it| &mut it.flags) else {
        return Flow::Next;
    };
    if call.arg_is(2, "ON") {
        flags.remove(Flags::REPLY_OFF | Flags::REPLY_SKIP | Flags::REPLY_SKIP_NEXT);
        return clients.ok(call.client);
    } else if call.arg_is(2, "OFF") {
        flags.insert(Flags::REPLY_OFF);
    } else if call.arg_is(2, "SKIP") {
        flags.set(Flags::REPLY_SKIP_NEXT, !flags.contains(Flags::REPLY_OFF));
    } else {
        return clients.error(call.client, SYNTAX);
    }
    Flow::Next
}
