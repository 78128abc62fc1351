//! The dimensions of a sub-filter, and their derivation from a capacity and an error rate.

use crate::limits::{BuildError, HASHES_MAX};
use crate::options::Options;

// Redis truncates both constants to 15 digits. The exact values would give one hash fewer for an
// error rate that is a power of two, and a replica would then set different bits.
#[expect(clippy::approx_constant, reason = "must equal the constant of Redis")]
const LN_2: f64 = 0.693_147_180_559_945;
const LN_2_SQUARED: f64 = 0.480_453_013_918_201;

/// The parameters of a sub-filter that are fixed at its creation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Shape {
    /// The number of items at which the sub-filter is full.
    pub(crate) capacity: u64,
    /// The intended false-positive rate of the full sub-filter.
    pub(crate) error_rate: f64,
    pub(crate) bits_per_item: f64,
    /// The number of bits that each item sets.
    pub(crate) hashes: u32,
    /// The length of the bit array.
    pub(crate) bits: u64,
    /// If not zero, items use only the first `2^exponent` bits.
    pub(crate) exponent: u8,
}

impl Shape {
    /// Sizes a sub-filter. Commands replicate verbatim, so every operation and every rounding here
    /// must give the same result as in Redis.
    pub(crate) fn new(
        capacity: u64,
        error_rate: f64,
        options: Options,
    ) -> Result<Self, BuildError> {
        if capacity == 0 || !is_error_rate(error_rate) {
            return Err(BuildError::Invalid);
        }
        let bits_per_item = -(error_rate.ln() / LN_2_SQUARED);
        let needed = capacity as f64 * bits_per_item;
        let power_of_two = |exponent: u64| match exponent {
            0..64 => Ok((1u64 << exponent, exponent as u8)),
            _ => Err(BuildError::Invalid),
        };
        let (capacity, bits, exponent) = if options.has(Options::CAPACITY_IS_EXPONENT) {
            let (bits, exponent) = power_of_two(capacity)?;
            ((bits as f64 / bits_per_item) as u64, bits, exponent)
        } else if options.has(Options::EXACT_SIZE) {
            (capacity, (needed as u64).max(1), 0)
        } else {
            let (bits, exponent) = power_of_two((needed as u64).max(1).ilog2() as u64 + 1)?;
            let spare_items = ((bits as f64 - needed).trunc() / bits_per_item) as u64;
            (capacity.saturating_add(spare_items), bits, exponent)
        };
        let bits = bits.checked_next_multiple_of(64);
        Ok(Self {
            capacity,
            error_rate,
            bits_per_item,
            hashes: hashes_for(bits_per_item),
            bits: bits.ok_or(BuildError::TooLarge)?,
            exponent,
        })
    }

    /// Returns whether an untrusted shape is consistent, and describes an array of `bytes` bytes.
    pub(crate) fn is_valid_for(&self, bytes: u64) -> bool {
        is_error_rate(self.error_rate)
            && (1..=HASHES_MAX).contains(&self.hashes)
            && self.hashes == hashes_for(self.bits_per_item)
            && bytes.checked_mul(8) == Some(self.bits)
            && self.exponent < 64
            && self.bits >= 1 << self.exponent
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.bits / 8
    }

    /// Returns the number of bits that items use.
    pub(crate) fn modulus(&self) -> u64 {
        match self.exponent {
            0 => self.bits,
            exponent => 1 << exponent,
        }
    }
}

/// Returns whether `rate` is strictly between 0 and 1.
pub(crate) fn is_error_rate(rate: f64) -> bool {
    rate > 0.0 && rate < 1.0
}

fn hashes_for(bits_per_item: f64) -> u32 {
    (LN_2 * bits_per_item).ceil() as u32
}
