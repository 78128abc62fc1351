//! `MIGRATE`, and the `CLUSTER` subcommands that start and cancel atomic slot migrations.

use shoal_migration::{Message, Plan};

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Env, Flow, MemberLogin, Outbox, Outcome, Reply};
use crate::data_plane::clients::{Blocked, Clients, Flags};
use crate::data_plane::persistence::lost_data::LostData;
use crate::data_plane::replication::sync::{NOT_PROMOTED, SyncReplication};
use crate::data_plane::resharding::Resharding;
use crate::data_plane::resharding::key_migration::{
    Credentials, KeyMigrationSpec, Request, RestoreOptions,
};
use crate::data_plane::resharding::slot_migration::{ExportRequest, SlotMigrator, check_import};
use crate::data_plane::sentinel::Sentinel;
use crate::data_plane::sentinel::standalone::check_slot_move;
use crate::data_plane::services::conversion;
use crate::data_plane::services::{import_spares_keys, propagate_background_effects};
use crate::data_plane::workflows::advance_key_migrations;

/// `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password]
/// [KEYS key …]`
pub(crate) fn migrate(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let request = match Request::parse(call.args) {
        Ok(request) => request,
        Err(text) => return plane.clients.error(call.client, text),
    };
    let Some(db) = plane.clients.get(call.client).map(|session| session.db) else {
        return Flow::Stop;
    };
    let named = call.args.iter().skip(request.first_key).take(request.keys);
    let (keyspace, effects) = (&mut plane.keyspace, &mut plane.dataset.effects);
    let keys: Vec<Vec<u8>> = named
        .filter(|key| keyspace.look_up(db, key, call.now.unix(), effects))
        .map(<[u8]>::to_vec)
        .collect();
    propagate_background_effects(plane);
    if keys.is_empty() {
        plane.clients.reply(call.client).simple("NOKEY");
        return Flow::Next;
    }
    // A large value may be sent to the target in several commands only if all of these hold:
    // - The slot is migrating, so no client can see the half-built value on the target.
    // - `COPY` is not given, so the key is locked and no client can modify it here.
    // - `AUTH2` is not given. The ACL user that it names might be allowed to run only `RESTORE`.
    let slot = (plane.keyspace.unsharded_databases()).slot_of_key(db, &keys[0]);
    let is_open = plane.env.view.migrating(slot).is_some();
    let has_user = (request.credentials.as_ref()).is_some_and(|it| it.user.is_some());
    let restore = RestoreOptions {
        command: if plane.env.settings.cluster_enabled {
            b"RESTORE-ASKING"
        } else {
            b"RESTORE"
        },
        replace: request.replace,
        split_large_values: plane.env.settings.cluster_enabled
            && is_open
            && !request.copy
            && !has_user,
    };
    let (host, env) = (
        String::from_utf8_lossy(&request.target.host),
        &mut plane.env,
    );
    let port = request
        .target
        .port()
        .filter(|_| request.credentials.is_none());
    let member =
        port.and_then(|port| MemberLogin::at((&host, port), &env.config, &env.view, &mut env.rng));
    let ticket = plane.outbox.new_ticket();
    plane.clients.block(call.client, Blocked::Migrate(ticket));
    let spec = KeyMigrationSpec {
        client: call.client,
        ticket,
        request,
        db,
        keys,
        restore,
    };
    let migrations = &mut plane.resharding.key_migrations;
    migrations.send_keys(spec, member, &mut plane.outbox);
    advance_key_migrations(plane);
    Flow::Stop
}

/// The parts of the data plane that `CLUSTER MIGRATESLOTS` and `CLUSTER CANCELSLOTMIGRATIONS`
/// use.
pub(crate) struct SlotMigrationContext<'a> {
    pub(crate) resharding: &'a mut Resharding,
    pub(crate) keyspace: &'a shoal_keyspace::Keyspace,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) env: &'a mut Env,
    pub(crate) sentinel: &'a Option<Box<Sentinel>>,
    pub(crate) sync: &'a Option<Box<SyncReplication>>,
    pub(crate) lost_data: &'a LostData,
}

