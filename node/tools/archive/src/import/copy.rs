//! Writes keys and function libraries to the target.

use core::future::poll_fn;
use core::pin::pin;
use core::task::Poll;

use bytes::Bytes;
use shoal_resp::Frame;

use super::database_mode::DatabaseMode;
use super::entry::{Entry, explain_rejection};
use super::event::ImportEvent;
use super::names::MergedNames;
use super::plan::{Existing, check_fit};
use super::progress::Progress;
use super::report::{plural, speed};
use super::source::{Batch, KeyError, Position, Source};
use super::{Import, PassStats};
use crate::error::Error;
use crate::event::Event;
use crate::io::{Io, suspend};
use crate::piece::Piece;
use crate::writer::{Command, Conflict, Outcome};

/// Reads the next batch, and reports that `done` keys precede it. Reading a file blocks the driver,
/// so the task yields before that to send its commands, and afterward to learn the time.
pub(super) async fn read(io: &Io, source: &mut Source, done: u64) -> Result<Option<Batch>, String> {
    let yield_now = || {
        io.emit(ImportEvent::Advanced(done).into());
        suspend()
    };
    yield_now().await;
    let batch = source.next().await;
    yield_now().await;
    batch
}

/// Awaits two futures at the same time.
pub(super) async fn join<A, B>(
    one: impl Future<Output = A>,
    other: impl Future<Output = B>,
) -> (A, B) {
    let mut one = pin!(one);
    let mut other = pin!(other);
    let mut outputs = (Poll::Pending, Poll::Pending);
    poll_fn(|context| {
        if outputs.0.is_pending() {
            outputs.0 = one.as_mut().poll(context);
        }
        if outputs.1.is_pending() {
            outputs.1 = other.as_mut().poll(context);
        }
        match core::mem::replace(&mut outputs, (Poll::Pending, Poll::Pending)) {
            (Poll::Ready(one), Poll::Ready(other)) => return Poll::Ready((one, other)),
            incomplete => outputs = incomplete,
        }
        Poll::Pending
    })
    .await
}

impl Import {
    /// Copies all keys to the target, resuming from the position in the state file if there is one.
    pub(super) async fn copy(&mut self, source: &mut Source) -> Result<(), String> {
        self.begin_pass("copying", source)?;
        match self.journal.position.clone() {
            Some(position) if source.seek(&position) => {
                let copied = plural(self.journal.copied, "key", "keys");
                self.io
                    .notice(format!("Resuming the import: {copied} already copied"));
            }
            Some(_) => {
                let text = "Cannot resume, because the source has restarted or changed. Copying \
                            from the beginning";
                self.io.notice(text.into());
                self.journal.copied = 0;
            }
            // Create the state file before the first key is written, so that even an import that is
            // interrupted immediately can be resumed.
            None => self.journal.record(Position::Start)?,
        }
        let io = self.io.clone();
        let began = io.now();
        let before = self.journal.copied;
        let mut done = before;
        let mut stats = PassStats::default();
        let mut progress = Progress::new(began);
        let mut batch = read(&io, source, done).await?;
        while let Some(Batch {
            entries,
            read: count,
            position,
            ..
        }) = batch
        {
            self.record_names(&entries);
            let (stored, next) =
                join(self.store(entries, &mut stats), read(&io, source, done)).await;
            stored?;
            self.save_progress(&mut progress, position, before + stats.written)
                .await?;
            done += count;
            batch = next?;
        }
        io.emit(ImportEvent::PassEnded(done).into());
        self.save_progress(&mut progress, Position::End, before + stats.written)
            .await?;
        self.io
            .notice(speed("copied", stats.written, io.now() - began));
        Ok(())
    }

    /// Prepares to read all keys of the source, and reports the pass as `stage`.
    ///
    /// Fails if the source has keys in a database that cannot be imported into the target. This is
    /// checked on every pass, because clients may have started to use another database.
    pub(super) fn begin_pass(
        &mut self,
        stage: &'static str,
        source: &Source,
    ) -> Result<(), String> {
        source.check_databases_known(self.databases)?;
        let databases = source.databases();
        check_fit(self.databases, &databases, &self.target_databases)?;
        if self.databases == DatabaseMode::Merge && databases.len() > 1 {
            self.names
                .get_or_insert_with(|| MergedNames::new(self.io.random()));
        }
        let total = source.key_count();
        self.io.emit(ImportEvent::PassBegan { stage, total }.into());
        Ok(())
    }

