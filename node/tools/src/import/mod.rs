//! `shoal import`: copies servers or a snapshot file into a cluster, over the network, and compares what has arrived.
//!
//! It is a client of both sides: SCAN and DUMP here, RESTORE there. So it works with every server that speaks these commands, and
//! needs no files of theirs. While some keys are written the next ones are read.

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
use indicatif::HumanCount;

use crate::remote::{Address, Login};
use crate::terminal::{self, say};
use entry::Databases;
use journal::Journal;
use names::MergedNames;
use plan::{Existing, plan};
use report::Refusals;
use source::{Place, Source};
use target::Target;

/// Copy a server, a cluster or a snapshot file into a cluster, and compare what has arrived.
///
/// Clients may go on writing to the source. When they have stopped, the same command with --replace
/// copies the changes. The exit status is 0 only if the last comparison found nothing left to copy.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal import", version)]
struct Options {
    /// A server or any node of a cluster, as HOST:PORT or a local PORT, or a snapshot file.
    source: String,
    /// Any node of the cluster that gets the keys.
    target: Address,
    /// What becomes of databases above 0. Asked for if there are some that the cluster does not have.
    #[arg(long)]
    databases: Option<Databases>,
    /// Overwrite keys and function libraries that the cluster has already.
    #[arg(long, conflicts_with = "keep")]
    replace: bool,
    /// Leave keys and function libraries alone that the cluster has already.
    #[arg(long)]
    keep: bool,
    /// The password of the source, if it has another one.
    #[arg(long, value_name = "PASSWORD")]
    from_pass: Option<String>,
    /// The user of the source.
    #[arg(long, value_name = "NAME")]
    from_user: Option<String>,
    /// Connect to the source with TLS, too.
    #[arg(long, requires = "tls")]
    from_tls: bool,
    /// Where it is written down how far it has come [default: a file in ~/.local/state/shoal].
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    #[command(flatten)]
    login: Login,
}

/// Runs the import to its end.
pub fn main() -> ExitCode {
    terminal::run(run(terminal::options()))
}

async fn run(options: Options) -> Result<(), String> {
    let stopped = terminal::stop_signal()?;
    tokio::select! {
        result = import(&options) => result,
        () = stopped => Err("Stopped. The same command goes on from here".into()),
    }
}

async fn import(options: &Options) -> Result<(), String> {
    let access = options.login.prepare()?;
    let (user, password) = (options.from_user.clone(), options.from_pass.clone());
    let from = access.of_others(user, password, options.from_tls);
    let mut target = Target::open(access, options.target.clone()).await?;
    let mut source = Source::open(&options.source, from).await?;
    let usual = || {
        // A file is the same one from wherever it is named.
        let file = std::fs::canonicalize(&options.source).ok();
        let source = file.map_or(options.source.clone(), |file| file.display().to_string());
        Journal::usual_path(&source, &options.target.to_string())
    };
    let path = options.state.clone().unwrap_or_else(usual);
    let target_databases = target.databases().await?;
    let (mut journal, existing) =
        plan(options, &path, &source, &mut target, target_databases).await?;
    let databases = journal.rules.databases;
    if databases == Databases::Skip {
        source.keep_first();
    }
    let mut import = Import {
        target,
        target_databases,
        databases,
        existing,
        names: None,
        refused: Refusals::default(),
    };
    let evicted_before = source.evicted_keys();
    import.check_evictions().await?;
    if !matches!(journal.place, Some(Place::End | Place::Done)) {
        import.copy(&mut source, &mut journal).await?;
    }
    let libraries = import.copy_functions(&source, options).await?;
    let last = import.converge(&mut source).await?;
    journal.note(Place::Done)?;

    let evicted = source.evicted_keys().saturating_sub(evicted_before);
    if evicted > 0 {
        let evicted = HumanCount(evicted);
        say(&format!(
            "Warning: the source evicted {evicted} keys during the import"
        ));
    }
    import.refused.extend(libraries);
    let failures = import.failures(&last);
    if !failures.is_empty() {
        return Err(failures.join("\n"));
    }
    let (there, total) = (import.target.count().await?, source.key_count());
    if last.taken + last.shadowed == 0 && there > total {
        say(&format!(
            "The cluster has {} keys more than the source: they were deleted there meanwhile, or are new here",
            HumanCount(there - total)
        ));
    }
    say(
        "If clients have written to the source since, the same command with --replace copies what has changed",
    );
    Ok(())
}

/// The result of one pass over the source.
#[derive(Debug, Default)]
struct Tally {
    /// Keys written to the target.
    written: u64,
    /// Keys not written because the target has their name.
    taken: u64,
    /// Keys not written because a lower database of the source has their name.
    shadowed: u64,
    /// Whether slots of the source changed their primary during the pass.
    resharded: bool,
}

/// A running import.
struct Import {
    target: Target,
    /// The number of databases in the target.
    target_databases: u32,
    databases: Databases,
    existing: Existing,
    /// Present if several databases are merged.
    names: Option<MergedNames>,
    refused: Refusals,
}
