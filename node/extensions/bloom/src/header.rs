//! The metadata of a filter, and its encoding as the first chunk of `BF.SCANDUMP`.
//!
//! The encoding is little-endian and has no padding:
//!
//! ```text
//! filter:          items u64, sub-filters u32, options u32, expansion u32
//! each sub-filter: bytes u64, bits u64, items u64, error rate f64, bits per item f64,
//!                  hashes u32, capacity u64, exponent u8
//! ```

use crate::limits::SUB_FILTERS_MAX;
use crate::options::Options;
use crate::shape::Shape;

/// A filter without its bit arrays.
#[derive(Debug)]
pub(crate) struct Header {
    pub(crate) items: u64,
    pub(crate) options: Options,
    pub(crate) expansion: u32,
    /// The shape and the number of items of each sub-filter, oldest first.
    pub(crate) sub_filters: Vec<(Shape, u64)>,
}

impl Header {
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend(self.items.to_le_bytes());
        out.extend((self.sub_filters.len() as u32).to_le_bytes());
        out.extend(self.options.bits().to_le_bytes());
        out.extend(self.expansion.to_le_bytes());
        for (shape, items) in &self.sub_filters {
            out.extend(shape.bytes().to_le_bytes());
            out.extend(shape.bits.to_le_bytes());
            out.extend(items.to_le_bytes());
            out.extend(shape.error_rate.to_le_bytes());
            out.extend(shape.bits_per_item.to_le_bytes());
            out.extend(shape.hashes.to_le_bytes());
            out.extend(shape.capacity.to_le_bytes());
            out.push(shape.exponent);
        }
        out
    }

    /// Returns `None` unless `input` is exactly one header, whose shapes are all valid.
    pub(crate) fn decode(mut input: &[u8]) -> Option<Self> {
        let input = &mut input;
        let items = u64::from_le_bytes(take(input)?);
        let count = u32::from_le_bytes(take(input)?);
        let options = Options::from_bits(u32::from_le_bytes(take(input)?))?;
        let expansion = u32::from_le_bytes(take(input)?);
        if count as usize > SUB_FILTERS_MAX {
            return None;
        }
        let sub_filters = (0..count).map(|_| decode_sub_filter(input));
        let sub_filters = sub_filters.collect::<Option<_>>()?;
        input.is_empty().then_some(Self {
            items,
            options,
            expansion,
            sub_filters,
        })
    }
}

fn decode_sub_filter(input: &mut &[u8]) -> Option<(Shape, u64)> {
    let bytes = u64::from_le_bytes(take(input)?);
    let bits = u64::from_le_bytes(take(input)?);
    let items = u64::from_le_bytes(take(input)?);
    let shape = Shape {
        bits,
        error_rate: f64::from_le_bytes(take(input)?),
        bits_per_item: f64::from_le_bytes(take(input)?),
        hashes: u32::from_le_bytes(take(input)?),
        capacity: u64::from_le_bytes(take(input)?),
        exponent: u8::from_le_bytes(take(input)?),
    };
    shape.is_valid_for(bytes).then_some((shape, items))
}

fn take<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    let (field, rest) = input.split_first_chunk()?;
    *input = rest;
    Some(*field)
}
