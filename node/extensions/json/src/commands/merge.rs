//! `JSON.MERGE`.

use shoal_keyspace::extension::{Call, Error};

use super::request;
use super::set::{self, Plan};
use crate::limits::Budget;
use crate::path::{self, Location};
use crate::tree::{Change, Kind, Node, Value};

pub(super) fn merge(call: &mut Call<'_>) -> Result<(), Error> {
    let mut is_bson = false;
    for index in (4..call.args.len()).step_by(2) {
        if !request::is_keyword(call, index, "FORMAT") {
            return Err(Error::SYNTAX);
        }
        is_bson = set::is_bson_format(call, index + 1)?;
    }
    let patch = set::value(call, is_bson)?;
    let (key, mut path) = (call.key()?, request::path(call, 2)?);
    let (mut budget, room) = (Budget::new(request::source(call), call.room()), call.room());

    let is_stored = request::edit(&mut call.db, key, |document| {
        let (root, source) = (document.value(), budget.source);
        budget.allow_for(root.text_len() + patch.text.len());
        let matches = path.locate(root, &mut budget)?;
        let locations: Vec<_> = matches.into_iter().map(|(location, _)| location).collect();
        let Some(depth) = locations.iter().map(Location::len).max() else {
            let plan = Plan::adding(root, &mut path, &patch, &mut budget)?;
            return plan.apply(document, &patch, source);
        };
        source.check_depth(depth + patch.depth)?;
        let added_len = patch.text.len().saturating_mul(locations.len());
        source.check_size(root.text_len(), root.text_len().saturating_add(added_len))?;
        budget.spend(added_len)?;
        room.check_growth(root.text_len(), added_len - patch.text.len())?;
        // As in Redis, a match is patched after those that contain it, if it still exists.
        let mut targets = (locations.iter())
            .map(|location| path::steps(root, location, &mut budget))
            .collect::<Result<Vec<_>, _>>()?;
        targets.sort_unstable_by_key(Vec::len);
        for steps in &targets {
            if let Some((mut location, _)) = path::follow(document.value(), steps) {
                apply_patch(document, &mut location, Value::Text(&patch.text));
            }
        }
        Ok(true)
    })?;
    match is_stored {
        Some(true) => {}
        Some(false) => {
            call.reply.null();
            return Ok(());
        }
        None => set::create(call, key, &path, &patch)?,
    }
    call.db.notify("json.merge", key);
    if is_bson {
        // Redis accepts BSON only if it is also valid UTF-8.
        (call.db).replicate_as(&[b"JSON.MERGE", key.name(), call.arg(2), &patch.text]);
    }
    call.reply.ok();
    Ok(())
}

/// Merges `patch` into the value at `location`, as RFC 7396 specifies.
fn apply_patch(document: &mut Node, location: &mut Location, patch: Value<'_>) {
    if patch.kind() != Kind::Object {
        return document.apply(location, Change::Replace(&patch.to_text()));
    }
    if document.value().at(location).map(Value::kind) != Some(Kind::Object) {
        document.apply(location, Change::Replace(b"{}"));
    }
    for (name, patch) in patch.items() {
        let Some(object) = document.value().at(location) else {
            return;
        };
        let position = match (object.member(name), patch.kind()) {
            (None, Kind::Null) => continue,
            (Some(_), Kind::Null) => {
                document.apply(location, Change::RemoveMembers(&[name]));
                continue;
            }
            (Some((position, _)), _) => position,
            (None, _) => {
                let (position, name) = (object.len(), Some(name));
                document.apply(location, Change::Push { name, value: b"{}" });
                position
            }
        };
        location.push(position);
        apply_patch(document, location, patch);
        location.pop();
    }
}
