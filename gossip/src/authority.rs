//! The source of slot ownership.

use alloc::vec::Vec;

use shoal_slots::NodeId;

/// What determines the slot owners, their config epochs and the voters.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum Authority {
    /// As in Redis, the claim with the greatest config epoch wins, and the primaries with slots
    /// vote.
    Gossip,
    /// No owner or epoch changes, because the cluster is switching to voter mode. The primaries
    /// with slots still detect failures.
    Frozen,
    /// Voter mode with these voters. Only [`Gossip::apply_owners`](crate::Gossip::apply_owners)
    /// changes owners and epochs.
    Record(Vec<NodeId>),
}

impl Authority {
    /// Returns the voters in voter mode.
    #[must_use]
    pub fn voters(&self) -> Option<&[NodeId]> {
        match self {
            Self::Record(voters) => Some(voters),
            Self::Gossip | Self::Frozen => None,
        }
    }
}
