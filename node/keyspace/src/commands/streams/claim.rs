//! The XCLAIM command.

use super::args::strict_id;
use super::batch::Batch;
use super::propagate::{
    GroupName, propagate_claim, propagate_consumer, propagate_position, suppress_verbatim,
};
use super::reply::{write_entry, write_id};
use super::{group_location, note_pending, touch_consumer};
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, until_nul};
use crate::encodings::stream::{ConsumerKey, Entries, Group, Pending, Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Implements `XCLAIM key group consumer min-idle-time id [id ...] [IDLE ms]
/// [TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]`.
pub(crate) fn xclaim(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, name, consumer) = (ctx.arg(1), ctx.arg(2), ctx.arg(3));
    let location = group_location(ctx, key, name)?;
    let claim = Claim::parse(ctx)?;
    let mut batch = Batch::new(ctx, [key, name, consumer]);
    if batch.may_lack_room(ctx, location, claim.ids.len()) {
        let stream = ctx.view_at::<Stream>(location).filter(|_| !claim.just_id);
        for id in &claim.ids {
            batch.add(stream.and_then(|it| it.entries().get(*id)));
        }
        batch.admit(ctx)?;
    }
    let Some(owner) = touch_consumer(ctx, key, location, name, consumer) else {
        return Ok(());
    };
    let now = ctx.now.0;
    let location = ctx.keyspace.locate(ctx.access(), key);
    let changed = ctx
        .keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.edit_group(name, |group, entries, _| {
                let moved = claim.last_id > group.last_id;
                group.last_id = group.last_id.max(claim.last_id);
                let changes: Vec<_> = claim
                    .ids
                    .iter()
                    .map(|id| claim.claim_one(*id, group, entries, owner.key, now))
                    .collect();
                (moved, changes)
            })
        });
    let (moved, changes) = changed.unwrap_or_default();
    if changes.iter().flatten().any(PelChange::is_claim) {
        note_pending(ctx, key, claim.time);
    }
    write_reply(ctx, &claim, &changes);
    propagate(ctx, &changes, moved, owner.new);
    Ok(())
}

/// The parsed arguments of XCLAIM.
#[derive(Debug)]
struct Claim {
    ids: Vec<StreamId>,
    min_idle: i64,
    /// The delivery time to record, in Unix milliseconds.
    time: i64,
    count: Option<u64>,
    force: bool,
    just_id: bool,
    last_id: StreamId,
}

/// A change to one entry of the pending entries list (PEL).
#[derive(Clone, Debug)]
pub(super) enum PelChange {
    /// The entry was assigned to the claiming consumer.
    Claimed(Pending),
    /// The entry no longer exists in the stream, so it was removed from the pending entries list.
    /// Holds its last delivery state and the name of the consumer that owned it.
    Deleted(Pending, std::sync::Arc<[u8]>),
    /// Like `Deleted`, for an entry that had no owner.
    DeletedUnowned,
}

impl PelChange {
    /// Returns `true` if the entry was claimed, or `false` if it was only removed from the pending
    /// list.
    ///
    /// Callers use this to decide whether to propagate the creation of a new consumer. After a
    /// claim that is unnecessary, because the propagated XCLAIM creates the consumer on replicas.
    pub(super) const fn is_claim(&self) -> bool {
        matches!(self, Self::Claimed(_))
    }
}

fn write_reply(ctx: &mut Ctx<'_>, claim: &Claim, changes: &[Option<PelChange>]) {
    let claimed = claim
        .ids
        .iter()
        .zip(changes)
        .filter(|(_, change)| matches!(change, Some(PelChange::Claimed(_))));
    ctx.reply.array(claimed.clone().count());
    let ids: Vec<StreamId> = claimed.map(|(id, _)| *id).collect();
    write_claimed(ctx, ctx.arg(1), &ids, claim.just_id);
}

fn propagate(ctx: &mut Ctx<'_>, changes: &[Option<PelChange>], moved: bool, new_consumer: bool) {
    let (key, name, consumer) = (ctx.arg(1), ctx.arg(2), ctx.arg(3));
    let target = GroupName { key, group: name };
    suppress_verbatim(ctx);
    if new_consumer && !changes.iter().flatten().any(PelChange::is_claim) {
        propagate_consumer(ctx, target, consumer);
    }
    let location = ctx.keyspace.locate(ctx.access(), key);
    let stream = ctx.view_at::<Stream>(location);
    let Some((last_id, read)) = stream
        .and_then(|stream| stream.group(name))
        .map(|group| (group.last_id, group.entries_read))
    else {
        return;
    };
    let ids = ctx.args.iter().skip(5);
    for (id, change) in ids.zip(changes) {
        if let Some(change) = change {
            propagate_pel(ctx, target, consumer, id, change, last_id);
        }
    }
    // Replicas normally learn the group's new last delivered ID from the propagated XCLAIM
    // commands. If the ID advanced but there were no such commands, send it in an XGROUP SETID.
    let is_xack = |change: &PelChange| matches!(change, PelChange::DeletedUnowned);
    if moved && changes.iter().flatten().all(is_xack) {
        propagate_position(ctx, target, last_id, read);
        ctx.effects.changed(1);
    }
}

