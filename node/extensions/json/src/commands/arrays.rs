//! The commands on arrays.

use std::cmp::Reverse;

use shoal_keyspace::ReplyWriter;
use shoal_keyspace::extension::{Call, Edit, Error};
use smallvec::SmallVec;

use super::inspect::Query;
use super::reply::Format;
use super::request::{self, NO_ARRAY, NO_PATH, WRONG_REPLY_FORMAT};
use super::update::{self, Results, Target, len_at};
use crate::path::{self, Numbers, Path, Step};
use crate::text::Canonical;
use crate::tree::{Change, Kind, Node, Value, position};

/// The elements that can be moved in one step of work.
const MOVES_PER_STEP: usize = 32;

pub(super) fn arrappend(call: &mut Call<'_>) -> Result<(), Error> {
    request::required(call, 3)?;
    let (path, elements) = elements_for_path(call, 3)?;
    let check = |target: &mut Target<'_>| check_room(target, &elements);
    let lens = update::each(call, &path, Kind::Array, check, |document, location, ()| {
        for element in &elements {
            let value = &element.text;
            document.apply(location, Change::Push { name: None, value });
        }
        len_at(document, location)
    })?;
    update::notify(call, "json.arrappend", &lens)?;
    update::reply_with_integers(call, &path, &lens, NO_ARRAY)
}

pub(super) fn arrinsert(call: &mut Call<'_>) -> Result<(), Error> {
    let index = request::integer(call, 3)?;
    let (path, elements) = elements_for_path(call, 4)?;
    let texts: Vec<&[u8]> = elements.iter().map(|element| &*element.text).collect();
    let check = |target: &mut Target<'_>| {
        let len = target.value.len();
        if index.unsigned_abs() > len as u64 {
            return Err(Error::new("ERR index out of bounds"));
        }
        target.budget.spend(len / MOVES_PER_STEP)?;
        check_room(target, &elements)
    };
    let lens = rearrange(call, &path, check, |document, location| {
        let len = len_at(document, location);
        document.apply(location, Change::Insert(position(index, len), &texts));
        len + texts.len()
    })?;
    update::notify(call, "json.arrinsert", &lens)?;
    update::reply_with_integers(call, &path, &lens, NO_ARRAY)
}

type Elements<'a> = SmallVec<Canonical<'a>, 1>;

/// Parses the path, and the new elements from the argument `first`.
fn elements_for_path<'a>(
    call: &mut Call<'a>,
    first: usize,
) -> Result<(Path<'a>, Elements<'a>), Error> {
    let elements = (first..call.args.len()).map(|index| request::value(call, index));
    let elements = elements.collect::<Result<_, _>>()?;
    let path = request::path(call, 2)?;
    if path.is_root() {
        request::revive(call, call.key()?, b"[]")?;
    }
    Ok((path, elements))
}

fn check_room(target: &mut Target<'_>, elements: &[Canonical<'_>]) -> Result<(), Error> {
    for element in elements {
        let depth = target.location.len() + 1 + element.depth;
        target.budget.source.check_depth(depth)?;
        target.budget.spend(4)?;
        target.growth += element.text.len() + 1;
    }
    Ok(())
}

pub(super) fn arrtrim(call: &mut Call<'_>) -> Result<(), Error> {
    let (start, stop) = (request::integer(call, 3)?, request::integer(call, 4)?);
    let path = request::path(call, 2)?;
    let check = |_: &mut Target<'_>| Ok(());
    let lens = rearrange(call, &path, check, |document, location| {
        let len = len_at(document, location);
        let end = position(stop, len).saturating_add(1).min(len);
        let start = position(start, len).min(end);
        document.apply(location, Change::Trim(start, end));
        end - start
    })?;
    update::notify(call, "json.arrtrim", &lens)?;
    update::reply_with_integers(call, &path, &lens, NO_ARRAY)
}

