//! The cursor of `SCAN`. It holds the whole state of a scan, so it works through any proxy.
//!
//! Some clients keep a cursor in a JavaScript number, so it must stay below 2^53. The position takes
//! the highest bits, and its own highest bits are its finest. Dropping them moves the scan back by a
//! tiny part of the keys.

use shoal_slots::Slot;

const SLOT_BITS: u32 = 14;
/// The fingerprint of `CLUSTERSCAN` has 16 bits, of which the lowest is always set.
const FINGERPRINT_BITS: u32 = 15;
const SHARD_BITS: u32 = 10;
const CHECK_BITS: u32 = 12;
/// A cursor of Shoal's `SCAN` has a slot above this many bits, of which the highest are mostly 0.
/// It fits only if it is *folded*: the slot moves to the lowest bits.
const IN_SLOT_BITS: u32 = 38;
/// The bit of a fingerprint that is set in an unsharded database. In earlier releases, it is random.
const UNSHARDED: u64 = 2;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Cursor {
    /// A cursor of Shoal's `CLUSTERSCAN`, which follows its slot to any node.
    Slot {
        slot: Slot,
        fingerprint: u64,
        position: u64,
    },
    /// A cursor of one node's `SCAN`, which is valid only while its [`Cursor::check`] is the same.
    Shard {
        index: usize,
        check: u64,
        position: u64,
    },
}

impl Cursor {
    /// Returns the start of a scan that goes slot by slot. `only` is the slot of an unsharded database.
    pub(crate) fn first_slot(only: Option<Slot>) -> Option<Self> {
        Some(Self::Slot {
            slot: only.or(Slot::new(0))?,
            fingerprint: if only.is_some() { UNSHARDED } else { 0 },
            position: 0,
        })
    }

    /// Returns whether the cursor can be used in a database that is unsharded, or sharded.
    pub(crate) const fn suits(self, is_unsharded: bool) -> bool {
        match self {
            Self::Slot { fingerprint, .. } => (fingerprint & UNSHARDED != 0) == is_unsharded,
            Self::Shard { .. } => true,
        }
    }

    /// Returns the start of a scan that goes shard by shard.
    pub(crate) fn first_shard(map_identity: u64) -> Self {
        Self::Shard {
            index: 0,
            check: Self::check(map_identity, &[]),
            position: 0,
        }
    }

    /// Returns a hash of the slot map and of a node's run ID. The latter is empty at the start of a
    /// shard, and if it is unknown. The hash is never 0, so that no cursor is.
    pub(crate) fn check(map_identity: u64, run_id: &[u8]) -> u64 {
        let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        (run_id.iter().fold(map_identity, mix) >> 16) % ((1 << CHECK_BITS) - 1) + 1
    }

    pub(crate) fn unpack(mut number: u64) -> Option<Self> {
        let mut take = |bits: u32| {
            let field = number % (1 << bits);
            number >>= bits;
            field
        };
        Some(if take(1) == 1 {
            Self::Slot {
                slot: Slot::new(take(SLOT_BITS) as u16)?,
                fingerprint: take(FINGERPRINT_BITS) * 2 + 1,
                position: number,
            }
        } else {
            let (is_folded, index, check) = (take(1) == 1, take(SHARD_BITS), take(CHECK_BITS));
            let slot = if is_folded { take(SLOT_BITS) } else { 0 };
            Self::Shard {
                index: index as usize,
                check,
                position: slot << IN_SLOT_BITS | number,
            }
        })
    }

