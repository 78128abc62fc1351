//! The checksum of RDB files and DUMP payloads: CRC-64 with the Jones polynomial, reflected, with
//! an initial value of zero.
//!
//! With the `std` feature, long inputs use the CPU's carry-less multiplication. All other inputs
//! use slice-by-16 lookup tables (32 KiB).

use crc::{CRC_64_REDIS, Crc, Table};

static CRC: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// A running checksum.
///
/// ```
/// use shoal_rdb::Crc64;
///
/// let mut crc = Crc64::new();
/// crc.update(b"12345");
/// crc.update(b"6789");
/// assert_eq!(crc.value(), 0xe9c6_d914_c4b8_d9ca);
/// assert_eq!(crc.value(), Crc64::of(b"123456789"));
/// ```
#[derive(Clone)]
pub struct Crc64(u64);

impl Crc64 {
    /// Creates the checksum of empty input.
    #[must_use]
    pub fn new() -> Self {
        Self(0)
    }

    /// Adds `bytes` to the checksum.
    pub fn update(&mut self, bytes: &[u8]) {
        // Below this length, the setup of the vector code takes longer than the table lookups.
        #[cfg(feature = "std")]
        if bytes.len() >= 128 {
            let algorithm = crc_fast::CrcAlgorithm::Crc64Redis;
            let mut digest = crc_fast::Digest::new_with_init_state(algorithm, self.0);
            digest.update(bytes);
            self.0 = digest.finalize();
            return;
        }
        // `crc` reflects the initial value, so reflect it beforehand.
        let mut digest = CRC.digest_with_initial(self.0.reverse_bits());
        digest.update(bytes);
        self.0 = digest.finalize();
    }

    /// Returns the checksum of all bytes added so far.
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0
    }

    /// Computes the checksum of `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> u64 {
        let mut crc = Self::new();
        crc.update(bytes);
        crc.value()
    }
}

impl Default for Crc64 {
    fn default() -> Self {
        Self::new()
    }
}

impl core::fmt::Debug for Crc64 {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        write!(f, "Crc64({:016x})", self.value())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn checksum_matches_lookup_tables_for_any_length_and_split() {
        let bytes = Vec::from_iter((0..5000_u32).map(|n| (n.wrapping_mul(n) >> 3) as u8));
        for len in (0..700).chain([4096, 4999]) {
            let bytes = &bytes[1..=len];
            for split in [0, len / 7, len / 2, len - len / 9] {
                let mut crc = Crc64::new();
                crc.update(&bytes[..split]);
                crc.update(&bytes[split..]);
                assert_eq!(crc.value(), CRC.checksum(bytes), "{len} split at {split}");
            }
        }
    }
}
