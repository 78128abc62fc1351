//! Read-only access to sorted sets.

use core::ops::Range as Ranks;

use rand_core::Rng;
use shoal_rdb::listpack::Element;

use super::range::{self, Range};
use super::tree::{MemberWalk, ZsetTree};
use super::{score, small};
use crate::encodings::lookups::Lookups;
use crate::encodings::pack::{PackIter, PackRef};
use crate::hashing::KeyHasher;

/// A read-only view of a sorted set in any encoding.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ZsetRef<'a> {
    Pack(PackRef<'a>),
    Tree(&'a ZsetTree),
}

impl<'a> ZsetRef<'a> {
    #[inline]
    pub(crate) fn len(self) -> usize {
        match self {
            Self::Pack(pack) => pack.len() / 2,
            Self::Tree(tree) => tree.len(),
        }
    }

    #[inline]
    pub(crate) fn score(self, member: &[u8], hasher: &KeyHasher) -> Option<f64> {
        match self {
            Self::Pack(pack) => small::find(pack, member).map(|found| found.score),
            Self::Tree(tree) => tree.score(member, hasher),
        }
    }

    /// Like [`Self::score`], for one of many lookups in input number `input` of a command.
    #[inline]
    pub(crate) fn score_as_input(
        self,
        input: usize,
        member: &[u8],
        lookups: &mut Lookups<'_>,
    ) -> Option<f64> {
        match self {
            Self::Pack(pack) => {
                let at = lookups.find(input, pack, true, member)?;
                next_pair(&mut pack.iter_from(at)).map(|(_, score)| score)
            }
            Self::Tree(tree) => tree.score(member, lookups.hasher),
        }
    }

    /// Returns the rank of a member, counted from the lowest score, and its score.
    pub(crate) fn rank(self, member: &[u8], hasher: &KeyHasher) -> Option<(usize, f64)> {
        match self {
            Self::Pack(pack) => pack
                .find_pair(member)
                .map(|pair| (pair.index, score::of(pair.value))),
            Self::Tree(tree) => tree.rank(member, hasher),
        }
    }

    /// Returns the ranks of the members in `range`.
    pub(crate) fn ranks(self, range: &Range<'_>) -> Ranks<usize> {
        match range {
            Range::Ranks(first, last) => range::ranks(*first, *last, self.len()),
            Range::Scores(range) => self.between(
                |_, score| range.is_below(score),
                |_, score| range.is_not_above(score),
                |tree, below| tree.seek_score(|score| range_side(range, score, below)),
            ),
            Range::Lex(range) => self.between(
                |text, _| range.is_below(text),
                |text, _| range.is_not_above(text),
                |tree, below| {
                    tree.seek_text(|text| {
                        if below {
                            range.is_below(text)
                        } else {
                            range.is_not_above(text)
                        }
                    })
                },
            ),
        }
    }

    /// Returns the ranks of the members within a score range or a lexicographical range. The
    /// closures define the range:
    ///
    /// - `below` returns `true` for a member before the range (listpack encoding).
    /// - `not_above` returns `true` for a member that is not after the range (listpack encoding).
    /// - `seek` returns the start rank if passed `true`, and the end rank otherwise (tree
    ///   encoding).
    fn between(
        self,
        below: impl Fn(&[u8], f64) -> bool,
        not_above: impl Fn(&[u8], f64) -> bool,
        seek: impl Fn(&ZsetTree, bool) -> usize,
    ) -> Ranks<usize> {
        match self {
            Self::Pack(pack) => {
                let mut digits = itoa::Buffer::new();
                let mut ranks = 0..0;
                for (member, score) in small::pairs(pack) {
                    let text = member.text(&mut digits);
                    if ranks.is_empty() && below(text, score) {
                        ranks = ranks.start + 1..ranks.end + 1;
                    } else if not_above(text, score) {
                        ranks.end += 1;
                    } else {
                        break;
                    }
                }
                ranks
            }
            Self::Tree(tree) => {
                let (start, end) = (seek(tree, true), seek(tree, false));
                start.min(end)..end
            }
        }
    }

    /// Returns whether a replica could find other members in `range`. A range of names needs equal
    /// scores, and otherwise each encoding searches in its own way.
    pub(crate) fn depends_on_encoding(self, range: &Range<'_>) -> bool {
        matches!(range, Range::Lex(_)) && !self.has_equal_scores()
    }

    pub(super) fn has_equal_scores(self) -> bool {
        let score = |reverse| Some(self.walk(0..self.len(), reverse).next()?.1);
        score(false) == score(true)
    }

    /// Iterates over the members and scores in `ranks`, descending if `reverse` is set.
    pub(crate) fn walk(self, ranks: Ranks<usize>, reverse: bool) -> ZsetWalk<'a> {
        let left = ranks.len();
        let steps = match self {
            Self::Pack(pack) => {
                let at = pack.position_of(ranks.start * 2);
                let up = pack.iter_from(at);
                if reverse {
                    let mut up = core::iter::from_fn({
                        let mut up = up;
                        move || next_pair(&mut up)
                    });
                    let mut listed = Vec::with_capacity(left);
                    listed.extend(up.by_ref().take(left));
                    Steps::Listed(listed)
                } else {
                    Steps::Pack(up)
                }
            }
            Self::Tree(tree) => {
                let first = if reverse {
                    ranks.end.wrapping_sub(1)
                } else {
                    ranks.start
                };
                Steps::Tree(tree.walk(first, reverse))
            }
        };
        ZsetWalk { steps, left }
    }

    /// Iterates over all members and scores in ascending order.
    pub(crate) fn iter(self) -> ZsetWalk<'a> {
        self.walk(0..self.len(), false)
    }

    pub(crate) fn random<R: Rng>(self, rng: &mut R) -> Option<(Element<'a>, f64)> {
        let len = self.len();
        let rank = ((u128::from(rng.next_u64()) * len as u128) >> 64) as usize;
        self.walk(rank..len.min(rank + 1), false).next()
    }
}

fn range_side(range: &range::ScoreRange, score: f64, below: bool) -> bool {
    if below {
        range.is_below(score)
    } else {
        range.is_not_above(score)
    }
}

#[inline(always)]
fn next_pair<'a>(elements: &mut PackIter<'a>) -> Option<(Element<'a>, f64)> {
    Some((elements.next()?, score::of(elements.next()?)))
}

#[derive(Clone, Debug)]
pub(crate) struct ZsetWalk<'a> {
    steps: Steps<'a>,
    left: usize,
}

#[derive(Clone, Debug)]
enum Steps<'a> {
    Pack(PackIter<'a>),
    /// Descending iteration over a small sorted set. Its encoding can only be read forward, so the
    /// members are collected first and then popped from the end.
    Listed(Vec<(Element<'a>, f64)>),
    Tree(MemberWalk<'a>),
}

impl<'a> Iterator for ZsetWalk<'a> {
    type Item = (Element<'a>, f64);

    #[inline(always)]
    fn next(&mut self) -> Option<Self::Item> {
        self.left = self.left.checked_sub(1)?;
        match &mut self.steps {
            Steps::Pack(elements) => next_pair(elements),
            Steps::Listed(listed) => listed.pop(),
            Steps::Tree(walk) => walk.next().map(|(text, score)| (Element::Str(text), score)),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.left, Some(self.left))
    }
}

impl ExactSizeIterator for ZsetWalk<'_> {}
