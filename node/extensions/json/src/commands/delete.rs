//! The commands that remove values.

use shoal_keyspace::extension::{Call, Error};

use super::request::{self, NO_KEY};
use crate::limits::Budget;
use crate::path::Location;
use crate::text::string;
use crate::tree::{Change, Kind, Node, Value};

/// Redis deletes one more array element for each repetition of a match. A replica that fails on such
/// a command copies its primary again. This crate replicates the resulting document instead.
const AMBIGUOUS: Error = Error::from_static("ERR cannot replay JSON.DEL with a repeated match");

pub(super) fn del(call: &mut Call<'_>) -> Result<(), Error> {
    let (key, path) = (call.key()?, request::path(call, 2)?);
    let mut budget = Budget::new(request::source(call), call.room());
    let (is_replay, mut remainder) = (call.is_replay(), None);
    let outcome = request::edit(&mut call.db, key, |document| {
        if path.is_root() {
            return Ok((1, true));
        }
        budget.allow_for(document.value().text_len());
        let (matches, is_repeated) =
            path.outermost_and_repetition(document.value(), &mut budget)?;
        if is_repeated && is_replay {
            return Err(AMBIGUOUS);
        }
        let mut locations: Vec<_> = matches.into_iter().map(|(location, _)| location).collect();
        if locations.is_empty() {
            return Ok((0, false));
        }
        // A removal moves only the values below its parent, which have all been removed by then.
        locations.sort_unstable_by(|a, b| b.len().cmp(&a.len()).then_with(|| a.cmp(b)));
        for siblings in locations.chunk_by(|a, b| parent(a) == parent(b)) {
            remove_siblings(document, siblings);
        }
        remainder = is_repeated.then(|| document.value().to_text().into_owned());
        Ok((locations.len(), document.value().text_len() == 2))
    })?;
    let (count, deletes_key) = outcome.unwrap_or_default();
    if deletes_key {
        call.db.remove(key)?;
        // A Valkey replica would keep the empty document.
        call.db.replicate_as(&[b"JSON.DEL", key.name()]);
    } else if let Some(text) = remainder {
        call.db
            .replicate_as(&[b"JSON.SET", key.name(), b"$", &text]);
    }
    if count > 0 {
        call.db.notify("json.del", key);
    }
    call.reply.integer(count as i64);
    Ok(())
}

fn parent(location: &[usize]) -> &[usize] {
    &location[..location.len() - 1]
}

/// Removes the values at ascending locations that have the same parent.
fn remove_siblings(document: &mut Node, siblings: &[Location]) {
    let parent = parent(&siblings[0]);
    let positions = siblings.iter().map(|location| location[parent.len()]);
    match document.value().at(parent) {
        Some(object) if object.kind() == Kind::Object => {
            let names = positions.filter_map(|position| object.name(position));
            let mut names: Vec<_> = names.map(<[u8]>::to_vec).collect();
            // The order of removal determines the order of the remaining members.
            names.sort_unstable_by(|a, b| string::unescape(a).cmp(&string::unescape(b)));
            let names: Vec<_> = names.iter().map(Vec::as_slice).collect();
            document.apply(parent, Change::RemoveMembers(&names));
        }
        _ => document.apply(
            parent,
            Change::RemoveElements(&positions.collect::<Vec<_>>()),
        ),
    }
}

pub(super) fn clear(call: &mut Call<'_>) -> Result<(), Error> {
    request::check_at_most(call, 3)?;
    let (key, path) = (call.key()?, request::path(call, 2)?);
    let mut budget = Budget::new(request::source(call), call.room());
    let count = request::edit(&mut call.db, key, |document| {
        budget.allow_for(document.value().text_len());
        let matches = path.outermost(document.value(), &mut budget)?.into_iter();
        let changes: Vec<_> = matches
            .filter_map(|(location, value)| Some((location, cleared(value)?)))
            .collect();
        for (location, text) in &changes {
            document.apply(location, Change::Replace(text));
        }
        Ok(changes.len())
    })?;
    let count = count.ok_or(NO_KEY)?;
    if count > 0 {
        call.db.notify("json.clear", key);
    }
    call.reply.integer(count as i64);
    Ok(())
}

/// Returns the text that replaces `value`, or `None` if there is nothing to clear.
fn cleared(value: Value<'_>) -> Option<&'static [u8]> {
    match value.kind() {
        Kind::Array if value.text_len() > 2 => Some(b"[]"),
        Kind::Object if value.text_len() > 2 => Some(b"{}"),
        Kind::Number if value.number()?.to_f64() != 0.0 => Some(b"0"),
        _ => None,
    }
}
