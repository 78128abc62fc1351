//! Range parsing and member selection for ZRANGE and its variants.

use core::ops::Range as Ranks;

use super::{lex_range, score_range};
use crate::commands::is_word;
use crate::ctx::Ctx;
use crate::encodings::zset::{Range, ZsetRef, ZsetWalk};
use crate::error_reply::ErrorReply;

/// Whether a range's bounds are ranks, scores (BYSCORE) or strings (BYLEX).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum By {
    Rank,
    Score,
    Lex,
}

/// The syntax of one command of the ZRANGE family. All of these commands share one parser, which
/// this struct configures.
#[derive(Clone, Copy, Debug)]
pub(super) struct Form {
    /// Argument index of the source key.
    pub(super) key_at: usize,
    /// The kind of range, if the command name fixes it, as with ZRANGEBYSCORE. `None` for a command
    /// such as ZRANGE, which takes the BYSCORE and BYLEX options.
    pub(super) by: Option<By>,
    /// Whether the order is descending, if the command name fixes it, as with ZREVRANGE. `None` for
    /// a command such as ZRANGE, which takes the REV option.
    pub(super) reverse: Option<bool>,
    /// Whether the command accepts WITHSCORES.
    pub(super) may_have_scores: bool,
}

/// A parsed range with its options.
#[derive(Clone, Copy, Debug)]
pub(super) struct Query<'a> {
    pub(super) range: Range<'a>,
    reverse: bool,
    offset: i64,
    limit: i64,
    pub(super) with_scores: bool,
}

#[derive(Clone, Copy, Debug)]
struct Options {
    by: Option<By>,
    reverse: Option<bool>,
    offset: i64,
    /// The count of LIMIT. A negative value means no limit.
    limit: i64,
    with_scores: bool,
}

impl Options {
    fn parse(ctx: &Ctx<'_>, form: Form) -> Result<Self, ErrorReply> {
        let mut options = Self {
            by: form.by,
            reverse: form.reverse,
            offset: 0,
            limit: -1,
            with_scores: false,
        };
        let mut at = form.key_at + 3;
        while at < ctx.args.len() {
            let word = ctx.arg(at);
            if form.may_have_scores && is_word(word, "WITHSCORES") {
                options.with_scores = true;
            } else if is_word(word, "LIMIT") && at + 2 < ctx.args.len() {
                options.offset = ctx.int_arg(at + 1)?;
                options.limit = ctx.int_arg(at + 2)?;
                at += 2;
            } else if options.reverse.is_none() && is_word(word, "REV") {
                options.reverse = Some(true);
            } else if options.by.is_none() && is_word(word, "BYLEX") {
                options.by = Some(By::Lex);
            } else if options.by.is_none() && is_word(word, "BYSCORE") {
                options.by = Some(By::Score);
            } else {
                return Err(ErrorReply::Syntax);
            }
            at += 1;
        }
        Ok(options)
    }

    fn check(&self, by: By) -> Result<(), ErrorReply> {
        if self.limit != -1 && by == By::Rank {
            return Err(ErrorReply::Text(
                "ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX",
            ));
        }
        if self.with_scores && by == By::Lex {
            return Err(ErrorReply::Text(
                "ERR syntax error, WITHSCORES not supported in combination with BYLEX",
            ));
        }
        Ok(())
    }
}

impl<'a> Query<'a> {
    /// Parses the arguments that follow the key.
    pub(super) fn parse(ctx: &Ctx<'a>, form: Form) -> Result<Self, ErrorReply> {
        let options = Options::parse(ctx, form)?;
        let by = options.by.unwrap_or(By::Rank);
        options.check(by)?;
        let (first, second) = (form.key_at + 1, form.key_at + 2);
        let reverse = options.reverse.unwrap_or(false);
        // In descending order, a score or lexicographic range is written as `max min`, so swap the
        // two arguments.
        let (min, max) = if reverse && by != By::Rank {
            (ctx.arg(second), ctx.arg(first))
        } else {
            (ctx.arg(first), ctx.arg(second))
        };
        let range = match by {
            By::Rank => Range::Ranks(ctx.int_arg(first)?, ctx.int_arg(second)?),
            By::Score => Range::Scores(score_range(min, max)?),
            By::Lex => Range::Lex(lex_range(min, max)?),
        };
        Ok(Self {
            range,
            reverse,
            offset: options.offset,
            limit: options.limit,
            with_scores: options.with_scores,
        })
    }

    /// Returns whether the range is given by ranks. The size of such a range is known without
    /// reading any members.
    pub(super) const fn is_by_rank(&self) -> bool {
        matches!(self.range, Range::Ranks(..))
    }

    /// Returns an iterator over the selected members, in reply order.
    pub(super) fn select<'z>(&self, zset: ZsetRef<'z>) -> ZsetWalk<'z> {
        let ranks = zset.ranks(&self.range);
        let ranks = match self.range {
            // With REV, the requested ranks count from the highest score. Convert them to ranks
            // that count from the lowest.
            Range::Ranks(..) if self.reverse => {
                let len = zset.len();
                len - ranks.end..len - ranks.start
            }
            Range::Ranks(..) => ranks,
            Range::Scores(_) | Range::Lex(_) => self.limited(ranks),
        };
        zset.walk(ranks, self.reverse)
    }

    /// Applies LIMIT to `ranks`. A negative offset yields an empty range.
    fn limited(&self, ranks: Ranks<usize>) -> Ranks<usize> {
        let skipped = usize::try_from(self.offset)
            .unwrap_or(usize::MAX)
            .min(ranks.len());
        let most = usize::try_from(self.limit).unwrap_or(usize::MAX);
        let count = (ranks.len() - skipped).min(most);
        if self.reverse {
            let end = ranks.end - skipped;
            end - count..end
        } else {
            let start = ranks.start + skipped;
            start..start + count
        }
    }
}
