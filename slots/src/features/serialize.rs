//! `Serialize` and `Deserialize` for the types that have invariants. A slot is a number. IDs and
//! slot sets use their text forms.

use alloc::string::String;
#[cfg(feature = "client")]
use alloc::vec::Vec;
#[cfg(feature = "client")]
use core::ops::RangeInclusive;

use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{NodeId, ReplId, ShardId, Slot, SlotSet};

impl Serialize for Slot {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_u16(self.get())
    }
}

impl<'de> Deserialize<'de> for Slot {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::try_from(u16::deserialize(deserializer)?).map_err(Error::custom)
    }
}

macro_rules! as_text {
    ($($name:ident),*) => {$(
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                String::deserialize(deserializer)?.parse().map_err(Error::custom)
            }
        }
    )*};
}

as_text!(NodeId, ShardId, ReplId, SlotSet);

/// Deserializes slot ranges, and rejects a range that ends before it starts.
#[cfg(feature = "client")]
pub(crate) fn ranges<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<RangeInclusive<Slot>>, D::Error> {
    let ranges = Vec::<RangeInclusive<Slot>>::deserialize(deserializer)?;
    if ranges.iter().any(RangeInclusive::is_empty) {
        return Err(Error::custom(crate::ParseSlotsError::Backwards));
    }
    Ok(ranges)
}

/// Deserializes the port of a redirection, which is never zero.
#[cfg(feature = "client")]
pub(crate) fn port<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u16, D::Error> {
    core::num::NonZeroU16::deserialize(deserializer).map(Into::into)
}
