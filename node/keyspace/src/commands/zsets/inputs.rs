//! Inputs of sorted set operations: sorted sets, and plain sets whose members all have score 1.

use shoal_rdb::listpack::Element;
use shoal_resp::Args;

use crate::access::Location;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::lookups::Lookups;
use crate::encodings::set::{Set, SetIter, SetRef};
use crate::encodings::zset::{Scored, Zset, ZsetRef, ZsetWalk};
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::keyspace::Keyspace;

#[derive(Clone, Copy, Debug)]
pub(super) enum Input<'a> {
    Zset(ZsetRef<'a>),
    Set(SetRef<'a>),
}

impl<'a> Input<'a> {
    fn of(entry: &'a Entry) -> Option<Self> {
        let zset = Zset::view(entry).map(Self::Zset);
        zset.or_else(|| Set::view(entry).map(Self::Set))
    }

    pub(super) fn len(self) -> usize {
        match self {
            Self::Zset(zset) => zset.len(),
            Self::Set(set) => set.len(),
        }
    }

    pub(super) fn score(
        self,
        input: usize,
        member: Element<'_>,
        lookups: &mut Lookups<'_>,
    ) -> Option<f64> {
        match self {
            Self::Zset(zset) => {
                zset.score_as_input(input, member.text(&mut itoa::Buffer::new()), lookups)
            }
            Self::Set(set) => set.contains_as_input(input, member, lookups).then_some(1.0),
        }
    }

    pub(super) fn iter(self) -> InputIter<'a> {
        match self {
            Self::Zset(zset) => InputIter::Zset(zset.iter()),
            Self::Set(set) => InputIter::Set(set.iter()),
        }
    }
}

/// An iterator over the members of an input and their scores.
pub(super) enum InputIter<'a> {
    Empty,
    Zset(ZsetWalk<'a>),
    Set(SetIter<'a>),
}

impl<'a> Iterator for InputIter<'a> {
    type Item = Scored<'a>;

    #[inline]
    fn next(&mut self) -> Option<Scored<'a>> {
        match self {
            Self::Empty => None,
            Self::Zset(members) => members.next(),
            Self::Set(members) => Some((members.next()?, 1.0)),
        }
    }
}

/// Looks up `keys` for reading, and checks that each existing key holds a set or sorted set.
pub(super) fn find(ctx: &mut Ctx<'_>, keys: Args<'_>) -> Result<Vec<Location>, ErrorReply> {
    ctx.locate_all(keys, |entry| Input::of(entry).is_some())
}

pub(super) fn at(keyspace: &Keyspace, location: Location) -> Option<Input<'_>> {
    keyspace.entry(location).and_then(Input::of)
}
