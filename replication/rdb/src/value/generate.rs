//! `Arbitrary` implementations, which generate only values that a server could store.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use arbitrary::{Arbitrary, Result, Unstructured};
use bytes::Bytes;

use crate::{Attributes, FieldWithTtl, StreamId, Value, check};

/// The latest expiry time that a hash field can have, in milliseconds since the Unix epoch.
const FIELD_TIME_MAX: i64 = (1 << 48) - 1;

/// Generates a string, or a nonempty list, set, sorted set or hash, but no stream.
impl<'a> Arbitrary<'a> for Value {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Ok(match input.int_in_range(0..=5)? {
            0u8 => Self::String(bytes(input)?),
            1 => {
                let mut elements = Vec::from([bytes(input)?]);
                while input.arbitrary()? {
                    elements.push(bytes(input)?);
                }
                Self::List(check::list_elements(&elements))
            }
            2 => Self::Set(members(input, |_| Ok(()))?.into_keys().collect()),
            3 => Self::Zset(members(input, score)?.into_iter().collect()),
            4 => Self::Hash(members(input, bytes)?.into_iter().collect()),
            _ => {
                let mut fields = Vec::new();
                for (field, value) in members(input, bytes)? {
                    let has_ttl = fields.is_empty() || input.arbitrary()?;
                    let expire_at = has_ttl.then_some(input.int_in_range(1..=FIELD_TIME_MAX)?);
                    fields.push(FieldWithTtl {
                        field,
                        value,
                        expire_at,
                    });
                }
                Self::TimedHash(fields)
            }
        })
    }
}

impl<'a> Arbitrary<'a> for StreamId {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self::from_bytes)
    }
}

impl<'a> Arbitrary<'a> for Attributes {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Ok(Self {
            expire_at: input.arbitrary()?,
            idle_secs: input.arbitrary()?,
            freq: input.arbitrary()?,
        })
    }
}

fn bytes(input: &mut Unstructured<'_>) -> Result<Bytes> {
    input.arbitrary().map(Bytes::copy_from_slice)
}

fn score(input: &mut Unstructured<'_>) -> Result<f64> {
    let score = f64::arbitrary(input)?;
    Ok(if score.is_nan() { 0.0 } else { score })
}

/// Generates one or more distinct members, each with a value.
fn members<T>(
    input: &mut Unstructured<'_>,
    value: fn(&mut Unstructured<'_>) -> Result<T>,
) -> Result<BTreeMap<Bytes, T>> {
    let mut members = BTreeMap::new();
    while members.is_empty() || input.arbitrary()? {
        members.insert(bytes(input)?, value(input)?);
    }
    Ok(members)
}
