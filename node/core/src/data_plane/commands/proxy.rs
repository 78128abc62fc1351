//! `CLIENT PROXY`, with which a proxy declares its links and asks about the state of this node.

use shoal_slots::NodeId;

use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, ClientId, NOT_AN_INTEGER, Outcome, Reply, SYNTAX, SlowPath};
use crate::data_plane::clients::Flags;
use crate::data_plane::dataset::evict::OUT_OF_MEMORY;
use crate::data_plane::relay::scope::is_cut_off;
use crate::data_plane::services::unblock;
use crate::data_plane::workflows::one_server;

const CANNOT_CONFIRM: &str = "CLUSTERDOWN This node cannot confirm its slots";

/// `CLIENT PROXY PRIVATE|SHARED|PROBE|PAUSED|SLOTS|ID|UNBLOCK client-id|RELAY version node-id`. Only
/// the first two work without a login.
pub(crate) fn command(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let caller = plane.clients.flags_of(call.client);
    let is_logged_in = !caller.contains(Flags::UNAUTHENTICATED);
    let asks = |mode| is_logged_in && call.arg_is(2, mode);
    match call.args.len() {
        3 if asks("PROBE") => Ok(probe(plane)),
        3 if asks("PAUSED") => Ok(Reply::count(u64::from(plane.pause.is_deliberate()))),
        3 if asks("SLOTS") => confirm_slots(plane, call.client),
        // Unlike `CLIENT ID`, this needs no permission.
        3 if asks("ID") => super::client::id(&mut plane.clients, call),
        4 if asks("UNBLOCK") => end_wait(plane, call),
        5 if asks("RELAY") && caller & (Flags::NODE | Flags::MULTI) == Flags::NODE => {
            accept_relay(plane, call)
        }
        3 => {
            let is_shared = call.arg_choice(2, &[("PRIVATE", false), ("SHARED", true)]);
            let clients = &mut plane.clients;
            clients.set_flag(call.client, Flags::SHARED, is_shared.ok_or(SYNTAX)?);
            clients.set_flag(call.client, Flags::PROXIED, true);
            Ok(Reply::Ok)
        }
        _ => Err(SYNTAX.into()),
    }
}

/// Returns the `BUSY` or `OOM` error that a queued command would get, as a status reply.
fn probe(plane: &DataPlane) -> Reply {
    let script = plane.executor.scripts.slow_script();
    let evictor = &plane.dataset.evictor;
    let full = (evictor.is_over() && evictor.has_failed).then_some(OUT_OF_MEMORY);
    let error = script.map(|script| script.busy_text()).or(full);
    error.map_or(Reply::Ok, |text| Reply::Simple(text.into()))
}

/// Returns the number of slots that this node serves as a primary. The reply is as current as that
/// of a read: with synchronous replication, it needs a lease or a commit.
pub(super) fn confirm_slots(plane: &mut DataPlane, client: ClientId) -> Outcome {
    let view = &plane.env.view;
    if plane.is_replica() {
        return Ok(Reply::count(0));
    }
    if is_cut_off(view) || plane.slow_path.contains(SlowPath::YIELDING) {
        return Err(CANNOT_CONFIRM.into());
    }
    let slots = view.my_slots().len() as u64;
    if let Some(sync) = &mut plane.replication.sync
        && slots > 0
        && plane.clients.waits_for_commit(client)
    {
        // A paused stream, or one with an open script, admits no marker.
        let can_mark = !plane.pause.for_handover_or_shutdown() && !plane.gate.is_closed();
        // The target of a migration may already own its slots.
        let is_handing_over = plane.resharding.slot_migrations.paused_slots().is_some();
        if sync.refusal().is_some() || !can_mark || is_handing_over {
            return Err(CANNOT_CONFIRM.into());
        }
        sync.note_keyless_read();
    }
    Ok(Reply::count(slots))
}

/// Makes a node's connection the link over which it relays its clients. After `ERR`, that node leaves
/// them to its proxy.
fn accept_relay(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let entry = NodeId::parse(call.arg(4).unwrap_or_default()).or(Err(SYNTAX))?;
    if call.arg_i64(3) != Some(shoal_relay::VERSION.into()) {
        return Err("ERR This node has another version of the relay protocol".into());
    }
    if !plane.relays.is_serving {
        return Err("TRYAGAIN This node does not serve the clients of proxy-port".into());
    }
    one_server::accept_link(plane, call.client, entry);
    Ok(Reply::Ok)
}

/// Ends a blocking command as if it had timed out, and returns whether there was one.
///
/// A proxy has only its client's login, which usually may not run `CLIENT UNBLOCK`. The target must
/// therefore be a proxy's private link with the caller's user.
fn end_wait(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let number = call.arg_i64(3).ok_or(NOT_AN_INTEGER)?;
    let user = (plane.clients.get(call.client)).map(|caller| caller.user.name());
    let target = plane.clients.iter().find(|session| {
        i64::try_from(session.number) == Ok(number)
            && session.flags & (Flags::PROXIED | Flags::SHARED) == Flags::PROXIED
            && Some(session.user.name()) == user
            && (session.blocked).is_some_and(|blocked| blocked.is_blocking_command())
    });
    let target = target.map(|session| session.id);
    if let Some(id) = target {
        unblock::end_wait(plane, id, None);
    }
    Ok(Reply::Integer(target.is_some().into()))
}
