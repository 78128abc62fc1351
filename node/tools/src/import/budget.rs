//! Limits the total size of the replies to one pipeline of `DUMP` commands.
//!
//! Replies in a client's output buffer count against the server's `maxmemory`, so an unbounded
//! pipeline could make the server evict keys.

use shoal_resp::Frame;

/// The number of reply bytes that one pipeline may always request, even from a server without free
/// memory. Replies of this size fit into the connection's fixed output buffer, so the server
/// allocates nothing for them.
const BYTES_MIN: u64 = 12 << 10;
const BYTES_MAX: u64 = 2 << 20;
/// The assumed size of a value, in bytes, if `MEMORY USAGE` fails on a server without `maxmemory`.
/// On a server with `maxmemory`, such a value is assumed to exceed every limit.
const UNKNOWN_SIZE: u64 = 16 << 10;

/// The limit on the total size of the replies to one pipeline, derived from the server's free
/// memory.
#[derive(Clone, Copy, Debug)]
pub(super) struct Budget {
    /// The bytes left below the server's `maxmemory`; `None` if it has no limit.
    pub(super) free: Option<u64>,
}

impl Budget {
    /// The lowest limit on the size of a pipeline's replies. Used until the server's free memory is
    /// known.
    pub(super) const SMALLEST: Self = Self { free: Some(0) };

    pub(super) fn bytes(self) -> u64 {
        // Use only a quarter of the free memory, to leave room for allocator overhead and other
        // clients.
        self.free
            .map_or(BYTES_MAX, |free| (free / 4).clamp(BYTES_MIN, BYTES_MAX))
    }

    /// Returns a `MEMORY USAGE` command for `key`. Pass the reply to [`Self::size_in`].
    pub(super) fn measure(key: &[u8]) -> [&[u8]; 5] {
        // `SAMPLES 0` measures every element. Sampling could miss a few large elements among many
        // small ones, and underestimate the size.
        [b"MEMORY", b"USAGE", key, b"SAMPLES", b"0"]
    }

    /// Returns the size of a value in bytes, given the reply to [`Self::measure`].
    pub(super) fn size_in(self, reply: &Frame) -> u64 {
        match reply {
            Frame::Integer(size) => size.unsigned_abs(),
            Frame::Null => 0,
            _ if self.free.is_some() => u64::MAX,
            _ => UNKNOWN_SIZE,
        }
    }

    /// Returns how many values from the start of `sizes` fit into one pipeline. The first value is
    /// always included, so a value that exceeds the limit gets a pipeline of its own.
    pub(super) fn fitting(self, sizes: impl IntoIterator<Item = u64>) -> usize {
        let mut total = 0_u64;
        let fitting = sizes.into_iter().enumerate().take_while(|(index, size)| {
            total = total.saturating_add(*size);
            *index == 0 || total <= self.bytes()
        });
        fitting.count()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batch_of_keys_to_import_fits_the_memory_budget_or_holds_a_single_key() {
        let budget = Budget {
            free: Some(400_000),
        };
        assert_eq!(budget.fitting([40_000, 60_000, 1]), 2);
        assert_eq!(budget.fitting([1, 500_000]), 1);
        assert_eq!(budget.fitting([u64::MAX, 0]), 1);
        assert_eq!(budget.fitting([]), 0);
    }
}
