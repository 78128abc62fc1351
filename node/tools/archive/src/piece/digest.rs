//! Compares large values without holding them.

use core::hash::{Hash, Hasher};
use std::collections::BTreeMap;
use std::hash::DefaultHasher;

use shoal_rdb::Crc64;

use super::Piece;
use super::element::{Elements, Kind, unpack};

/// The time within which the expiry of hash fields is tolerated.
const HORIZON_MS: u64 = 6 * 3600 * 1000;

/// A checksum of a value that does not depend on the boundaries of its pieces.
///
/// It omits the delivery times, delivery counters and idempotent IDs of a stream.
#[derive(Clone, Debug)]
pub struct Digest {
    began: u64,
    /// Whether the digest is from [`Self::exact`].
    is_exact: bool,
    /// The checksum and the length of a string.
    text: Option<(Crc64, usize)>,
    list_len: u64,
    /// The earliest expiry time among the hash fields of an exact digest.
    pub(crate) first_expiry: Option<u64>,
    /// The sums of the elements' hashes, by the second in which the elements expire.
    sums: BTreeMap<u64, u64>,
}

impl Digest {
    /// Returns the digest of a missing key. Both sides of a comparison need the same `now`, in Unix
    /// milliseconds.
    #[must_use]
    pub fn new(now: i64) -> Self {
        Self {
            began: now.max(0) as u64,
            is_exact: false,
            text: None,
            list_len: 0,
            first_expiry: None,
            sums: BTreeMap::new(),
        }
    }

    /// Returns a digest for two copies of one replication stream. It covers the exact expiry times of
    /// hash fields, and omits the fields that expire up to `horizon`. Of a stream, it also omits the
    /// counters, the settings and the consumers without pending entries, which can differ in those.
    pub(crate) fn exact(horizon: i64) -> Self {
        Self {
            is_exact: true,
            ..Self::new(horizon)
        }
    }

    /// Returns the digest as one number, or `None` for a missing key.
    pub(crate) fn finish(&self) -> Option<u64> {
        let text = self.text.as_ref().map(|(sum, len)| (sum.value(), *len));
        let mut hasher = DefaultHasher::new();
        (text, &self.sums).hash(&mut hasher);
        (text.is_some() || !self.sums.is_empty()).then(|| hasher.finish())
    }

    /// Adds the next piece.
    pub fn add(&mut self, piece: Piece<'_>) {
        for element in Elements(piece.body) {
            let (mut hasher, mut second) = (DefaultHasher::new(), u64::MAX);
            match piece.kind {
                Kind::Text => {
                    let (checksum, len) = self.text.get_or_insert((Crc64::new(), 0));
                    checksum.update(element.name);
                    *len += element.name.len();
                    continue;
                }
                Kind::List => {
                    self.list_len += 1;
                    self.list_len.hash(&mut hasher);
                }
                Kind::Set | Kind::Entries => element.data.hash(&mut hasher),
                // The addition removes the sign of a zero, which not all encodings keep.
                Kind::Zset => (element.score() + 0.0).to_bits().hash(&mut hasher),
                Kind::Hash => {
                    element.data.hash(&mut hasher);
                    let (expiry, _) = element.field();
                    if self.is_exact {
                        if (1..=self.began).contains(&expiry) {
                            continue;
                        }
                        expiry.hash(&mut hasher);
                        if expiry > 0 && self.first_expiry.is_none_or(|first| expiry < first) {
                            self.first_expiry = Some(expiry);
                        }
                    } else if (1..self.began + HORIZON_MS).contains(&expiry) {
                        second = expiry.max(self.began) / 1000;
                    }
                }
                Kind::StreamState => {
                    let compared = match element.name {
                        // This form only makes room for entries behind placeholders.
                        b"XSETID" if unpack(element.data).count() == 1 => continue,
                        b"XSETID" if self.is_exact => 1,
                        b"XCFGSET" if self.is_exact => continue,
                        b"XGROUP"
                            if self.is_exact
                                && unpack(element.data).next() == Some(b"CREATECONSUMER") =>
                        {
                            continue;
                        }
                        b"XGROUP" => 3,
                        b"XCLAIM" | b"XCFGSET" => 4,
                        b"XNACK" | b"XSETID" => 5,
                        _ => continue,
                    };
                    let args = unpack(element.data).take(compared);
                    args.for_each(|it| it.hash(&mut hasher));
                }
            }
            (piece.kind as u8, element.name).hash(&mut hasher);
            let sum = self.sums.entry(second).or_default();
            *sum = sum.wrapping_add(hasher.finish());
        }
    }

    /// Returns whether the values are equal, apart from hash fields that expire up to `until`.
    #[must_use]
    pub fn matches(&self, other: &Self, until: i64) -> bool {
        let lasting = until.max(0) as u64 / 1000 + 1;
        let text = |it: &Self| it.text.as_ref().map(|it| (it.0.value(), it.1));
        text(self) == text(other) && self.sums.range(lasting..).eq(other.sums.range(lasting..))
    }
}
