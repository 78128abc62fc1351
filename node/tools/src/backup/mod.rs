//! `shoal backup`: saves one RDB file per shard, and a manifest.

mod download;
pub(crate) mod manifest;

use std::cell::Cell;
use std::fs::{DirBuilder, File, TryLockError};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use futures_util::future::try_join_all;
use indicatif::HumanBytes;
use shoal_lifecycle::{Cluster, Node};
use shoal_platform::error_text;
use shoal_slots::SlotSet;
use tokio::time::Instant;

use crate::console::{Console, ConsoleOptions, PlanStep};
use crate::remote::{Access, Client, Endpoint, Login, may_retry, survey};
use crate::terminal::{interruptible, options, plural};
use manifest::{Manifest, Shard};

/// The longest wait for a replica to receive the writes from before the backup.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Save the keys and functions of all shards to a directory, from replicas where possible.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal backup", bin_name = "shoal backup", version)]
pub(crate) struct Options {
    /// Any member of the cluster.
    node: Endpoint,
    /// The directory to create. It must not hold a complete backup.
    dir: PathBuf,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    login: Login,
}

/// A shard, and the node whose snapshot is saved.
struct Part<'a> {
    primary: &'a Node,
    source: &'a Node,
    file: String,
    received: Cell<u64>,
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    (options.console).run(async |console| back_up(&options, console).await)
}

async fn back_up(options: &Options, console: &Console) -> Result<String, String> {
    let (access, dir) = (options.login.prepare(&options.node)?, &options.dir);
    check_unused(dir)?;
    let planned = survey(&access, &options.node.address).await?;
    if let Some(ending) = console.confirm(&steps(&parts(&planned)?, dir), &[])? {
        return Ok(ending);
    }
    let stopped = "Stopped. The backup is incomplete; run the same command again";
    interruptible(stopped, save_all(&access, options, console)).await
}

async fn save_all(access: &Access, options: &Options, console: &Console) -> Result<String, String> {
    let dir = &options.dir;
    let _lock = lock(dir)?;
    let created = jiff::Timestamp::now().strftime("%FT%TZ").to_string();
    let before = survey(access, &options.node.address).await?;
    let parts = parts(&before)?;
    steps(&parts, dir)
        .iter()
        .for_each(|step| console.begin(step));
    let total = || HumanBytes(parts.iter().map(|part| part.received.get()).sum());
    let report = || console.progress(format!("{} received", total()));
    let shards = try_join_all(parts.iter().map(|part| save(access, part, dir, report))).await?;

    // The snapshots are from different moments, so a key that moved in between could be in none.
    let after = survey(access, &options.node.address).await?;
    let layout =
        |parts: &[Part<'_>]| Vec::from_iter(parts.iter().map(|it| it.primary.slots.clone()));
    if layout(&self::parts(&after)?) != layout(&parts) {
        return Err("Slots have moved during the backup. Run the command again".into());
    }
    let written = Manifest::new(created, shards).write(dir);
    written.map_err(|error| format!("{}: {}", dir.display(), error_text(&error)))?;
    let count = plural(parts.len() as u64, "shard", "shards");
    Ok(format!("Saved {count} ({}) to {}", total(), dir.display()))
}

fn check_unused(dir: &Path) -> Result<(), String> {
    match dir.join(manifest::FILE_NAME).exists() {
        true => Err(format!(
            "{} already holds a backup. Choose another directory",
            dir.display()
        )),
        false => Ok(()),
    }
}

/// Creates the directory, and locks it against a concurrent backup until the result is dropped.
fn lock(dir: &Path) -> Result<File, String> {
    let with_path = |error| format!("{}: {}", dir.display(), error_text(&error));
    let created = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    let handle = created.and_then(|()| File::open(dir)).map_err(with_path)?;
    // Proceed on a file system without locks.
    if let Err(TryLockError::WouldBlock) = handle.try_lock() {
        return Err(format!("Another backup is writing to {}", dir.display()));
    }
    check_unused(dir).map(|()| handle)
}

/// Returns the shards in the order of their slots.
fn parts(cluster: &Cluster) -> Result<Vec<Part<'_>>, String> {
    let owners = cluster.nodes().iter().filter(|node| !node.slots.is_empty());
    let mut owners = Vec::from_iter(owners);
    owners.sort_by_key(|node| node.slots.first());
    let (mut parts, mut covered) = (Vec::new(), SlotSet::new());
    for (primary, number) in owners.into_iter().zip(1..) {
        let address = &primary.address;
        if !primary.is_up() {
            return Err(format!(
                "The primary {address} does not reply. Run 'shoal doctor'"
            ));
        }
        if primary.has_open_slots() || primary.slots.intersects(&covered) {
            return Err(format!(
                "{address} is migrating slots. Run the command again afterwards"
            ));
        }
        covered.union_with(&primary.slots);
        let replicas = cluster.replicas_of(primary.id).filter(|it| it.is_synced());
        parts.push(Part {
            primary,
            source: replicas.max_by_key(|it| it.offset()).unwrap_or(primary),
            file: format!("shard-{number}.rdb"),
            received: Cell::new(0),
        });
    }
    match SlotSet::full().difference(&covered) {
        missing if missing.is_empty() => Ok(parts),
        missing => Err(format!(
            "Slots {missing} have no owner, so the backup would be incomplete"
        )),
    }
}

fn steps(parts: &[Part<'_>], dir: &Path) -> Vec<PlanStep> {
    let step = |part: &Part<'_>| {
        let role = part.source.primary.map_or("primary", |_| "replica");
        let (keys, path) = (
            plural(part.primary.keys(), "key", "keys"),
            dir.join(&part.file),
        );
        let text = format!(
            "Save {keys} from the {role} {} to {}",
            part.source.address,
            path.display()
        );
        PlanStep::new("save-shard", text)
            .with("node", &part.source.address)
            .with("slots", &part.primary.slots)
    };
    parts.iter().map(step).collect()
}

async fn save(
    access: &Access,
    part: &Part<'_>,
    dir: &Path,
    report: impl Fn(),
) -> Result<Shard, String> {
    let (address, path) = (&part.source.address, dir.join(&part.file));
    let failed = |reason: String| format!("{address}: {reason}. The backup is incomplete");
    let client = Client::connect(access, &address.into()).await;
    let mut client = client.map_err(|failure| failed(failure.to_string()))?;
    if part.source.id != part.primary.id {
        catch_up(&mut client, part.primary.offset())
            .await
            .map_err(failed)?;
    }
    let mut file = File::options();
    let file = file
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&path);
    let mut file = file.map_err(|error| format!("{}: {}", path.display(), error_text(&error)))?;
    let progress = |bytes| {
        part.received.set(bytes);
        report();
    };
    let (bytes, sha256) =
        (download::download(client, &mut file, progress).await).map_err(failed)?;
    Ok(Shard {
        file: part.file.clone(),
        slots: part.primary.slots.to_string(),
        node: address.to_string(),
        bytes,
        sha256,
    })
}

/// Waits until a replica has applied its primary's stream up to `offset`.
async fn catch_up(replica: &mut Client, offset: u64) -> Result<(), String> {
    let deadline = Instant::now() + CATCH_UP_TIMEOUT;
    loop {
        let info = replica.info(&["INFO", "replication"]).await;
        let info = info.map_err(|failure| failure.to_string())?;
        if info.number("master_repl_offset") >= Some(offset) {
            return Ok(());
        }
        if !may_retry(deadline, POLL).await {
            return Err("the replica does not catch up with its primary".into());
        }
    }
}
