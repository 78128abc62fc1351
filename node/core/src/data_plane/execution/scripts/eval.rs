//! `EVAL`, `EVALSHA`, `FCALL` and their read-only forms.

use shoal_keyspace::command::{CommandFlags, CommandSpec, attributes};
use shoal_resp::{Args, Version};
use shoal_script::{Run, ScriptFlags, sha1_hex};
use smallvec::SmallVec;

use super::busy::{Suspended, begin_script};
use super::host::{Restart, Restrictions, State};
use super::meter::{self, Vm};
use super::reach::Reach;
use super::{NO_SCRIPTING, Running, Sha, sha_of, trim_cache};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, Flow, parse_i64};
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::command_room::NO_ROOM;
use crate::data_plane::dataset::evict::EvictResult;
use crate::data_plane::execution::Admission;
use crate::data_plane::replication::sync::RUNS_SCRIPT;
use crate::data_plane::services::command_room::Retry;
use crate::data_plane::services::{StateChecks, evict_keys};

const ON_CLUSTER: &str = "ERR Can not run script on cluster, 'no-cluster' flag is set.";
const NO_SCRIPT: &str = "NOSCRIPT No matching script. Please use EVAL.";

/// Returns whether a request starts a script that no state of the client, the node or the slot can
/// refuse or delay, whichever flags it declares. If so, the caller must run the request at once.
///
/// Permissions are not checked here. The script's commands get all their checks in any case.
#[inline]
pub(crate) fn admit_directly(
    plane: &mut DataPlane,
    client: ClientId,
    caller: Flags,
    spec: &CommandSpec,
    args: Args<'_>,
    asking: bool,
) -> bool {
    let (scripts, view) = (&mut plane.executor.scripts, &*plane.env.view);
    if !attributes(spec).intersects(RUNS_SCRIPT)
        || caller.intersects(Flags::SLOW_PATH)
        || !plane.slow_path.is_empty()
        || plane.replication.sync.is_some()
    {
        return false;
    }
    let mut of_database = None;
    if view.uses_databases() {
        let db = plane.clients.db_of(client);
        if view.databases().closed.contains(db) {
            return false;
        }
        of_database = view.databases().unsharded.slot_of(db);
    }
    scripts.clear_current_sha();
    scripts.set_asking(asking);
    parse_numkeys(args, "").is_ok_and(|count| {
        if let Some(slot) = of_database {
            return view.serves_unconditionally(slot);
        }
        let keys = (3..3 + count).filter_map(|index| args.get(index));
        count == 0
            || !plane.env.settings.cluster_enabled
            || scripts.last_slot.fast_path_slot(view, keys).is_some()
    })
}

/// Handles `EVAL script numkeys [key ...] [arg ...]` and `EVAL_RO`.
pub(crate) fn eval(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if let Some(text) = NO_SCRIPTING {
        return plane.clients.error(call.client, text);
    }
    let text = call.arg(1).unwrap_or_default();
    let known = plane.executor.scripts.current_sha.take();
    let keys = match parse_numkeys(call.args, "ERR value is not an integer or out of range") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    let sha = known.unwrap_or_else(|| sha1_hex(text));
    let is_new = plane.executor.scripts.scripts.flags(&sha).is_none();
    if is_new {
        trim_cache(plane);
        Vm::Eval.limit_growth(plane, meter::heap_room(plane, call.client.is_replay()));
    }
    let scripts = &mut plane.executor.scripts.scripts;
    let loaded = if call.client.is_replay() {
        // Keep a script from the primary or the AOF in the script cache permanently. Before version
        // 7, Redis sends a script's text once and then propagates only `EVALSHA`. If the script
        // were evicted, those calls would fail and their writes would be lost.
        scripts.load(sha, text)
    } else {
        let evicted = scripts.load_evictable(sha, text);
        evicted.map(|evicted| plane.telemetry.stats.evicted_scripts += evicted as u64)
    };
    if let Err(error) = loaded {
        let text = [b"ERR ", &error.0[..]].concat();
        plane.clients.reply(call.client).error_bytes(&text);
        return Flow::Next;
    }
    if is_new {
        plane.relays.share_script(text, false, &plane.clients);
    }
    execute(plane, call, Code::Script(&sha), keys)
}

