//! The state file, which lets the same command resume an interrupted import.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use shoal_archive::DatabaseMap;

use super::entry::Databases;
use super::source::Position;

/// The state file of an import. Its three lines hold the [`SavedOptions`], the number of keys
/// copied, and the position in the source from which to resume.
pub(super) struct Journal {
    path: PathBuf,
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
    pub(super) databases: Databases,
    /// Whether existing keys in the target are kept.
    pub(super) keep: bool,
}

impl Journal {
    /// Returns the default path of the state file for a source and a target.
    pub(super) fn default_path(source: &str, target: &str) -> PathBuf {
        let home = |name: &str| std::env::var_os(name).map(PathBuf::from);
        let state = home("XDG_STATE_HOME").or_else(|| Some(home("HOME")?.join(".local/state")));
        let safe = |char: char| {
            if char.is_alphanumeric() || ".-_".contains(char) {
                char
            } else {
                '_'
            }
        };
        let name: String = format!("import-{source}-to-{target}")
            .chars()
            .map(safe)
            .collect();
        let folder = state.map(|state| state.join("shoal"));
        folder.unwrap_or_default().join(name)
    }

    /// Reads the state file of an earlier run. Returns `None` if there is none.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, String> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{}: {error}", path.display())),
        };
        let journal = parse(&text).map(|(rules, map, copied, position)| Self {
            path: path.to_owned(),
            rules,
            map,
            copied,
            position: Some(position),
        });
        journal.map(Some).ok_or_else(|| {
            let path = path.display();
            format!("{path} is not a valid import state file. Remove it to start over")
        })
    }

    pub(super) fn new(path: &Path, rules: SavedOptions, map: DatabaseMap) -> Self {
        Self {
            path: path.to_owned(),
            rules,
            map,
            copied: 0,
            position: None,
        }
    }

    /// Records that all keys before `position` are copied, and replaces the state file atomically.
    pub(super) fn record(&mut self, position: Position) -> Result<(), String> {
        let position = self.position.insert(position);
        let with_context = |error: io::Error| format!("{}: {error}", self.path.display());
        if let Some(folder) = self.path.parent() {
            std::fs::create_dir_all(folder).map_err(with_context)?;
        }
        let mut temp_path = self.path.clone().into_os_string();
        temp_path.push(".new");
        let mut file = std::fs::File::create(&temp_path).map_err(with_context)?;
        let SavedOptions { databases, keep } = self.rules;
        let databases = databases.to_possible_value();
        let databases = databases.as_ref().map_or("", |value| value.get_name());
        let options = format!("{databases} {keep} {}", self.map);
        writeln!(file, "{}\n{}\n{position}", options.trim_end(), self.copied)
            .map_err(with_context)?;
        file.sync_all().map_err(with_context)?;
        std::fs::rename(&temp_path, &self.path).map_err(with_context)
    }
}

fn parse(text: &str) -> Option<(SavedOptions, DatabaseMap, u64, Position)> {
    let mut lines = text.lines();
    let mut words = lines.next()?.splitn(3, ' ');
    let (databases, keep) = (words.next()?, words.next()?);
    let map = words.next().map(str::parse).transpose().ok()?;
    let rules = SavedOptions {
        databases: Databases::from_str(databases, false).ok()?,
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
    use super::*;

    #[test]
    fn state_file_round_trips_and_malformed_file_is_rejected() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("state").join("import");
        assert!(Journal::read(&path).unwrap().is_none());
        let rules = SavedOptions {
            databases: Databases::Prefix,
            keep: true,
        };
        let mut journal = Journal::new(&path, rules, "0:1,1:0".parse().unwrap());
        journal.copied = 7;
        journal.record(Position::End).unwrap();
        let read = Journal::read(&path).unwrap().unwrap();
        assert_eq!((read.rules, read.copied), (rules, 7));
        assert_eq!(read.map, journal.map);
        assert_eq!(read.position, Some(Position::End));
        std::fs::write(&path, "prefix true\n").unwrap();
        let refused = Journal::read(&path).err().unwrap();
        assert!(refused.contains("Remove it"), "{refused}");
    }
}
