//! `shoal restore`: imports the files of a backup, or selects a mode for an archive.

use std::cell::Cell;
use std::fs::File;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Args, Parser};
use shoal_slots::NodeId;

use super::contact::{connect_seed, find_target};
use super::runner::Runner;
use super::snapshot::Snapshot;
use super::source::Source;
use super::state_files::StateFiles;
use super::{Conflicts, STOPPED};
use crate::archive::{self, MetricsOptions, Session, Until, standby};
use crate::backup::apply::{Changes, Selection};
use crate::backup::copies::DISPUTED;
use crate::backup::manifest::{History, Manifest};
use crate::backup::retention;
use crate::console::{Console, ConsoleOptions, PlanStep, Verification};
use crate::remote::{Access, Address, Deployment, Endpoints, Login};
use crate::store::Store;
use crate::terminal::{interruptible, options, plural};

/// Load a backup or an archive into a standalone server or a cluster of any size.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal restore", bin_name = "shoal restore", version)]
pub(crate) struct Options {
    /// A directory or s3://BUCKET/PREFIX that 'shoal backup' has written.
    dest: PathBuf,
    /// Any member of a cluster, or a standalone server.
    node: Endpoints,
    /// With --follow or --promote, further nodes of the standby, as if they followed NODE with commas.
    #[arg(value_name = "OTHER_NODE", requires = "standby")]
    other_nodes: Vec<Address>,
    #[command(flatten)]
    conflicts: Conflicts,
    #[command(flatten)]
    selection: Selection,
    /// Apply only --users or --options, and copy no keys or functions.
    #[arg(long, requires = "settings")]
    skip_data: bool,
    /// If the source has lost its data, restore a backup from after the loss, take the newest state
    /// with --until latest, or delete the standby's keys too with --follow.
    #[arg(long, conflicts_with = "promote")]
    accept_loss: bool,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    verification: Verification,
    #[command(flatten)]
    archive: ArchiveOptions,
    #[command(flatten)]
    login: Login,
}

/// The options for an archive of `shoal backup --follow`.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Archive options")]
#[command(group(
    ArgGroup::new("mode")
        .args(["until", "follow", "promote"])
        .conflicts_with_all(["databases", "users", "options", "save", "skip_data"])
))]
#[command(group(ArgGroup::new("standby").args(["follow", "promote"])))]
struct ArchiveOptions {
    /// Restore the data as of this time: 2026-05-04T13:45:09Z, Unix seconds, or 'latest'.
    #[arg(long, value_name = "TIME")]
    until: Option<Until>,
    /// With --until, restore only the keys that match this glob pattern. May be repeated.
    #[arg(long = "match", value_name = "PATTERN", requires = "until")]
    #[arg(conflicts_with_all = ["follow", "promote", "databases", "users", "options", "save"])]
    patterns: Vec<String>,
    /// With --until, accept a time in a gap. The affected slots get their last earlier state.
    #[arg(long, requires = "until", conflicts_with_all = ["follow", "promote"])]
    allow_stale: bool,
    /// With --until, continue up to the last write before the next FLUSHALL or FLUSHDB.
    #[arg(long, requires = "until", conflicts_with_all = ["follow", "promote"])]
    before_flush: bool,
    /// Keep a standby current. Its nodes need the option 'standby yes'.
    #[arg(long, conflicts_with_all = ["replace", "keep", "map_database"])]
    follow: bool,
    /// Apply the rest of the archive to a standby, and open it for writes.
    #[arg(long, conflicts_with_all = ["replace", "keep", "map_database"])]
    promote: bool,
    /// With --promote, take the standby as it is, without reading the archive. The result is then
    /// not verified.
    #[arg(long, requires = "promote", conflicts_with_all = ["until", "follow"])]
    force: bool,
    /// With --promote, compare all keys with the archive first, however long that takes.
    #[arg(long, requires = "promote", conflicts_with_all = ["until", "follow", "force"])]
    compare: bool,
    /// With --follow, the time between comparisons of all keys with the archive, or 0 for none
    /// [default: 1d].
    #[arg(long, value_name = "DURATION", value_parser = archive::period_or_zero)]
    #[arg(requires = "follow", conflicts_with_all = ["until", "promote"])]
    compare_interval: Option<Duration>,
    #[command(flatten)]
    metrics: MetricsOptions,
}

pub(crate) fn main() -> ExitCode {
    let (options, exit_code) = (options::<Options>(), Cell::new(None));
    let (mode, Conflicts { replace, keep, .. }) = (&options.archive, options.conflicts.clone());
    let console = options.console.verifying(options.verification);
    let code = console.run(async |console| {
        let access = options.login.prepare(options.node.first())?;
        let node = options.node.choose_endpoint(&access).await;
        let session = || Session::new(&options.dest, node, &options.login, console);
        let listed = options.node.iter().map(|listed| &listed.address);
        let listed = listed.filter(|address| **address != node.address);
        let others = &Vec::from_iter(listed.chain(&options.other_nodes).cloned());
        match mode.until {
            Some(until) => {
                let scope = archive::restore::Scope {
                    until,
                    allows_stale: mode.allow_stale,
                    accepts_loss: options.accept_loss,
                    before_flush: mode.before_flush,
                    patterns: &mode.patterns,
                    databases: options.conflicts.database_map()?,
                    replace,
                    keep,
                };
                archive::restore::run(&session()?, &scope).await
            }
            None if mode.follow => {
                let session = session()?;
                let mut config = standby::config(&session, others);
                config.accepts_loss = options.accept_loss;
                config.compare_interval = mode.compare_interval.unwrap_or(config.compare_interval);
                standby::follow(&session, config, &mode.metrics, &exit_code).await
            }
            None if mode.promote => {
                let session = session()?;
                let mut config = standby::config(&session, others);
                (config.force, config.must_compare) = (mode.force, mode.compare);
                standby::promote(&session, config).await
            }
            None => restore(&options, access, &node.address, console).await,
        }
    });
    exit_code.get().unwrap_or(code)
}