    pub(super) fn record_names(&mut self, entries: &[Entry]) {
        if let Some(names) = &mut self.names {
            names.record(entries, self.io.unix().0);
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
        let replace = self.existing == Existing::Replace;
        let is_expected = self.expect_writes(&entries).await?;
        if let Some(list) = &self.copies {
            // A killed process must leave a record of the keys that it may have written.
            let expected = (entries.iter().zip(&is_expected)).filter(|(_, expected)| **expected);
            list.pending().append(expected.map(|(entry, _)| entry))?;
        }
        let placed = entries.iter().map(|entry| self.placed(entry));
        let placed = placed.collect::<Result<Vec<_>, _>>()?;
        let mut is_full = false;
        let outcomes = self.write(async |writer| {
            let outcomes = writer.put(&placed, replace).await;
            is_full = matches!(outcomes, Err(Error::Full(..)));
            outcomes
        });
        let outcomes = outcomes.await;
        if is_full {
            // By the next run, a client may have created a key that the target has just refused.
            self.settle_pending().await?;
        }
        let outcomes = outcomes?;
        self.record_copies(&entries, &outcomes, &is_expected)
            .await?;
        for ((entry, placed), outcome) in entries.iter().zip(&placed).zip(outcomes) {
            stats.written += u64::from(outcome == Outcome::Written);
            if outcome == Outcome::Kept {
                stats.taken += 1;
                self.report_kept(placed);
            } else if let Outcome::Rejected(error) = outcome {
                let why = explain_rejection(&entry.payload, &error);
                (self.refused).extend([KeyError::new(entry.database, &entry.key, &why)]);
            }
        }
        Ok(())
    }

    /// Lists the entries that are copies after a write with these `outcomes`.
    async fn record_copies(
        &mut self,
        entries: &[Entry],
        outcomes: &[Outcome],
        is_expected: &[bool],
    ) -> Result<(), String> {
        let Some(list) = self.copies.clone().filter(|_| !entries.is_empty()) else {
            return Ok(());
        };
        let mut copies = Vec::new();
        for ((entry, outcome), &is_expected) in entries.iter().zip(outcomes).zip(is_expected) {
            let is_copy = match outcome {
                Outcome::Written => true,
                Outcome::Pending => is_expected,
                // The key has just appeared: from a client, or from an attempt whose reply was lost.
                Outcome::Kept if is_expected => {
                    Piece::parse(&entry.payload).is_some() || self.has_equal(entry).await?
                }
                Outcome::Kept | Outcome::Expired | Outcome::Rejected(_) => false,
            };
            copies.extend(is_copy.then_some(entry));
        }
        list.append(copies.into_iter())?;
        list.pending().clear()
    }

    /// Returns for each entry whether it will complete a key that belongs in the list of copies.
    async fn expect_writes(&mut self, entries: &[Entry]) -> Result<Vec<bool>, String> {
        let ends_key = entries.iter().map(|entry| Piece::ends_key(&entry.payload));
        if self.existing == Existing::Replace || self.copies.is_none() {
            return Ok(ends_key.collect());
        }
        let ttl = |db, key: &Bytes| [Command::new(db, key, &[&b"PTTL"[..], key])];
        let replies = self.query(entries, ttl).await?;
        let is_missing = replies.iter().map(|reply| *reply == Frame::Integer(-2));
        Ok(ends_key
            .zip(is_missing)
            .map(|(ends_key, is_missing)| ends_key && is_missing)
            .collect())
    }

    /// Reports a key that was not written, by its database and name in the target.
    pub(super) fn report_kept(&self, placed: &Entry) {
        self.io.emit(Event::Kept {
            database: placed.database,
            key: placed.key.clone(),
        });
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
        let is_kept = self.databases == DatabaseMode::Same;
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
        let conflict = match self.config.replace {
            true => Conflict::Replace,
            false => Conflict::Keep,
        };
        let outcome = self
            .write(async |it| it.load_libraries(&libraries, conflict).await)
            .await?;
        if outcome.copied > 0 {
            let copied = plural(outcome.copied as u64, "library", "libraries");
            self.io.notice(format!("Functions: {copied} copied"));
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
                self.io
                    .notice(format!("Kept an existing function library: {error}"));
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
