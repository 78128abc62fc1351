//! `CLUSTER`, `ASKING`, `READONLY` and `READWRITE`.
//!
//! Subcommands about this node's keys run here. The others are forwarded to the control plane while
//! the client is blocked. Messages from the control plane arrive in order, so if a command changes
//! the cluster view, the data plane has the new view before the client gets the reply.

use std::sync::Arc;

use shoal_coordinator::ClusterOption;
use shoal_keyspace::Keyspace;
use shoal_resp::Args;
use shoal_slots::{ClusterView, Slot, SyncMode, SyncOptions};

use crate::cluster_request;
use crate::cluster_request::{ClusterCall, ClusterRequest, Parsed};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{
    Call, ClientId, Flow, NO_CLUSTER, NOT_AN_INTEGER, Outcome, Reply, Settings,
};
use crate::data_plane::clients::management::NOT_MANAGED;
use crate::data_plane::clients::{Blocked, Clients, Flags};
use crate::data_plane::dataset::dialect::REFUSAL;
use crate::data_plane::replication::sync::NOT_PROMOTED;
use crate::data_plane::resharding::slot_changes::{SlotReplicator, keys_in_named_slot};
use crate::data_plane::sentinel::standalone::check_slot_move;
use crate::data_plane::services::conversion;
use crate::messages::{ToControl, VoterRequest};

/// The parts of the data plane for commands that read the keys of a slot, or that set a
/// client's `ASKING` or `READONLY` flag.
pub(crate) struct SlotContext<'a> {
    pub(crate) clients: &'a mut Clients,
    pub(crate) keyspace: &'a Keyspace,
    pub(crate) view: &'a Arc<ClusterView>,
    pub(crate) settings: &'a Settings,
}

/// `CLUSTER KEYSLOT key`, for the selected database.
pub(crate) fn keyslot(cx: SlotContext<'_>, call: &Call<'_>) -> Flow {
    let (db, key) = (
        cx.clients.db_of(call.client),
        call.arg(2).unwrap_or_default(),
    );
    let slot = cx.keyspace.unsharded_databases().slot_of_key(db, key);
    cx.clients.reply(call.client).integer(slot.get().into());
    Flow::Next
}

/// `CLUSTER COUNTKEYSINSLOT slot`.
pub(crate) fn countkeysinslot(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    call.arg_i64(2).ok_or(NOT_AN_INTEGER)?;
    let slot = call.arg_slot(2).ok_or("ERR Invalid slot")?;
    conversion::check_placed(cx.keyspace)?;
    let db = cx.clients.db_of(call.client);
    Ok(Reply::count(cx.keyspace.count_keys_of(db, slot)))
}

/// `CLUSTER GETKEYSINSLOT slot count`.
pub(crate) fn getkeysinslot(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    let count = call.arg_i64(2).and(call.arg_i64(3)).ok_or(NOT_AN_INTEGER)?;
    let (Some(slot), Ok(count)) = (call.arg_slot(2), usize::try_from(count)) else {
        return Err("ERR Invalid slot or number of keys".into());
    };
    conversion::check_placed(cx.keyspace)?;
    let db = cx.clients.db_of(call.client);
    let flags = cx.clients.flags_of(call.client);
    // Refuse to list a migrating slot's keys if the slot also has keys in other databases, unless
    // the client is aware of multiple databases. A tool such as `redis-cli --cluster reshard` would
    // migrate only one database and then assign the slot to the target. That would delete the keys
    // in the other databases.
    if cx.settings.has_cluster_databases()
        && cx.view.migrating(slot).is_some()
        && !flags.contains(Flags::MULTI_DB_AWARE)
        && cx.keyspace.count_keys_in_slot(slot) > cx.keyspace.count_keys_of(db, slot)
    {
        return Err(OTHER_DATABASES.into());
    }
    let visibility = cx.clients.visibility(call.client);
    let names = || cx.keyspace.key_names(db, slot);
    // A tool would take the slot for empty, and assign it to the target without the hidden keys.
    let is_open = cx.view.migrating(slot).is_some() || cx.view.importing(slot).is_some();
    if is_open && !visibility.has_all_keys(db) && names().any(|key| !visibility.has_key(db, key)) {
        return Err(
            "NOPERM This slot is being migrated, and has keys that the user may not read".into(),
        );
    }
    let visible = names().filter(|key| visibility.has_key(db, key));
    Ok(Reply::Bulks(
        visible.take(count).map(<[u8]>::to_vec).collect(),
    ))
}

