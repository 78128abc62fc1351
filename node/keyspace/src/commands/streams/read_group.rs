//! XREADGROUP on a single stream: delivery of new, idle and pending entries.

use shoal_resp::Version;

use super::batch::Batch;
use super::propagate::{GroupName, propagate_claim, propagate_consumer, propagate_position};
use super::reply::{write_entry, write_entry_with_history, write_id};
use super::{ConsumerRef, note_pending, read::Start, stream_in, touch_consumer};
use crate::ctx::Ctx;
use crate::encodings::stream::id;
use crate::encodings::stream::{Entries, Group, Pending, Stream, StreamId};

/// The arguments of XREADGROUP that apply to one of its streams.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadGroup<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    pub(super) count: usize,
    pub(super) no_ack: bool,
    /// The `min-idle-time` of CLAIM, in milliseconds.
    pub(super) claim: Option<i64>,
}

impl<'a> ReadGroup<'a> {
    const fn target(&self) -> GroupName<'a> {
        GroupName {
            key: self.key,
            group: self.group,
        }
    }

    /// Adds the entries that [`Self::serve`] would deliver to `batch`. Returns the COUNT that fits.
    pub(super) fn fit(&self, ctx: &Ctx<'_>, start: Start, batch: &mut Batch) -> Option<usize> {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.view_at::<Stream>(location)?;
        let (group, entries) = (stream.group(self.group)?, stream.entries());
        if let Start::After(after) = start {
            let consumer = group.consumer(group.find_consumer(self.consumer)?)?;
            let ids = consumer.pending_from(id::next(after)?);
            return Some(batch.fill(ids.map(|id| entries.get(id)), self.count));
        }
        // Finding the longest idle entries would change an index, so the first ones stand in for them.
        let idle = self.claim.into_iter().flat_map(|min_idle| {
            let first = group.pending_from(id::MIN).take(self.count);
            first
                .filter(move |(_, it)| it.is_idle(min_idle, ctx.now.0))
                .map(|(id, _)| entries.get(id))
        });
        let new = id::next(group.last_id).map(|first| entries.range(first, id::MAX));
        Some(batch.fill(idle.chain(new.into_iter().flatten().map(Some)), self.count))
    }

    /// Writes the reply for this stream. Returns whether anything was written.
    pub(super) fn serve(&self, ctx: &mut Ctx<'_>, start: Start) -> bool {
        let access = ctx.access();
        let location = ctx.keyspace.read_location(access, self.key, ctx.effects);
        let delivers = start == Start::New && self.last_delivered(ctx).is_some();
        let only_new = start == Start::New && self.claim.is_none();
        if only_new && !delivers && ctx.keyspace.options.encodings_of_7_0 {
            // Emulate Redis 7.0, which does not create the consumer when there are no new entries.
            return false;
        }
        let Some(reader) = touch_consumer(ctx, self.key, location, self.group, self.consumer)
        else {
            return false;
        };
        if reader.new && (self.no_ack || !delivers) {
            // Propagate the creation of the consumer explicitly. Replicas normally create it when
            // they apply the XCLAIM for a delivered entry, but this read propagates no XCLAIM.
            propagate_consumer(ctx, self.target(), self.consumer);
        }
        match start {
            Start::After(after) => {
                self.begin(ctx);
                self.redeliver_pending(ctx, reader, after);
            }
            Start::New => {
                let claimed = self.claim_idle(ctx, reader);
                let room = self.count - claimed.len();
                let after = self.last_delivered(ctx).filter(|_| room > 0);
                if claimed.is_empty() && after.is_none() {
                    return false;
                }
                self.begin(ctx);
                let mark = ctx.reply.mark();
                self.write_claimed(ctx, &claimed);
                let new = after.map_or(0, |after| self.deliver(ctx, reader, after, room));
                ctx.reply.array_since(mark, claimed.len() + new);
            }
        }
        ctx.effects.changed(1);
        true
    }

    /// With CLAIM, sets a timer that retries the blocked command when an entry is idle enough.
    pub(super) fn wake_when_idle(&self, ctx: &mut Ctx<'_>) {
        let Some(min_idle) = self.claim else {
            return;
        };
        let oldest = self.edit_group(ctx, |group, entries| {
            group.longest_idle(entries, i64::MAX, 1).pop()
        });
        let time = oldest.flatten().map(|(_, pending)| pending.time);
        let timers = &mut ctx.keyspace.signals.idle_timers;
        timers.wait(ctx.db, self.key, min_idle, time);
    }

    fn edit_group<R>(
        &self,
        ctx: &mut Ctx<'_>,
        change: impl FnOnce(&mut Group, Entries<'_>) -> R,
    ) -> Option<R> {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        ctx.keyspace
            .update_metadata(location, |stream: &mut Stream| {
                stream.edit_group(self.group, |group, entries, _| change(group, entries))
            })
    }

    /// With CLAIM, assigns up to COUNT idle entries to the consumer, longest idle first, and
    /// propagates the changes. Returns the entries with their previous delivery state.
    fn claim_idle(&self, ctx: &mut Ctx<'_>, reader: ConsumerRef) -> Vec<(StreamId, Pending)> {
        let Some(min_idle) = self.claim else {
            return Vec::new();
        };
        let now = ctx.now.0;
        let claim = |before: Pending| Pending {
            owner: Some(reader.key),
            time: now,
            count: before.next_count(),
        };
        let result = self.edit_group(ctx, |group, entries| {
            let claimed = group.longest_idle(entries, now.saturating_sub(min_idle), self.count);
            for (id, before) in &claimed {
                group.assign(*id, claim(*before));
            }
            if let Some(consumer) = group
                .consumer_mut(reader.key)
                .filter(|_| !claimed.is_empty())
            {
                consumer.active = Some(now);
            }
            (claimed, group.last_id)
        });
        let (claimed, last_id) = result.unwrap_or_default();
        let target = self.target();
        for (id, before) in &claimed {
            let text = id::IdText::new(*id);
            propagate_claim(
                ctx,
                target,
                self.consumer,
                text.as_bytes(),
                claim(*before),
                last_id,
            );
        }
        claimed
    }

    fn write_claimed(&self, ctx: &mut Ctx<'_>, claimed: &[(StreamId, Pending)]) {
        if claimed.is_empty() {
            return;
        }
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.keyspace.entry(location).and_then(stream_in);
        for (id, before) in claimed {
            if let Some(entry) = stream.and_then(|stream| stream.entries().get(*id)) {
                let idle = ctx.now.0.saturating_sub(before.time);
                write_entry_with_history(&mut ctx.reply, &entry, idle, before.count);
            }
        }
    }

    fn begin(&self, ctx: &mut Ctx<'_>) {
        if ctx.reply.version() == Version::Resp2 {
            ctx.reply.array(2);
        }
        ctx.reply.bulk(self.key);
    }

    /// Returns the group's last delivered ID if the stream has entries after it, or `None` if there
    /// is nothing new to deliver.
    fn last_delivered(&self, ctx: &Ctx<'_>) -> Option<StreamId> {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.view_at::<Stream>(location)?;
        let last = stream.group(self.group)?.last_id;
        stream.has_entries_after(last).then_some(last)
    }

    /// Writes up to `limit` entries after `after` and, unless NOACK was given, marks them as
    /// pending. Returns their number.
    fn deliver(
        &self,
        ctx: &mut Ctx<'_>,
        reader: ConsumerRef,
        after: StreamId,
        limit: usize,
    ) -> usize {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.keyspace.entry(location).and_then(stream_in);
        let mut ids = Vec::new();
        if let (Some(stream), Some(first)) = (stream, id::next(after)) {
            let entries = stream.entries().range(first, id::MAX);
            for entry in entries.take(limit) {
                match self.claim {
                    Some(_) => write_entry_with_history(&mut ctx.reply, &entry, 0, 0),
                    None => write_entry(&mut ctx.reply, &entry),
                }
                ids.push(entry.id);
            }
        }
        let delivery = Pending {
            owner: Some(reader.key),
            time: ctx.now.0,
            count: 1,
        };
        let no_ack = self.no_ack;
        let position = ctx
            .keyspace
            .update_metadata(location, |stream: &mut Stream| {
                stream.edit_group(self.group, |group, _, metadata| {
                    for id in &ids {
                        group.advance(*id, metadata);
                        if !no_ack {
                            group.assign(*id, delivery);
                        }
                    }
                    if let Some(consumer) = group.consumer_mut(reader.key).filter(|_| !no_ack) {
                        consumer.active = Some(delivery.time);
                    }
                    (group.last_id, group.entries_read)
                })
            });
        let Some((last_id, entries_read)) = position else {
            return ids.len();
        };
        if !no_ack {
            note_pending(ctx, self.key, delivery.time);
            for &id in &ids {
                let text = id::IdText::new(id);
                let (target, consumer) = (self.target(), self.consumer);
                propagate_claim(ctx, target, consumer, text.as_bytes(), delivery, id);
            }
        }
        // Also propagate an XGROUP SETID, because the XCLAIM commands do not update the group's
        // `entries-read` counter on replicas.
        propagate_position(ctx, self.target(), last_id, entries_read);
        ids.len()
    }

    /// Writes the consumer's pending entries after `after`, and records their redelivery.
    fn redeliver_pending(&self, ctx: &mut Ctx<'_>, reader: ConsumerRef, after: StreamId) {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.keyspace.entry(location).and_then(stream_in);
        let (mark, mut count, mut redelivered) = (ctx.reply.mark(), 0, Vec::new());
        if let Some(stream) = stream
            && let Some(first) = id::next(after)
            && let Some(group) = stream.group(self.group)
            && let Some(consumer) = group.consumer(reader.key)
        {
            for id in consumer.pending_from(first).take(self.count) {
                count += 1;
                if let Some(entry) = stream.entries().get(id) {
                    write_entry(&mut ctx.reply, &entry);
                    redelivered.push(id);
                } else {
                    // The entry was deleted from the stream but is still pending.
                    ctx.reply.array(2);
                    write_id(&mut ctx.reply, id);
                    ctx.reply.null_array();
                }
            }
        }
        ctx.reply.array_since(mark, count);
        let now = ctx.now.0;
        self.edit_group(ctx, |group, _| {
            for id in redelivered {
                group.redeliver(id, now);
            }
        });
    }
}
