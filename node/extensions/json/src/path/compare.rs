//! Equality and order of values.

use std::cmp::Ordering;

use shoal_keyspace::extension::Error;

use crate::limits::Budget;
use crate::tree::{Kind, Value};

/// Whether an integer can equal a float.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Numbers {
    ByValue,
    ByTypeAndValue,
}

/// Returns whether two values are equal. The order of members does not matter.
pub(crate) fn equal(
    a: Value<'_>,
    b: Value<'_>,
    numbers: Numbers,
    budget: &mut Budget,
) -> Result<bool, Error> {
    budget.spend(1)?;
    let kind = a.kind();
    if kind != b.kind() {
        return Ok(false);
    }
    let by_value = numbers == Numbers::ByValue && (kind == Kind::Number || a.is_container());
    if !by_value && a.text_len() != b.text_len() {
        return Ok(false);
    }
    if !a.is_container() {
        budget.spend(a.text_len() / 256)?;
        return Ok(match by_value {
            true => order(a, b, budget)? == Some(Ordering::Equal),
            false => a.to_text() == b.to_text(),
        });
    }
    budget.spend(a.lookup_steps() + b.lookup_steps())?;
    if a.len() != b.len() {
        return Ok(false);
    }
    for ((name, a), (b_name, mut other)) in a.items().zip(b.items()) {
        budget.spend(name.len().max(b_name.len()) / 64)?;
        if name != b_name {
            budget.spend(b.lookup_steps())?;
            match b.member(name) {
                Some((_, member)) => other = member,
                None => return Ok(false),
            }
        }
        if !equal(a, other, numbers, budget)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns the order of two scalars of the same kind, and otherwise `None`.
pub(super) fn order(
    a: Value<'_>,
    b: Value<'_>,
    budget: &mut Budget,
) -> Result<Option<Ordering>, Error> {
    budget.spend(1)?;
    Ok(match (a.kind(), b.kind()) {
        (Kind::Null, Kind::Null) => Some(Ordering::Equal),
        (Kind::Boolean, Kind::Boolean) => Some(a.is_true().cmp(&b.is_true())),
        (Kind::Number, Kind::Number) => a.number().zip(b.number()).and_then(|(a, b)| a.compare(b)),
        (Kind::String, Kind::String) => {
            budget.spend((a.text_len() + b.text_len()) / 16)?;
            Some(a.string().cmp(&b.string()))
        }
        _ => None,
    })
}
