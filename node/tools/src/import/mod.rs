//! `shoal import`: copies a server, a cluster or an RDB file into a cluster, and verifies the copy.
//!
//! With `--follow`, the tool replicates the source; see `follow`. Otherwise, the tool is an
//! ordinary client: it sends `SCAN` and `DUMP` to the source and `RESTORE` to the target. It then
//! works with any server that has these commands, without access to its files. Each batch is read
//! while the previous one is written.

mod check;
mod compare;
mod copy;
mod cut_over_record;
mod deletions;
mod entry;
mod follow;
mod functions;
mod info;
mod journal;
mod keyspace;
mod large_compare;
mod large_read;
mod modules;
mod names;
mod plan;
mod progress;
mod rdb_items;
mod report;
pub(crate) mod restore;
mod room;
mod samples;
mod scan;
mod servers;
pub(crate) mod snapshot;
mod source;
mod target;

use std::cell::Cell;
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser};
use shoal_archive::DatabaseMap;

use crate::console::{Console, ConsoleOptions};
use crate::remote::sentinels::{Lookup, SentinelOptions};
use crate::remote::{Endpoint, Login, SourceLogin};
use crate::terminal::{self, plural};
use cut_over_record::CutOverRecord;
use deletions::CopiedKeys;
use entry::Databases;
use journal::Journal;
use names::MergedNames;
use plan::{Existing, TargetDatabases, plan};
use report::CopyErrors;
use samples::Samples;
use source::{Position, Seed, Source};
use target::Target;

/// The exit code for a failure after which the cluster is in use, and must not be flushed.
const FAILED_AFTER_CUT_OVER: u8 = 3;
const SCRIPTS_NOT_COPIED: &str =
    "Cached scripts are not copied, so EVALSHA fails with NOSCRIPT until clients load them again";
const STOPPED: &str = "Stopped. To resume, run the same command again";

/// Copy a server, a cluster or an RDB file into a cluster, and verify the copy.
///
/// Clients may keep writing to the source. With --follow, their writes are copied continuously.
/// Without it, stop the clients and run the same command with --replace to copy the changes. The
/// exit status is 0 only if nothing is left to copy.
#[derive(Clone, Parser)]
#[command(name = "shoal import", bin_name = "shoal import", version)]
pub(crate) struct Options {
    /// A server, a Sentinel or any node of a cluster (HOST:PORT, a local PORT or a URL), or an RDB
    /// file.
    source: String,
    /// Any node of the target cluster.
    target: Endpoint,
    /// State file for resuming an interrupted import [default: a file in ~/.local/state/shoal].
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// List what would not be copied, and change nothing.
    #[arg(long)]
    check: bool,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    follow: FollowOptions,
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    source_login: SourceLogin,
    #[command(flatten)]
    sentinel: SentinelOptions,
}

/// The options for data that does not fit into the target as it is.
#[derive(Clone, Debug, Args)]
struct Conflicts {
    /// How to import databases other than 0. Prompts if omitted and the cluster has too few.
    #[arg(long)]
    databases: Option<Databases>,
    /// Copy the keys of database FROM into database TO, as in 0:1. May be repeated.
    #[arg(long, value_name = "FROM:TO")]
    map_database: Vec<String>,
    /// Overwrite keys and function libraries that already exist in the cluster.
    #[arg(long, conflicts_with = "keep")]
    replace: bool,
    /// Keep keys and function libraries that already exist in the cluster.
    #[arg(long)]
    keep: bool,
}

impl Conflicts {
    fn database_map(&self) -> Result<DatabaseMap, String> {
        match &self.map_database[..] {
            [] => Ok(DatabaseMap::default()),
            pairs => pairs
                .join(",")
                .parse()
                .map_err(|error| format!("--map-database: {error}")),
        }
    }
}

/// The options for replicating the source.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Replication options")]
struct FollowOptions {
    /// Replicate the source until Enter or SIGUSR1 requests the cut-over. Needs PSYNC.
    #[arg(long = "follow", conflicts_with_all = ["replace", "keep", "state"])]
    enabled: bool,
    /// Cut over without a request, as soon as the copy is verified and the writes have stopped.
    #[arg(long, requires = "enabled")]
    auto_cut_over: bool,
    /// The time without writes to the source that the cut-over waits for.
    #[arg(
        long,
        requires = "enabled",
        value_name = "MILLISECONDS",
        default_value_t = 200
    )]
    quiet_period: u32,
    /// Fail and keep the copy if the source loses its data, instead of copying that loss.
    #[arg(long, requires = "enabled")]
    keep_copy: bool,
    /// Delete all keys and function libraries in the cluster first. Asks on a terminal.
    #[arg(long, requires = "enabled")]
    flush: bool,
    /// Do not ask before --flush deletes data.
    #[arg(short, long)]
    yes: bool,
}

/// Runs `shoal import` with the arguments of the process.
pub fn main() -> ExitCode {
    let options: Options = terminal::options();
    // Without a terminal, --flush itself is the confirmation.
    let asks = !options.follow.yes && !options.json && stdin().is_terminal();
    let (console, has_switched) = (
        ConsoleOptions::without_plan(options.json).asking(asks),
        Cell::new(false),
    );
    match console.run(async |console| import(&options, console, &has_switched).await) {
        code if code != ExitCode::SUCCESS && has_switched.get() => FAILED_AFTER_CUT_OVER.into(),
        code => code,
    }
}

