//! XDELEX and XACKDEL, and the KEEPREF, DELREF and ACKED options.
//!
//! These options control how deleting an entry affects the consumer groups' pending entries lists
//! (PELs). XADD and XTRIM accept them too.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::args::strict_id;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, IdText};
use crate::encodings::stream::{Keep, Stream, StreamId, Trim};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// The KEEPREF, DELREF or ACKED option, which specifies how deleting a stream entry treats consumer
/// groups that still refer to it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum References {
    /// KEEPREF: delete the entry, but leave its ID in the groups' pending entries lists.
    Keep,
    /// DELREF: delete the entry, and remove its ID from the pending entries lists of all groups.
    Delete,
    /// ACKED: delete the entry only if all groups have read and acknowledged it.
    Acknowledged,
}

impl References {
    pub(super) fn parse(word: &[u8]) -> Option<Self> {
        let known = [
            ("KEEPREF", Self::Keep),
            ("DELREF", Self::Delete),
            ("ACKED", Self::Acknowledged),
        ];
        let named = known.into_iter().find(|(name, _)| is_word(word, name));
        named.map(|(_, references)| references)
    }
}

/// Implements `XDELEX key [KEEPREF | DELREF | ACKED] IDS count id [id ...]`.
pub(crate) fn xdelex(ctx: &mut Ctx<'_>) -> Outcome {
    delete(ctx, 2, None)
}

/// Implements `XACKDEL key group [KEEPREF | DELREF | ACKED] IDS count id [id ...]`.
pub(crate) fn xackdel(ctx: &mut Ctx<'_>) -> Outcome {
    delete(ctx, 3, Some(ctx.arg(2)))
}

fn delete(ctx: &mut Ctx<'_>, options: usize, group: Option<&[u8]>) -> Outcome {
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Stream>(key)?;
    let (references, ids) = parse(ctx, options)?;
    let stream = ctx.view_at::<Stream>(location);
    let exists = stream.is_some_and(|stream| group.is_none_or(|name| stream.group(name).is_some()));
    if !exists {
        ctx.reply.array(ids.len());
        ids.for_each(|_| ctx.reply.integer(-1));
        return Ok(());
    }
    // Parse all IDs first, so that an invalid ID deletes nothing.
    let ids = ids.map(|at| strict_id(ctx.arg(at)));
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    let updated = ctx.update::<Stream, _>(key, location, |stream, _| {
        let mut removed = Deletions::default();
        let delete = |id: &StreamId| match group {
            Some(group) if !removed.acknowledge(stream, group, *id) => -1,
            Some(_) => removed.delete(stream, *id, references).max(1),
            None => removed.delete(stream, *id, references),
        };
        (ids.iter().map(delete).collect::<Vec<_>>(), removed)
    });
    let (codes, removed) = updated.result;
    ctx.reply.array(codes.len());
    codes.into_iter().for_each(|code| ctx.reply.integer(code));
    if !removed.entries.is_empty() {
        ctx.notify(EventClass::STREAM, "xdel", key);
    }
    removed.propagate(ctx, key);
    Ok(())
}

/// Parses `[KEEPREF | DELREF | ACKED] IDS count id [id ...]`. Returns the option and the argument
/// indexes of the IDs. If the IDS clause is repeated, the last one applies.
fn parse(
    ctx: &Ctx<'_>,
    mut at: usize,
) -> Result<(References, core::ops::Range<usize>), ErrorReply> {
    let (mut references, mut ids) = (None, None);
    while at < ctx.args.len() {
        let named = References::parse(ctx.arg(at));
        if references.is_none() && named.is_some() {
            references = named;
            at += 1;
        } else if is_word(ctx.arg(at), "IDS") && at + 1 < ctx.args.len() {
            let count = ctx
                .int_arg(at + 1)
                .ok()
                .and_then(|count| usize::try_from(count).ok());
            let count = count.filter(|count| *count > 0).ok_or(ErrorReply::Text(
                "ERR Number of IDs must be a positive integer",
            ))?;
            let first = at + 2;
            at = first.saturating_add(count);
            if at > ctx.args.len() {
                return Err(ErrorReply::Text(
                    "ERR The `numids` parameter must match the number of arguments",
                ));
            }
            ids = Some(first..at);
        } else {
            return Err(ErrorReply::Syntax);
        }
    }
    let ids = ids.ok_or(ErrorReply::Syntax)?;
    Ok((references.unwrap_or(References::Keep), ids))
}

