//! A key being imported, and the mapping of source databases to the target.

use std::borrow::Cow;

use bytes::Bytes;
use clap::ValueEnum;
use shoal_platform::clock::unix_micros;

#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) database: u32,
    pub(super) key: Bytes,
    /// The value in `DUMP` format.
    pub(super) payload: Bytes,
    /// The expiration time, in milliseconds since the Unix epoch.
    pub(super) expires: Option<i64>,
}

impl Entry {
    /// Converts a `PTTL` reply to a Unix time in milliseconds, or `None` if there is no TTL.
    pub(super) fn expires_in(millis: i64) -> Option<i64> {
        (millis >= 0).then(|| now_ms().saturating_add(millis))
    }

    /// Returns the TTL in milliseconds: 0 if the key is persistent, `None` if it has expired.
    pub(super) fn time_to_live(&self) -> Option<i64> {
        match self.expires {
            None => Some(0),
            Some(at) => Some(at - now_ms()).filter(|left| *left > 0),
        }
    }
}

pub(super) fn now_ms() -> i64 {
    i64::try_from(unix_micros() / 1000).unwrap_or(i64::MAX)
}

/// The handling of source databases other than 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Databases {
    /// Keep the database numbers. The cluster must have enough databases.
    Same,
    /// Copy all keys into database 0. If names collide, the lowest database wins and the other keys
    /// are counted in the summary.
    Merge,
    /// Copy all keys into database 0, renaming key `a` of database 3 to `db3:a`.
    Prefix,
    /// Copy only database 0.
    Skip,
}

impl Databases {
    pub(super) fn name(self, entry: &Entry) -> Cow<'_, [u8]> {
        match (self, entry.database) {
            (Self::Prefix, database @ 1..) => {
                Cow::Owned([format!("db{database}:").as_bytes(), &entry.key].concat())
            }
            _ => Cow::Borrowed(&entry.key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn imported_key_is_prefixed_with_its_database_number_only_if_that_was_requested() {
        let entry = |database| Entry {
            database,
            key: "a".into(),
            payload: Bytes::new(),
            expires: None,
        };
        for (databases, database, name) in [
            (Databases::Prefix, 0, "a"),
            (Databases::Prefix, 3, "db3:a"),
            (Databases::Merge, 3, "a"),
            (Databases::Same, 3, "a"),
        ] {
            assert_eq!(*databases.name(&entry(database)), *name.as_bytes());
        }
    }

    /// The TTL is zero for a persistent key and `None` for an expired key.
    #[test]
    fn import_computes_the_remaining_ttl_of_a_key_to_pass_to_restore() {
        let entry = |expires| Entry {
            database: 0,
            key: Bytes::new(),
            payload: Bytes::new(),
            expires,
        };
        assert_eq!(entry(None).time_to_live(), Some(0));
        assert_eq!(entry(Some(1)).time_to_live(), None);
        let left = entry(Some(now_ms() + 60_000)).time_to_live().unwrap();
        assert!((1..=60_000).contains(&left));
    }
}
