//! Access to BITFIELD integers, which are stored most significant bit first.

use crate::commands::is_word;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Maximum number of bytes that a field can span. A 64-bit field spans nine if it is not
/// byte-aligned.
const FIELD_BYTES_MAX: usize = 9;

/// The OVERFLOW policy for a result that does not fit in its field.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Overflow {
    /// Discard the high bits.
    Wrap,
    /// Clamp to the field's minimum or maximum.
    Saturate,
    /// Leave the field unchanged.
    Fail,
}

impl Overflow {
    pub(super) fn parse(word: &[u8]) -> Result<Self, ErrorReply> {
        let known = [
            ("WRAP", Self::Wrap),
            ("SAT", Self::Saturate),
            ("FAIL", Self::Fail),
        ];
        let named = known.into_iter().find(|(name, _)| is_word(word, name));
        named
            .map(|(_, overflow)| overflow)
            .ok_or(ErrorReply::Text("ERR Invalid OVERFLOW type specified"))
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Change {
    Set(i64),
    Add(i64),
}

/// The type and offset of an integer within a string.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Field {
    signed: bool,
    /// Width in bits: 1 to 64 if signed, 1 to 63 if unsigned.
    pub(super) width: u32,
    /// Offset of the first bit.
    pub(super) at: u64,
}

/// The bytes of the string that a field overlaps.
pub(super) struct FieldBytes {
    bytes: [u8; 16],
    len: usize,
}

impl FieldBytes {
    pub(super) fn as_slice(&self) -> &[u8] {
        &self.bytes[..self.len]
    }
}

impl Field {
    /// Parses a type such as `i16` or `u8` into a field at offset 0.
    pub(super) fn of_type(text: &[u8]) -> Result<Self, ErrorReply> {
        let (signed, width_max, width) = match text {
            [b'i', width @ ..] => (true, 64, parse_int(width)),
            [b'u', width @ ..] => (false, 63, parse_int(width)),
            _ => (false, 0, None),
        };
        let width = width.filter(|width| (1..=width_max).contains(width));
        let width = width.ok_or(ErrorReply::Text(
            "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
        ))?;
        Ok(Self {
            signed,
            width: width as u32,
            at: 0,
        })
    }

    /// Returns the minimum length in bytes of a string that contains the field.
    pub(super) const fn end_byte(&self) -> usize {
        (self.at + self.width as u64).div_ceil(8) as usize
    }

    const fn first_byte(&self) -> usize {
        (self.at / 8) as usize
    }

    /// Returns a mask of the low `width` bits.
    const fn mask(&self) -> u64 {
        u64::MAX >> (u64::BITS - self.width)
    }

    /// Returns the number of bits below the field in the result of [`Self::window`]. Shifting right
    /// by this number moves the field to the lowest bits.
    const fn shift(&self) -> u32 {
        u128::BITS - (self.at % 8) as u32 - self.width
    }

    /// Loads the bytes that contain the field into a big-endian `u128`, with the field's first byte
    /// as the most significant one. Bytes past the end of the string read as zero.
    fn window(&self, text: &[u8]) -> u128 {
        let text = text.get(self.first_byte()..).unwrap_or_default();
        let mut bytes = [0; 16];
        for (byte, found) in bytes.iter_mut().zip(text.iter().take(FIELD_BYTES_MAX)) {
            *byte = *found;
        }
        u128::from_be_bytes(bytes)
    }

    pub(super) fn read(&self, text: &[u8]) -> i64 {
        self.interpret((self.window(text) >> self.shift()) as u64)
    }

    /// Truncates `bits` to the field's width, and sign-extends the result if the field is signed.
    const fn interpret(&self, bits: u64) -> i64 {
        let unused = u64::BITS - self.width;
        if self.signed {
            (bits << unused) as i64 >> unused
        } else {
            (bits & self.mask()) as i64
        }
    }

    /// Computes the edit that sets the field to `value`, without applying it. Returns a byte offset
    /// in `text` and the bytes to write there. Bits outside of the field keep their values.
    pub(super) fn written(&self, text: &[u8], value: i64) -> (usize, FieldBytes) {
        let bits = u128::from(value as u64 & self.mask()) << self.shift();
        let others = self.window(text) & !(u128::from(self.mask()) << self.shift());
        let touched = FieldBytes {
            bytes: (others | bits).to_be_bytes(),
            len: self.end_byte() - self.first_byte(),
        };
        (self.first_byte(), touched)
    }

    /// Returns the value after `change`, or `None` if it overflows under `OVERFLOW FAIL`.
    pub(super) fn changed(&self, old: i64, change: Change, overflow: Overflow) -> Option<i64> {
        let (value, by) = match change {
            Change::Set(value) => (value, 0),
            Change::Add(by) => (old, by),
        };
        let exceeded = if self.signed {
            self.exceeded_signed_bound(value, by)
        } else {
            self.exceeded_unsigned_bound(value, by)
        };
        let sum = value.wrapping_add(by);
        match (exceeded, overflow) {
            (None, _) => Some(sum),
            (Some(_), Overflow::Wrap) => Some(self.interpret(sum as u64)),
            (Some(limit), Overflow::Saturate) => Some(limit),
            (Some(_), Overflow::Fail) => None,
        }
    }