/// The entries that a command deleted or acknowledged.
///
/// These changes are propagated as XTRIM, XACK and XDEL, because a replica may be an older server
/// that lacks XDELEX, XACKDEL and the DELREF and ACKED options.
#[derive(Debug, Default)]
pub(super) struct Deletions {
    /// The IDs of individually deleted entries. Entries that were trimmed from the start of the
    /// stream are recorded in `trimmed_to` instead.
    entries: Vec<StreamId>,
    /// The number of entries left after trimming the start of the stream, or `None` if nothing was
    /// trimmed.
    trimmed_to: Option<u64>,
    /// The IDs that were removed from each group's pending entries list, by group name.
    released: BTreeMap<Arc<[u8]>, Vec<StreamId>>,
}

impl Deletions {
    /// Deletes an entry and returns its XDELEX reply code:
    ///
    /// - `1`: the entry was deleted.
    /// - `-1`: the entry does not exist.
    /// - `2`: the entry was kept, because ACKED was given and a group has not acknowledged it.
    fn delete(&mut self, stream: &mut Stream, id: StreamId, references: References) -> i64 {
        match references {
            References::Acknowledged if stream.is_needed_by_groups(id) => return 2,
            References::Delete => self.release(stream, id),
            _ => {}
        }
        if !stream.delete(id) {
            return -1;
        }
        self.entries.push(id);
        1
    }

    /// Removes an entry from one group's pending entries list. Returns whether it was pending
    /// there.
    fn acknowledge(&mut self, stream: &mut Stream, group: &[u8], id: StreamId) -> bool {
        let released = stream.edit_group(group, |group, _, _| group.release(id));
        if released == Some(true) {
            self.released.entry(group.into()).or_default().push(id);
        }
        released == Some(true)
    }

    /// Removes an entry from the pending entries lists of all groups.
    fn release(&mut self, stream: &mut Stream, id: StreamId) {
        for group in stream.groups_with_pending(id) {
            self.acknowledge(stream, &group, id);
        }
    }

    /// Trims a stream under the DELREF or ACKED option. Returns the number of entries deleted.
    pub(super) fn trim(&mut self, stream: &mut Stream, trim: Trim, references: References) -> u64 {
        let length = stream.metadata().length;
        let (most, end) = match trim.keep {
            Keep::Length(max) => (length.saturating_sub(max), Some(id::MAX)),
            Keep::From(first) => (length, id::previous(first)),
        };
        let most = if trim.limit > 0 {
            most.min(trim.limit)
        } else {
            most
        };
        let Some(end) = end else {
            return 0;
        };
        let all = stream.entries().range(id::MIN, end).map(|entry| entry.id);
        let deletable =
            |id: &StreamId| references == References::Delete || !stream.is_needed_by_groups(*id);
        let ids: Vec<StreamId> = all
            .filter(deletable)
            .take(usize::try_from(most).unwrap_or(usize::MAX))
            .collect();
        if references == References::Delete {
            // With DELREF, `ids` holds exactly the oldest entries, so an ordinary trim by length
            // removes them. This would not work for ACKED, which may skip entries.
            let left = length - ids.len() as u64;
            stream.trim(Trim {
                keep: Keep::Length(left),
                approximate: false,
                limit: 0,
            });
            ids.iter().for_each(|id| self.release(stream, *id));
            self.trimmed_to = (!ids.is_empty()).then_some(left);
        } else {
            let deleted = ids.iter().filter(|id| stream.delete(**id));
            self.entries.extend(deleted);
        }
        ids.len() as u64
    }

    /// Propagates the recorded deletions and acknowledgments as XTRIM, XACK and XDEL, which older
    /// servers also support. Also adds them to the command's count of changes.
    pub(super) fn propagate(&self, ctx: &mut Ctx<'_>, key: &[u8]) {
        let propagate = |ctx: &mut Ctx<'_>, command: &[&[u8]], ids: &[StreamId]| {
            ctx.effects.changed(ids.len() as u64);
            let texts: Vec<IdText> = ids.iter().map(|id| IdText::new(*id)).collect();
            let ids = texts.iter().map(IdText::as_bytes);
            let command: Vec<&[u8]> = command.iter().copied().chain(ids).collect();
            ctx.effects.instead(&command);
        };
        if let Some(length) = self.trimmed_to {
            let length = length.to_string();
            ctx.effects.changed(1);
            ctx.effects
                .instead(&[b"XTRIM", key, b"MAXLEN", b"=", length.as_bytes()]);
        }
        for (group, ids) in &self.released {
            propagate(ctx, &[b"XACK", key, group], ids);
        }
        if !self.entries.is_empty() {
            propagate(ctx, &[b"XDEL", key], &self.entries);
        }
    }
}
