//! The SORT and SORT_RO commands.

mod elements;
mod lookup;
mod order;
mod request;

use core::ops::Range;

use elements::{Elements, Texts};
use lookup::Pattern;
use request::Request;

use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::effects::Effects;
use crate::encodings::list::{Direction, End, Limits, List, ListRef};
use crate::events::EventClass;
use crate::reply_room::bulk_len;
use crate::room::{ELEMENT_BYTES, PROPAGATED_COPIES};
use shoal_rdb::listpack::Element;

/// Maximum number of elements in one propagated `RPUSH`.
const ELEMENTS_PER_COMMAND: usize = 1024;
/// The bytes that a list adds to a short element.
const LISTPACK_FRAMING: usize = 2;

/// Implements `SORT key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]
/// [STORE destination]`.
pub(crate) fn sort(ctx: &mut Ctx<'_>) -> Outcome {
    Request::parse(ctx, true).and_then(|request| run(ctx, request))
}

/// Implements `SORT_RO key [BY pattern] [LIMIT offset count] [GET pattern ...] [ASC|DESC] [ALPHA]`.
pub(crate) fn sort_ro(ctx: &mut Ctx<'_>) -> Outcome {
    Request::parse(ctx, false).and_then(|request| run(ctx, request))
}

fn run(ctx: &mut Ctx<'_>, mut request: Request<'_>) -> Outcome {
    let elements = elements::collect(ctx, &mut request)?;
    let len = elements.texts.len();
    let chosen = if elements.is_limited {
        0..len
    } else {
        request.range(len)
    };
    let order = &order::of(ctx, &request, &elements.texts, chosen)?;
    match request.store {
        Some(key) => store(ctx, key, &request, &elements, order)?,
        None => reply(ctx, &request, &elements, order)?,
    }
    Ok(())
}

fn reply(
    ctx: &mut Ctx<'_>,
    request: &Request<'_>,
    elements: &Elements,
    order: &[usize],
) -> Outcome {
    // `SORT` counts as a write, so the host does not limit its reply, which patterns can multiply.
    let (start, room, mut temporary) = (ctx.reply.len(), ctx.room(), elements.extent.memory());
    ctx.reply.array(order.len() * request.gets.len().max(1));
    for text in order.iter().map(|&index| elements.texts.get(index)) {
        if request.gets.is_empty() {
            ctx.reply.bulk(text);
        }
        for pattern in &request.gets {
            let value = pattern.value(ctx, text);
            // The buffer exists twice while it grows.
            temporary += 2 * bulk_len(Element::Str(value.as_deref().unwrap_or_default()));
            match value {
                _ if temporary > room.total() => {}
                Some(value) => ctx.reply.bulk(&value),
                None => ctx.reply.null(),
            }
        }
    }
    Ok(room
        .admit(0, temporary)
        .inspect_err(|_| ctx.reply.truncate(start))?)
}

fn store(
    ctx: &mut Ctx<'_>,
    key: &[u8],
    request: &Request<'_>,
    elements: &Elements,
    order: &[usize],
) -> Outcome {
    // A replica could compute another list from patterns. Equal weights keep the order of a set's
    // hash table, whose seed differs, and a replica reads hash fields that have expired.
    let is_propagated = ctx.effects.enabled && (request.by.is_some() || !request.gets.is_empty());
    let (limits, room) = (Limits::of(&ctx.keyspace.options), ctx.room());
    let (mut list, mut stored, mut temporary) = (List::default(), 0, elements.extent.memory());
    let mut push = |text: &[u8]| {
        stored += text.len() + LISTPACK_FRAMING;
        if is_propagated {
            temporary += text.len() * PROPAGATED_COPIES + ELEMENT_BYTES;
        }
        if room.admit(stored, temporary).is_ok() {
            list.push(End::Right, text, &limits);
        }
    };
    for text in order.iter().map(|&index| elements.texts.get(index)) {
        if request.gets.is_empty() {
            push(text);
        }
        for pattern in &request.gets {
            push(&pattern.value(ctx, text).unwrap_or_default());
        }
    }
    room.admit(stored, temporary)?;
    let len = list.as_ref().len();
    if is_propagated {
        propagate_list(ctx.effects, key, list.as_ref());
    }
    let existed = ctx.store(key, list);
    if len > 0 {
        ctx.notify(EventClass::LIST, "sortstore", key);
        ctx.effects.changed(len as u64);
    } else if existed {
        ctx.notify(EventClass::GENERIC, "del", key);
        ctx.effects.changed(1);
    }
    ctx.reply.integer(len as i64);
    Ok(())
}

/// Propagates commands that replace `key` with `list`.
fn propagate_list(effects: &mut Effects, key: &[u8], list: ListRef<'_>) {
    effects.instead(&[b"DEL", key]);
    for from in (0..list.len()).step_by(ELEMENTS_PER_COMMAND) {
        let count = ELEMENTS_PER_COMMAND.min(list.len() - from);
        let mut texts = Texts::default();
        list.for_each_in_range(from, count, Direction::Forward, |it| texts.push_element(it));
        let mut command: Vec<&[u8]> = vec![b"RPUSH", key];
        command.extend((0..texts.len()).map(|index| texts.get(index)));
        effects.instead(&command);
    }
}

impl Request<'_> {
    /// Returns the indices that LIMIT selects from `len` elements.
    fn range(&self, len: usize) -> Range<usize> {
        let (offset, count) = self.limit;
        let start = usize::try_from(offset.max(0)).map_or(len, |start| start.min(len));
        let count = usize::try_from(count).unwrap_or(len);
        start..start.saturating_add(count).min(len)
    }
}
