//! The databases in which a target receives the keys of a source.

use core::fmt;
use core::str::FromStr;
use std::collections::BTreeMap;

use crate::error::{Error, Result};

/// Assigns database numbers of a source to those of a target. Databases that it does not list keep
/// their numbers. The text has pairs `FROM:TO`, separated by commas.
///
/// ```
/// let map: shoal_archive::DatabaseMap = "0:1".parse()?;
/// assert_eq!((map.target_of(0)?, map.target_of(2)?), (1, 2));
/// assert!(map.target_of(1).is_err());
/// # Ok::<(), shoal_archive::Error>(())
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct DatabaseMap(BTreeMap<u32, u32>);

impl DatabaseMap {
    /// Returns the database that receives the keys of the source's database `db`.
    ///
    /// # Errors
    /// Fails if `db` is not listed, and its number is assigned to another database.
    pub fn target_of(&self, db: u32) -> Result<u32, Error> {
        match (self.0.get(&db), self.source_of(db)) {
            (Some(to), _) => Ok(*to),
            (None, Some(other)) if other != db => Err(Error::Unsuitable(format!(
                "The source's databases {other} and {db} would both go to database {db}. Map \
                 database {db} to another number too"
            ))),
            (None, _) => Ok(db),
        }
    }

    /// Returns the source's database whose keys go to the target's database `db`, if there is one.
    #[must_use]
    pub fn source_of(&self, db: u32) -> Option<u32> {
        let listed = self.0.iter().find(|it| *it.1 == db).map(|it| *it.0);
        listed.or_else(|| (!self.0.contains_key(&db)).then_some(db))
    }
}

impl FromStr for DatabaseMap {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let mut map = BTreeMap::new();
        for pair in text.split(',') {
            let invalid = |why| Error::Unsuitable(format!("The mapping {pair:?} {why}"));
            let (from, to) = pair.split_once(':').unwrap_or_default();
            let (Ok(from), Ok(to)) = (from.parse(), to.parse()) else {
                return Err(invalid("is not two database numbers, such as 0:1"));
            };
            if map.values().any(|it| *it == to) || map.insert(from, to).is_some() {
                return Err(invalid("has the source or the target of another one"));
            }
        }
        Ok(Self(map))
    }
}

impl fmt::Display for DatabaseMap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.0.iter().map(|(from, to)| format!("{from}:{to}"));
        f.write_str(&Vec::from_iter(pairs).join(","))
    }
}
