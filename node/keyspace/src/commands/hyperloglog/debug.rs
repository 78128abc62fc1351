//! PFDEBUG, which exposes the internal representation of a HyperLogLog.

use core::fmt::Write as _;

use super::{change, hll_of, make_raw};
use crate::access::Location;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::hyperloglog::{Encoding, Registers};

/// Implements `PFDEBUG GETREG | DECODE | ENCODING | TODENSE key`.
pub(crate) fn pfdebug(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, word, key) = (ctx.access(), ctx.arg(1), ctx.arg(2));
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    let Some(entry) = ctx.keyspace.entry(location) else {
        return Err(ErrorReply::Text("ERR The specified key does not exist"));
    };
    let encoding = hll_of(entry)?.encoding();
    make_raw(ctx, location);
    let known = ["getreg", "decode", "encoding", "todense"];
    let Some(known) = known.into_iter().find(|known| is_word(word, known)) else {
        let text = [b"ERR Unknown PFDEBUG subcommand '", word, b"'"].concat();
        return Err(ErrorReply::Quoting(text));
    };
    match known {
        "getreg" => getreg(ctx, location),
        "todense" => todense(ctx, location),
        "encoding" => {
            ctx.reply.simple(match encoding {
                Encoding::Dense => "dense",
                Encoding::Sparse => "sparse",
            });
            Ok(())
        }
        _ => {
            let text = decoded(ctx, location)?;
            ctx.reply.bulk(text.as_bytes());
            Ok(())
        }
    }
}

/// Replies with all registers. Converts the value permanently to the dense encoding.
fn getreg(ctx: &mut Ctx<'_>, location: Location) -> Outcome {
    make_dense(ctx, location)?;
    let mut registers = Registers::new();
    if let Some(entry) = ctx.keyspace.entry(location) {
        hll_of(entry)?.merge_into(&mut registers)?;
    }
    ctx.reply.array(registers.values().len());
    for register in registers.values() {
        ctx.reply.integer(register.into());
    }
    Ok(())
}

fn todense(ctx: &mut Ctx<'_>, location: Location) -> Outcome {
    let was_sparse = make_dense(ctx, location)?;
    ctx.reply.integer(was_sparse.into());
    Ok(())
}

/// Converts the value to the dense encoding. Returns whether it was sparse.
fn make_dense(ctx: &mut Ctx<'_>, location: Location) -> Result<bool, ErrorReply> {
    let was_sparse = change(ctx, b"", location, |hll| {
        let was_sparse = hll.encoding() == Encoding::Sparse;
        hll.make_dense().map(|()| was_sparse)
    })?;
    ctx.effects.changed(was_sparse.into());
    Ok(was_sparse)
}

/// Formats the sparse opcodes as `z:len` (ZERO), `Z:len` (XZERO) and `v:value,len` (VAL).
fn decoded(ctx: &Ctx<'_>, location: Location) -> Result<String, ErrorReply> {
    let entry = ctx.keyspace.entry(location);
    let runs = entry.and_then(|entry| hll_of(entry).ok()?.runs());
    let mut text = String::new();
    for run in runs.ok_or(ErrorReply::Text("ERR HLL encoding is not sparse"))? {
        // Writing to a `String` cannot fail.
        let _ = match (run.value, run.bytes) {
            (0, 1) => write!(text, "z:{} ", run.len),
            (0, _) => write!(text, "Z:{} ", run.len),
            (value, _) => write!(text, "v:{value},{} ", run.len),
        };
    }
    text.truncate(text.trim_end().len());
    Ok(text)
}
