//! The hash of `cluster-name` in the packet header.
//!
//! The hash is stored in header bytes that Redis and Valkey leave zero and never read, so it is
//! safe to send to any peer. A heartbeat extension would be unsuitable for two reasons:
//!
//! - The name must be checked on the first MEET, before any extension can be sent.
//! - Redis and Valkey would log the extension as unknown.
//!
//! The header has no room for a second hash. A node that has a cluster ID therefore replaces the
//! last 20 bits with those of the ID's hash.

use sha2::{Digest, Sha256};

/// A 40-bit hash of a cluster's name; all zeros for an unnamed cluster.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ClusterTag(pub(crate) [u8; 5]);

impl ClusterTag {
    /// Returns the hash of the cluster name `name`. Two different names have the same hash with
    /// probability 2^-40.
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        if name.is_empty() {
            return Self::default();
        }
        let digest: [u8; 32] = Sha256::digest(name.as_bytes()).into();
        let mut tag = [0; 5];
        tag.iter_mut().zip(digest).for_each(|(to, from)| *to = from);
        Self(tag)
    }

    /// Returns whether the cluster has a name.
    #[must_use]
    pub fn is_named(&self) -> bool {
        *self != Self::default()
    }

    /// Returns the tag that a node with this name and the hashed cluster ID `id` sends.
    pub(crate) fn with_id(self, id: Self) -> Self {
        match self.is_named() && id.is_named() {
            true => self.spliced(id),
            false => self,
        }
    }

    /// Returns whether `other` can be the result of [`Self::with_id`] for some ID.
    pub(crate) fn is_name_of(self, other: Self) -> bool {
        self.spliced(other) == other
    }

    /// Returns the first 20 bits of this tag, followed by the last 20 bits of `other`.
    const fn spliced(self, other: Self) -> Self {
        let ([a, b, high, ..], [.., low, d, e]) = (self.0, other.0);
        Self([a, b, high & 0xf0 | low & 0x0f, d, e])
    }
}
