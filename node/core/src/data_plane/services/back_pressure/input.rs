//! Admits only as many partial requests, waiting pipelines and queued transactions as fit.
//!
//! A client is granted room for a whole argument, or else is not read. The oldest waiting client
//! becomes the [`Leader`], for which keys are evicted if necessary. A request for which no room can
//! appear is discarded as it arrives.

use shoal_keyspace::command::{CommandFlags, attributes};

use super::{high_water, start_polls};
use crate::data_plane::DataPlane;
use crate::data_plane::base::memory_times::{DEFRAG_PATIENCE, LONG_PATIENCE, PATIENCE, polls};
use crate::data_plane::base::{ClientId, Consumer, share};
use crate::data_plane::clients::pending::LARGE_ARGUMENT;
use crate::data_plane::clients::room::{Leader, NEVER_WAITS, PRIVILEGED, SMALL};
use crate::data_plane::clients::{Flags, Session};
use crate::data_plane::replication::sync::RUNS_SCRIPT;
use crate::data_plane::services::budget::{check_budget, copies};
use crate::data_plane::services::maxmemory::{is_full, needs_memory};

pub(crate) const TOO_LARGE: &str = "OOM The request does not fit into 'maxmemory-rss'";
/// The copies of its arguments that a script needs in order to store, replicate and persist them.
const SCRIPT_COPIES: u64 = 8;
/// The clients whose requests bypass the checks that reject a stub, or whose stream must have no gap.
const CANNOT_SKIP: Flags = Flags::REPLICA
    .union(Flags::SLOT_IMPORT)
    .union(Flags::FOLLOWER)
    .union(Flags::SENTINEL)
    .union(Flags::INTERNAL);

/// Returns the bytes that all clients but the leader hold, and their limit.
fn shared_room(plane: &DataPlane) -> (u64, u64) {
    let (clients, budget) = (&plane.clients, &plane.dataset.budget);
    let leader = clients.room.leader.and_then(|it| clients.get(it.client));
    let held = clients.memory.requests() - leader.map_or(0, Session::counted_requests);
    let limit = match budget.pool.limit(Consumer::Input) {
        None => u64::MAX,
        Some(_) if budget.is_under_pressure() => 0,
        Some(limit) => limit.saturating_sub(budget.pool.claimed()),
    };
    (held, limit)
}

pub(super) fn is_short(plane: &DataPlane) -> bool {
    let (held, max) = shared_room(plane);
    held > high_water(max)
}

/// Decides whether to go on reading from a client, after its input has grown or run.
#[inline]
pub(crate) fn review(plane: &mut DataPlane, client: ClientId) {
    let has_budget = plane.dataset.budget.size() > 0;
    let matters = |it: &Session| {
        (has_budget && (it.pending.is_some() || it.transaction.is_some()))
            || it.place.granted > 0
            || it.place.is_unread
    };
    if plane.clients.room.is_leader(client) || plane.clients.get(client).is_some_and(matters) {
        review_request(plane, client);
    }
}

#[inline(never)]
fn review_request(plane: &mut DataPlane, client: ClientId) {
    refuse_if_hopeless(plane, client);
    if plane.clients.room.is_leader(client) {
        follow_leader(plane);
        renew_claim(plane);
    }
    let (held, max) = shared_room(plane);
    let Some(session) = plane.clients.get(client) else {
        return;
    };
    let request = session.unread() + session.pending.as_ref().map_or(0, |it| it.missing());
    let (need, room) = (request + session.queued(), &plane.clients.room);
    let is_free = need <= SMALL
        || session.flags.intersects(NEVER_WAITS | Flags::INPUT_ENDED)
        || (session.flags.intersects(PRIVILEGED) && need < LARGE_ARGUMENT);
    // Requests run one at a time, so only this one needs room for its copies.
    let others = held.saturating_sub(session.counted_requests());
    let fits = match session.need() {
        None => need as u64 + request as u64 * copies(plane) <= share(max, others),
        // This input would take the room for which its own replies wait.
        Some(_) => others + need as u64 <= high_water(max),
    };
    let may_lead = room.leader.is_none() && session.is_receiving();
    let (may_read, granted) = if room.is_leader(client) && session.is_receiving() {
        (claim_for_leader(plane), 0)
    } else if is_free {
        (true, 0)
    } else if fits {
        (true, need)
    } else if may_lead && oldest_sender(plane).is_none_or(|it| it == client) {
        plane.clients.room.leader = Some(Leader {
            client,
            queued: session.queued(),
            unread: session.unread(),
            waited_polls: 0,
        });
        start_polls(plane);
        (claim_for_leader(plane), 0)
    } else {
        (false, 0)
    };
    set_place(plane, client, may_read, granted);
}

