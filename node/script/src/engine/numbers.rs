//! Numbers in the format of C's `printf`.

/// Appends a number as `%.<precision>g` prints it.
pub(crate) fn push_general(out: &mut Vec<u8>, number: f64, precision: usize) {
    if !number.is_finite() {
        let text = match (number.is_nan(), number < 0.0) {
            (true, _) => "nan",
            (_, true) => "-inf",
            _ => "inf",
        };
        return out.extend_from_slice(text.as_bytes());
    }
    let precision = precision.clamp(1, 17);
    let integer = number as i64;
    if integer as f64 == number
        && (1..10_u64.pow(precision as u32)).contains(&integer.unsigned_abs())
    {
        return out.extend_from_slice(itoa::Buffer::new().format(integer).as_bytes());
    }
    if push_if_short(out, number, precision) {
        return;
    }
    // Start from scientific notation, such as `1.2300e-5`, to get the rounded exponent.
    let text = format!("{number:.*e}", precision - 1);
    let (digits, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if exponent < -4 || exponent >= precision as i32 {
        out.extend_from_slice(trimmed(digits).as_bytes());
        let sign = if exponent < 0 { '-' } else { '+' };
        out.extend_from_slice(format!("e{sign}{:02}", exponent.abs()).as_bytes());
        return;
    }
    let decimals = usize::try_from(precision as i32 - 1 - exponent).unwrap_or(0);
    let text = format!("{number:.decimals$}");
    out.extend_from_slice(trimmed(&text).as_bytes());
}

/// Appends the shortest decimal form of `number` if `%g` prints the same text, which is the case
/// for most numbers with few digits. Returns `false` and appends nothing otherwise.
fn push_if_short(out: &mut Vec<u8>, number: f64, precision: usize) -> bool {
    let start = out.len();
    shoal_resp::push_double(out, number);
    let text = &out[start..];
    let digits = text.iter().filter(|byte| byte.is_ascii_digit()).count();
    // Every decimal number of up to 15 digits is unchanged by a conversion to `f64` and back.
    let is_same = (digits..=15).contains(&precision)
        && !text.contains(&b'e')
        && (number == 0.0 || number.abs() >= 1e-4);
    if !is_same {
        out.truncate(start);
    }
    is_same
}

/// Removes trailing zeros from the fraction, and the decimal point if no digits follow it.
fn trimmed(text: &str) -> &str {
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.')
    } else {
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn number_formatting_matches_printf_percent_g() {
        for (number, precision, text) in [
            (0.0, 14, "0"),
            (-0.0, 14, "-0"),
            (1.0, 14, "1"),
            (100.0, 14, "100"),
            (0.1, 14, "0.1"),
            (1.0 / 3.0, 14, "0.33333333333333"),
            (1e14, 14, "1e+14"),
            (12_345_678_901_234.0, 14, "12345678901234"),
            (123_456_789_012_345.0, 14, "1.2345678901234e+14"),
            (1e-5, 14, "1e-05"),
            (0.0001, 14, "0.0001"),
            (1e300, 14, "1e+300"),
            (-1.5, 14, "-1.5"),
            (2.5, 1, "2"),
            (0.000_099, 14, "9.9e-05"),
            (100.0, 2, "1e+02"),
            (0.125, 2, "0.12"),
            (0.1 + 0.2, 14, "0.3"),
            (0.1, 17, "0.10000000000000001"),
            (f64::INFINITY, 14, "inf"),
        ] {
            let mut out = Vec::new();
            push_general(&mut out, number, precision);
            assert_eq!(String::from_utf8_lossy(&out), text, "{number}");
        }
    }
}
