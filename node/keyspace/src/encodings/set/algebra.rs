//! Intersection, union and difference of sets.
//!
//! Clients can observe the encoding of a result, so results are built in the same steps as in
//! Redis.

use core::cmp::Reverse;
use core::ops::ControlFlow;

use hashbrown::hash_table::{Entry, HashTable};
use shoal_rdb::listpack::Element;

use super::{Set, SetRef, SetTable, number_of};
use crate::encodings::context::EditContext;
use crate::encodings::lookups::Lookups;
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
    let mut lookups = Lookups::new(hasher);
    for member in first.iter() {
        let mut others = others.iter().enumerate();
        if others.all(|(input, set)| set.contains_as_input(input, member, &mut lookups))
            && f(member).is_break()
        {
            return;
        }
    }
}

/// The result of a set operation.
pub(crate) enum Combined<'k> {
    /// Distinct members, too many for any encoding but a hash table. Their order is unspecified, so
    /// a reply needs no table.
    Large(Vec<Element<'k>>),
    Set(Set),
}

impl<'k> Combined<'k> {
    /// Creates the result of adding the distinct `members` to the empty set `empty`.
    fn new(members: Vec<Element<'k>>, mut empty: Set, context: EditContext<'_>) -> Self {
        let options = context.options;
        let is_large = members.len() > options.set_max_listpack_entries
            && (members.len() > options.set_max_intset_entries
                || members.iter().any(|&member| number_of(member).is_none()));
        if is_large {
            return Self::Large(members);
        }
        for member in members {
            empty.add_absent(member, context);
        }
        Self::Set(empty)
    }

    pub(crate) fn into_set(self, hasher: &KeyHasher) -> Set {
        match self {
            Self::Large(members) => Set::Table(SetTable::from_distinct(&members, hasher)),
            Self::Set(set) => set,
        }
    }
}

/// Returns the intersection. The first set must be the smallest.
pub(crate) fn intersection(sets: &[SetRef<'_>], context: EditContext<'_>) -> Set {
    let empty = match sets.first() {
        Some(SetRef::Pack(_) | SetRef::Table(_)) if !context.options.encodings_of_7_0 => {
            Set::Pack(Pack::default())
        }
        _ => Set::default(),
    };
    let mut members = Vec::new();
    intersect(sets, context.hasher, |member| {
        members.push(member);
        ControlFlow::Continue(())
    });
    let integers = members.iter().all(|&member| number_of(member).is_some());
    let result = Combined::new(members, empty, context).into_set(context.hasher);
    match integers {
        true => result.into_ints(context.options),
        false => result,
    }
}

/// Returns the union. Missing sets are treated as empty.
pub(crate) fn union<'k>(sets: &[Option<SetRef<'k>>], context: EditContext<'_>) -> Combined<'k> {
    let sets = sets.iter().flatten();
    let largest = sets.clone().map(|set| set.len()).max().unwrap_or(0);
    // The members with their hashes. A member can be `Int` in one set and `Str` in another.
    let mut seen = HashTable::<(u64, Element<'k>)>::with_capacity(largest * 2);
    let mut members = Vec::with_capacity(largest);
    let (mut digits, mut other_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
    for member in sets.flat_map(|set| set.iter()) {
        let text = member.text(&mut digits);
        let hash = context.hasher.hash(text);
        let is_equal = |it: &(u64, Element<'_>)| it.1.text(&mut other_digits) == text;
        if let Entry::Vacant(entry) = seen.entry(hash, is_equal, |it| it.0) {
            entry.insert((hash, member));
            members.push(member);
        }
    }
    Combined::new(members, Set::default(), context)
}

/// Returns the members of the first set that are in none of the others.
pub(crate) fn difference<'k>(
    sets: &[Option<SetRef<'k>>],
    context: EditContext<'_>,
) -> Combined<'k> {
    let Some((&Some(first), others)) = sets.split_first() else {
        return Combined::Set(Set::default());
    };
    let mut others: Vec<_> = others.iter().flatten().copied().collect();
    if difference_copies_first(sets) {
        return Combined::Set(difference_by_removal(first, &others, context));
    }
    // The lookups for a member stop at the first set that contains it. Put the largest sets first,
    // because they are the most likely to contain it.
    others.sort_by_key(|set| Reverse(set.len()));
    let mut lookups = Lookups::new(context.hasher);
    let is_kept = |&member: &Element<'_>| {
        let mut others = others.iter().enumerate();
        !others.any(|(input, set)| set.contains_as_input(input, member, &mut lookups))
    };
    Combined::new(
        first.iter().filter(is_kept).collect(),
        Set::default(),
        context,
    )
}

/// Returns whether [`difference`] copies the first set, because lookups would take longer.
pub(crate) fn difference_copies_first(sets: &[Option<SetRef<'_>>]) -> bool {
    let first = sets.first().copied().flatten().map_or(0, |set| set.len());
    let lens = sets.iter().flatten().map(|set| set.len());
    first.saturating_mul(lens.clone().count()) / 2 > lens.sum()
}

/// Computes the difference by copying the first set and removing the members of `others` from the
/// copy. The result keeps the copy's encoding, even if it would now fit a smaller one.
fn difference_by_removal(
    first: SetRef<'_>,
    others: &[SetRef<'_>],
    context: EditContext<'_>,
) -> Set {
    let copy = Combined::new(first.iter().collect(), Set::default(), context);
    let mut result = copy.into_set(context.hasher);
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
