//! The commands that change numbers, strings and booleans.

use std::collections::BTreeMap;

use shoal_keyspace::Version;
use shoal_keyspace::extension::{Call, Error};

use super::reply;
use super::request::{self, EXPECTED_STRING};
use super::update::{self, Target, len_at};
use crate::limits::Source;
use crate::text::number::Number;
use crate::text::{self, string};
use crate::tree::{Change, Kind, Value};

pub(super) fn numincrby(call: &mut Call<'_>) -> Result<(), Error> {
    calculate(call, "json.numincrby", i128::checked_add, |a, b| a + b)
}

pub(super) fn nummultby(call: &mut Call<'_>) -> Result<(), Error> {
    calculate(call, "json.nummultby", i128::checked_mul, |a, b| a * b)
}

pub(super) fn numpowby(call: &mut Call<'_>) -> Result<(), Error> {
    let power = |base: i128, exponent: i128| base.checked_pow(exponent.try_into().ok()?);
    calculate(call, "json.numpowby", power, f64::powf)
}

fn calculate(
    call: &mut Call<'_>,
    event: &'static str,
    on_integers: fn(i128, i128) -> Option<i128>,
    on_floats: fn(f64, f64) -> f64,
) -> Result<(), Error> {
    let (path, source) = (request::path(call, 2)?, request::source(call));
    // As in Redis, an invalid operand is an error only if a number matches.
    let operand = request::operand(call, 3).and_then(|operand| {
        (Value::Text(&operand.text).number()).ok_or(Error::from_static("bad input number"))
    });
    let compute = |old: Number, target: &Target<'_>| {
        let operand = operand.clone()?;
        if let (Some(a), Some(b)) = (old.to_i128(), operand.to_i128()) {
            // Redis is exact above `i64::MAX` only in arrays. An exact result elsewhere would make
            // a Redis replica differ.
            let is_exact = |result: &Number| {
                let is_large = |number| matches!(number, Number::Large(_));
                ![old, operand, *result].into_iter().any(is_large) || is_element(target)
            };
            let result = on_integers(a, b).and_then(Number::from_i128);
            match result.filter(is_exact) {
                Some(result) => return Ok(result),
                None if source == Source::Client => return Err(Error::new("ERR numeric overflow")),
                // A Redis or Valkey primary has continued with floats.
                None => {}
            }
        }
        match on_floats(old.to_f64(), operand.to_f64()) {
            result if result.is_finite() => Ok(Number::Float(result)),
            _ => Err(Error::new("ERR result is not a number")),
        }
    };
    // A number that matches twice changes twice.
    let mut pending = BTreeMap::new();
    let check = |target: &mut Target<'_>| {
        let old = pending.get(target.location).copied();
        let old = old.or(target.value.number()).unwrap_or(Number::Integer(0));
        let new = compute(old, target)?;
        if !path.is_definite() {
            pending.insert(target.location.clone(), new);
        }
        target.growth = (new.with_text(<[u8]>::len)).saturating_sub(target.value.text_len());
        Ok(new)
    };
    let results = update::each(call, &path, Kind::Number, check, |document, at, new| {
        new.with_text(|text| document.apply(at, Change::Replace(text)));
        new
    })?;

    update::notify(call, event, &results)?;
    if call.reply.version() != Version::Resp2 {
        call.reply.array(results.len());
        (results.iter()).for_each(|&result| reply::number(&mut call.reply, result));
    } else if path.is_legacy {
        let no_match = Error::from_static("ERR Path does not exist or does not contains a number");
        (update::last(&results).ok_or(no_match)?).with_text(|text| call.reply.bulk(text));
    } else {
        let mut array = Vec::with_capacity(32);
        text::write_container(*b"[]", results, &mut array, |result, out| {
            match result {
                Some(number) => number.write(out),
                None => out.extend(b"null"),
            }
            Ok(())
        })?;
        call.reply.bulk(&array);
    }
    Ok(())
}

/// Returns whether the parent of `target` is an array.
fn is_element(target: &Target<'_>) -> bool {
    let parent = (target.location.split_last()).and_then(|(_, parent)| target.root.at(parent));
    parent.is_some_and(|parent| parent.kind() == Kind::Array)
}

pub(super) fn strappend(call: &mut Call<'_>) -> Result<(), Error> {
    let (path_index, value_index) = if call.args.len() > 3 { (2, 3) } else { (3, 2) };
    let path = request::path(call, path_index)?;
    // As in Redis, an invalid operand is an error only if a string matches.
    let operand = request::operand(call, value_index);
    let suffix = match &operand {
        Ok(operand) if operand.text[0] == b'"' => Ok(string::contents(&operand.text)),
        Ok(_) => Err(EXPECTED_STRING),
        Err(error) => Err(error.clone()),
    };
    let check = |target: &mut Target<'_>| {
        let suffix = suffix.clone()?;
        target.growth = suffix.len();
        Ok(suffix)
    };
    let lens = update::each(call, &path, Kind::String, check, |document, at, suffix| {
        document.apply(at, Change::Append(suffix));
        len_at(document, at)
    })?;
    update::notify(call, "json.strappend", &lens)?;
    let no_match = Error::from_static("ERR Path does not exist or not a string");
    update::reply_with_integers(call, &path, &lens, no_match)
}

pub(super) fn toggle(call: &mut Call<'_>) -> Result<(), Error> {
    // Redis requires the path, but a Valkey primary can omit it.
    if call.args.len() != 3 && !call.is_replay() {
        return Err(request::wrong_arity(call));
    }
    let path = request::path(call, 2)?;
    let check = |target: &mut Target<'_>| {
        target.growth = usize::from(target.value.is_true());
        Ok(())
    };
    let results = update::each(call, &path, Kind::Boolean, check, |document, at, ()| {
        let new = !document.value().at(at).is_some_and(Value::is_true);
        document.apply(at, Change::Replace(if new { b"true" } else { b"false" }));
        usize::from(new)
    })?;
    update::notify(call, "json.toggle", &results)?;
    let no_match = Error::from_static("ERR Path does not exist or not a bool");
    match update::last(&results) {
        Some(new) if path.is_legacy => call.reply.bulk(if new == 1 { b"true" } else { b"false" }),
        _ => update::reply_with_integers(call, &path, &results, no_match)?,
    }
    Ok(())
}
