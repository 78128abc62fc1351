//! Writes keys and function libraries to the target.

use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use shoal_rdb::{Family, dump};
use shoal_resp::{Frame, write_command};

use super::entry::{Databases, Entry};
use super::journal::Journal;
use super::plan::{Existing, check_fit};
use super::report::{bar, speed};
use super::source::{Batch, Position, Source, key_error};
use super::{Import, Options, PassStats, functions};
use crate::terminal::{plural, print};

/// The interval between checks for evictions in the target while keys are copied.
const EVICTION_CHECK: Duration = Duration::from_secs(1);

impl Import {
    /// Copies all keys to the target, resuming from the position in the state file if there is one.
    pub(super) async fn copy(
        &mut self,
        source: &mut Source,
        journal: &mut Journal,
    ) -> Result<(), String> {
        let bar = self.begin_pass("copying", source)?;
        match journal.position.clone() {
            Some(position) if source.seek(&position) => {
                let copied = plural(journal.copied, "key", "keys");
                bar.suspend(|| print(&format!("Resuming the import: {copied} already copied")));
            }
            Some(_) => {
                bar.suspend(|| print(
                    "Cannot resume, because the source has restarted or changed. Copying from the \
                     beginning"));
                journal.copied = 0;
            }
            // Create the state file before the first key is written, so that even an import that is
            // interrupted immediately can be resumed.
            None => journal.record(Position::Start)?,
        }
        let (began, before) = (Instant::now(), journal.copied);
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
            journal.copied = before + stats.written;
            journal.record(position)?;
            bar.inc(read);
            if checked.elapsed() >= EVICTION_CHECK {
                self.check_evictions().await?;
                checked = Instant::now();
            }
            batch = next?;
        }
        journal.record(Position::End)?;
        bar.finish_and_clear();
        self.check_evictions().await?;
        print(&speed("copied", stats.written, began.elapsed()));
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
        let databases = source.databases();
        check_fit(self.databases, &databases, self.target_databases)?;
        if self.databases == Databases::Merge && databases.len() > 1 {
            self.names.get_or_insert_default();
        }
        Ok(bar(what, source.key_count()))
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
                .and_then(|_| dump::for_version(&entry.payload, version).ok())
                .map(|payload| payload.into_owned().into());
            match converted {
                Some(payload) => for_valkey.push(Entry { payload, ..entry }),
                None => self
                    .refused
                    .extend([key_error(entry.database, &entry.key, &error)]),
            }
        }
        for (entry, error) in self.restore(for_valkey, stats).await? {
            let why = format!("{error} (hash field TTLs need Redis 7.4, Valkey 9 or Shoal)");
            self.refused
                .extend([key_error(entry.database, &entry.key, &why)]);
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
        let write = |index: usize, key: &[u8], out: &mut Vec<u8>| {
            if let (Some(entry), Some(left)) = (entries.get(index), lefts.get(index)) {
                let args: [&[u8]; 5] =
                    [b"RESTORE", key, left.as_bytes(), &entry.payload, b"REPLACE"];
                write_command(out, args.get(..count).unwrap_or_default());
            }
        };
        let replies = self.query(&entries, 1, write).await?;
        let mut rejected = Vec::new();
        for (entry, reply) in entries.into_iter().zip(replies) {
            let error = reply.iter().find_map(Frame::as_error);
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

    /// Sends `width` commands for each entry to the target. Returns one list of replies per entry.
    ///
    /// The callback `write` must append the commands for one entry. It receives the entry's index
    /// and the key's name in the target.
    ///
    /// With `--databases same` and a target that has several databases, each entry's commands are
    /// preceded by a `SELECT`. Each list then starts with the reply to that `SELECT`.
    pub(super) async fn query(
        &mut self,
        entries: &[Entry],
        width: usize,
        write: impl Fn(usize, &[u8], &mut Vec<u8>),
    ) -> Result<Vec<Vec<Frame>>, String> {
        let names: Vec<_> = entries
            .iter()
            .map(|entry| self.databases.name(entry))
            .collect();
        let keys: Vec<&[u8]> = names.iter().map(|name| &**name).collect();
        let selects = self.databases == Databases::Same && self.target_databases > 1;
        let write = |index: usize, out: &mut Vec<u8>| {
            let (Some(entry), Some(key)) = (entries.get(index), keys.get(index)) else {
                return;
            };
            if selects {
                write_command(out, &[b"SELECT", entry.database.to_string().as_bytes()]);
            }
            write(index, key, out);
        };
        self.target
            .query(&keys, width + usize::from(selects), write)
            .await
    }

    /// Copies the function libraries. Returns a description of each one that could not be copied.
    pub(super) async fn copy_functions(
        &mut self,
        source: &Source,
        options: &Options,
    ) -> Result<Vec<String>, String> {
        let libraries = match source.functions().await {
            Ok(libraries) => libraries,
            Err(error) => return Ok(vec![format!("all function libraries: {error}")]),
        };
        let outcome = functions::copy(&mut self.target, libraries, options.replace).await?;
        if outcome.copied > 0 {
            let copied = plural(outcome.copied as u64, "library", "libraries");
            print(&format!("Functions: {copied} copied"));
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
                print(&format!("Kept an existing function library: {error}"));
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
