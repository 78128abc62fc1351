//! The subcommands of `CLUSTER` that need `cluster-managed`.

use core::net::IpAddr;
use core::time::Duration;

use shoal_acl::audit::Event;
use shoal_acl::{NodeClaim, NodeHandshake, NodeLogin};
use shoal_config::options;
use shoal_rdb::Crc64;
use shoal_slots::{DatabaseSet, Slot, ViewNode};

use super::{client, persistence, shared_settings};
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Call, Flow, NOT_AN_INTEGER, Outcome, Reply, ReplyWriterExt, SYNTAX};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::management::NOT_MANAGED;
use crate::data_plane::services::conversion;

/// Passes a subcommand to the manager.
pub(crate) fn forward(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    if call.arg_is(1, "LOCK") {
        return lock(plane, call);
    }
    plane.clients.ask_manager(call, &mut plane.outbox)
}

/// `CLUSTER LOCK ACQUIRE [holder] | USE token | RELEASE`. The manager replies, unless the node
/// already has the lock that `USE` names.
fn lock(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let lock = &mut plane.clients.management.as_mut().ok_or(NOT_MANAGED)?.lock;
    match call.args.len() {
        4 if call.arg_is(2, "USE") => {
            let token = call.arg_i64(3).and_then(|it| u64::try_from(it).ok());
            lock.set_token(call.client, token.ok_or(NOT_AN_INTEGER)?);
            if plane.clients.token_error(call.client).is_none() {
                return Ok(Reply::Ok);
            }
        }
        3 | 4 if call.arg_is(2, "ACQUIRE") => lock.set_acquirer(call.client, true),
        3 if call.arg_is(2, "RELEASE") => lock.set_acquirer(call.client, false),
        _ => return Err(SYNTAX.into()),
    }
    plane.clients.ask_manager(call, &mut plane.outbox)
}

