//! Decimal integer parsing with the rules of Redis.

/// Parses a 64-bit decimal integer in the canonical form that Redis requires: no `+` sign, leading
/// zeros or whitespace. Formatting the result reproduces the input exactly.
///
/// ```
/// assert_eq!(shoal_resp::canonical_integer(b"-12"), Some(-12));
/// assert_eq!(shoal_resp::canonical_integer(b"+12"), None);
/// ```
#[must_use]
#[inline]
pub fn canonical_integer(text: &[u8]) -> Option<i64> {
    // The longest valid integer is "-9223372036854775808", which has 20 bytes.
    const LEN_MAX: usize = 20;
    let (negative, digits) = match text {
        [] => return None,
        [b'0'] => return Some(0),
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    let (&first, rest) = digits.split_first()?;
    if !(b'1'..=b'9').contains(&first) || text.len() > LEN_MAX {
        return None;
    }
    let mut magnitude = u64::from(first - b'0');
    for &digit in rest {
        if !digit.is_ascii_digit() {
            return None;
        }
        magnitude = magnitude
            .checked_mul(10)?
            .checked_add(u64::from(digit - b'0'))?;
    }
    if negative {
        0i64.checked_sub_unsigned(magnitude)
    } else {
        i64::try_from(magnitude).ok()
    }
}

/// Parses a short, complete, well-formed `<kind><digits>\r\n` header, and returns the number and
/// the header length. Returns `None` for any other input, which the slow path must handle.
#[inline(always)]
pub(crate) fn short_header(rest: &[u8], kind: u8) -> Option<(usize, usize)> {
    // A header with a single digit, such as `$3\r\n`, is by far the most common. Check its type
    // byte and CRLF with one `u32` comparison.
    let bytes = rest.first_chunk::<4>()?;
    let word = u32::from_le_bytes(*bytes);
    let digit = bytes[1].wrapping_sub(b'0');
    if digit < 10 && word & 0xffff_00ff == u32::from_le_bytes([kind, 0, b'\r', b'\n']) {
        return Some((usize::from(digit), 4));
    }
    let second = bytes[2].wrapping_sub(b'0');
    if bytes[0] != kind || !(1..10).contains(&digit) || second >= 10 {
        return None;
    }
    if bytes[3] == b'\r' && rest.get(4) == Some(&b'\n') {
        return Some((usize::from(digit) * 10 + usize::from(second), 5));
    }
    longer_length(rest.get(1..)?).map(|(number, taken)| (number, taken + 1))
}

/// Parses a number of up to nine digits followed by CRLF, and returns the number and the bytes
/// consumed. The limit of nine digits prevents overflow, even with a 32-bit `usize`.
fn longer_length(rest: &[u8]) -> Option<(usize, usize)> {
    let mut value = 0usize;
    for (index, &byte) in rest.iter().enumerate().take(10) {
        match byte {
            b'0'..=b'9' if index < 9 => value = value * 10 + usize::from(byte - b'0'),
            b'\r' if rest.get(index + 1) == Some(&b'\n') => return Some((value, index + 2)),
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn canonical_integer_rejects_plus_sign_leading_zeros_spaces_and_overflow() {
        let good: [(&[u8], i64); 6] = [
            (b"0", 0),
            (b"7", 7),
            (b"-1", -1),
            (b"512", 512),
            (b"9223372036854775807", i64::MAX),
            (b"-9223372036854775808", i64::MIN),
        ];
        for (text, value) in good {
            assert_eq!(
                canonical_integer(text),
                Some(value),
                "{}",
                text.escape_ascii()
            );
        }
        let bad: [&[u8]; 11] = [
            b"",
            b"-",
            b"-0",
            b"+5",
            b" 5",
            b"5 ",
            b"05",
            b"00",
            b"1a",
            b"9223372036854775808",
            b"0x1",
        ];
        for text in bad {
            assert_eq!(canonical_integer(text), None, "{}", text.escape_ascii());
        }
    }

    #[test]
    fn fast_length_parser_rejects_incomplete_lines_signs_and_leading_zeros() {
        for value in (0..2000usize).chain([65535, 999_999, 999_999_999]) {
            let text = std::format!("${value}\r\n+");
            assert_eq!(
                short_header(text.as_bytes(), b'$'),
                Some((value, text.len() - 1))
            );
            assert_eq!(short_header(text.as_bytes(), b'*'), None);
        }
        for text in [
            "01\r\n",
            "-1\r\n",
            "1\n",
            "1\r",
            "12",
            "",
            "123\r",
            "1234567890\r\n",
            "007\r\n",
            "1\rx",
        ] {
            assert_eq!(
                short_header(std::format!("${text}").as_bytes(), b'$'),
                None,
                "{text:?}"
            );
        }
    }
}
