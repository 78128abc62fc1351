//! Comparison and ordering of elements for SORT.

use core::cmp::Ordering;
use core::ops::Range;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Request;
use super::elements::Texts;
use crate::ctx::Ctx;
use crate::double;
use crate::error_reply::ErrorReply;
use crate::room::{ELEMENT_BYTES, Shortage};

/// The maximum length in bytes of a BY value that `SORT ... ALPHA` copies for each element. A
/// longer value is stored once and shared by all duplicates of the element, to save memory.
const SHARED_WEIGHT_LEN: usize = 256;

/// The values by which SORT compares the elements, which Redis calls weights.
enum Weights {
    /// Numeric weights. Ties are broken by comparing the elements as bytes.
    Numbers(Vec<f64>),
    /// The elements themselves, compared as bytes (ALPHA).
    Texts,
    /// The values of the BY pattern, compared as bytes. A missing value sorts first.
    ByValues(Vec<Option<Rc<[u8]>>>),
}

/// Returns the indices of the elements that have the positions `chosen` in sorted order.
pub(super) fn of(
    ctx: &mut Ctx<'_>,
    request: &Request<'_>,
    texts: &Texts,
    chosen: Range<usize>,
) -> Result<Vec<usize>, ErrorReply> {
    if request.unsorted {
        return Ok(chosen.collect());
    }
    let weights = weigh(ctx, request, texts)?;
    let flip = if request.descending { u64::MAX } else { 0 };
    let item = |index| (weights.prefix(texts, index) ^ flip, index);
    let mut items = Vec::from_iter((0..texts.len()).map(item));
    // Comparing the indices last gives the result of a stable sort.
    let break_tie = |a: usize, b: usize| {
        let (left, right) = if request.descending { (b, a) } else { (a, b) };
        weights.compare_rest(texts, left, right).then(a.cmp(&b))
    };
    let compare =
        |a: &(u64, usize), b: &(u64, usize)| a.0.cmp(&b.0).then_with(|| break_tie(a.1, b.1));
    if chosen.end < items.len() {
        items.select_nth_unstable_by(chosen.end, compare);
        items.truncate(chosen.end);
    }
    items.sort_unstable_by(compare);
    Ok(items.iter().skip(chosen.start).map(|it| it.1).collect())
}

fn weigh(ctx: &mut Ctx<'_>, request: &Request<'_>, texts: &Texts) -> Result<Weights, ErrorReply> {
    let all = (0..texts.len()).map(|index| texts.get(index));
    match (request.by, request.alpha) {
        (None, true) => Ok(Weights::Texts),
        (Some(by), true) => {
            // A list can repeat an element many times, and each occurrence looks up the same BY
            // value. Share long values between equal elements, because a copy for each could
            // exhaust memory.
            let mut shared = BTreeMap::new();
            let (mut weights, mut bytes) = (Vec::with_capacity(texts.len()), 0);
            for text in all {
                let weight = by.value(ctx, text).map(|value| {
                    let is_short = value.len() <= SHARED_WEIGHT_LEN;
                    let copy = || {
                        bytes += value.len() + ELEMENT_BYTES;
                        Rc::<[u8]>::from(value)
                    };
                    match is_short {
                        true => copy(),
                        false => Rc::clone(shared.entry(text).or_insert_with(copy)),
                    }
                });
                weights.push(weight);
                bytes += text.len() + ELEMENT_BYTES;
                if bytes > ctx.room().total() {
                    return Err(Shortage::new(
                        0,
                        bytes.div_ceil(weights.len()).saturating_mul(texts.len()),
                    )
                    .into());
                }
            }
            Ok(Weights::ByValues(weights))
        }
        (None, false) => all
            .map(number)
            .collect::<Result<_, _>>()
            .map(Weights::Numbers),
        (Some(by), false) => {
            let weight = |text| by.value(ctx, text).map_or(Ok(0.0), |value| number(&value));
            all.map(weight)
                .collect::<Result<_, _>>()
                .map(Weights::Numbers)
        }
    }
}

fn number(text: &[u8]) -> Result<f64, ErrorReply> {
    double::parse_weight(text).ok_or(ErrorReply::Text(
        "ERR One or more scores can't be converted into double",
    ))
}

impl Weights {
    /// Returns an integer that orders elements as their weights do. Elements with the same integer
    /// must be compared with [`Self::compare_rest`].
    fn prefix(&self, texts: &Texts, index: usize) -> u64 {
        let first_bytes = |text: &[u8]| {
            let shifted = |(at, &byte): (usize, &u8)| u64::from(byte) << (56 - 8 * at);
            let padded = || text.iter().enumerate().map(shifted).sum();
            text.first_chunk()
                .map_or_else(padded, |it| u64::from_be_bytes(*it))
        };
        match self {
            Self::Numbers(numbers) => {
                // Adding zero changes -0 to 0. The bits of a negative number sort in reverse.
                let bits = (numbers[index] + 0.0).to_bits();
                if bits >> 63 == 0 {
                    bits | 1 << 63
                } else {
                    !bits
                }
            }
            Self::Texts => first_bytes(texts.get(index)),
            Self::ByValues(values) => values[index].as_deref().map_or(0, first_bytes),
        }
    }

    fn compare_rest(&self, texts: &Texts, a: usize, b: usize) -> Ordering {
        match self {
            Self::Numbers(_) | Self::Texts => texts.get(a).cmp(texts.get(b)),
            Self::ByValues(values) => values.get(a).cmp(&values.get(b)),
        }
    }
}
