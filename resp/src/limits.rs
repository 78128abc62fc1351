//! Per-connection size limits and the protocol version.
//!
//! The defaults are those of Redis. Limits are checked against the length that a header declares,
//! before the payload arrives. Memory is allocated only for bytes that have been received.

const UNAUTHENTICATED_ARGUMENTS_MAX: u64 = 10;
/// Maximum argument length in bytes for an unauthenticated client.
const UNAUTHENTICATED_BULK_MAX: u64 = 16_384;

/// The protocol version of a connection. Connections start in RESP2 and switch with `HELLO 3`.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Version {
    /// The protocol of Redis 2 to 5, which has five types.
    #[default]
    Resp2,
    /// The protocol of Redis 6 and later. Adds maps, sets, doubles, booleans, pushes, attributes.
    Resp3,
}

/// Size limits for the requests and replies of one connection.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Limits {
    /// Maximum bulk string length in bytes (`proto-max-bulk-len`). Bounds a client's memory use.
    pub bulk_len_max: u64,
    /// Maximum number of elements in a request or an aggregate reply.
    pub multibulk_len_max: u64,
    /// Maximum length in bytes of an inline request or of a request's header line.
    pub inline_len_max: usize,
    /// Maximum number of bytes buffered for one request (`client-query-buffer-limit`).
    pub query_buffer_max: usize,
    /// Maximum length in bytes of a reply line, such as a simple string, error or number.
    pub line_len_max: usize,
    /// Maximum nesting depth of aggregates in a reply.
    pub depth_max: usize,
    /// Whether the client is unauthenticated, and so limited to 10 arguments of 16384 bytes each.
    pub unauthenticated: bool,
    /// Whether to reject header lines and bulk strings that do not end in CRLF. Set this to `false`
    /// to skip these two bytes unchecked, as Redis does. Without the check, a proxy and the server
    /// can disagree about where a request ends.
    pub check_line_ends: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            bulk_len_max: 512 * 1024 * 1024,
            multibulk_len_max: i32::MAX as u64,
            inline_len_max: 64 * 1024,
            query_buffer_max: 1024 * 1024 * 1024,
            line_len_max: 1024 * 1024,
            depth_max: 1024,
            unauthenticated: false,
            check_line_ends: true,
        }
    }
}

impl Limits {
    /// Returns the limits for an unauthenticated client: small requests of at most 1 MiB in total.
    #[must_use]
    pub fn unauthenticated() -> Self {
        Self {
            unauthenticated: true,
            query_buffer_max: 1024 * 1024,
            ..Self::default()
        }
    }

    /// Returns the limits for the replication stream from a primary. Sizes are unrestricted,
    /// because the primary has already accepted each command under its own limits.
    #[must_use]
    pub fn primary_link() -> Self {
        Self {
            bulk_len_max: i64::MAX as u64,
            query_buffer_max: usize::MAX,
            ..Self::default()
        }
    }

    #[inline]
    pub(crate) fn bulk_len_bound(&self) -> u64 {
        if self.unauthenticated {
            self.bulk_len_max.min(UNAUTHENTICATED_BULK_MAX)
        } else {
            self.bulk_len_max
        }
    }

    #[inline]
    pub(crate) fn multibulk_len_bound(&self) -> u64 {
        if self.unauthenticated {
            self.multibulk_len_max.min(UNAUTHENTICATED_ARGUMENTS_MAX)
        } else {
            self.multibulk_len_max
        }
    }
}
