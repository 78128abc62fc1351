//! The LCS command, which finds the longest common subsequence of two strings.
//!
//! To save memory, only two rows of the dynamic programming table are kept, plus one bit per cell
//! that records the direction for backtracking. That bit is enough to select the same subsequence
//! as Redis when several are equally long.

use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Size in bytes of one cell of the LCS table in Redis. Redis rejects inputs whose table would be
/// too large. Shoal needs less memory, but computes the limit with this size so that it rejects the
/// same inputs.
const REDIS_CELL_BYTES: u64 = 4;

/// Implements `LCS key1 key2 [LEN] [IDX] [MINMATCHLEN min-match-len] [WITHMATCHLEN]`.
pub(crate) fn lcs(ctx: &mut Ctx<'_>) -> Outcome {
    let long_len = |index| {
        ctx.keyspace
            .long_string_len(ctx.db, ctx.arg(index), ctx.now)
            .unwrap_or(0)
    };
    ctx.room().admit(0, long_len(1) + long_len(2))?;
    let (a, b) = (text_at(ctx, 1), text_at(ctx, 2));
    let (Some(a), Some(b)) = (a, b) else {
        return Err(ErrorReply::Text(
            "ERR The specified keys must contain string values",
        ));
    };
    let options = Options::parse(ctx)?;
    check_size(ctx, &a, &b)?;
    let directions = if options.form == Form::Len {
        0
    } else {
        a.len() * b.len() / 8
    };
    let row = b.len() * size_of::<u32>();
    ctx.room().admit(0, a.len() + b.len() + row + directions)?;
    match options.form {
        Form::Len => ctx
            .reply
            .integer(i64::from(Paths::search(&a, &b, false).len)),
        Form::Text => ctx.reply.bulk(&common_text(&a, &b)),
        Form::Ranges => reply_ranges(ctx, &options, &a, &b),
    }
    Ok(())
}

/// Returns a copy of the string at the key in argument `index`. A missing key yields an empty
/// string, and a key of another type yields `None`.
fn text_at(ctx: &mut Ctx<'_>, index: usize) -> Option<Vec<u8>> {
    let (access, key) = (ctx.access(), ctx.arg(index));
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        return Some(Vec::new());
    };
    entry.string(&mut itoa::Buffer::new()).map(<[u8]>::to_vec)
}

fn check_size(ctx: &Ctx<'_>, a: &[u8], b: &[u8]) -> Outcome {
    const LEN_MAX: usize = u32::MAX as usize - 1;
    if a.len() >= LEN_MAX || b.len() >= LEN_MAX {
        return Err(ErrorReply::Text("ERR String too long for LCS"));
    }
    let cells = (a.len() as u64 + 1).saturating_mul(b.len() as u64 + 1);
    if cells.saturating_mul(REDIS_CELL_BYTES) > ctx.string_len_max() as u64 {
        return Err(ErrorReply::Text(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    }
    Ok(())
}

/// The reply format: the subsequence, its length (LEN) or its ranges (IDX).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Form {
    Text,
    Len,
    Ranges,
}

#[derive(Clone, Copy, Debug)]
struct Options {
    form: Form,
    with_len: bool,
    /// Minimum length of a reported range (MINMATCHLEN).
    len_min: i64,
}

impl Options {
    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        let (mut len, mut ranges) = (false, false);
        let mut options = Self {
            form: Form::Text,
            with_len: false,
            len_min: 0,
        };
        let mut args = ctx.args.slice(3..).iter();
        while let Some(word) = args.next() {
            if is_word(word, "IDX") {
                ranges = true;
            } else if is_word(word, "LEN") {
                len = true;
            } else if is_word(word, "WITHMATCHLEN") {
                options.with_len = true;
            } else if is_word(word, "MINMATCHLEN") {
                let value = args.next().ok_or(ErrorReply::Syntax)?;
                options.len_min = parse_int(value).ok_or(ErrorReply::NotInteger)?;
            } else {
                return Err(ErrorReply::Syntax);
            }
        }
        options.form = match (len, ranges) {
            (true, true) => {
                return Err(ErrorReply::Text(
                    "ERR If you want both the length and indexes, please just use IDX.",
                ));
            }
            (true, false) => Form::Len,
            (false, true) => Form::Ranges,
            (false, false) => Form::Text,
        };
        Ok(options)
    }
}

/// The parts of the dynamic programming table that backtracking needs.
struct Paths {
    /// The length of the longest common subsequence.
    len: u32,
    /// The backtracking direction for each cell of the LCS table, as one bit. The bit is used when
    /// the two strings differ at that cell: 1 means skip a byte of the first string, and 0 means
    /// skip a byte of the second.
    up: Vec<u64>,
    width: usize,
}

