//! The places of the source's databases in a target that has too few.

use bytes::Bytes;

use crate::writer::Entry;

/// The handling of source databases other than 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum DatabaseMode {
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

impl DatabaseMode {
    /// Returns the mode for a word of the state file.
    pub(super) fn parse(word: &str) -> Option<Self> {
        let all = [Self::Same, Self::Merge, Self::Prefix, Self::Skip];
        all.into_iter().find(|mode| mode.word() == word)
    }

    pub(super) const fn word(self) -> &'static str {
        match self {
            Self::Same => "same",
            Self::Merge => "merge",
            Self::Prefix => "prefix",
            Self::Skip => "skip",
        }
    }

    /// Returns the name of a key in the target.
    pub(super) fn name(self, entry: &Entry) -> Bytes {
        match (self, entry.database) {
            (Self::Prefix, database @ 1..) => {
                Bytes::from([format!("db{database}:").as_bytes(), &entry.key].concat())
            }
            _ => entry.key.clone(),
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
            (DatabaseMode::Prefix, 0, "a"),
            (DatabaseMode::Prefix, 3, "db3:a"),
            (DatabaseMode::Merge, 3, "a"),
            (DatabaseMode::Same, 3, "a"),
        ] {
            assert_eq!(*databases.name(&entry(database)), *name.as_bytes());
        }
    }
}
