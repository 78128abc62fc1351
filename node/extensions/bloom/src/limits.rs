//! The limits of a filter, and the reasons why a filter cannot be built.

/// Maximum total size of the bit arrays that clients can allocate for one filter. With the metadata
/// of [`SUB_FILTERS_MAX`] sub-filters, the DUMP payload stays below the host's limit of 500 MiB.
pub(crate) const BYTES_MAX: u64 = 499 << 20;

/// Maximum number of sub-filters. Each sub-filter halves the error rate, and any rate below 1
/// underflows to zero after 1075 halvings, so Redis cannot build a longer chain either.
pub(crate) const SUB_FILTERS_MAX: usize = 1075;

/// Maximum number of hashes in one sub-filter: the number for the smallest positive error rate.
pub(crate) const HASHES_MAX: u32 = 1075;

/// The reason why a filter cannot be created, loaded or extended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum BuildError {
    /// The parameters are inconsistent or out of range.
    Invalid,
    /// The bit arrays would exceed the size limit.
    TooLarge,
    /// The allocator refused a bit array.
    OutOfMemory,
    /// A non-scaling filter has reached its capacity.
    Full,
}
