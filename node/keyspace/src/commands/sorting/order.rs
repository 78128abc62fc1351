//! Comparison and ordering of elements for SORT.

use core::cmp::Ordering;
use std::collections::BTreeMap;
use std::rc::Rc;

use super::Request;
use super::elements::{Elements, Texts};
use crate::ctx::Ctx;
use crate::double;
use crate::error_reply::ErrorReply;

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

/// Returns the indices of the elements in sorted order.
pub(super) fn of(
    ctx: &mut Ctx<'_>,
    request: &Request<'_>,
    elements: &Elements,
) -> Result<Vec<usize>, ErrorReply> {
    let texts = &elements.texts;
    let mut order: Vec<usize> = (0..texts.len()).collect();
    if request.unsorted {
        return Ok(order);
    }
    let weights = weigh(ctx, request, texts)?;
    order.sort_by(|&a, &b| {
        let order = weights.compare(texts, a, b);
        if request.descending {
            order.reverse()
        } else {
            order
        }
    });
    Ok(order)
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
            let weight = |text| {
                let value = by.value(ctx, text)?;
                if value.len() <= SHARED_WEIGHT_LEN {
                    return Some(Rc::from(value));
                }
                Some(Rc::clone(
                    shared.entry(text).or_insert_with(|| Rc::from(value)),
                ))
            };
            Ok(Weights::ByValues(all.map(weight).collect()))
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
    fn compare(&self, texts: &Texts, a: usize, b: usize) -> Ordering {
        match self {
            Self::Numbers(numbers) => {
                let order = numbers.get(a).partial_cmp(&numbers.get(b));
                order
                    .unwrap_or(Ordering::Equal)
                    .then_with(|| texts.get(a).cmp(texts.get(b)))
            }
            Self::Texts => texts.get(a).cmp(texts.get(b)),
            Self::ByValues(values) => values.get(a).cmp(&values.get(b)),
        }
    }
}
