//! A key on its way, and what it is called where it arrives.

use std::borrow::Cow;

use bytes::Bytes;
use clap::ValueEnum;
use shoal_platform::clock::unix_micros;

/// A key with its value.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    pub(super) database: u32,
    pub(super) key: Bytes,
    /// As DUMP writes it.
    pub(super) payload: Bytes,
    /// In milliseconds since the Unix epoch.
    pub(super) expires: Option<i64>,
}

impl Entry {
    /// An expiry as PTTL tells it, from now on.
    pub(super) fn expires_in(millis: i64) -> Option<i64> {
        (millis >= 0).then(|| now_ms().saturating_add(millis))
    }

    /// How many milliseconds it has left: 0 if it does not expire, `None` if it has expired.
    pub(super) fn time_to_live(&self) -> Option<i64> {
        match self.expires {
            None => Some(0),
            Some(at) => Some(at - now_ms()).filter(|left| *left > 0),
        }
    }
}

/// What this machine's clock says, as commands and files have it.
pub(super) fn now_ms() -> i64 {
    i64::try_from(unix_micros() / 1000).unwrap_or(i64::MAX)
}

/// What becomes of databases above 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
pub(super) enum Databases {
    /// They stay what they are, in a cluster that has as many.
    Same,
    /// Keys keep their names. Where two databases have the same name, the lower database counts, and the others are listed.
    Merge,
    /// Key `a` of database 3 is called `db3:a`.
    Prefix,
    /// Only database 0 is copied.
    Skip,
}

impl Databases {
    /// The name of a key in the cluster.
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
    fn a_key_is_called_as_was_chosen() {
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

    #[test]
    fn what_has_expired_has_no_time_left() {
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
