//! Validation of deserialized changes.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Deserializer};
use shoal_rdb::readable;

use crate::change::Command;
use crate::value::StreamEntry;

pub(crate) fn commands<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Command>, D::Error> {
    let commands = Vec::<Command>::deserialize(input)?;
    ensure(!commands.is_empty(), "transaction is empty").map(|()| commands)
}

pub(crate) fn args<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<Bytes>, D::Error> {
    let args: Vec<Bytes> = readable::deserialize(input)?;
    ensure(!args.is_empty(), "command is empty").map(|()| args)
}

pub(crate) fn scores<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<(Bytes, f64)>, D::Error> {
    let members: Vec<(Bytes, f64)> = readable::deserialize(input)?;
    let are_numbers = members.iter().all(|(_, score)| !score.is_nan());
    ensure(are_numbers, "score is NaN").map(|()| members)
}

pub(crate) fn entries<'de, D: Deserializer<'de>>(input: D) -> Result<Vec<StreamEntry>, D::Error> {
    let entries = Vec::<StreamEntry>::deserialize(input)?;
    let is_ordered = entries.is_sorted_by(|a, b| a.id < b.id);
    ensure(is_ordered, "stream entries are out of order").map(|()| entries)
}

fn ensure<E: Error>(is_valid: bool, error: &str) -> Result<(), E> {
    match is_valid {
        true => Ok(()),
        false => Err(E::custom(error)),
    }
}
