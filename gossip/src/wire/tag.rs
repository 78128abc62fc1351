//! The mark of a cluster that has a name (`cluster-name`).
//!
//! It stands in bytes of the header that the reference servers leave zero and never read, so that it can be said to
//! every peer from the first packet on. An extension would come too late, after MEET, and they log each one that they do
//! not know.

use sha2::{Digest, Sha256};

/// A short digest of a cluster's name; zeros for a cluster without one.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ClusterTag(pub(crate) [u8; 5]);

impl ClusterTag {
    /// The tag of a name. Two names have the same one by chance once in 2^40.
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

    /// Whether the cluster has a name.
    #[must_use]
    pub fn is_named(&self) -> bool {
        *self != Self::default()
    }
}
