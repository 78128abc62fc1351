//! The MEMORY USAGE command. The other MEMORY subcommands report on the whole process, so they are
//! implemented outside of this crate.

use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;

/// Implements `MEMORY USAGE key [SAMPLES count]`.
///
/// The SAMPLES option is validated but ignored: every value keeps track of its own size, so no
/// sampling is needed.
pub(crate) fn memory_usage(ctx: &mut Ctx<'_>) -> Outcome {
    let mut at = 3;
    while at < ctx.args.len() {
        if !is_word(ctx.arg(at), "SAMPLES") || at + 1 == ctx.args.len() {
            return Err(ErrorReply::Syntax);
        }
        if ctx.int_arg(at + 1)? < 0 {
            return Err(ErrorReply::Syntax);
        }
        at += 2;
    }
    // Expired keys are reported too, because they use memory until they are deleted.
    match ctx.keyspace.memory_of(ctx.access(), ctx.arg(2)) {
        Some(bytes) => ctx.reply.integer(i64::try_from(bytes).unwrap_or(i64::MAX)),
        None => ctx.reply.null(),
    }
    Ok(())
}
