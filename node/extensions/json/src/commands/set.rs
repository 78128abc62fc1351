//! `JSON.SET` and `JSON.MSET`.

use std::collections::BTreeMap;

use shoal_keyspace::extension::{Call, Edit, Error, Key};
use smallvec::SmallVec;

use super::request;
use crate::limits::{Budget, Source};
use crate::path::{self, Location, Matches, Path, Segment, Step};
use crate::text::float_array::FloatType;
use crate::text::{self, Canonical, bson};
use crate::tree::{Change, Kind, Node, Value};

const NOT_AT_ROOT: Error = Error::from_static("ERR new objects must be created at the root");

/// The bytes for which each triple of `JSON.MSET` adds to the work limit.
const TRIPLE_ALLOWANCE: usize = 128;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Condition {
    Always,
    IfMissing,
    IfExists,
}

pub(super) fn set(call: &mut Call<'_>) -> Result<(), Error> {
    let (mut condition, mut float_type, mut is_bson) = (Condition::Always, None, false);
    let mut index = 4;
    while index < call.args.len() {
        let is = |keyword| request::is_keyword(call, index, keyword);
        if is("NX") && condition == Condition::Always {
            condition = Condition::IfMissing;
        } else if is("XX") && condition == Condition::Always {
            condition = Condition::IfExists;
        } else if is("FPHA") {
            index += 1;
            let parsed = FloatType::from_name(request::required(call, index)?);
            float_type = Some(parsed.ok_or(Error::from_static("ERR invalid FPHA type"))?);
        } else if is("FORMAT") {
            index += 1;
            is_bson = is_bson_format(call, index)?;
        } else {
            return Err(Error::SYNTAX);
        }
        index += 1;
    }
    let mut value = value(call, is_bson)?;
    if let Some(float_type) = float_type {
        value.text = float_type.round_arrays(&value.text)?.into();
    }

    let (key, mut path) = (call.key()?, request::path(call, 2)?);
    let mut budget = Budget::new(request::source(call), call.room());
    revive_for_member(call, key, &path)?;
    let room = call.room();
    let is_stored = request::edit(&mut call.db, key, |document| {
        budget.allow_for(document.value().text_len());
        let plan = Plan::new(document.value(), &mut path, &value, condition, &mut budget)?;
        plan.spend_copies(document.value(), &value, &mut budget)?;
        room.check_growth(document.value().text_len(), plan.copied_len(&value))?;
        plan.apply(document, &value, budget.source)
    })?;
    let is_stored = match is_stored {
        Some(is_stored) => is_stored,
        None if condition == Condition::IfExists && !call.is_replay() => false,
        None => create(call, key, &path, &value).map(|()| true)?,
    };
    if !is_stored {
        call.reply.null();
        return Ok(());
    }
    call.db.notify("json.set", key);
    if call.args.len() > 5 {
        // Only Redis has `FORMAT`, and only Redis 8.8 has `FPHA`.
        let condition: Option<&[u8]> = (condition == Condition::IfMissing).then_some(b"NX");
        let command = [b"JSON.SET", key.name(), call.arg(2), &value.text];
        (call.db).replicate_as(&command.into_iter().chain(condition).collect::<Vec<_>>());
    }
    call.reply.ok();
    Ok(())
}

