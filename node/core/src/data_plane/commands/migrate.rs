//! `MIGRATE`, and `CLUSTER MIGRATESLOTS` and its like.

use rand_core::Rng;
use shoal_slots::Slot;

use crate::data_plane::DataPlane;
use crate::data_plane::clients::blocked::Blocked;
use crate::data_plane::execution::call::{Call, Flow};
use crate::data_plane::replication::migration::{
    Credentials, Manner, Order, Request, SlotOrder, SlotRequest,
};
use crate::slot_migration::SlotMigration;

/// `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key …]`
pub(crate) fn migrate(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let request = match Request::parse(call.args) {
        Ok(request) => request,
        Err(text) => return plane.clients.error(call.client, text),
    };
    let Some(db) = plane.clients.get(call.client).map(|session| session.db) else {
        return Flow::Stop;
    };
    let keys = present_keys(plane, db, call, &request);
    if keys.is_empty() {
        plane.clients.reply(call.client).simple("NOKEY");
        return Flow::Next;
    }
    let manner = Manner {
        command: match plane.settings.cluster_enabled {
            true => b"RESTORE-ASKING",
            false => b"RESTORE",
        },
        replace: request.replace,
        divides: may_divide(plane, &keys, &request),
    };
    let ticket = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Migrate(ticket));
    let order = Order {
        client: call.client,
        ticket,
        request,
        db,
        keys,
        manner,
    };
    plane.migrations.send_keys(order, &mut plane.outbox);
    plane.advance_migrations();
    Flow::Stop
}

/// Those of the named keys that exist.
fn present_keys(
    plane: &mut DataPlane,
    db: usize,
    call: &Call<'_>,
    request: &Request,
) -> Vec<Vec<u8>> {
    let named = call.args.iter().skip(request.first_key).take(request.keys);
    let (now, effects) = (call.now.unix(), &mut plane.effects);
    let keyspace = &mut plane.keyspace;
    let keys = named
        .filter(|key| keyspace.look_up(db, key, now, effects))
        .map(<[u8]>::to_vec)
        .collect();
    plane.propagate_effects_of_nobody();
    keys
}

/// Whether large values may go in pieces: no client must see them over there before they are complete, nor change them
/// here. A user with a name may not be allowed to do more than RESTORE.
fn may_divide(plane: &DataPlane, keys: &[Vec<u8>], request: &Request) -> bool {
    let slot = keys.first().map(|key| Slot::of_key(key));
    let open = slot.is_some_and(|slot| plane.view.migrating(slot).is_some());
    let credentials = request.credentials.as_ref();
    let named = credentials.is_some_and(|given| given.user.is_some());
    plane.settings.cluster_enabled && open && !request.copy && !named
}

/// `CLUSTER MIGRATESLOTS SLOTSRANGE first last [first last …] NODE id [SLOTSRANGE … NODE id …]`
pub(crate) fn migrateslots(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    if plane.is_replica() {
        let text = "ERR Only primaries can migrate slots";
        return plane.clients.error(call.client, text);
    }
    let tls = plane.config.tls_cluster();
    let requests = match SlotRequest::parse(call.args, &plane.view, tls) {
        Ok(requests) => requests,
        Err(text) => return plane.clients.error(call.client, &text),
    };
    let busy = |request: &SlotRequest| plane.migrations.is_giving(&request.slots);
    if requests.iter().any(busy) {
        let text = "ERR I am already migrating some of these slots.";
        return plane.clients.error(call.client, text);
    }
    let changing = |request: &SlotRequest| plane.slot_changes.is_changing(&request.slots);
    if requests.iter().any(changing) {
        return plane
            .clients
            .error(call.client, "ERR Slots are being manually migrated.");
    }
    if requests.is_empty() {
        plane.clients.reply(call.client).ok();
        return Flow::Next;
    }
    let asker = plane.outbox.draw_ticket();
    plane.clients.block(call.client, Blocked::Migrate(asker));
    let credentials = plane.config.masterauth().map(|password| Credentials {
        user: plane.config.masteruser(),
        password,
    });
    let now = call.now.unix();
    for request in requests {
        let order = SlotOrder {
            row: SlotMigration {
                name: draw_name(&mut plane.rng),
                exports: true,
                slots: request.slots,
                source: plane.view.me().id,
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
            asker,
            node_timeout: plane.config.cluster_node_timeout(),
        };
        plane.migrations.give_slots(order, &mut plane.outbox);
    }
    Flow::Stop
}

fn draw_name(rng: &mut impl Rng) -> String {
    (0..5).map(|_| format!("{:08x}", rng.next_u32())).collect()
}

/// `CLUSTER CANCELSLOTMIGRATIONS`. What the target may already have taken is not called back.
pub(crate) fn cancelslotmigrations(plane: &mut DataPlane, call: &Call<'_>) -> Flow {
    let outbox = &mut plane.outbox;
    plane.migrations.call_off_slots("cancelled", "", outbox);
    plane.clients.ok(call.client)
}
