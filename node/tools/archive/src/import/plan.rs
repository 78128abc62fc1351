//! Decides how an import treats existing keys and additional databases, and whether it resumes.

use std::rc::Rc;

use super::answer::ask;
use super::config::ImportConfig;
use super::database_mode::DatabaseMode;
use super::event::ImportEvent;
use super::journal::{Journal, SavedOptions};
use super::report::{grouped, plural};
use super::source::{Position, Source};
use super::storage::Storage;
use crate::database_map::DatabaseMap;
use crate::io::Io;

/// How the import handles keys that already exist in the target.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Existing {
    Replace,
    Keep,
    /// Keep the keys that already exist in the target, but fail the import if any of them has a
    /// different value in the source.
    Fail,
}

/// The number of databases in the target, and the value of `--map-database`.
#[derive(Debug)]
pub(super) struct TargetDatabases {
    count: u32,
    map: DatabaseMap,
}

impl TargetDatabases {
    /// Describes a target with `count` databases.
    pub(super) const fn new(count: u32, map: DatabaseMap) -> Self {
        Self { count, map }
    }

    /// Returns the database that receives the source's database `db`, whether or not it exists.
    pub(super) fn target_of(&self, db: u32) -> Result<u32, String> {
        self.map.target_of(db).map_err(|error| error.to_string())
    }
}

/// Decides whether to resume from the state file, and how to handle the `keys` that already exist
/// in the target.
///
/// Command-line options override the state file. The state file alone never permits overwriting
/// keys, because clients may have written to the target since the file was saved.
pub(super) async fn plan(
    io: &Io,
    options: &ImportConfig,
    storage: &Rc<dyn Storage>,
    source: &Source,
    keys: u64,
    target_databases: &TargetDatabases,
) -> Result<(Journal, Existing), String> {
    let databases = source.databases();
    let earlier = Journal::read(storage)?.filter(|journal| {
        let chosen = journal.rules.databases;
        (keys > 0 || journal.position != Some(Position::Done))
            && journal.map == target_databases.map
            && options.databases.is_none_or(|option| option == chosen)
            && check_fit(chosen, &databases, target_databases).is_ok()
    });
    let interrupted = earlier
        .as_ref()
        .filter(|journal| journal.position != Some(Position::Done));
    let existing = match interrupted {
        _ if options.keep => Existing::Keep,
        _ if options.replace || keys == 0 => Existing::Replace,
        Some(journal) if journal.rules.keep => Existing::Keep,
        Some(_) => Existing::Fail,
        None => {
            return Err(format!(
                "The cluster already has {}. --replace overwrites keys that also exist in the \
                 source; --keep preserves them",
                plural(keys, "key", "keys")
            ));
        }
    };
    let keep = existing == Existing::Keep;
    let journal = match earlier {
        Some(mut journal) => {
            journal.rules.keep = keep;
            if keys == 0 {
                (journal.position, journal.copied) = (Some(Position::Start), 0);
            }
            journal
        }
        None => {
            let databases = choose(io, options.databases, &databases, target_databases).await?;
            Journal::new(
                storage,
                SavedOptions { databases, keep },
                target_databases.map.clone(),
            )
        }
    };
    // Clients may reach an empty target during the copy. A key of a file is written only once,
    // unless a lower database has one of the same name.
    let writes_once = source.files().is_some() && journal.rules.databases != DatabaseMode::Merge;
    match existing {
        Existing::Replace if writes_once && !options.replace => Ok((journal, Existing::Fail)),
        _ => Ok((journal, existing)),
    }
}

/// Fails if the source has keys for a database that the target lacks, or if `--map-database` would
/// combine two databases.
pub(super) fn check_fit(
    chosen: DatabaseMode,
    databases: &[(u32, u64)],
    available: &TargetDatabases,
) -> Result<(), String> {
    // The other modes put all keys in database 0, which is then mapped.
    let databases = if chosen == DatabaseMode::Same {
        databases
    } else {
        &[(0, 0)]
    };
    for &(database, _) in databases {
        let (place, option) = match available.target_of(database)? {
            to if to < available.count => continue,
            to if to == database => (format!("in database {to}"), "--databases mode"),
            to => (format!("for database {to}"), "--map-database"),
        };
        return Err(format!(
            "The cluster has {}, but the source has keys {place}. Restart the nodes with a higher \
             cluster-databases (without cluster mode: databases), or choose another {option}",
            plural(available.count.into(), "database", "databases")
        ));
    }
    Ok(())
}

/// Decides how to import databases other than 0. The first rule that applies wins:
///
/// 1. Use `requested`, the value of `--databases`.
/// 2. Keep the database numbers if the target has enough databases, or any are mapped.
/// 3. Ask the driver.
async fn choose(
    io: &Io,
    requested: Option<DatabaseMode>,
    databases: &[(u32, u64)],
    available: &TargetDatabases,
) -> Result<DatabaseMode, String> {
    let chosen = requested.unwrap_or(DatabaseMode::Same);
    let fit = check_fit(chosen, databases, available);
    if requested.is_some() || fit.is_ok() || available.map != DatabaseMap::default() {
        return fit.map(|()| chosen);
    }
    let others: Vec<String> = databases
        .iter()
        .filter(|(database, _)| *database > 0)
        .map(|(database, keys)| format!("{} in database {database}", grouped(*keys)))
        .collect();
    let question = format!(
        "The cluster's highest database is {}, but the source has keys in other databases: {}.\n  \
         merge   copy all keys into database 0; if names collide, the lowest database wins\n  \
         prefix  copy all keys into database 0, renaming key 'a' of database 3 to 'db3:a'\n  \
         skip    copy only database 0",
        available.count - 1,
        others.join(", ")
    );
    let question = ImportEvent::ModeNeeded(question);
    let chosen = ask(io, question, |answers| answers.database_mode.take()).await;
    check_fit(chosen, databases, available).map(|()| chosen)
}
