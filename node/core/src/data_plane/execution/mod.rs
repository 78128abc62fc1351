//! Command execution, from the bytes of a request to the handler.
//!
//! `input.rs` parses a client's requests and passes each to [`execute_request`]. A command on keys
//! takes the *fast path* in this file, which skips most checks, if neither the client nor the node
//! is in a special state. All other commands take the *slow path* through `checks.rs`. Both paths
//! end in `run.rs`, which calls the handler and propagates its effects.
//!
//! The other sources of commands are transactions (`exec.rs`), scripts (`scripts/`), woken clients
//! (`blocked.rs`), the primary (`replicated.rs`), the AOF (`aof.rs`) and the source of a slot
//! migration (`import.rs`).

mod admission;
mod aof;
mod audit;
mod blocked;
mod checks;
mod command_cache;
pub(crate) mod exec;
mod holds;
mod import;
mod input;
mod internal_queries;
mod lookahead;
mod monitor;
mod operation;
mod overtaking;
mod prefetch;
mod prepared;
mod recorder;
mod replicated;
mod run;
pub(crate) mod scripts;
mod sharding;
mod shared_settings;
pub(crate) mod slot_deletion;
mod slots_cache;
mod sync_checks;
pub(crate) mod turns;

use shoal_keyspace::command::{
    Attributes, BeginSearch, CommandFlags, CommandSpec, FindKeys, Handler, KeyspaceHandler,
    attributes,
};
use shoal_keyspace::{Extensions, HashedKey, KeyHashing, Keyspace, PrefetchHint};
use shoal_resp::{Args, Limits, RequestParser};
use shoal_slots::{ClusterView, Slot, fast_path_slot};

use super::DataPlane;
use super::base::{Call, ClientId, Flow, Names, Outcome, Request, SlowPath};
use super::clients::acl::Permissions;
use super::clients::{Flags, Notifier};
use super::dataset::large_payloads::LARGE;
use super::services::back_pressure::output::must_wait;
use super::services::{StateChecks, debug_assert_slow_path, reconcile_clients};
use checks::execute_slow;
use command_cache::CommandCache;
use lookahead::Lookahead;
use prefetch::Batch;
use prepared::PreparedRequests;
use run::run_on_keyspace;
use scripts::Scripting;
use slots_cache::SlotsCache;
use turns::Turns;

pub(crate) use admission::Admission;
pub(crate) use aof::{replay_chunk, replay_commands};
pub(crate) use blocked::serve_ready;
pub(crate) use checks::{NO_AUTH, subscriber_mode_error};
pub(crate) use exec::end_unit_of;
pub(crate) use holds::Holds;
pub(crate) use input::{process_input, process_inputs, run_pending};
pub(crate) use lookahead::resolve_ahead;
pub(crate) use operation::continue_operation;
pub use prepared::PreparedInputs;
pub(crate) use recorder::Recorder;
pub(crate) use replicated::{Applied, apply_replicated, apply_resolved};
pub(crate) use run::run_without_reply;
pub(crate) use slots_cache::Variant;
pub(crate) use sync_checks::SyncChecks;

/// The state of parsing and executing commands.
pub(crate) struct Executor {
    pub(crate) scripts: Scripting,
    /// The request parser shared by all clients that have no partial request. It is taken out of
    /// this field while in use.
    parser: RequestParser,
    /// Scratch space for parsing a pipeline before executing it. It is taken out of this field
    /// while in use.
    batch: Batch,
    pub(crate) lookahead: Lookahead,
    /// The requests that an I/O thread has parsed. Empty outside of `with_prepared`.
    prepared: PreparedRequests,
    pub(crate) inline: Inline,
    pub(crate) turns: Turns,
    pub(crate) slots_cache: SlotsCache,
    pub(crate) command_cache: CommandCache,
    handlers: Handlers,
}