fn set_place(plane: &mut DataPlane, client: ClientId, may_read: bool, granted: usize) {
    let is_leader = plane.clients.room.is_leader(client);
    let Some(session) = plane.clients.get_mut(client) else {
        return;
    };
    session.place.granted = granted;
    if let Some(pending) = session.pending.as_mut().filter(|_| !may_read && !is_leader) {
        pending.shrink();
    }
    match (
        core::mem::replace(&mut session.place.is_unread, !may_read),
        may_read,
    ) {
        // Flow control resumes the reads, unless it has a reason of its own to hold them.
        (true, true) => {
            session.last_active = plane.outbox.now.instant;
            plane.clients.room.senders.retain(|it| *it != client);
        }
        (false, false) => {
            let is_deadlocked = session.is_deadlocked();
            plane.clients.room.is_due |= is_deadlocked;
            plane.clients.room.senders.push_back(client);
            plane.clients.hold_input(client, true, &mut plane.outbox);
            start_polls(plane);
        }
        _ => {}
    }
    plane.clients.count_memory_of(client);
}

/// Returns the client that has waited longest to complete a request, apart from the leader.
fn oldest_sender(plane: &DataPlane) -> Option<ClientId> {
    let clients = &plane.clients;
    (clients.room.senders.iter().copied()).find(|it| {
        !clients.room.is_leader(*it) && clients.get(*it).is_some_and(Session::is_receiving)
    })
}

/// Records the leader's progress, and ends its lead once its request or transaction has run.
fn follow_leader(plane: &mut DataPlane) {
    let Some(before) = plane.clients.room.leader else {
        return;
    };
    let session = plane.clients.get(before.client);
    let session = session.filter(|it| !it.blocked.is_some_and(|it| it.is_blocking_command()));
    let (queued, unread) = session.map_or((0, 0), |it| (it.queued(), it.unread()));
    let has_run = queued < before.queued || (queued == 0 && unread <= before.unread / 2);
    if has_run {
        return end_lead(plane, before.client);
    }
    plane.clients.room.leader = Some(Leader {
        queued,
        unread,
        ..before
    });
}

/// Returns the bytes that all requests need, with the copies of the leader's current one.
fn total_need(plane: &DataPlane, leader: Leader) -> u64 {
    let pending = plane
        .clients
        .get(leader.client)
        .and_then(|it| it.pending.as_ref());
    let is_copied = pending.is_some_and(|it| {
        !it.stores_strings()
            && plane
                .dataset
                .budget
                .can_hold((it.len() + it.missing()) as u64, copies(plane) + 1)
    });
    let copies = copies(plane) + u64::from(is_copied);
    shared_room(plane).0 + leader.queued as u64 + leader.unread as u64 * (1 + copies)
}

