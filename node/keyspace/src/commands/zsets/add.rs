//! The ZADD and ZINCRBY commands.

use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::double;
use crate::encodings::context::EditContext;
use crate::encodings::zset::{Full, Zset};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Implements `ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]`.
pub(crate) fn zadd(ctx: &mut Ctx<'_>) -> Outcome {
    parse_and_add(ctx, false)
}

/// Implements `ZINCRBY key increment member`.
pub(crate) fn zincrby(ctx: &mut Ctx<'_>) -> Outcome {
    parse_and_add(ctx, true)
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ZaddOptions {
    /// NX: only add new members.
    pub(crate) new_only: bool,
    /// XX: only update existing members.
    pub(crate) old_only: bool,
    /// GT: only increase existing scores.
    greater: bool,
    /// LT: only decrease existing scores.
    less: bool,
    /// CH: count updated members in the reply, as well as added ones.
    pub(crate) count_changes: bool,
    /// INCR: add to the score, and reply with the result.
    increment: bool,
}

impl ZaddOptions {
    /// Sets the option named by `word`. Returns `false` if `word` is not an option.
    fn take(&mut self, word: &[u8]) -> bool {
        let option = match word.len() {
            2 if is_word(word, "NX") => &mut self.new_only,
            2 if is_word(word, "XX") => &mut self.old_only,
            2 if is_word(word, "GT") => &mut self.greater,
            2 if is_word(word, "LT") => &mut self.less,
            2 if is_word(word, "CH") => &mut self.count_changes,
            4 if is_word(word, "INCR") => &mut self.increment,
            _ => return false,
        };
        *option = true;
        true
    }

    fn check(&self, pairs: usize) -> Outcome {
        if self.new_only && self.old_only {
            let text = "ERR XX and NX options at the same time are not compatible";
            return Err(ErrorReply::Text(text));
        }
        let directions = [self.greater, self.less, self.new_only];
        if directions.into_iter().filter(|&set| set).count() > 1 {
            let text = "ERR GT, LT, and/or NX options at the same time are not compatible";
            return Err(ErrorReply::Text(text));
        }
        if self.increment && pairs > 1 {
            let text = "ERR INCR option supports a single increment-element pair";
            return Err(ErrorReply::Text(text));
        }
        Ok(())
    }

    const fn is_plain(&self) -> bool {
        !(self.new_only || self.old_only || self.greater || self.less || self.increment)
    }
}

/// The result of a ZADD, which may have failed partway.
#[derive(Clone, Copy, Debug, Default)]
struct Added {
    added: u64,
    updated: u64,
    /// The score that INCR replies with, or `None` if an option prevented the update.
    score: Option<f64>,
    error: Option<AddError>,
}

/// An error that stops ZADD from processing the remaining members.
#[derive(Clone, Copy, Debug)]
enum AddError {
    NotANumber,
    Full,
}

impl From<Full> for AddError {
    fn from(_: Full) -> Self {
        Self::Full
    }
}

fn parse_and_add(ctx: &mut Ctx<'_>, increment: bool) -> Outcome {
    let mut options = ZaddOptions {
        increment,
        ..ZaddOptions::default()
    };
    let mut first = 2;
    while first < ctx.args.len() && options.take(ctx.arg(first)) {
        first += 1;
    }
    let count = ctx.args.len() - first;
    if count == 0 || !count.is_multiple_of(2) {
        return Err(ErrorReply::Syntax);
    }
    options.check(count / 2)?;
    let member_at = |at| first + 1 + 2 * at;
    if count == 2 {
        let score = double::parse(ctx.arg(first)).ok_or(ErrorReply::NotFloat)?;
        return add_pairs(ctx, options, &[score], member_at);
    }
    let scores = (first..ctx.args.len()).step_by(2).map(|at| ctx.arg(at));
    let scores: Option<Vec<f64>> = scores.map(double::parse).collect();
    add_pairs(
        ctx,
        options,
        &scores.ok_or(ErrorReply::NotFloat)?,
        member_at,
    )
}

/// Adds or updates one member for each item of `scores`, and writes the reply of ZADD or GEOADD.
/// `member_at(i)` returns the argument index of the member that belongs to `scores[i]`.
pub(crate) fn add_pairs(
    ctx: &mut Ctx<'_>,
    options: ZaddOptions,
    scores: &[f64],
    member_at: impl Fn(usize) -> usize,
) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Zset>(key)?;
    let mut done = Added::default();
    // With XX, a missing key must not be created, so there is nothing to do for it.
    if location.exists() || !options.old_only {
        let args = ctx.args;
        let member = |at| args.get(member_at(at)).unwrap_or_default();
        let updated = ctx.update(key, location, |zset: &mut Zset, context| {
            zset.prepare_for_insert(scores.len(), member(0).len(), context);
            let mut done = Added::default();
            for (at, &score) in scores.iter().enumerate() {
                if let Err(error) = done.add(zset, member(at), score, options, context) {
                    done.error = Some(error);
                    break;
                }
            }
            done
        });
        done = updated.result;
    }
    reply_if_error(ctx, options, done)
}

impl Added {
    fn add(
        &mut self,
        zset: &mut Zset,
        member: &[u8],
        score: f64,
        options: ZaddOptions,
        context: EditContext<'_>,
    ) -> Result<(), AddError> {
        let mut score = score;
        if !options.is_plain() {
            let old = zset.as_ref().score(member, context.hasher);
            if options.new_only && old.is_some() {
                return Ok(());
            }
            if let Some(old) = old.filter(|_| options.increment) {
                score += old;
            }
            if score.is_nan() {
                return Err(AddError::NotANumber);
            }
            if !allowed(options, old, score) {
                return Ok(());
            }
        }
        self.score = Some(score);
        match zset.set(member, score, context)? {
            None => self.added += 1,
            Some(old) => self.updated += u64::from(old != score),
        }
        Ok(())
    }
}

/// Returns whether XX, GT and LT permit replacing the score `old` with `score`.
fn allowed(options: ZaddOptions, old: Option<f64>, score: f64) -> bool {
    match old {
        None => !options.old_only,
        Some(old) => !(options.greater && score <= old || options.less && score >= old),
    }
}

fn reply_if_error(ctx: &mut Ctx<'_>, options: ZaddOptions, done: Added) -> Outcome {
    let changes = done.added + done.updated;
    if changes > 0 {
        let event = if options.increment { "zincr" } else { "zadd" };
        ctx.notify(EventClass::ZSET, event, ctx.arg(1));
    }
    ctx.effects.changed(changes);
    match done.error {
        Some(AddError::NotANumber) => {
            let text = "ERR resulting score is not a number (NaN)";
            return Err(ErrorReply::Text(text));
        }
        Some(AddError::Full) => return Err(Full.into()),
        None => {}
    }
    if !options.increment {
        let shown = if options.count_changes {
            changes
        } else {
            done.added
        };
        ctx.reply.integer(shown as i64);
    } else if let Some(score) = done.score {
        ctx.reply.double(score);
    } else {
        ctx.reply.null();
    }
    Ok(())
}
