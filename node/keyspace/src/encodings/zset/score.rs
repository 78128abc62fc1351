//! The encoding of scores in small (listpack-encoded) sorted sets. A score is stored as an integer
//! if possible, and otherwise as a string that parses back to the same `f64`.

use shoal_rdb::listpack::Element;
use shoal_resp::push_double;

use crate::double;
use crate::options::Options;

/// Integral scores up to this magnitude (2^62) are stored as integers.
const INTEGER_MAX: f64 = 4_611_686_018_427_387_904.0;

/// Returns the score as an integer if it has no fractional part and its magnitude is at most 2^62.
/// Negative zero becomes 0.
pub(super) fn as_integer(score: f64) -> Option<i64> {
    let number = score as i64;
    (score.abs() <= INTEGER_MAX && number as f64 == score).then_some(number)
}

/// Formats a score for storage in a listpack-encoded sorted set.
pub(super) fn to_text(score: f64, options: &Options) -> Vec<u8> {
    if let Some(number) = as_integer(score) {
        return itoa::Buffer::new().format(number).into();
    }
    if options.encodings_of_7_0 && score.is_finite() {
        return shoal_resp::seventeen_digits(score);
    }
    let mut text = Vec::with_capacity(24);
    push_double(&mut text, score);
    text
}

/// Parses a stored score. Returns `None` if it is not a number.
#[inline]
pub(super) fn checked(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Int(number) => Some(number as f64),
        Element::Str(text) => double::parse_limit(text),
    }
}

/// Parses a stored score that is known to be valid.
#[inline]
pub(super) fn of(element: Element<'_>) -> f64 {
    checked(element).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_score_uses_shortest_form_by_default_and_17_digits_for_redis_7_0() {
        let new = Options::default();
        let old = Options {
            encodings_of_7_0: true,
            ..Options::default()
        };
        for (score, text, old_text) in [
            (0.0, "0", "0"),
            (-0.0, "0", "0"),
            (-3.0, "-3", "-3"),
            (0.1, "0.1", "0.10000000000000001"),
            (1e17, "100000000000000000", "100000000000000000"),
            (1e19, "1e+19", "1e+19"),
            (1.5e300, "1.5e+300", "1.5000000000000001e+300"),
            (f64::INFINITY, "inf", "inf"),
            (f64::NEG_INFINITY, "-inf", "-inf"),
        ] {
            assert_eq!(to_text(score, &new), text.as_bytes());
            assert_eq!(to_text(score, &old), old_text.as_bytes());
        }
    }
}
