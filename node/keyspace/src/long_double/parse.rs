//! Parsing of `long double` values, compatible with Redis' use of `strtold`.

use super::LongDouble;
use super::big::Big;

/// Input of at least this many bytes is rejected.
const TEXT_MAX: usize = 5 * 1024;
/// Decimal exponents outside of this range always overflow or underflow.
const DECIMAL_RANGE: core::ops::Range<i64> = -4940..4940;

impl LongDouble {
    /// Parses all of `text`. Returns `None` on invalid syntax, overflow or underflow.
    pub(crate) fn parse(text: &[u8]) -> Option<Self> {
        if text.len() >= TEXT_MAX {
            return None;
        }
        let (negative, rest) = match text {
            [b'-', rest @ ..] => (true, rest),
            [b'+', rest @ ..] => (false, rest),
            rest => (false, rest),
        };
        if rest.eq_ignore_ascii_case(b"inf") || rest.eq_ignore_ascii_case(b"infinity") {
            return Some(Self {
                negative,
                ..Self::INFINITY
            });
        }
        let number = match rest {
            [b'0', b'x' | b'X', digits @ ..] => parse_hex(digits),
            digits => parse_short_decimal(digits).or_else(|| parse_decimal(digits)),
        }?;
        number.is_finite().then_some(Self { negative, ..number })
    }
}

/// Returns the digits without the radix point, and the number of fractional digits.
fn split_point(text: &[u8], is_digit: impl Fn(u8) -> bool) -> Option<(Vec<u8>, i64)> {
    let (mut digits, mut places, mut after_point) = (Vec::with_capacity(text.len()), 0, false);
    for &byte in text {
        match byte {
            b'.' if !after_point => after_point = true,
            byte if is_digit(byte) => {
                digits.push(byte);
                places += i64::from(after_point);
            }
            _ => return None,
        }
    }
    (!digits.is_empty()).then_some((digits, places))
}

/// Splits a number into its digits and its exponent. `letter` is the separator: `e` for decimal and
/// `p` for hexadecimal numbers. The exponent is clamped to ±1,000,000, because larger ones yield
/// zero or infinity anyway.
fn split_exponent(text: &[u8], letter: u8) -> Option<(&[u8], i64)> {
    let Some(at) = text
        .iter()
        .position(|byte| byte.to_ascii_lowercase() == letter)
    else {
        return Some((text, 0));
    };
    let (digits, exponent) = (text.get(..at)?, text.get(at + 1..)?);
    let (negative, exponent) = match exponent {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    };
    if exponent.is_empty() || !exponent.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let magnitude = exponent.iter().fold(0i64, |sum, digit| {
        (sum * 10 + i64::from(digit - b'0')).min(1_000_000)
    });
    Some((digits, if negative { -magnitude } else { magnitude }))
}

/// Parses a decimal number with 128-bit arithmetic, and without allocating. Returns `None` if the
/// number has an exponent or too many digits, or is invalid.
fn parse_short_decimal(text: &[u8]) -> Option<LongDouble> {
    /// Any number with this many digits fits into a `u128`.
    const DIGITS_MAX: usize = 38;
    /// 5^26 has 61 bits, so the quotient keeps more than the 66 bits that rounding needs.
    const PLACES_MAX: usize = 26;

    let mut parts = text.splitn(2, |&byte| byte == b'.');
    let (whole, fraction) = (parts.next()?, parts.next().unwrap_or_default());
    if !(1..=DIGITS_MAX).contains(&(whole.len() + fraction.len())) || fraction.len() > PLACES_MAX {
        return None;
    }
    let mut number = 0;
    for &digit in whole.iter().chain(fraction) {
        number = number * 10 + u128::from(char::from(digit).to_digit(10)?);
    }
    if number == 0 {
        return Some(LongDouble::ZERO);
    }
    // Dividing by 10^places is dividing by 5^places and lowering the exponent by `places`.
    let (up, places) = (number.leading_zeros(), fraction.len() as u32);
    let (dividend, divisor) = (number << up, u128::from(5u64.pow(places)));
    let quotient = dividend / divisor;
    let is_inexact = quotient * divisor != dividend;
    let exponent = -((up + places) as i32);
    Some(LongDouble::round(
        false,
        quotient | u128::from(is_inexact),
        exponent,
    ))
}

fn parse_decimal(text: &[u8]) -> Option<LongDouble> {
    let (digits, exponent) = split_exponent(text, b'e')?;
    let (digits, places) = split_point(digits, |byte| byte.is_ascii_digit())?;
    let exponent = exponent - places;
    let mut number = Big::from(0);
    for group in digits.chunks(9) {
        let value = group
            .iter()
            .fold(0, |sum, digit| sum * 10 + u32::from(digit - b'0'));
        number.mul_add(10u32.pow(group.len() as u32), value);
    }
    if number.bits() == 0 {
        return Some(LongDouble::ZERO);
    }
    let significant = digits.iter().skip_while(|&&digit| digit == b'0').count() as i64;
    if !DECIMAL_RANGE.contains(&(significant + exponent)) {
        return None;
    }
    let scale = u32::try_from(exponent.unsigned_abs()).ok()?;
    if exponent >= 0 {
        number.mul_power_of_ten(scale);
        let down = number.bits().saturating_sub(96);
        let (value, lost) = number.shifted_right(down);
        return Some(LongDouble::round(
            false,
            value | u128::from(lost),
            down as i32,
        ));
    }
    let mut divisor = Big::from(1);
    divisor.mul_power_of_ten(scale);
    // Shift the dividend or the divisor so that the quotient has about 96 bits.
    let wanted = divisor.bits() + 96;
    let (up, down) = (
        wanted.saturating_sub(number.bits()),
        number.bits().saturating_sub(wanted),
    );
    let (quotient, rest) = number.shifted_left(up).divide(&divisor.shifted_left(down));
    Some(LongDouble::round(
        false,
        quotient | u128::from(rest),
        down as i32 - up as i32,
    ))
}

fn parse_hex(text: &[u8]) -> Option<LongDouble> {
    let (digits, exponent) = split_exponent(text, b'p')?;
    let (digits, places) = split_point(digits, |byte| byte.is_ascii_hexdigit())?;
    let mut number = Big::from(0);
    for &digit in &digits {
        number.mul_add(16, char::from(digit).to_digit(16)?);
    }
    let down = number.bits().saturating_sub(96);
    let (value, lost) = number.shifted_right(down);
    let exponent = i32::try_from(exponent - 4 * places + i64::from(down)).ok()?;
    Some(LongDouble::round(false, value | u128::from(lost), exponent))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn short_decimals_parse_as_with_arbitrary_precision(
            text in "[0-9]{0,12}\\.[0-9]{0,26}|[0-9]{0,38}|[09]{1,20}\\.[059]{0,18}|[1.x]{0,4}",
        ) {
            prop_assert_eq!(parse_short_decimal(text.as_bytes()), parse_decimal(text.as_bytes()));
        }
    }
}