const OTHER_DATABASES: &str = "ERR This slot is being migrated and also has keys in other \
    databases. Move it with CLUSTER MIGRATESLOTS, or SELECT each database and migrate its keys";

/// Handles `CLUSTER GETSLOTMIGRATIONS`.
pub(crate) fn getslotmigrations(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let mut reply = plane.clients.reply(call.client);
    let migrations = &plane.resharding.slot_migrations;
    migrations.write_status(&plane.keyspace, &mut reply);
    Flow::Next
}

/// `CLUSTER REPLICATE node-id` and `CLUSTER REPLICATE NO ONE`.
pub(crate) fn replicate(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    match call.args.len() {
        3 => forward(plane, call, cluster_request::replicate),
        4 if call.arg_is(2, "NO") && call.arg_is(3, "ONE") => {
            let ticket = plane.outbox.new_ticket();
            plane.persistence.save_pause.leave(ticket)?;
            plane
                .outbox
                .send_to_control(ToControl::DetachFromPrimary(ticket));
            plane.clients.block(call.client, Blocked::Admin(ticket));
            Flow::Stop.into()
        }
        _ => Err(call.usage_error()),
    }
}

/// `CLUSTER ADDVOTER node-id...`
pub(crate) fn addvoter(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let nodes = call.args.slice(2..);
    let nodes = nodes.iter().map(|id| String::from_utf8_lossy(id).into());
    ask_voters(plane, call, VoterRequest::Add(nodes.collect()))
}

/// `CLUSTER DELVOTER node-id`
pub(crate) fn delvoter(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let node = String::from_utf8_lossy(call.args.get(2).unwrap_or_default());
    ask_voters(plane, call, VoterRequest::Remove(node.into()))
}

/// `CLUSTER RESETVOTERS [node-id...]`
pub(crate) fn resetvoters(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let nodes = call.args.slice(2..);
    let nodes = Vec::from_iter(nodes.iter().map(|id| String::from_utf8_lossy(id).into()));
    match nodes.is_empty() {
        true => ask_voters(plane, call, VoterRequest::Reset),
        false => ask_voters(plane, call, VoterRequest::Replace(nodes)),
    }
}

/// The options that the voters store.
pub(super) const VOTED_OPTIONS: [&str; 3] =
    ["sync-replication", "min-sync-replicas", "sync-read-lease"];

/// The cluster-wide option that the manager changes.
pub(super) const UNSHARDED_OPTION: &str = "cluster-unsharded-databases";

/// `CLUSTER CONFIG-SET parameter value [parameter value...]`
pub(crate) fn config_set(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let is_for_voters = call.args.len() == 4 && VOTED_OPTIONS.iter().any(|it| call.arg_is(2, it));
    if plane.clients.management.is_some() && !is_for_voters {
        return plane.clients.forward_edit(call, &mut plane.outbox);
    }
    if call.args.len() != 4 {
        return plane.clients.wrong_arity(call).into();
    }
    if call.arg_is(2, UNSHARDED_OPTION) {
        return Err(NOT_MANAGED.into());
    }
    let option = if call.arg_is(2, "sync-replication") {
        let mode = call.arg(3).and_then(SyncMode::parse);
        ClusterOption::SyncReplication(mode.ok_or("ERR sync-replication must be no, yes or optin")?)
    } else if call.arg_is(2, "min-sync-replicas") {
        let max = SyncOptions::MIN_REPLICAS_MAX;
        let count = call.arg_i64(3).and_then(|count| u8::try_from(count).ok());
        let invalid = || format!("ERR min-sync-replicas must be between 0 and {max}");
        ClusterOption::MinSyncReplicas(count.filter(|it| *it <= max).ok_or_else(invalid)?)
    } else if call.arg_is(2, "sync-read-lease") {
        let max = SyncOptions::READ_LEASE_MS_MAX;
        let millis = call
            .arg_i64(3)
            .and_then(|millis| u16::try_from(millis).ok());
        let invalid = || format!("ERR sync-read-lease must be between 0 and {max} milliseconds");
        ClusterOption::SyncReadLease(millis.filter(|it| *it <= max).ok_or_else(invalid)?)
    } else {
        let text = "ERR The cluster-wide options are sync-replication, min-sync-replicas and \
                    sync-read-lease";
        return Err(text.into());
    };
    ask_voters(plane, call, VoterRequest::SetOption(option)).into()
}

