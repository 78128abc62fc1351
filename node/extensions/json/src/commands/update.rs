//! The common steps of the commands that change each match of one kind.

use std::cmp::Reverse;

use shoal_keyspace::extension::{Call, Edit, Error};
use smallvec::SmallVec;

use super::request::{self, NO_KEY};
use crate::limits::Budget;
use crate::path::{Location, Path};
use crate::tree::{Kind, Node, Value};

/// The result for each match, or `None` for a match of another kind.
pub(super) type Results<R> = SmallVec<Option<R>, 1>;

/// A match that a command is about to change.
pub(super) struct Target<'a> {
    /// The position among the results.
    pub(super) index: usize,
    pub(super) root: Value<'a>,
    pub(super) value: Value<'a>,
    pub(super) location: &'a Location,
    pub(super) budget: &'a mut Budget,
    /// An upper bound on the bytes that the change adds to the document. Starts at zero.
    pub(super) growth: usize,
}

/// Calls `check` for each match of `kind`, and if all succeed, `apply` with each result.
///
/// The deepest matches change first, so that no change moves a match that is still to come.
pub(super) fn each<P, R>(
    call: &mut Call<'_>,
    path: &Path<'_>,
    kind: Kind,
    mut check: impl FnMut(&mut Target<'_>) -> Result<P, Error>,
    mut apply: impl FnMut(&mut Edit<'_, Node>, &[usize], P) -> R,
) -> Result<Results<R>, Error> {
    let (key, mut budget) = (call.key()?, Budget::new(request::source(call), call.room()));
    let (sent, room) = (call.args.iter().skip(3).map(<[u8]>::len).sum(), call.room());
    budget.allow_for(sent);
    let results = request::edit(&mut call.db, key, |document| {
        let root = document.value();
        budget.allow_for(root.text_len());
        let mut plans = SmallVec::<_, 1>::new();
        let mut results = Results::new();
        let mut new_len = root.text_len();
        for (location, value) in path.locate(root, &mut budget)? {
            if value.kind() == kind {
                let mut target = Target {
                    index: results.len(),
                    root,
                    value,
                    location: &location,
                    budget: &mut budget,
                    growth: 0,
                };
                let plan = check(&mut target)?;
                new_len = new_len.saturating_add(target.growth);
                plans.push((results.len(), location, plan));
            }
            results.push(None);
        }
        budget.source.check_size(root.text_len(), new_len)?;
        budget.spend_output(new_len.saturating_sub(root.text_len()))?;
        // The host has admitted the bytes of the request.
        let admitted = root.text_len() + sent;
        room.check_growth(admitted, new_len.saturating_sub(admitted))?;
        plans.sort_unstable_by_key(|(index, location, _)| (Reverse(location.len()), *index));
        for (index, location, plan) in plans {
            results[index] = Some(apply(document, &location, plan));
        }
        Ok(results)
    })?;
    results.ok_or(NO_KEY)
}

/// Publishes `event` if any match has changed.
pub(super) fn notify<R>(
    call: &mut Call<'_>,
    event: &'static str,
    results: &[Option<R>],
) -> Result<(), Error> {
    if results.iter().any(Option::is_some) {
        call.db.notify(event, call.key()?);
    }
    Ok(())
}

/// Returns the result that a legacy path reports.
pub(super) fn last<R: Copy>(results: &[Option<R>]) -> Option<R> {
    results.iter().rev().find_map(|result| *result)
}

/// Replies with the results. A legacy path without one fails with `no_match`.
pub(super) fn reply_with_integers(
    call: &mut Call<'_>,
    path: &Path<'_>,
    results: &[Option<usize>],
    no_match: Error,
) -> Result<(), Error> {
    if path.is_legacy {
        call.reply.integer(last(results).ok_or(no_match)? as i64);
        return Ok(());
    }
    call.reply.array(results.len());
    for result in results {
        match result {
            Some(integer) => call.reply.integer(*integer as i64),
            None => call.reply.null(),
        }
    }
    Ok(())
}

/// Returns the length of the array or string at `location`.
pub(super) fn len_at(document: &Node, location: &[usize]) -> usize {
    document.value().at(location).map_or(0, Value::len)
}