/// Sets every triple or none. As in Redis, each path is resolved before any triple applies, and is
/// skipped if an earlier triple has removed its target.
pub(super) fn mset(call: &mut Call<'_>) -> Result<(), Error> {
    if !(call.args.len() - 1).is_multiple_of(3) {
        return Err(request::wrong_arity(call));
    }
    let mut budget = Budget::new(request::source(call), call.room());
    let mut new_lens = BTreeMap::<&[u8], usize>::new();
    let (mut triples, mut copied_len) = (Vec::new(), 0);
    for key in call.keys() {
        let mut path = request::path(call, key.index() + 1)?;
        let value = request::value(call, key.index() + 2)?;
        revive_for_member(call, key, &path)?;
        let root = match request::read(&mut call.db, key)? {
            Some(root) => root,
            None if path.is_root() => Value::Text(b"0"),
            None => return Err(NOT_AT_ROOT),
        };
        let earlier_len = new_lens.get(key.name()).copied();
        // Repeating a key must not multiply the allowance for its document.
        budget.allow_for(match earlier_len {
            Some(_) => TRIPLE_ALLOWANCE,
            None => TRIPLE_ALLOWANCE + root.text_len(),
        });
        let plan = Plan::new(root, &mut path, &value, Condition::Always, &mut budget)?;
        // An earlier triple may have shrunk the values that this one replaces.
        let new_len = match earlier_len {
            Some(len) if !path.is_root() => len.saturating_add(plan.added_len),
            _ => plan.new_len,
        };
        budget.source.check_size(root.text_len(), new_len)?;
        copied_len = plan.copied_len(&value).saturating_add(copied_len);
        new_lens.insert(key.name(), new_len);
        let targets = (plan.locations.iter())
            .map(|location| path::steps(root, location, &mut budget))
            .collect::<Result<Vec<_>, _>>()?;
        triples.push((key, targets, plan.new_name, value));
    }
    budget.spend_output(copied_len)?;
    call.room().check_growth(0, copied_len)?;
    for (key, targets, new_name, value) in triples {
        store_by_steps(call, key, &targets, new_name.as_deref(), &value)?;
    }
    call.reply.ok();
    Ok(())
}

/// Stores `value` at the targets that still exist.
fn store_by_steps(
    call: &mut Call<'_>,
    key: Key<'_>,
    targets: &[Vec<Step>],
    new_name: Option<&[u8]>,
    value: &Canonical<'_>,
) -> Result<(), Error> {
    let is_stored = request::edit(&mut call.db, key, |document| {
        let mut is_stored = false;
        for steps in targets {
            if let Some((location, target)) = path::follow(document.value(), steps)
                && new_name.is_none_or(|name| {
                    target.kind() == Kind::Object && target.member(name).is_none()
                })
            {
                document.apply(&location, change(new_name, value));
                is_stored = true;
            }
        }
        Ok(is_stored)
    })?;
    if is_stored.is_none() {
        call.db.insert(key, Node::new(&value.text))?;
    }
    if is_stored != Some(false) {
        call.db.notify("json.mset", key);
    }
    Ok(())
}

/// The places at which a command stores a value.
pub(super) struct Plan {
    /// The values to replace, or the parent of the new member. In `JSON.MSET`, an earlier triple
    /// can still turn a parent of another kind into an object.
    locations: SmallVec<Location, 1>,
    new_name: Option<Vec<u8>>,
    /// Upper bounds on the bytes that the command writes, and on the document's new length.
    added_len: usize,
    new_len: usize,
}

impl Plan {
    fn new(
        root: Value<'_>,
        path: &mut Path<'_>,
        value: &Canonical<'_>,
        condition: Condition,
        budget: &mut Budget,
    ) -> Result<Self, Error> {
        let matches = path.outermost(root, budget)?;
        let exists = !matches.is_empty();
        match condition {
            Condition::IfMissing if exists && path.is_definite() => Ok(Self::nothing(root)),
            Condition::IfExists if !exists => Ok(Self::nothing(root)),
            Condition::Always | Condition::IfExists if exists => {
                Self::replacing(root, matches, value, budget.source)
            }
            _ => Self::adding(root, path, value, budget),
        }
    }

    fn nothing(root: Value<'_>) -> Self {
        Self {
            locations: SmallVec::new(),
            new_name: None,
            added_len: 0,
            new_len: root.text_len(),
        }
    }

    /// Plans to replace matches of which none contains another.
    fn replacing(
        root: Value<'_>,
        matches: Matches<'_>,
        value: &Canonical<'_>,
        source: Source,
    ) -> Result<Self, Error> {
        let mut plan = Self::nothing(root);
        plan.added_len = value.text.len().saturating_mul(matches.len());
        for (location, old) in matches {
            source.check_depth(location.len() + value.depth)?;
            plan.new_len -= old.text_len();
            plan.locations.push(location);
        }
        plan.new_len = plan.new_len.saturating_add(plan.added_len);
        Ok(plan)
    }

    /// Spends the steps for all copies of `value` but the first, which the request has paid for.
    fn spend_copies(
        &self,
        root: Value<'_>,
        value: &Canonical<'_>,
        budget: &mut Budget,
    ) -> Result<(), Error> {
        // The error about the size is the more useful one.
        budget.source.check_size(root.text_len(), self.new_len)?;
        budget.spend_output(self.copied_len(value))
    }

