//! The LMOVE and RPOPLPUSH commands.

use super::{end_arg, record_popped};
use crate::access::Location;
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::list::{End, Limits, List};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::reply_room::bulk_len;

/// Implements `LMOVE source destination LEFT|RIGHT LEFT|RIGHT`.
pub(crate) fn lmove(ctx: &mut Ctx<'_>) {
    let outcome = Ends::parse(ctx).and_then(|ends| ends.transfer(ctx));
    reply_if_error(ctx, outcome);
}

/// Implements `RPOPLPUSH source destination`.
pub(crate) fn rpoplpush(ctx: &mut Ctx<'_>) {
    let outcome = Ends::RIGHT_TO_LEFT.transfer(ctx);
    reply_if_error(ctx, outcome);
}

fn reply_if_error(ctx: &mut Ctx<'_>, outcome: Result<Moved, ErrorReply>) {
    match outcome {
        Ok(Moved::Nothing) => ctx.reply.null(),
        Ok(Moved::Element) => {}
        Err(error) => ctx.write_error(&error),
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Moved {
    /// The source does not exist, and no reply has been written.
    Nothing,
    /// An element was moved and written as the reply.
    Element,
}

/// The end of the source to pop from, and the end of the destination to push to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ends {
    pub(super) from: End,
    pub(super) to: End,
}

impl Ends {
    pub(super) const RIGHT_TO_LEFT: Self = Self {
        from: End::Right,
        to: End::Left,
    };

    pub(super) fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        Ok(Self {
            from: end_arg(ctx, 3)?,
            to: end_arg(ctx, 4)?,
        })
    }

    /// Moves an element from the source list to the destination list, and replies with it.
    pub(super) fn transfer(self, ctx: &mut Ctx<'_>) -> Result<Moved, ErrorReply> {
        let (source, destination) = (ctx.arg(1), ctx.arg(2));
        if !ctx.locate_for_write::<List>(source)?.exists() {
            return Ok(Moved::Nothing);
        }
        let to = ctx.locate_for_write::<List>(destination)?;
        // Looking up the destination deletes it if it has expired, which can move other entries in
        // the hash table. Look up the source's position again.
        let from = ctx.keyspace.locate(ctx.access(), source);
        let list = ctx.keyspace.entry(from).and_then(List::view);
        let element = list.and_then(|list| list.peek(self.from));
        // The element is copied into `text`, the destination and the reply.
        let len = element.map_or(0, bulk_len);
        ctx.room().admit_reply(&mut ctx.reply, len, 2 * len)?;
        let text = element.map(|element| element.to_vec()).unwrap_or_default();
        if source == destination {
            self.rotate(ctx, source, from, &text);
        } else {
            self.move_between_lists(ctx, to, &text);
        }
        ctx.reply.bulk(&text);
        Ok(Moved::Element)
    }

    fn rotate(self, ctx: &mut Ctx<'_>, key: &[u8], location: Location, text: &[u8]) {
        ctx.update::<List, _>(key, location, |list, context| {
            list.rotate(self.from, self.to, text, &Limits::of(context.options));
        });
        ctx.notify(EventClass::LIST, self.to.push_event(), key);
        record_popped(ctx, key, self.from, 1, false);
    }

    fn move_between_lists(self, ctx: &mut Ctx<'_>, to: Location, text: &[u8]) {
        let (source, destination) = (ctx.arg(1), ctx.arg(2));
        ctx.update::<List, _>(destination, to, |list, context| {
            list.push(self.to, text, &Limits::of(context.options));
        });
        ctx.notify(EventClass::LIST, self.to.push_event(), destination);
        // Creating the destination key can move other entries in the hash table, so look up the
        // source's position again.
        let from = ctx.keyspace.locate(ctx.access(), source);
        let popped = ctx.update::<List, _>(source, from, |list, context| {
            list.remove_end(self.from, &Limits::of(context.options));
        });
        record_popped(ctx, source, self.from, 1, popped.emptied);
    }
}
