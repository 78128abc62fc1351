//! The XAUTOCLAIM command.

use super::args::start_of_range;
use super::batch::Batch;
use super::claim::{PelChange, propagate_pel, remove_deleted, write_claimed};
use super::propagate::{GroupName, propagate_consumer, suppress_verbatim};
use super::reply::write_id;
use super::{check_group, touch_consumer};
use crate::access::Location;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, IdText};
use crate::encodings::stream::{ConsumerKey, Entries, Group, Pending, Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::numbers::parse_int;

/// Implements `XAUTOCLAIM key group consumer min-idle-time start [COUNT count] [JUSTID]`.
pub(crate) fn xautoclaim(ctx: &mut Ctx<'_>) -> Outcome {
    let (key, name, consumer) = (ctx.arg(1), ctx.arg(2), ctx.arg(3));
    // Look up the key before parsing the arguments, so that the keyspace hit or miss is counted
    // even if an argument is invalid.
    let location = ctx.keyspace.read_location(ctx.access(), key, ctx.effects);
    let mut search = Search::parse(ctx)?;
    check_group(ctx, location, key, name)?;
    search.fit(ctx, location)?;
    let Some(owner) = touch_consumer(ctx, key, location, name, consumer) else {
        return Ok(());
    };
    let now = ctx.now.0;
    let location = ctx.keyspace.locate(ctx.access(), key);
    let changed = ctx
        .keyspace
        .update_metadata(location, |stream: &mut Stream| {
            stream.edit_group(name, |group, entries, _| {
                search.run(group, entries, owner.key, now)
            })
        });
    let found = changed.unwrap_or_default();
    write_reply(ctx, &found, search.just_id);
    suppress_verbatim(ctx);
    let target = GroupName { key, group: name };
    if owner.new && found.changes.iter().all(|(_, change)| !change.is_claim()) {
        propagate_consumer(ctx, target, consumer);
    }
    for (id, change) in &found.changes {
        propagate_pel(
            ctx,
            target,
            consumer,
            IdText::new(*id).as_bytes(),
            change,
            found.last_id,
        );
    }
    Ok(())
}

/// The parsed arguments of XAUTOCLAIM.
#[derive(Debug)]
struct Search {
    min_idle: i64,
    start: StreamId,
    count: i64,
    just_id: bool,
}

/// The result of one scan of the pending entries list (PEL).
#[derive(Debug, Default)]
struct Found {
    changes: Vec<(StreamId, PelChange)>,
    /// The cursor for the next call, or 0-0 if the scan is complete.
    next: StreamId,
    last_id: StreamId,
}

fn write_reply(ctx: &mut Ctx<'_>, found: &Found, just_id: bool) {
    let ids = |claimed: bool| -> Vec<StreamId> {
        let changes = found.changes.iter();
        let chosen =
            changes.filter(|(_, change)| matches!(change, PelChange::Claimed(_)) == claimed);
        chosen.map(|(id, _)| *id).collect()
    };
    let (claimed, deleted) = (ids(true), ids(false));
    ctx.reply.array(3);
    write_id(&mut ctx.reply, found.next);
    ctx.reply.array(claimed.len());
    write_claimed(ctx, ctx.arg(1), &claimed, just_id);
    ctx.reply.array(deleted.len());
    write_claimed(ctx, ctx.arg(1), &deleted, true);
}

impl Search {
    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        /// The largest COUNT that Redis accepts. It rejects larger values because the size of the
        /// buffer that it allocates for them would overflow.
        const COUNT_MAX: i64 = i64::MAX / 16;
        let min_idle = parse_int(ctx.arg(4)).ok_or(ErrorReply::Text(
            "ERR Invalid min-idle-time argument for XAUTOCLAIM",
        ))?;
        let mut search = Self {
            min_idle,
            start: start_of_range(ctx.arg(5))?,
            count: 100,
            just_id: false,
        };
        let mut at = 6;
        while at < ctx.args.len() {
            let option = ctx.arg(at);
            if is_word(option, "COUNT") && at + 1 < ctx.args.len() {
                search.count = parse_int(ctx.arg(at + 1))
                    .filter(|count| (1..=COUNT_MAX).contains(count))
                    .ok_or(ErrorReply::Text("ERR COUNT must be > 0"))?;
                at += 1;
            } else if is_word(option, "JUSTID") {
                search.just_id = true;
            } else {
                return Err(ErrorReply::Syntax);
            }
            at += 1;
        }
        Ok(search)
    }

    /// Lowers COUNT to the number of entries that have room.
    fn fit(&mut self, ctx: &mut Ctx<'_>, location: Location) -> Outcome {
        let mut batch = Batch::new(ctx, [1, 2, 3].map(|at| ctx.arg(at)));
        let count = usize::try_from(self.count).unwrap_or(usize::MAX);
        if batch.may_lack_room(ctx, location, count)
            && let Some(stream) = ctx.view_at::<Stream>(location)
            && let Some(group) = stream.group(ctx.arg(2))
        {
            let examined = group
                .pending_from(self.start)
                .take(count.saturating_mul(10));
            let changed = examined.filter_map(|(id, pending)| {
                let entry = stream.entries().get(id);
                let is_idle = self.min_idle <= 0 || pending.is_idle(self.min_idle, ctx.now.0);
                (is_idle || entry.is_none()).then(|| entry.filter(|_| !self.just_id))
            });
            self.count = batch.fill(changed, count) as i64;
        }
        batch.admit(ctx)
    }

    /// Claims up to COUNT entries, examining at most ten times that many to bound the work.
    fn run(&self, group: &mut Group, entries: Entries<'_>, owner: ConsumerKey, now: i64) -> Found {
        let mut found = Found {
            last_id: group.last_id,
            ..Found::default()
        };
        let mut from = Some(self.start);
        for _ in 0..self.count.saturating_mul(10) {
            let next = from.and_then(|from| group.pending_from(from).next());
            let Some((id, pending)) = next.filter(|_| (found.changes.len() as i64) < self.count)
            else {
                break;
            };
            from = id::next(id);
            let change = self.claim_one(id, pending, group, entries, owner, now);
            found.changes.extend(change.map(|change| (id, change)));
        }
        let next = from.and_then(|from| group.pending_from(from).next());
        found.next = next.map_or(id::MIN, |(id, _)| id);
        found
    }

    fn claim_one(
        &self,
        id: StreamId,
        pending: Pending,
        group: &mut Group,
        entries: Entries<'_>,
        owner: ConsumerKey,
        now: i64,
    ) -> Option<PelChange> {
        if entries.get(id).is_none() {
            return Some(remove_deleted(group, id, pending));
        }
        if self.min_idle > 0 && !pending.is_idle(self.min_idle, now) {
            return None;
        }
        let pending = Pending {
            owner: Some(owner),
            time: now,
            count: if self.just_id {
                pending.count
            } else {
                pending.next_count()
            },
        };
        group.assign(id, pending);
        group.consumer_mut(owner)?.active = Some(now);
        Some(PelChange::Claimed(pending))
    }
}
