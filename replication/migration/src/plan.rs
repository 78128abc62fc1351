//! The identity of a migration: its name, its two nodes and its slots.

use core::fmt;
use core::str::FromStr;

use rand_core::Rng;
use shoal_slots::{ClusterView, NodeId, ParseIdError, SlotSet};

/// The name of a migration: 40 hexadecimal digits, the same on every node.
///
/// ```
/// use shoal_migration::MigrationId;
///
/// let text = "8371b4fb1155b71f4a04d3e1bc3e18c4a990aeeb";
/// assert_eq!(text.parse::<MigrationId>().unwrap().to_string(), text);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct MigrationId(NodeId);

impl MigrationId {
    /// Returns a random name.
    pub fn random<R: Rng + ?Sized>(rng: &mut R) -> Self {
        Self(NodeId::random(rng))
    }

    /// Parses a name. Returns `None` unless `text` has the form of a node ID.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        NodeId::parse(text).ok().map(Self)
    }

    /// Returns the 40 digits.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl FromStr for MigrationId {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

impl fmt::Display for MigrationId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The slots that a migration moves, and the nodes between which it moves them.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Plan {
    /// The name of the migration.
    pub id: MigrationId,
    /// The primary that owns the slots.
    pub source: NodeId,
    /// The primary that receives the slots.
    pub target: NodeId,
    /// The slots.
    pub slots: SlotSet,
}

/// The current owner of a migration's slots, according to one node's slot map.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Owner {
    /// The source owns all of the slots.
    Source,
    /// The target owns all of the slots.
    Target,
    /// The source owns only some of the slots.
    Split,
    /// The source owns none of the slots, and the target does not own all of them.
    Other,
}

impl Plan {
    /// Creates a plan.
    #[must_use]
    pub const fn new(id: MigrationId, source: NodeId, target: NodeId, slots: SlotSet) -> Self {
        Self {
            id,
            source,
            target,
            slots,
        }
    }

    /// Returns the owner of the slots according to `view`.
    #[must_use]
    pub fn owner(&self, view: &ClusterView) -> Owner {
        let count_owned_by = |id| {
            let Some((node, _)) = view.find(id) else {
                return 0;
            };
            let slots = self.slots.iter();
            slots
                .filter(|slot| view.table().owner(*slot) == Some(node))
                .count()
        };
        match count_owned_by(&self.source) {
            count if count == self.slots.len() => Owner::Source,
            1.. => Owner::Split,
            0 if count_owned_by(&self.target) == self.slots.len() => Owner::Target,
            0 => Owner::Other,
        }
    }
}
