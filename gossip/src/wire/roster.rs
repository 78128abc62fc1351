//! The roster: when each node was last heard of, in three bytes for each.
//!
//! One without rows is bare: it tells only which nodes the sender knows, and its revision.
//!
//! The reference servers spread this by gossip entries of 104 bytes, a tenth of the table in every heartbeat. Where both
//! sides have the same table, names and addresses need no repeating. The extension is our own: only nodes that say that
//! they understand it ([`Abilities::ROSTER`](super::Abilities::ROSTER)) get one.

use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};

use super::field::Field;

/// A number that changes whenever what a node says about itself does. Only to be compared; zeros: not known.
pub(crate) type Revision = [u8; 2];

/// What a node says about itself is not known, or it has no such number.
pub(crate) const NO_REVISION: Revision = [0; 2];

/// So old, or never heard of.
pub(crate) const TOO_OLD: u8 = u8::MAX;

/// In what ages are told: two to the power of this many milliseconds.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct Unit(u8);

impl Unit {
    /// The greatest, in which ages up to four hours can be told.
    const MAX: u8 = 16;

    /// The smallest in which an age of so many milliseconds can be told.
    pub(crate) const fn for_ages_up_to(millis: u32) -> Self {
        let mut unit = 0;
        while unit < Self::MAX && millis >> unit >= TOO_OLD as u32 {
            unit += 1;
        }
        Self(unit)
    }

    /// How many powers of two lie between it and a millisecond.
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

/// When each node of the sender's table was last heard of.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Roster {
    /// Which nodes it is about: a sum over their ids. It can be read only by who has the same nodes.
    pub members: u64,
    /// The number of what the sender says about itself.
    pub(crate) revision: Revision,
    pub(crate) unit: Unit,
    count: u32,
    /// The columns: an age for each node in the order of ids, then a revision for each.
    columns: Bytes,
}

impl Roster {
    /// As many revisions as ages are written.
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

    /// Reads an extension's data; `None` if the length does not fit the count, or the unit is none.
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

    /// How old the last word of each node is, in units, in the order of their ids.
    pub(crate) fn ages(&self) -> &[u8] {
        self.columns.get(..self.count as usize).unwrap_or_default()
    }

    /// Which state of each node the sender knows.
    pub(crate) fn revisions(&self) -> &[Revision] {
        let column = self.columns.get(self.count as usize..).unwrap_or_default();
        column.as_chunks().0
    }

    /// How long the data is, with what fills it up.
    pub(crate) fn len(&self) -> usize {
        HEAD + self.columns.len().next_multiple_of(8)
    }

    /// Without what fills it up.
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
    fn what_is_written_is_read_and_a_wrong_count_is_not() {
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
    fn a_unit_is_as_fine_as_the_longest_age_allows() {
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
