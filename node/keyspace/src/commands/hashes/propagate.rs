//! Replication and AOF output for hash fields that may have a TTL.
//!
//! Such fields are propagated as `HSET` followed by `HPEXPIREAT`, never as `HSETEX`, for
//! compatibility with older servers. Redis 7.4 supports field TTLs but lacks `HSETEX`. If no field
//! has a TTL, only the `HSET` is sent, which even servers without field TTLs can apply.

use std::collections::BTreeMap;

use crate::effects::Effects;
use crate::encodings::hash::HashRef;

/// Maximum number of fields per command when a whole hash is propagated.
const FIELDS_PER_COMMAND: usize = 1024;

/// A field's name, value and expiry time in Unix milliseconds.
pub(super) type FieldState<'a> = (&'a [u8], &'a [u8], Option<i64>);

/// Propagates the values and TTLs of `fields` to replicas and the AOF: one `HSET` for all fields,
/// which clears their TTLs, and then one `HPEXPIREAT` per distinct expiry time.
pub(super) fn propagate_fields<'a>(
    effects: &mut Effects,
    key: &'a [u8],
    fields: impl IntoIterator<Item = FieldState<'a>>,
) {
    if !effects.enabled {
        return;
    }
    let mut command: Vec<&[u8]> = vec![b"HSET", key];
    let mut by_time: BTreeMap<i64, Vec<&[u8]>> = BTreeMap::new();
    for (name, value, expire_at) in fields {
        command.extend([name, value]);
        if let Some(when) = expire_at {
            by_time.entry(when).or_default().push(name);
        }
    }
    effects.instead(&command);
    for (when, names) in by_time {
        propagate_expiry(effects, key, &names, when);
    }
}

/// Propagates an `HPEXPIREAT` that makes the fields in `names` expire at `when`, in Unix
/// milliseconds.
pub(super) fn propagate_expiry(effects: &mut Effects, key: &[u8], names: &[&[u8]], when: i64) {
    let (mut time, mut count) = (itoa::Buffer::new(), itoa::Buffer::new());
    let time = time.format(when).as_bytes();
    let count = count.format(names.len()).as_bytes();
    effects.instead(&[&[b"HPEXPIREAT", key, time, b"FIELDS", count], names].concat());
}

/// Propagates commands that replace `key` with `hash`.
pub(crate) fn propagate_hash(effects: &mut Effects, key: &[u8], hash: HashRef<'_>) {
    effects.instead(&[b"DEL", key]);
    let mut fields = Vec::with_capacity(hash.len());
    hash.for_each_field(|name, field| {
        fields.push((name.to_vec(), field.value.to_vec(), field.expire_at));
    });
    for chunk in fields.chunks(FIELDS_PER_COMMAND) {
        let chunk = chunk.iter();
        let states = chunk.map(|(name, value, when)| (&name[..], &value[..], *when));
        propagate_fields(effects, key, states);
    }
}
