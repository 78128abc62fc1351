//! The sparse encoding: run-length encoded registers, which is compact while most are zero.
//!
//! ```text
//! 00llllll           l + 1 zeros                        (up to 64)
//! 01llllll llllllll  l + 1 zeros                        (up to 16384)
//! 1vvvvvll           l + 1 registers of value v + 1     (up to 4, of up to 32)
//! ```
//!
//! Setting a register splits its run into up to three runs, and then merges adjacent runs. The
//! steps match those of Redis, because clients can see the resulting bytes.

use super::{Corrupt, HEADER, REGISTERS};

const VALUE_MAX: u8 = 32;
const VALUE_RUN_MAX: usize = 4;
const SHORT_ZEROS_MAX: usize = 64;
/// Number of runs that are checked for merging after an update.
const JOIN_SCAN: usize = 5;

/// A run of consecutive registers with the same value.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Run {
    pub(crate) value: u8,
    /// Number of registers.
    pub(crate) len: usize,
    /// Encoded size of the run in bytes.
    pub(crate) bytes: usize,
}

impl Run {
    #[inline]
    fn at(body: &[u8], at: usize) -> Option<Self> {
        let &byte = body.get(at)?;
        let low = usize::from(byte & 0x3f);
        let (value, len, bytes) = match byte >> 6 {
            0 => (0, low + 1, 1),
            // The XZERO opcode, a long run of zeros, takes two bytes. If the second byte is
            // missing, treat it as zero. Redis does the same, because it reads the string's
            // terminating NUL.
            1 => (0, (low << 8 | second(body, at)) + 1, 2),
            _ => ((byte >> 2 & 0x1f) + 1, low % VALUE_RUN_MAX + 1, 1),
        };
        Some(Self { value, len, bytes })
    }
}

#[inline]
fn second(body: &[u8], at: usize) -> usize {
    body.get(at + 1).copied().unwrap_or(0).into()
}

/// Returns the runs without validating them.
pub(super) fn runs(body: &[u8]) -> impl Iterator<Item = Run> + use<'_> {
    let mut at = 0;
    core::iter::from_fn(move || {
        let run = Run::at(body, at)?;
        at += run.bytes;
        Some(run)
    })
}

/// Returns the runs of a sparse HyperLogLog, each with the index of its first register. Fails if
/// the run lengths do not add up to the number of registers.
pub(super) fn checked_runs(
    body: &[u8],
) -> Result<impl Iterator<Item = (usize, Run)> + use<'_>, Corrupt> {
    // The sum cannot overflow: a run covers at most 16384 registers and takes at least one byte.
    if runs(body).map(|run| run.len).sum::<usize>() != REGISTERS {
        return Err(Corrupt);
    }
    let mut next = 0;
    Ok(runs(body).map(move |run| {
        let first = next;
        next += run.len;
        (first, run)
    }))
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Raised {
    /// The register already has at least this value.
    No,
    Yes,
    /// The update does not fit the sparse encoding. The HyperLogLog must be converted to the dense
    /// encoding first.
    NoRoom,
}

/// A run and its byte offset.
struct Found {
    run: Run,
    at: usize,
    /// Byte offset of the previous run.
    before: Option<usize>,
    /// Index of the run's first register.
    first: usize,
}

/// Sets register `index` to `value` if that increases the register. `text` is the whole HyperLogLog
/// string, including the header. Returns `NoRoom` if `text` would grow beyond `bytes_max` bytes, or
/// if the sparse encoding cannot represent `value`.
pub(super) fn raise(
    text: &mut Vec<u8>,
    index: usize,
    value: u8,
    bytes_max: usize,
) -> Result<Raised, Corrupt> {
    if value > VALUE_MAX {
        return Ok(Raised::NoRoom);
    }
    let Found {
        run,
        at,
        before,
        first,
    } = find(text, index).ok_or(Corrupt)?;
    if run.value >= value {
        return Ok(Raised::No);
    }
    let mut split = Vec::with_capacity(5);
    push(&mut split, run.value, index - first);
    push(&mut split, value, 1);
    push(&mut split, run.value, first + run.len - 1 - index);
    if split.len() > run.bytes && text.len() + split.len() - run.bytes > bytes_max {
        return Ok(Raised::NoRoom);
    }
    let end = text.len().min(at + run.bytes);
    text.splice(at..end, split);
    join(text, before.unwrap_or(HEADER));
    Ok(Raised::Yes)
}

/// Finds the run that contains register `index`.
fn find(text: &[u8], index: usize) -> Option<Found> {
    let (mut at, mut before, mut first) = (HEADER, None, 0);
    loop {
        let run = Run::at(text, at)?;
        if index < first + run.len {
            return Some(Found {
                run,
                at,
                before,
                first,
            });
        }
        before = Some(at);
        at += run.bytes;
        first += run.len;
    }
}

/// Merges adjacent runs with the same value, starting at byte offset `at`.
fn join(text: &mut Vec<u8>, mut at: usize) {
    for _ in 0..JOIN_SCAN {
        let Some(run) = Run::at(text, at) else {
            return;
        };
        let next = Run::at(text, at + run.bytes);
        match next.filter(|next| run.value != 0 && next.value == run.value) {
            Some(next) if run.len + next.len <= VALUE_RUN_MAX => {
                text.remove(at);
                text[at] = value_run(run.value, run.len + next.len);
            }
            _ => at += run.bytes,
        }
    }
}

const fn value_run(value: u8, len: usize) -> u8 {
    0x80 | (value - 1) << 2 | (len - 1) as u8
}

/// Appends a run of `len` registers that hold `value`, unless `len` is zero. If `value` is not
/// zero, `len` must be at most four.
fn push(out: &mut Vec<u8>, value: u8, len: usize) {
    match (value, len) {
        (_, 0) => {}
        (0, _) => push_zeros(out, len),
        (_, _) => out.push(value_run(value, len)),
    }
}

/// Appends a run of zeros. `len` must not be zero.
pub(super) fn push_zeros(out: &mut Vec<u8>, len: usize) {
    let low = len - 1;
    if len > SHORT_ZEROS_MAX {
        out.push(0x40 | (low >> 8) as u8);
    }
    out.push(low as u8);
}