pub(super) fn arrpop(call: &mut Call<'_>) -> Result<(), Error> {
    let (mut format, mut path_index) = (Format::Text, 2);
    if request::is_keyword(call, 2, "FORMAT") && call.args.len() > 3 {
        format = Format::from_name(call.arg(3), b"STRINGS").ok_or(WRONG_REPLY_FORMAT)?;
        request::check_format_protocol(call)?;
        path_index = 4;
    }
    let path = request::path(call, path_index)?;
    if path.is_legacy && format != Format::Text {
        return Err(Error::new(
            "Legacy paths are supported only with FORMAT STRINGS",
        ));
    }
    let index = call.integer(path_index + 1).unwrap_or(-1);

    let check = |target: &mut Target<'_>| {
        let len = target.value.len();
        let element = len
            .checked_sub(1)
            .and_then(|last| target.value.child(position(index, len).min(last)));
        target
            .budget
            .spend_memory(2 * element.map_or(0, Value::text_len))?;
        target.budget.spend(len / MOVES_PER_STEP)
    };
    let popped = rearrange(call, &path, check, |document, location| {
        let array = document.value().at(location)?;
        let len = array.len();
        let at = position(index, len).min(len.checked_sub(1)?);
        let element = array.child(at)?.to_text().into_owned();
        document.apply(location, Change::RemoveElements(&[at]));
        Some(element)
    })?;

    if popped.iter().flatten().any(Option::is_some) {
        call.db.notify("json.arrpop", call.key()?);
        if path_index > 2 {
            // A replica would refuse the option, because the replication link uses RESP2.
            let mut command = vec![call.arg(0), call.arg(1)];
            command.extend(call.args.iter().skip(path_index).take(2));
            let dotted;
            if request::is_keyword(call, path_index, "FORMAT") {
                // Without the dot, the replica would take this legacy path for the option.
                dotted = [b".", call.arg(path_index)].concat();
                command[2] = &dotted;
            }
            call.db.replicate_as(&command);
        }
    }
    let write = |element: Option<&Vec<u8>>, reply: &mut ReplyWriter<'_>| match element {
        Some(element) => format.write(reply, Value::Text(element)),
        None => reply.null(),
    };
    if path.is_legacy {
        let element = popped.iter().flatten().next_back().ok_or(NO_ARRAY)?;
        write(element.as_ref(), &mut call.reply);
    } else {
        call.reply.array(popped.len());
        for element in &popped {
            write(element.as_ref().and_then(Option::as_ref), &mut call.reply);
        }
    }
    Ok(())
}

/// Like [`update::each`], for the commands that move elements.
///
/// Redis runs these in the order of [`Rank`], and for a legacy path reports the last array in that
/// order. This function makes that result the last one.
fn rearrange<R>(
    call: &mut Call<'_>,
    path: &Path<'_>,
    mut check: impl FnMut(&mut Target<'_>) -> Result<(), Error>,
    mut apply: impl FnMut(&mut Edit<'_, Node>, &[usize]) -> R,
) -> Result<Results<R>, Error> {
    let mut last = None;
    let check = |target: &mut Target<'_>| {
        if path.is_legacy && !path.is_definite() {
            let steps = path::steps(target.root, target.location, target.budget)?;
            let ranks = steps.into_iter().map(|step| match step {
                Step::Name(name) => Rank::Name(name),
                Step::Index(index) => Rank::Index(Reverse(index)),
            });
            let ranks: Vec<_> = ranks.chain([Rank::End]).collect();
            last = last.take().max(Some((ranks, target.index)));
        }
        check(target)
    };
    let mut results = update::each(call, path, Kind::Array, check, |document, location, ()| {
        apply(document, location)
    })?;
    if let Some((_, index)) = last {
        results[index..].rotate_left(1);
    }
    Ok(results)
}

/// Orders names ascending, indices descending, and a container after its contents.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
enum Rank {
    Name(Vec<u8>),
    Index(Reverse<usize>),
    End,
}

pub(super) fn arrindex(call: &mut Call<'_>) -> Result<(), Error> {
    let needle = Node::new(&request::operand(call, 3)?.text);
    let bound = |index| match call.args.get(index) {
        Some(_) => request::integer(call, index),
        None => Ok(0),
    };
    let (start, stop) = (bound(4)?, bound(5)?);
    request::check_at_most(call, 6)?;
    let expected = Error::from_static("WRONGTYPE wrong type of path value - expected array");
    let query = Query {
        kind: Some((Kind::Array, expected)),
        no_key: Some(NO_PATH),
        legacy_no_key: Some(NO_PATH),
        legacy_no_match: Some(NO_PATH),
    };
    query.run(call, &mut |reply, array, budget| {
        let len = array.len();
        let start = position(start, len).min(len.saturating_sub(1));
        let end = if stop == 0 { len } else { position(stop, len) };
        let mut found = -1;
        for (at, (_, element)) in (start..end).zip(array.items().skip(start)) {
            if path::equal(element, needle.value(), Numbers::ByTypeAndValue, budget)? {
                found = at as i64;
                break;
            }
        }
        reply.integer(found);
        Ok(())
    })
}
