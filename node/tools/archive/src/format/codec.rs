//! The binary encoding of values.

use core::ops::RangeInclusive;
use std::rc::Rc;

use shoal_capture::Position;
use shoal_slots::{DatabaseSet, NodeId, ReplId, ReplOffset, Slot, SlotSet, UnixMillis};

use crate::event::{Flush, Listing};
use crate::mark::{Mark, TrackId};

/// The limit of stored times, far enough from that of `i64` for any arithmetic on them.
const TIME_MAX: u64 = 1 << 50;

pub(crate) trait Codec: Sized {
    fn write(&self, out: &mut Vec<u8>);

    /// Consumes a value from the start of `input`. Returns `None` if it is invalid or incomplete.
    fn read(input: &mut &[u8]) -> Option<Self>;
}

pub(crate) fn encode(value: &impl Codec) -> Vec<u8> {
    let mut out = Vec::new();
    value.write(&mut out);
    out
}

pub(crate) fn decode<T: Codec>(mut input: &[u8]) -> Option<T> {
    T::read(&mut input).filter(|_| input.is_empty())
}

pub(crate) fn write_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    (bytes.len() as u64).write(out);
    out.extend_from_slice(bytes);
}

pub(crate) fn read_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = u64::read(input)?.try_into().ok()?;
    input.split_off(..len)
}

/// Encodes a struct as the listed fields, in that order. A field after `;` is not stored.
macro_rules! struct_codec {
    ($type:ty: $($field:tt),+ $(; $($omitted:ident),+)?) => {
        impl $crate::format::Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                $($crate::format::Codec::write(&self.$field, out);)+
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                Some(Self {
                    $($field: $crate::format::Codec::read(input)?,)+
                    $($($omitted: Default::default(),)+)?
                })
            }
        }
    };
}
pub(crate) use struct_codec;

struct_codec!(Position: replid, offset, db);
struct_codec!(Flush: time, db);
struct_codec!(Listing: periods, flushes);
struct_codec!(Mark: asked, time, node, epoch, replid, offset, slots, migrating, importing, unsharded;
    empty_start, imported_empty_start);

/// Encodes a type as a number, given the conversions in both directions.
macro_rules! number_codec {
    ($type:ty, $to:expr, $from:expr) => {
        impl Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                u64::write(&$to(*self), out);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                u64::read(input).and_then($from)
            }
        }
    };
}

number_codec!(u32, u64::from, |it| it.try_into().ok());
number_codec!(TrackId, |it: Self| it.0, |it| Some(Self(it)));
number_codec!(ReplOffset, |it: Self| it.0, |it| Some(Self(it)));
number_codec!(Slot, |it: Self| it.get().into(), |it| Self::new(
    it.try_into().ok()?
));
number_codec!(UnixMillis, |it: Self| it.0.max(0) as u64, |it| (it
    < TIME_MAX)
    .then_some(Self(it as i64)));

/// Encodes types as their text.
macro_rules! text_codec {
    ($($type:ty),+) => {$(
        impl Codec for $type {
            fn write(&self, out: &mut Vec<u8>) {
                write_bytes(self.to_string().as_bytes(), out);
            }

            fn read(input: &mut &[u8]) -> Option<Self> {
                str::from_utf8(read_bytes(input)?).ok()?.parse().ok()
            }
        }
    )+};
}

text_codec!(NodeId, ReplId, DatabaseSet);

/// Unsigned LEB128.
impl Codec for u64 {
    fn write(&self, out: &mut Vec<u8>) {
        let mut rest = *self;
        while rest >= 0x80 {
            out.push(rest as u8 | 0x80);
            rest >>= 7;
        }
        out.push(rest as u8);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let mut value = 0;
        for group in 0..10 {
            let byte = *input.split_off_first()?;
            value |= Self::from(byte & 0x7f) << (7 * group);
            if byte < 0x80 {
                return Some(value);
            }
        }
        None
    }
}

impl Codec for SlotSet {
    fn write(&self, out: &mut Vec<u8>) {
        write_bytes(self.as_bytes(), out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        read_bytes(input)?.try_into().ok().map(Self::from_bytes)
    }
}

impl<T: Codec> Codec for Vec<T> {
    fn write(&self, out: &mut Vec<u8>) {
        (self.len() as u64).write(out);
        self.iter().for_each(|item| item.write(out));
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        let mut items = Self::new();
        for _ in 0..u64::read(input)? {
            items.push(T::read(input)?);
        }
        Some(items)
    }
}

impl<T: Codec> Codec for Option<T> {
    fn write(&self, out: &mut Vec<u8>) {
        out.push(self.is_some().into());
        if let Some(value) = self {
            value.write(out);
        }
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        match input.split_off_first()? {
            0 => Some(None),
            1 => T::read(input).map(Some),
            _ => None,
        }
    }
}

impl<T: Codec> Codec for Rc<T> {
    fn write(&self, out: &mut Vec<u8>) {
        T::write(self, out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        T::read(input).map(Self::new)
    }
}

impl<A: Codec, B: Codec> Codec for (A, B) {
    fn write(&self, out: &mut Vec<u8>) {
        self.0.write(out);
        self.1.write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Some((A::read(input)?, B::read(input)?))
    }
}

impl<T: Codec> Codec for RangeInclusive<T> {
    fn write(&self, out: &mut Vec<u8>) {
        self.start().write(out);
        self.end().write(out);
    }

    fn read(input: &mut &[u8]) -> Option<Self> {
        Some(T::read(input)?..=T::read(input)?)
    }
}
