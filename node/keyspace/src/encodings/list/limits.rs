//! Size limits of list nodes, derived from `list-max-listpack-size`.

use crate::options::Options;

/// Size of the header and the terminator of a listpack, in bytes.
pub(super) const FRAME: usize = 7;
/// Redis' estimate of the encoding overhead per element, in bytes.
const OVERHEAD: usize = 8;
/// Maximum size in bytes of a node with several elements, when the limit is an element count.
const SAFE_BYTES: usize = 8192;
/// The node sizes in bytes for the option values -1 to -5.
const SIZES: [usize; 5] = [4096, 8192, 16384, 32768, 65536];

/// The limits of one node, and of a list that is a single listpack.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Limits {
    bytes: usize,
    count: usize,
    /// Elements of at least this many bytes are stored unencoded, each in its own *plain* node.
    plain: usize,
}

impl Limits {
    pub(crate) fn of(options: &Options) -> Self {
        let plain = options.list_packed_threshold;
        match usize::try_from(options.list_max_listpack_size) {
            Ok(count) => Self {
                bytes: usize::MAX,
                count: count.max(1),
                plain,
            },
            Err(_negative) => {
                let level = options.list_max_listpack_size.unsigned_abs() - 1;
                let level = usize::try_from(level).unwrap_or(SIZES.len());
                Self {
                    bytes: SIZES.get(level).copied().unwrap_or(65536),
                    count: usize::MAX,
                    plain,
                }
            }
        }
    }

    /// Returns `true` if a listpack of `bytes` total bytes and `count` elements is too large.
    pub(super) fn exceeded_by(&self, bytes: usize, count: usize) -> bool {
        count > self.count || bytes > self.bytes.min(self.safe_bytes())
    }

    /// Returns `true` if such a listpack can take another element of `len` bytes.
    pub(super) fn has_room(&self, bytes: usize, count: usize, len: usize) -> bool {
        !self.exceeded_by(
            bytes.saturating_add(len).saturating_add(OVERHEAD),
            count + 1,
        )
    }

    /// Returns `true` if such a listpack is at most half the limit, and thus worth converting.
    pub(super) const fn is_within_half(&self, bytes: usize, count: usize) -> bool {
        bytes <= self.bytes / 2 && count <= self.count / 2
    }

    /// Returns `true` if an element of `len` bytes needs a plain node.
    pub(super) const fn is_plain(&self, len: usize) -> bool {
        len >= self.plain
    }

    /// Returns the safety limit in bytes, which applies only if the limit is an element count.
    const fn safe_bytes(&self) -> usize {
        if self.bytes == usize::MAX {
            SAFE_BYTES
        } else {
            usize::MAX
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(size: i64) -> Limits {
        Limits::of(&Options {
            list_max_listpack_size: size,
            ..Options::default()
        })
    }

    #[test]
    fn negative_size_limits_bytes() {
        for (size, bytes) in [(-1, 4096), (-2, 8192), (-5, 65536), (-6, 65536)] {
            let limits = limits(size);
            assert!(!limits.exceeded_by(bytes, 60_000), "{size}");
            assert!(limits.exceeded_by(bytes + 1, 1), "{size}");
        }
        assert!(limits(-2).is_within_half(4096, 1000) && !limits(-2).is_within_half(4097, 1));
    }

    #[test]
    fn positive_size_limits_elements_and_caps_at_8_kib() {
        assert!(!limits(3).exceeded_by(8192, 3));
        assert!(limits(3).exceeded_by(8192, 4));
        assert!(limits(3).exceeded_by(8193, 1));
        assert_eq!(limits(0), limits(1));
        assert!(limits(4).is_within_half(1 << 20, 2) && !limits(4).is_within_half(1, 3));
    }
}
