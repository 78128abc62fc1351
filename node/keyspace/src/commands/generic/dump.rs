//! DUMP and RESTORE, which serialize values in the RDB format.

use crate::access::Location;
use crate::commands::hashes::propagate_hash;
use crate::commands::{Outcome, is_word};
use crate::ctx::Ctx;
use crate::encodings::collection::Collection as _;
use crate::encodings::hash::Hash;
use crate::entry::Entry;
use crate::error_reply::ErrorReply;
use crate::events::EventClass;
use crate::extension::ModuleBox;
use crate::numbers::parse_int;
use crate::rdb::{PORTABLE_VERSION, RestoreError, admit_dump, portable_payload};
use crate::times::{TimeForm, is_past};

/// Implements `DUMP key`.
pub(crate) fn dump(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key, room) = (ctx.access(), ctx.arg(1), ctx.room());
    let family = ctx.keyspace.options().family;
    let packed = ctx.keyspace.payloads.dump.take();
    let Some(entry) = ctx.keyspace.read(access, key, ctx.effects) else {
        ctx.reply.null();
        return Ok(());
    };
    match packed.and_then(|packed| packed.payload_of(entry)) {
        Some([head, body, footer]) => ctx.reply.bulk_of(&[&head, &body, &footer]),
        None => {
            admit_dump(entry, room)?;
            ctx.reply
                .bulk(&crate::rdb::dump(entry, PORTABLE_VERSION, family));
        }
    }
    Ok(())
}

/// Implements `RESTORE key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds]
/// [FREQ frequency]` and RESTORE-ASKING.
pub(crate) fn restore(ctx: &mut Ctx<'_>) -> Outcome {
    let (access, key) = (ctx.access(), ctx.arg(1));
    let options = Options::parse(ctx)?;
    let location = ctx.keyspace.find_for_write(access, key, ctx.effects);
    if location.exists() && !options.replace {
        if !is_migrate_retry(ctx, location)? {
            return Err(ErrorReply::Text("BUSYKEY Target key name already exists."));
        }
        ctx.reply.ok();
        return Ok(());
    }
    let ttl = ctx.int_arg(2)?;
    if ttl < 0 {
        return Err(ErrorReply::Text("ERR Invalid TTL value, must be >= 0"));
    }
    let when = expiry(ctx, ttl, options);
    // Decode the payload first, so that an invalid one does not delete the existing key.
    let entry = entry(ctx, when)?;
    // A module value can grow when it is converted from another encoding version.
    if !ctx.from_primary && ModuleBox::exceeds(&entry, ctx.string_len_max()) {
        return Err(ErrorReply::StringTooLong);
    }
    let replaced = ctx.keyspace.delete(location);
    if when.is_some_and(|when| is_past(when, ctx)) {
        if replaced {
            ctx.effects.changed(1);
            let lazily = ctx.keyspace.options.lazy_server_del;
            ctx.effects.propagate_deletion(lazily, key);
            ctx.notify(EventClass::GENERIC, "del", key);
        }
        ctx.reply.ok();
        return Ok(());
    }
    crate::usage::restore_clock(
        &entry,
        ctx.keyspace.options(),
        access.now,
        options.idle_secs,
        options.freq,
    );
    let location = ctx.keyspace.locate(access, key);
    ctx.keyspace.insert_with_clock(location, entry);
    ctx.notify(EventClass::NEW, "new", key);
    ctx.effects.changed(1);
    propagate(ctx, when, options);
    ctx.notify(EventClass::GENERIC, "restore", key);
    ctx.reply.ok();
    Ok(())
}

#[derive(Clone, Copy, Debug, Default)]
struct Options {
    replace: bool,
    absolute: bool,
    idle_secs: Option<u64>,
    freq: Option<u8>,
}

impl Options {
    fn parse(ctx: &Ctx<'_>) -> Result<Self, ErrorReply> {
        let mut options = Self::default();
        let mut args = ctx.args.iter().skip(4);
        while let Some(word) = args.next() {
            let followed = args.len() > 0;
            if is_word(word, "REPLACE") {
                options.replace = true;
            } else if is_word(word, "ABSTTL") {
                options.absolute = true;
            } else if is_word(word, "IDLETIME") && followed && options.freq.is_none() {
                let secs =
                    parse_int(args.next().unwrap_or_default()).ok_or(ErrorReply::NotInteger)?;
                let error = ErrorReply::Text("ERR Invalid IDLETIME value, must be >= 0");
                options.idle_secs = Some(u64::try_from(secs).map_err(|_| error)?);
            } else if is_word(word, "FREQ") && followed && options.idle_secs.is_none() {
                let freq =
                    parse_int(args.next().unwrap_or_default()).ok_or(ErrorReply::NotInteger)?;
                let error = ErrorReply::Text("ERR Invalid FREQ value, must be >= 0 and <= 255");
                options.freq = Some(u8::try_from(freq).map_err(|_| error)?);
            } else {
                return Err(ErrorReply::Syntax);
            }
        }
        Ok(options)
    }
}

