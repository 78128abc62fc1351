//! Size limits of list nodes, derived from `list-max-listpack-size`.

use crate::options::Options;

/// Size of the header and the terminator of a listpack, in bytes.
pub(super) const FRAME: usize = 7;
/// Redis' estimate of the encoding overhead per element, in bytes.
const OVERHEAD: usize = 8;
/// Size limit in bytes of a multi-element node when `list-max-listpack-size` is positive. A
/// positive value limits only the element count, so nodes with long elements could otherwise become
/// very large.
const SAFE_BYTES: usize = 8192;
/// The node size limits in bytes for `list-max-listpack-size` values of -1 to -5.
const SIZES: [usize; 5] = [4096, 8192, 16384, 32768, 65536];

/// The size limits of a quicklist node. They also decide when a listpack-encoded list is converted
/// to a quicklist.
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

    /// Returns `true` if a listpack of `bytes` total bytes and `count` elements stays within the
    /// limits after adding an element of `len` bytes.
    pub(super) fn has_room(&self, bytes: usize, count: usize, len: usize) -> bool {
        !self.exceeded_by(
            bytes.saturating_add(len).saturating_add(OVERHEAD),
            count + 1,
        )
    }

    /// Returns `true` if a listpack of `bytes` total bytes and `count` elements is at most half of
    /// the node size limit. A quicklist must shrink this far to become a listpack again. Two sparse
    /// nodes are merged only if the result is this small.
    pub(super) const fn is_within_half(&self, bytes: usize, count: usize) -> bool {
        bytes <= self.bytes / 2 && count <= self.count / 2
    }

    /// Returns `true` if an element of `len` bytes is so large that it must be stored unencoded in
    /// a node of its own (a *plain* node).
    pub(super) const fn is_plain(&self, len: usize) -> bool {
        len >= self.plain
    }

    /// Returns a safety limit on a node's size in bytes, for when `list-max-listpack-size` limits
    /// only the element count. Returns `usize::MAX` if that option already limits the size in
    /// bytes.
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
    fn negative_list_max_listpack_size_limits_node_size_in_bytes() {
        for (size, bytes) in [(-1, 4096), (-2, 8192), (-5, 65536), (-6, 65536)] {
            let limits = limits(size);
            assert!(!limits.exceeded_by(bytes, 60_000), "{size}");
            assert!(limits.exceeded_by(bytes + 1, 1), "{size}");
        }
        assert!(limits(-2).is_within_half(4096, 1000) && !limits(-2).is_within_half(4097, 1));
    }

    #[test]
    fn positive_list_max_listpack_size_limits_element_count_and_caps_node_at_8_kib() {
        assert!(!limits(3).exceeded_by(8192, 3));
        assert!(limits(3).exceeded_by(8192, 4));
        assert!(limits(3).exceeded_by(8193, 1));
        assert_eq!(limits(0), limits(1));
        assert!(limits(4).is_within_half(1 << 20, 2) && !limits(4).is_within_half(1, 3));
    }
}
