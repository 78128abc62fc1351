//! Parsing of sorted set scores. NaN is rejected because it has no defined order.

use crate::listpack::Element;

/// Returns the score in a listpack or ziplist element, or `None` if it is not a valid score.
#[inline(always)]
#[must_use]
pub fn of_element(element: Element<'_>) -> Option<f64> {
    match element {
        Element::Int(number) => Some(number as f64),
        Element::Str(text) => of_text(text),
    }
}

pub(crate) fn of_text(text: &[u8]) -> Option<f64> {
    let score: f64 = core::str::from_utf8(text).ok()?.parse().ok()?;
    valid(score)
}

pub(crate) fn valid(score: f64) -> Option<f64> {
    if score.is_nan() { None } else { Some(score) }
}
