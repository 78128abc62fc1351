//! Frees memory when the pressure lasts: first from the largest consumers, and then from the keys.

use core::cmp::Reverse;

use shoal_slots::Instant;

use super::budget::can_evict;
use crate::data_plane::DataPlane;
use crate::data_plane::base::Consumer;
use crate::data_plane::clients::room::BUFFERS_MIN;
use crate::data_plane::dataset::budget::{Account, Budget};

/// Frees `excess` bytes.
#[cold]
pub(super) fn relieve(plane: &mut DataPlane, account: Account, excess: u64) {
    let (now, closed) = (plane.outbox.now.instant, plane.clients.memory.evicted);
    let pool = &plane.dataset.budget.pool;
    let mut consumers = Consumer::ALL;
    consumers.sort_by_key(|it| Reverse(pool.held(*it)));
    // The room for a claim comes from the keys alone.
    let (wanted, mut returning) = (excess.saturating_sub(pool.earmarked()), 0);
    for consumer in consumers {
        if returning < wanted && plane.clients.memory.evicted == closed {
            returning += shrink(plane, consumer, wanted - returning);
        }
    }
    let has_closed = plane.clients.memory.evicted > closed;
    let budget = &mut plane.dataset.budget;
    if !has_closed && !budget.has_settled(now) {
        return;
    }
    budget.note_relief(now);
    if has_closed || (budget.excess(account.keyspace) >= excess && can_evict(plane)) {
        return;
    }
    let budget = &plane.dataset.budget;
    let returning = match has_time(budget, now) {
        true => budget.pool.total() - budget.pool.held(Consumer::Command),
        // Eviction would only enlarge a snapshot.
        false => returning + budget.pool.held(Consumer::Snapshot),
    };
    // Evicted keys first become fragmentation. Without this, they would cause further evictions.
    let pending =
        plane.dataset.defrag.avoidable() + plane.keyspace.lazy_free_queue().pending_bytes();
    let Some(missing) = excess.checked_sub(pending + returning) else {
        return;
    };
    // The memory of a script or a transaction is freed before any key could be evicted for it.
    if !plane.is_replica() && !plane.is_loading() && !plane.replication.stream.is_open() {
        plane.dataset.budget.lower_data_limit(account, missing);
        let text = "Lowering the data limit, because other memory fills maxmemory-rss";
        plane.clients.warn_rate_limited(text, &mut plane.outbox);
    }
}

/// Returns whether the consumers may still drain by themselves, while their producers wait.
fn has_time(budget: &Budget, now: Instant) -> bool {
    !budget.is_lasting(now) && !budget.is_exhausted()
}

/// Asks `consumer` for `bytes`, and returns how many it is going to free by itself.
fn shrink(plane: &mut DataPlane, consumer: Consumer, bytes: u64) -> u64 {
    let (budget, outbox) = (&plane.dataset.budget, &mut plane.outbox);
    if matches!(consumer, Consumer::Input | Consumer::Output) {
        // The kernel holds most of the output of a stalled client.
        let spared = budget.tolerance().saturating_sub(budget.sockets());
        (plane.clients).close_largest(bytes, spared.max(BUFFERS_MIN), outbox);
    }
    match has_time(budget, outbox.now.instant) {
        true => budget.pool.excess(consumer),
        false => 0,
    }
}
