//! Unsharded databases: numbered databases whose keys all belong to one slot.

use core::fmt;
use core::str::FromStr;

use crate::slot::Slot;

/// A set of the database numbers from 0 to 255. Its text has numbers and ranges, as in `1-7,9`.
///
/// ```
/// use shoal_slots::{DatabaseSet, Slot};
///
/// let unsharded: DatabaseSet = "1-15".parse()?;
/// assert_eq!(unsharded.slot_of_key(0, b"foo"), Slot::of_key(b"foo"));
/// assert_eq!(unsharded.slot_of_key(1, b"foo"), Slot::of_database(1).unwrap());
/// # Ok::<(), shoal_slots::ParseDatabasesError>(())
/// ```
#[derive(Clone, Copy, Default, Eq, Hash, PartialEq)]
pub struct DatabaseSet([u64; 4]);

/// A text is not a [`DatabaseSet`] or a [`DatabaseLayout`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("expected database numbers from 0 to 255, such as 1-7,9")]
#[non_exhaustive]
pub struct ParseDatabasesError;

impl DatabaseSet {
    /// Returns whether the set has the database `db`.
    #[inline]
    #[must_use]
    pub fn contains(&self, db: usize) -> bool {
        (self.0.get(db / 64)).is_some_and(|word| word >> (db % 64) & 1 == 1)
    }

    /// Returns whether the set has no database.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Returns the numbers in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = usize> + use<> {
        let mut words = self.0;
        core::iter::from_fn(move || {
            let index = words.iter().position(|word| *word != 0)?;
            let bit = words[index].trailing_zeros() as usize;
            words[index] &= words[index] - 1;
            Some(index * 64 + bit)
        })
    }

    /// Returns the databases that are in exactly one of the two sets.
    #[must_use]
    pub fn symmetric_difference(&self, other: &Self) -> Self {
        let mut words = self.0;
        words.iter_mut().zip(other.0).for_each(|(a, b)| *a ^= b);
        Self(words)
    }

    /// Returns the slot of all keys of `db`, if the set has `db`. That is slot 32 for database 0,
    /// and [`Slot::of_database`] for the others.
    #[inline]
    #[must_use]
    pub fn slot_of(&self, db: usize) -> Option<Slot> {
        self.contains(db).then(|| Slot::of_unsharded(db as u8))
    }

    /// Returns the slot of a key in the database `db`, if the databases of this set are unsharded.
    #[inline]
    #[must_use]
    pub fn slot_of_key(&self, db: usize, key: &[u8]) -> Slot {
        self.slot_of(db).unwrap_or_else(|| Slot::of_key(key))
    }

    /// Returns the unsharded databases that a reply to `CLUSTER INFO` names.
    #[must_use]
    pub fn from_cluster_info(info: &str) -> Self {
        let mut lines = info.lines();
        let field = lines.find_map(|line| line.strip_prefix("cluster_unsharded_databases:"));
        field.and_then(|it| it.parse().ok()).unwrap_or_default()
    }
}

impl FromIterator<usize> for DatabaseSet {
    /// Skips the numbers above 255, because those databases cannot be unsharded.
    fn from_iter<I: IntoIterator<Item = usize>>(numbers: I) -> Self {
        let mut set = Self::default();
        for db in numbers {
            if let Some(word) = set.0.get_mut(db / 64) {
                *word |= 1 << (db % 64);
            }
        }
        set
    }
}

impl FromStr for DatabaseSet {
    type Err = ParseDatabasesError;

    /// Accepts commas or spaces between the ranges.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut set = Self::default();
        for range in text.split([',', ' ']).filter(|it| !it.is_empty()) {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            let (Ok(first), Ok(last)) = (first.parse::<u8>(), last.parse::<u8>()) else {
                return Err(ParseDatabasesError);
            };
            if first > last {
                return Err(ParseDatabasesError);
            }
            (first..=last).for_each(|db| set.0[usize::from(db / 64)] |= 1 << (db % 64));
        }
        Ok(set)
    }
}

impl fmt::Display for DatabaseSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for db in self.iter() {
            match (self.contains(db.wrapping_sub(1)), self.contains(db + 1)) {
                (false, _) => write!(f, "{separator}{db}")?,
                (true, false) => write!(f, "-{db}")?,
                (true, true) => {}
            }
            separator = ",";
        }
        Ok(())
    }
}

impl fmt::Debug for DatabaseSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DatabaseSet({self})")
    }
}

/// A cluster's unsharded databases, and the change of them that is in progress.
///
/// The text is `version/unsharded/closed`, with `-` for databases that were never chosen.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct DatabaseLayout {
    /// Grows with each change. A layout with version 0 is local to its node.
    pub version: u64,
    /// The databases whose keys all belong to [one slot](DatabaseSet::slot_of).
    pub unsharded: DatabaseSet,
    /// Whether `unsharded` was chosen, and is not merely the default.
    pub is_chosen: bool,
    /// The databases that clients cannot use, because their keys may be about to change slots.
    pub closed: DatabaseSet,
}

impl DatabaseLayout {
    /// Returns whether any database is unsharded or closed.
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.unsharded.is_empty() || !self.closed.is_empty()
    }
}

impl FromStr for DatabaseLayout {
    type Err = ParseDatabasesError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut fields = text.splitn(3, '/');
        let mut next = || fields.next().ok_or(ParseDatabasesError);
        let version = next()?.parse().map_err(|_| ParseDatabasesError)?;
        let chosen = Some(next()?).filter(|it| *it != "-");
        Ok(Self {
            version,
            unsharded: chosen.unwrap_or_default().parse()?,
            is_chosen: chosen.is_some(),
            closed: next()?.parse()?,
        })
    }
}

impl fmt::Display for DatabaseLayout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.is_chosen {
            true => write!(f, "{}/{}/{}", self.version, self.unsharded, self.closed),
            false => write!(f, "{}/-/{}", self.version, self.closed),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;
    use crate::SLOT_COUNT;

    #[test]
    fn set_is_written_as_its_shortest_list_of_ranges() {
        for (text, expected) in [("", ""), ("3 0,1,2", "0-3"), ("9,63-64,255", "9,63-64,255")] {
            assert_eq!(text.parse::<DatabaseSet>().unwrap().to_string(), expected);
        }
        for text in ["0-256", "256", "3-1", "1-", "-1", "1-2-3", "all"] {
            assert_eq!(text.parse::<DatabaseSet>(), Err(ParseDatabasesError));
        }
    }

    #[test]
    fn layout_survives_its_text() {
        for text in ["0/-/", "1/-/1-15", "2/1-15/", "3/1-15/2,4", "4//"] {
            assert_eq!(text.parse::<DatabaseLayout>().unwrap().to_string(), text);
        }
        assert!("2/1-15".parse::<DatabaseLayout>().is_err());
    }

    #[test]
    fn slots_of_databases_are_fixed_and_spread_evenly() {
        let slot = |db| Slot::of_database(db).map(Slot::get);
        let expected = [None, Some(8224), Some(4128), Some(12320), Some(16352), None];
        assert_eq!([0, 1, 2, 3, 255, 256].map(slot), expected);
        assert_eq!(DatabaseSet::from_iter([0, 256]).slot_of(0), Slot::new(32));
        for shards in 2..=15 {
            let mut counts = alloc::vec![0; shards];
            for slot in (1..=15).filter_map(Slot::of_database) {
                counts[slot.index() * shards / usize::from(SLOT_COUNT)] += 1;
            }
            assert!(counts.iter().max().unwrap() - counts.iter().min().unwrap() <= 2);
        }
    }
}