/// Refuses to delete a replica's keys for a lock holder, if the primary may have died since that
/// holder has checked it. A holder gives up its token if a command takes more than a few seconds.
pub(super) fn last_copy_error(plane: &DataPlane, call: &Call<'_>) -> Option<&'static str> {
    let link = plane.replication.upstream.as_ref()?;
    let is_at_risk = link.down_for(plane.outbox.now)? < Duration::from_secs(10)
        && (call.arg_is(1, "REPLICATE") || call.arg_is(1, "RESET"))
        && plane
            .clients
            .management
            .as_ref()?
            .lock
            .has_token(call.client)
        && plane.keyspace.total_keys() > 0;
    is_at_risk.then_some("TRYAGAIN This replica has just lost its link, and may have the last copy")
}

/// `CLUSTER MANAGER request [arg...]`, which only nodes may send.
pub(crate) fn request(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    plane.clients.management.as_ref().ok_or(NOT_MANAGED)?;
    if !plane.clients.flags_of(call.client).contains(Flags::NODE) {
        return Err("NOPERM Only the user shoal-node may run CLUSTER MANAGER".into());
    }
    match &call.arg(2).unwrap_or_default().to_ascii_uppercase()[..] {
        b"CLIENTS" => client::query_proxy(plane, call),
        b"DATABASES" => databases(plane, call),
        b"EXPORT" => shared_settings::export(plane, call),
        b"EDIT" => shared_settings::edit(plane, call),
        b"EDIT-AS" => shared_settings::edit_as(plane, call),
        b"APPLY" => shared_settings::apply(plane, call),
        b"APPLY-LIBRARIES" => shared_settings::apply_libraries(plane, call),
        b"SET-ASIDE" => persistence::set_aside(plane, call).into(),
        _ => forward(plane, call),
    }
}

/// `CLUSTER MANAGER DATABASES set [KEEPKEYS]`: returns the layout of the databases, the number of
/// members, a hash of the members and their slots, and the number of keys in `set` that prevent a
/// change. An earlier release ignores `KEEPKEYS`, and so reports all of its keys.
fn databases(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let set: DatabaseSet = call.arg_lossy(3).parse().map_err(|_| SYNTAX)?;
    let (view, count) = (&plane.env.view, plane.env.settings.databases);
    if plane.is_loading() || plane.is_async_loading() {
        return Err("LOADING Redis is loading the dataset in memory".into());
    }
    let is_missing = |db: &usize| *db >= count && !view.databases().unsharded.contains(*db);
    if set.iter().any(|it| is_missing(&it)) && !plane.env.config.read(options::CLUSTER_ARBITER) {
        return Err(format!(
            "ERR cluster-databases is only {count}. Raise it on all nodes"
        ));
    }
    let mut keys = set.iter().map(|db| plane.keyspace.db_size(db)).sum();
    if call.arg_is(4, "KEEPKEYS") {
        conversion::check_possible(plane, core::mem::take(&mut keys))?;
    }
    let hash = |node: &ViewNode| Crc64::of(node.id.as_bytes());
    let owners = Slot::all().map(|slot| view.owner(slot).map(|it| it.id));
    let mut digest = view.nodes().iter().map(hash).fold(0, u64::wrapping_add);
    for run in Vec::from_iter(owners).chunk_by(|a, b| a == b) {
        let owner = run[0].map_or(0, |id| Crc64::of(id.as_bytes()));
        digest = Crc64::of(
            [digest, owner, run.len() as u64]
                .map(u64::to_be_bytes)
                .as_flattened(),
        );
    }
    let mut reply = plane.clients.reply(call.client);
    reply.array(4);
    reply.bulk(view.databases().to_string().as_bytes());
    reply.count(view.nodes().len());
    reply.integer(digest.cast_signed());
    reply.count(keys);
    Flow::Next.into()
}

/// `CLUSTER CONFIG-UNSET parameter`.
pub(crate) fn config_unset(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    plane.clients.forward_edit(call, &mut plane.outbox)
}

/// `CLUSTER IDENTIFY cluster-name ip nonce signature`: proves to another node that this one has the
/// secret and the address `ip`, before that node sends its password. Tools send an empty name.
pub(crate) fn identify(plane: &mut DataPlane, call: &Call<'_>) -> Outcome {
    let management = plane.clients.management.as_ref().ok_or(NOT_MANAGED)?;
    let ip: IpAddr = call.arg_lossy(3).parse().map_err(|_| SYNTAX)?;
    let [name, nonce, signature] = [2, 4, 5].map(|index| call.arg(index).unwrap_or_default());
    let login = management
        .logins
        .signer(NodeClaim::Challenge(ip, nonce), signature);
    let Some(login) = login else {
        // A node login with a wrong secret ends here, before its `AUTH`.
        let address = plane.clients.peer_addr(call.client);
        (plane.outbox).record(|| Event::login(Some(NodeLogin::USER.as_bytes()), address, false));
        return refuse(plane, call, "WRONGPASS", "cluster-auth-secret");
    };
    let own_name = plane.env.config.cluster_name().unwrap_or_default();
    if !name.is_empty() && name != own_name.as_bytes() {
        return refuse(plane, call, "ERR", "cluster-name");
    }
    let peer = plane.clients.get(call.client).map(|it| &it.info.peer);
    if !peer.is_some_and(|peer| {
        management
            .logins
            .own_ips(peer)
            .any(|it| it == ip.to_canonical())
    }) {
        return Err(format!(
            "{} {ip} is not an address of this node. Behind NAT, set cluster-announce-ip",
            NodeHandshake::WRONG_ADDRESS
        ));
    }
    let facts = management.facts.as_ref();
    let id = facts.ok_or("LOADING This node is starting")?.view.me().id;
    let proof = login.sign(NodeClaim::Identity(ip, nonce, id.as_bytes()));
    Ok(Reply::Bulks(vec![id.as_bytes().to_vec(), proof.into()]))
}

/// Logs that the sender of `CLUSTER IDENTIFY` has another value of `option`, and returns the error.
fn refuse(plane: &mut DataPlane, call: &Call<'_>, code: &str, option: &str) -> Outcome {
    let peer = plane.clients.peer_addr(call.client);
    let text = format!("Refused the node login of {peer}, which has a different {option}");
    plane.clients.warn_rate_limited(&text, &mut plane.outbox);
    Err(format!("{code} This node has a different {option}"))
}
