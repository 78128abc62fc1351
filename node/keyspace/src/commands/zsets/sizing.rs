//! The memory that a union, intersection or difference of sets or sorted sets needs.

use shoal_rdb::listpack::Element;

use super::combine::Operation;
use super::inputs::{self, Input};
use crate::access::Location;
use crate::ctx::Ctx;
use crate::encodings::lookups::Lookups;
use crate::entry::Entry;
use crate::keyspace::Keyspace;
use crate::room::{ELEMENT_BYTES, Extent, PROPAGATED_COPIES, Shortage};

/// The number of inputs in which [`Operation::visit`] looks for a member of a union or difference.
/// Searching all would take quadratic time.
pub(crate) const SEARCHED_MAX: usize = 16;

/// The use of an operation's result.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Destination {
    Reply,
    Key,
    /// A key whose members are propagated in place of the command.
    PropagatedKey,
}

impl Destination {
    /// Checks that a `result` fits, together with `temporary` bytes for each of its members.
    pub(crate) fn admit(
        self,
        ctx: &Ctx<'_>,
        result: Extent,
        temporary: usize,
    ) -> Result<(), Shortage> {
        let (stored, copies) = match self {
            // The buffer of a reply exists twice while it grows.
            Self::Reply => (0, result.text.saturating_mul(2)),
            Self::PropagatedKey if ctx.effects.enabled => (
                result.memory(),
                result.memory().saturating_mul(PROPAGATED_COPIES),
            ),
            Self::Key | Self::PropagatedKey => (result.memory(), 0),
        };
        let temporary = result.count.saturating_mul(temporary);
        ctx.room().admit(stored, temporary.saturating_add(copies))
    }
}

impl Operation {
    /// Checks that the operation on the keys at `locations` has room. The result is measured only
    /// if one with all members of all inputs would not fit.
    pub(crate) fn admit(
        self,
        ctx: &Ctx<'_>,
        locations: &[Location],
        to: Destination,
    ) -> Result<(), Shortage> {
        // A union has a hash table besides the list of its members.
        let temporary = ELEMENT_BYTES * (1 + usize::from(self == Self::Union));
        let mut all = Extent::default();
        for &location in locations {
            let count = inputs::at(ctx.keyspace, location).map_or(0, Input::len);
            let text = ctx.keyspace.entry(location).map_or(0, Entry::memory);
            all.count = all.count.saturating_add(count);
            all.text = all.text.saturating_add(text);
        }
        to.admit(ctx, all, temporary).or_else(|_| {
            let mut result = Extent::default();
            self.visit(ctx.keyspace, locations, &mut |member| result.add(member));
            to.admit(ctx, result, temporary)
        })
    }

    /// Passes the members of the result to `each`, without collecting them. With more than
    /// [`SEARCHED_MAX`] inputs, it can pass too many.
    #[cold]
    pub(crate) fn visit(
        self,
        keyspace: &Keyspace,
        locations: &[Location],
        each: &mut dyn FnMut(Element<'_>),
    ) {
        let mut sets = Vec::from_iter(locations.iter().map(|it| inputs::at(keyspace, *it)));
        let len = |set: &Option<Input<'_>>| set.map_or(0, Input::len);
        match self {
            Self::Union => sets.sort_by_key(|set| core::cmp::Reverse(len(set))),
            Self::Intersection => sets.sort_by_key(len),
            Self::Difference => {}
        }
        let mut lookups = Lookups::new(keyspace.hasher());
        let walked = if self == Self::Union { sets.len() } else { 1 };
        for (index, set) in sets.iter().enumerate().take(walked) {
            for (member, _) in set.iter().flat_map(|set| set.iter()) {
                let is_in = |other: usize| {
                    sets[other].is_some_and(|it| it.score(other, member, &mut lookups).is_some())
                };
                let is_kept = match self {
                    Self::Union => !(0..index).take(SEARCHED_MAX).any(is_in),
                    Self::Intersection => (1..sets.len()).all(is_in),
                    Self::Difference => !(1..sets.len()).take(SEARCHED_MAX).any(is_in),
                };
                if is_kept {
                    each(member);
                }
            }
        }
    }
}
