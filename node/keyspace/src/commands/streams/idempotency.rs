//! Idempotent adds: the IDMP and IDMPAUTO options of XADD, and the commands XCFGSET and
//! XIDMPRECORD.
//!
//! Only the primary decides whether an add is a duplicate. Replicas and the AOF receive a plain
//! XADD and an XIDMPRECORD, so their clocks and settings cannot change which entries exist.

use core::ops::RangeInclusive;
use std::borrow::Cow;

use shoal_resp::Args;
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use super::args::strict_id;
use super::reply::write_id;
use crate::access::Location;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::stream::id::IdText;
use crate::encodings::stream::{Idempotency, Retention, Stream, StreamId};
use crate::error_reply::ErrorReply;

/// The argument indexes of `IDMP pid iid` or `IDMPAUTO pid`.
#[derive(Clone, Copy, Debug)]
pub(super) struct IdmpOption {
    at: usize,
    is_auto: bool,
}

impl IdmpOption {
    /// Returns the option that starts at argument `at`, if there is a complete one.
    pub(super) fn find(ctx: &Ctx<'_>, at: usize) -> Option<Self> {
        let is_auto = is_word(ctx.arg(at), "IDMPAUTO");
        let option = Self { at, is_auto };
        let is_complete = *option.span().end() < ctx.args.len();
        (is_complete && (is_auto || is_word(ctx.arg(at), "IDMP"))).then_some(option)
    }

    /// Returns the indexes of the keyword and its arguments.
    pub(super) const fn span(self) -> RangeInclusive<usize> {
        self.at..=self.at + if self.is_auto { 1 } else { 2 }
    }

    /// Fails if the producer ID or the idempotent ID is empty.
    pub(super) fn check(self, ctx: &Ctx<'_>) -> Outcome {
        let text = match (self.is_auto, ctx.arg(self.at + 1), ctx.arg(self.at + 2)) {
            (true, b"", _) => "ERR syntax error, IDMPAUTO requires a non-empty producer ID",
            (false, b"", _) => "ERR syntax error, IDMP requires a non-empty producer ID",
            (false, _, b"") => "ERR syntax error, IDMP requires a non-empty idempotent ID",
            _ => return Ok(()),
        };
        Err(ErrorReply::Text(text))
    }

    /// Returns the identity of the message that consists of `fields` and their values.
    pub(super) fn message<'a>(self, ctx: &Ctx<'a>, fields: Args<'_>) -> MessageId<'a> {
        MessageId {
            pid: ctx.arg(self.at + 1),
            iid: if self.is_auto {
                idmpauto_id(fields).to_vec().into()
            } else {
                ctx.arg(self.at + 2).into()
            },
        }
    }
}

/// Returns the idempotent ID that `XADD IDMPAUTO` derives from the field-value pairs of an entry.
/// The order of the pairs does not matter. Redis derives a different ID.
#[must_use]
pub fn idmpauto_id(fields: Args<'_>) -> [u8; 16] {
    let pairs = fields.iter().zip(fields.iter().skip(1)).step_by(2);
    let hashes = pairs.map(|(field, value)| {
        let both = [xxh3_128(field), xxh3_128_with_seed(value, 1)].map(u128::to_le_bytes);
        xxh3_128(both.as_flattened())
    });
    hashes.fold(0, u128::wrapping_add).to_le_bytes()
}

/// The producer ID and the idempotent ID that identify a message.
#[derive(Debug)]
pub(super) struct MessageId<'a> {
    pub(super) pid: &'a [u8],
    pub(super) iid: Cow<'a, [u8]>,
}

impl MessageId<'_> {
    /// Checks whether an `XADD … *` repeats an earlier message. If so, counts the duplicate,
    /// replies with the ID of the original entry and returns `true`.
    pub(super) fn reply_if_duplicate(&self, ctx: &mut Ctx<'_>, location: Location) -> bool {
        let state = ctx
            .view_at::<Stream>(location)
            .and_then(Stream::idempotency);
        let now = ctx.now.0.cast_unsigned();
        let original = state.and_then(|state| state.get_live(self.pid, &self.iid, now));
        // A Redis primary replaces the `*` of every entry that it adds, but propagates a duplicate
        // unchanged. Such a command must add nothing, even if the record has expired here.
        if original.is_none() && !ctx.from_primary {
            return false;
        }
        ctx.keyspace
            .update_metadata(location, |stream: &mut Stream| count_duplicate(stream));
        ctx.effects.changed(1);
        match original {
            Some(id) => {
                write_id(&mut ctx.reply, id);
                // Propagating the record again makes a `WAIT` after the retry cover the original.
                self.propagate(ctx, id);
            }
            None => ctx.reply.null(),
        }
        true
    }

    /// Propagates the record that maps this message to the entry `id`.
    pub(super) fn propagate(&self, ctx: &mut Ctx<'_>, id: StreamId) {
        let (key, id) = (ctx.arg(1), IdText::new(id));
        ctx.effects
            .instead(&[b"XIDMPRECORD", key, self.pid, &self.iid, id.as_bytes()]);
    }
}

/// Returns the settings that a stream adopts from the `stream-idmp-*` options when it first uses
/// idempotent IDs. Returns `None` if the stream has settings, or if the options have their
/// defaults.
///
/// Replicas and the AOF get the settings from [`propagate_retention`], whatever their own options.
pub(super) fn initial_retention(ctx: &Ctx<'_>, location: Location) -> Option<Retention> {
    let state = ctx
        .view_at::<Stream>(location)
        .and_then(Stream::idempotency);
    let options = &ctx.keyspace.options;
    let configured =
        Retention::or_default(options.stream_idmp_duration, options.stream_idmp_maxsize);
    (state.is_none() && !ctx.from_primary && configured != Retention::default())
        .then_some(configured)
}