    /// Returns the number for the client, or `None` if a field does not fit.
    pub(crate) fn pack(self) -> Option<u64> {
        let (position, fields) = match self {
            Self::Slot {
                slot,
                fingerprint,
                position,
            } => {
                // The fingerprint is irrelevant at the start of a slot.
                let half = (fingerprint % 2 == 1 || position == 0).then_some(fingerprint / 2)?;
                let slot = slot.get().into();
                (
                    position,
                    [(half, FINGERPRINT_BITS), (slot, SLOT_BITS), (1, 1)],
                )
            }
            Self::Shard {
                index,
                check,
                position,
            } => {
                let slot = position >> IN_SLOT_BITS;
                let is_folded = (1..1 << SLOT_BITS).contains(&slot);
                let folded = (position % (1 << IN_SLOT_BITS)) << SLOT_BITS | slot;
                let kind = u64::from(is_folded) << 1;
                (
                    if is_folded { folded } else { position },
                    [(check, CHECK_BITS), (index as u64, SHARD_BITS), (kind, 2)],
                )
            }
        };
        fields
            .into_iter()
            .try_fold(position, |high, (field, bits)| {
                let shifted = high.checked_mul(1 << bits)?;
                (field < 1 << bits).then_some(shifted | field)
            })
    }

    /// Returns the packed cursor `next` within 53 bits, unless the scan would then stay at `previous`.
    pub(crate) const fn shorten(next: u64, previous: u64) -> u64 {
        const LIMIT: u64 = 1 << 53;
        if next % LIMIT == previous % LIMIT {
            next
        } else {
            next % LIMIT
        }
    }

    /// Moves bits of the position into the slot, which an unsharded database implies.
    pub(crate) fn without_slot(self) -> Option<Self> {
        let Self::Slot {
            fingerprint,
            position,
            ..
        } = self
        else {
            return Some(self);
        };
        let slot = Slot::new((position % (1 << SLOT_BITS)) as u16)?;
        let position = position >> SLOT_BITS;
        Some(Self::Slot {
            slot,
            fingerprint,
            position,
        })
    }

    /// Reverses [`Self::without_slot`].
    pub(crate) fn with_slot(self, slot: Slot) -> Self {
        let Self::Slot {
            slot: low,
            fingerprint,
            position,
        } = self
        else {
            return self;
        };
        let position = position << SLOT_BITS | u64::from(low.get());
        Self::Slot {
            slot,
            fingerprint,
            position,
        }
    }

    /// Parses a cursor of `CLUSTERSCAN`, which has the form `fingerprint-{tag}-position`.
    pub(crate) fn parse_slot(text: &[u8]) -> Option<Self> {
        let (fingerprint, rest) = str::from_utf8(text).ok()?.split_once('-')?;
        Some(Self::Slot {
            slot: Slot::of_key(text),
            fingerprint: fingerprint.parse().ok()?,
            position: rest.rsplit_once('-')?.1.parse().ok()?,
        })
    }

    /// Returns the argument for the node.
    pub(crate) fn to_argument(self) -> String {
        match self {
            Self::Slot {
                slot,
                fingerprint,
                position,
            } => format!("{fingerprint}-{{{}}}-{position}", slot.tag().escape_ascii()),
            Self::Shard { position, .. } => position.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cursor_survives_packing_and_stays_below_2_to_the_53() {
        let by_slot = Cursor::parse_slot(b"65535-{foo}-8388607").unwrap();
        let by_shard = Cursor::Shard {
            index: 1023,
            check: 4095,
            position: (1 << 29) - 1,
        };
        for cursor in [by_slot, by_shard, Cursor::first_shard(0)] {
            let number = cursor.pack().unwrap();
            assert!((1..1 << 53).contains(&number));
            assert_eq!(Cursor::unpack(number), Some(cursor));
        }
        assert_eq!(
            Cursor::parse_slot(by_slot.to_argument().as_bytes()),
            Some(by_slot)
        );
    }

    #[test]
    fn cursor_of_a_shoal_node_survives_packing() {
        let cursor = Cursor::Shard {
            index: 1023,
            check: 4095,
            position: 16383 << IN_SLOT_BITS | ((1 << 26) - 1),
        };
        assert_eq!(cursor.pack().and_then(Cursor::unpack), Some(cursor));
    }

    #[test]
    fn cursor_with_a_field_that_does_not_fit_is_not_packed() {
        for text in ["2-{a}-1", "65537-{a}-1", "1-{a}-17179869184"] {
            assert_eq!(Cursor::parse_slot(text.as_bytes()).unwrap().pack(), None);
        }
    }
}
