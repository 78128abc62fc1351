//! `CLUSTER …`, `ASKING`, `READONLY`, `READWRITE`.
//!
//! What concerns keys of this node is answered here; everything else is the control plane's. Its client
//! waits meanwhile, and because the two queues keep their order, it is answered only after the view that its
//! command made is in force.

use shoal_keyspace::command::{Handler, lookup};
use shoal_resp::Args;
use shoal_slots::Slot;

use crate::cluster_request::{self, ClusterCall, ClusterRequest, Parsed};
use crate::data_plane::DataPlane;
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::clients::session::Flags;
use crate::data_plane::execution::call::{Call, Flow, is_word};
use crate::data_plane::execution::owned_request::OwnedRequest;
use crate::data_plane::replication::slot_changes::SlotReplicator;
use crate::data_plane::replication::slot_changes::keys_in_named_slot;
use crate::messages::ToControl;

/// `CLUSTER FLUSHSLOT` deletes so many keys at once.
const KEYS_PER_COMMAND: usize = 1000;

pub(super) const INVALID_SLOT: &str = "ERR Invalid or out of range slot";
const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";

/// `CLUSTER KEYSLOT key`.
pub(crate) fn keyslot(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let slot = Slot::of_key(call.arg(2).unwrap_or_default());
    plane
        .clients
        .reply(call.client)
        .integer(i64::from(slot.get()));
    Flow::Next
}

/// `CLUSTER COUNTKEYSINSLOT slot`.
pub(crate) fn countkeysinslot(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let Some(number) = call.arg_i64(2) else {
        return plane.clients.error(call.client, NOT_AN_INTEGER);
    };
    let Some(slot) = slot(number) else {
        return plane.clients.error(call.client, "ERR Invalid slot");
    };
    let count = plane.keyspace.count_keys_of(selected_db(plane, call), slot);
    plane
        .clients
        .reply(call.client)
        .integer(i64::try_from(count).unwrap_or(i64::MAX));
    Flow::Next
}

/// `CLUSTER FLUSHSLOT slot [ASYNC|SYNC]`: deletes its keys in all databases. Replicas are told key by key: not all of them know this command.
pub(crate) fn flushslot(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if call.args.len() > 4 {
        let word = String::from_utf8_lossy(call.arg(1).unwrap_or_default());
        let text = format!(
            "ERR unknown subcommand or wrong number of arguments for '{word}'. Try CLUSTER HELP."
        );
        return plane.clients.error(call.client, &text);
    }
    let Some(slot) = call.arg_i64(2).and_then(slot) else {
        return plane.clients.error(call.client, INVALID_SLOT);
    };
    let name: &[u8] = match call.arg(3) {
        None => b"unlink",
        Some(word) if is_word(word, "ASYNC") => b"unlink",
        Some(word) if is_word(word, "SYNC") => b"del",
        Some(_) => return plane.clients.error(call.client, "ERR syntax error"),
    };
    let imports = &mut plane.migrations.imports;
    imports.abort_slot(slot, "Data was flushed", &mut plane.outbox);
    let spec = lookup(name).expect("a command");
    let Handler::Keyspace(run) = spec.handler else {
        unreachable!("keys are deleted by the keyspace");
    };
    for db in 0..plane.settings.databases {
        let keys = plane.keyspace.keys_of(db, slot, usize::MAX);
        for keys in keys.chunks(KEYS_PER_COMMAND) {
            let keys = keys.iter().map(Vec::as_slice);
            let words: Vec<&[u8]> = core::iter::once(name).chain(keys).collect();
            let request = OwnedRequest::new(spec, Args::from_slices(&words));
            plane.run_unanswered(call.client, db, spec, run, request.request());
        }
    }
    plane.clients.ok(call.client)
}

/// `CLUSTER GETKEYSINSLOT slot count`.
pub(crate) fn getkeysinslot(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let (Some(number), Some(count)) = (call.arg_i64(2), call.arg_i64(3)) else {
        return plane.clients.error(call.client, NOT_AN_INTEGER);
    };
    let (Some(slot), Ok(count)) = (slot(number), usize::try_from(count)) else {
        return plane
            .clients
            .error(call.client, "ERR Invalid slot or number of keys");
    };
    if would_leave_keys(plane, call, slot) {
        return plane.clients.error(call.client, OTHER_DATABASES);
    }
    let keys = plane
        .keyspace
        .keys_of(selected_db(plane, call), slot, count);
    let mut reply = plane.clients.reply(call.client);
    reply.array(keys.len());
    for key in keys {
        reply.bulk(&key);
    }
    Flow::Next
}

const OTHER_DATABASES: &str = "ERR This slot is on the move, and has keys in other databases than this one, too. Move it with \
     CLUSTER MIGRATESLOTS, or SELECT each database";

