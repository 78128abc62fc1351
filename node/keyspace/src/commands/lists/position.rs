//! The LPOS command.

use core::ops::ControlFlow;

use super::list_of;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::list::{Direction, ListRef};
use crate::encodings::pack::Needle;
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Implements `LPOS key element [RANK rank] [COUNT num-matches] [MAXLEN len]`.
pub(crate) fn lpos(ctx: &mut Ctx<'_>) -> Outcome {
    let options = Options::parse(ctx)?;
    let (access, key, text) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let entry = ctx.keyspace.read(access, key, ctx.effects);
    let list = entry.map(list_of).transpose()?;
    let (mark, reply) = (ctx.reply.mark(), &mut ctx.reply);
    let found = list.map_or(0, |list| {
        options.search(list, text, |index| reply.integer(index as i64))
    });
    if options.count.is_some() {
        reply.array_since(mark, found);
    } else if found == 0 {
        reply.null();
    }
    Ok(())
}

#[derive(Clone, Copy, Debug)]
struct Options {
    direction: Direction,
    /// Number of matches to skip, derived from RANK.
    skip: u64,
    /// The COUNT option: the maximum number of matches, or 0 for all. If COUNT is absent, LPOS
    /// replies with a single index instead of an array.
    count: Option<u64>,
    /// Maximum number of elements to compare (MAXLEN), or 0 for all.
    len_max: u64,
}

impl Options {
    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self {
            direction: Direction::Forward,
            skip: 0,
            count: None,
            len_max: 0,
        };
        let mut args = ctx.args.slice(3..).iter();
        while let Some(word) = args.next() {
            let value = args.next().ok_or(ErrorReply::Syntax)?;
            if is_word(word, "RANK") {
                options.set_rank(value)?;
            } else if is_word(word, "COUNT") {
                let count =
                    non_negative(value).ok_or(ErrorReply::Text("ERR COUNT can't be negative"))?;
                options.count = Some(count);
            } else if is_word(word, "MAXLEN") {
                options.len_max =
                    non_negative(value).ok_or(ErrorReply::Text("ERR MAXLEN can't be negative"))?;
            } else {
                return Err(ErrorReply::Syntax);
            }
        }
        Ok(options)
    }

    fn set_rank(&mut self, value: &[u8]) -> Outcome {
        let rank = match parse_int(value).ok_or(ErrorReply::NotInteger)? {
            0 => {
                return Err(ErrorReply::Text(
                    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use \
                     negative to start from the end of the list",
                ));
            }
            i64::MIN => return Err(ErrorReply::NotBetween(-i64::MAX, i64::MAX)),
            rank => rank,
        };
        self.direction = if rank < 0 {
            Direction::Backward
        } else {
            Direction::Forward
        };
        self.skip = rank.unsigned_abs() - 1;
        Ok(())
    }

    /// Passes the indices of the elements that equal `text` to `each`, in search order, subject to the
    /// RANK, COUNT and MAXLEN options. Returns their number.
    fn search(&self, list: ListRef<'_>, text: &[u8], mut each: impl FnMut(usize)) -> usize {
        let (wanted, len) = (Needle::new(text), list.len());
        let (mut seen, mut skip, mut found) = (0, self.skip, 0);
        let start = match self.direction {
            Direction::Forward => 0,
            Direction::Backward => len.saturating_sub(1),
        };
        list.try_for_each(start, self.direction, |element| {
            if self.len_max > 0 && seen as u64 >= self.len_max {
                return ControlFlow::Break(());
            }
            seen += 1;
            if !wanted.is(element) {
                return ControlFlow::Continue(());
            }
            if skip > 0 {
                skip -= 1;
                return ControlFlow::Continue(());
            }
            found += 1;
            each(match self.direction {
                Direction::Forward => seen - 1,
                Direction::Backward => len - seen,
            });
            if found as u64 == self.count.unwrap_or(1) {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        });
        found
    }
}

fn non_negative(text: &[u8]) -> Option<u64> {
    parse_int(text).and_then(|number| u64::try_from(number).ok())
}
