//! The option flags of a filter, with the bit values of the stored formats.

/// The flags that select a filter's hash function and its rule for sizing sub-filters.
///
/// Commands create only filters with [`Self::EXACT_SIZE`] and [`Self::HASH_64`]. Filters without
/// them come from early versions of RedisBloom.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options(u32);

impl Options {
    /// The number of bits is not rounded up to a power of two.
    pub(crate) const EXACT_SIZE: u32 = 1;
    /// A requested capacity is the base-2 logarithm of the number of bits. Overrides `EXACT_SIZE`.
    pub(crate) const CAPACITY_IS_EXPONENT: u32 = 2;
    /// Hashes have 64 bits instead of 32.
    pub(crate) const HASH_64: u32 = 4;
    /// A full filter refuses new items instead of adding a sub-filter.
    pub(crate) const NON_SCALING: u32 = 8;

    const ALL: u32 =
        Self::EXACT_SIZE | Self::CAPACITY_IS_EXPONENT | Self::HASH_64 | Self::NON_SCALING;

    /// Returns the options of a new filter.
    pub(crate) fn new(is_scaling: bool) -> Self {
        let scaling = if is_scaling { 0 } else { Self::NON_SCALING };
        Self(Self::EXACT_SIZE | Self::HASH_64 | scaling)
    }

    /// Returns `None` if `bits` has an unknown flag.
    pub(crate) fn from_bits(bits: u32) -> Option<Self> {
        (bits & !Self::ALL == 0).then_some(Self(bits))
    }

    pub(crate) fn bits(self) -> u32 {
        self.0
    }

    pub(crate) fn has(self, flag: u32) -> bool {
        self.0 & flag != 0
    }
}