/// Whether a client that moves a slot knows nothing of its keys in other databases. The tools of Redis do not: they give the
/// slot to its target first, and what is left here would be deleted.
fn would_leave_keys(plane: &DataPlane, call: &Call<'_>, slot: Slot) -> bool {
    let (db, keyspace) = (selected_db(plane, call), &plane.keyspace);
    plane.settings.has_cluster_databases()
        && plane.view.migrating(slot).is_some()
        && !plane
            .clients
            .flags_of(call.client)
            .contains(Flags::KNOWS_DATABASES)
        && keyspace.count_keys_in_slot(slot) > keyspace.count_keys_of(db, slot)
}

fn selected_db(plane: &DataPlane, call: &Call<'_>) -> usize {
    plane.clients.db_of(call.client)
}

pub(super) fn slot(number: i64) -> Option<Slot> {
    u16::try_from(number).ok().and_then(Slot::new)
}

/// `CLUSTER GETSLOTMIGRATIONS`.
pub(crate) fn getslotmigrations(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let request = ClusterRequest::GetSlotMigrations(plane.migrations.rows());
    ask_control(plane, call, request)
}

/// Parses the arguments of a subcommand and forwards the request to the control plane.
pub(crate) fn forward(
    plane: &mut DataPlane,
    call: &Call<'_>,
    parse: fn(Args<'_>) -> Parsed,
) -> Flow {
    let mut request = match parse(call.args.slice(2..)) {
        Ok(request) => request,
        Err(text) => return plane.clients.error(call.client, &text),
    };
    if let Err(text) = check_migrations(plane, call, &request) {
        return plane.clients.error(call.client, &text);
    }
    if let ClusterRequest::SetSlot {
        args,
        keys_here,
        replicas_know,
    } = &mut request
    {
        *keys_here = keys_in_named_slot(&plane.keyspace, args);
        *replicas_know = !SlotReplicator::of(plane).replicas_want_slots();
    }
    ask_control(plane, call, request)
}

/// Refuses a request that conflicts with an atomic slot migration, and registers a new import.
fn check_migrations(
    plane: &mut DataPlane,
    call: &Call<'_>,
    request: &ClusterRequest,
) -> Result<(), String> {
    let is_exporting = |slot| {
        plane
            .migrations
            .is_giving(&core::iter::once(slot).collect())
    };
    if slot_to_set(request).is_some_and(is_exporting) {
        return Err("ERR Slot export in progress.".into());
    }
    let imports = &mut plane.migrations.imports;
    match request {
        ClusterRequest::BeginImport { name, slots, .. } => {
            imports.begin(call.client, name, slots, &plane.view, &mut plane.keyspace)
        }
        ClusterRequest::KeepImport(name) | ClusterRequest::CommitImport(name)
            if imports.of(call.client).is_none_or(|(own, _)| own != name) =>
        {
            Err("ERR No such slot migration".into())
        }
        ClusterRequest::CommitImport(name) => {
            imports.commit(name);
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Returns the slot of a `CLUSTER SETSLOT`.
fn slot_to_set(request: &ClusterRequest) -> Option<Slot> {
    let ClusterRequest::SetSlot { args, .. } = request else {
        return None;
    };
    cluster_request::slot(args.first().map(|slot| &slot[..])).ok()
}

/// The client waits for the answer.
pub(crate) fn ask_control(plane: &mut DataPlane, call: &Call<'_>, request: ClusterRequest) -> Flow {
    let Some(session) = plane.clients.get(call.client) else {
        return Flow::Stop;
    };
    let (version, peer) = (session.version, &session.about.peer);
    let (tls, outside) = (peer.tls, peer.outside);
    let ticket = plane.outbox.draw_ticket();
    if let Some(slot) = slot_to_set(&request) {
        plane.slot_changes.note_asked(ticket, slot);
    }
    let request = ClusterCall {
        ticket,
        request,
        version,
        tls,
        outside,
        keys: plane.keyspace.total_keys() as u64,
        replication: plane.replication_status(),
    };
    plane.outbox.tell_control(ToControl::Cluster(request));
    plane.clients.block(call.client, Blocked::Admin(ticket));
    Flow::Stop
}

/// `ASKING`: the next command may use a slot that is being imported.
pub(crate) fn asking(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    set_flag(plane, call, Flags::ASKING, true)
}

/// `READONLY`: reads of this client may be answered by a replica.
pub(crate) fn readonly(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    set_flag(plane, call, Flags::READONLY, true)
}

/// `READWRITE`: no longer.
pub(crate) fn readwrite(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    set_flag(plane, call, Flags::READONLY, false)
}

/// What every cluster command answers outside of a cluster.
pub(crate) const NO_CLUSTER: &str = "ERR This instance has cluster support disabled";

fn set_flag(plane: &mut DataPlane, call: &Call<'_>, flag: Flags, on: bool) -> Flow {
    // Outside of a cluster it keeps a client with a replica that would send it to the primary.
    let follows = plane.clients.flags_of(call.client).contains(Flags::FOLLOWS);
    if !plane.settings.cluster_enabled && !follows {
        return plane.clients.error(call.client, NO_CLUSTER);
    }
    if let Some(session) = plane.clients.get_mut(call.client) {
        session.flags.set(flag, on);
    }
    plane.clients.ok(call.client)
}
