//! Copies a server, a cluster or RDB files into a target, and verifies the copy.
//!
//! The import is an ordinary client: it sends `SCAN` and `DUMP` to the source and `RESTORE` to the
//! target. Each batch is read while the previous one is written.
//!
//! | Module | Step |
//! | --- | --- |
//! | `servers` | Finds the source's primaries, and checks that a scan would find all keys |
//! | `plan` | Decides whether to resume, and how to treat existing keys |
//! | `room` | Refuses data that cannot fit |
//! | `copy` | Writes all keys, and saves the `progress` in the `journal` |
//! | `deletions` | Removes the keys that the source has deleted, unless it has lost them |
//! | `compare` | Compares all keys, and copies those that differ |
//!
//! The module is designed for Shoal's own tools and simulator. Apart from the task, it exports the
//! parts that `shoal import --check` and `--follow` share with it.

mod compare;
mod config;
mod copied_keys;
mod copy;
mod database_mode;
mod deletions;
mod entry;
mod event;
mod info;
mod journal;
mod keyspace;
mod large_compare;
mod large_read;
mod modules;
mod names;
mod network;
mod plan;
mod progress;
mod reader;
mod report;
mod room;
mod samples;
mod scan;
mod servers;
mod source;
mod storage;

use std::rc::Rc;

use shoal_slots::Address;

use crate::error::Error;
use crate::io::{Io, suspend};
use crate::writer::{Demand, Writer};
pub use compare::{TTL_SLACK_MS, is_same};
pub use config::{ImportConfig, Input};
use copied_keys::CopiedKeys;
pub use database_mode::DatabaseMode;
pub use entry::{
    EXTENDED_STREAM_UNSUPPORTED, expires_in, explain_rejection, is_extended_stream, read_payload,
    write_payload,
};
pub use event::ImportEvent;
pub use info::{free_memory, predates_functions};
use journal::Journal;
pub use keyspace::{Keyspace, reported_databases};
use names::MergedNames;
pub use network::Network;
use plan::{Existing, plan};
pub use plan::{TargetDatabases, check_fit};
pub use report::CopyErrors;
use report::plural;
pub use room::check_room;
use samples::Samples;
pub use scan::{Budget, Scan, parse_scan_reply};
pub use servers::{SENTINEL_ADVICE, Servers};
pub use source::{
    Batch, Files, KeyError, PAYLOAD_MAX, Position, Source, TOO_LONG, VERSION, convert_payload,
    describe_dump_error,
};
pub use storage::{MemoryStorage, Storage};

pub(crate) async fn run(
    io: Io,
    config: ImportConfig,
    input: Input,
    storage: Rc<dyn Storage>,
) -> Result<(), Error> {
    let work = async {
        let (mut source, seed) = match input {
            Input::Node(node) => (open(&io, Some(&node)).await?, Some(node)),
            Input::Sentinels => (open(&io, None).await?, None),
            Input::Files(files) => (Source::of_files(files), None),
        };
        let mut import = Import::prepare(&io, config, seed, &storage, &mut source).await?;
        let keeps_existing = import.existing == Existing::Keep;
        io.emit(ImportEvent::Planned { keeps_existing }.into());
        suspend().await;
        if let Some((servers, _)) = source.servers() {
            let is_first =
                import.journal.position.is_none() || count(&mut import.writer).await? == 0;
            let copies = CopiedKeys::open(&storage, &import.config.name, is_first)?;
            copies.add_origin(&servers.origin())?;
            import.copies = Some(copies);
        }
        import.run(source).await
    };
    work.await.map_err(Error::Import)
}

/// Opens the live source that has the node `seed`, or else the primary that the driver names.
async fn open(io: &Io, seed: Option<&Address>) -> Result<Source<Io>, String> {
    if let Some(seed) = seed {
        return Source::of_servers(io.clone(), Servers::open(io, seed).await?).await;
    }
    io.emit(ImportEvent::PrimaryNeeded.into());
    let primary = loop {
        let answer = io.mailbox().relocation.take();
        match answer {
            Some(primary) => break primary,
            None => suspend().await,
        }
    };
    let servers = Servers::open_primary(io, &primary).await;
    let servers = servers.map_err(|why| format!("{why}. {SENTINEL_ADVICE}"))?;
    Source::of_servers(io.clone(), servers).await
}

/// Returns the number of keys in the target.
async fn count(writer: &mut Writer) -> Result<u64, String> {
    let counts = writer
        .key_counts()
        .await
        .map_err(|error| error.to_string())?;
    Ok(counts.iter().map(|(_, keys)| keys).sum())
}

