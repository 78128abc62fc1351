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
//! Instead of these steps, `check` only lists what would not be copied, and `follow` replicates the
//! source until a cut-over.
//!
//! The module is designed for Shoal's own tools and simulator. It exports what a driver needs to
//! configure the task, to answer it, and to read RDB files for it.

mod answer;
mod check;
mod compare;
mod config;
mod copied_keys;
mod copy;
mod database_mode;
mod deletions;
mod entry;
mod event;
mod follow;
mod info;
mod journal;
mod keyspace;
mod large_compare;
mod large_read;
mod modules;
mod names;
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
mod target;
mod target_types;

use std::rc::Rc;

use shoal_slots::Address;

use crate::error::Error;
use crate::io::{Io, suspend};
use crate::writer::Writer;
pub(crate) use answer::Answers;
pub use answer::{Answer, Start};
use answer::{ask, confirmed_primary};
use compare::ROUNDS;
pub use compare::{TTL_SLACK_MS, is_same};
pub use config::{FollowConfig, ImportConfig, Input};
use copied_keys::CopiedKeys;
pub use database_mode::DatabaseMode;
use entry::explain_rejection;
pub use entry::write_payload;
pub use event::{CheckReport, FollowStatus, ImportEvent};
use journal::Journal;
pub(crate) use keyspace::{Keyspace, reported_databases};
use names::MergedNames;
use plan::{Existing, TargetDatabases, plan};
use report::{CopyErrors, plural};
use room::check_room;
use samples::Samples;
pub use servers::SENTINEL_ADVICE;
use servers::Servers;
use source::Source;
pub use source::{Batch, Files, KeyError, PAYLOAD_MAX, Position, TOO_LONG, VERSION};
pub use storage::{MemoryStorage, Storage};
use target::Target;

const SCRIPTS_NOT_COPIED: &str =
    "Cached scripts are not copied, so EVALSHA fails with NOSCRIPT until clients load them again";

pub(crate) async fn run(io: Io, config: ImportConfig) -> Result<(), Error> {
    let conclusion = import(&io, config).await.map_err(Error::Import)?;
    io.emit(ImportEvent::Concluded(conclusion).into());
    Ok(())
}

/// Returns the closing message.
async fn import(io: &Io, config: ImportConfig) -> Result<String, String> {
    // The writer learns the other nodes now, because the driver can take long to read a file.
    let mut target = Target::open(Writer::new(io, config.target.clone())).await?;
    let target_ids = target.writer.member_ids().collect();
    let question = ImportEvent::SourceNeeded { target_ids };
    let start = ask(io, question, |answers| answers.start.take()).await;
    let (mut source, seed) = match start.input {
        Input::Node(node) => (open(io, Some(&node)).await?, Some(node)),
        Input::Sentinels => (open(io, None).await?, None),
        Input::Files(files) => (Source::of_files(files), None),
    };
    if let Some((servers, _)) = source.servers() {
        let warnings = servers.unchecked.iter().chain(&servers.warnings);
        warnings.for_each(|text| io.warn(text.clone()));
    }
    let earlier_cut_over = start.earlier_cut_over.as_deref();
    if config.is_check {
        return check::run(io, &config, source, target, earlier_cut_over).await;
    }
    if let Some(warning) = check::missing_users(&source, &mut target).await? {
        io.warn(warning);
    }
    if let Some(options) = config.follow {
        check_room(io, &mut source, &mut target, &config.map, config.databases).await?;
        let obstacles = check::obstacles(&config, &source, &mut target, earlier_cut_over).await?;
        let (Some((servers, _)), []) = (source.servers(), &obstacles[..]) else {
            return Err(obstacles.join("\n"));
        };
        return follow::run(io, &config, options, servers, seed, target).await;
    }
    if let Some(warning) = earlier_cut_over {
        io.warn(warning.into());
    }
    let storage = start.storage;
    let mut import = Import::prepare(io, config, seed, &storage, &mut source, target).await?;
    let planned = ImportEvent::Planned {
        keeps_existing: import.existing == Existing::Keep,
        flushed: None,
    };
    io.emit(planned.into());
    suspend().await;
    let Some((servers, _)) = source.servers() else {
        import.run(source).await?;
        return Ok("The import is complete".into());
    };
    let is_first = import.journal.position.is_none() || import.target.count().await? == 0;
    let copies = CopiedKeys::open(&storage, &start.name, is_first)?;
    copies.add_origin(&servers.origin())?;
    import.copies = Some(copies);
    import.run(source).await?;
    Ok(format!(
        "{SCRIPTS_NOT_COPIED}. To copy later writes to the source, run the same command with \
         --replace before clients switch to the cluster"
    ))
}

