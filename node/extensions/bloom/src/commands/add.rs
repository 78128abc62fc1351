//! `BF.ADD`, `BF.MADD` and `BF.INSERT`.

use std::ops::DerefMut;

use shoal_keyspace::extension::{Call, Edit, Error};
use shoal_keyspace::{Args, ReplyWriter};

use super::create::{Parameters, checked_capacity, checked_expansion, parse_double};
use super::{bytes_max, not_found, wrong_arity};
use crate::filter::Filter;
use crate::limits::BuildError;
use crate::shape::is_error_rate;

pub(crate) fn add(call: &mut Call<'_>) -> Result<(), Error> {
    add_items(call, 2, Some(Parameters::DEFAULT)).map(drop)
}

pub(crate) fn madd(call: &mut Call<'_>) -> Result<(), Error> {
    add_batch(call, 2, Some(Parameters::DEFAULT))
}

pub(crate) fn insert(call: &mut Call<'_>) -> Result<(), Error> {
    let (first, parameters) = parse_insert(call)?;
    add_batch(call, first, parameters)
}

/// Returns the index of the first item, and the parameters unless `NOCREATE` is given.
///
/// Redis recognizes an option by the fewest letters that distinguish it, and replicates the
/// client's spelling, so the same spellings must work here.
fn parse_insert(call: &Call<'_>) -> Result<(usize, Option<Parameters>), Error> {
    let (mut parameters, mut may_create) = (Parameters::DEFAULT, true);
    let mut index = 2;
    while index < call.args.len() {
        let word = call.arg(index);
        let letter = |at: usize| word.get(at).map(u8::to_ascii_uppercase);
        index += 1;
        match letter(0) {
            Some(b'I' | b'E' | b'C') if index == call.args.len() => break,
            Some(b'I') => return Ok((index, may_create.then_some(parameters))),
            Some(b'E') if letter(1) == Some(b'R') => {
                let rate = parse_double(call.arg(index)).filter(|rate| is_error_rate(*rate));
                parameters.error_rate = rate.ok_or_else(|| Error::new("Bad error rate"))?;
                index += 1;
            }
            Some(b'E') => {
                let expansion = call.integer(index).ok().and_then(checked_expansion);
                parameters.expansion = expansion.ok_or_else(|| Error::new("Bad expansion"))?;
                index += 1;
            }
            Some(b'C') => {
                let capacity = call.integer(index).ok().and_then(checked_capacity);
                parameters.capacity = capacity.ok_or_else(|| Error::new("Bad capacity"))?;
                index += 1;
            }
            Some(b'N') if letter(2) == Some(b'C') => may_create = false,
            Some(b'N') => parameters.is_scaling = false,
            _ => return Err(Error::new("Unknown argument received")),
        }
    }
    Err(wrong_arity("bf.insert"))
}

/// Like [`add_items`], but wraps the replies in an array.
fn add_batch(call: &mut Call<'_>, first: usize, create: Option<Parameters>) -> Result<(), Error> {
    let mark = call.reply.mark();
    let replies = add_items(call, first, create)?;
    call.reply.array_since(mark, replies);
    Ok(())
}

/// Adds the arguments from index `first` on, and returns the number of replies that it wrote. If
/// the key is missing, creates a filter with the parameters `create`.
fn add_items(
    call: &mut Call<'_>,
    first: usize,
    create: Option<Parameters>,
) -> Result<usize, Error> {
    let (key, bytes_max) = (call.key()?, bytes_max(call));
    let (items, room) = (call.args.slice(first..), call.room());
    let admit = |filter: &Filter, is_new: bool| {
        let size = filter.bytes() as usize;
        let stored = if is_new { 0 } else { size };
        let check = |count| {
            room.check_growth(
                stored,
                size - stored + filter.growth(count, bytes_max) as usize,
            )
        };
        check(items.len())
            .or_else(|_| check(items.iter().filter(|it| !filter.contains(it)).count()))
    };
    let updated = call.db.update(key, |filter: &mut Edit<'_, Filter>| {
        admit(filter, false)?;
        Ok(add_each(filter, items, bytes_max, &mut call.reply))
    })?;
    let outcome = match updated {
        Some(outcome) => outcome,
        None => {
            let mut filter = create.ok_or_else(not_found)?.build(call)?;
            admit(&filter, true)?;
            let outcome = add_each(&mut &mut filter, items, bytes_max, &mut call.reply);
            call.db.insert(key, filter)?;
            outcome
        }
    };
    // A replica has no size limit and may have more memory, so it could accept a refused item.
    if let Some(refused) = outcome.first_refused.filter(|_| outcome.has_added) {
        let accepted: Vec<&[u8]> = call.args.iter().take(first + refused).collect();
        call.db.replicate_as(&accepted);
    }
    Ok(outcome.replies)
}

/// The result of adding the items of one command.
#[derive(Debug, Default)]
struct Outcome {
    replies: usize,
    has_added: bool,
    /// The index of the first item for which the filter could not grow. No later item was added.
    first_refused: Option<usize>,
}

/// Adds items, and writes a boolean or an error for each. As in Redis, the replies end at the first
/// item that a full non-scaling filter refuses, but continue if a scaling filter cannot grow.
fn add_each(
    filter: &mut impl DerefMut<Target = Filter>,
    items: Args<'_>,
    bytes_max: u64,
    reply: &mut ReplyWriter<'_>,
) -> Outcome {
    let (mut outcome, mut failure) = (Outcome::default(), None);
    for (index, item) in items.iter().enumerate() {
        // A failed allocation is not retried, because replicas receive only the earlier items.
        let result = match failure {
            None => Filter::add(filter, item, bytes_max),
            Some(_) if filter.contains(item) => Ok(false),
            Some(error) => Err(error),
        };
        outcome.replies += 1;
        match result {
            Ok(is_new) => {
                outcome.has_added |= is_new;
                reply.boolean(is_new);
            }
            Err(BuildError::Full) => {
                reply.error("ERR non scaling filter is full");
                break;
            }
            Err(error) => {
                failure = Some(error);
                outcome.first_refused.get_or_insert(index);
                reply.error(match error {
                    BuildError::TooLarge => {
                        "ERR problem inserting into filter: it would exceed 499 MiB"
                    }
                    _ => "ERR problem inserting into filter",
                });
            }
        }
    }
    outcome
}