/// Propagates an `XCFGSET` with both settings.
pub(super) fn propagate_retention(ctx: &mut Ctx<'_>, retention: Retention) {
    let [duration, size] = [retention.duration_secs, retention.max_size].map(|it| it.to_string());
    let (key, duration, size) = (ctx.arg(1), duration.as_bytes(), size.as_bytes());
    ctx.effects.instead(&[
        b"XCFGSET",
        key,
        b"IDMP-DURATION",
        duration,
        b"IDMP-MAXSIZE",
        size,
    ]);
}

fn count_duplicate(stream: &mut Stream) {
    let state = stream.idempotency_mut();
    state.duplicates = state.duplicates.wrapping_add(1);
}

/// Implements `XIDMPRECORD key pid iid stream-id`.
pub(crate) fn xidmprecord(ctx: &mut Ctx<'_>) -> Outcome {
    let (pid, iid, id) = (ctx.arg(2), ctx.arg(3), strict_id(ctx.arg(4))?);
    if pid.is_empty() {
        return Err(ErrorReply::Text("ERR producer ID must be non-empty"));
    }
    if iid.is_empty() {
        return Err(ErrorReply::Text("ERR idempotent ID must be non-empty"));
    }
    let location = ctx.locate_for_write::<Stream>(ctx.arg(1))?;
    let stream = ctx
        .view_at::<Stream>(location)
        .ok_or(ErrorReply::NoSuchKey)?;
    let state = stream.idempotency();
    let is_recorded = state.and_then(|state| state.get(pid, iid)) == Some(id);
    // A record from the primary is authoritative. Its entry may have been trimmed, and it may
    // replace a record that has expired only by the primary's clock.
    if !ctx.from_primary {
        if stream.entries().get(id).is_none() {
            return Err(ErrorReply::Text("ERR No such message in stream"));
        }
        if is_recorded {
            ctx.reply.ok();
            return Ok(());
        }
        let now = ctx.now.0.cast_unsigned();
        if state
            .and_then(|state| state.get_live(pid, iid, now))
            .is_some()
        {
            return Err(ErrorReply::Text(
                "ERR IID already exists for this producer with a different stream ID",
            ));
        }
    }
    ctx.keyspace
        .update_metadata(location, |stream: &mut Stream| {
            if is_recorded {
                count_duplicate(stream);
            } else {
                stream.idempotency_mut().insert(pid, iid, id);
            }
        });
    ctx.effects.changed(1);
    ctx.reply.ok();
    Ok(())
}

/// Implements `XCFGSET key [IDMP-DURATION seconds] [IDMP-MAXSIZE count]`. A change of either
/// setting removes all idempotent IDs of the stream.
pub(crate) fn xcfgset(ctx: &mut Ctx<'_>) -> Outcome {
    let location = ctx.locate_for_write::<Stream>(ctx.arg(1))?;
    let stream = ctx
        .view_at::<Stream>(location)
        .ok_or(ErrorReply::NoSuchKey)?;
    let current = stream
        .idempotency()
        .map(Idempotency::retention)
        .unwrap_or_default();
    let initial = initial_retention(ctx, location);
    let wanted = parse_retention(ctx, initial.unwrap_or(current))?;
    if initial.is_some() {
        propagate_retention(ctx, wanted);
    }
    if wanted != current || initial.is_some() {
        let mut garbage = Stream::default();
        *garbage.idempotency_mut() = ctx
            .keyspace
            .update_metadata(location, |stream: &mut Stream| {
                stream.idempotency_mut().reset(wanted)
            });
        ctx.keyspace
            .lazy_free_queue_mut()
            .lazy_free_value(garbage.into_value());
        ctx.effects.changed(1);
    }
    ctx.reply.ok();
    Ok(())
}

/// Returns `current` with the changes that the options of XCFGSET request.
fn parse_retention(ctx: &Ctx<'_>, current: Retention) -> Result<Retention, ErrorReply> {
    if ctx.args.len() == 2 {
        return Err(ErrorReply::Text(
            "ERR At least one parameter must be specified",
        ));
    }
    let error = |text: String| ErrorReply::Quoting(text.into_bytes());
    let (mut duration, mut size) = (None, None);
    for at in (2..ctx.args.len()).step_by(2) {
        let is = |name| is_word(ctx.arg(at), name) && at + 1 < ctx.args.len();
        let (setting, name, range, unit) = if is("IDMP-DURATION") {
            (
                &mut duration,
                "IDMP-DURATION",
                Retention::DURATIONS,
                "seconds",
            )
        } else if is("IDMP-MAXSIZE") {
            (&mut size, "IDMP-MAXSIZE", Retention::SIZES, "entries")
        } else {
            return Err(ErrorReply::Syntax);
        };
        if setting.is_some() {
            return Err(error(format!("ERR {name} specified multiple times")));
        }
        *setting = u64::try_from(ctx.int_arg(at + 1)?)
            .ok()
            .filter(|value| range.contains(value));
        if setting.is_none() {
            let (min, max) = range.into_inner();
            return Err(error(format!(
                "ERR {name} must be between {min} and {max} {unit}"
            )));
        }
    }
    Ok(Retention {
        duration_secs: duration.unwrap_or(current.duration_secs),
        max_size: size.unwrap_or(current.max_size),
    })
}
