//! The GEOADD command.

use super::point_arg;
use crate::commands::zsets::{ZaddOptions, add_pairs};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;

/// Number of arguments per member: longitude, latitude and name.
const WIDTH: usize = 3;

/// Implements `GEOADD key [NX|XX] [CH] longitude latitude member [longitude latitude member ...]`.
pub(crate) fn geoadd(ctx: &mut Ctx<'_>) -> Outcome {
    let (flags, first) = options(ctx);
    let count = ctx.args.len() - first;
    if count == 0 || !count.is_multiple_of(WIDTH) || (flags.new_only && flags.old_only) {
        return Err(ErrorReply::Syntax);
    }
    let scores = (first..ctx.args.len()).step_by(WIDTH);
    let scores = scores.map(|at| point_arg(ctx, at).map(|point| point.score()));
    let scores = scores.collect::<Result<Vec<f64>, ErrorReply>>()?;
    let member_at = |index| first + index * WIDTH + 2;
    if ctx.effects.enabled {
        propagate(ctx, first, &scores, member_at);
    }
    add_pairs(ctx, flags, &scores, member_at)
}

/// Parses NX, XX and CH. Also returns the index of the first argument after the options.
fn options(ctx: &Ctx<'_>) -> (ZaddOptions, usize) {
    let (mut flags, mut at) = (ZaddOptions::default(), 2);
    loop {
        let word = ctx.arg(at);
        if is_word(word, "NX") {
            flags.new_only = true;
        } else if is_word(word, "XX") {
            flags.old_only = true;
        } else if is_word(word, "CH") {
            flags.count_changes = true;
        } else {
            return (flags, at);
        }
        at += 1;
    }
}

/// Propagates the command as a ZADD with the computed scores.
fn propagate(ctx: &mut Ctx<'_>, first: usize, scores: &[f64], member_at: impl Fn(usize) -> usize) {
    let score = |score: &f64| itoa::Buffer::new().format(*score as u64).to_owned();
    let texts: Vec<String> = scores.iter().map(score).collect();
    let mut command: Vec<&[u8]> = vec![b"zadd"];
    command.extend(ctx.args.slice(1..first));
    for (index, text) in texts.iter().enumerate() {
        command.extend([text.as_bytes(), ctx.arg(member_at(index))]);
    }
    ctx.effects.instead(&command);
}
