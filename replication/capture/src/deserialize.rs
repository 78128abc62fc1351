//! Validation of deserialized changes.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer};

use crate::value::StreamEntry;

pub(crate) fn nonempty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
) -> Result<Vec<T>, D::Error> {
    checked(input, "transaction or command is empty", |all| {
        !all.is_empty()
    })
}

pub(crate) fn scores<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<(Bytes, f64)>, D::Error> {
    checked(input, "score is NaN", |all: &[(Bytes, f64)]| {
        all.iter().all(|(_, score)| !score.is_nan())
    })
}

pub(crate) fn entries<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<StreamEntry>, D::Error> {
    checked(
        input,
        "stream entries are out of order",
        |all: &[StreamEntry]| all.is_sorted_by(|a, b| a.id < b.id),
    )
}

fn checked<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    input: D,
    error: &str,
    is_valid: fn(&[T]) -> bool,
) -> Result<Vec<T>, D::Error> {
    let all = Vec::deserialize(input)?;
    if is_valid(&all) {
        Ok(all)
    } else {
        Err(Error::custom(error))
    }
}