/// Handles `EVALSHA sha1 numkeys [key ...] [arg ...]` and `EVALSHA_RO`.
pub(crate) fn evalsha(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if let Some(text) = NO_SCRIPTING {
        return plane.clients.error(call.client, text);
    }
    let Some(sha) = call.arg(1).and_then(sha_of) else {
        return plane.clients.error(call.client, NO_SCRIPT);
    };
    let keys = match parse_numkeys(call.args, "ERR value is not an integer or out of range") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    execute(plane, call, Code::Script(&sha), keys)
}

/// Handles `FCALL function numkeys [key ...] [arg ...]` and `FCALL_RO`.
pub(crate) fn fcall(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if let Some(text) = NO_SCRIPTING {
        return plane.clients.error(call.client, text);
    }
    let name = call.arg(1).unwrap_or_default();
    let function = plane.dataset.functions.libraries.function(name);
    let Some(flags) = function.map(|(_, function)| function.flags) else {
        return plane.clients.error(call.client, "ERR Function not found");
    };
    let keys = match parse_numkeys(call.args, "ERR Bad number of keys provided") {
        Ok(keys) => keys,
        Err(text) => return plane.clients.error(call.client, text),
    };
    execute(plane, call, Code::Function(name, flags), keys)
}

/// Parses and validates the `numkeys` argument.
#[inline]
fn parse_numkeys(args: Args<'_>, not_a_number: &'static str) -> Result<usize, &'static str> {
    let count = args.get(2).and_then(parse_i64).ok_or(not_a_number)?;
    let given = args.len().saturating_sub(3);
    match usize::try_from(count) {
        Ok(count) if count <= given => Ok(count),
        Ok(_) => Err("ERR Number of keys can't be greater than number of args"),
        Err(_) => Err("ERR Number of keys can't be negative"),
    }
}

