//! Union, intersection and difference of sorted sets.

use hashbrown::hash_table::{Entry, HashTable};
use shoal_rdb::listpack::Element;

use super::inputs::{Input, InputIter};
use crate::commands::is_word;
use crate::encodings::lookups::Lookups;
use crate::encodings::zset::Scored;
use crate::hashing::KeyHasher;

/// How scores of the same member are combined.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Aggregate {
    #[default]
    Sum,
    Min,
    Max,
    /// Sums the weights of the sets that contain the member, ignoring its scores.
    Count,
}

impl Aggregate {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let all = [
            ("SUM", Self::Sum),
            ("MIN", Self::Min),
            ("MAX", Self::Max),
            ("COUNT", Self::Count),
        ];
        let found = all.into_iter().find(|(name, _)| is_word(word, name));
        found.map(|(_, aggregate)| aggregate)
    }

    /// Returns the contribution of a member with `score` in a set with `weight`.
    fn weigh(self, score: f64, weight: f64) -> f64 {
        match self {
            Self::Count => weight,
            Self::Sum | Self::Min | Self::Max => score * weight,
        }
    }

    /// Combines two scores. The sum of opposite infinities is 0.
    fn apply(self, a: f64, b: f64) -> f64 {
        match self {
            Self::Sum | Self::Count => nan_to_zero(a + b),
            Self::Min if b < a => b,
            Self::Max if b > a => b,
            Self::Min | Self::Max => a,
        }
    }
}

fn nan_to_zero(score: f64) -> f64 {
    if score.is_nan() { 0.0 } else { score }
}

/// An input set, which is `None` for a missing key, and the factor applied to its scores.
#[derive(Clone, Copy, Debug)]
pub(super) struct Source<'a> {
    pub(super) input: Option<Input<'a>>,
    pub(super) weight: f64,
}

impl<'a> Source<'a> {
    pub(super) fn len(&self) -> usize {
        self.input.map_or(0, Input::len)
    }

    pub(super) fn iter(self) -> InputIter<'a> {
        self.input.map_or(InputIter::Empty, Input::iter)
    }

    /// Returns the score of `member`. `input` identifies this source in `lookups`.
    pub(super) fn score(
        &self,
        input: usize,
        member: Element<'_>,
        lookups: &mut Lookups<'_>,
    ) -> Option<f64> {
        self.input?.score(input, member, lookups)
    }
}

/// Returns the members that are in any source, in no particular order.
pub(super) fn union<'a>(
    sources: &[Source<'a>],
    aggregate: Aggregate,
    hasher: &KeyHasher,
) -> Vec<Scored<'a>> {
    let capacity = sources.iter().map(Source::len).max().unwrap_or(0) * 2;
    let mut result = Vec::<Scored<'a>>::with_capacity(capacity);
    // The hash of each member, and its index in `result`.
    let mut seen = HashTable::<(u64, usize)>::with_capacity(capacity);
    let (mut digits, mut other_digits) = (itoa::Buffer::new(), itoa::Buffer::new());
    for source in sources {
        source.iter().for_each(|(member, score)| {
            let score = nan_to_zero(aggregate.weigh(score, source.weight));
            let text = member.text(&mut digits);
            let hash = hasher.hash(text);
            let is_equal = |it: &(u64, usize)| result[it.1].0.text(&mut other_digits) == text;
            match seen.entry(hash, is_equal, |it| it.0) {
                Entry::Occupied(entry) => {
                    let sum = &mut result[entry.get().1].1;
                    *sum = aggregate.apply(*sum, score);
                }
                Entry::Vacant(entry) => {
                    entry.insert((hash, result.len()));
                    result.push((member, score));
                }
            }
        });
    }
    result
}

/// Returns the members that are in all sources, in the order of the first.
pub(super) fn intersection<'a>(
    sources: &[Source<'a>],
    aggregate: Aggregate,
    hasher: &KeyHasher,
) -> Vec<Scored<'a>> {
    let mut result = Vec::new();
    let Some((first, others)) = sources.split_first() else {
        return result;
    };
    let mut lookups = Lookups::new(hasher);
    first.iter().for_each(|(member, score)| {
        let start = nan_to_zero(aggregate.weigh(score, first.weight));
        let combined = others
            .iter()
            .enumerate()
            .try_fold(start, |sum, (input, other)| {
                let score = other.score(input, member, &mut lookups)?;
                Some(aggregate.apply(sum, aggregate.weigh(score, other.weight)))
            });
        result.extend(combined.map(|score| (member, score)));
    });
    result
}

/// Returns the members of the first source that are in none of the others.
pub(super) fn difference<'a>(sources: &[Source<'a>], hasher: &KeyHasher) -> Vec<Scored<'a>> {
    let Some((first, others)) = sources.split_first() else {
        return Vec::new();
    };
    let mut lookups = Lookups::new(hasher);
    let is_kept = |it: &Scored<'_>| {
        others
            .iter()
            .enumerate()
            .all(|(input, other)| other.score(input, it.0, &mut lookups).is_none())
    };
    first.iter().filter(is_kept).collect()
}
