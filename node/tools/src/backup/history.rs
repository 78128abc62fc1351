//! Determines whether a backup of `--keep` continues the data of the earlier ones.
//!
//! The newest backup is the usual one to restore, but after a loss it lacks the data that the
//! operator wants back. Each backup therefore inherits such a break from its predecessor, until the
//! operator deletes the last backup from before it.

use shoal_platform::error_text;

use super::loss;
use super::manifest::{History, Manifest};
use super::retention::{self, Backup};
use crate::store::Store;

impl History {
    /// Returns the history of the backup in `dir`. If its manifest has none, as that of an earlier
    /// release, derives it from the backups beside it, as far as they are readable.
    pub(crate) fn of(dir: &Store, manifest: &Manifest) -> Self {
        let derive = || {
            let (parent, name) = dir.split().filter(|(_, name)| retention::is_name(name))?;
            Some(Series::before(&parent, &name).ok()?.history_of(manifest))
        };
        (manifest.history.clone().or_else(derive)).unwrap_or(Self::Continuous)
    }

    /// Returns a sentence about the break, if there is one.
    pub(crate) fn describe(&self) -> Option<String> {
        let (event, name) = match self {
            Self::Continuous => return None,
            Self::AfterLoss(name) => ("The source lost data", name),
            Self::AfterOtherSource(name) => ("Another cluster or server became the source", name),
        };
        Some(format!("{event} after the backup {}", name.escape_debug()))
    }
}

/// The complete backups of one directory with their names, oldest first. Each has a history.
pub(super) struct Series(Vec<(String, Backup)>);

impl Series {
    /// Reads the backups in `parent` that began before the backup `name`.
    pub(super) fn before(parent: &Store, name: &str) -> Result<Self, String> {
        let backups = retention::complete_before(parent, name);
        let backups = backups.map_err(|error| format!("{parent}: {}", error_text(&error)))?;
        let mut series = Self(Vec::new());
        for (name, mut backup) in backups {
            if backup.manifest.history.is_none() {
                backup.manifest.history = Some(series.history_of(&backup.manifest));
            }
            series.0.push((name, backup));
        }
        Ok(series)
    }

    /// Returns the history of a backup that follows this series.
    pub(super) fn history_of(&self, manifest: &Manifest) -> History {
        let Self(backups) = self;
        let Some(origin) = &manifest.origin else {
            return History::Continuous;
        };
        let newest_first = backups.iter().rev();
        let own = (newest_first.clone()).filter(|(_, backup)| backup.manifest.has_origin(origin));
        let Some((_, previous)) = own.clone().next() else {
            let mut others = newest_first.filter(|(_, backup)| backup.manifest.origin.is_some());
            return others.next().map_or(History::Continuous, |(name, _)| {
                History::AfterOtherSource(name.clone())
            });
        };
        for (name, backup) in own.clone() {
            if loss::is_between(&backup.manifest, manifest) {
                return History::AfterLoss(name.clone());
            } else if backup.manifest.is_trusted() {
                break;
            }
        }
        let inherited = previous.manifest.history.clone();
        let inherited = inherited.filter(|history| self.has_lasting_break(history));
        let marked = || {
            let (name, _) = own.clone().find(|(_, backup)| backup.is_before_loss)?;
            Some(History::AfterLoss(name.clone()))
        };
        inherited.or_else(marked).unwrap_or(History::Continuous)
    }

    /// Returns whether `history` names a backup that still has the last state before the break.
    fn has_lasting_break(&self, history: &History) -> bool {
        let Self(backups) = self;
        match history {
            History::Continuous => false,
            History::AfterLoss(last) => backups.iter().any(|(name, _)| name == last),
            // A source that has written a later backup was not replaced, but shares the directory.
            History::AfterOtherSource(last) => {
                let mut rest = backups.iter().skip_while(|(name, _)| name != last);
                let origin = (rest.next()).and_then(|(_, backup)| backup.manifest.origin.as_ref());
                origin.is_some_and(|origin| {
                    !rest.any(|(_, backup)| backup.manifest.has_origin(origin))
                })
            }
        }
    }
}