/// Returns `true` if the command is RESTORE-ASKING and the key already holds the same value.
///
/// This happens when MIGRATE resends a key because the first reply was lost and the source kept its
/// copy. The retry must succeed. A BUSYKEY error would stall the slot migration until an operator
/// has compared the two values.
fn is_migrate_retry(ctx: &mut Ctx<'_>, location: Location) -> Result<bool, ErrorReply> {
    if !is_word(ctx.arg(0), "RESTORE-ASKING") {
        return Ok(false);
    }
    let when = (ctx.int_arg(2)? != 0).then_some(i64::MAX);
    let arrived = entry(ctx, when)?;
    let known = ctx.keyspace.entry(location);
    Ok(known.is_some_and(|known| {
        let digest = |entry| crate::digest::of_value(entry, ctx.keyspace.options());
        digest(known) == digest(&arrived)
    }))
}

/// Returns the expiry time in Unix milliseconds, or `None` if `ttl` is 0.
fn expiry(ctx: &Ctx<'_>, ttl: i64, options: Options) -> Option<i64> {
    let form = if options.absolute {
        TimeForm::UNIX_MILLIS
    } else {
        TimeForm::MILLIS
    };
    (ttl != 0).then(|| form.resolve(ttl, ctx.now).unwrap_or(i64::MAX))
}

/// Decodes the payload argument into an entry that expires at `when`.
fn entry(ctx: &mut Ctx<'_>, when: Option<i64>) -> Result<Entry, ErrorReply> {
    let (key, payload, len_max) = (ctx.arg(1), ctx.arg(3), ctx.string_len_max());
    let room = ctx.room();
    ctx.keyspace
        .restore_entry(key, payload, when, len_max, room)
        .map_err(|error| {
            let error = match error {
                RestoreError::Invalid(error) => error,
                RestoreError::NoRoom(shortage) => return shortage.into(),
            };
            ctx.effects.damaged(error.damage(payload));
            let mut text = format!("ERR {error}");
            if let Some(feature) = error.unsupported_feature(payload) {
                let key = key.escape_ascii();
                text.push_str(&format!(
                    ": the value of key '{key}' is not supported by this server: {feature}"
                ));
            }
            ErrorReply::Quoting(text.into_bytes())
        })
}

/// Rewrites RESTORE for replicas and the AOF. A relative TTL becomes an absolute time. If
/// necessary, the payload is converted to an RDB version that all supported Redis and Valkey
/// versions can load.
fn propagate(ctx: &mut Ctx<'_>, when: Option<i64>, options: Options) {
    if !ctx.effects.enabled {
        return;
    }
    let key = ctx.arg(1);
    let location = ctx.keyspace.locate(ctx.access(), key);
    let Some(entry) = ctx.keyspace.entry(location) else {
        return;
    };
    let mut digits = itoa::Buffer::new();
    let time = when.map(|when| digits.format(when).as_bytes());
    if let Some(hash) = Hash::view(entry).filter(|hash| hash.has_ttls()) {
        // Redis and Valkey use incompatible RDB formats for hashes with field TTLs. Propagate such
        // a hash as HSET and HPEXPIREAT commands, which both can apply.
        propagate_hash(ctx.effects, key, hash);
        if let Some(time) = time {
            ctx.effects.instead(&[b"PEXPIREAT", key, time]);
        }
        return;
    }
    let converted = portable_payload(ctx.arg(3), entry);
    let resolved = time.filter(|_| !options.absolute);
    if converted.is_none() && resolved.is_none() {
        return;
    }
    let ttl = resolved.unwrap_or(ctx.arg(2));
    let payload = converted.as_deref().unwrap_or(ctx.arg(3));
    let mut command = vec![ctx.arg(0), key, ttl, payload];
    command.extend(ctx.args.iter().skip(4));
    if resolved.is_some() {
        command.push(b"ABSTTL");
    }
    ctx.effects.instead(&command);
}
