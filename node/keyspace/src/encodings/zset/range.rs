//! Ranges of sorted set members by rank, by score or in lexicographical order.

use core::ops::Bound;

use crate::double;

pub(crate) type ScoreLimit = Bound<f64>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct ScoreRange {
    pub(crate) min: ScoreLimit,
    pub(crate) max: ScoreLimit,
}

impl ScoreRange {
    /// Parses two bounds such as `1.5`, `(1.5` or `-inf`. Returns `None` if either is invalid.
    pub(crate) fn parse(min: &[u8], max: &[u8]) -> Option<Self> {
        let limit = |text: &[u8]| match text {
            [b'(', number @ ..] => double::parse_limit(number).map(Bound::Excluded),
            number => double::parse_limit(number).map(Bound::Included),
        };
        Some(Self {
            min: limit(min)?,
            max: limit(max)?,
        })
    }

    /// Returns `true` if `score` is too low to be in the range.
    #[inline]
    pub(crate) fn is_below(&self, score: f64) -> bool {
        match self.min {
            Bound::Included(min) => score < min,
            Bound::Excluded(min) => score <= min,
            Bound::Unbounded => false,
        }
    }

    /// Returns `true` if `score` satisfies the range's upper bound. The lower bound is not checked.
    #[inline]
    pub(crate) fn is_not_above(&self, score: f64) -> bool {
        match self.max {
            Bound::Included(max) => score <= max,
            Bound::Excluded(max) => score < max,
            Bound::Unbounded => true,
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum LexLimit<'a> {
    /// `-`: less than every string.
    Lowest,
    /// `+`: greater than every string.
    Highest,
    /// An inclusive bound, written as `[text`.
    Including(&'a [u8]),
    /// An exclusive bound, written as `(text`.
    Excluding(&'a [u8]),
}

impl<'a> LexLimit<'a> {
    fn parse(text: &'a [u8]) -> Option<Self> {
        match text {
            // Redis compares `-` and `+` as C strings, so it ignores anything after a NUL byte.
            [b'-'] | [b'-', 0, ..] => Some(Self::Lowest),
            [b'+'] | [b'+', 0, ..] => Some(Self::Highest),
            [b'[', text @ ..] => Some(Self::Including(text)),
            [b'(', text @ ..] => Some(Self::Excluding(text)),
            _ => None,
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct LexRange<'a> {
    pub(crate) min: LexLimit<'a>,
    pub(crate) max: LexLimit<'a>,
}

impl<'a> LexRange<'a> {
    /// Parses two bounds. Returns `None` unless each is `-`, `+`, `[text` or `(text`.
    pub(crate) fn parse(min: &'a [u8], max: &'a [u8]) -> Option<Self> {
        Some(Self {
            min: LexLimit::parse(min)?,
            max: LexLimit::parse(max)?,
        })
    }

    /// Returns `true` if `text` sorts before the start of the range.
    pub(crate) fn is_below(&self, text: &[u8]) -> bool {
        match self.min {
            LexLimit::Lowest => false,
            LexLimit::Highest => true,
            LexLimit::Including(min) => text < min,
            LexLimit::Excluding(min) => text <= min,
        }
    }

    /// Returns `true` if `text` satisfies the range's upper bound. The lower bound is not checked.
    pub(crate) fn is_not_above(&self, text: &[u8]) -> bool {
        match self.max {
            LexLimit::Lowest => false,
            LexLimit::Highest => true,
            LexLimit::Including(max) => text <= max,
            LexLimit::Excluding(max) => text < max,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Range<'a> {
    /// An inclusive range of ranks. Negative ranks count from the end.
    Ranks(i64, i64),
    Scores(ScoreRange),
    Lex(LexRange<'a>),
}

/// Converts inclusive ranks, where negative ones count from the end, to a half-open range that is
/// clamped to `len`.
pub(crate) fn ranks(first: i64, last: i64, len: usize) -> core::ops::Range<usize> {
    let from_start = |rank: i64| match usize::try_from(rank) {
        Ok(rank) => Some(rank),
        Err(_) => len.checked_sub(usize::try_from(rank.unsigned_abs()).unwrap_or(usize::MAX)),
    };
    let first = from_start(first).unwrap_or(0);
    let end = from_start(last).map_or(0, |last| last.saturating_add(1).min(len));
    first.min(end)..end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn negative_ranks_count_from_end_and_are_clamped() {
        for (first, last, expected) in [
            (0, -1, 0..10),
            (2, 4, 2..5),
            (-3, -1, 7..10),
            (-100, 1, 0..2),
            (0, 100, 0..10),
            (5, 3, 4..4),
            (10, 20, 10..10),
            (0, -100, 0..0),
            (i64::MIN, i64::MAX, 0..10),
            (i64::MAX, i64::MAX, 10..10),
        ] {
            let ranks = ranks(first, last, 10);
            assert_eq!(
                (ranks.len(), ranks.is_empty()),
                (expected.len(), expected.is_empty())
            );
            assert!(expected.is_empty() || ranks == expected, "{first} {last}");
        }
    }

    #[test]
    fn exclusive_bounds_exclude_their_endpoint() {
        let range = ScoreRange::parse(b"(1", b"2").unwrap();
        let inside = |score| !range.is_below(score) && range.is_not_above(score);
        assert_eq!([1.0, 1.5, 2.0, 2.5].map(inside), [false, true, true, false]);
        assert_eq!(ScoreRange::parse(b"((1", b"2"), None);
        let range = LexRange::parse(b"(a", b"+").unwrap();
        let inside = |text: &[u8]| !range.is_below(text) && range.is_not_above(text);
        assert_eq!([&b"a"[..], b"aa", b"\xff"].map(inside), [false, true, true]);
        for wrong in [&b""[..], b"a", b"-a", b"++"] {
            assert_eq!(LexRange::parse(wrong, b"+"), None);
        }
    }
}
