//! Intersection, union and difference of sets.
//!
//! Clients can observe the encoding of a result, so results are built in the same steps as in
//! Redis.

use core::cmp::Reverse;
use core::ops::ControlFlow;

use shoal_rdb::listpack::Element;

use super::{Set, SetRef, number_of};
use crate::encodings::context::EditContext;
use crate::encodings::pack::Pack;
use crate::hashing::KeyHasher;

/// Sorts the inputs of an intersection by ascending size. Returns `None` if any input key does not
/// exist, because the intersection is then empty.
pub(crate) fn smallest_first<'k>(
    sets: impl Iterator<Item = Option<SetRef<'k>>>,
) -> Option<Vec<SetRef<'k>>> {
    let mut sets: Vec<_> = sets.collect::<Option<_>>()?;
    sets.sort_by_key(|set| set.len());
    Some(sets)
}

/// Calls `f` for each member that is in all `sets`, in the order of the first set. Stops early if
/// `f` returns `Break`.
pub(crate) fn intersect<'k>(
    sets: &[SetRef<'k>],
    hasher: &KeyHasher,
    mut f: impl FnMut(Element<'k>) -> ControlFlow<()>,
) {
    let Some((first, others)) = sets.split_first() else {
        return;
    };
    for member in first.iter() {
        if others.iter().all(|set| set.contains(member, hasher)) && f(member).is_break() {
            return;
        }
    }
}

/// Returns the intersection. The first set must be the smallest.
pub(crate) fn intersection(sets: &[SetRef<'_>], context: EditContext<'_>) -> Set {
    let mut result = match sets.first() {
        Some(SetRef::Pack(_) | SetRef::Table(_)) if !context.options.encodings_of_7_0 => {
            Set::Pack(Pack::default())
        }
        _ => Set::default(),
    };
    let mut integers = true;
    intersect(sets, context.hasher, |member| {
        integers = integers && number_of(member).is_some();
        result.add(member, context);
        ControlFlow::Continue(())
    });
    if integers {
        result = result.into_ints(context.options);
    }
    result
}

/// Returns the union. Missing sets are treated as empty.
pub(crate) fn union(sets: &[Option<SetRef<'_>>], context: EditContext<'_>) -> Set {
    let mut result = Set::default();
    for member in sets.iter().flatten().flat_map(|set| set.iter()) {
        result.add(member, context);
    }
    result
}

/// Returns the members of the first set that are in none of the others.
pub(crate) fn difference(sets: &[Option<SetRef<'_>>], context: EditContext<'_>) -> Set {
    let Some((&Some(first), others)) = sets.split_first() else {
        return Set::default();
    };
    let mut others: Vec<_> = others.iter().flatten().copied().collect();
    let all: usize = others.iter().map(|set| set.len()).sum();
    let lookup_cost = first.len().saturating_mul(others.len() + 1) / 2;
    if lookup_cost <= all.saturating_add(first.len()) {
        // The lookups for a member stop at the first set that contains it. Put the largest sets
        // first, because they are the most likely to contain it.
        others.sort_by_key(|set| Reverse(set.len()));
        difference_by_lookup(first, &others, context)
    } else {
        difference_by_removal(first, &others, context)
    }
}

/// Computes the difference by looking up each member of the first set in the others.
fn difference_by_lookup(first: SetRef<'_>, others: &[SetRef<'_>], context: EditContext<'_>) -> Set {
    let mut result = Set::default();
    for member in first.iter() {
        if !others
            .iter()
            .any(|set| set.contains(member, context.hasher))
        {
            result.add(member, context);
        }
    }
    result
}

/// Computes the difference by copying the first set and removing the members of `others` from the
/// copy. The result keeps the copy's encoding, even if it would now fit a smaller one.
fn difference_by_removal(
    first: SetRef<'_>,
    others: &[SetRef<'_>],
    context: EditContext<'_>,
) -> Set {
    let mut result = union(&[Some(first)], context);
    for set in others {
        if result.len() == 0 {
            break;
        }
        for member in set.iter() {
            result.remove(member, context.hasher);
        }
    }
    result
}
