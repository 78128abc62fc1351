//! Writes keys and function libraries to the target.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use shoal_client::{Destination, Request};
use shoal_rdb::{Family, dump};
use shoal_resp::Frame;

use super::entry::{Databases, Entry, explain_rejection, is_extended_stream};
use super::plan::{Existing, check_fit};
use super::report::{bar, speed};
use super::source::{Batch, KeyError, Position, Source};
use super::{Import, PassStats, functions};
use crate::terminal::plural;

/// The interval between checks for evictions in the target while keys are copied.
const EVICTION_CHECK: Duration = Duration::from_secs(1);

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
        let (mut stats, mut checked) = (PassStats::default(), began);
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
            // Read the next batch while this one is written.
            let (next, stored) = tokio::join!(source.next(), self.store(entries, &mut stats));
            stored?;
            self.journal.copied = before + stats.written;
            self.journal.record(position)?;
            bar.inc(read);
            if checked.elapsed() >= EVICTION_CHECK {
                self.check_evictions().await?;
                checked = Instant::now();
            }
            batch = next?;
        }
        self.journal.record(Position::End)?;
        bar.finish_and_clear();
        self.check_evictions().await?;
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

    /// Fails if the target has evicted keys since the last check.
    pub(super) async fn check_evictions(&mut self) -> Result<(), String> {
        match self.target.newly_evicted().await? {
            0 => Ok(()),
            evicted => Err(format!(
                "The cluster evicted {} during the import, so the copy is incomplete. Raise its \
                 maxmemory, then run the same command again",
                plural(evicted, "key", "keys")
            )),
        }
    }

    /// Writes entries to the target, and records those that it rejects.
    pub(super) async fn store(
        &mut self,
        mut entries: Vec<Entry>,
        stats: &mut PassStats,
    ) -> Result<(), String> {
        if let Some(names) = &self.names {
            let before = entries.len();
            entries.retain(|entry| !names.is_shadowed(entry));
            stats.shadowed += (before - entries.len()) as u64;
        }
        // Redis and Valkey serialize hash field TTLs differently, and one cluster may contain both
        // servers. If a node rejects a hash with field TTLs, retry in Valkey's format. Shoal
        // accepts either format.
        let mut for_valkey = Vec::new();
        for (entry, error) in self.restore(entries, stats).await? {
            let version = Family::Valkey.version_with_field_ttls();
            let converted = dump::family(&entry.payload)
                .filter(|_| !is_extended_stream(&entry.payload))
                .and_then(|_| dump::for_version(&entry.payload, version).ok())
                .map(|payload| payload.into_owned().into());
            match converted {
                Some(payload) => for_valkey.push(Entry { payload, ..entry }),
                None => {
                    let why = explain_rejection(&entry.payload, &error);
                    (self.refused).extend([KeyError::new(entry.database, &entry.key, &why)]);
                }
            }
        }
        for (entry, error) in self.restore(for_valkey, stats).await? {
            let why = format!("{error} (hash field TTLs need Redis 7.4, Valkey 9 or Shoal)");
            self.refused
                .extend([KeyError::new(entry.database, &entry.key, &why)]);
        }
        Ok(())
    }

    /// Sends RESTORE for each entry that has not expired. Returns the rejected ones with the error.
    async fn restore(
        &mut self,
        entries: Vec<Entry>,
        stats: &mut PassStats,
    ) -> Result<Vec<(Entry, String)>, String> {
        let alive = entries.into_iter().filter_map(|entry| {
            let left = entry.time_to_live()?;
            Some((entry, left.to_string()))
        });
        let (entries, lefts): (Vec<Entry>, Vec<String>) = alive.unzip();
        let count = if self.existing == Existing::Replace {
            5
        } else {
            4
        };
        let restore = |index: usize, key: &[u8]| {
            let (left, payload) = (lefts[index].as_bytes(), &entries[index].payload);
            let args: [&[u8]; 5] = [b"RESTORE", key, left, payload, b"REPLACE"];
            Request::new(Destination::key(key), &args[..count])
        };
        // List a key before it is written, so that a killed process leaves a complete list.
        // Without `REPLACE`, only the reply shows whether the key is a copy.
        let is_replacing = self.existing == Existing::Replace;
        if is_replacing {
            self.record_copies(entries.iter())?;
        }
        let replies = self.query(&entries, 1, restore).await?;
        if !is_replacing {
            let written = entries.iter().zip(&replies);
            let written = written.filter(|(_, reply)| reply.as_error().is_none());
            self.record_copies(written.map(|(entry, _)| entry))?;
        }
        let mut rejected = Vec::new();
        for (entry, reply) in entries.into_iter().zip(replies) {
            let error = reply.as_error();
            match error.map(String::from_utf8_lossy) {
                None => stats.written += 1,
                Some(error) if error.starts_with("BUSYKEY") => stats.taken += 1,
                Some(error) if error.starts_with("OOM") => {
                    return Err(format!(
                        "The cluster is out of memory. Raise its maxmemory, then run the same \
                         command again: {error}"
                    ));
                }
                Some(error) => rejected.push((entry, error.into_owned())),
            }
        }
        Ok(rejected)
    }

    /// Sends `width` requests for each entry to the entry's database in the target. Returns all
    /// replies in order.
    ///
    /// The callback `request` receives the index of the reply and the key's name in the target.
    pub(super) async fn query(
        &mut self,
        entries: &[Entry],
        width: usize,
        request: impl Fn(usize, &[u8]) -> Request,
    ) -> Result<Vec<Frame>, String> {
        let databases = self.databases;
        let database = |entry: &Entry| match databases {
            Databases::Same => entry.database,
            _ => 0,
        };
        let mut replies = Vec::with_capacity(entries.len() * width);
        for run in entries.chunk_by(|one, other| database(one) == database(other)) {
            let mapped = self.target_databases.target_of(database(&run[0]))?;
            self.target.select(mapped).await?;
            let done = replies.len();
            let request =
                |index: usize| request(done + index, &databases.name(&run[index / width]));
            replies.extend(self.target.query(run.len() * width, request).await?);
        }
        Ok(replies)
    }

    /// Copies the function libraries. Returns a description of each one that could not be copied.
    pub(super) async fn copy_functions(&mut self, source: &Source) -> Result<Vec<String>, String> {
        let libraries = match source.functions().await {
            Ok(libraries) => libraries,
            Err(error) => return Ok(vec![format!("all function libraries: {error}")]),
        };
        let outcome = functions::copy(&mut self.target, libraries, self.replace_functions).await?;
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
