//! The hash of `cluster-name` in the packet header.
//!
//! The hash is stored in header bytes that Redis and Valkey leave zero and never read, so it is
//! safe to send to any peer. A heartbeat extension would be unsuitable for two reasons:
//!
//! - The name must be checked on the first MEET, before any extension can be sent.
//! - Redis and Valkey would log the extension as unknown.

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
}
