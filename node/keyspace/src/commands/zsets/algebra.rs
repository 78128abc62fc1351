//! Union, intersection and difference of sorted sets.

use shoal_rdb::listpack::Element;

use super::inputs::Input;
use crate::commands::is_word;
use crate::encodings::context::EditContext;
use crate::encodings::zset::{Full, ZsetTree};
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

    pub(super) fn iter(self) -> impl Iterator<Item = (Element<'a>, f64)> {
        self.input.into_iter().flat_map(Input::iter)
    }

    pub(super) fn score(&self, member: Element<'_>, hasher: &KeyHasher) -> Option<f64> {
        self.input?.score(member, hasher)
    }
}

pub(super) fn union(
    sources: &[Source<'_>],
    aggregate: Aggregate,
    context: EditContext<'_>,
) -> Result<ZsetTree, Full> {
    let (mut result, mut digits) = (ZsetTree::default(), itoa::Buffer::new());
    for source in sources {
        for (member, score) in source.iter() {
            let (text, mut score) = (
                member.text(&mut digits),
                nan_to_zero(aggregate.weigh(score, source.weight)),
            );
            if let Some(old) = result.score(text, context.hasher) {
                score = aggregate.apply(old, score);
            }
            result.overwrite(text, score, context.hasher)?;
        }
    }
    Ok(result)
}

pub(super) fn intersection(
    sources: &[Source<'_>],
    aggregate: Aggregate,
    context: EditContext<'_>,
) -> Result<ZsetTree, Full> {
    let (mut result, mut digits) = (ZsetTree::default(), itoa::Buffer::new());
    let Some((first, others)) = sources.split_first() else {
        return Ok(result);
    };
    for (member, score) in first.iter() {
        let start = nan_to_zero(aggregate.weigh(score, first.weight));
        let combined = others.iter().try_fold(start, |sum, other| {
            let score = other.score(member, context.hasher)?;
            Some(aggregate.apply(sum, aggregate.weigh(score, other.weight)))
        });
        if let Some(score) = combined {
            result.overwrite(member.text(&mut digits), score, context.hasher)?;
        }
    }
    Ok(result)
}

pub(super) fn difference(
    sources: &[Source<'_>],
    context: EditContext<'_>,
) -> Result<ZsetTree, Full> {
    let (mut result, mut digits) = (ZsetTree::default(), itoa::Buffer::new());
    let Some((first, others)) = sources.split_first() else {
        return Ok(result);
    };
    for (member, score) in first.iter() {
        let elsewhere = |other: &Source<'_>| other.score(member, context.hasher).is_some();
        if !others.iter().any(elsewhere) {
            result.overwrite(member.text(&mut digits), score, context.hasher)?;
        }
    }
    Ok(result)
}
