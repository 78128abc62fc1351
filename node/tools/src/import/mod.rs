//! `shoal import`: copies a server, a cluster or an RDB file into a cluster, and verifies the copy.
//!
//! With `--follow`, the tool replicates the source; see `follow`. Otherwise, `runner` drives the
//! import of `shoal-archive`, which works with any server that has `SCAN` and `DUMP`.

mod check;
mod cut_over_record;
mod follow;
mod modules;
mod rdb_items;
mod report;
pub(crate) mod restore;
mod runner;
pub(crate) mod snapshot;
mod source;
mod state_files;
mod target;

use std::cell::Cell;
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser, ValueEnum};
use shoal_archive::DatabaseMap;
use shoal_archive::import::{DatabaseMode, ImportConfig, ImportEvent, check_room};
use shoal_archive::writer::Demand;

use crate::console::{Console, ConsoleOptions};
use crate::extensions::extensions;
use crate::remote::sentinels::{Lookup, SentinelOptions};
use crate::remote::{Address, Endpoint, Endpoints, Login, SourceLogin};
use crate::terminal;
use cut_over_record::CutOverRecord;
use report::Report;
use runner::Runner;
use source::Seed;
use state_files::StateFiles;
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
    /// Any node of the target cluster, or several with commas.
    target: Endpoints,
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

/// The handling of source databases other than 0.
#[derive(Clone, Copy, Debug, Eq, PartialEq, ValueEnum)]
enum Databases {
    /// Keep the database numbers. The cluster must have enough databases.
    Same,
    /// Copy all keys into database 0. If names collide, the lowest database wins and the other keys
    /// are counted in the summary.
    Merge,
    /// Copy all keys into database 0, renaming key `a` of database 3 to `db3:a`.
    Prefix,
    /// Copy only database 0.
    Skip,
}

impl From<Databases> for DatabaseMode {
    fn from(databases: Databases) -> Self {
        match databases {
            Databases::Same => Self::Same,
            Databases::Merge => Self::Merge,
            Databases::Prefix => Self::Prefix,
            Databases::Skip => Self::Skip,
        }
    }
}

impl Conflicts {
    fn config(&self, target: &Address) -> Result<ImportConfig, String> {
        let mut config = ImportConfig::new(target.clone().into());
        config.databases = self.databases.map(Into::into);
        config.map = self.database_map()?;
        config.replace = self.replace;
        config.keep = self.keep;
        config.extensions = extensions().clone();
        Ok(config)
    }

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
    let text = &options.source;
    let access = options.login.prepare(options.target.first())?;
    let address = options.target.choose(&access).await;
    let is_file = source::is_file(text);
    let mut target = Target::open_for(access, address.clone(), is_file).await?;
    let (mut source, seed, name) = if is_file {
        // Canonicalize the path, so that the state file gets the same name from any directory.
        let name = std::fs::canonicalize(text).map_or(text.clone(), |it| it.display().to_string());
        (source::open_file(text.as_ref())?, None, name)
    } else {
        let prepare = |source: &Endpoint| {
            (options.source_login).prepare(source, &options.login, options.target.first())
        };
        let endpoints: Endpoints = text.parse()?;
        let access = prepare(endpoints.first())?;
        let endpoint = endpoints.choose_endpoint(&access).await;
        // A URL can contain a password, which must not become part of a file name.
        let name = match text.contains("://") {
            true => endpoint.address.to_string(),
            false => text.clone(),
        };
        let lookup = Lookup {
            options: &options.sentinel,
            source: endpoint,
            access: &access,
            prepare: &prepare,
        };
        let sentinels = match options.follow.enabled {
            true => lookup.any(|text| console.warn(text)).await?,
            false => lookup.named().await?,
        };
        let (name, mut seed) = match sentinels {
            Some(found) => (
                format!("{name}/{}", found.name),
                Seed::Sentinels(Box::new(found)),
            ),
            None => (name, Seed::Node(endpoint.address.clone())),
        };
        let is_unidentified = matches!(seed, Seed::Node(_));
        let source = seed.open(access).await.map_err(|why| {
            match is_unidentified && (why.contains("NOAUTH") || why.contains("WRONGPASS")) {
                true => format!("{why}\nFor a Sentinel with its own login, add --sentinel-pass"),
                false => why,
            }
        });
        (source?, Some(seed), name)
    };
    source.warnings().iter().for_each(|it| console.warn(it));
    if options.check {
        return check::run(options, source, target, console).await;
    }
    if let Some(warning) = check::missing_users(&source, &mut target).await? {
        console.warn(&warning);
    }
    if options.follow.enabled {
        let config = options.conflicts.config(address)?;
        let mut report = Report::new(console);
        let check = async |demand: Demand| {
            let checked = target.run(async |writer| writer.check_room(&demand).await);
            checked.await.map_err(|error| error.to_string())
        };
        let show = |event: ImportEvent| report.handle(event.into());
        check_room(&mut source, &config.map, config.databases, check, show).await?;
        return follow::run(
            options,
            &source,
            seed,
            target,
            address,
            console,
            has_switched,
        )
        .await;
    }
    if let Some(warning) = CutOverRecord::of(&mut target).await?.warning() {
        console.warn(&warning);
    }
    // An import must resume through any node of the list.
    let target_name = options.target.to_string();
    let default_state = || StateFiles::default_path(&name, &target_name);
    let state = options.state.clone().unwrap_or_else(default_state);
    let mut config = options.conflicts.config(address)?;
    config.name = format!("{name} {target_name}");
    let mut runner = Runner::prepare(config, state, source, seed, target, console).await?;
    terminal::interruptible(STOPPED, runner.run(|_| {})).await?;
    if is_file {
        return Ok("The import is complete".into());
    }
    Ok(format!(
        "{SCRIPTS_NOT_COPIED}. To copy later writes to the source, run the same command with \
         --replace before clients switch to the cluster"
    ))
}
