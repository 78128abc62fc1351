//! Chooses the slot migrations that even out the load of the shards.
//!
//! Each migration goes from a shard above its share to one below, and takes neither past its share.
//! No slot therefore moves twice while the shards stay the same.

use core::cmp::Reverse;
use std::collections::BTreeSet;

use shoal_lifecycle::Change;
use shoal_slots::NodeId;

use crate::guard::MOVED_SLOTS_MAX;
use crate::layout::{Layout, Member};
use crate::policy::{Balance, Policy};
use crate::roles::Roles;

/// The distance from the mean, in percent, beyond which a round starts by slots and by memory.
const START_PERCENT: [u64; 2] = [10, 20];
/// The distance from the mean, in percent, within which a round ends.
const STOP_PERCENT: u64 = 2;
/// The size below which a shard gives up no slots when balancing by memory.
const BYTES_MIN: u64 = 64 << 20;

/// A series of migrations that has begun, and continues until the shards are even.
///
/// Memory usage is only an estimate, so a round ends only because no shard both gives and receives.
#[derive(Clone, Debug, Default)]
pub(crate) struct Round {
    pub(crate) sources: BTreeSet<NodeId>,
    pub(crate) targets: BTreeSet<NodeId>,
}

/// Returns the migrations that would continue `round` or start one, the most useful first.
pub(crate) fn migrations<'a>(
    layout: &Layout,
    roles: &Roles<'a>,
    policy: &Policy,
    round: Option<&Round>,
) -> impl Iterator<Item = Change> + use<'a> {
    let by_memory = policy.balance == Balance::Memory;
    let load = |it: &Member| if by_memory { it.bytes } else { it.slots as u64 };
    let copies = policy.copies(layout);
    let formed = roles.groups.iter();
    let formed = formed.filter(|it| it.staying().count() >= copies);
    let formed = formed.take(policy.room(roles.shards.len()));
    let mut primaries = Vec::from_iter(roles.shards.iter().chain(formed).map(|it| it.primary));
    primaries.sort_by_key(|it| Reverse(load(it)));

    let total = (primaries.iter().map(|it| load(it))).fold(0, u64::saturating_add);
    let count = primaries.len().max(1) as u64;
    let (mean, remainder) = (total / count, total % count);
    let percent = round.map_or(START_PERCENT[usize::from(by_memory)], |_| STOP_PERCENT);
    let is_far = |it: &&Member| load(it).abs_diff(mean) > mean.saturating_mul(percent) / 100;
    let is_due = policy.balance != Balance::No && primaries.iter().any(is_far);

    let (mut sources, mut targets) = (Vec::new(), Vec::new());
    let round = round.filter(|_| by_memory);
    for (primary, rank) in primaries.into_iter().zip(0..).filter(|_| is_due) {
        let (load, share) = (load(primary), mean + u64::from(rank < remainder));
        let can_give = primary.slots > 1
            && (!by_memory || load >= BYTES_MIN)
            && round.is_none_or(|it| !it.targets.contains(&primary.id));
        if load > share && can_give {
            sources.push((primary, load - share));
        } else if load < share && round.is_none_or(|it| !it.sources.contains(&primary.id)) {
            targets.push((primary, share - load));
        }
    }
    sources.sort_by_key(|it| Reverse(it.1));
    targets.sort_by_key(|it| Reverse(it.1));
    sources.into_iter().flat_map(move |(source, surplus)| {
        let targets = targets.clone().into_iter();
        targets.filter_map(move |(target, lack)| {
            migration(source, target, surplus.min(lack), by_memory)
        })
    })
}

/// Returns the migration of at most `amount` slots or bytes, unless one slot is likely too large.
fn migration(source: &Member, target: &Member, amount: u64, by_memory: bool) -> Option<Change> {
    let slots = match by_memory {
        true => amount / source.bytes.div_ceil(source.slots as u64).max(1),
        false => amount,
    };
    let count = (slots.min(MOVED_SLOTS_MAX as u64) as usize).min(source.slots - 1);
    (count > 0).then_some(Change::MoveSlots {
        from: source.id,
        to: target.id,
        count,
        bytes: by_memory.then_some(amount),
    })
}
