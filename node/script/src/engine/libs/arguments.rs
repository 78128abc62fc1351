//! Argument checks and results of library functions, like Lua's `luaL_check*` helpers.

use std::borrow::Cow;

use crate::engine::api::parse_number;
use crate::engine::memory::is_over_limit;
use crate::engine::numbers::push_general;
use crate::engine::return_value::truncate_to_i64;
use crate::engine::stack::{Failure, Item, Outcome, STEPS_PER_CHECK, Stack, TABLE_LEN_MAX};

pub(super) fn fail(text: &str) -> Failure {
    Failure::Located(text.to_owned())
}

pub(super) fn bad_argument(position: usize, text: &str) -> Failure {
    Failure::BadArgument(position, text.to_owned())
}

#[cold]
pub(super) fn wrong_type(index: usize, wanted: &str, got: Option<Item<'_>>) -> Failure {
    let got = got.map_or("no value", Item::type_name);
    Failure::BadArgument(index + 1, format!("{wanted} expected, got {got}"))
}

/// Returns `number` as an integer if the conversion is exact. Negative zero is not an integer.
pub(super) fn exact_integer(number: f64) -> Option<i64> {
    let integer = number as i64;
    (integer < i64::MAX && (integer as f64).to_bits() == number.to_bits()).then_some(integer)
}

pub(super) fn to_string(item: Item<'_>) -> Option<Cow<'_, [u8]>> {
    match item {
        Item::Text(text) => Some(text.into()),
        Item::Number(number) => {
            // Lua converts a number with `%.14g`.
            let mut text = Vec::new();
            push_general(&mut text, number, 14);
            Some(text.into())
        }
        _ => None,
    }
}

#[inline]
pub(super) fn to_number(item: Item<'_>) -> Option<f64> {
    match item {
        Item::Number(number) => Some(number),
        Item::Text(text) => parse_number(text),
        _ => None,
    }
}

/// Returns the argument at the zero-based `index` as a string, coercing numbers.
#[inline(always)]
pub(super) fn string(args: &Stack, index: usize) -> Outcome<Cow<'_, [u8]>> {
    match args.get(index) {
        Some(Item::Text(text)) => {
            args.add_bytes(text.len());
            Ok(text.into())
        }
        given => given
            .and_then(to_string)
            .ok_or_else(|| wrong_type(index, "string", given)),
    }
}

/// Returns the argument at `index` as a number, coercing numeric strings.
#[inline(always)]
pub(super) fn number(args: &Stack, index: usize) -> Outcome<f64> {
    match args.get(index) {
        Some(Item::Number(number)) => Ok(number),
        _ => coerced_number(args, index),
    }
}

#[cold]
fn coerced_number(args: &Stack, index: usize) -> Outcome<f64> {
    let given = args.get(index);
    if let Some(Item::Text(text)) = given {
        args.add_bytes(text.len());
    }
    given
        .and_then(to_number)
        .ok_or_else(|| wrong_type(index, "number", given))
}

/// Returns the argument at `index` as an integer, or `default` if it is missing or nil.
#[inline(always)]
pub(super) fn integer_or(args: &Stack, index: usize, default: i64) -> Outcome<i64> {
    match args.get(index) {
        None | Some(Item::Nil) => Ok(default),
        Some(_) => number(args, index).map(truncate_to_i64),
    }
}

/// Replaces the arguments with a number as the only result.
#[inline]
pub(super) fn return_number(stack: &mut Stack, number: f64) -> Outcome {
    stack.clear();
    stack.push_number(number);
    Ok(())
}

/// Replaces the arguments with a string as the only result.
pub(super) fn return_text(stack: &mut Stack, text: &[u8]) -> Outcome {
    stack.clear();
    stack.push_text(text);
    Ok(())
}

/// Replaces the arguments with the string that `encode` makes of them.
#[inline]
pub(super) fn return_encoded(
    stack: &mut Stack,
    encode: impl FnOnce(&mut Stack) -> Outcome<Vec<u8>>,
) -> Outcome {
    // The work is counted by the length of the result, which is unknown after a failure.
    let text = encode(stack).inspect_err(|_| stack.add_steps(STEPS_PER_CHECK))?;
    return_text(stack, &text)
}

/// Fails if Lua's memory limit is exceeded, or if a table cannot have `len` entries.
pub(super) fn check_growth(len: usize) -> Outcome {
    if len >= TABLE_LEN_MAX || is_over_limit() {
        return Err(Failure::NO_MEMORY);
    }
    Ok(())
}