impl Executor {
    pub(crate) fn new(handlers: Handlers) -> Self {
        Self {
            scripts: Scripting::default(),
            parser: RequestParser::new(Limits::default()),
            batch: Batch::default(),
            lookahead: Lookahead::default(),
            prepared: PreparedRequests::default(),
            inline: Inline::Off,
            turns: Turns::unlimited(),
            slots_cache: SlotsCache::default(),
            command_cache: CommandCache::default(),
            handlers,
        }
    }
}

/// The entry points of the `commands` layer. Handlers call workflows, which execute commands in
/// turn, so this layer receives the handlers instead of importing them.
pub(crate) struct Handlers {
    /// Runs a node command that has passed its checks.
    pub(crate) node: fn(&mut DataPlane, &Call<'_>) -> Flow,
    /// Checks and runs a request on the Sentinel port.
    pub(crate) sentinel: fn(&mut DataPlane, ClientId, Args<'_>) -> Outcome,
}

/// The state of inline execution, in which an I/O thread runs commands instead of the data thread.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Inline {
    Off,
    Running,
    /// The I/O thread has stopped running commands, because it has left a command or a blocked
    /// client to the data thread. Any later command must wait for that work, to preserve the
    /// execution order.
    Stopped,
}

/// A request's command table entry and key hash, looked up before execution. A request needs this
/// to take the fast path, which skips most checks.
#[derive(Clone, Copy)]
pub(crate) struct Resolved {
    spec: &'static CommandSpec,
    run: KeyspaceHandler,
    /// The command's key, if it has exactly one.
    key: Option<HashedKey>,
}

impl Resolved {
    /// Looks up the command of a request and hashes its key. Returns `None` if the command cannot
    /// take the fast path, which is only for nonblocking commands on keys.
    ///
    /// The result depends only on the request, so a whole pipeline can be resolved before it runs
    /// (`prefetch.rs`).
    #[inline(always)]
    pub(crate) fn of(args: Args<'_>, names: &Names, keyspace: &Keyspace) -> Option<Self> {
        if !names.are_default() {
            // With `rename-command`, a name may refer to a different command. Only the slow path
            // (`checks.rs`) resolves renamed commands.
            return None;
        }
        Self::with_default_names(args, keyspace.extensions(), &keyspace.key_hashing())
    }

    /// Like [`Self::of`], for a node without `rename-command`.
    #[inline(always)]
    pub(crate) fn with_default_names(
        args: Args<'_>,
        extensions: &Extensions,
        hashing: &KeyHashing,
    ) -> Option<Self> {
        let spec = extensions.commands().lookup(args.first()?)?;
        let Handler::Keyspace(run) = spec.handler else {
            return None;
        };
        if spec.flags.contains(CommandFlags::BLOCKING)
            || attributes(spec).contains(Attributes::RETURNS_PAYLOAD)
        {
            // Blocking commands and `DUMP` may have to wait. Only the slow path (`checks.rs`) can
            // make a command wait.
            return None;
        }
        let key = only_key(spec).and_then(|index| args.get(index));
        Some(Self {
            spec,
            run,
            key: key.map(|key| hashing.hash_key(key)),
        })
    }

    /// Returns the slot of the command's keys, for the fast path. Returns `None` if the command
    /// needs full cluster routing, for example because the slot is migrating or on another node.
    ///
    /// `replica_reads` is whether this is a read by a client that has sent `READONLY`.
    #[inline]
    fn plain_slot(
        self,
        view: &ClusterView,
        db: usize,
        args: Args<'_>,
        replica_reads: bool,
    ) -> Option<Slot> {
        let mut of_database = None;
        if view.uses_databases() {
            let has_target = Attributes::TARGET_DATABASE_ARG | Attributes::TARGET_DATABASE_OPTION;
            if self.spec.key_specs.is_empty()
                || attributes(self.spec).intersects(has_target)
                || view.databases().closed.contains(db)
            {
                return None;
            }
            of_database = view.databases().unsharded.slot_of(db);
        }
        let slot = match (of_database, self.key) {
            (Some(slot), _) => slot,
            (None, Some(key)) => key.slot()?,
            (None, None) => {
                let mut keys = self.spec.keys(args).map(|position| position.key);
                let several = !replica_reads;
                return several.then(|| fast_path_slot(view, &mut keys))?;
            }
        };
        let plain = if replica_reads {
            view.serves_reads_unconditionally(slot)
        } else {
            view.serves_unconditionally(slot)
        };
        plain.then_some(slot)
    }

