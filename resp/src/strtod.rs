//! Parsing of doubles with the syntax and rounding of C's `strtod`.

/// A number at the start of a byte string, as returned by [`parse_double_prefix`].
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct DoublePrefix {
    /// The nearest double.
    pub value: f64,
    /// The length of the number in bytes, including its sign.
    pub len: usize,
    /// Whether the number overflowed to infinity or underflowed to zero.
    pub out_of_range: bool,
}

/// Parses the longest prefix of `text` that is a number, as Redis does with C's `strtod`.
///
/// Accepts an optional sign followed by a decimal or hexadecimal number, `inf`, `infinity` or
/// `nan`, in any case. Does not skip whitespace. Returns `None` if no prefix is a number.
#[must_use]
pub fn parse_double_prefix(text: &[u8]) -> Option<DoublePrefix> {
    let (negative, unsigned) = split_sign(text);
    let mut number = read_unsigned(unsigned)?;
    number.len += text.len() - unsigned.len();
    if negative {
        number.value = -number.value;
    }
    Some(number)
}

/// Returns whether `text` starts with a minus sign, and the text after any sign.
fn split_sign(text: &[u8]) -> (bool, &[u8]) {
    match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        rest => (false, rest),
    }
}

fn read_unsigned(text: &[u8]) -> Option<DoublePrefix> {
    let word = |word: &[u8]| {
        let start = text.get(..word.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(word))
    };
    let special = |value, len| {
        Some(DoublePrefix {
            value,
            len,
            out_of_range: false,
        })
    };
    if word(b"infinity") {
        special(f64::INFINITY, 8)
    } else if word(b"inf") {
        special(f64::INFINITY, 3)
    } else if word(b"nan") {
        special(f64::NAN, 3)
    } else if word(b"0x") {
        // If no hexadecimal digits follow `0x`, `strtod` parses just the leading `0`.
        read_hex(text).or(special(0.0, 1))
    } else {
        read_decimal(text)
    }
}

/// Counts the digits that start at `at`.
fn digits(text: &[u8], at: usize, is_digit: impl Fn(&u8) -> bool) -> usize {
    let rest = text.get(at..).unwrap_or_default();
    rest.iter().take_while(|byte| is_digit(byte)).count()
}

/// Returns the end of a run of digits with at most one point, or `None` if it has no digit.
fn mantissa_end(text: &[u8], at: usize, is_digit: impl Fn(&u8) -> bool) -> Option<usize> {
    let whole = digits(text, at, &is_digit);
    let mut end = at + whole;
    let mut count = whole;
    if text.get(end) == Some(&b'.') {
        let fraction = digits(text, end + 1, &is_digit);
        count += fraction;
        end += 1 + fraction;
    }
    (count > 0).then_some(end)
}

/// Returns the index just past an exponent such as `e+10` that starts at `text[at]`. `letter` is
/// the lowercase letter that introduces the exponent. Returns `at` if there is no exponent.
fn exponent_end(text: &[u8], at: usize, letter: u8) -> usize {
    if text.get(at).map(u8::to_ascii_lowercase) != Some(letter) {
        return at;
    }
    let sign = usize::from(matches!(text.get(at + 1), Some(b'+' | b'-')));
    match digits(text, at + 1 + sign, u8::is_ascii_digit) {
        0 => at,
        count => at + 1 + sign + count,
    }
}

fn read_decimal(text: &[u8]) -> Option<DoublePrefix> {
    let mantissa = mantissa_end(text, 0, u8::is_ascii_digit)?;
    let len = exponent_end(text, mantissa, b'e');
    let value: f64 = core::str::from_utf8(text.get(..len)?).ok()?.parse().ok()?;
    let is_zero = text
        .iter()
        .take(mantissa)
        .all(|byte| matches!(byte, b'0' | b'.'));
    Some(DoublePrefix {
        value,
        len,
        out_of_range: value.is_infinite() || (value == 0.0 && !is_zero),
    })
}

fn read_hex(text: &[u8]) -> Option<DoublePrefix> {
    let mantissa = mantissa_end(text, 2, u8::is_ascii_hexdigit)?;
    let len = exponent_end(text, mantissa, b'p');
    let (mut bits, mut exponent, mut lost, mut after_point) = (0u64, 0i64, false, false);
    for &byte in text.get(2..mantissa)? {
        let Some(digit) = char::from(byte).to_digit(16) else {
            after_point = true;
            continue;
        };
        if bits >> 60 == 0 {
            bits = (bits << 4) | u64::from(digit);
            exponent -= if after_point { 4 } else { 0 };
        } else {
            lost |= digit != 0;
            exponent += if after_point { 0 } else { 4 };
        }
    }
    let scale = text.get(mantissa + 1..len).unwrap_or_default();
    let value = scaled(bits, lost, exponent.saturating_add(saturating_int(scale)));
    Some(DoublePrefix {
        value,
        len,
        out_of_range: value.is_infinite() || (value == 0.0 && bits != 0),
    })
}

