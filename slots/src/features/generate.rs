//! `Arbitrary` implementations, which generate only valid values.

use arbitrary::{Arbitrary, Error, Result, Unstructured};

use crate::{
    Epoch, Instant, NodeId, Now, ReplId, ReplOffset, Role, SLOT_COUNT, ShardId, Slot, SlotSet,
    UnixMillis,
};

impl<'a> Arbitrary<'a> for Slot {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Self::new(input.int_in_range(0..=SLOT_COUNT - 1)?).ok_or(Error::IncorrectFormat)
    }
}

/// Generates a union of ranges, so that a few bytes of input can describe a large set.
impl<'a> Arbitrary<'a> for SlotSet {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        let ends = input.arbitrary_iter::<(Slot, Slot)>()?;
        ends.map(|ends| ends.map(|(a, b)| a.min(b)..=a.max(b)))
            .collect()
    }
}

macro_rules! ids {
    ($($name:ident),*) => {$(
        /// Generates one of 256 IDs, so that the IDs in one input are often equal.
        impl<'a> Arbitrary<'a> for $name {
            fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
                let text = alloc::format!("{:02x}", u8::arbitrary(input)?).repeat(20);
                text.parse().map_err(|_| Error::IncorrectFormat)
            }
        }
    )*};
}

ids!(NodeId, ShardId, ReplId);

impl<'a> Arbitrary<'a> for Epoch {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self)
    }
}

impl<'a> Arbitrary<'a> for ReplOffset {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self)
    }
}

impl<'a> Arbitrary<'a> for UnixMillis {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self)
    }
}

impl<'a> Arbitrary<'a> for Instant {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.arbitrary().map(Self::from_micros)
    }
}

impl<'a> Arbitrary<'a> for Now {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        Ok(Self {
            instant: input.arbitrary()?,
            unix_micros: input.arbitrary()?,
        })
    }
}

impl<'a> Arbitrary<'a> for Role {
    fn arbitrary(input: &mut Unstructured<'a>) -> Result<Self> {
        input.choose(&[Self::Primary, Self::Replica]).copied()
    }
}
