//! Software floating point with a 64-bit mantissa, like the x86 `long double` that Redis uses for
//! `INCRBYFLOAT` and `HINCRBYFLOAT`. Parsing, addition and formatting use integer arithmetic, so
//! that `3.0 + 1.1` gives `4.1` on every platform.
//!
//! Subnormal numbers (below 1e-4932) are rejected instead of gradually losing precision.

mod big;
mod parse;

use big::Big;

/// The exponent limit. A magnitude of `2^EXPONENT_MAX` or more overflows to infinity.
const EXPONENT_MAX: i32 = 16384;
/// Maximum number of decimal places in formatted output.
const FRACTION_DIGITS: usize = 17;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct LongDouble {
    negative: bool,
    /// The normalized mantissa: its highest bit is set, unless the number is zero.
    mantissa: u64,
    /// The value is `mantissa * 2^exponent`.
    exponent: i32,
    infinite: bool,
}

impl LongDouble {
    pub(crate) const ZERO: Self = Self {
        negative: false,
        mantissa: 0,
        exponent: 0,
        infinite: false,
    };
    const INFINITY: Self = Self {
        infinite: true,
        ..Self::ZERO
    };

    pub(crate) const fn is_finite(self) -> bool {
        !self.infinite
    }

    pub(crate) const fn is_negative(self) -> bool {
        self.negative && self.mantissa > 0
    }

    pub(crate) const fn negated(self) -> Self {
        Self {
            negative: !self.negative,
            ..self
        }
    }

    /// Rounds `value * 2^exponent` to the nearest `LongDouble`. A tie is rounded to the even
    /// mantissa.
    fn round(negative: bool, value: u128, exponent: i32) -> Self {
        if value == 0 {
            return Self {
                negative,
                ..Self::ZERO
            };
        }
        let extra = 64 - value.leading_zeros() as i32;
        if extra <= 0 {
            return Self::normal(negative, (value as u64) << -extra, exponent + extra);
        }
        let kept = (value >> extra) as u64;
        let rest = value & ((1 << extra) - 1);
        let half = 1u128 << (extra - 1);
        let up = rest > half || (rest == half && kept & 1 == 1);
        match kept.checked_add(u64::from(up)) {
            Some(mantissa) => Self::normal(negative, mantissa, exponent + extra),
            None => Self::normal(negative, 1 << 63, exponent + extra + 1),
        }
    }

    const fn normal(negative: bool, mantissa: u64, exponent: i32) -> Self {
        let infinite = exponent + 64 > EXPONENT_MAX;
        Self {
            negative,
            mantissa,
            exponent,
            infinite,
        }
    }

    /// Returns the sum, or `None` if it is not finite.
    pub(crate) fn add(self, other: Self) -> Option<Self> {
        if self.infinite || other.infinite {
            return None;
        }
        let sum = self.add_finite(other);
        sum.is_finite().then_some(sum)
    }

    fn add_finite(self, other: Self) -> Self {
        if self.mantissa == 0 {
            return if other.mantissa == 0 {
                Self::ZERO
            } else {
                other
            };
        }
        if other.mantissa == 0 {
            return self;
        }
        let (large, small) = if self.exponent >= other.exponent {
            (self, other)
        } else {
            (other, self)
        };
        let distance = large.exponent.abs_diff(small.exponent);
        if distance > 66 {
            return large;
        }
        // Align the exponents: shift the larger operand left by up to 63 bits, and the smaller
        // operand right by the rest of the difference.
        let (up, down) = (distance.min(63), distance.saturating_sub(63));
        let a = u128::from(large.mantissa) << up;
        let lost = u128::from(small.mantissa) & ((1 << down) - 1) != 0;
        // If set bits were shifted out, set the lowest bit (a "sticky bit") so that rounding
        // accounts for them. One bit is enough, because rounding discards at least 60 more bits.
        let b = (u128::from(small.mantissa) >> down) | u128::from(lost);
        let exponent = large.exponent - up as i32;
        if large.negative == small.negative {
            Self::round(large.negative, a + b, exponent)
        } else if a == b {
            Self::ZERO
        } else {
            let negative = if a > b {
                large.negative
            } else {
                small.negative
            };
            Self::round(negative, a.abs_diff(b), exponent)
        }
    }

    /// Returns `ceil(self * 1000)`, or `None` if it exceeds `i64::MAX`. Saturates at `i64::MIN`.
    pub(crate) fn ceil_times_1000(self) -> Option<i64> {
        let product = Self::round(
            self.negative,
            u128::from(self.mantissa) * 1000,
            self.exponent,
        );
        let (whole, has_fraction) = match product.exponent {
            _ if self.infinite || product.infinite => (u64::MAX, false),
            0.. if product.mantissa > 0 => (u64::MAX, false),
            exponent @ -63..0 => {
                let whole = product.mantissa >> -exponent;
                (whole, whole << -exponent != product.mantissa)
            }
            _ => (0, product.mantissa > 0),
        };
        if self.negative {
            return Some(0i64.checked_sub_unsigned(whole).unwrap_or(i64::MIN));
        }
        i64::try_from(whole).ok()?.checked_add(has_fraction.into())
    }