/// Claims room for the bytes that the leader has sent, so that a mere length prefix evicts nothing.
/// Returns whether it may send more. It may be ahead of the eviction by [`LARGE_ARGUMENT`] bytes.
fn claim_for_leader(plane: &mut DataPlane) -> bool {
    let leader = plane.clients.room.leader;
    let Some(leader) = leader.filter(|it| it.queued + it.unread >= LARGE_ARGUMENT) else {
        return true;
    };
    let need = total_need(plane, leader);
    let fits = |plane: &DataPlane, bytes| {
        let limit = plane.dataset.budget.pool.limit(Consumer::Input);
        limit.is_none_or(|limit| bytes <= limit + LARGE_ARGUMENT as u64)
    };
    if claim(plane, need) || fits(plane, need) {
        return fits(plane, need) && !awaits_defragmentation(plane, leader);
    }
    // The clients that are being read return their room by themselves, but those that wait cannot.
    let is_read = |it: &&Session| it.place.granted > 0 && it.id != leader.client;
    let returning = plane
        .clients
        .iter()
        .filter(is_read)
        .map(Session::counted_requests)
        .sum();
    let least = need.saturating_sub(returning);
    if claim(plane, least) || fits(plane, least) {
        return false;
    }
    match leader.queued {
        0 => refuse_request(plane, leader.client, true),
        _ => plane.clients.abandon_transaction(leader.client),
    }
    end_lead(plane, leader.client);
    true
}

/// Returns whether the leader waits for the pressure to end. The memory of evicted or deleted keys is
/// free only after defragmentation, or after a snapshot.
fn awaits_defragmentation(plane: &DataPlane, leader: Leader) -> bool {
    plane.dataset.budget.is_under_pressure()
        && !is_full(plane)
        && leader.waited_polls < polls(DEFRAG_PATIENCE)
}

/// Claims the room of the leader's upload again if its command was postponed after [`end_claim`].
fn renew_claim(plane: &mut DataPlane) {
    let waits =
        |it: &Session| !it.is_receiving() && it.pending.as_ref().is_some_and(|it| it.upload() > 0);
    let leader = plane.clients.room.leader;
    let Some(leader) = leader.filter(|it| plane.clients.get(it.client).is_some_and(waits)) else {
        return;
    };
    // The copies get their room when the command runs.
    let need = shared_room(plane).0 + (leader.queued + leader.unread) as u64;
    claim(plane, need);
}

/// Returns `false` if the keys cannot give the room.
fn claim(plane: &mut DataPlane, need: u64) -> bool {
    let before = plane.dataset.budget.pool.claimed();
    let is_claimed = plane.dataset.budget.pool.claim(Consumer::Input, need);
    if plane.dataset.budget.pool.claimed() != before {
        check_budget(plane, false);
        plane.clients.room.timeout_changed = true;
    }
    is_claimed
}

fn end_lead(plane: &mut DataPlane, client: ClientId) {
    if plane.clients.room.is_leader(client) {
        end_claim(plane, client);
        plane.clients.room.leader = None;
        plane.clients.room.is_due = true;
    }
}

/// Returns the room of a client's request to the keys, because its values are about to be keys.
pub(crate) fn end_claim(plane: &mut DataPlane, client: ClientId) {
    if plane.clients.room.is_leader(client) {
        plane.dataset.budget.pool.claim(Consumer::Input, 0);
        plane.clients.end_upload(client);
    }
}

/// Refuses a request that is certain to fail, before it is buffered or keys are evicted for it.
fn refuse_if_hopeless(plane: &mut DataPlane, client: ClientId) {
    let Some(session) = plane.clients.get(client).filter(|it| it.is_receiving()) else {
        return;
    };
    let len = session.unread() + session.pending.as_ref().map_or(0, |it| it.missing());

    if len > SMALL && is_refused_write(plane, session, len as u64) {
        refuse_request(plane, client, false);
    } else if !plane.dataset.budget.can_hold(len as u64, copies(plane)) {
        refuse_request(plane, client, true);
    }
}

