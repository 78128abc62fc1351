//! PFSELFTEST, which checks that registers keep their values, that the sparse and dense encodings
//! agree, and that estimates are accurate.
//!
//! The test adds 100,000 elements instead of Redis' ten million, so that the command does not run
//! for seconds. The crate's tests cover larger cardinalities.

use rand_core::Rng;

use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::error_reply::ErrorReply;
use crate::hyperloglog::{Corrupt, Encoding, Hll, HllMut, REGISTERS, Registers};

const ELEMENTS: u64 = 100_000;
/// Maximum relative error in parts per million: six times the standard error of 1.04 / sqrt(2^14).
const ERROR_MAX: u64 = 48_750;

/// Implements `PFSELFTEST`.
pub(crate) fn pfselftest(ctx: &mut Ctx<'_>) -> Outcome {
    check_registers(ctx)?;
    check_estimates(ctx).map(|()| ctx.reply.ok())
}

fn check_registers(ctx: &mut Ctx<'_>) -> Outcome {
    let mut text = HllMut::empty_text();
    let mut hll = HllMut::new(&mut text, 0).ok_or(Corrupt)?;
    let mut expected = vec![0; REGISTERS];
    for (index, register) in expected.iter_mut().enumerate() {
        let value = (ctx.keyspace.rng.next_u32() % 64) as u8;
        if value > 0 {
            hll.raise(index, value)?;
            *register = value;
        }
    }
    let mut found = Registers::new();
    Hll::new(&text).ok_or(Corrupt)?.merge_into(&mut found)?;
    if !found.values().eq(expected) {
        return Err(ErrorReply::Text("TESTFAILED a register lost its value"));
    }
    Ok(())
}

fn check_estimates(ctx: &mut Ctx<'_>) -> Outcome {
    let seed = ctx.keyspace.rng.next_u64();
    let sparse_max = ctx.keyspace.options.hll_sparse_max_bytes;
    let (mut text, mut dense) = (HllMut::empty_text(), HllMut::empty_text());
    let mut checkpoint = 1;
    HllMut::new(&mut dense, 0).ok_or(Corrupt)?.make_dense()?;
    for number in 1..=ELEMENTS {
        let element = (number ^ seed).to_le_bytes();
        for text in [&mut text, &mut dense] {
            HllMut::new(text, sparse_max)
                .ok_or(Corrupt)?
                .add(&element)?;
        }
        if number == checkpoint {
            check(number, &text, &dense, sparse_max)?;
            checkpoint *= 10;
        }
    }
    Ok(())
}

fn check(number: u64, text: &[u8], dense: &[u8], sparse_max: usize) -> Outcome {
    let hll = Hll::new(text).ok_or(Corrupt)?;
    if number < sparse_max as u64 / 2 && hll.encoding() != Encoding::Sparse {
        return Err(ErrorReply::Text("TESTFAILED sparse encoding not used"));
    }
    let (estimate, from_dense) = (hll.count()?, Hll::new(dense).ok_or(Corrupt)?.count()?);
    if estimate != from_dense {
        return Err(ErrorReply::Text("TESTFAILED dense/sparse disagree"));
    }
    let error_max = (number * ERROR_MAX).div_ceil(1_000_000);
    if estimate.abs_diff(number) > error_max {
        let text = format!(
            "TESTFAILED Too big error. card:{number} abserr:{}",
            estimate.abs_diff(number)
        );
        return Err(ErrorReply::Quoting(text.into_bytes()));
    }
    Ok(())
}
