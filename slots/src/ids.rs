//! IDs and counters that nodes exchange. Distinct types prevent mixing up epochs and offsets.

use core::cmp::Ordering;
use core::fmt;
use core::num::ParseIntError;
use core::str::FromStr;

use rand_core::Rng;

/// The error returned when text is not a valid node, shard or replication ID.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("invalid ID: expected 40 characters of 0-9 and a-z")]
pub struct ParseIdError;

macro_rules! forty_characters {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Eq, Hash, PartialEq)]
        pub struct $name([u8; 40]);

        impl Ord for $name {
            #[inline]
            fn cmp(&self, other: &Self) -> Ordering {
                // Compare eight bytes at a time. Distinct IDs rarely share the first eight.
                let mut words = self.words().zip(other.words());
                let differing = words.find(|(ours, theirs)| ours != theirs);
                differing.map_or(Ordering::Equal, |(ours, theirs)| ours.cmp(&theirs))
            }
        }

        impl PartialOrd for $name {
            #[inline]
            fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
                Some(self.cmp(other))
            }
        }

        impl $name {
            /// Parses the 40-character wire form. As in Redis, all digits and lowercase letters are
            /// accepted, not only hexadecimal digits.
            ///
            /// # Errors
            /// Returns [`ParseIdError`] if the length is not 40 or any other character occurs.
            #[inline]
            pub fn parse(text: &[u8]) -> Result<Self, ParseIdError> {
                let bytes: [u8; 40] = text.try_into().map_err(|_| ParseIdError)?;
                // Check the characters without branching. An ID is a random mix of digits and
                // letters, so the CPU would often mispredict a branch on the kind of character.
                let is_wrong = |b: &u8| (b.wrapping_sub(b'0') > 9) & (b.wrapping_sub(b'a') > b'z' - b'a');
                let wrong = bytes.iter().fold(0, |wrong, b| wrong | u8::from(is_wrong(b)));
                if wrong == 0 { Ok(Self(bytes)) } else { Err(ParseIdError) }
            }

            /// Generates a random ID of 40 hexadecimal digits.
            #[must_use]
            pub fn random<R: Rng + ?Sized>(rng: &mut R) -> Self {
                let mut raw = [0u8; 20];
                rng.fill_bytes(&mut raw);
                let mut text = [0u8; 40];
                for (pair, byte) in text.chunks_exact_mut(2).zip(raw) {
                    for (digit, nibble) in pair.iter_mut().zip([byte >> 4, byte & 15]) {
                        *digit = if nibble < 10 { b'0' + nibble } else { b'a' + nibble - 10 };
                    }
                }
                Self(text)
            }

            #[inline]
            fn words(&self) -> impl Iterator<Item = u64> {
                self.0.as_chunks().0.iter().map(|word| u64::from_be_bytes(*word))
            }

            /// Returns the ID as a string.
            #[must_use]
            pub fn as_str(&self) -> &str {
                // An ID is always ASCII, so the fallback is unreachable.
                core::str::from_utf8(&self.0).unwrap_or_default()
            }

            /// Returns the ID in its 40-byte wire form.
            #[must_use]
            pub const fn as_bytes(&self) -> &[u8; 40] {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<Self, ParseIdError> {
                Self::parse(text.as_bytes())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.as_str())
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.as_str())
            }
        }
    };
}

forty_characters! {
    /// The ID of a node, generated once and stored in nodes.conf. IDs are ordered bytewise, which
    /// breaks ties in config epoch collisions.
    NodeId
}

forty_characters! {
    /// The ID of a shard, which is a primary and its replicas (Redis 7.2 and later).
    ShardId
}

forty_characters! {
    /// A replication ID (`master_replid`), which identifies a replication history.
    ReplId
}

impl ReplId {
    /// The all-zero ID, which INFO shows for an unset `master_replid2`.
    pub const NONE: Self = Self([b'0'; 40]);
}

impl NodeId {
    /// The all-zero ID, which identifies no node.
    pub const ZERO: Self = Self([b'0'; 40]);
}

/// A logical clock of the cluster: `currentEpoch`, `configEpoch` and vote epochs.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the next epoch, or `None` on overflow, which only a forged packet can cause.
    #[must_use]
    pub const fn next(self) -> Option<Self> {
        match self.0.checked_add(1) {
            Some(next) => Some(Self(next)),
            None => None,
        }
    }
}

impl FromStr for Epoch {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

impl fmt::Display for Epoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A replication offset: the number of bytes of the replication stream produced or processed.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct ReplOffset(pub u64);

impl ReplOffset {
    /// Returns the offset advanced by `bytes`, saturating on overflow.
    #[must_use]
    pub const fn advance(self, bytes: u64) -> Self {
        Self(self.0.saturating_add(bytes))
    }
}

impl FromStr for ReplOffset {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

impl fmt::Display for ReplOffset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