/// Returns whether the node is full, and the client is sending a write of at least `len` bytes.
fn is_refused_write(plane: &DataPlane, session: &Session, len: u64) -> bool {
    if !is_full(plane) || session.flags.intersects(CANNOT_SKIP) {
        return false;
    }
    let name = session.pending.as_ref().and_then(|it| it.name());
    let spec = name.and_then(|name| plane.env.names.lookup(name));
    spec.is_some_and(|spec| {
        // A script may only read or remove data, so it runs if its arguments have room.
        let limit = plane.dataset.budget.pool.limit(Consumer::Command);
        let is_large_script = attributes(spec).intersects(RUNS_SCRIPT)
            && !spec.flags.contains(CommandFlags::READONLY)
            && limit.is_some_and(|limit| len.saturating_mul(SCRIPT_COPIES) > limit);
        is_large_script || needs_memory(plane, session.id, spec, spec.flags)
    })
}

/// Discards a client's incomplete request. The client gets an error once it has sent the rest.
#[cold]
fn refuse_request(plane: &mut DataPlane, client: ClientId, is_oversized: bool) {
    let Some(session) = plane.clients.get_mut(client) else {
        return;
    };
    // Only an incomplete array leaves the parser in the middle of a request.
    if session
        .pending
        .as_ref()
        .is_none_or(|it| it.parser.bytes_parsed() == 0)
    {
        return;
    }
    if session.flags.intersects(CANNOT_SKIP) {
        let start = plane.clients.output_len(client);
        plane.clients.error(client, TOO_LARGE);
        plane.clients.count_error_at(client, start);
        plane.clients.close_after_reply(client);
        let text = "Closing a client whose request does not fit into maxmemory-rss";
        return plane.clients.warn_rate_limited(text, &mut plane.outbox);
    }
    session.flags.insert(Flags::STUB);
    session.place.is_oversized = is_oversized;
    if let Some(Err(error)) = session.pending.as_mut().map(|it| it.begin_discarding()) {
        (plane.clients).reject_protocol_error(client, error, &mut plane.outbox);
    }
    end_lead(plane, client);
}

/// Reviews the waiting clients, oldest first.
pub(super) fn serve(plane: &mut DataPlane) {
    for client in plane.clients.room.senders.clone() {
        review_request(plane, client);
    }
}

/// Counts the leader's wait, and closes the stalled clients for which others wait.
pub(super) fn poll(plane: &mut DataPlane) {
    let waits = |it: &Session| it.place.is_unread && it.is_receiving();
    let leader = plane.clients.room.leader;
    let waiting = leader.filter(|it| plane.clients.get(it.client).is_some_and(waits));
    if waiting.is_none() && oldest_sender(plane).is_none() {
        let (evictor, now) = (&plane.dataset.evictor, plane.outbox.now.instant);
        let displaces_keys = plane.dataset.budget.pool.claimed() > 0
            && (evictor.is_over() || evictor.has_evicted_recently(now));
        if let Some(leader) = leader.filter(|_| displaces_keys) {
            let size = |it: &Session| (it.id == leader.client).then(|| it.counted_requests());
            (plane.clients).close_stalled(LONG_PATIENCE, u64::MAX, size, &mut plane.outbox);
        }
        return;
    }
    let size = |it: &Session| {
        let is_leader = leader.is_some_and(|leader| leader.client == it.id);
        let is_large = is_leader || it.counted_requests() > SMALL as u64;
        // A client that is not read may be unable to read before it has sent everything.
        let is_excused =
            it.place.is_unread && !it.blocked.is_some_and(|it| it.is_blocking_command());
        (is_large && !is_excused).then(|| it.counted_requests())
    };
    (plane.clients).close_stalled(PATIENCE, u64::MAX, size, &mut plane.outbox);
    if let Some(leader) = plane
        .clients
        .room
        .leader
        .as_mut()
        .filter(|_| waiting.is_some())
    {
        leader.waited_polls = leader.waited_polls.saturating_add(1);
    }
}