/// Parses an exponent and clamps its magnitude to 2^40 to prevent integer overflow. Clamping does
/// not change the parsed double, because an exponent that large already makes it zero or infinite.
fn saturating_int(text: &[u8]) -> i64 {
    let (negative, digits) = split_sign(text);
    let magnitude = digits.iter().fold(0i64, |sum, digit| {
        (sum * 10 + i64::from(digit - b'0')).min(1 << 40)
    });
    if negative { -magnitude } else { magnitude }
}

/// Rounds `bits * 2^exponent` to the nearest double, with ties to even.
///
/// `lost` is `true` if nonzero low digits did not fit in `bits`. The exact value is then slightly
/// larger, so a value that looks like a tie is rounded up.
fn scaled(bits: u64, lost: bool, exponent: i64) -> f64 {
    if bits == 0 {
        return 0.0;
    }
    let shift = bits.leading_zeros();
    let (bits, exponent) = (bits << shift, exponent - i64::from(shift));
    // The value is at least `2^power` and less than `2^(power + 1)`, because the shift moved the
    // highest set bit of `bits` to bit 63.
    let power = exponent + 63;
    if power > 1023 {
        return f64::INFINITY;
    }
    // `kept` is the number of significant bits that fit in the result: 53 for a normal double, and
    // fewer for a subnormal one.
    let kept = (power + 1075).min(53);
    if kept < 0 {
        return 0.0;
    }
    let dropped = 64 - kept as u32;
    let whole = bits.checked_shr(dropped).unwrap_or(0);
    let rest = bits << kept as u32;
    let half = 1u64 << 63;
    let above = rest > half || (rest == half && (lost || whole & 1 == 1));
    let rounded = whole + u64::from(above);
    // The result is `rounded * 2^unit`. `2^unit` may be too small for a normal double, so multiply
    // by `2^high` and `2^low` instead. Both multiplications are exact unless the result overflows.
    let unit = exponent + i64::from(dropped);
    let (high, low) = (unit / 2, unit - unit / 2);
    // Build each power of two by setting the exponent field of an `f64`, because `f64::powi` needs
    // `std`. `high` and `low` always fit in the exponent range of a normal double.
    let power_of_two = |exponent: i64| f64::from_bits(((exponent + 1023) as u64) << 52);
    rounded as f64 * power_of_two(high) * power_of_two(low)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::format;

    #[test]
    fn parse_double_prefix_with_trailing_text_matches_strtod() {
        let read_number = |text| parse_double_prefix(text).map(|read| (read.value, read.len));
        for (text, number, len) in [
            ("12,", 12.0, 2),
            ("-5e3]", -5000.0, 4),
            ("1.", 1.0, 2),
            (".5", 0.5, 2),
            ("1e", 1.0, 1),
            ("1e+x", 1.0, 1),
            ("0x1F", 31.0, 4),
            ("0x.8p1", 1.0, 6),
            ("0xg", 0.0, 1),
            ("0x0p9999", 0.0, 8),
            ("0x1p-9999999999", 0.0, 15),
            ("007", 7.0, 3),
            ("-inf", f64::NEG_INFINITY, 4),
            ("Infinity", f64::INFINITY, 8),
        ] {
            assert_eq!(read_number(text.as_bytes()), Some((number, len)), "{text}");
        }
        assert!(read_number(b"nan").is_some_and(|(number, len)| number.is_nan() && len == 3));
        for text in ["", " 1", "-", "+", ".", "x", "e5"] {
            assert_eq!(read_number(text.as_bytes()), None, "{text}");
        }
    }

    proptest::proptest! {
        #[test]
        fn hexadecimal_floats_parse_exactly(bits in 0u64..1 << 53, exponent in -1060i64..900) {
            let value = scaled(bits, false, exponent);
            let text = format!("0x{bits:x}p{exponent}");
            let read = parse_double_prefix(text.as_bytes()).filter(|read| !read.out_of_range);
            if value != 0.0 {
                proptest::prop_assert_eq!(read.map(|read| (read.value, read.len)), Some((value, text.len())));
            }
            let exact = (bits as f64) * 2f64.powi((exponent / 2) as i32) * 2f64.powi((exponent - exponent / 2) as i32);
            proptest::prop_assert_eq!(value, exact);
        }
    }
}
