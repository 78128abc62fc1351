//! The state file, which lets the same command resume an interrupted import.

use std::rc::Rc;

use super::database_mode::DatabaseMode;
use super::source::Position;
use super::storage::{Lines, Storage};
use crate::database_map::DatabaseMap;

const FILE: &str = "";
const NEW_FILE: &str = ".new";

/// The state file of an import. Its three lines hold the [`SavedOptions`], the number of keys
/// copied, and the position in the source from which to resume.
pub(super) struct Journal {
    storage: Rc<dyn Storage>,
    pub(super) rules: SavedOptions,
    /// The progress applies only to a run with this `--map-database`. The value follows the options,
    /// where it makes the file invalid for a release without that flag.
    pub(super) map: DatabaseMap,
    pub(super) copied: u64,
    pub(super) position: Option<Position>,
}

/// The options of an import that are saved in its state file. A resumed import reuses them unless
/// the command line overrides them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct SavedOptions {
    pub(super) databases: DatabaseMode,
    /// Whether existing keys in the target are kept.
    pub(super) keep: bool,
}

impl Journal {
    /// Reads the state file of an earlier run. Returns `None` if there is none.
    pub(super) fn read(storage: &Rc<dyn Storage>) -> Result<Option<Self>, String> {
        let Some(lines) = Lines::open(storage, FILE)? else {
            return Ok(None);
        };
        let lines = lines.take(3).collect::<Result<Vec<_>, _>>()?;
        let journal = parse(&lines).map(|(rules, map, copied, position)| Self {
            storage: storage.clone(),
            rules,
            map,
            copied,
            position: Some(position),
        });
        journal.map(Some).ok_or_else(|| {
            let path = storage.path(FILE);
            format!("{path} is not a valid import state file. Remove it to start over")
        })
    }

    pub(super) fn new(storage: &Rc<dyn Storage>, rules: SavedOptions, map: DatabaseMap) -> Self {
        Self {
            storage: storage.clone(),
            rules,
            map,
            copied: 0,
            position: None,
        }
    }

    /// Records that all keys before `position` are copied, and replaces the state file atomically.
    pub(super) fn record(&mut self, position: Position) -> Result<(), String> {
        let position = self.position.insert(position);
        let SavedOptions { databases, keep } = self.rules;
        let options = format!("{} {keep} {}", databases.word(), self.map);
        let text = format!("{}\n{}\n{position}\n", options.trim_end(), self.copied);
        self.storage.create(NEW_FILE, text.as_bytes())?;
        self.storage.rename(NEW_FILE, FILE)
    }
}

fn parse(lines: &[String]) -> Option<(SavedOptions, DatabaseMap, u64, Position)> {
    let mut lines = lines.iter();
    let mut words = lines.next()?.splitn(3, ' ');
    let (databases, keep) = (words.next()?, words.next()?);
    let map = words.next().map(str::parse).transpose().ok()?;
    let rules = SavedOptions {
        databases: DatabaseMode::parse(databases)?,
        keep: keep.parse().ok()?,
    };
    Some((
        rules,
        map.unwrap_or_default(),
        lines.next()?.parse().ok()?,
        lines.next()?.parse().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::super::MemoryStorage;
    use super::*;

    #[test]
    fn state_file_round_trips_and_malformed_file_is_rejected() {
        let storage: Rc<dyn Storage> = Rc::new(MemoryStorage::default());
        assert!(Journal::read(&storage).unwrap().is_none());
        let rules = SavedOptions {
            databases: DatabaseMode::Prefix,
            keep: true,
        };
        let mut journal = Journal::new(&storage, rules, "0:1,1:0".parse().unwrap());
        journal.copied = 7;
        journal.record(Position::End).unwrap();
        let saved = storage.read(FILE, 0).unwrap().unwrap();
        assert_eq!(saved, b"prefix true 0:1,1:0\n7\nend\n");
        let read = Journal::read(&storage).unwrap().unwrap();
        assert_eq!((read.rules, read.copied), (rules, 7));
        assert_eq!(read.map, journal.map);
        assert_eq!(read.position, Some(Position::End));
        storage.create(FILE, b"prefix true\n").unwrap();
        let refused = Journal::read(&storage).err().unwrap();
        assert!(refused.contains("Remove it"), "{refused}");
    }
}