/// `CLUSTER FAILOVER [FORCE | TAKEOVER | UNCLEAN]`
pub(crate) fn failover(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if call.args.len() == 3 && call.arg_is(2, "UNCLEAN") {
        if plane.persistence.lost_data.accept_loss(&mut plane.outbox) {
            return Ok(Reply::Ok);
        }
        return ask_voters(plane, call, VoterRequest::FailoverUnclean).into();
    }
    if call.args.len() == 2 && plane.replication.refuses_failover(&plane.env.settings) {
        return Err(REFUSAL.into());
    }
    forward(plane, call, cluster_request::failover)
}

/// Sends a request about voters to the control plane and blocks the client until the reply.
pub(crate) fn ask_voters(plane: &mut DataPlane, call: &Call<'_>, request: VoterRequest) -> Flow {
    if let Some(session) = plane.clients.get(call.client) {
        let ticket = plane.outbox.new_ticket();
        plane.outbox.send_to_control(ToControl::Voters {
            ticket,
            version: session.version,
            request,
        });
        plane.clients.block(call.client, Blocked::Admin(ticket));
    }
    Flow::Stop
}

/// Parses the arguments of a subcommand and forwards the request to the control plane.
pub(crate) fn forward(
    plane: &mut DataPlane,
    call: &Call<'_>,
    parse: fn(Args<'_>) -> Parsed,
) -> Outcome {
    let mut request = parse(call.args.slice(2..))?;
    if let Some(slot) = slot_to_set(&request).filter(|_| !plane.is_replica()) {
        if !call.arg_is(3, "STABLE") {
            conversion::check_none(&plane.env.view, &plane.keyspace)?;
        }
        if call.arg_is(3, "MIGRATING") || call.arg_is(3, "IMPORTING") {
            check_slot_move(plane.sentinel.as_deref())?;
            // `MIGRATE` skips expired keys, which the follower may still renew.
            if plane.env.settings.standby {
                return Err("STANDBY A standby moves slots only with CLUSTER MIGRATESLOTS".into());
            }
            conversion::check_may_open(plane, slot)?;
        }
        // Such a primary may have lost the slot's keys, and would take the slot for empty.
        if plane
            .replication
            .sync
            .as_ref()
            .and_then(|sync| sync.refusal())
            == Some(NOT_PROMOTED)
        {
            return Err(NOT_PROMOTED.into());
        }
        if plane.persistence.lost_data.is_lost() && !call.arg_is(3, "STABLE") {
            return Err("CLUSTERDOWN This primary is waiting for a replica to take over".into());
        }
        if plane.resharding.slot_migrations.exporting().contains(slot) {
            return Err("ERR Slot export in progress.".into());
        }
        if plane.resharding.slot_migrations.importing().contains(slot) {
            return Err("ERR Slot import in progress.".into());
        }
    }
    if let ClusterRequest::SetSlot {
        args,
        keys_here,
        replicas_know,
    } = &mut request
    {
        *keys_here = keys_in_named_slot(&plane.keyspace, args);
        *replicas_know = !SlotReplicator::of(plane).can_replicate_setslot();
    }
    ask_control(plane, call, request).into()
}

/// Returns the slot of a `CLUSTER SETSLOT`.
fn slot_to_set(request: &ClusterRequest) -> Option<Slot> {
    let ClusterRequest::SetSlot { args, .. } = request else {
        return None;
    };
    cluster_request::slot(args.first().map(|slot| &slot[..])).ok()
}

/// Sends a request to the control plane and blocks the client until the reply.
pub(crate) fn ask_control(plane: &mut DataPlane, call: &Call<'_>, request: ClusterRequest) -> Flow {
    ask_control_for(plane, call.client, request)
}

/// Like [`ask_control`], for a command that is not in the command table.
pub(crate) fn ask_control_for(
    plane: &mut DataPlane,
    client: ClientId,
    request: ClusterRequest,
) -> Flow {
    let Some(session) = plane.clients.get(client) else {
        return Flow::Stop;
    };
    let (version, peer) = (session.version, &session.info.peer);
    let (tls, outside, ipv6) = (peer.tls, peer.outside, peer.is_ipv6());
    let ticket = plane.outbox.new_ticket();
    if let ClusterRequest::Reset { .. } | ClusterRequest::Replicate(_) = request
        && let Err(text) = plane.persistence.save_pause.leave(ticket)
    {
        return plane.clients.error(client, text);
    }
    if let Some(slot) = slot_to_set(&request) {
        plane.resharding.slot_changes.note_asked(ticket, slot);
    }
    // An empty dataset says nothing about a file that this process has never used.
    let clears_file = plane.persistence.has_used_rdb_file(&plane.env.config) && !plane.is_replica();
    if matches!(request, ClusterRequest::Reset { .. }) && clears_file {
        plane.persistence.pending_reset = Some(ticket);
    }
    // The manager needs no durable result, and a transaction would hold up the save.
    let is_exempt = (plane.clients.flags_of(client)).intersects(Flags::MANAGER | Flags::EXECUTING);
    if matches!(request, ClusterRequest::Reset { .. }) && !is_exempt {
        plane.persistence.requested_resets.push(ticket);
    }
    // The manager of a forgotten node deletes the keys after the reset. With synchronous
    // replication, the node accepts no write before it.
    let ignores_keys = matches!(request, ClusterRequest::Reset { hard: true })
        && plane.clients.flags_of(client).contains(Flags::MANAGER);
    let keys = if ignores_keys {
        0
    } else {
        plane.keyspace.total_keys() as u64
    };
    let request = ClusterCall {
        ticket,
        request,
        version,
        tls,
        outside,
        ipv6,
        keys,
        replication: plane.replication.status(&plane.env.view, &plane.keyspace),
    };
    plane.outbox.send_to_control(ToControl::Cluster(request));
    plane.clients.block(client, Blocked::Admin(ticket));
    Flow::Stop
}

/// `ASKING`: the next command may use a slot that is being imported.
pub(crate) fn asking(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    // For compatibility with earlier versions of Shoal, a standalone server accepts `ASKING` from a
    // client that sent `CLIENT CAPA redirect`.
    let follows = cx
        .clients
        .flags_of(call.client)
        .contains(Flags::CAPA_REDIRECT);
    if !cx.settings.cluster_enabled && !follows {
        return Err(NO_CLUSTER.into());
    }
    cx.clients.set_flag(call.client, Flags::ASKING, true);
    Ok(Reply::Ok)
}

/// `READONLY`: lets a replica serve this client's reads. As in Valkey, no cluster is needed.
pub(crate) fn readonly(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let mut flags = Flags::READONLY;
    let caller = plane.clients.flags_of(call.client);
    flags.set(Flags::SEEKS_REPLICA, caller.contains(Flags::ONE_SERVER));
    plane.clients.set_flag(call.client, flags, true);
    Ok(Reply::Ok)
}

/// `READWRITE`: reverts `READONLY`.
pub(crate) fn readwrite(cx: SlotContext<'_>, call: &Call<'_>) -> Outcome {
    cx.clients
        .set_flag(call.client, Flags::READONLY | Flags::SEEKS_REPLICA, false);
    Ok(Reply::Ok)
}
