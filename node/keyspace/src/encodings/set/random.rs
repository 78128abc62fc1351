//! Random selection and removal of set members.

use core::ops::ControlFlow;

use rand_core::Rng;
use shoal_rdb::listpack::Element;

use super::{Ints, Set, SetRef, SetTable};
use crate::encodings::context::EditContext;
use crate::encodings::pack::Pack;
use crate::encodings::random::{Selection, below, distinct_below, draw_repeating, draw_some};

impl<'a> SetRef<'a> {
    pub(crate) fn random<R: Rng>(self, rng: &mut R) -> Option<Element<'a>> {
        match self {
            Self::Ints(ints) => ints.get(below(rng, ints.len())).map(Element::Int),
            Self::Pack(pack) => pack.nth(below(rng, pack.len())),
            Self::Table(table) => table
                .table()
                .random(rng)
                .map(|entry| Element::Str(entry.key())),
        }
    }

    /// Draws `count` random members with replacement and passes each to `f`. Stops early if `f`
    /// returns `Break`.
    pub(crate) fn random_repeating<R: Rng>(
        self,
        count: u64,
        rng: &mut R,
        mut f: impl FnMut(Element<'a>) -> ControlFlow<()>,
    ) {
        match self {
            // Accessing a listpack-encoded set by index takes linear time, so collect the members
            // into a vector once instead of scanning for every draw.
            Self::Pack(pack) => draw_repeating(&pack.iter().collect::<Vec<_>>(), count, rng, f),
            Self::Ints(_) | Self::Table(_) => {
                let mut members = (0..count).map_while(|_| self.random(rng));
                let _: ControlFlow<()> = members.try_for_each(&mut f);
            }
        }
    }

    /// Calls `f` for `count` distinct random members, or for all members if there are fewer.
    pub(crate) fn random_distinct<R: Rng>(
        self,
        count: usize,
        rng: &mut R,
        mut f: impl FnMut(Element<'a>),
    ) {
        let len = self.len();
        match self {
            _ if count >= len => self.iter().for_each(f),
            Self::Ints(ints) => distinct_below(rng, len, count)
                .into_iter()
                .filter_map(|rank| ints.get(rank))
                .for_each(|number| f(Element::Int(number))),
            Self::Pack(pack) => draw_some(pack.iter(), len, count, rng).for_each(f),
            Self::Table(table) => table
                .table()
                .random_distinct(count, rng, |entry| f(Element::Str(entry.key()))),
        }
    }
}

impl Set {
    /// Removes a random member and passes it to `popped`.
    pub(crate) fn pop<R: Rng, T>(
        &mut self,
        rng: &mut R,
        popped: impl FnOnce(Element<'_>) -> T,
    ) -> Option<T> {
        match self {
            Self::Ints(ints) => {
                let rank = below(rng, ints.view().len());
                ints.remove_at(rank)
                    .map(|number| popped(Element::Int(number)))
            }
            Self::Pack(pack) => {
                let at = pack.as_ref().position_of(below(rng, pack.len()));
                let result = pack.as_ref().iter_from(at).next().map(popped);
                pack.remove(at, 1);
                result
            }
            Self::Table(table) => {
                let entry = table.take_random(rng)?;
                Some(popped(Element::Str(entry.key())))
            }
        }
    }

    /// Removes `count` random members and passes each to `popped`. `count` must be less than the
    /// size of the set.
    ///
    /// If nearly all members of a hash table are popped, it is cheaper to move the remaining
    /// members to a new set. In that case, the old table is returned for the caller to free.
    ///
    /// Rebuilding the set can change its `OBJECT ENCODING`, so it happens under the same condition
    /// as in Redis and yields the same encoding.
    pub(crate) fn pop_some<R: Rng>(
        &mut self,
        count: usize,
        rng: &mut R,
        context: EditContext<'_>,
        mut popped: impl FnMut(Element<'_>),
    ) -> Option<SetTable> {
        let staying = self.len().saturating_sub(count);
        let few_stay = staying.saturating_mul(5) <= count;
        let mut selection = Selection::new(count, self.len());
        match self {
            Self::Ints(ints) => {
                ints.retain(|number| {
                    let selected = selection.select_next(rng);
                    if selected {
                        popped(Element::Int(number));
                    }
                    !selected
                });
                if few_stay {
                    *ints = ints.view().iter().collect();
                }
            }
            Self::Pack(pack) => *pack = pop_from_pack(pack, selection, rng, popped),
            Self::Table(table) if few_stay => {
                let kept = move_to_new_set(table, staying, rng, context);
                for entry in table.table().iter() {
                    popped(Element::Str(entry.key()));
                }
                let emptied = core::mem::take(table);
                *self = kept;
                return Some(emptied);
            }
            Self::Table(table) => {
                for entry in (0..count).map_while(|_| table.take_random(rng)) {
                    popped(Element::Str(entry.key()));
                }
            }
        }
        None
    }
}

/// Pops members from a listpack-encoded set: passes those that `selection` picks to `popped`, and
/// returns a new buffer with the remaining members.
fn pop_from_pack<R: Rng>(
    pack: &Pack,
    mut selection: Selection,
    rng: &mut R,
    mut popped: impl FnMut(Element<'_>),
) -> Pack {
    let mut rest = Pack::default();
    for member in pack.as_ref().iter() {
        if selection.select_next(rng) {
            popped(member);
        } else {
            rest.push(member.text(&mut itoa::Buffer::new()));
        }
    }
    rest
}

/// Moves `count` random members of a table to a new set.
fn move_to_new_set<R: Rng>(
    table: &mut SetTable,
    count: usize,
    rng: &mut R,
    context: EditContext<'_>,
) -> Set {
    let mut kept: Option<Set> = None;
    for entry in (0..count).map_while(|_| table.take_random(rng)) {
        let member = Element::Str(entry.key());
        let form = || {
            if context.options.encodings_of_7_0 {
                Set::for_members(member, 1, context.options)
            } else {
                Set::Pack(Pack::default())
            }
        };
        kept.get_or_insert_with(form).add(member, context);
    }
    kept.unwrap_or_default()
}

impl FromIterator<i64> for Ints {
    fn from_iter<I: IntoIterator<Item = i64>>(numbers: I) -> Self {
        let mut ints = Self::default();
        for number in numbers {
            ints.insert(number);
        }
        ints
    }
}
