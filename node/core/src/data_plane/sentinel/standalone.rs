//! The data port of a node with `sentinel-port`, which behaves like that of a standalone server.
//!
//! Sentinel clients do not follow redirections, and some switch to cluster mode if a server
//! supports `CLUSTER`. New connections therefore get [`Flags::STANDALONE`], which hides the cluster
//! until the client sends `CLIENT CAPA cluster`.

use shoal_keyspace::command::{CommandFlags, CommandSpec};
use shoal_slots::{ClusterState, ClusterView, Role, Route};

use super::{SEVERAL_SHARDS, Sentinel};
use crate::data_plane::base::{LogLevel, Outbox, READ_ONLY, Settings};
use crate::data_plane::clients::{Clients, Flags};

/// The error reply to `CLUSTER`. Clients recognize a standalone server by the first sentence.
pub(crate) const CLUSTER_HIDDEN: &str = "ERR This instance has cluster support disabled. Because \
    sentinel-port is set, send CLIENT CAPA cluster first";

const NO_DATA: &str = "MASTERDOWN This node has no data. Ask a Sentinel for the primary.";

/// Returns the error that replaces the redirection or `CLUSTERDOWN` error `route` for a client with
/// [`Flags::STANDALONE`], or `None` to keep that error.
pub(crate) fn route_error(view: &ClusterView, route: &Route<'_>) -> Option<String> {
    let has_data = || !view.my_slots().is_empty();
    match *route {
        Route::Moved { slot, .. } if view.is_owned_by_my_primary(slot) => Some(READ_ONLY.into()),
        Route::Down(_) if view.my_role() == Role::Replica && has_data() => Some(READ_ONLY.into()),
        Route::Moved { .. } if !has_data() => Some(NO_DATA.into()),
        Route::Moved { .. } | Route::Ask { .. } => Some(format!("ERR {SEVERAL_SHARDS}")),
        _ => None,
    }
}

/// Returns an error reply if this node is outside of the shard, and would answer a command without
/// keys as if the shard had no data or messages. Examples are `DBSIZE` and `SUBSCRIBE`.
pub(crate) fn check_keyless(
    spec: &CommandSpec,
    sentinel: Option<&Sentinel>,
    view: &ClusterView,
) -> Result<(), &'static str> {
    let needs_shard = spec.flags.contains(CommandFlags::READONLY)
        || spec.flags.contains(CommandFlags::PUBSUB)
            && spec.name.ends_with("subscribe")
            && !spec.name.ends_with("unsubscribe");
    match needs_shard && sentinel.is_some_and(|it| it.shards() == 1) && view.my_slots().is_empty() {
        true => Err(NO_DATA),
        false => Ok(()),
    }
}

/// Returns whether the Pub/Sub messages of a client with the flags `caller` go into the replication
/// stream. On the cluster bus, a message could overtake the writes that precede it.
pub(crate) fn replicates_messages(
    caller: Flags,
    sentinel: Option<&Sentinel>,
    view: &ClusterView,
) -> bool {
    caller.contains(Flags::STANDALONE)
        && sentinel.is_some_and(|it| it.shards() == 1)
        && owns_slots(view)
}

/// Logs a warning if `replica-read-only no` is set together with `sentinel-port`.
pub(crate) fn warn_about_writable_replica(settings: &Settings, outbox: &mut Outbox) {
    if settings.has_sentinel_port && !settings.replica_read_only {
        let text = "With sentinel-port, a replica refuses writes to keys despite \
                    'replica-read-only no', because it would lose them";
        outbox.log(LogLevel::Warning, text);
    }
}

/// Returns whether this node is a primary with slots.
pub(crate) fn owns_slots(view: &ClusterView) -> bool {
    view.my_role() == Role::Primary && !view.my_slots().is_empty()
}

/// Returns an error reply if moving slots would add a second shard behind the Sentinel interface.
pub(crate) fn check_slot_move(sentinel: Option<&Sentinel>) -> Result<(), &'static str> {
    match sentinel {
        Some(sentinel) if sentinel.shards() == 1 => Err(
            "ERR Cannot move slots, because sentinel-port supports only one shard. Remove \
             sentinel-port from all nodes first",
        ),
        _ => Ok(()),
    }
}

/// Closes the connections of standalone clients if this primary has stopped accepting writes,
/// because it was demoted or lost contact with the majority. The clients then ask a Sentinel for
/// the primary again.
pub(crate) fn close_if_deposed(old: &ClusterView, new: &ClusterView, clients: &mut Clients) {
    let went_down = old.state() == ClusterState::Ok && new.state() == ClusterState::Fail;
    // An arbiter counts as a primary, but has never accepted writes.
    let has_stopped = new.my_role() == Role::Replica || (went_down && owns_slots(old));
    if old.my_role() == Role::Replica || !has_stopped {
        return;
    }
    for client in clients.ids() {
        let flags = clients.flags_of(client);
        if flags.contains(Flags::STANDALONE) && !flags.contains(Flags::REPLICA) {
            clients.close_after_reply(client);
        }
    }
}