/// Opens the live source that has the node `seed`, or else the primary that the driver names.
async fn open(io: &Io, seed: Option<&Address>) -> Result<Source, String> {
    let io = io.for_source();
    let servers = match seed {
        Some(seed) => Servers::open(&io, seed).await?,
        None => {
            let servers = open_primary(&io).await;
            servers.map_err(|why| format!("{why}. {SENTINEL_ADVICE}"))?
        }
    };
    Source::of_servers(io, servers).await
}

/// Opens the primary that the source's Sentinels confirm. `io` is the handle for the source.
async fn open_primary(io: &Io) -> Result<Servers, String> {
    Servers::open_primary(io, &confirmed_primary(io).await?).await
}

impl Import {
    /// Checks that `source` can be copied to `target`, and reads the state file. Changes nothing.
    async fn prepare(
        io: &Io,
        config: ImportConfig,
        seed: Option<Address>,
        storage: &Rc<dyn Storage>,
        source: &mut Source,
        mut target: Target,
    ) -> Result<Self, String> {
        let target_databases = TargetDatabases::new(target.databases().await?, config.map.clone());
        let keys = target.count().await?;
        let (journal, existing) =
            plan(io, &config, storage, source, keys, &target_databases).await?;
        // A kept key can be smaller than the source's. A later run must not delay the cut-over.
        let keeps_none = existing == Existing::Replace || keys == 0;
        let mode = Some(journal.rules.databases);
        if keeps_none
            && journal.position != Some(Position::Done)
            && check_room(io, source, &mut target, &config.map, mode).await?
        {
            // A primary may have been replaced meanwhile.
            let measured = core::mem::replace(source, open(io, seed.as_ref()).await?);
            if let (Some((before, _)), Some((now, _))) = (measured.servers(), source.servers())
                && before.origin().is_lost(&now.origin())
            {
                return Err(
                    "A server of the source has lost most of its keys, probably in a restart. \
                     Nothing was copied"
                        .into(),
                );
            }
        }
        Ok(Self {
            io: io.clone(),
            config,
            seed,
            target,
            target_databases,
            databases: journal.rules.databases,
            journal,
            existing,
            names: None,
            copies: None,
            has_removed_keys: false,
            refused: CopyErrors::default(),
            unread: 0,
        })
    }

    /// Starts a new pass over the source, from the first key. If the source is live, reconnects,
    /// repeats the checks of [`Servers::open`], and searches all databases.
    ///
    /// Returns `false` if keys have moved to a different primary since the previous pass began.
    /// That pass may have missed them.
    async fn rewind(&self, source: &mut Source) -> Result<bool, String> {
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
    async fn run(mut self, mut source: Source) -> Result<(), String> {
        if self.databases == DatabaseMode::Skip {
            source.keep_only_db0();
        }
        self.settle_pending().await?;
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
            self.remove_deleted(&source).await?;
            let libraries = self.copy_functions(&source).await?;
            if let Some(last) = self.converge(&mut source).await? {
                break (libraries, last);
            }
        };
        if self.journal.position != Some(Position::Done) || self.existing == Existing::Replace {
            // Any copy passes the comparison with a source that has restarted empty meanwhile.
            self.check_origin(&source)?;
        }
        self.forget_deleted()?;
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
        if last.may_be_flushed {
            self.io.unverified(format!(
                "a client has flushed a database of the cluster, or reset its statistics, during \
                 each of {ROUNDS} comparisons"
            ));
        }
        let Some((servers, _)) = source.servers() else {
            return Ok(());
        };
        for reason in &servers.unchecked {
            self.io.unverified(reason.clone());
        }
        let there = self.target.count().await?;
        let total = source.key_count();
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
    /// Whether the target's statistics show a flush of any database during this pass.
    may_be_flushed: bool,
    samples: Samples,
}

struct Import {
    io: Io,
    config: ImportConfig,
    /// The node of [`Input::Node`].
    seed: Option<Address>,
    target: Target,
    target_databases: TargetDatabases,
    databases: DatabaseMode,
    journal: Journal,
    existing: Existing,
    /// The key names read from the source so far, for detecting name collisions. `None` unless
    /// `--databases merge` combines several databases.
    names: Option<MergedNames>,
    /// The list of all keys that were copied. `None` if the source is a file.
    copies: Option<CopiedKeys>,
    /// Whether that list has removed keys.
    has_removed_keys: bool,
    refused: CopyErrors,
    /// The number of keys whose values the target has refused to return in the latest comparison.
    unread: u64,
}