async fn import(
    options: &Options,
    console: &Console,
    has_switched: &Cell<bool>,
) -> Result<String, String> {
    let address = &options.target.address;
    let (text, access) = (&options.source, options.login.prepare(&options.target)?);
    let mut target = Target::open_for(access, address.clone(), Source::is_file(text)).await?;
    let (mut source, name) = if Source::is_file(text) {
        // Canonicalize the path, so that the state file gets the same name from any directory.
        let name = std::fs::canonicalize(text).map_or(text.clone(), |it| it.display().to_string());
        (Source::open_file(text.as_ref())?, name)
    } else {
        let endpoint: Endpoint = text.parse()?;
        let access = (options.source_login).prepare(&endpoint, &options.login, &options.target)?;
        // A URL can contain a password, which must not become part of a file name.
        let name = match text.contains("://") {
            true => endpoint.address.to_string(),
            false => text.clone(),
        };
        let prepare = |it: &_| (options.source_login).prepare(it, &options.login, &options.target);
        let lookup = Lookup {
            options: &options.sentinel,
            source: &endpoint,
            access: &access,
            prepare: &prepare,
        };
        let sentinels = match options.follow.enabled {
            true => lookup.any(|text| console.warn(text)).await?,
            false => lookup.named().await?,
        };
        let (name, seed) = match sentinels {
            Some(found) => (
                format!("{name}/{}", found.name),
                Seed::Sentinels(Box::new(found)),
            ),
            None => (name, Seed::Node(endpoint.address)),
        };
        let is_unidentified = matches!(seed, Seed::Node(_));
        let source = Source::open_servers(seed, access).await.map_err(|why| {
            match is_unidentified && (why.contains("NOAUTH") || why.contains("WRONGPASS")) {
                true => format!("{why}\nFor a Sentinel with its own login, add --sentinel-pass"),
                false => why,
            }
        });
        (source?, name)
    };
    source.warnings().iter().for_each(|it| console.warn(it));
    if options.check {
        return check::run(options, source, target, console).await;
    }
    if let Some(warning) = check::missing_users(&source, &mut target).await? {
        console.warn(&warning);
    }
    if options.follow.enabled {
        let conflicts = &options.conflicts;
        room::check(&mut source, &mut target, conflicts, conflicts.databases).await?;
        return follow::run(options, &source, target, console, has_switched).await;
    }
    if let Some(warning) = CutOverRecord::of(&mut target).await?.warning() {
        console.warn(&warning);
    }
    let default_state = || Journal::default_path(&name, &address.to_string());
    let state = options.state.clone().unwrap_or_else(default_state);
    let mut import = Import::prepare(
        &options.conflicts,
        state.clone(),
        &mut source,
        target,
        console,
    )
    .await?;
    if let Source::File(_) = source {
        terminal::interruptible(STOPPED, import.run(source)).await?;
        return Ok("The import is complete".into());
    }
    let is_first = import.journal.position.is_none() || import.target.count().await? == 0;
    let mut copies = CopiedKeys::open(&state, &name, address, is_first)?;
    copies.add_origin(&source)?;
    import.copies = Some(copies);
    terminal::interruptible(STOPPED, import.run(source)).await?;
    Ok(format!(
        "{SCRIPTS_NOT_COPIED}. To copy later writes to the source, run the same command with \
         --replace before clients switch to the cluster"
    ))
}

impl Import {
    /// Checks that `source` can be copied to `target`, and reads the state file. Changes nothing.
    async fn prepare(
        conflicts: &Conflicts,
        state: PathBuf,
        source: &mut Source,
        mut target: Target,
        console: &Console,
    ) -> Result<Self, String> {
        let print = console.printer();
        target.notify = print;
        target.use_relative_ttls();
        let target_databases = TargetDatabases::of(&mut target, conflicts).await?;
        let (journal, existing) =
            plan(conflicts, &state, source, &mut target, &target_databases).await?;
        // A kept key can be smaller than the source's. A later run must not delay the cut-over.
        let keeps_none = existing == Existing::Replace || target.count().await? == 0;
        if keeps_none && journal.position != Some(Position::Done) {
            room::check(
                source,
                &mut target,
                conflicts,
                Some(journal.rules.databases),
            )
            .await?;
        }
        Ok(Self {
            target,
            target_databases,
            databases: journal.rules.databases,
            journal,
            existing,
            replace_functions: conflicts.replace,
            names: None,
            copies: None,
            refused: CopyErrors::default(),
            print,
            pass: report::CurrentPass::default(),
        })
    }

    /// Copies the keys and the functions, and compares the result with the source.
    async fn run(mut self, mut source: Source) -> Result<(), String> {
        if self.databases == Databases::Skip {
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
                source.rewind(self.databases == Databases::Skip).await?;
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
            (self.print)(&format!(
                "Warning: the source evicted {evicted} during the import"
            ));
        }
        self.refused.extend(libraries);
        let failures = self.failures(&last);
        if !failures.is_empty() {
            return Err(failures.join("\n"));
        }
        if let Source::File(_) = source {
            return Ok(());
        }
        let (there, total) = (self.target.count().await?, source.key_count());
        if last.taken + last.shadowed == 0 && there > total {
            (self.print)(&format!(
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
    target: Target,
    target_databases: TargetDatabases,
    databases: Databases,
    journal: Journal,
    existing: Existing,
    replace_functions: bool,
    /// The key names read from the source so far, for detecting name collisions. `None` unless
    /// `--databases merge` combines several databases.
    names: Option<MergedNames>,
    /// The list of all keys that were copied. `None` if the source is a file.
    copies: Option<CopiedKeys>,
    refused: CopyErrors,
    /// Prints a line about the progress.
    print: fn(&str),
    pass: report::CurrentPass,
}