    /// Formats the number with up to 17 decimal places, without trailing zeros.
    pub(crate) fn to_text(self) -> Vec<u8> {
        let mut text = if self.exponent >= 0 {
            Big::from(u128::from(self.mantissa))
                .shifted_left(self.exponent.unsigned_abs())
                .to_decimal()
        } else {
            self.fraction_text()
        };
        if self.negative && text != b"0" {
            text.insert(0, b'-');
        }
        text
    }

    fn fraction_text(self) -> Vec<u8> {
        let scaled = u128::from(self.mantissa) * 10u128.pow(FRACTION_DIGITS as u32);
        let shift = self.exponent.unsigned_abs();
        let units = if shift >= 128 {
            0
        } else {
            let (kept, rest, half) = (
                scaled >> shift,
                scaled & ((1 << shift) - 1),
                1u128 << (shift - 1),
            );
            kept + u128::from(rest > half || (rest == half && kept & 1 == 1))
        };
        let mut buffer = itoa::Buffer::new();
        let digits = buffer.format(units).as_bytes();
        // Leave room for a sign, the point and leading zeros.
        let mut text = Vec::with_capacity(digits.len() + FRACTION_DIGITS + 3);
        text.resize((FRACTION_DIGITS + 1).saturating_sub(digits.len()), b'0');
        text.extend_from_slice(digits);
        text.insert(text.len() - FRACTION_DIGITS, b'.');
        while text.pop_if(|byte| *byte == b'0').is_some() {}
        text.pop_if(|byte| *byte == b'.');
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sum(a: &str, b: &str) -> Option<String> {
        let (a, b) = (
            LongDouble::parse(a.as_bytes()).unwrap(),
            LongDouble::parse(b.as_bytes()).unwrap(),
        );
        a.add(b)
            .map(|sum| String::from_utf8(sum.to_text()).unwrap())
    }

    #[test]
    fn fractional_seconds_are_rounded_up_to_whole_milliseconds() {
        let millis = |text: &str| {
            LongDouble::parse(text.as_bytes())
                .unwrap()
                .ceil_times_1000()
        };
        for (seconds, expected) in [
            ("0", 0),
            ("1", 1000),
            ("0.1", 100),
            ("0.0001", 1),
            ("2.0005", 2001),
            ("1e-300", 1),
            ("-0.0001", 0),
            // -0.002 is not exact in binary. Multiplied by 1000, it is slightly greater than -2, so
            // its ceiling is -1.
            ("-0.002", -1),
            ("-1", -1000),
            ("9223372036854775", 9_223_372_036_854_775_000),
            ("-1e300", i64::MIN),
            ("-inf", i64::MIN),
        ] {
            assert_eq!(millis(seconds), Some(expected), "{seconds}");
        }
        for seconds in ["9223372036854776", "1e19", "1e300", "inf"] {
            assert_eq!(millis(seconds), None, "{seconds}");
        }
    }

    #[test]
    fn long_double_sums_match_redis() {
        for (a, b, expected) in [
            ("3.0", "1.1", "4.1"),
            ("10.5", "0.1", "10.6"),
            ("0", "1e2", "100"),
            ("1", "-1", "0"),
            ("-1.5", "0.25", "-1.25"),
            ("0.1", "0.2", "0.3"),
            ("5.0e3", "2.0e2", "5200"),
            ("17179869184", "1.5", "17179869185.5"),
            ("1e-18", "0", "0"),
            ("-1e-18", "0", "0"),
            ("18446744073709551615", "1", "18446744073709551616"),
            ("0x10", "0", "16"),
            ("0x1.8p1", "0", "3"),
        ] {
            assert_eq!(sum(a, b).as_deref(), Some(expected), "{a} + {b}");
        }
        assert_eq!(sum("1e4932", "1e4932"), None);
        assert_eq!(sum("inf", "1"), None);
    }

    #[test]
    fn parse_rejects_invalid_and_out_of_range_input() {
        for text in [
            "", " 1", "1 ", "nan", "1e5000", "1e-5000", "abc", "1.2.3", "--1", "1e", "0x", ".", "+",
        ] {
            assert_eq!(LongDouble::parse(text.as_bytes()), None, "{text}");
        }
        assert_eq!(LongDouble::parse(&[b'1'; 5120]), None);
    }
}