    /// Checks whether `value + by` overflows this signed field. Returns the field's maximum or
    /// minimum if it does, for `OVERFLOW SAT` to store, or `None` if the sum fits.
    ///
    /// This reproduces a Redis quirk: the subtractions in the check can wrap around. As a result,
    /// setting a narrow field to a value far below its minimum saturates to the maximum.
    const fn exceeded_signed_bound(&self, value: i64, by: i64) -> Option<i64> {
        let max = (self.mask() >> 1) as i64;
        let min = -max - 1;
        let (up, down) = (max.wrapping_sub(value), min.wrapping_sub(value));
        let narrow = self.width < u64::BITS;
        if value > max || (by > up && (narrow || (value >= 0 && by > 0))) {
            Some(max)
        } else if value < min || (by < down && (narrow || (value < 0 && by < 0))) {
            Some(min)
        } else {
            None
        }
    }

    const fn exceeded_unsigned_bound(&self, value: i64, by: i64) -> Option<i64> {
        let max = self.mask() as i64;
        // Redis treats a negative SET value as a very large unsigned number. Such a value therefore
        // saturates to the field's maximum rather than to zero.
        if value < 0 || value > max || (by > 0 && by > max - value) {
            Some(max)
        } else if by < 0 && by < -value {
            Some(0)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn field(name: &str, at: u64) -> Field {
        Field {
            at,
            ..Field::of_type(name.as_bytes()).unwrap()
        }
    }

    #[test]
    fn bitfield_type_parser_accepts_only_i1_to_i64_and_u1_to_u63() {
        for name in ["i1", "i64", "u1", "u63"] {
            assert!(Field::of_type(name.as_bytes()).is_ok(), "{name}");
        }
        for name in [
            "",
            "i",
            "u",
            "i0",
            "i65",
            "u64",
            "u-1",
            "I8",
            "x8",
            "8",
            "i08",
            "u9223372036854775807",
        ] {
            assert!(Field::of_type(name.as_bytes()).is_err(), "{name}");
        }
    }

    #[test]
    fn overflow_wraps_saturates_or_fails_by_policy() {
        use Change::{Add, Set};
        use Overflow::{Fail, Saturate, Wrap};
        for (name, old, change, wrap, saturate) in [
            ("u8", 250, Add(10), 4, 255),
            ("u8", 5, Add(-6), 255, 0),
            ("u8", 0, Set(-1), 255, 255),
            ("u8", 0, Set(256), 0, 255),
            ("i8", 127, Add(1), -128, 127),
            ("i8", -128, Add(-1), 127, -128),
            ("i8", 0, Set(200), -56, 127),
            ("i8", 0, Set(-200), 56, -128),
            ("i64", i64::MAX, Add(1), i64::MIN, i64::MAX),
            ("i64", i64::MIN, Add(-1), i64::MAX, i64::MIN),
            ("u63", i64::MAX, Add(1), 0, i64::MAX),
            ("i1", 0, Add(1), -1, 0),
        ] {
            let field = field(name, 0);
            assert_eq!(
                field.changed(old, change, Wrap),
                Some(wrap),
                "{name} {change:?}"
            );
            assert_eq!(
                field.changed(old, change, Saturate),
                Some(saturate),
                "{name} {change:?}"
            );
            assert_eq!(field.changed(old, change, Fail), None, "{name} {change:?}");
        }
        assert_eq!(field("i64", 0).changed(-1, Add(i64::MIN), Fail), None);
        assert_eq!(
            field("i64", 0).changed(0, Add(i64::MIN), Fail),
            Some(i64::MIN)
        );
        assert_eq!(
            field("u63", 0).changed(0, Add(i64::MAX), Fail),
            Some(i64::MAX)
        );
    }

    proptest! {
        #[test]
        fn field_write_round_trips_and_preserves_other_bits(
            text in vec(any::<u8>(), 20),
            (at, width, signed) in (0u64..90, 1u32..64, any::<bool>()),
            value in any::<i64>(),
        ) {
            let field = Field { signed, width, at };
            let value = field.interpret(value as u64);
            let (from, touched) = field.written(&text, value);
            let mut written = text.clone();
            let touched = touched.as_slice();
            written[from..from + touched.len()].copy_from_slice(touched);
            prop_assert_eq!(field.read(&written), value);
            let bit = |text: &[u8], i: u64| text[i as usize / 8] >> (7 - i % 8) & 1;
            for i in (0..160).filter(|i| !(at..at + u64::from(width)).contains(i)) {
                prop_assert_eq!(bit(&written, i), bit(&text, i));
            }
            let bits = (at..at + u64::from(width)).fold(0u64, |sum, i| sum << 1 | u64::from(bit(&text, i)));
            prop_assert_eq!(field.read(&text), field.interpret(bits));
            prop_assert_eq!(field.read(&text[..5]), field.read(&[&text[..5], &[0; 15]].concat()));
        }
    }
}
