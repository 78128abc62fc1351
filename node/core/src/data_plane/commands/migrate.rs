//! `MIGRATE`, `CLUSTER MIGRATESLOTS` and `CLUSTER CANCELSLOTMIGRATIONS`.

use rand_core::Rng;
use rand_pcg::Pcg64Mcg;
use shoal_config::Config;
use shoal_slots::{ClusterView, Slot};

use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::replication::migration::{
    Credentials, KeyMigrationSpec, Migrations, Request, RestoreOptions, SlotExportSpec, SlotRequest,
};
use crate::data_plane::replication::slot_changes::SlotChanges;
use crate::data_plane::{Clients, DataPlane, Outbox, PrimaryLink};
use crate::slot_migration::SlotMigration;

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
    let (keyspace, effects) = (&mut plane.keyspace, &mut plane.effects);
    let keys: Vec<Vec<u8>> = named
        .filter(|key| keyspace.look_up(db, key, call.now.unix(), effects))
        .map(<[u8]>::to_vec)
        .collect();
    plane.propagate_background_effects();
    if keys.is_empty() {
        plane.clients.reply(call.client).simple("NOKEY");
        return Flow::Next;
    }
    // A large value may be sent to the target in several commands only if all of these hold:
    // - The slot is migrating, so no client can see the half-built value on the target.
    // - `COPY` is not given, so the key is locked and no client can modify it here.
    // - `AUTH2` is not given. The ACL user that it names might be allowed to run only `RESTORE`.
    let is_open = plane.view.migrating(Slot::of_key(&keys[0])).is_some();
    let has_user = (request.credentials.as_ref()).is_some_and(|it| it.user.is_some());
    let restore = RestoreOptions {
        command: if plane.settings.cluster_enabled {
            b"RESTORE-ASKING"
        } else {
            b"RESTORE"
        },
        replace: request.replace,
        split_large_values: plane.settings.cluster_enabled && is_open && !request.copy && !has_user,
    };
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
    plane.migrations.send_keys(spec, &mut plane.outbox);
    plane.advance_migrations();
    Flow::Stop
}

context! {
    /// The parts of the data plane that `CLUSTER MIGRATESLOTS` and `CLUSTER CANCELSLOTMIGRATIONS`
    /// use.
    pub(crate) struct SlotMigrationContext from DataPlane {
        mut { migrations: Migrations, clients: Clients, outbox: Outbox, rng: Pcg64Mcg }
        ref { slot_changes: SlotChanges, view: ClusterView, upstream: Option<Box<PrimaryLink>>, config: Config }
    }
}

/// `CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last …] NODE id [SLOTSRANGE … NODE id …]`
pub(crate) fn migrateslots(cx: SlotMigrationContext<'_>, call: &Call<'_>) -> Flow {
    if cx.upstream.is_some() {
        let text = "ERR Only primaries can migrate slots";
        return cx.clients.error(call.client, text);
    }
    let tls = cx.config.tls_cluster();
    let requests = match SlotRequest::parse(call.args, cx.view, tls) {
        Ok(requests) => requests,
        Err(text) => return cx.clients.error(call.client, &text),
    };
    let busy = |request: &SlotRequest| cx.migrations.is_exporting(&request.slots);
    if requests.iter().any(busy) {
        let text = "ERR I am already migrating some of these slots.";
        return cx.clients.error(call.client, text);
    }
    let changing = |request: &SlotRequest| cx.slot_changes.is_changing(&request.slots);
    if requests.iter().any(changing) {
        return cx
            .clients
            .error(call.client, "ERR Slots are being manually migrated.");
    }
    if requests.is_empty() {
        cx.clients.reply(call.client).ok();
        return Flow::Next;
    }
    let requester = cx.outbox.new_ticket();
    cx.clients.block(call.client, Blocked::Migrate(requester));
    let credentials = cx.config.masterauth().map(|password| Credentials {
        user: cx.config.masteruser(),
        password,
    });
    let now = call.now.unix();
    for request in requests {
        let spec = SlotExportSpec {
            info: SlotMigration {
                name: random_name(cx.rng),
                exports: true,
                slots: request.slots,
                source: cx.view.me().id,
                target: request.target,
                created: now,
                updated: now,
                heard: now,
                state: "connecting",
                message: String::new(),
            },
            host: request.host,
            port: request.port,
            credentials: credentials.clone(),
            requester,
            node_timeout: cx.config.cluster_node_timeout(),
        };
        cx.migrations.export_slots(spec, cx.outbox);
    }
    Flow::Stop
}

fn random_name(rng: &mut impl Rng) -> String {
    (0..5).map(|_| format!("{:08x}", rng.next_u32())).collect()
}

/// `CLUSTER CANCELSLOTMIGRATIONS`. Does not undo a migration that the target may have committed.
pub(crate) fn cancelslotmigrations(cx: SlotMigrationContext<'_>, call: &Call<'_>) -> Flow {
    cx.migrations.cancel_exports("cancelled", "", cx.outbox);
    cx.clients.ok(call.client)
}
