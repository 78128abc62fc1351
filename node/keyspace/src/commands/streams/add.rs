//! The XADD command.

use super::idempotency::{MessageId, initial_retention, propagate_retention};
use super::trim::AddOrTrim;
use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::stream::id::{self, IdText, Parsed, Seq};
use crate::encodings::stream::{NodeLimits, Retention, Stream, StreamId};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;

/// Implements `XADD key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] [IDMPAUTO pid | IDMP pid iid]
/// [MAXLEN | MINID [= | ~] threshold [LIMIT count]] * | id field value [field value ...]`.
pub(crate) fn xadd(ctx: &mut Ctx<'_>) -> Outcome {
    let options = AddOrTrim::parse(ctx, true)?;
    let fields = ctx.args.len().saturating_sub(options.end + 1);
    if fields < 2 || !fields.is_multiple_of(2) {
        return Err(ErrorReply::Arity("xadd"));
    }
    if options.id.and_then(|id| id.or_seq(0)) == Some(id::MIN) {
        return Err(ErrorReply::Text(
            "ERR The ID specified in XADD must be greater than 0-0",
        ));
    }
    let key = ctx.arg(1);
    let location = ctx.locate_for_write::<Stream>(key)?;
    if options.no_mkstream && !location.exists() {
        ctx.reply.null();
        return Ok(());
    }
    let fields = ctx.args.slice(options.end + 1..);
    let message = options.idmp.map(|idmp| idmp.message(ctx, fields));
    if let Some(message) = &message
        && options.id.is_none()
        && message.reply_if_duplicate(ctx, location)
    {
        return Ok(());
    }
    let id = next_id(ctx, location, options.id)?;
    let retention = message
        .as_ref()
        .and_then(|_| initial_retention(ctx, location));
    append(ctx, location, id, &options, message.as_ref(), retention)?;
    if let Some(retention) = retention {
        propagate_retention(ctx, retention);
    }
    if let Some(message) = message {
        message.propagate(ctx, id);
    }
    Ok(())
}

/// Returns the ID of the new entry. `requested` is `None` for `*`.
fn next_id(
    ctx: &Ctx<'_>,
    location: Location,
    requested: Option<Parsed>,
) -> Result<StreamId, ErrorReply> {
    let stream = ctx.view_at::<Stream>(location);
    let last = stream.map_or(id::MIN, |stream| stream.metadata().last_id);
    let after_last = id::next(last).ok_or(ErrorReply::Text(
        "ERR The stream has exhausted the last possible ID, unable to add more items",
    ))?;
    let wanted = match requested {
        None => StreamId {
            ms: ctx.now.0.cast_unsigned(),
            seq: 0,
        }
        .max(after_last),
        Some(Parsed { ms, seq: Seq::Next }) if ms == last.ms && after_last.ms == ms => after_last,
        // An `ms-*` ID also reaches this arm if no sequence number is left in that millisecond. It
        // then becomes `ms-0`, which the check below rejects for not exceeding the stream's last
        // ID.
        Some(Parsed { ms, seq }) => match seq {
            Seq::Given(seq) => StreamId { ms, seq },
            Seq::Missing | Seq::Next => StreamId { ms, seq: 0 },
        },
    };
    if wanted > last {
        Ok(wanted)
    } else {
        Err(ErrorReply::Text(
            "ERR The ID specified in XADD is equal or smaller than the target stream top item",
        ))
    }
}

fn append(
    ctx: &mut Ctx<'_>,
    location: Location,
    id: StreamId,
    options: &AddOrTrim,
    message: Option<&MessageId<'_>>,
    retention: Option<Retention>,
) -> Outcome {
    let key = ctx.arg(1);
    let (args, first) = (ctx.args, options.end + 1);
    let pairs = (first..args.len()).step_by(2).map(|at| {
        (
            args.get(at).unwrap_or_default(),
            args.get(at + 1).unwrap_or_default(),
        )
    });
    // A replica runs the command later than its primary, so it expires the same idempotent IDs
    // only if it uses the time in the entry's ID. An ID from the future must not expire any early.
    let time = id.ms.min(ctx.now.0.cast_unsigned());
    let updated = ctx.update::<Stream, _>(key, location, |stream, context| {
        let limits = NodeLimits {
            bytes: context.options.stream_node_max_bytes,
            entries: context.options.stream_node_max_entries,
        };
        let added = stream.append(id, pairs, limits).ok();
        added.map(|()| {
            if let Some(retention) = retention {
                stream.idempotency_mut().reset(retention);
            }
            if stream.idempotency().is_some() {
                stream.idempotency_mut().remove_expired(time);
            }
            if let Some(message) = message {
                stream
                    .idempotency_mut()
                    .insert(message.pid, &message.iid, id);
            }
            options
                .trim
                .as_ref()
                .map(|trim| trim.apply(stream, options.references))
        })
    });
    let Some(trimmed) = updated.result else {
        return Err(ErrorReply::Text("ERR Elements are too large to be stored"));
    };
    let text = IdText::new(id);
    ctx.reply.bulk(text.as_bytes());
    ctx.notify(EventClass::STREAM, "xadd", key);
    ctx.effects.changed(1);
    if trimmed.as_ref().is_some_and(|trimmed| trimmed.deleted > 0) {
        ctx.notify(EventClass::STREAM, "xtrim", key);
    }
    if let Some(removed) = trimmed
        .as_ref()
        .and_then(|trimmed| trimmed.removed.as_ref())
    {
        let added = args.slice(options.end + 1..);
        let command = [b"XADD", key, text.as_bytes()].into_iter().chain(added);
        ctx.effects.instead(&command.collect::<Vec<_>>());
        removed.propagate(ctx, key);
        ctx.signal(key);
        return Ok(());
    }
    let id_given = options.id.is_some_and(|id| id.seq != Seq::Next);
    let threshold = trimmed
        .map(|trimmed| trimmed.exact_threshold)
        .unwrap_or_default();
    options.propagate(ctx, (!id_given).then_some(text.as_bytes()), &threshold);
    ctx.signal(key);
    Ok(())
}
