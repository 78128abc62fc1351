//! `shoal restore`: imports the files of a backup.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Parser;

use super::journal::Journal;
use super::snapshot::Snapshot;
use super::source::Source;
use super::target::{Target, connect};
use super::{Conflicts, Import, STOPPED};
use crate::backup::manifest::Manifest;
use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{Endpoint, Login};
use crate::terminal::{interruptible, options, plural};

/// Load a backup into a cluster with any number of shards, and verify the result.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal restore", bin_name = "shoal restore", version)]
pub(crate) struct Options {
    /// A directory that 'shoal backup' has written.
    dir: PathBuf,
    /// Any member of the cluster.
    node: Endpoint,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| restore(&options, console).await)
}

async fn restore(options: &Options, console: &Console) -> Result<String, String> {
    let (dir, address) = (&options.dir, &options.node.address);
    let manifest = Manifest::read(dir)?;
    let target = Target::open(options.login.prepare(&options.node)?, address.clone()).await?;
    console.progress("Verifying the backup".into());
    let files = manifest.verify(dir)?;
    let source = Source::File(Box::new(Snapshot::of_shards(files)?));
    // The saved progress must apply neither to another backup in the same directory, nor to another
    // cluster at the same address.
    let mut node = connect(target.access(), address).await?;
    let id = node.query(&["CLUSTER", "MYID"]).await;
    let id = id.map_err(|failure| format!("{address}: {failure}"))?;
    let state = Journal::default_path(&manifest.id(), &id);
    let (keys, created) = (plural(source.key_count(), "key", "keys"), &manifest.created);
    let created = created.escape_debug();
    let step = format!("Copy {keys} and the functions from the backup of {created} to the cluster");
    let step = PlanStep::new("restore", step);
    let mut import = Import::prepare(&options.conflicts, state, &source, target).await?;
    import.print = console.printer();
    let warning = "Keys that are in the cluster and in the backup are overwritten";
    let warnings = Vec::from_iter(options.conflicts.replace.then(|| warning.to_owned()));
    if let Some(ending) = console.confirm(std::slice::from_ref(&step), &warnings)? {
        return Ok(ending);
    }
    console.begin(&step);
    interruptible(STOPPED, import.run(source)).await?;
    Ok("The backup is restored".into())
}
