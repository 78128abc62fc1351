//! `shoal import`: copies a server, a cluster or an RDB file into a cluster, and verifies the copy.
//!
//! The tool is an ordinary client: it sends `SCAN` and `DUMP` to the source and `RESTORE` to the
//! target. It therefore works with any server that has these commands, without access to its files.
//! Each batch is read while the previous one is written.

mod budget;
mod compare;
mod copy;
mod entry;
mod functions;
mod info;
mod journal;
mod names;
mod plan;
mod report;
mod servers;
mod snapshot;
mod source;
mod target;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use crate::remote::{Address, Login};
use crate::terminal::{self, plural, print};
use entry::Databases;
use journal::Journal;
use names::MergedNames;
use plan::{Existing, plan};
use report::CopyErrors;
use source::{Position, Source};
use target::Target;

/// Copy a server, a cluster or an RDB file into a cluster, and verify the copy.
///
/// Clients may keep writing to the source. After they stop, run the same command with --replace to
/// copy the changes. The exit status is 0 only if the last comparison found nothing left to copy.
#[derive(Clone, Parser)]
#[command(name = "shoal import", bin_name = "shoal import", version)]
struct Options {
    /// A server or any node of a cluster (HOST:PORT or a local PORT), or an RDB file.
    source: String,
    /// Any node of the target cluster.
    target: Address,
    /// How to import databases other than 0. Prompts if omitted and the cluster has too few.
    #[arg(long)]
    databases: Option<Databases>,
    /// Overwrite keys and function libraries that already exist in the cluster.
    #[arg(long, conflicts_with = "keep")]
    replace: bool,
    /// Keep keys and function libraries that already exist in the cluster.
    #[arg(long)]
    keep: bool,
    /// Password for the source, if it differs from the target's.
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// User name for the source, if it differs from the target's.
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// Also use TLS for the source.
    #[arg(long, requires = "tls")]
    from_tls: bool,
    /// State file for resuming an interrupted import [default: a file in ~/.local/state/shoal].
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    #[command(flatten)]
    login: Login,
}

/// Runs `shoal import` with the arguments of the process.
pub fn main() -> ExitCode {
    terminal::run(run(terminal::options()))
}

async fn run(options: Options) -> Result<(), String> {
    let stopped = terminal::stop_signal()?;
    tokio::select! {
        result = import(&options) => result,
        () = stopped => Err("Stopped. Run the same command to resume the import".into()),
    }
}

async fn import(options: &Options) -> Result<(), String> {
    let access = options.login.prepare()?;
    let (user, password) = (options.from_user.clone(), options.from_pass.clone());
    let from = access.with_overrides(user, password, options.from_tls);
    let mut target = Target::open(access, options.target.clone()).await?;
    let mut source = Source::open(&options.source, from).await?;
    let default_path = || {
        // Canonicalize the source path, so that the state file gets the same name from any working
        // directory.
        let file = std::fs::canonicalize(&options.source).ok();
        let source = file.map_or(options.source.clone(), |file| file.display().to_string());
        Journal::default_path(&source, &options.target.to_string())
    };
    let path = options.state.clone().unwrap_or_else(default_path);
    let target_databases = target.databases().await?;
    let (mut journal, existing) =
        plan(options, &path, &source, &mut target, target_databases).await?;
    let databases = journal.rules.databases;
    if databases == Databases::Skip {
        source.keep_only_db0();
    }
    let mut import = Import {
        target,
        target_databases,
        databases,
        existing,
        names: None,
        refused: CopyErrors::default(),
    };
    let evicted_before = source.evicted_keys();
    import.check_evictions().await?;
    if !matches!(journal.position, Some(Position::End | Position::Done)) {
        import.copy(&mut source, &mut journal).await?;
    }
    let libraries = import.copy_functions(&source, options).await?;
    let last = import.converge(&mut source).await?;
    journal.record(Position::Done)?;

    let evicted = source.evicted_keys().saturating_sub(evicted_before);
    if evicted > 0 {
        let evicted = plural(evicted, "key", "keys");
        print(&format!(
            "Warning: the source evicted {evicted} during the import"
        ));
    }
    import.refused.extend(libraries);
    let failures = import.failures(&last);
    if !failures.is_empty() {
        return Err(failures.join("\n"));
    }
    let (there, total) = (import.target.count().await?, source.key_count());
    if last.taken + last.shadowed == 0 && there > total {
        print(&format!(
            "The cluster has {} than the source. Extra keys were deleted from the source after \
             being copied, or were written directly to the cluster",
            plural(there - total, "more key", "more keys")
        ));
    }
    print("To copy later writes to the source, run the same command with --replace");
    Ok(())
}

/// The counters of one copy or comparison pass over the source.
#[derive(Debug, Default)]
struct PassStats {
    written: u64,
    /// Keys not written because they already exist in the target.
    taken: u64,
    /// The number of keys that were skipped under `--databases merge`, because a lower-numbered
    /// source database has a key of the same name.
    shadowed: u64,
    /// Whether any slot in the source cluster moved to a different primary during this pass over
    /// the keys.
    resharded: bool,
}

struct Import {
    target: Target,
    target_databases: u32,
    databases: Databases,
    existing: Existing,
    /// The key names read from the source so far, for detecting name collisions. `None` unless
    /// `--databases merge` combines several databases.
    names: Option<MergedNames>,
    refused: CopyErrors,
}
