//! `shoal import`: copies a server, a cluster or an RDB file into a cluster, and verifies the copy.
//!
//! The import of `shoal-archive` makes all decisions. `runner` drives it, and the other modules read
//! its files and talk to the user.

mod contact;
mod cut_over_record;
mod follow;
mod rdb_items;
mod report;
pub(crate) mod restore;
mod runner;
pub(crate) mod snapshot;
mod source;
mod state_files;

use std::cell::Cell;
use std::io::{IsTerminal, stdin};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, ValueEnum};
use shoal_archive::DatabaseMap;
use shoal_archive::import::{DatabaseMode, FollowConfig, ImportConfig};
use tokio::signal::unix::{SignalKind, signal};

use crate::console::{Console, ConsoleOptions, Verification};
use crate::extensions::extensions;
use crate::remote::sentinels::SentinelOptions;
use crate::remote::{Address, Endpoints, Login, SourceLogin};
use crate::terminal;
use cut_over_record::CutOverRecord;
use runner::Runner;
use source::Source;
use state_files::StateFiles;

/// The exit code for a failure after which the cluster is in use, and must not be flushed.
const FAILED_AFTER_CUT_OVER: u8 = 3;
const STOPPED: &str = "Stopped. To resume, run the same command again";

/// Copy a server, a cluster or an RDB file into a cluster, and verify the copy.
///
/// Clients may keep writing to the source. With --follow, their writes are copied continuously,
/// and the cut-over pauses them for good. Without it, stop the clients and run the same command with
/// --replace to copy the changes. The exit status is 0 only if nothing is left to copy.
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
    /// If the source loses data, delete its copies too, as suits a cache.
    #[arg(long, conflicts_with = "keep_copy")]
    accept_loss: bool,
    /// If the source loses data, fail and keep its copies. This is the default.
    #[arg(long)]
    keep_copy: bool,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    verification: Verification,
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
    /// Do not pause the source's writes at the cut-over, as for a rehearsal. The cluster then lacks
    /// any later writes.
    #[arg(long, requires = "enabled")]
    keep_source_writable: bool,
    /// Delete all keys and function libraries in the cluster first. Asks on a terminal.
    #[arg(long, requires = "enabled")]
    flush: bool,
    /// Do not ask before --flush deletes data.
    #[arg(short, long)]
    yes: bool,
}

impl FollowOptions {
    fn config(&self) -> Option<FollowConfig> {
        let mut config = FollowConfig::default();
        config.auto_cut_over = self.auto_cut_over;
        config.quiet_period = Duration::from_millis(self.quiet_period.into());
        config.keep_source_writable = self.keep_source_writable;
        config.flush = self.flush;
        self.enabled.then_some(config)
    }
}

/// Runs `shoal import` with the arguments of the process.
pub fn main() -> ExitCode {
    let options: Options = terminal::options();
    // Without a terminal, --flush itself is the confirmation.
    let asks = !options.follow.yes && !options.json && stdin().is_terminal();
    let console = ConsoleOptions::without_plan(options.json).asking(asks);
    let console = console.verifying(options.verification);
    let has_switched = Cell::new(false);
    match console.run(async |console| import(&options, console, &has_switched).await) {
        code if code == ExitCode::FAILURE && has_switched.get() => FAILED_AFTER_CUT_OVER.into(),
        code => code,
    }
}

async fn import(
    options: &Options,
    console: &Console,
    has_switched: &Cell<bool>,
) -> Result<String, String> {
    // Without a handler, an early request for the cut-over would end the process.
    let request = (options.follow.enabled).then(|| signal(SignalKind::user_defined1()));
    let request = request.transpose().map_err(|error| error.to_string())?;
    let access = options.login.prepare(options.target.first())?;
    let address = options.target.choose(&access).await;
    let node = contact::find_target(&access, address, source::is_file(&options.source)).await?;
    let mut config = options.conflicts.config(&node)?;
    config.is_check = options.check;
    config.accept_loss = options.accept_loss && !options.keep_copy;
    config.follow = options.follow.config();
    let mut runner = Runner::open(config, access, console).await?;

    let source = Source::open(options, console).await?;
    // An import must resume through any node of the list.
    let target_name = options.target.to_string();
    let default_state = || StateFiles::default_path(&source.name, &target_name);
    let state = StateFiles(options.state.clone().unwrap_or_else(default_state));
    let name = format!("{} {target_name}", source.name);
    let record = CutOverRecord::of(&runner.target_ids);
    let plan = runner.plan(source, state, name, record.warning()).await?;
    if let Some(contents) = plan.flushed {
        follow::confirm_flush(&contents, &record, console)?;
    }
    // Both take over SIGINT, and the first also standard input, so they must follow the question.
    match request {
        _ if options.check => {}
        Some(request) => follow::run(&mut runner, request, &record, console, has_switched).await?,
        None => terminal::interruptible(STOPPED, runner.run(|_| {})).await?,
    }
    Ok(runner.conclusion)
}
