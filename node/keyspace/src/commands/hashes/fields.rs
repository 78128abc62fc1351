//! Parsing of the `FIELDS numfields field ...` clause.

use shoal_resp::Args;

use crate::commands::{int_of, is_word};
use crate::error_reply::ErrorReply;

const BAD_NUMFIELDS: ErrorReply = ErrorReply::Text(
    "ERR numfields should be greater than 0 and match the provided number of fields",
);

/// Parses a `FIELDS numfields ...` clause and the options around it. Returns the field arguments
/// and the parsed options.
///
/// `width` is the number of arguments per field: 2 if each field has a value, and otherwise 1. The
/// options may precede and follow the clause, as in Redis 8.8. `buffer` is used to join them.
pub(super) fn fields_and_options<'a: 'b, 'b, T>(
    args: Args<'a>,
    width: usize,
    buffer: &'b mut Vec<&'a [u8]>,
    options: impl Fn(Args<'b>) -> Result<T, ErrorReply>,
) -> Result<(Args<'a>, T), ErrorReply> {
    let at = args.iter().position(|word| is_word(word, "FIELDS"));
    let at = at.ok_or(BAD_NUMFIELDS)?;
    let number = args.get(at + 1).ok_or(BAD_NUMFIELDS)?;
    let before = options(args.slice(..at))?;
    let (fields, after) = split_fields(args.slice(at + 2..), int_of(number)?, width)?;
    if after.is_empty() {
        return Ok((fields, before));
    }
    // Parse the arguments after the fields as more options. If that fails, they may be surplus
    // fields, so report that `numfields` is wrong.
    buffer.extend(args.slice(..at).iter().chain(after.iter()));
    let all = options(Args::from_slices(buffer)).map_err(|_| BAD_NUMFIELDS)?;
    Ok((fields, all))
}

/// Parses the FIELDS clause of a command that has no options.
pub(super) fn parse_fields(args: Args<'_>) -> Result<Args<'_>, ErrorReply> {
    let mut words = args.iter();
    let word = words.next().filter(|word| is_word(word, "FIELDS"));
    let number = word.and_then(|_| words.next()).ok_or(ErrorReply::Syntax)?;
    let (fields, after) = split_fields(args.slice(2..), int_of(number)?, 1)?;
    if after.is_empty() {
        Ok(fields)
    } else {
        Err(BAD_NUMFIELDS)
    }
}

/// Splits `args` into the arguments of the first `number` fields and the remainder. Each field
/// takes `width` arguments.
fn split_fields(
    args: Args<'_>,
    number: i64,
    width: usize,
) -> Result<(Args<'_>, Args<'_>), ErrorReply> {
    let number = usize::try_from(number).ok().filter(|number| *number > 0);
    let len = number.and_then(|number| number.checked_mul(width));
    let len = len.filter(|len| *len <= args.len()).ok_or(BAD_NUMFIELDS)?;
    Ok((args.slice(..len), args.slice(len..)))
}