    fn copied_len(&self, value: &Canonical<'_>) -> usize {
        self.added_len.saturating_sub(value.text.len())
    }

    /// Plans to add the member that ends `path`.
    pub(super) fn adding(
        root: Value<'_>,
        path: &mut Path<'_>,
        value: &Canonical<'_>,
        budget: &mut Budget,
    ) -> Result<Self, Error> {
        let mut plan = Self::nothing(root);
        // A Valkey primary replicates the commands that Redis refuses here. It adds the member to
        // each parent, unless the path has a recursive descent.
        let is_replay = budget.source == Source::Replay;
        let refuse = |plan, message| match is_replay {
            true => Ok(plan),
            false => Err(Error::from_static(message)),
        };
        let is_definite = path.is_definite();
        let is_recursive =
            (path.segments.iter()).any(|segment| matches!(segment, Segment::Descendants));
        if is_recursive || !(is_definite || is_replay) {
            return refuse(plan, "Err wrong static path");
        }
        let Some(Segment::Name(name)) = path.segments.pop() else {
            return refuse(plan, "ERR array index out of range");
        };
        for (location, parent) in path.outermost(root, budget)? {
            if (is_definite || parent.kind() == Kind::Object) && parent.member(&name).is_none() {
                let depth = location.len() + 1 + value.depth;
                budget.source.check_depth(depth)?;
                plan.added_len += name.len() + 4 + value.text.len();
                plan.locations.push(location);
            }
        }
        plan.new_len += plan.added_len;
        plan.new_name = Some(name.to_vec());
        path.segments.push(Segment::Name(name));
        Ok(plan)
    }

    /// Stores `value` in the document for which the plan was made. Returns whether it did.
    pub(super) fn apply(
        &self,
        document: &mut Edit<'_, Node>,
        value: &Canonical<'_>,
        source: Source,
    ) -> Result<bool, Error> {
        let (root, new_name) = (document.value(), self.new_name.as_deref());
        let Some(first) = self.locations.first() else {
            return Ok(false);
        };
        if new_name.is_some() && root.at(first).map(Value::kind) != Some(Kind::Object) {
            return Ok(false);
        }
        source.check_size(root.text_len(), self.new_len)?;
        for location in &self.locations {
            document.apply(location, change(new_name, value));
        }
        Ok(true)
    }
}

fn change<'a>(new_name: Option<&'a [u8]>, value: &'a Canonical<'_>) -> Change<'a> {
    let value = &value.text;
    match new_name {
        Some(_) => Change::Push {
            name: new_name,
            value,
        },
        None => Change::Replace(value),
    }
}

/// Stores a new document.
pub(super) fn create(
    call: &mut Call<'_>,
    key: Key<'_>,
    path: &Path<'_>,
    value: &Canonical<'_>,
) -> Result<(), Error> {
    if !path.is_root() {
        return Err(NOT_AT_ROOT);
    }
    request::source(call).check_size(0, value.text.len())?;
    call.db.insert(key, Node::new(&value.text))
}

fn revive_for_member(call: &mut Call<'_>, key: Key<'_>, path: &Path<'_>) -> Result<(), Error> {
    match path.segments[..] {
        [Segment::Name(_)] => request::revive(call, key, b"{}"),
        _ => Ok(()),
    }
}

/// Parses the value of the `FORMAT` option at `index`.
pub(super) fn is_bson_format(call: &Call<'_>, index: usize) -> Result<bool, Error> {
    match &request::required(call, index)?.to_ascii_uppercase()[..] {
        b"STRING" | b"JSON" => Ok(false),
        b"BSON" => Ok(true),
        _ => Err(Error::new("ERR wrong format")),
    }
}

/// Parses the value that follows the key and the path.
pub(super) fn value<'a>(call: &Call<'a>, is_bson: bool) -> Result<Canonical<'a>, Error> {
    if !is_bson {
        return request::value(call, 3);
    }
    let source = request::source(call);
    let json = bson::to_json(call.arg(3), source)?;
    let Canonical { text, depth } = text::parse(&json, source).map_err(Error::new)?;
    let text = text.into_owned().into();
    Ok(Canonical { text, depth })
}
