//! `FUNCTION` and its subcommands.

use shoal_keyspace::command::{Attributes, CommandFlags, attributes};
use shoal_keyspace::glob_matches;
use shoal_rdb::{VERSION_MAX, dump_functions};
use shoal_resp::{Args, ReplyWriter};
use shoal_script::{Libraries, Library, LoadLibraryError};
use shoal_settings::document::{self, LibraryEdit};

use super::cache::{FULL, admit_source};
use super::meter::Vm;
use super::{NO_SCRIPTING, ScriptsContext};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, OwnedRequest, ReplyWriterExt, is_word};
use crate::data_plane::clients::acl::Permissions;
use crate::data_plane::clients::visibility::HIDDEN_ARGS;
use crate::data_plane::dataset::functions::{LOAD_TIMEOUT, LoadHost};
use crate::data_plane::services::command_room::is_out_of_memory;
use crate::data_plane::services::{Propagator, note_offset};

/// RDB version of a propagated `FUNCTION RESTORE` payload: the newest one that Redis 7.0 accepts.
const PROPAGATED_RDB_VERSION: u16 = 10;

/// The result of `FUNCTION LOAD`, `DELETE`, `FLUSH` or `RESTORE`:
///
/// - `Ok(Some(name))`: reply with this library name.
/// - `Ok(None)`: reply `OK`.
/// - `Err(text)`: reply with this error, which includes its error code.
type Changed = Result<Option<Vec<u8>>, Vec<u8>>;

/// Executes a `FUNCTION` subcommand that changes the libraries. Propagates it to the replicas and
/// the AOF, unless it came from the primary or the AOF.
pub(crate) fn change(
    plane: &mut DataPlane,
    call: &Call<'_>,
    apply: fn(&mut Libraries, Args<'_>, &mut LoadHost<'_>) -> Changed,
) -> Flow {
    let replayed = call.client.is_replay();
    let is_restore = attributes(call.spec).contains(Attributes::RESTORES_FUNCTIONS);
    let mut args: Vec<&[u8]> = call.args.iter().collect();
    let is_unlimited = is_restore && take_no_timeout(&mut args);
    if is_unlimited && !replayed && !may_configure(plane, call.client) {
        let text = "NOPERM FUNCTION RESTORE with NOTIMEOUT needs the permission to run CONFIG SET";
        return plane.clients.error(call.client, text);
    }
    if !replayed
        && plane
            .clients
            .forwards_edits(plane.clients.flags_of(call.client))
    {
        let outcome = plane.clients.forward_edit(call, &mut plane.outbox);
        return plane.clients.respond(call.client, outcome);
    }
    if !replayed && call.spec.flags.contains(CommandFlags::DENYOOM) {
        match admit_source(plane, call.args.iter().map(<[u8]>::len).sum()) {
            Ok(room) => Vm::Functions.limit_growth(plane, room),
            Err(text) => return plane.clients.error(call.client, text),
        }
    }
    let portable;
    if is_restore && let Some(payload) = args.get_mut(2) {
        portable = portable_payload(plane, payload);
        *payload = &portable;
    }
    let mut host = if replayed {
        LoadHost::for_replay(&mut plane.outbox)
    } else {
        let timing = (!is_unlimited).then_some(&mut plane.telemetry.timing);
        LoadHost::for_client(&mut plane.outbox, timing)
    };
    let libraries = &mut plane.dataset.functions.libraries;
    let changed = apply(libraries, Args::from_slices(&args), &mut host);
    Vm::Functions.limit_growth(plane, None);
    if changed.is_ok() && !replayed {
        propagate(plane, call.client, &args);
    }
    let mut reply = plane.clients.reply(call.client);
    match changed {
        Ok(None) => reply.ok(),
        Ok(Some(name)) => reply.bulk(&name),
        Err(text) => reply.error_bytes(&text),
    }
    Flow::Next
}