impl Import {
    /// Checks that `source` can be copied to the target, and reads the state file. Changes nothing.
    async fn prepare(
        io: &Io,
        config: ImportConfig,
        seed: Option<Address>,
        storage: &Rc<dyn Storage>,
        source: &mut Source<Io>,
    ) -> Result<Self, String> {
        let mut writer = Writer::new(io, config.target.clone());
        let (members, ids) = config.members.clone();
        writer.set_members(members, ids);
        let databases = writer
            .database_count()
            .await
            .map_err(|error| error.to_string())?;
        let target_databases = TargetDatabases::new(databases, config.map.clone());
        let keys = count(&mut writer).await?;
        let (journal, existing) =
            plan(io, &config, storage, source, keys, &target_databases).await?;
        // A kept key can be smaller than the source's. A later run must not delay the cut-over.
        let keeps_none = existing == Existing::Replace || keys == 0;
        if keeps_none && journal.position != Some(Position::Done) {
            let check = async |demand: Demand| {
                let checked =
                    writer.run_or_give_up(async |writer| writer.check_room(&demand).await);
                checked.await.map_err(|error| error.to_string())
            };
            let mode = Some(journal.rules.databases);
            let report = |event: ImportEvent| io.emit(event.into());
            if check_room(source, &config.map, mode, check, report).await? {
                // A primary may have been replaced meanwhile.
                let measured = core::mem::replace(source, open(io, seed.as_ref()).await?);
                if let (Some((before, _)), Some((now, _))) = (measured.servers(), source.servers())
                    && before.origin().is_lost(&now.origin())
                {
                    return Err(
                        "A server of the source has lost most of its keys, probably in a \
                                restart. Nothing was copied"
                            .into(),
                    );
                }
            }
        }
        Ok(Self {
            io: io.clone(),
            config,
            seed,
            writer,
            target_databases,
            databases: journal.rules.databases,
            journal,
            existing,
            names: None,
            copies: None,
            refused: CopyErrors::default(),
        })
    }

    /// Starts a new pass over the source, from the first key. If the source is live, reconnects,
    /// repeats the checks of [`Servers::open`], and searches all databases.
    ///
    /// Returns `false` if keys have moved to a different primary since the previous pass began.
    /// That pass may have missed them.
    async fn rewind(&self, source: &mut Source<Io>) -> Result<bool, String> {
        let mut is_stable = true;
        if let Some((earlier, _)) = source.servers() {
            let reopened = open(&self.io, self.seed.as_ref()).await?;
            is_stable = reopened
                .servers()
                .is_some_and(|(now, _)| now.has_layout_of(earlier));
            *source = reopened;
        } else {
            source.rewind()?;
        }
        if self.databases == DatabaseMode::Skip {
            source.keep_only_db0();
        }
        Ok(is_stable)
    }

    /// Copies the keys and the functions, and compares the result with the source.
    async fn run(mut self, mut source: Source<Io>) -> Result<(), String> {
        if self.databases == DatabaseMode::Skip {
            source.keep_only_db0();
        }
        if self.journal.position != Some(Position::Done) {
            self.check_origin(&source)?;
        }
        self.write(async |it| it.sweep().await).await?;
        let evicted_before = source.evicted_keys();
        if !matches!(self.journal.position, Some(Position::End | Position::Done)) {
            self.copy(&mut source).await?;
            if self.existing == Existing::Replace && self.copies.is_some() {
                // A server that has restarted since its scan must not cause deletions.
                self.rewind(&mut source).await?;
            }
        }
        // Repeat these steps until the target has kept its primaries throughout.
        let (libraries, last) = loop {
            if self.remove_deleted(&source).await? {
                let libraries = self.copy_functions(&source).await?;
                if let Some(last) = self.converge(&mut source).await? {
                    break (libraries, last);
                }
            }
        };
        if self.journal.position != Some(Position::Done) || self.existing == Existing::Replace {
            // Any copy passes the comparison with a source that has restarted empty meanwhile.
            self.check_origin(&source)?;
        }
        self.journal.record(Position::Done)?;

        let evicted = source.evicted_keys().saturating_sub(evicted_before);
        if evicted > 0 {
            let evicted = plural(evicted, "key", "keys");
            self.io.notice(format!(
                "Warning: the source evicted {evicted} during the import"
            ));
        }
        self.refused.extend(libraries);
        let failures = self.failures(&last);
        if !failures.is_empty() {
            return Err(failures.join("\n"));
        }
        if source.files().is_some() {
            return Ok(());
        }
        let (there, total) = (count(&mut self.writer).await?, source.key_count());
        if last.taken + last.shadowed == 0 && there > total {
            self.io.notice(format!(
                "The cluster has {} than the source. They were written directly to the cluster, or \
                 were deleted from the source after the last run with --replace",
                plural(there - total, "more key", "more keys")
            ));
        }
        Ok(())
    }
}

/// The counters of one copy or comparison pass over the source.
#[derive(Default)]
struct PassStats {
    written: u64,
    /// Keys not written because they already exist in the target.
    taken: u64,
    /// The number of keys that were skipped under `--databases merge`, because a lower-numbered
    /// source database has a key of the same name.
    shadowed: u64,
    /// Whether any keys of the source moved to a different primary during this pass.
    resharded: bool,
    /// Whether keys that this pass has found in the target were gone at its end.
    has_lost_keys: bool,
    samples: Samples,
}

struct Import {
    io: Io,
    config: ImportConfig,
    /// The node of [`Input::Node`].
    seed: Option<Address>,
    writer: Writer,
    target_databases: TargetDatabases,
    databases: DatabaseMode,
    journal: Journal,
    existing: Existing,
    /// The key names read from the source so far, for detecting name collisions. `None` unless
    /// `--databases merge` combines several databases.
    names: Option<MergedNames>,
    /// The list of all keys that were copied. `None` if the source is a file.
    copies: Option<CopiedKeys>,
    refused: CopyErrors,
}