    /// Returns the prefetch hint for the command's key, if it has exactly one.
    #[inline(always)]
    pub(crate) fn prefetch_hint(
        &self,
        db: usize,
        args: Args<'_>,
        keyspace: &Keyspace,
    ) -> Option<PrefetchHint> {
        Some(keyspace.prefetch_hint(db, self.key?, self.spec, args))
    }
}

/// Precomputed properties of a command's keys.
#[derive(Clone, Copy, Default)]
pub(crate) struct KnownKeys {
    /// The slot to which all of the command's keys belong.
    slot: Option<Slot>,
    /// The hash of the key, if there is exactly one.
    hash: Option<u64>,
    /// Whether the reply may refer to the key's value, which invalidates all offsets into the
    /// client's output buffer.
    may_share: bool,
}

/// Returns the argument index of a command's key, if it has exactly one at a fixed position.
#[inline]
pub(crate) fn only_key(spec: &CommandSpec) -> Option<usize> {
    match spec.key_specs {
        [rule] => match (rule.begin, rule.find) {
            (BeginSearch::Index(at), FindKeys::Range { last: 0, .. }) => Some(usize::from(at)),
            _ => None,
        },
        _ => None,
    }
}

#[inline]
pub(crate) fn execute_request(
    plane: &mut DataPlane,
    client: ClientId,
    request: Request<'_>,
    resolved: Option<Resolved>,
) -> Flow {
    reconcile_clients(plane);
    debug_assert_slow_path(plane);
    if turns::yield_if_over_budget(plane, client) || must_wait(plane, client, request.args) {
        return Flow::Hold;
    }
    // Two kinds of requests must take the slow path (the full checks):
    //
    // - Large requests, because only the slow path can process a large `RESTORE` in steps.
    // - Commands without keys, if this is an I/O thread.
    let may_use_fast_path = |resolved: &Resolved| {
        let may_run = match plane.executor.inline {
            Inline::Off => true,
            Inline::Running => !resolved.spec.key_specs.is_empty(),
            Inline::Stopped => false,
        };
        may_run && request.len() < LARGE
    };
    let done = resolved
        .filter(may_use_fast_path)
        .and_then(|resolved| execute_fast(plane, client, request, resolved));
    done.unwrap_or_else(|| match plane.executor.inline {
        Inline::Off => execute_slow(plane, client, request),
        Inline::Running | Inline::Stopped => {
            // This command needs the slow path, which only the data thread runs. Leave the
            // command in the client's input, for `catch_up` to execute.
            plane.executor.inline = Inline::Stopped;
            plane.clients.resume_later(client);
            Flow::Hold
        }
    })
}

/// Executes a request on the fast path, which skips most checks. Returns `None` without
/// executing it if the state of the client, the node or the slot requires the full checks.
#[inline]
fn execute_fast(
    plane: &mut DataPlane,
    client: ClientId,
    request: Request<'_>,
    resolved: Resolved,
) -> Option<Flow> {
    let Resolved { spec, run, key } = resolved;
    let session = plane.clients.get_mut(client)?;
    session.last_command = Some(spec);
    let (caller, reply_start, db) = (session.flags, session.output.len(), session.db);
    let args = request.args;
    let reads = spec.flags.contains(CommandFlags::READONLY);
    if caller.intersects(Flags::SPECIAL) {
        if caller.contains(Flags::MULTI) {
            return queue_fast(plane, client, caller, request, resolved);
        }
        // A client with `CLIENT TRACKING` on may take the fast path only for reads in the
        // default tracking mode. Its other commands need a step that only the slow path has:
        //
        // - After a write, an invalidation may have to follow the reply.
        // - In the `OPTIN` and `OPTOUT` modes, the `CLIENT CACHING` flag must be cleared.
        let tracks =
            caller.contains(Flags::TRACKING) && !(reads && caller.contains(Flags::TRACKS_READS));
        if caller.intersects(Flags::SLOW_PATH)
            || tracks
            || StateChecks::of(plane).may_redirect(caller)
            || (caller.contains(Flags::ACL_RESTRICTED)
                && !Permissions::of(plane).permits(client, db, spec, args))
        {
            return None;
        }
    }
    let slow_conditions = if reads {
        SlowPath::READS
    } else {
        SlowPath::all()
    };
    if plane.slow_path.intersects(slow_conditions) || !spec.accepts_arg_count(args.len()) {
        return None;
    }
    let mut keys = KnownKeys {
        slot: None,
        hash: key.map(|key| key.hash()),
        may_share: key.is_some(),
    };
    if plane.env.settings.cluster_enabled {
        let replica_reads = reads && caller.reads_from_replicas();
        keys.slot = Some(resolved.plain_slot(&plane.env.view, db, args, replica_reads)?);
        if key.is_none() {
            sharding::note_command(plane, caller, db, spec, args);
        }
    }
    plane.telemetry.stats.commands += 1;
    let unconfirmed = plane.replication.unconfirmed_commands();
    let reads_many = reads && key.is_none();
    if reads_many {
        let room = plane.clients.room_for_shared_elements(client);
        plane.keyspace.allow_shared_elements(room);
    }
    let failed = run_on_keyspace(plane, client, spec, run, request, keys);
    if reads_many {
        let strings = plane.keyspace.take_shared_elements();
        if !strings.is_empty() && failed.is_none() {
            plane.clients.insert_shared(client, strings);
        }
    }
    if let Some(start) = failed {
        if core::mem::take(&mut plane.dataset.command_room.is_retrying) {
            // Only the slow path can postpone a command.
            plane.telemetry.stats.commands -= 1;
            return None;
        }
        if plane.clients.flags_of(client).contains(Flags::CLOSING) {
            serve_ready(plane);
            return Some(Flow::Stop);
        }
        if plane.clients.waits_for_room(client) {
            plane.telemetry.stats.commands -= 1;
            serve_ready(plane);
            return Some(Flow::Hold);
        }
        plane.clients.count_error_at(client, start);
    }
    if let Some(before) = unconfirmed {
        (plane.replication).exempt_reply(before, &mut plane.clients, client, reply_start);
    }
    if caller.contains(Flags::TRACKING) {
        Notifier::of(plane).track_reads(client, None, spec, args);
    }
    serve_ready(plane);
    Some(Flow::Next)
}

/// Like [`execute_fast`], for a client inside `MULTI`, whose command is only queued.
fn queue_fast(
    plane: &mut DataPlane,
    client: ClientId,
    caller: Flags,
    request: Request<'_>,
    resolved: Resolved,
) -> Option<Flow> {
    let (spec, args) = (resolved.spec, request.args);
    let special = (Flags::SPECIAL | Flags::NODE) - Flags::MULTI - Flags::ACL_RESTRICTED;
    if caller.intersects(special)
        || !plane.slow_path.is_empty()
        || plane.executor.inline != Inline::Off
        // The slow path exempts `QUEUED` from the reply barrier.
        || plane.replication.sync.is_some()
        || spec.flags.contains(CommandFlags::NO_MULTI)
        || !spec.accepts_arg_count(args.len())
    {
        return None;
    }
    let db = plane.clients.get(client)?.next_db();
    if caller.contains(Flags::ACL_RESTRICTED) {
        Permissions::of(plane)
            .permits(client, db, spec, args)
            .then_some(())?;
    }
    let slot = match plane.env.settings.cluster_enabled {
        true => Some(resolved.plain_slot(&plane.env.view, db, args, false)?),
        false => None,
    };
    let start = plane.clients.output_len(client);
    let admission = Admission::of(plane);
    let flow = admission.queue_command(client, spec, spec.flags, request, false, slot)?;
    plane.telemetry.stats.commands += 1;
    if flow == Flow::Stop {
        plane.clients.count_error_at(client, start);
    }
    Some(flow)
}
