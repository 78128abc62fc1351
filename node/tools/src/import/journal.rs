//! What an interrupted import leaves behind, so that the same command goes on with it.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::ValueEnum;

use super::entry::Databases;
use super::source::Place;

/// How often the place is written down at most.
const PAUSE: Duration = Duration::from_secs(1);

/// A file of three lines: what becomes of databases and of keys that were there, how many were copied, and where it goes on.
pub(super) struct Journal {
    path: PathBuf,
    pub(super) rules: Rules,
    pub(super) copied: u64,
    pub(super) place: Option<Place>,
    written: Option<Instant>,
}

/// The choices of the latest run. They apply to the next run unless its options differ.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Rules {
    pub(super) databases: Databases,
    /// Whether keys of the target stay as they are.
    pub(super) keep: bool,
}

impl Journal {
    /// The usual place for this source and this target.
    pub(super) fn usual_path(source: &str, target: &str) -> PathBuf {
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

    /// What an earlier run has left, if anything.
    pub(super) fn read(path: &Path) -> Result<Option<Self>, String> {
        let text = match std::fs::read_to_string(path) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(format!("{}: {error}", path.display())),
        };
        let journal = parse(&text).map(|(rules, copied, place)| Self {
            path: path.to_owned(),
            rules,
            copied,
            place: Some(place),
            written: None,
        });
        journal.map(Some).ok_or_else(|| {
            let path = path.display();
            format!("{path} does not say where an import has stopped. Remove it to begin anew")
        })
    }

    pub(super) fn new(path: &Path, rules: Rules) -> Self {
        Self {
            path: path.to_owned(),
            rules,
            copied: 0,
            place: None,
            written: None,
        }
    }

    /// Everything before this place has arrived.
    pub(super) fn note(&mut self, place: Place) -> Result<(), String> {
        let due = matches!(place, Place::Start | Place::End | Place::Done)
            || self.written.is_none_or(|at| at.elapsed() >= PAUSE);
        self.place = Some(place);
        if due { self.write() } else { Ok(()) }
    }

    /// Writes it down; a reader finds the old one or the new one.
    pub(super) fn write(&mut self) -> Result<(), String> {
        let Some(place) = &self.place else {
            return Ok(());
        };
        let said = |error: io::Error| format!("{}: {error}", self.path.display());
        if let Some(folder) = self.path.parent() {
            std::fs::create_dir_all(folder).map_err(said)?;
        }
        let mut aside = self.path.clone().into_os_string();
        aside.push(".new");
        let mut file = std::fs::File::create(&aside).map_err(said)?;
        let Rules { databases, keep } = self.rules;
        let databases = databases.to_possible_value();
        let databases = databases.as_ref().map_or("", |value| value.get_name());
        writeln!(file, "{databases} {keep}\n{}\n{place}", self.copied).map_err(said)?;
        file.sync_all().map_err(said)?;
        std::fs::rename(&aside, &self.path).map_err(said)?;
        self.written = Some(Instant::now());
        Ok(())
    }
}

fn parse(text: &str) -> Option<(Rules, u64, Place)> {
    let mut lines = text.lines();
    let (databases, keep) = lines.next()?.split_once(' ')?;
    let rules = Rules {
        databases: Databases::from_str(databases, false).ok()?,
        keep: keep.parse().ok()?,
    };
    Some((
        rules,
        lines.next()?.parse().ok()?,
        lines.next()?.parse().ok()?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_found_again_and_other_files_are_refused() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("state").join("import");
        assert!(Journal::read(&path).unwrap().is_none());
        let rules = Rules {
            databases: Databases::Prefix,
            keep: true,
        };
        let mut journal = Journal::new(&path, rules);
        journal.copied = 7;
        journal.note(Place::End).unwrap();
        let read = Journal::read(&path).unwrap().unwrap();
        assert_eq!((read.rules, read.copied), (rules, 7));
        assert_eq!(read.place, Some(Place::End));
        std::fs::write(&path, "prefix true\n").unwrap();
        let refused = Journal::read(&path).err().unwrap();
        assert!(refused.contains("Remove it"), "{refused}");
    }
}
