//! `FUNCTION` and its subcommands, and loading of libraries from a primary, the AOF or a snapshot.

use bytes::Bytes;
use shoal_config::REDIS_VERSION;
use shoal_keyspace::command::{Attributes, attributes};
use shoal_keyspace::glob_matches;
use shoal_rdb::{VERSION_MAX, dump_functions};
use shoal_resp::{Args, ReplyWriter};
use shoal_script::{
    HostCall, Libraries, Library, LoadLibraryError, LogLevel, Refused, ScriptHost, Tick,
};

use super::ScriptsContext;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, Outbox, is_word, printable};
use crate::data_plane::replication::{Propagator, note_offset};

/// The time limit for loading a library, in ticks of 100,000 Lua instructions. Redis allows 500 ms.
const TICKS_MAX: u32 = 500;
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
    let mut args: Vec<&[u8]> = call.args.iter().collect();
    let check = plane.keyspace.options().version_check;
    let portable;
    if attributes(call.spec).contains(Attributes::RESTORES_FUNCTIONS)
        && let Some(payload) = args.get_mut(2)
        && let Ok(body) = shoal_rdb::dump::strip_footer_with(payload, check)
    {
        // Rewrite the payload's footer with an older RDB version, so that older replicas accept
        // it. Libraries are encoded identically in all RDB versions.
        portable = shoal_rdb::dump::append_footer(body.to_vec(), PROPAGATED_RDB_VERSION);
        *payload = &portable;
    }
    let mut host = LoadHost::new(&mut plane.outbox, replayed);
    let libraries = &mut plane.scripts.functions.libraries;
    let changed = apply(libraries, Args::from_slices(&args), &mut host);
    if changed.is_ok() && !replayed {
        plane.dirty += 1;
        Propagator::of(plane).command(0, &args);
        if !plane.stream.is_open() {
            note_offset(&mut plane.clients, call.client, &plane.primary, &plane.aof);
        }
    }
    let mut reply = plane.clients.reply(call.client);
    match changed {
        Ok(None) => reply.ok(),
        Ok(Some(name)) => reply.bulk(&name),
        Err(text) => reply.error_bytes(&text),
    }
    Flow::Next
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

pub(crate) fn dump(cx: ScriptsContext<'_>, call: &Call<'_>) -> Flow {
    let payload = dump_functions::write(VERSION_MAX.min(11), true, cx.scripts.functions.sources());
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
    let libraries = &cx.scripts.functions.libraries;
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
    let stats = cx.scripts.stats();
    if cx.scripts.running.as_ref().is_some_and(|it| it.is_eval) {
        return cx.clients.error(call.client, super::BUSY_SCRIPT);
    }
    let running = cx.scripts.running.as_ref();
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
            reply.array(running.command.len());
            for word in &running.command {
                reply.bulk(word);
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

/// The function libraries.
#[derive(Debug)]
pub(crate) struct Functions {
    pub(super) libraries: Libraries,
}

impl Default for Functions {
    fn default() -> Self {
        Self {
            libraries: Libraries::new(REDIS_VERSION),
        }
    }
}

impl Functions {
    /// Returns the source code of all libraries, for snapshots.
    pub(crate) fn sources(&self) -> impl Iterator<Item = &[u8]> {
        let libraries = self.libraries.iter();
        libraries.map(|library| library.source.as_slice())
    }

    /// Loads a library from a snapshot.
    ///
    /// # Errors
    /// Returns the error message if the library fails to load.
    pub(crate) fn load(
        &mut self,
        source: &[u8],
        replace: bool,
        outbox: &mut Outbox,
    ) -> Result<(), String> {
        let mut host = LoadHost::new(outbox, true);
        let loaded = self.libraries.load(&mut host, source, replace);
        loaded.map(|_| ()).map_err(|error| printable(&error.0))
    }

    /// Checks that these libraries can be loaded, without changing the current ones.
    ///
    /// # Errors
    /// Returns the error message of the first library that fails to load.
    pub(crate) fn try_all(&mut self, sources: &[Bytes], outbox: &mut Outbox) -> Result<(), String> {
        let mut beside = self.libraries.empty_with_same_state();
        for source in sources {
            let loaded = beside.load(&mut LoadHost::new(outbox, true), source, false);
            loaded.map_err(|error| printable(&error.0))?;
        }
        Ok(())
    }

    /// Removes all libraries before the dataset is replaced.
    pub(crate) fn forget(&mut self) {
        self.libraries.flush();
    }
}

/// The [`ScriptHost`] for the top-level code of a library that is being loaded. That code may
/// register functions and log, but not call commands.
pub(crate) struct LoadHost<'a> {
    outbox: &'a mut Outbox,
    /// Whether to ignore the time limit [`TICKS_MAX`]. Set for libraries from a snapshot, the AOF
    /// or the primary.
    no_time_limit: bool,
    ticks: u32,
}

impl<'a> LoadHost<'a> {
    const fn new(outbox: &'a mut Outbox, no_time_limit: bool) -> Self {
        Self {
            outbox,
            no_time_limit,
            ticks: 0,
        }
    }
}

impl ScriptHost for LoadHost<'_> {
    fn call(&mut self, _: &HostCall<'_>, _: &mut Vec<u8>) -> Result<(), Refused> {
        Err(Refused::new(
            "This Redis command is not allowed from script",
        ))
    }

    fn log(&mut self, level: LogLevel, text: &[u8]) {
        let text = String::from_utf8_lossy(text);
        self.outbox.log(level, text);
    }

    fn is_allowed(&mut self, _: Args<'_>) -> Option<bool> {
        None
    }

    fn tick(&mut self) -> Tick {
        self.ticks += 1;
        if !self.no_time_limit && self.ticks > TICKS_MAX {
            Tick::Kill("FUNCTION LOAD timeout")
        } else {
            Tick::Continue
        }
    }
}

fn with_code(error: &LoadLibraryError) -> Vec<u8> {
    [b"ERR ", &error.0[..]].concat()
}

fn wrong_usage(sub: &str) -> Vec<u8> {
    format!("ERR unknown subcommand or wrong number of arguments for '{sub}'. Try FUNCTION HELP.")
        .into_bytes()
}
