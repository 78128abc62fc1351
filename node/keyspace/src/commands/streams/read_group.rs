//! XREADGROUP on a single stream: delivery of new entries and redelivery of pending ones.

use shoal_resp::Version;

use super::propagate::{GroupName, propagate_claim, propagate_consumer, propagate_position};
use super::reply::{write_entry, write_id};
use super::{ConsumerRef, read::Start, stream_in, touch_consumer};
use crate::ctx::Ctx;
use crate::encodings::stream::id;
use crate::encodings::stream::{Pending, Stream, StreamId};

/// The arguments of XREADGROUP that apply to one of its streams.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadGroup<'a> {
    pub(super) key: &'a [u8],
    pub(super) group: &'a [u8],
    pub(super) consumer: &'a [u8],
    pub(super) count: usize,
    pub(super) no_ack: bool,
}

impl<'a> ReadGroup<'a> {
    const fn target(&self) -> GroupName<'a> {
        GroupName {
            key: self.key,
            group: self.group,
        }
    }

    /// Writes the reply for this stream. Returns whether anything was written.
    pub(super) fn serve(&self, ctx: &mut Ctx<'_>, start: Start) -> bool {
        let access = ctx.access();
        let location = ctx.keyspace.read_location(access, self.key, ctx.effects);
        let delivers = start == Start::New && self.last_delivered(ctx).is_some();
        if start == Start::New && !delivers && ctx.keyspace.options.encodings_of_7_0 {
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
                let Some(after) = self.last_delivered(ctx) else {
                    return false;
                };
                self.begin(ctx);
                self.deliver(ctx, reader, after);
            }
        }
        ctx.effects.changed(1);
        true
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

    /// Writes the entries after `after` and, unless NOACK was given, marks them as pending.
    fn deliver(&self, ctx: &mut Ctx<'_>, reader: ConsumerRef, after: StreamId) {
        let location = ctx.keyspace.locate(ctx.access(), self.key);
        let stream = ctx.keyspace.entry(location).and_then(stream_in);
        let (mark, mut ids) = (ctx.reply.mark(), Vec::new());
        if let (Some(stream), Some(first)) = (stream, id::next(after)) {
            let entries = stream.entries().range(first, id::MAX);
            for entry in entries.take(self.count) {
                write_entry(&mut ctx.reply, &entry);
                ids.push(entry.id);
            }
        }
        ctx.reply.array_since(mark, ids.len());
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
            return;
        };
        if !no_ack {
            for id in ids {
                let text = id::IdText::new(id);
                let (target, consumer) = (self.target(), self.consumer);
                propagate_claim(ctx, target, consumer, text.as_bytes(), delivery, id);
            }
        }
        // Also propagate an XGROUP SETID, because the XCLAIM commands do not update the group's
        // `entries-read` counter on replicas.
        propagate_position(ctx, self.target(), last_id, entries_read);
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
        ctx.keyspace
            .update_metadata(location, |stream: &mut Stream| {
                stream.edit_group(self.group, |group, _, _| {
                    redelivered
                        .into_iter()
                        .for_each(|id| group.redeliver(id, now));
                })
            });
    }
}
