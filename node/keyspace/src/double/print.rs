//! Formatting of doubles, compatible with C's `printf`.

/// Formats a coordinate with up to 17 decimal places, without trailing zeros.
pub(crate) fn plain(value: f64) -> Vec<u8> {
    let text = format!("{value:.17}");
    match trimmed(&text) {
        "-0" => b"0".to_vec(),
        text => text.as_bytes().to_vec(),
    }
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
    let sign = if units < 0 { "-" } else { "" };
    format!("{sign}{whole}.{fraction:04}").into_bytes()
}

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
