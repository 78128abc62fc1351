//! Writes keys and function libraries to the target.

use std::time::Instant;

use bytes::Bytes;
use indicatif::ProgressBar;
use shoal_archive::Piece;
use shoal_archive::writer::{Command, Conflict, Outcome};
use shoal_resp::Frame;
use tokio::task::yield_now;

use super::entry::{Databases, Entry, explain_rejection};
use super::plan::{Existing, check_fit};
use super::progress::Progress;
use super::report::{bar, speed};
use super::source::{Batch, KeyError, Position, Source};
use super::{Import, PassStats};
use crate::terminal::plural;

/// Reads the next batch, after the commands for the previous one have had the chance to leave.
/// Reading a file blocks the thread.
pub(super) async fn read_ahead(source: &mut Source) -> Result<Option<Batch>, String> {
    yield_now().await;
    source.next().await
}

impl Import {
    /// Copies all keys to the target, resuming from the position in the state file if there is one.
    pub(super) async fn copy(&mut self, source: &mut Source) -> Result<(), String> {
        let bar = self.begin_pass("copying", source)?;
        match self.journal.position.clone() {
            Some(position) if source.seek(&position) => {
                let copied = plural(self.journal.copied, "key", "keys");
                bar.suspend(|| {
                    (self.print)(&format!("Resuming the import: {copied} already copied"))
                });
            }
            Some(_) => {
                bar.suspend(|| (self.print)(
                    "Cannot resume, because the source has restarted or changed. Copying from the \
                     beginning"));
                self.journal.copied = 0;
            }
            // Create the state file before the first key is written, so that even an import that is
            // interrupted immediately can be resumed.
            None => self.journal.record(Position::Start)?,
        }
        let (began, before) = (Instant::now(), self.journal.copied);
        let (mut stats, mut progress) = (PassStats::default(), Progress::new());
        bar.set_position(before);
        let mut batch = source.next().await?;
        while let Some(Batch {
            entries,
            read,
            position,
            ..
        }) = batch
        {
            self.record_names(&entries);
            let (next, stored) = tokio::join!(read_ahead(source), self.store(entries, &mut stats));
            stored?;
            self.save_progress(&mut progress, position, before + stats.written)
                .await?;
            bar.inc(read);
            batch = next?;
        }
        bar.finish_and_clear();
        self.save_progress(&mut progress, Position::End, before + stats.written)
            .await?;
        (self.print)(&speed("copied", stats.written, began.elapsed()));
        Ok(())
    }

    /// Prepares to read all keys of the source, and returns a progress bar labeled `what`.
    ///
    /// Fails if the source has keys in a database that cannot be imported into the target. This is
    /// checked on every pass, because clients may have started to use another database.
    pub(super) fn begin_pass(
        &mut self,
        what: &'static str,
        source: &Source,
    ) -> Result<ProgressBar, String> {
        source.check_databases_known(self.databases)?;
        let databases = source.databases();
        check_fit(self.databases, &databases, &self.target_databases)?;
        if self.databases == Databases::Merge && databases.len() > 1 {
            self.names.get_or_insert_default();
        }
        Ok(self.pass.watch(bar(what, source.key_count())))
    }

    pub(super) fn record_names(&mut self, entries: &[Entry]) {
        if let Some(names) = &mut self.names {
            names.record(entries);
        }
    }

    /// Writes entries to the target, and records those that it rejects.
    pub(super) async fn store(
        &mut self,
        mut entries: Vec<Entry>,
        stats: &mut PassStats,
    ) -> Result<(), String> {
        if let Some(names) = &self.names {
            let shadowed = entries.extract_if(.., |entry| names.is_shadowed(entry));
            stats.shadowed += shadowed.filter(|it| Piece::ends_key(&it.payload)).count() as u64;
        }
        // List a key before it is written, so that a killed process leaves a complete list.
        // Without `REPLACE`, only the reply shows whether the key is a copy.
        let replace = self.existing == Existing::Replace;
        if replace {
            self.record_copies(entries.iter().filter(|it| Piece::ends_key(&it.payload)))?;
        }
        let placed = entries.iter().map(|entry| self.placed(entry));
        let placed = placed.collect::<Result<Vec<_>, _>>()?;
        let outcomes = self
            .write(async |it| it.put(&placed, replace).await)
            .await?;
        if !replace {
            let written = (entries.iter().zip(&outcomes)).filter(|it| *it.1 == Outcome::Written);
            self.record_copies(written.map(|(entry, _)| entry))?;
        }
        for ((entry, placed), outcome) in entries.iter().zip(&placed).zip(outcomes) {
            stats.written += u64::from(outcome == Outcome::Written);
            if outcome == Outcome::Kept {
                stats.taken += 1;
                self.pass.add_kept(placed.database, &placed.key);
            } else if let Outcome::Rejected(error) = outcome {
                let why = explain_rejection(&entry.payload, &error);
                (self.refused).extend([KeyError::new(entry.database, &entry.key, &why)]);
            }
        }
        Ok(())
    }

    /// Returns `entry` with its database and its name in the target.
    pub(super) fn placed(&self, entry: &Entry) -> Result<Entry, String> {
        Ok(Entry {
            database: self.database_for(entry.database)?,
            key: self.databases.name(entry),
            payload: entry.payload.clone(),
            expires: entry.expires,
        })
    }

    /// Returns the database that receives the keys of the source's database `db`.
    pub(super) fn database_for(&self, db: u32) -> Result<u32, String> {
        let is_kept = self.databases == Databases::Same;
        self.target_databases
            .target_of(if is_kept { db } else { 0 })
    }

    /// Sends `N` repeatable commands for each entry, and returns all replies in order. `commands`
    /// receives the key's database and name in the target.
    pub(super) async fn query<const N: usize>(
        &mut self,
        entries: &[Entry],
        commands: impl Fn(u32, &Bytes) -> [Command; N],
    ) -> Result<Vec<Frame>, String> {
        let mut all = Vec::with_capacity(entries.len() * N);
        for entry in entries {
            let db = self.database_for(entry.database)?;
            all.extend(commands(db, &self.databases.name(entry)));
        }
        self.write(async |it| it.query(&all).await).await
    }

    /// Copies the function libraries. Returns a description of each one that could not be copied.
    pub(super) async fn copy_functions(&mut self, source: &Source) -> Result<Vec<String>, String> {
        let libraries = match source.functions().await {
            Ok(libraries) => libraries,
            Err(error) => return Ok(vec![format!("all function libraries: {error}")]),
        };
        let conflict = match self.replace_functions {
            true => Conflict::Replace,
            false => Conflict::Keep,
        };
        let outcome = self
            .write(async |it| it.load_libraries(&libraries, conflict).await)
            .await?;
        if outcome.copied > 0 {
            let copied = plural(outcome.copied as u64, "library", "libraries");
            (self.print)(&format!("Functions: {copied} copied"));
        }
        let mut errors = outcome.refused;
        for error in &mut errors {
            if error.starts_with("ERR Function ") && error.ends_with("already exists") {
                error.push_str(
                    " in another library of the cluster; remove that library with FUNCTION DELETE \
                     on every primary, and run the command again",
                );
            }
        }
        for error in outcome.taken {
            if self.existing == Existing::Keep {
                (self.print)(&format!("Kept an existing function library: {error}"));
            } else {
                errors.push(format!(
                    "{error} with different code; use --replace or --keep"
                ));
            }
        }
        let described = errors
            .iter()
            .map(|error| format!("function library: {error}"));
        Ok(described.collect())
    }
}
