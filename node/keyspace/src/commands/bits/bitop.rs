//! The BITOP command.

use multiversion::multiversion;

use crate::commands::strings::store_computed;
use crate::commands::{Outcome, is_word, len_of, text_of};
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::room::PROPAGATED_COPIES;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Operation {
    And,
    Or,
    Xor,
    Not,
    /// Bits set in the first source and in no other.
    Diff,
    /// Bits that are clear in the first source and set in at least one other source.
    Diff1,
    /// Bits set in the first source and in at least one other.
    AndOr,
    /// Bits set in exactly one source.
    One,
}

/// Implements `BITOP AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE destination key [key ...]`.
pub(crate) fn bitop(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(2));
    let operation = parse(ctx.arg(1))?;
    if operation == Operation::Not && ctx.args.len() != 4 {
        let text = "ERR BITOP NOT must be called with a single source key.";
        return Err(ErrorReply::Text(text));
    }
    if let Operation::Diff | Operation::Diff1 | Operation::AndOr = operation
        && ctx.args.len() < 5
    {
        let name = ctx.arg(1).to_ascii_uppercase();
        let text = b" must be called with at least two source keys.";
        return Err(ErrorReply::Quoting(
            [b"ERR BITOP ", &name[..], text].concat(),
        ));
    }
    admit(ctx, operation)?;
    let result = combine_all(ctx, operation)?;
    let len = result.len();
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    if len > 0 {
        if !operation.is_portable() {
            ctx.effects.instead(&[b"SET", key, &result]);
        }
        store_computed(ctx, location, key, result);
    } else if ctx.keyspace.delete(location) {
        if !operation.is_portable() {
            ctx.effects.instead(&[b"DEL", key]);
        }
        ctx.notify(EventClass::GENERIC, "del", key);
        ctx.effects.changed(1);
    }
    ctx.reply.integer(len as i64);
    Ok(())
}

/// Checks that the result fits. It is as long as the longest source.
fn admit(ctx: &mut Ctx<'_>, operation: Operation) -> Outcome {
    let (access, mut len) = (ctx.access(), 0);
    for key in ctx.args.iter().skip(3) {
        let location = ctx.keyspace.locate(access, key);
        let source = ctx.keyspace.entry(location).and_then(|it| len_of(it).ok());
        len = len.max(source.unwrap_or(0));
    }
    // The other operations also need up to two intermediate results.
    let copies = if operation.is_portable() {
        0
    } else {
        PROPAGATED_COPIES
    };
    Ok(ctx.room().admit(len, len.saturating_mul(copies))?)
}

fn parse(word: &[u8]) -> Result<Operation, ErrorReply> {
    let known = [
        ("AND", Operation::And),
        ("OR", Operation::Or),
        ("XOR", Operation::Xor),
        ("NOT", Operation::Not),
        ("DIFF", Operation::Diff),
        ("DIFF1", Operation::Diff1),
        ("ANDOR", Operation::AndOr),
        ("ONE", Operation::One),
    ];
    let named = known.into_iter().find(|(name, _)| is_word(word, name));
    named
        .map(|(_, operation)| operation)
        .ok_or(ErrorReply::Syntax)
}

impl Operation {
    /// Returns whether Redis 7.0 and Valkey also implement this operation. If they do not, BITOP is
    /// replicated as a SET or DEL of the destination key, which replicas running those servers can
    /// apply.
    const fn is_portable(self) -> bool {
        matches!(self, Self::And | Self::Or | Self::Xor | Self::Not)
    }

    /// Returns whether the operation treats the first source key specially. DIFF, DIFF1 and ANDOR
    /// first OR all other sources together, and then combine that result with the first source.
    const fn separates_first_source(self) -> bool {
        matches!(self, Self::Diff | Self::Diff1 | Self::AndOr)
    }
}

/// Applies `operation` to all source keys. A missing key counts as an empty string.
fn combine_all(ctx: &mut Ctx<'_>, operation: Operation) -> Result<Vec<u8>, ErrorReply> {
    let access = ctx.access();
    let mut result: Option<Vec<u8>> = None;
    // For DIFF, DIFF1 and ANDOR, this accumulates the OR of all sources except the first. For ONE,
    // it accumulates the bits that are set in more than one source.
    let mut others = Vec::new();
    for key in ctx.args.iter().skip(3) {
        let mut digits = itoa::Buffer::new();
        let source = match ctx.keyspace.read(access, key, ctx.effects) {
            Some(entry) => text_of(entry, &mut digits)?,
            None => b"",
        };
        match &mut result {
            Some(_) if operation.separates_first_source() => {
                combine(Operation::Or, &mut others, source)
            }
            Some(result) => {
                if operation == Operation::One {
                    let mut again = result.clone();
                    combine(Operation::And, &mut again, source);
                    combine(Operation::Or, &mut others, &again);
                }
                combine(operation, result, source);
            }
            None => result = Some(source.to_vec()),
        }
    }
    let mut result = result.unwrap_or_default();
    match operation {
        Operation::Not => result.iter_mut().for_each(|byte| *byte = !*byte),
        Operation::AndOr => combine(Operation::And, &mut result, &others),
        Operation::Diff | Operation::One => combine(Operation::Diff, &mut result, &others),
        Operation::Diff1 => {
            combine(Operation::Diff, &mut others, &result);
            result = others;
        }
        Operation::And | Operation::Or | Operation::Xor => {}
    }
    Ok(result)
}

/// Applies `operation` to `result` in place, zero-padding the shorter operand. The loops are
/// written so that the compiler vectorizes them.
#[multiversion(targets("x86_64+avx2"))]
fn combine(operation: Operation, result: &mut Vec<u8>, source: &[u8]) {
    let common = result.len().min(source.len());
    let (target, rest) = result.split_at_mut(common);
    let (operand, more) = source.split_at(common);
    let pairs = target.iter_mut().zip(operand);
    match operation {
        Operation::And => {
            pairs.for_each(|(a, b)| *a &= b);
            rest.fill(0);
            result.resize(common.max(source.len()).max(result.len()), 0);
        }
        Operation::Or => {
            pairs.for_each(|(a, b)| *a |= b);
            result.extend_from_slice(more);
        }
        Operation::Diff => {
            pairs.for_each(|(a, b)| *a &= !b);
            result.resize(result.len().max(source.len()), 0);
        }
        Operation::Xor | Operation::One => {
            pairs.for_each(|(a, b)| *a ^= b);
            result.extend_from_slice(more);
        }
        // These operations never reach this function. `combine_all` computes NOT itself, and builds
        // DIFF1 and ANDOR from the other operations.
        Operation::Not | Operation::Diff1 | Operation::AndOr => {}
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bitop_on_strings_of_different_lengths_matches_bytewise_result_with_zero_padding(a in vec(any::<u8>(), 0..300), b in vec(any::<u8>(), 0..300)) {
            let at = |bytes: &[u8], i: usize| bytes.get(i).copied().unwrap_or(0);
            for (operation, byte) in [
                (Operation::And, (|a, b| a & b) as fn(u8, u8) -> u8),
                (Operation::Or, |a, b| a | b),
                (Operation::Xor, |a, b| a ^ b),
                (Operation::Diff, |a, b| a & !b),
            ] {
                let mut result = a.clone();
                combine(operation, &mut result, &b);
                let expected: Vec<u8> =
                    (0..a.len().max(b.len())).map(|i| byte(at(&a, i), at(&b, i))).collect();
                prop_assert_eq!(result, expected);
            }
        }
    }
}
