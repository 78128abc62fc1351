//! Decides before a transaction starts whether it has room, because it cannot wait or be undone later.

use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_keyspace::{Forecast, Shortage};

use super::command_room::{Retry, propagation_memory, seek_room};
use super::headroom::{self, begin_using_keys};
use super::read_retry::reserve_reply;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{ClientId, MAY_WRITE};
use crate::data_plane::clients::Flags;
use crate::data_plane::clients::transactions::Transaction;
use crate::data_plane::dataset::command_room::GROWTH_MIN;
use crate::data_plane::replication::sync::RUNS_SCRIPT;

/// Returns whether a command is an `EXEC` that a full node must refuse. The node could otherwise
/// refuse the writes of a script in it, and apply the other writes.
#[inline]
pub(crate) fn could_stop_halfway(plane: &DataPlane, client: ClientId, spec: &CommandSpec) -> bool {
    if !plane.dataset.evictor.has_failed {
        return false;
    }
    let transaction = plane.clients.transaction_to_execute(client, spec);
    let commands = transaction.into_iter().flat_map(Transaction::commands);
    let mut writers = commands.filter(|request| request.spec.flags.intersects(MAY_WRITE));
    writers.clone().count() > 1
        && writers.any(|request| attributes(request.spec).intersects(RUNS_SCRIPT))
}

/// Returns when a command may run, which is at once unless it is an `EXEC` without room.
#[inline]
pub(crate) fn admit(plane: &mut DataPlane, client: ClientId, spec: &CommandSpec) -> Retry {
    let Some(transaction) = plane.clients.transaction_to_execute(client, spec) else {
        return Retry::Now;
    };
    plane.dataset.command_room.forecast = None;
    if plane.dataset.budget.size() == 0
        || !transaction.flags(spec.flags).intersects(MAY_WRITE)
        || transaction.failed
        || transaction.is_touched()
        || plane.clients.flags_of(client).contains(Flags::FOLLOWER)
    {
        return Retry::Now;
    }
    // The new values take the place of the queue, but not always its pages.
    let mut bound = transaction.memory() + propagation_memory(plane, transaction.memory());
    let mut is_opaque = false;
    for (db, it) in transaction.commands_with_db() {
        match Forecast::bound(&plane.keyspace, db, it.spec, it.args()) {
            Some(bytes) => bound = bound.saturating_add(bytes),
            None => {
                is_opaque |= attributes(it.spec).intersects(RUNS_SCRIPT | Attributes::TAKES_PAYLOAD)
            }
        }
    }
    if bound as u64 <= plane.dataset.command_room.data() {
        plane.dataset.command_room.forecast = is_opaque.then(Shortage::default);
        return Retry::Now;
    }
    admit_large(plane, client)
}

#[cold]
fn admit_large(plane: &mut DataPlane, client: ClientId) -> Retry {
    let reply_max = plane.dataset.command_room.total() / 2;
    let mut need = forecast(plane, client, reply_max).unwrap_or_default();
    if need.reply == usize::MAX {
        // The buffers of shorter attempts may still be resident.
        headroom::measure_for(plane, u64::MAX);
        let reply_max = plane.dataset.budget.headroom() / 4 * 3;
        need = forecast(plane, client, reply_max).unwrap_or_default();
    }
    plane.dataset.command_room.forecast = Some(need);
    match plane.dataset.command_room.fits(need) {
        true => Retry::Now,
        false => seek_room(plane, need, true),
    }
}

fn forecast(plane: &mut DataPlane, client: ClientId, reply_max: u64) -> Option<Shortage> {
    let session = plane.clients.get(client)?;
    let commands = session.transaction.as_ref()?.commands_with_db();
    let (now, is_propagated) = (plane.outbox.now.unix(), plane.dataset.effects.enabled);
    // The probes count as accesses, so that a wait does not evict the transaction's input first.
    plane
        .keyspace
        .set_no_touch(session.flags.contains(Flags::NO_TOUCH));
    let mut forecast = Forecast::new(
        &mut plane.keyspace,
        now,
        session.version,
        is_propagated,
        reply_max as usize,
    );
    let (mut written, mut longest) = (0, 0);
    for (db, it) in commands {
        forecast.add(db, it.spec, it.args());
        if it.spec.flags.intersects(MAY_WRITE) {
            written += it.request().len();
            longest = longest.max(it.request().len());
        }
    }
    let mut need = forecast.finish();
    plane.keyspace.end_command();
    // The unit copies a long write once more.
    let writes = written + propagation_memory(plane, written) + longest;
    need.temporary = need.temporary.saturating_add(writes);
    Some(need)
}

/// Records the keys of a transaction that may need more than its forecast.
#[inline]
pub(crate) fn note_keys(plane: &mut DataPlane, transaction: &Transaction) {
    if plane.dataset.command_room.forecast.is_none() {
        return plane.dataset.command_room.used_keys.end();
    }
    begin_using_keys(plane);
    let used = &mut plane.dataset.command_room.used_keys;
    used.add(
        &plane.keyspace,
        transaction.watched_keys().map(|(_, key)| key),
    );
    for it in transaction.commands() {
        used.add_command(&plane.keyspace, it.spec, it.args());
    }
}

/// Allocates the buffer for the replies of a transaction of `len` commands, if they are long.
#[inline]
pub(crate) fn reserve_replies(plane: &mut DataPlane, client: ClientId, len: usize) {
    /// The bytes for a reply that was not measured.
    const SHORT_REPLY: usize = 32;
    let Some(need) = plane.dataset.command_room.forecast.take() else {
        return;
    };
    if need.reply as u64 > GROWTH_MIN / 2 {
        reserve_reply(plane, client, need.reply + len * SHORT_REPLY);
    }
}
