//! Formatting of doubles as in Redis 7.2 and, optionally, Redis 7.0.
//!
//! Integral values up to 2^62 are written as integers. Other values use the shortest digits that
//! round-trip, in fixed notation if that is short and otherwise with an exponent (`1.5e+21`,
//! `1e-7`).

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::vec::Vec;

/// Integral values up to this magnitude (2^62) are written without an exponent.
pub(crate) const WHOLE_MAX: f64 = 4_611_686_018_427_387_904.0;

/// Appends `value` as `inf`, `-inf`, `nan`, an integer, or the shortest decimal that round-trips.
pub fn push_double(out: &mut Vec<u8>, value: f64) {
    let magnitude = value.abs();
    if magnitude <= WHOLE_MAX && magnitude == (magnitude as u64) as f64 {
        if value.is_sign_negative() {
            out.push(b'-');
        }
        out.extend_from_slice(itoa::Buffer::new().format(magnitude as u64).as_bytes());
    } else {
        push_shortest_double(out, value);
    }
}

/// Appends `value` like [`push_double`], except that a large integer may use scientific notation:
/// `1e17` is written as `1e+17` instead of `100000000000000000`. Redis uses both formats, depending
/// on the context.
pub fn push_shortest_double(out: &mut Vec<u8>, value: f64) {
    if value.is_nan() {
        return out.extend_from_slice(b"nan");
    }
    if value.is_sign_negative() {
        out.push(b'-');
    }
    let magnitude = value.abs();
    if magnitude.is_infinite() {
        out.extend_from_slice(b"inf");
    } else if magnitude == 0.0 {
        out.push(b'0');
    } else {
        let mut text = ryu::Buffer::new();
        let text = text.format_finite(magnitude).as_bytes();
        // Redis and `ryu` write most fractions identically.
        let has_few_places = || text.iter().rev().take(7).any(|&byte| byte == b'.');
        if (1e-3..1e15).contains(&magnitude)
            && !text.ends_with(b".0")
            && (magnitude < 1e4 || has_few_places())
        {
            return out.extend_from_slice(text);
        }
        let (digits, count, exponent) = significant(text);
        push_shortest(out, digits.get(..count).unwrap_or_default(), exponent);
    }
}

/// Splits the decimal number `text` into digits and an exponent. Returns:
///
/// 1. A buffer that starts with the significant digits, in ASCII.
/// 2. The number of those digits.
/// 3. The power of ten of the last digit.
///
/// For example, `1.25e3` is `125 * 10^1`, so it yields `125`, 3 and 1.
fn significant(text: &[u8]) -> ([u8; 32], usize, i32) {
    let (mut digits, mut count) = ([b'0'; 32], 0usize);
    let (mut exponent, mut after_point) = (0i32, false);
    let mut rest = text.iter();
    for &byte in rest.by_ref() {
        match byte {
            b'e' => break,
            b'.' => after_point = true,
            _ => {
                exponent -= i32::from(after_point);
                if let Some(digit) = digits.get_mut(count).filter(|_| count > 0 || byte != b'0') {
                    *digit = byte;
                    count += 1;
                }
            }
        }
    }
    exponent += core::str::from_utf8(rest.as_slice())
        .ok()
        .and_then(|text| text.parse::<i32>().ok())
        .unwrap_or(0);
    while count > 1 && digits.get(count - 1) == Some(&b'0') {
        count -= 1;
        exponent += 1;
    }
    (digits, count, exponent)
}

/// Writes `digits * 10^exponent`, choosing between fixed and scientific notation as Redis does.
fn push_shortest(out: &mut Vec<u8>, digits: &[u8], exponent: i32) {
    let count = digits.len() as i32;
    let scientific = exponent + count - 1;
    if exponent >= 0 && scientific < count + 7 {
        out.extend_from_slice(digits);
        out.extend(core::iter::repeat_n(b'0', exponent.unsigned_abs() as usize));
    } else if exponent < 0 && (exponent > -7 || scientific.abs() < 4) {
        push_plain_fraction(out, digits, count + exponent);
    } else {
        push_scientific(out, digits, scientific);
    }
}

