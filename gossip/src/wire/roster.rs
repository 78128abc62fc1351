//! The roster extension: a Shoal-specific heartbeat extension that reports when each node was last
//! seen, in three bytes per node.
//!
//! Redis spreads last-seen times in 104-byte gossip entries, which cover a tenth of the nodes per
//! heartbeat. If both sides know the same nodes, the IDs and addresses can be omitted. A roster has
//! only a one-byte age and a two-byte [`Revision`] for each node, in ID order. It is sent only to
//! nodes that announce [`Capabilities::ROSTER`](super::Capabilities::ROSTER).
//!
//! A *bare* roster has no per-node data, only a hash of the known node IDs and the sender's
//! revision.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::field::Field;

/// The version number of a node's announced state. The node increments it when its role, slots,
/// address or similar state changes. Revisions are compared only for equality.
pub(crate) type Revision = [u8; 2];

/// The placeholder that a roster lists for a node whose [`Revision`] (state version) the sender
/// does not know. Nodes that do not support the roster extension always have this value.
pub(crate) const NO_REVISION: Revision = [0; 2];

/// The age byte for a node that was never seen, or was last seen too long ago to encode.
pub(crate) const TOO_OLD: u8 = u8::MAX;

/// The time unit in which a roster encodes how long ago each node was seen. Stored as an exponent:
/// one unit is 2^n milliseconds.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Unit(u8);

impl Unit {
    /// The largest `n` for a time unit of 2^n milliseconds. With that unit, one byte can encode a
    /// last-seen time of over four hours ago.
    const MAX: u8 = 16;

    /// Returns the smallest time unit that can encode a last-seen age of `millis` milliseconds in
    /// one byte.
    pub(crate) const fn for_ages_up_to(millis: u32) -> Self {
        let mut unit = 0;
        while unit < Self::MAX && millis >> unit >= TOO_OLD as u32 {
            unit += 1;
        }
        Self(unit)
    }

    /// Returns the `n` for which this time unit is 2^n milliseconds. Shifting by `n` converts
    /// between units and milliseconds.
    pub(crate) const fn shift(self) -> u32 {
        self.0 as u32
    }
}

const HEAD: usize = 16;
const MEMBERS: Field<0, 8, HEAD> = Field::new();
const COUNT: Field<8, 4, HEAD> = Field::new();
const REVISION: Field<12, 2, HEAD> = Field::new();
const UNIT: Field<14, 1, HEAD> = Field::new();
const RESERVED: Field<15, 1, HEAD> = Field::new();
const _: () = {
    assert!(MEMBERS.end() == COUNT.start());
    assert!(COUNT.end() == REVISION.start());
    assert!(REVISION.end() == UNIT.start());
    assert!(UNIT.end() == RESERVED.start());
    assert!(RESERVED.end() == HEAD);
};

/// A Shoal-specific heartbeat extension that reports when each node known to the sender was last
/// seen.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Roster {
    /// A hash of the node IDs that the sender knows. Roster entries carry no IDs, so a receiver can
    /// use them only if its own node table has the same hash.
    pub members: u64,
    /// The sender's own state version. The sender increments it when its role, slots or address
    /// change.
    pub(crate) revision: Revision,
    pub(crate) unit: Unit,
    count: u32,
    /// The per-node data, as two consecutive arrays in node ID order. The first array has one byte
    /// per node: the time since the node was last seen. The second has two bytes per node: its
    /// [`Revision`] (state version).
    columns: Bytes,
}

impl Roster {
    /// Creates a roster. `ages` and `revisions` must have the same length.
    pub(crate) fn new(
        members: u64,
        revision: Revision,
        unit: Unit,
        ages: impl IntoIterator<Item = u8>,
        revisions: &[Revision],
    ) -> Self {
        let mut columns = Vec::with_capacity(revisions.len() * 3);
        columns.extend(ages);
        columns.extend_from_slice(revisions.as_flattened());
        Self {
            members,
            revision,
            unit,
            count: u32::try_from(revisions.len()).unwrap_or(u32::MAX),
            columns: columns.into(),
        }
    }

    /// Parses extension data. Returns `None` if the length, count or unit is invalid.
    pub(crate) fn parse(data: Bytes) -> Option<Self> {
        let head = data.first_chunk::<HEAD>()?;
        let count = COUNT.get(head);
        let length = (count as usize).checked_mul(3)?;
        let padded = length.checked_next_multiple_of(8)?;
        let [unit] = UNIT.read(head);
        (data.len() == HEAD + padded && unit <= Unit::MAX).then(|| Self {
            members: MEMBERS.get(head),
            revision: REVISION.read(head),
            unit: Unit(unit),
            count,
            columns: data.slice(HEAD..HEAD + length),
        })
    }

    /// Returns how long ago each node was last seen, with one byte per node in node ID order. Each
    /// byte counts multiples of the time unit `self.unit`.
    pub(crate) fn ages(&self) -> &[u8] {
        self.columns.get(..self.count as usize).unwrap_or_default()
    }

    /// Returns the [`Revision`] (state version) that the sender knows for each node, in node ID
    /// order.
    pub(crate) fn revisions(&self) -> &[Revision] {
        let column = self.columns.get(self.count as usize..).unwrap_or_default();
        column.as_chunks().0
    }

    /// Returns the encoded length in bytes, including padding.
    pub(crate) fn len(&self) -> usize {
        HEAD + self.columns.len().next_multiple_of(8)
    }

    /// Appends the encoded roster to `out`, without the trailing padding.
    pub(crate) fn write(&self, out: &mut BytesMut) {
        let mut head = [0; HEAD];
        MEMBERS.put(&mut head, self.members);
        COUNT.put(&mut head, self.count);
        REVISION.write(&mut head, self.revision);
        UNIT.write(&mut head, [self.unit.0]);
        out.put(&head[..]);
        out.put(&self.columns[..]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roster_extension_round_trips_and_malformed_data_is_rejected() {
        let (unit, revisions) = (Unit::for_ages_up_to(3000), [[1, 2], [3, 4], NO_REVISION]);
        let roster = Roster::new(77, [1, 2], unit, [0, 9, TOO_OLD], &revisions);
        let mut data = BytesMut::new();
        roster.write(&mut data);
        data.resize(roster.len(), 0);
        let read = Roster::parse(data.clone().freeze()).unwrap();
        assert_eq!(read, roster);
        assert_eq!(read.ages(), [0, 9, TOO_OLD]);
        assert_eq!(read.revisions(), [[1, 2], [3, 4], NO_REVISION]);
        for count in [0, 2, 6, u32::MAX] {
            let mut wrong = data.clone();
            wrong[8..12].copy_from_slice(&count.to_be_bytes());
            assert_eq!(Roster::parse(wrong.freeze()), None, "{count}");
        }
        data[14] = Unit::MAX + 1;
        assert_eq!(Roster::parse(data.freeze()), None);
        assert_eq!(Roster::parse(Bytes::from_static(&[0; 15])), None);
    }

    #[test]
    fn time_since_a_node_was_seen_is_encoded_in_the_smallest_unit_that_fits_in_a_byte() {
        for (longest, unit) in [
            (0, 0),
            (254, 0),
            (255, 1),
            (2100, 4),
            (15_700, 6),
            (u32::MAX, 16),
        ] {
            assert_eq!(Unit::for_ages_up_to(longest), Unit(unit), "{longest}");
        }
    }
}