/// Runs the libraries of queued `requests` without keeping them, and checks that they fit into `room`
/// together. Only running a library shows its size, and its transaction must not fail halfway.
///
/// # Errors
/// Returns the error text if they do not fit, or if one times out before its size is known.
pub(super) fn try_loading<'a>(
    plane: &mut DataPlane,
    client: ClientId,
    requests: impl Iterator<Item = &'a OwnedRequest>,
    room: u64,
) -> Result<(), &'static str> {
    if plane.clients.forwards_edits(plane.clients.flags_of(client)) {
        return Ok(());
    }
    let (mut loaded, mut result) = (Vec::new(), Ok(()));
    for request in requests {
        let mut libraries = plane.dataset.functions.libraries.empty_with_same_state();
        if loaded.is_empty() {
            Vm::Functions.limit_growth(plane, Some(room));
        }
        let is_restore = attributes(request.spec).contains(Attributes::RESTORES_FUNCTIONS);
        let mut args: Vec<&[u8]> = request.args().iter().collect();
        let is_unlimited = is_restore && take_no_timeout(&mut args) && may_configure(plane, client);
        let timing = (!is_unlimited).then_some(&mut plane.telemetry.timing);
        let mut host = LoadHost::for_client(&mut plane.outbox, timing);
        let apply = if is_restore { restore } else { load };
        match apply(&mut libraries, Args::from_slices(&args), &mut host) {
            Err(text) if is_out_of_memory(&text) => result = Err(FULL),
            Err(text) if text.ends_with(LOAD_TIMEOUT.as_bytes()) => result = Err(LOAD_TIMEOUT),
            // The command reports any other error itself.
            _ => loaded.push(libraries),
        }
        if result.is_err() {
            break;
        }
    }
    drop(loaded);
    Vm::Functions.limit_growth(plane, None);
    plane.dataset.functions.libraries.collect_garbage(true);
    result
}

/// Removes `NOTIMEOUT` from the arguments of `FUNCTION RESTORE payload policy`, and returns whether
/// it was there. The word is not propagated, because a replica may not know it.
fn take_no_timeout(args: &mut Vec<&[u8]>) -> bool {
    args.len() == 5 && args.pop_if(|word| is_word(word, "NOTIMEOUT")).is_some()
}

/// Returns whether a client may run `CONFIG SET`, and could thus stop the node's service anyway.
fn may_configure(plane: &mut DataPlane, client: ClientId) -> bool {
    let args = Args::from_slices(&[b"CONFIG", b"SET"]);
    let spec = plane.keyspace.extensions().commands().find(args);
    let db = plane.clients.db_of(client);
    spec.is_some_and(|spec| Permissions::of(plane).permits(client, db, spec, args))
}

/// Rewrites the footer of a valid payload with an older RDB version, so that older replicas accept
/// it. Libraries are encoded identically in all RDB versions.
fn portable_payload(plane: &DataPlane, payload: &[u8]) -> Vec<u8> {
    match shoal_rdb::dump::strip_footer_with(payload, plane.keyspace.options().version_check) {
        Ok(body) => shoal_rdb::dump::append_footer(body.to_vec(), PROPAGATED_RDB_VERSION),
        Err(_) => payload.to_vec(),
    }
}

fn propagate(plane: &mut DataPlane, client: ClientId, args: &[&[u8]]) {
    plane.persistence.dirty += 1;
    Propagator::of(plane).command(0, args);
    if !plane.replication.stream.is_open() {
        note_offset(
            &mut plane.clients,
            client,
            &plane.replication.primary,
            &plane.persistence.aof,
        );
    }
}

/// Executes `edit` on the libraries of a document instead of the node's own. `args` are the
/// arguments after the subcommand.
pub(crate) fn change_copy(
    plane: &mut DataPlane,
    edit: LibraryEdit,
    args: &[&[u8]],
    sources: &mut document::Libraries,
) -> Changed {
    let room = admit_source(plane, args.iter().map(|it| it.len()).sum())?;
    let mut libraries = compile_shared(plane, sources)?;
    // The copy shares the Lua state of the node's libraries.
    Vm::Functions.limit_growth(plane, room);
    let mut args = [&[b"FUNCTION".as_slice(), b""], args].concat();
    // The node that received the command has checked the client's permission.
    let is_unlimited = matches!(edit, LibraryEdit::Restore) && take_no_timeout(&mut args);
    let portable;
    let apply = match edit {
        LibraryEdit::Load => load,
        LibraryEdit::Restore => {
            if let Some(payload) = args.get_mut(2) {
                portable = portable_payload(plane, payload);
                *payload = &portable;
            }
            restore
        }
    };
    let timing = (!is_unlimited).then_some(&mut plane.telemetry.timing);
    let mut host = LoadHost::for_client(&mut plane.outbox, timing);
    let name = apply(&mut libraries, Args::from_slices(&args), &mut host);
    Vm::Functions.limit_growth(plane, None);
    name.inspect(|_| *sources = sources_by_name(&libraries))
}

