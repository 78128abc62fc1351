//! A key being imported, and its `DUMP` payload. Each `now` is a Unix time in milliseconds.

use shoal_rdb::dump::{self, DumpError, Parts};
use shoal_rdb::{ExtendedStream, Limits, StreamId, StreamIdempotency, Value, ValueType};

use super::modules;
pub(super) use crate::writer::Entry;

/// The reason why a server other than Shoal or Redis 8.8 rejects an [`ExtendedStream`].
pub(super) const EXTENDED_STREAM_UNSUPPORTED: &str =
    "a stream with IDMP, XCFGSET or XNACK state needs Redis 8.8 or Shoal";

/// Converts a `PTTL` reply to a Unix time in milliseconds, or `None` if there is no TTL.
pub(super) fn expires_in(millis: i64, now: i64) -> Option<i64> {
    (millis >= 0).then(|| now.saturating_add(millis))
}

/// Returns the TTL in milliseconds: 0 if the key is persistent, `None` if it has expired.
pub(super) fn time_to_live(entry: &Entry, now: i64) -> Option<i64> {
    match entry.expires {
        None => Some(0),
        Some(at) => Some(at.saturating_sub(now)).filter(|left| *left > 0),
    }
}

/// Returns whether `payload` has an encoding that can hold an [`ExtendedStream`]. After
/// [`write_payload`], only a stream that needs such an encoding has one.
pub(super) fn is_extended_stream(payload: &[u8]) -> bool {
    let value_type = payload.first().and_then(|id| ValueType::from_id(*id));
    matches!(value_type, Some(ValueType::Stream4 | ValueType::Stream5))
}

/// Returns the target's `error` for a `RESTORE` of `payload`, with the likely cause if it has one.
pub(super) fn explain_rejection(payload: &[u8], error: &str) -> String {
    match modules::type_in(payload) {
        Some(name) if !error.contains(name.as_str()) => {
            format!("{error} (the value has the module type {name})")
        }
        _ if is_extended_stream(payload) => format!("{error} ({EXTENDED_STREAM_UNSUPPORTED})"),
        _ if dump::family(payload).is_some() && error.starts_with("ERR") => {
            format!("{error} (hash field TTLs need Redis 7.4, Valkey 9 or Shoal)")
        }
        _ => error.to_owned(),
    }
}

/// Decodes a payload. Unlike [`dump::read`], accepts a module value, and keeps the state of an
/// [`ExtendedStream`].
pub(super) fn read_payload(payload: &[u8]) -> Result<Value, DumpError> {
    if !is_extended_stream(payload) && !modules::is_in(payload) {
        return dump::read(payload, &Limits::default());
    }
    let mut parts = Parts::new(payload, &Limits::default())?;
    parts.keep_extended_streams();
    parts.keep_module_values();
    let mut whole = Value::StreamNodes(Vec::new());
    while let Some(part) = parts.next()? {
        whole = whole.joined(part);
    }
    Ok(whole)
}

/// Encodes `value` for RDB `version`, or for a later version if the value needs one.
///
/// A stream whose only extended state is counters and expired idempotent IDs is written as a plain
/// stream, which every server accepts.
pub fn write_payload(value: &Value, version: u16, now: i64) -> Vec<u8> {
    let write = |value: &Value| dump::write(version, false, |writer| writer.value(value));
    match value {
        Value::ExtendedStream(whole) if !has_live_extensions(whole, now) => {
            write(&Value::Stream(Box::new(whole.stream.clone())))
        }
        _ => write(value),
    }
}

fn has_live_extensions(whole: &ExtendedStream, now: i64) -> bool {
    let state = &whole.idempotency;
    let default = StreamIdempotency::default();
    let mut records = state.producers.iter().flat_map(|(_, records)| records);
    (state.duration_secs, state.max_size) != (default.duration_secs, default.max_size)
        || whole.unowned.iter().any(|entries| !entries.is_empty())
        || records.any(|(_, id)| idempotent_id_expiry(*id, state.duration_secs) > now)
}

/// Returns the Unix time in milliseconds at which the idempotent ID of the entry `id` expires.
pub(super) fn idempotent_id_expiry(id: StreamId, duration_secs: u64) -> i64 {
    let at = id.ms.saturating_add(duration_secs.saturating_mul(1000));
    i64::try_from(at).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// The TTL is zero for a persistent key and `None` for an expired key.
    #[test]
    fn import_computes_the_remaining_ttl_of_a_key_to_pass_to_restore() {
        let entry = |expires| Entry {
            database: 0,
            key: Bytes::new(),
            payload: Bytes::new(),
            expires,
        };
        assert_eq!(time_to_live(&entry(None), 5), Some(0));
        assert_eq!(time_to_live(&entry(Some(1)), 5), None);
        assert_eq!(time_to_live(&entry(Some(60_005)), 5), Some(60_000));
    }
}
