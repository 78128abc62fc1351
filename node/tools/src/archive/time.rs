//! Times and periods on the command line.

use std::str::FromStr;
use std::time::Duration;

use jiff::{Span, SpanRelativeTo, Timestamp};
use shoal_slots::UnixMillis;

/// The argument of `--until`. `None` stands for `latest`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Until(pub(super) Option<UnixMillis>);

impl FromStr for Until {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "latest" {
            return Ok(Self(None));
        }
        let time = (text.parse()).map_or_else(|_| text.parse(), Timestamp::from_second);
        time.map(|it| Self(Some(UnixMillis(it.as_millisecond())))).or(Err(
            "expected a time with a zone such as 2026-05-04T13:45:09Z, Unix seconds, or 'latest'",
        ))
    }
}

/// Parses a positive duration such as `7d`.
pub(crate) fn period(text: &str) -> Result<Duration, &'static str> {
    let span = text.parse::<Span>();
    let signed = span.and_then(|it| it.to_duration(SpanRelativeTo::days_are_24_hours()));
    let positive = signed.ok().filter(|it| it.as_secs() > 0);
    (positive.map(|it| it.unsigned_abs())).ok_or("expected a duration such as 12h, 7d or 4w")
}

/// Parses the interval between commits, which must stay well below the lag that counts as healthy.
pub(crate) fn interval(text: &str) -> Result<Duration, &'static str> {
    let valid = period(text)
        .ok()
        .filter(|it| *it <= Duration::from_secs(30));
    valid.ok_or("expected a duration from 1s to 30s")
}

/// Like [`period`], but also accepts `0`.
pub(crate) fn period_or_zero(text: &str) -> Result<Duration, &'static str> {
    match text {
        "0" => Ok(Duration::ZERO),
        _ => period(text),
    }
}

pub(crate) fn timestamp(time: UnixMillis) -> Timestamp {
    Timestamp::from_millisecond(time.0).unwrap_or(Timestamp::MAX)
}
