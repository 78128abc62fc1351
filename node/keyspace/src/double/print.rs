//! Formatting of doubles, compatible with C's `printf`.

/// Formats a coordinate with up to 17 decimal places, without trailing zeros. The magnitude of
/// `value` must be below 2^52.
pub(crate) fn plain(value: f64) -> Vec<u8> {
    const SCALE: u64 = 10_u64.pow(17);
    // The magnitude is `mantissa / 2^shift`, so integer arithmetic gives the exact decimal places.
    let bits = value.abs().to_bits();
    let mantissa = u128::from(bits & ((1 << 52) - 1) | 1 << 52);
    // With a shift of 127, every value rounds to zero, as all smaller ones must.
    let shift = 1075_u64.saturating_sub(bits >> 52).clamp(1, 127);
    let (mask, half) = ((1 << shift) - 1, 1 << (shift - 1));
    let scaled = (mantissa & mask) * u128::from(SCALE);
    let (whole, places) = ((mantissa >> shift) as u64, (scaled >> shift) as u64);
    // Round a tie to even. This never carries, because no fraction is within 10^-17 of one.
    let places = places + u64::from((scaled & mask) + u128::from(places & 1) > half);
    let mut text = decimal(value < 0.0 && whole + places > 0, whole, places, SCALE);
    while text.pop_if(|byte| *byte == b'0').is_some() {}
    text.pop_if(|byte| *byte == b'.');
    text
}

/// Formats a distance with four decimal places.
pub(crate) fn four_places(value: f64) -> Vec<u8> {
    // Multiply by 10,000 and round, so that the four decimal places become an integer's last
    // digits. An overflow yields `i64::MIN`, as a C cast does on x86.
    let scaled = (value * 10_000.0).round_ties_even();
    let units = if scaled.abs() < 9.3e18 && scaled as i64 != i64::MAX {
        scaled as i64
    } else {
        i64::MIN
    };
    let (whole, fraction) = (units.unsigned_abs() / 10_000, units.unsigned_abs() % 10_000);
    decimal(units < 0, whole, fraction, 10_000)
}

/// Formats `whole + fraction / scale` with all decimal places of `scale`, which is a power of ten.
fn decimal(is_negative: bool, whole: u64, fraction: u64, scale: u64) -> Vec<u8> {
    let (mut text, mut digits) = (Vec::with_capacity(32), itoa::Buffer::new());
    text.extend(is_negative.then_some(b'-'));
    text.extend_from_slice(digits.format(whole).as_bytes());
    // Adding `scale` keeps the leading zeros, after a 1 that becomes the decimal point.
    let point = text.len();
    text.extend_from_slice(digits.format(scale + fraction).as_bytes());
    text[point] = b'.';
    text
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn coordinate_has_the_same_digits_as_with_exact_formatting(
            degrees in -180.0..=180.0_f64,
            exponent in 0..80,
            odd in (-(90 << 18)..90 << 18).prop_map(|half: i32| half * 2 + 1),
        ) {
            // An odd multiple of 2^-18 is halfway between two numbers with 17 decimal places.
            for value in [degrees, degrees / 2_f64.powi(exponent), f64::from(odd) / 262_144.0] {
                let exact = format!("{value:.17}");
                let exact = exact.trim_end_matches('0').trim_end_matches('.');
                let exact = if exact == "-0" { "0" } else { exact };
                prop_assert_eq!(plain(value), exact.as_bytes());
            }
        }
    }

    #[test]
    fn coordinates_and_distances_are_formatted_as_in_redis() {
        for (value, text) in [
            (13.361_389, "13.36138900000000085"),
            (2.0, "2"),
            (-0.0, "0"),
            (-1e-20, "0"),
            (-122.5, "-122.5"),
        ] {
            assert_eq!(plain(value), text.as_bytes());
        }
        for (value, text) in [
            (166_274.151_6, "166274.1516"),
            (0.0, "0.0000"),
            (0.000_05, "0.0000"),
            (0.000_15, "0.0001"),
            (-0.5, "-0.5000"),
            (7.0, "7.0000"),
        ] {
            assert_eq!(four_places(value), text.as_bytes());
        }
    }
}
