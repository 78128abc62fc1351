//! The HINCRBY and HINCRBYFLOAT commands.

use super::expiry::record_expired;
use super::propagate::propagate_fields;
use crate::access::Location;
use crate::commands::Outcome;
use crate::ctx::Ctx;
use crate::encodings::hash::{Hash, PreviousState, TtlUpdate};
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::long_double::LongDouble;
use crate::numbers::parse_int;

/// Implements `HINCRBY key field increment`.
pub(crate) fn hincrby(ctx: &mut Ctx<'_>) -> Outcome {
    let by = ctx.int_arg(3)?;
    let old = OldField::find(ctx)?;
    let value = match &old.text {
        None => 0,
        Some(text) => parse_int(text).ok_or(ErrorReply::HashNotInteger)?,
    };
    let new = value.checked_add(by).ok_or(ErrorReply::Overflow)?;
    let mut digits = itoa::Buffer::new();
    let text = digits.format(new).as_bytes();
    if old.store(ctx, text) {
        // The field had expired, so the increment started from zero. Replicas still hold the
        // expired value and would add to that, so propagate the result as an HSET instead.
        ctx.effects
            .instead(&[b"HSET", ctx.arg(1), ctx.arg(2), text]);
    }
    ctx.notify(EventClass::HASH, "hincrby", ctx.arg(1));
    ctx.reply.integer(new);
    Ok(())
}

/// Implements `HINCRBYFLOAT key field increment`.
pub(crate) fn hincrbyfloat(ctx: &mut Ctx<'_>) -> Outcome {
    let by = LongDouble::parse(ctx.arg(3)).ok_or(ErrorReply::NotFloat)?;
    if !by.is_finite() {
        return Err(ErrorReply::NotFinite);
    }
    let old = OldField::find(ctx)?;
    let value = match &old.text {
        None => LongDouble::ZERO,
        Some(text) => LongDouble::parse(text).ok_or(ErrorReply::HashNotFloat)?,
    };
    let new = value.add(by).ok_or(ErrorReply::FloatOverflow)?.to_text();
    old.store(ctx, &new);
    let (key, field) = (ctx.arg(1), ctx.arg(2));
    ctx.notify(EventClass::HASH, "hincrbyfloat", key);
    propagate_fields(ctx.effects, key, [(field, &new[..], old.expire_at)]);
    ctx.reply.bulk(&new);
    Ok(())
}

/// The state of a field before it is incremented.
struct OldField {
    /// Location of the hash in the keyspace.
    location: Location,
    /// The field's value, or `None` if the field is missing or expired.
    text: Option<Vec<u8>>,
    /// Expiry time in Unix milliseconds.
    expire_at: Option<i64>,
}

impl OldField {
    fn find(ctx: &mut Ctx<'_>) -> Result<Self, ErrorReply> {
        let (key, name) = (ctx.arg(1), ctx.arg(2));
        let location = ctx.locate_for_write::<Hash>(key)?;
        let now = ctx.access().now_for_fields();
        let hash = ctx.view_at::<Hash>(location);
        let field = hash.and_then(|hash| hash.find(name, ctx.keyspace.hasher()));
        let field = field.filter(|field| field.is_alive(now));
        Ok(Self {
            location,
            text: field.map(|field| field.value.to_vec()),
            expire_at: field.and_then(|field| field.expire_at),
        })
    }

    /// Sets the field to `text`, keeping its TTL. Returns whether an expired field was replaced.
    fn store(&self, ctx: &mut Ctx<'_>, text: &[u8]) -> bool {
        let (key, name) = (ctx.arg(1), ctx.arg(2));
        let updated = ctx.update(key, self.location, |hash: &mut Hash, context| {
            hash.put(name, text, TtlUpdate::Keep, context) == PreviousState::Expired
        });
        ctx.effects.changed(1);
        record_expired(ctx, key, updated.result.into());
        updated.result
    }
}
