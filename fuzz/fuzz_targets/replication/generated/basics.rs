//! IDs and times for the generated runs of state machines.

#![allow(dead_code, reason = "each target uses only some of the functions")]

use std::time::Duration;

use shoal_slots::{Instant, NodeId, Now, ReplId};

use super::draw::Draw;

/// Returns node IDs that are ordered like their numbers, which must be below 26.
pub fn node(number: usize) -> NodeId {
    NodeId::parse(&[b'a' + number as u8; 40]).unwrap()
}

pub fn replid(draw: &mut Draw) -> ReplId {
    ReplId::parse(draw.id().as_bytes()).unwrap()
}

pub const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

/// Returns the clocks of a node whose wall clock never jumps.
pub const fn at(instant: Instant) -> Now {
    Now {
        instant,
        unix_micros: instant.as_micros(),
    }
}

/// Returns `number`, or one of its neighbors.
pub fn around(draw: &mut Draw, number: u64) -> u64 {
    number.saturating_add_signed(draw.pick(&[-1, 0, 0, 1]))
}

pub fn earliest(deadlines: &[Option<Instant>]) -> Option<Instant> {
    deadlines.iter().flatten().min().copied()
}

/// Returns a time from `now` on. Most are within a microsecond of one of `deadlines`.
pub fn later(draw: &mut Draw, now: Instant, deadlines: &[Option<Instant>]) -> Instant {
    match draw.pick(deadlines).filter(|_| !draw.one_in(4)) {
        Some(deadline) => Instant::from_micros(around(draw, deadline.as_micros())).max(now),
        None => now + ms(draw.pick(&[0, 1, 10, 100, 250])),
    }
}

/// Returns the space-separated words of `text`.
pub fn words(text: &str) -> Vec<Vec<u8>> {
    text.split(' ').map(Vec::from).collect()
}

/// Returns `word` in lowercase, in uppercase or unchanged.
pub fn any_case(draw: &mut Draw, word: &str) -> String {
    match draw.below(3) {
        0 => word.to_ascii_lowercase(),
        1 => word.to_ascii_uppercase(),
        _ => word.into(),
    }
}

pub fn slices(args: &[Vec<u8>]) -> Vec<&[u8]> {
    args.iter().map(Vec::as_slice).collect()
}

pub fn drain<T>(poll: impl FnMut() -> Option<T>) -> Vec<T> {
    std::iter::from_fn(poll).collect()
}