/// Replaces all libraries with those of a document, and propagates that as one `FUNCTION RESTORE`.
pub(crate) fn replace_all(
    plane: &mut DataPlane,
    client: ClientId,
    sources: &document::Libraries,
) -> Result<(), String> {
    match sources.is_empty() {
        // Like `FUNCTION FLUSH`, this frees the Lua state.
        true => plane.dataset.functions.forget(),
        false => plane.dataset.functions.libraries = compile_shared(plane, sources)?,
    }
    let sources = sources.values().map(Vec::as_slice);
    let payload = dump_functions::write(PROPAGATED_RDB_VERSION, true, sources);
    let name = plane.env.names.new_name_of(b"FUNCTION");
    let name = name.as_deref().unwrap_or(b"FUNCTION");
    propagate(plane, client, &[name, b"RESTORE", &payload, b"FLUSH"]);
    Ok(())
}

/// Compiles the libraries of a document beside the node's own.
fn compile_shared(
    plane: &mut DataPlane,
    sources: &document::Libraries,
) -> Result<Libraries, String> {
    let mut libraries = plane.dataset.functions.libraries.empty_with_same_state();
    for (name, source) in sources {
        let loaded = libraries.load(&mut LoadHost::for_replay(&mut plane.outbox), source, false);
        loaded.map_err(|error| {
            format!(
                "ERR The shared library '{}' does not load on this node. Remove it with FUNCTION \
                 DELETE: {error}",
                name.escape_ascii()
            )
        })?;
    }
    Ok(libraries)
}

pub(crate) fn sources_by_name(libraries: &Libraries) -> document::Libraries {
    let entry = |library: &Library| (library.name.clone(), library.source.clone());
    libraries.iter().map(entry).collect()
}

/// Handles `FUNCTION DELETE library`.
pub(crate) fn delete(libraries: &mut Libraries, args: Args<'_>, _: &mut LoadHost<'_>) -> Changed {
    if !libraries.delete(args.get(2).unwrap_or_default()) {
        return Err(b"ERR Library not found".to_vec());
    }
    Ok(None)
}

/// Handles `FUNCTION FLUSH [ASYNC|SYNC]`.
pub(crate) fn flush(libraries: &mut Libraries, args: Args<'_>, _: &mut LoadHost<'_>) -> Changed {
    if args.len() > 3 {
        return Err(wrong_usage("flush"));
    }
    let mode = args.get(2).unwrap_or(b"SYNC");
    if !is_word(mode, "SYNC") && !is_word(mode, "ASYNC") {
        return Err(b"ERR FUNCTION FLUSH only supports SYNC|ASYNC option".to_vec());
    }
    libraries.flush();
    Ok(None)
}

/// Handles `FUNCTION LOAD [REPLACE] code`.
pub(crate) fn load(libraries: &mut Libraries, args: Args<'_>, host: &mut LoadHost<'_>) -> Changed {
    let options = args.slice(2..args.len().saturating_sub(1));
    if let Some(option) = options.iter().find(|option| !is_word(option, "REPLACE")) {
        return Err([b"ERR Unknown option given: ", option].concat());
    }
    check_can_validate(host)?;
    let loaded = libraries.load(host, args.last().unwrap_or_default(), !options.is_empty());
    loaded.map(Some).map_err(|error| with_code(&error))
}

/// Handles `FUNCTION RESTORE payload [FLUSH|APPEND|REPLACE]`. Loads all libraries of the payload,
/// or none.
pub(crate) fn restore(
    libraries: &mut Libraries,
    args: Args<'_>,
    host: &mut LoadHost<'_>,
) -> Changed {
    let policy = args.get(3).unwrap_or(b"append");
    let (flush, replace) = (is_word(policy, "FLUSH"), is_word(policy, "REPLACE"));
    if args.len() > 4 {
        return Err(wrong_usage("restore"));
    }
    if !flush && !replace && !is_word(policy, "APPEND") {
        return Err(
            b"ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
                .to_vec(),
        );
    }
    let payload = args.get(2).unwrap_or_default();
    let sources = dump_functions::read(payload, u64::MAX)
        .map_err(|error| format!("ERR {error}").into_bytes())?;
    let mut restored = libraries.empty_with_same_state();
    for source in sources {
        check_can_validate(host)?;
        let loaded = restored.load(host, &source, false);
        loaded.map_err(|error| with_code(&error))?;
    }
    if flush {
        *libraries = restored;
    } else {
        let joined = libraries.join(&restored, replace);
        joined.map_err(|error| with_code(&error))?;
    }
    Ok(None)
}