/// Writes the claimed entries, or only their IDs if `just_id` is set.
pub(super) fn write_claimed(ctx: &mut Ctx<'_>, key: &[u8], ids: &[StreamId], just_id: bool) {
    if just_id {
        return ids.iter().for_each(|id| write_id(&mut ctx.reply, *id));
    }
    let location = ctx.keyspace.locate(ctx.access(), key);
    let entry = ctx.keyspace.entry(location);
    let Some(stream) = entry.and_then(super::stream_in) else {
        return;
    };
    for id in ids {
        if let Some(entry) = stream.entries().get(*id) {
            write_entry(&mut ctx.reply, &entry);
        }
    }
}

/// Sends a change of the pending entries list (PEL) to replicas and the AOF as an XCLAIM or an
/// XACK, and counts it as a write.
pub(super) fn propagate_pel(
    ctx: &mut Ctx<'_>,
    target: GroupName<'_>,
    consumer: &[u8],
    id: &[u8],
    change: &PelChange,
    last_id: StreamId,
) {
    ctx.effects.changed(1);
    match change {
        PelChange::Claimed(pending) => {
            propagate_claim(ctx, target, consumer, id, *pending, last_id)
        }
        PelChange::Deleted(pending, owner) => {
            propagate_claim(ctx, target, owner, id, *pending, last_id)
        }
        PelChange::DeletedUnowned => ctx
            .effects
            .instead(&[b"XACK", target.key, target.group, id]),
    }
}

/// Removes an ID from the pending entries list because its entry was deleted from the stream.
pub(super) fn remove_deleted(group: &mut Group, id: StreamId, pending: Pending) -> PelChange {
    let owner = group.owner(pending).map(|owner| owner.name.clone());
    group.release(id);
    owner.map_or(PelChange::DeletedUnowned, |owner| {
        PelChange::Deleted(pending, owner)
    })
}

impl Claim {
    /// Tries to claim the entry `id` for the consumer `owner`, and returns the resulting change.
    ///
    /// A pending entry is claimed if it has been idle long enough. An entry that is not pending is
    /// claimed only with FORCE. An ID that was deleted from the stream is removed from the pending
    /// list.
    fn claim_one(
        &self,
        id: StreamId,
        group: &mut Group,
        entries: Entries<'_>,
        owner: ConsumerKey,
        now: i64,
    ) -> Option<PelChange> {
        let pending = group.pending(id);
        if entries.get(id).is_none() {
            return Some(remove_deleted(group, id, pending?));
        }
        if pending.is_some_and(|pending| self.min_idle > 0 && !pending.is_idle(self.min_idle, now))
        {
            return None;
        }
        let before = match pending {
            Some(pending) => pending,
            None if self.force => Pending::unowned(1),
            None => return None,
        };
        let again = if self.just_id {
            before.count
        } else {
            before.next_count()
        };
        let pending = Pending {
            owner: Some(owner),
            time: self.time,
            count: self.count.unwrap_or(again),
        };
        group.assign(id, pending);
        group.consumer_mut(owner)?.active = Some(now);
        Some(PelChange::Claimed(pending))
    }

    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        let min_idle = parse_int(ctx.arg(4)).ok_or(ErrorReply::Text(
            "ERR Invalid min-idle-time argument for XCLAIM",
        ))?;
        // The options start at the first argument that is not a valid ID.
        let ids = ctx
            .args
            .iter()
            .skip(5)
            .map_while(|text| strict_id(text).ok());
        let mut claim = Self {
            ids: ids.collect(),
            min_idle,
            time: ctx.now.0,
            count: None,
            force: false,
            just_id: false,
            last_id: id::MIN,
        };
        let mut at = 5 + claim.ids.len();
        while at < ctx.args.len() {
            at += claim.parse_option(ctx, at)?;
        }
        if !(0..=ctx.now.0).contains(&claim.time) {
            // The requested delivery time is negative or in the future. The client's clock may be
            // skewed, so use the current time instead of failing.
            claim.time = ctx.now.0;
        }
        Ok(claim)
    }

    /// Parses the option at index `at`. Returns the number of arguments consumed.
    fn parse_option(&mut self, ctx: &Ctx<'_>, at: usize) -> Result<usize, ErrorReply> {
        let (option, value) = (ctx.arg(at), ctx.args.get(at + 1));
        let number = |text: &[u8], error| parse_int(text).ok_or(ErrorReply::Text(error));
        match value {
            _ if is_word(option, "FORCE") => self.force = true,
            _ if is_word(option, "JUSTID") => self.just_id = true,
            Some(value) if is_word(option, "IDLE") => {
                let idle = number(value, "ERR Invalid IDLE option argument for XCLAIM")?;
                self.time = ctx.now.0.wrapping_sub(idle);
                return Ok(2);
            }
            Some(value) if is_word(option, "TIME") => {
                self.time = number(value, "ERR Invalid TIME option argument for XCLAIM")?;
                return Ok(2);
            }
            Some(value) if is_word(option, "RETRYCOUNT") => {
                let count = number(value, "ERR Invalid RETRYCOUNT option argument for XCLAIM")?;
                self.count = u64::try_from(count).ok();
                return Ok(2);
            }
            Some(value) if is_word(option, "LASTID") => {
                self.last_id = strict_id(value)?;
                return Ok(2);
            }
            _ => {
                let text = [b"ERR Unrecognized XCLAIM option '", until_nul(option), b"'"];
                return Err(ErrorReply::Quoting(text.concat()));
            }
        }
        Ok(1)
    }
}