/// The script or function that a command runs.
#[derive(Clone, Copy)]
enum Code<'a> {
    Script(&'a Sha),
    Function(&'a [u8], ScriptFlags),
}

/// Returns whether the keys of the client's database can be on several shards.
fn sees_cluster(plane: &DataPlane, client: ClientId) -> bool {
    let (settings, unsharded) = (&plane.env.settings, plane.keyspace.unsharded_databases());
    let db = plane.clients.get(client).map(|session| session.db);
    settings.cluster_enabled
        && !settings.has_sentinel_port
        && !db.is_some_and(|db| unsharded.contains(db))
}

/// Checks whether a script may start, and runs its first time slice. `keys` is the `numkeys`
/// argument.
fn execute(plane: &mut DataPlane, call: &Call<'_>, code: Code<'_>, keys: usize) -> Flow {
    let flags = match code {
        Code::Script(sha) => plane.executor.scripts.scripts.flags(sha),
        Code::Function(_, flags) => Some(flags),
    };
    let Some(flags) = flags else {
        return plane.clients.error(call.client, NO_SCRIPT);
    };
    let read_only = call.spec.flags.contains(CommandFlags::READONLY);
    let mut out_of_memory = false;
    if !call.client.is_replay() {
        // No key may be evicted in the middle of a transaction.
        out_of_memory = match plane.replication.stream.is_open() {
            true => plane.dataset.evictor.has_failed && !plane.dataset.command_room.has_written(),
            false => plane.dataset.evictor.is_over() && evict_keys(plane) == EvictResult::Failed,
        };
        let caller = plane.clients.flags_of(call.client);
        if flags.contains(ScriptFlags::NO_CLUSTER) && sees_cluster(plane, call.client) {
            return plane.clients.error(call.client, ON_CLUSTER);
        }
        if let Some(text) =
            StateChecks::of(plane).of_script(caller, flags, read_only, out_of_memory)
        {
            return plane.clients.error(call.client, &text);
        }
    }
    let (version, saved_flags, saved_db) = match plane.clients.get(call.client) {
        Some(session) => (session.version, session.flags, session.db),
        None => (
            Version::Resp2,
            Flags::empty(),
            plane.executor.scripts.replay_db,
        ),
    };
    let mut args = SmallVec::<&[u8], 16>::new();
    args.extend((3..call.args.len()).filter_map(|index| call.arg(index)));
    let (keys, argv) = args.split_at_checked(keys).unwrap_or((&args, &[]));
    let mut restrictions = Restrictions {
        read_only,
        flags: if plane.env.settings.cross_slot_keys || saved_flags.contains(Flags::ONE_SERVER) {
            flags | ScriptFlags::ALLOW_CROSS_SLOT_KEYS
        } else {
            flags
        },
        out_of_memory,
        asking: plane.executor.scripts.asking,
        slot: None,
    };
    if !restrictions.may_cross_slots() {
        let unsharded = plane.keyspace.unsharded_databases().slot_of(saved_db);
        let last_slot = &mut plane.executor.scripts.last_slot;
        restrictions.slot =
            (keys.first()).map(|key| unsharded.unwrap_or_else(|| last_slot.of_key(key)));
    }
    let (vm, name) = match code {
        Code::Script(sha) => (Vm::Eval, &sha[..]),
        Code::Function(name, _) => (Vm::Functions, name),
    };
    let is_replay = call.client.is_replay();
    if !is_replay {
        match meter::admit(plane, &args, !restrictions.may_only_read()) {
            Retry::Now => {}
            Retry::AfterWait => return Admission::of(plane).wait_for_room(call.client, call.spec),
            Retry::Never => return plane.clients.error(call.client, NO_ROOM),
        }
    }
    let opens_unit = !is_replay && !plane.replication.stream.is_open();
    let mut state = State::new(call.client, restrictions, saved_db);
    // A function may have changed its library's variables, and so cannot run again after a wait.
    if vm == Vm::Eval && opens_unit && !plane.dataset.budget.is_relaxed() {
        state.restart = Restart::Possible;
    }
    state.reach = Reach::begin(plane, call, (saved_flags, saved_db), &restrictions, keys);
    if flags.contains(ScriptFlags::NO_CLUSTER) {
        state.reach.note_no_cluster(plane, name);
    }
    let run = Run {
        keys,
        argv,
        version,
    };
    meter::note_keys(plane, keys);
    meter::begin(plane, vm, name, is_replay, out_of_memory);
    let started = match code {
        Code::Script(sha) => plane.executor.scripts.scripts.start(sha, &run),
        Code::Function(name, _) => plane.dataset.functions.libraries.start(name, &run),
    };
    if !matches!(started, Some(Ok(_))) {
        meter::end(plane);
    }
    let mut execution = match started {
        Some(Ok(execution)) => execution,
        Some(Err(error)) => return plane.clients.error(call.client, &format!("ERR {error}")),
        None => return plane.clients.error(call.client, NO_SCRIPT),
    };
    let session = plane.clients.get(call.client);
    execution.set_user(session.map_or(b"", |session| session.user.name()));
    plane.executor.scripts.running = Some(Running::new(call, saved_flags));
    let flow = begin_script(
        plane,
        execution,
        Suspended {
            state,
            saved_flags,
            saved_db,
            opens_unit,
            offset: plane.replication.primary.offset(),
            now: call.now,
            reply_limit: usize::MAX,
        },
    );
    if flow == Flow::Hold && core::mem::take(&mut plane.dataset.command_room.is_retrying) {
        return Admission::of(plane).wait_for_room(call.client, call.spec);
    }
    if let Some(running) = &mut plane.executor.scripts.running {
        let libraries = &plane.dataset.functions.libraries;
        let name = match code {
            Code::Script(sha) => sha,
            Code::Function(name, _) => libraries.function(name).map_or(name, |it| it.0),
        };
        running.describe(call, name);
    }
    flow
}