/// `CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last …] NODE id [SLOTSRANGE … NODE id …]`
pub(crate) fn migrateslots(cx: SlotMigrationContext<'_>, call: &Call<'_>) -> Outcome {
    check_slot_move(cx.sentinel.as_deref())?;
    let (config, view, rng) = (&cx.env.config, &*cx.env.view, &mut cx.env.rng);
    let (exporting, tls) = (
        cx.resharding.slot_migrations.exporting(),
        config.tls_cluster(),
    );
    let requests = ExportRequest::parse(call.args.slice(2..), view, &exporting, tls, rng)?;
    conversion::check_none(view, cx.keyspace)?;
    // A primary without a promotion may have lost keys, which the target would then lack as well.
    if cx.sync.as_ref().is_some_and(|sync| !sync.is_leading()) {
        return Err(NOT_PROMOTED.into());
    }
    if cx.lost_data.is_lost() {
        return Err("CLUSTERDOWN The source is waiting for a replica to take over".into());
    }
    let changing =
        |request: &ExportRequest| cx.resharding.slot_changes.is_changing(&request.plan.slots);
    if requests.iter().any(changing) {
        return Err("ERR Slots are being manually migrated.".into());
    }
    if requests.is_empty() {
        return Ok(Reply::Ok);
    }
    let requester = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Migrate(requester));
    let credentials = config.masterauth().map(|password| Credentials {
        user: config.masteruser(),
        password,
    });
    for mut request in requests {
        let address = (request.host.as_str(), request.port);
        request.member = MemberLogin::at(address, config, view, rng);
        cx.resharding.slot_migrations.begin_export(
            call.now,
            request,
            credentials.clone(),
            requester,
        );
    }
    Flow::Stop.into()
}

/// `CLUSTER CANCELSLOTMIGRATIONS`. A migration whose target has already taken over still succeeds.
pub(crate) fn cancelslotmigrations(cx: SlotMigrationContext<'_>, call: &Call<'_>) -> Flow {
    cx.resharding.slot_migrations.cancel_exports(call.now);
    cx.clients.ok(call.client)
}

/// `CLUSTER SYNCSLOTS ESTABLISH`, which turns the client's connection into that of an import. The
/// other subcommands are valid only on such a connection, where they do not reach this handler.
pub(crate) fn syncslots(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let plan = match Message::parse(call.args).map_err(|error| format!("ERR {error}"))? {
        Message::Establish { id, source, slots } => {
            Plan::new(id, source, plane.env.view.me().id, *slots)
        }
        other => {
            let name = other.name();
            let text = "should only be used by slot migration clients";
            return Err(format!("ERR CLUSTER SYNCSLOTS {name} {text}"));
        }
    };
    let config = &mut plane.env.config;
    if config.read(shoal_config::options::CLUSTER_ARBITER) {
        return Err("ERR The target is an arbiter, which holds no data".into());
    }
    if plane
        .replication
        .sync
        .as_ref()
        .is_some_and(|sync| !sync.can_commit())
    {
        return Err("ERR The target has fewer replicas in sync than min-sync-replicas".into());
    }
    // The replica that takes over would own the slots without their keys.
    if plane.persistence.lost_data.is_lost() {
        return Err("ERR The target is waiting for a replica to take over".into());
    }
    let importing = plane.resharding.slot_migrations.importing();
    conversion::check_none(&plane.env.view, &plane.keyspace)?;
    check_import(&plan, &importing, &plane.env.view, &plane.keyspace)?;
    let mut records = plane.resharding.slot_migrations.journal().records().iter();
    if records.any(|record| record.id == plan.id) {
        return Err("ERR A slot migration with this name is already running".into());
    }
    if plane.resharding.slot_changes.is_changing(&plan.slots) {
        return Err("ERR Slots are being manually imported".into());
    }
    if !SlotMigrator::of(plane).may_propagate() {
        return Err("ERR The target is failing over or shutting down".into());
    }
    plane.persistence.set_aside.keep_slots(&plan.slots);
    let spares_keys = import_spares_keys(plane);
    SlotMigrator::of(plane).begin_import(call.client, plan, spares_keys);
    let flags = Flags::SLOT_IMPORT | Flags::NO_EVICT;
    plane.clients.set_flag(call.client, flags, true);
    Ok(Reply::Ok)
}