async fn restore(
    options: &Options,
    access: Access,
    address: &Address,
    console: &Console,
) -> Result<String, String> {
    let store = &Store::open(&options.dest)?;
    // `shoal backup --keep` does not delete a locked backup.
    let dir = store.path().and_then(|dir| File::open(dir).ok());
    let _lock = dir.inspect(|handle| drop(handle.try_lock_shared()));
    // The newest backup is only named, because it can be of another source, or from after a loss.
    let manifest = Manifest::read_or_suggest(store, || retention::newest(store))?;
    if !options.skip_data
        && !options.accept_loss
        && let Some(text) = History::of(store, &manifest).describe()
    {
        return Err(format!(
            "{text}. Restore that backup, which is in the same directory as this one, or add \
             --accept-loss\nNothing was changed"
        ));
    }
    let settings = options.selection.read(&manifest, store)?;
    let access = options.selection.extend_access(access, &settings);
    let deployment = Deployment::find(&access, address).await?;
    if deployment.is_replica() {
        return Err(format!("{address} is a replica. Specify its primary"));
    }
    let (mut steps, mut warnings, mut copy) = (Vec::new(), Vec::new(), None);
    if !options.skip_data {
        let is_cluster = matches!(deployment, Deployment::Cluster(_));
        let node = find_target(&access, address, !is_cluster).await?;
        let config = options.conflicts.config(&node)?;
        let mut runner = Runner::open(config, access.clone(), console).await?;
        let id = target_id(address, &access, &deployment).await?;
        let state = state_files(&manifest, &id, &runner.target_ids);
        console.progress("Verifying the backup".into());
        let files = manifest.shard_files(store)?;
        let snapshot = tokio::task::spawn_blocking(|| Snapshot::of_shards(files)).await;
        let snapshot = snapshot.map_err(|error| error.to_string())??;
        let keys = plural(snapshot.key_count(), "key", "keys");
        warnings.extend_from_slice(&snapshot.warnings);
        let source = Source::of_files(manifest.id(), snapshot);
        let plan = runner.plan(source, state, String::new(), None).await?;
        let target = match deployment {
            Deployment::Cluster(_) => "cluster",
            Deployment::Standalone(..) => "server",
        };
        let created = manifest.created.escape_debug();
        let text =
            format!("Copy {keys} and the functions from the backup of {created} to the {target}");
        steps.push(PlanStep::new("restore", text));
        warnings.extend(manifest.disputed.then(|| DISPUTED.into()));
        let warning = format!("Keys that are in the {target} and in the backup are overwritten");
        warnings.extend(options.conflicts.replace.then_some(warning));
        if plan.keeps_existing && !options.conflicts.keep {
            let text = "Existing keys are kept, as in the interrupted run. To overwrite them, add \
                        --replace";
            warnings.push(text.into());
        }
        copy = Some(runner);
    }
    let changes = Changes::plan(&options.selection, &settings, &access, &deployment).await?;
    steps.extend(changes.steps());
    warnings.extend(changes.warnings.iter().cloned());
    if steps.is_empty() {
        warnings.iter().for_each(|warning| console.warn(warning));
        return Ok("Nothing to do".into());
    }
    if let Some(ending) = console.confirm(&steps, &warnings)? {
        return Ok(ending);
    }
    // The data comes first, because the backup's users and options may not permit the copy.
    if let Some(runner) = copy {
        console.begin(&steps[0]);
        interruptible(STOPPED, run(runner, console)).await?;
        if manifest.disputed {
            console.unverified(DISPUTED);
        }
    }
    let applied = interruptible("Stopped", changes.apply(&access, console)).await;
    applied.map_err(|why| format!("{why}\nTo continue, run the command again with --skip-data"))?;
    Ok("The backup is restored".into())
}

/// Returns the node ID or the run ID of the server at `address`.
async fn target_id(
    address: &Address,
    access: &Access,
    deployment: &Deployment,
) -> Result<String, String> {
    if let Deployment::Standalone(_, info) = deployment {
        return Ok(info.get("run_id").unwrap_or_default().to_owned());
    }
    let (mut client, _) = connect_seed(access, address).await?;
    let id = client.query(&["CLUSTER", "MYID"]).await;
    id.map_err(|failure| format!("{address}: {failure}"))
}

/// Returns the state files for the server `id`, or those of an interrupted run through another of the
/// `members`. The saved progress must apply neither to another backup in the same directory, nor to
/// another cluster at the same address.
fn state_files(manifest: &Manifest, id: &str, members: &[NodeId]) -> StateFiles {
    let path_of = |id| StateFiles::default_path(&manifest.id(), id);
    let ids = std::iter::once(id).chain(members.iter().map(NodeId::as_str));
    let existing = ids.map(path_of).find(|path| path.exists());
    StateFiles(existing.unwrap_or_else(|| path_of(id)))
}

/// Runs the import, and reports its progress in JSON.
async fn run(mut runner: Runner<'_>, console: &Console) -> Result<(), String> {
    runner.run(|report| report.show_json()).await?;
    console.flush_progress();
    Ok(())
}
