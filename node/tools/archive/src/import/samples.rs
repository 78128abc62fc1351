//! Keys that show whether the target has lost what a comparison has already read.

use std::collections::BTreeMap;

use bytes::Bytes;
use shoal_rdb::{Limits, Value, dump};
use shoal_slots::Slot;

use super::entry::Entry;
use crate::writer::Command;

/// One key of each slot and database that a comparison has found in the target.
///
/// A flush removes all keys of a shard's database. The comparison notices that for the keys that it
/// reads later, and a sample stands for those that it has read before.
#[derive(Default)]
pub(super) struct Samples(BTreeMap<(u32, Slot), Sample>);

struct Sample {
    key: Bytes,
    /// The Unix time in milliseconds at which the key disappears by itself.
    lasts_until: i64,
}

impl Samples {
    /// Notes a key of the target. Keeps the one of each slot that lasts longest.
    pub(super) fn add(&mut self, entry: &Entry) {
        let place = (entry.database, Slot::of_key(&entry.key));
        let lasts_until = lasts_until(entry);
        if (self.0.get(&place)).is_none_or(|known| known.lasts_until < lasts_until) {
            // A slice would keep the buffer of its whole batch alive.
            let key = Bytes::copy_from_slice(&entry.key);
            self.0.insert(place, Sample { key, lasts_until });
        }
    }

    /// Returns a `PTTL` command for each key, with the time until which the key must exist. A user
    /// who may compare keys has the right to that command, but perhaps not to `EXISTS`.
    pub(super) fn queries(&self) -> impl Iterator<Item = (Command, i64)> {
        self.0.iter().map(|(&(database, _), sample)| {
            let command = Command::new(database, &sample.key, &[b"PTTL", &sample.key[..]]);
            (command, sample.lasts_until)
        })
    }
}

/// Returns the expiry time of a key, or that of its last hash field if that is earlier.
fn lasts_until(entry: &Entry) -> i64 {
    let own = entry.expires.unwrap_or(i64::MAX);
    // Only a payload that is specific to Redis or Valkey can have fields with TTLs.
    let value =
        dump::family(&entry.payload).map(|_| dump::read(&entry.payload, &Limits::default()));
    let Some(Ok(Value::TimedHash(fields))) = value else {
        return own;
    };
    let times = fields
        .iter()
        .map(|field| field.expire_at.unwrap_or(i64::MAX));
    times.max().map_or(own, |last| last.min(own))
}

#[cfg(test)]
mod tests {
    use shoal_rdb::{FieldWithTtl, VERSION_WITH_FIELD_TTLS};

    use super::*;

    fn entry(key: &'static str, expires: Option<i64>) -> Entry {
        Entry {
            database: 0,
            key: key.into(),
            payload: dump::string(b"value", 11, false).into(),
            expires,
        }
    }

    #[test]
    fn sample_of_a_slot_is_the_key_that_lasts_longest() {
        let mut samples = Samples::default();
        for (key, expires) in [("{a}1", Some(5)), ("{a}2", Some(9)), ("{a}3", Some(7))] {
            samples.add(&entry(key, expires));
        }
        samples.add(&entry("{b}", None));
        let mut times = Vec::from_iter(samples.queries().map(|(_, time)| time));
        times.sort_unstable();
        assert_eq!(times, [9, i64::MAX]);
    }

    #[test]
    fn hash_lasts_only_until_its_last_field_expires() {
        let field = |name: &'static str, at| FieldWithTtl {
            field: name.into(),
            value: "value".into(),
            expire_at: Some(at),
        };
        let value = Value::TimedHash(vec![field("a", 8), field("b", 6)]);
        let payload = dump::write(VERSION_WITH_FIELD_TTLS, false, |writer| {
            writer.value(&value)
        });
        let hash = Entry {
            payload: payload.into(),
            ..entry("hash", None)
        };
        assert_eq!(lasts_until(&hash), 8);
    }
}
