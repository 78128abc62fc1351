//! The text form of durations: `5s`, `1.5s`, `300ms`, `20us`.

use core::fmt;
use core::time::Duration;

const UNITS: [(&str, u64); 5] = [
    ("h", 3_600_000_000),
    ("min", 60_000_000),
    ("s", 1_000_000),
    ("ms", 1000),
    ("us", 1),
];

/// The longest accepted duration, about ten years.
const MAX_MICROS: f64 = 3e14;

pub(super) fn parse(text: &str) -> Result<Duration, String> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at(end.unwrap_or(text.len()));
    let micros = UNITS.iter().find(|(name, _)| *name == unit);
    let time = micros.and_then(|(_, micros)| Some(number.parse::<f64>().ok()? * *micros as f64));
    match time {
        Some(time) if time <= MAX_MICROS => Ok(Duration::from_micros(time.round() as u64)),
        _ => Err(format!("{text:?} is not a duration such as 5s or 300ms")),
    }
}

/// Formats a duration in the syntax of [`parse`].
pub(super) struct Time(pub(super) Duration);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let micros = u64::try_from(self.0.as_micros()).unwrap_or(u64::MAX);
        let seconds_and_less = UNITS.iter().skip(2);
        let mut whole = seconds_and_less.filter(|(_, unit)| micros.is_multiple_of(*unit));
        let (name, unit) = whole.next().unwrap_or(&("us", 1));
        write!(f, "{}{name}", micros / unit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn duration_round_trips_through_text() {
        for text in ["0s", "5s", "1500ms", "20us", "7200s"] {
            assert_eq!(
                parse(text).map(|time| Time(time).to_string()),
                Ok(text.into())
            );
        }
        assert_eq!(parse("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(parse("2h"), Ok(Duration::from_secs(7200)));
    }

    #[test]
    fn invalid_duration_is_rejected() {
        for text in [
            "",
            "5",
            "s",
            "-5s",
            "5 s",
            "1.2.3s",
            "5days",
            "99999999999999999999s",
        ] {
            assert!(parse(text).is_err(), "{text}");
        }
    }
}