impl Paths {
    /// Computes the table, recording the backtracking bits only if `backtrack` is set.
    fn search(a: &[u8], b: &[u8], backtrack: bool) -> Self {
        let cells = if backtrack { a.len() * b.len() } else { 0 };
        let mut paths = Self {
            len: 0,
            up: vec![0; cells.div_ceil(64)],
            width: b.len(),
        };
        let mut above = vec![0_u32; b.len()];
        for (i, &byte) in a.iter().enumerate() {
            // The LCS lengths in the table cells to the left and to the upper left of the current
            // cell.
            let (mut left, mut corner) = (0, 0);
            for (j, (cell, &other)) in above.iter_mut().zip(b).enumerate() {
                let up = *cell;
                if byte == other {
                    left = corner + 1;
                } else if up > left {
                    left = up;
                    if backtrack {
                        paths.mark_up(i, j);
                    }
                }
                corner = up;
                *cell = left;
            }
        }
        paths.len = above.last().copied().unwrap_or(0);
        paths
    }

    fn mark_up(&mut self, i: usize, j: usize) {
        let cell = i * self.width + j;
        if let Some(word) = self.up.get_mut(cell / 64) {
            *word |= 1 << (cell % 64);
        }
    }

    fn goes_up(&self, i: usize, j: usize) -> bool {
        let cell = i * self.width + j;
        self.up
            .get(cell / 64)
            .is_some_and(|word| word >> (cell % 64) & 1 == 1)
    }

    /// Backtracks through the table. For each byte of the longest common subsequence, from last to
    /// first, calls `common` with that byte's offsets in `a` and `b`.
    fn walk(&self, a: &[u8], b: &[u8], mut common: impl FnMut(usize, usize)) {
        let (mut i, mut j) = (a.len(), b.len());
        while i > 0 && j > 0 {
            if a.get(i - 1) == b.get(j - 1) {
                (i, j) = (i - 1, j - 1);
                common(i, j);
            } else if self.goes_up(i - 1, j - 1) {
                i -= 1;
            } else {
                j -= 1;
            }
        }
    }
}

fn common_text(a: &[u8], b: &[u8]) -> Vec<u8> {
    let mut text = Vec::new();
    Paths::search(a, b, true).walk(a, b, |i, _| text.extend(a.get(i)));
    text.reverse();
    text
}

/// A common substring, given by its offsets in both strings and its length.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
struct Match {
    a: usize,
    b: usize,
    len: usize,
}

/// Returns the substrings that make up the longest common subsequence, last to first.
fn matches(paths: &Paths, a: &[u8], b: &[u8]) -> Vec<Match> {
    let mut found: Vec<Match> = Vec::new();
    paths.walk(a, b, |i, j| match found.last_mut() {
        Some(last) if last.a == i + 1 && last.b == j + 1 => {
            *last = Match {
                a: i,
                b: j,
                len: last.len + 1,
            };
        }
        _ => found.push(Match { a: i, b: j, len: 1 }),
    });
    found
}

fn reply_ranges(ctx: &mut Ctx<'_>, options: &Options, a: &[u8], b: &[u8]) {
    let paths = Paths::search(a, b, true);
    let mut found = matches(&paths, a, b);
    found.retain(|found| found.len as i64 >= options.len_min);
    let reply = &mut ctx.reply;
    reply.map(2);
    reply.bulk(b"matches");
    reply.array(found.len());
    for Match { a, b, len } in found {
        reply.array(2 + usize::from(options.with_len));
        for start in [a, b] {
            reply.array(2);
            reply.integer(start as i64);
            reply.integer((start + len - 1) as i64);
        }
        if options.with_len {
            reply.integer(len as i64);
        }
    }
    reply.bulk(b"len");
    reply.integer(paths.len.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lcs_matches_redis_documentation_example() {
        let (a, b) = (&b"ohmytext"[..], &b"mynewtext"[..]);
        assert_eq!(common_text(a, b), b"mytext");
        let paths = Paths::search(a, b, true);
        assert_eq!(paths.len, 6);
        let (text, my) = (Match { a: 4, b: 5, len: 4 }, Match { a: 2, b: 0, len: 2 });
        assert_eq!(matches(&paths, a, b), [text, my]);
    }

    #[test]
    fn lcs_with_empty_string_is_empty() {
        assert_eq!(common_text(b"", b"abc"), b"");
        assert_eq!(Paths::search(b"abc", b"", false).len, 0);
    }
}
