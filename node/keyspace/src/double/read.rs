//! Parsing of doubles, compatible with C's `strtod`.

use shoal_resp::{DoublePrefix, parse_double_prefix};

/// Parses all of `text`. Rejects surrounding whitespace, NaN, overflow and underflow.
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    if let Some(number) = parse_digits(text) {
        return Some(number);
    }
    let read = parse_double_prefix(text)?;
    (read.len == text.len() && !read.out_of_range && !read.value.is_nan()).then_some(read.value)
}

/// Fast path for the common case: up to 15 digits, with an optional minus sign and decimal point.
/// The digits and the power of ten are exact in a double, so their quotient is correctly rounded.
#[inline]
fn parse_digits(text: &[u8]) -> Option<f64> {
    const EXACT: usize = 15;
    let (sign, text) = match text {
        [b'-', rest @ ..] => (-1.0, rest),
        _ => (1.0, text),
    };
    if text.len() > EXACT || !text.first()?.is_ascii_digit() {
        return None;
    }
    // `scale` is zero before the decimal point.
    let (mut digits, mut scale) = (0_i64, 0_i64);
    for &byte in text {
        match byte {
            b'0'..=b'9' => (digits, scale) = (digits * 10 + i64::from(byte - b'0'), scale * 10),
            b'.' if scale == 0 => scale = 1,
            _ => return None,
        }
    }
    Some(sign * digits as f64 / scale.max(1) as f64)
}

/// Parses a bound of a score range, as in `ZRANGEBYSCORE`. Unlike [`parse`], stops at the first NUL
/// and accepts leading whitespace, out-of-range values and an empty string.
pub(crate) fn parse_limit(text: &[u8]) -> Option<f64> {
    parse_c_string(text).map(|(number, _)| number)
}

/// Parses a `SORT` weight. Like [`parse_limit`], but rejects overflow and underflow.
pub(crate) fn parse_weight(text: &[u8]) -> Option<f64> {
    let (number, out_of_range) = parse_c_string(text)?;
    (!out_of_range).then_some(number)
}

/// Parses `text` up to its first NUL. Returns the number, and whether it is out of range.
fn parse_c_string(text: &[u8]) -> Option<(f64, bool)> {
    if let Some(number) = parse_digits(text) {
        return Some((number, false));
    }
    let end = text.iter().position(|&byte| byte == 0);
    let text = text.get(..end.unwrap_or(text.len()))?;
    if text.is_empty() {
        return Some((0.0, false));
    }
    let read = read_prefix(text)?;
    (read.len == text.len() && !read.value.is_nan()).then_some((read.value, read.out_of_range))
}

/// Parses the number at the start of `text`, after any whitespace. The `len` of the result is the
/// number of bytes consumed, including that whitespace.
fn read_prefix(text: &[u8]) -> Option<DoublePrefix> {
    let is_space = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\x0b' | b'\x0c' | b'\r');
    let spaces = text.iter().take_while(is_space).count();
    let mut read = parse_double_prefix(text.get(spaces..)?)?;
    read.len += spaces;
    Some(read)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_matches_strtod() {
        for (text, value) in [
            ("0", 0.0),
            ("-0", -0.0),
            ("1", 1.0),
            ("+1.5", 1.5),
            (".5", 0.5),
            ("5.", 5.0),
            ("1e3", 1000.0),
            ("1E-2", 0.01),
            ("inf", f64::INFINITY),
            ("-Infinity", f64::NEG_INFINITY),
            ("+inf", f64::INFINITY),
            ("0x10", 16.0),
            ("0X1.8p1", 3.0),
            ("-0x.8", -0.5),
            ("0x1p-1074", 5e-324),
            ("0x1.fffffffffffff8p0", 2.0),
            ("0x1.00000000000008p0", 1.0),
            ("0x1.000000000000080001p0", 1.0 + f64::EPSILON),
            ("0x1.8p-1074", 1e-323),
            ("0x1.fffffffffffffp1023", f64::MAX),
            ("0x00000000000000000001p0", 1.0),
            ("4.9e-324", 5e-324),
            ("1e0000000000000000000000000000000001", 10.0),
        ] {
            assert_eq!(
                parse(text.as_bytes()).map(f64::to_bits),
                Some(value.to_bits()),
                "{text}"
            );
        }
    }

    #[test]
    fn parse_rejects_invalid_and_out_of_range_input() {
        for text in [
            "",
            " 1",
            "1 ",
            "nan",
            "-nan",
            "nan(1)",
            "1e",
            "1e+",
            "0x",
            "0xg",
            ".",
            "+",
            "-",
            "--1",
            "1.2.3",
            "abc",
            "infin",
            "1e400",
            "-1e400",
            "1e-400",
            "0x1p1024",
            "0x1p-1080",
            "1\0",
            "1,5",
            "1p3",
            "0x1e400p",
        ] {
            assert_eq!(parse(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn score_range_bound_accepts_empty_string_leading_space_and_overflow() {
        for (text, value) in [
            ("", 0.0),
            (" 1", 1.0),
            ("1\0x", 1.0),
            ("1e400", f64::INFINITY),
            ("\0", 0.0),
        ] {
            assert_eq!(parse_limit(text.as_bytes()), Some(value), "{text}");
        }
        for text in [" ", "1 ", "nan", "abc", "(1"] {
            assert_eq!(parse_limit(text.as_bytes()), None, "{text}");
        }
    }
}