/// Rejects a client's library in a build without Lua, which cannot validate it. An invalid library
/// would keep the servers that have Lua from loading this node's snapshots.
fn check_can_validate(host: &LoadHost<'_>) -> Result<(), &'static str> {
    NO_SCRIPTING.filter(|_| !host.is_replay).map_or(Ok(()), Err)
}

pub(crate) fn dump(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let payload = dump_functions::write(VERSION_MAX.min(11), true, cx.functions.sources());
    cx.clients.reply(call.client).bulk(&payload);
    Flow::Next
}

pub(crate) fn list(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let (mut with_code, mut pattern) = (false, None);
    let mut args = call.args.iter().skip(2);
    while let Some(arg) = args.next() {
        if !with_code && is_word(arg, "WITHCODE") {
            with_code = true;
        } else if pattern.is_none() && is_word(arg, "LIBRARYNAME") {
            pattern = args.next();
            if pattern.is_none() {
                return cx
                    .clients
                    .error(call.client, "ERR library name argument was not given");
            }
        } else {
            let text = [b"ERR Unknown argument ", arg].concat();
            cx.clients.reply(call.client).error_bytes(&text);
            return Flow::Next;
        }
    }
    let libraries = &cx.functions.libraries;
    let wanted = |library: &&Library| {
        pattern.is_none_or(|pattern| {
            let (name, pattern) = (
                library.name.to_ascii_lowercase(),
                pattern.to_ascii_lowercase(),
            );
            glob_matches(&pattern, &name)
        })
    };
    let chosen: Vec<&Library> = libraries.iter().filter(wanted).collect();
    let mut reply = cx.clients.reply(call.client);
    reply.array(chosen.len());
    for library in chosen {
        show(&mut reply, library, with_code);
    }
    Flow::Next
}

fn show(reply: &mut ReplyWriter<'_>, library: &Library, with_code: bool) {
    reply.map(if with_code { 4 } else { 3 });
    reply.bulk(b"library_name");
    reply.bulk(&library.name);
    reply.bulk(b"engine");
    reply.bulk(b"LUA");
    reply.bulk(b"functions");
    reply.array(library.functions.len());
    for (name, function) in &library.functions {
        reply.map(3);
        reply.bulk(b"name");
        reply.bulk(name);
        reply.bulk(b"description");
        match &function.description {
            Some(text) => reply.bulk(text),
            None => reply.null(),
        }
        reply.bulk(b"flags");
        let flags = function.flags.names();
        reply.set(flags.clone().count());
        for flag in flags {
            reply.simple(flag);
        }
    }
    if with_code {
        reply.bulk(b"library_code");
        reply.bulk(&library.source);
    }
}

pub(crate) fn stats(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let stats = cx.scripts.stats(cx.functions);
    if cx.scripts.running.as_ref().is_some_and(|it| it.is_eval) {
        return cx.clients.error(call.client, super::BUSY_SCRIPT);
    }
    let running = cx.scripts.running.as_ref();
    let shows_args = running.is_some_and(|running| {
        let db = cx.clients.db_of(running.client);
        cx.clients.visibility(call.client).has_all_keys(db)
    });
    let mut reply = cx.clients.reply(call.client);
    reply.map(2);
    reply.bulk(b"running_script");
    match running {
        None => reply.null(),
        Some(running) => {
            reply.map(3);
            reply.bulk(b"name");
            reply.bulk(&running.name);
            reply.bulk(b"command");
            match &running.command[..] {
                [name, _, ..] if !shows_args => reply.bulks(&[name.as_slice(), HIDDEN_ARGS]),
                words => reply.bulks(words),
            }
            reply.bulk(b"duration_ms");
            reply.integer(running.elapsed_millis());
        }
    }
    reply.bulk(b"engines");
    reply.map(1);
    reply.bulk(b"LUA");
    reply.map(2);
    for (name, count) in [
        ("libraries_count", stats.libraries),
        ("functions_count", stats.functions),
    ] {
        reply.bulk(name.as_bytes());
        reply.integer(i64::try_from(count).unwrap_or(i64::MAX));
    }
    Flow::Next
}

fn with_code(error: &LoadLibraryError) -> Vec<u8> {
    [b"ERR ", &error.0[..]].concat()
}

fn wrong_usage(sub: &str) -> Vec<u8> {
    format!("ERR unknown subcommand or wrong number of arguments for '{sub}'. Try FUNCTION HELP.")
        .into_bytes()
}