/// Writes `digits` with a decimal point after the first `whole` digits. If `whole` is zero or
/// negative, writes `0.`, then `-whole` zeros, then `digits`.
fn push_plain_fraction(out: &mut Vec<u8>, digits: &[u8], whole: i32) {
    match usize::try_from(whole) {
        Ok(whole @ 1..) => {
            let (left, right) = digits.split_at_checked(whole).unwrap_or((digits, &[]));
            out.extend_from_slice(left);
            out.push(b'.');
            out.extend_from_slice(right);
        }
        _ => {
            out.extend_from_slice(b"0.");
            out.extend(core::iter::repeat_n(b'0', whole.unsigned_abs() as usize));
            out.extend_from_slice(digits);
        }
    }
}

fn push_scientific(out: &mut Vec<u8>, digits: &[u8], exponent: i32) {
    if let Some((first, rest)) = digits.split_first() {
        out.push(*first);
        if !rest.is_empty() {
            out.push(b'.');
            out.extend_from_slice(rest);
        }
    }
    out.extend_from_slice(if exponent < 0 { b"e-" } else { b"e+" });
    out.extend_from_slice(
        itoa::Buffer::new()
            .format(exponent.unsigned_abs())
            .as_bytes(),
    );
}

/// Formats `value` like C's `%.17g`, as Redis 7.0 does. This often has more digits than needed.
#[must_use]
pub fn seventeen_digits(value: f64) -> Vec<u8> {
    const DIGITS: i32 = 17;
    if !value.is_finite() || (value.abs() < 1e17 && (value as i64) as f64 == value) {
        let mut text = Vec::new();
        push_double(&mut text, value);
        return text;
    }
    let text = format!("{value:.16e}");
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    let text = if (-4..DIGITS).contains(&exponent) {
        let places = (DIGITS - 1 - exponent).unsigned_abs() as usize;
        without_zeros(&format!("{value:.places$}")).to_owned()
    } else {
        let sign = if exponent < 0 { '-' } else { '+' };
        let mantissa = without_zeros(mantissa);
        format!("{mantissa}e{sign}{:02}", exponent.unsigned_abs())
    };
    text.into_bytes()
}

fn without_zeros(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::string::String;

    fn formatted(value: f64) -> String {
        let mut out = Vec::new();
        push_double(&mut out, value);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn doubles_are_formatted_as_in_redis() {
        let table = [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.0, "1"),
            (-3.0, "-3"),
            (0.1, "0.1"),
            (3.25, "3.25"),
            (100_000_000.0, "100000000"),
            (1e17, "100000000000000000"),
            (123_456_789_012_345_680.0, "123456789012345680"),
            (4_611_686_018_427_387_904.0, "4611686018427387904"),
            (-9e18, "-9e+18"),
            (1e21, "1e+21"),
            (1.5e21, "1.5e+21"),
            (1e-7, "1e-7"),
            (0.000001, "0.000001"),
            (0.0000015, "1.5e-6"),
            (-1234.5678, "-1234.5678"),
            (f64::MAX, "1.7976931348623157e+308"),
            (5e-324, "5e-324"),
            (9007199254740993.0, "9007199254740992"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ];
        for (value, text) in table {
            assert_eq!(formatted(value), text);
        }
    }

    proptest::proptest! {
        #[test]
        fn formatted_double_parses_back_to_same_value(bits: u64) {
            let value = f64::from_bits(bits);
            let back: f64 = formatted(value).parse().unwrap();
            proptest::prop_assert!(back.to_bits() == bits || (back.is_nan() && value.is_nan()));
        }
    }

    #[test]
    fn doubles_with_17_significant_digits_are_formatted_as_in_redis_7_0() {
        for (value, text) in [
            (0.1, "0.10000000000000001"),
            (-1.5, "-1.5"),
            (-0.0, "-0"),
            (1e21, "1e+21"),
            (1.1e-5, "1.1e-05"),
            (0.0001, "0.0001"),
            (123_456.789, "123456.789"),
            (1e17, "1e+17"),
            (5e-324, "4.9406564584124654e-324"),
            (1e300, "1.0000000000000001e+300"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(seventeen_digits(value), text.as_bytes());
        }
    }

    proptest::proptest! {
        #[test]
        fn double_formatted_with_17_significant_digits_parses_back_to_same_value(bits: u64) {
            let value = f64::from_bits(bits);
            if value.is_finite() {
                let text = String::from_utf8(seventeen_digits(value)).unwrap();
                let back: f64 = text.parse().unwrap();
                proptest::prop_assert_eq!(back.to_bits(), bits);
            }
        }
    }
}
