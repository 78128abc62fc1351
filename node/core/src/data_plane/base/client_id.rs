//! The identifier of a client connection.

/// The unique ID of a client connection.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ClientId {
    pub(crate) index: u32,
    pub(crate) generation: u32,
}

impl ClientId {
    /// The ID for commands that have no client connection: those from the primary or the AOF.
    pub(crate) const REPLAY: Self = Self {
        index: u32::MAX,
        generation: u32::MAX,
    };

    pub(crate) fn is_replay(self) -> bool {
        self == Self::REPLAY
    }

    /// Returns a dense index for the driver's own tables. It is less than the peak number of
    /// connections, and is reused after the connection closes.
    #[must_use]
    pub const fn index(self) -> usize {
        self.index as usize
    }

    /// Packs the ID into an integer, for components that use opaque keys.
    pub(crate) const fn to_u64(self) -> u64 {
        (self.generation as u64) << 32 | self.index as u64
    }

    pub(crate) const fn from_u64(name: u64) -> Self {
        Self {
            index: (name & 0xffff_ffff) as u32,
            generation: (name >> 32) as u32,
        }
    }
}
