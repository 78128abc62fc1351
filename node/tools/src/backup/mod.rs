//! `shoal backup`: saves one RDB file per shard, the ACL users and options, and a manifest.

pub(crate) mod apply;
pub(crate) mod checked;
pub(crate) mod copies;
mod destination;
mod download;
mod history;
mod inspect;
mod loss;
pub(crate) mod manifest;
pub(crate) mod retention;
mod settings;

use std::cell::Cell;
use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{ArgGroup, Parser};
use futures_util::future::{join_all, try_join_all};
use indicatif::HumanBytes;
use jiff::Timestamp;
use serde_json::json;
use shoal_archive::Lineage;
use shoal_lifecycle::Cluster;
use shoal_slots::{NodeId, SlotSet};
use tokio::time::Instant;

use crate::archive::{self, MetricsOptions, Session};
use crate::console::{Console, ConsoleOptions, PlanStep, Verification};
use crate::remote::sentinels::{Lookup, SentinelOptions};
use crate::remote::{
    Access, Address, Client, Deployment, Endpoints, Login, bypass_proxy, may_retry,
};
use crate::store::Store;
use crate::terminal::{interruptible, options, plural};
use destination::{Destination, check_unused};
use history::Series;
use inspect::Mode;
use manifest::{History, KeyCount, Manifest, Origin, Shard};
use retention::Outcome;

/// The longest wait for a replica to receive the writes from before the backup.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(50);

/// Save the keys, functions, ACL users and options to a directory or S3, from replicas where
/// possible.
#[derive(Clone, Parser)]
#[command(name = "shoal backup", bin_name = "shoal backup", version)]
#[command(
    override_usage = "shoal backup [OPTIONS] <NODE> <DEST>\n       shoal backup --list <DEST>\n       \
    shoal backup --verify <DEST>"
)]
#[command(group(
    ArgGroup::new("inspection")
        .args(["list", "verify"])
        .conflicts_with_all(["node", "keep", "follow", "keep_for", "interval"])
))]
pub(crate) struct Options {
    /// Any member of a cluster, or a standalone server. With --follow, also a Sentinel.
    #[arg(required_unless_present = "inspection")]
    node: Option<Endpoints>,
    /// The directory to create, or s3://BUCKET/PREFIX. It must not hold a complete backup.
    #[arg(required_unless_present = "inspection")]
    dest: Option<PathBuf>,
    /// Write the backup to a new subdirectory of DEST. Then delete the earlier backups of the same
    /// source there, so that this many remain.
    #[arg(long, value_name = "COUNT")]
    keep: Option<NonZeroUsize>,
    /// Save only the keys and functions, without the ACL users and options.
    #[arg(long, conflicts_with_all = ["follow", "inspection"])]
    skip_settings: bool,
    /// Keep a continuous archive in DEST, which can be restored to any second. Runs until stopped.
    #[arg(long, conflicts_with = "keep")]
    follow: bool,
    /// With --follow, delete the history that is older than this, such as 7d [default: keep all].
    #[arg(long, value_name = "DURATION", value_parser = archive::period)]
    #[arg(requires = "follow", conflicts_with = "keep")]
    keep_for: Option<Duration>,
    /// With --follow, the time between uploads, from 1s to 30s. A longer one needs fewer requests,
    /// but a disaster loses more writes [default: 2s].
    #[arg(long, value_name = "DURATION", value_parser = archive::interval)]
    #[arg(requires = "follow", conflicts_with = "keep")]
    interval: Option<Duration>,
    /// Show the backups, or the restorable periods, the gaps and the flushes of an archive.
    #[arg(long, value_name = "DEST")]
    list: Option<PathBuf>,
    /// Read all files of the backups or the archive, and fail if one is missing or damaged.
    #[arg(long, value_name = "DEST")]
    verify: Option<PathBuf>,
    #[command(flatten)]
    metrics: MetricsOptions,
    #[command(flatten)]
    console: ConsoleOptions,
    #[command(flatten)]
    verification: Verification,
    #[command(flatten)]
    login: Login,
    #[command(flatten)]
    sentinel: SentinelOptions,
}

/// A shard, and the node whose snapshot is saved.
struct Part {
    /// The shard's primary, or the standalone server.
    primary: Address,
    primary_id: Option<NodeId>,
    source: Address,
    /// The ID of `source` in a cluster.
    source_id: Option<NodeId>,
    is_from_replica: bool,
    /// The number of nodes that could be `source`.
    copies: u64,
    /// Whether the cluster lists any replica of the shard, even one that is down.
    has_replicas: bool,
    /// The replication offset that `source` must reach first, if it is not `primary`.
    offset: Option<u64>,
    slots: SlotSet,
    count: KeyCount,
    file: String,
    received: Cell<u64>,
}

impl Part {
    fn use_primary(&mut self) {
        self.source = self.primary.clone();
        self.source_id = self.primary_id;
        self.is_from_replica = false;
        self.offset = None;
    }
}

pub(crate) fn main() -> ExitCode {
    let options: Options = options();
    let console = options.console.verifying(options.verification);
    console.run(async |console| back_up(&options, console).await)
}

async fn back_up(options: &Options, console: &Console) -> Result<String, String> {
    let (Some(nodes), Some(dest)) = (&options.node, &options.dest) else {
        let (location, mode) = match &options.verify {
            Some(location) => (location, Mode::Verify),
            None => (
                options.list.as_ref().ok_or("Specify NODE and DEST")?,
                Mode::List,
            ),
        };
        return inspect::run(&Store::open(location)?, mode, console).await;
    };
    let access = options.login.prepare(nodes.first())?;
    let source = nodes.choose_endpoint(&access).await.clone();
    let lookup = Lookup {
        options: &options.sentinel,
        source: &source,
        access: &access,
        prepare: &|it| options.login.prepare(it),
    };
    let mut sentinels = match options.follow {
        true => lookup.any(|text| console.warn(text)).await?,
        false if options.sentinel.is_given() => lookup.named().await?,
        false => None,
    };
    let mut node = source.clone();
    node.address = match &mut sentinels {
        Some(sentinels) => sentinels.confirmed_primary().await?,
        None => bypass_proxy(&access, &node.address).await?,
    };
    if options.follow {
        let session = Session::new(dest, &node, &options.login, console)?;
        let Options {
            keep_for,
            interval,
            metrics,
            ..
        } = options;
        return archive::archiver::run(&session, &lookup, sentinels, *keep_for, *interval, metrics)
            .await;
    }
    let node = &node.address;
    let (parent, name) = (Store::open(dest)?, retention::name(Timestamp::now()));
    check_unused(&parent)?;
    let dir = match options.keep {
        Some(_) => parent.join(&name),
        None => parent.clone(),
    };
    let planned = Deployment::find(&access, node).await?;
    let mut steps = steps(&parts(&planned)?, &dir);
    steps.extend(settings_step(options));
    let pruning = options.keep.map(|keep| {
        let text = format!("Delete all but the newest {keep} of this source's backups in {parent}");
        (keep, PlanStep::new("prune", text))
    });
    steps.extend(pruning.iter().map(|(_, step)| step.clone()));
    if let Some(ending) = console.confirm(&steps, &[])? {
        return Ok(ending);
    }
    let stopped = "Stopped. The backup is incomplete; run the same command again";
    // An earlier backup that is unreadable, as in cold storage, must not prevent all later ones.
    let series = options.keep.and_then(|_| {
        let report = |reason: &String| {
            console.unverified(&format!(
                "Cannot compare this backup with the earlier ones: {reason}"
            ));
        };
        Series::before(&parent, &name).inspect_err(report).ok()
    });
    let saving = save_all(&access, node, options, &dir, series.as_ref(), console);
    let (summary, saved) = interruptible(stopped, saving).await?;
    if let Some(text) = (saved.history.as_ref()).and_then(History::describe) {
        console.warn(&format!(
            "{text}. Until you delete that backup, a restore of any later one needs --accept-loss"
        ));
    }
    if saved.disputed {
        return Err(format!(
            "{summary}. {}. No earlier backup was deleted. Run 'shoal doctor'",
            copies::DISPUTED
        ));
    }
    if let Some((keep, step)) = pruning {
        if saved.unverified {
            return Ok(format!("No earlier backup was deleted. {summary}"));
        }
        console.begin(&step);
        let report = |dir: &Store, outcome| match outcome {
            Outcome::Deleted => console.emit(
                json!({"event": "deleted", "dir": dir.to_string()}),
                &format!("     Deleted {dir}"),
            ),
            Outcome::KeptBeforeLoss => console.warn(&format!(
                "{dir} is the last backup before the source lost the data of a shard, probably in \
                 a restart. It stays until you delete it"
            )),
        };
        for dir in retention::interrupted(&parent, &name) {
            console.warn(&format!(
                "{dir} has no manifest, and cannot be restored. Delete it, unless a backup is still \
                 writing to it"
            ));
        }
        retention::prune(&parent, &name, &saved, keep, report).map_err(|reason| {
            format!("{summary}, but cannot delete an earlier backup: {reason}")
        })?;
    }
    Ok(summary)
}

/// Writes a complete backup to `dir`, which may continue a `series`. Returns a summary and the
/// manifest.
async fn save_all(
    access: &Access,
    node: &Address,
    options: &Options,
    dir: &Store,
    series: Option<&Series>,
    console: &Console,
) -> Result<(String, Manifest), String> {
    let destination = Destination::open(dir, options.keep.is_some())?;
    let created = Timestamp::now().strftime("%FT%TZ").to_string();
    let before = Deployment::find(access, node).await?;
    let mut parts = parts(&before)?;
    let checks = parts
        .iter_mut()
        .map(|part| copies::check(access, part, console));
    let is_disputed = join_all(checks).await.contains(&true);
    steps(&parts, dir)
        .iter()
        .for_each(|step| console.begin(step));
    let total = || parts.iter().map(|part| part.received.get()).sum::<u64>();
    let report = || {
        let text = format!("{} received", HumanBytes(total()));
        console.progress_with(text, json!({"received_bytes": total()}));
    };
    let saves = parts
        .iter()
        .map(|part| save(access, part, &destination, report));
    let mut shards = try_join_all(saves).await?;
    report();
    console.flush_progress();

    // The snapshots are from different moments, so a key that moved in between could be in none.
    let after = Deployment::find(access, node).await?;
    let after = self::parts(&after)?;
    if !after
        .iter()
        .map(|it| &it.slots)
        .eq(parts.iter().map(|it| &it.slots))
    {
        return Err("Slots have moved during the backup. Run the command again".into());
    }
    for (shard, part) in shards.iter_mut().zip(&after) {
        shard.after = Some(part.count.clone());
    }
    let mut manifest = Manifest::new(created, origin(&before), shards);
    let is_empty = |parts: &[Part]| parts.iter().all(|it| it.count.keys == 0);
    manifest.empty = is_empty(&parts) || is_empty(&after);
    manifest.disputed = is_disputed;
    manifest.history = series.map(|series| series.history_of(&manifest));
    if let Some(step) = settings_step(options) {
        console.begin(&step);
        let primaries = Vec::from_iter(after.into_iter().map(|part| part.primary));
        settings::save(access, &primaries, &destination, &mut manifest, console).await?;
    }
    manifest.unverified = console.lacks_verification();
    destination.complete(&manifest)?;
    let (count, size) = (
        plural(parts.len() as u64, "shard", "shards"),
        HumanBytes(total()),
    );
    Ok((format!("Saved {count} ({size}) to {dir}"), manifest))
}

fn origin(deployment: &Deployment) -> Origin {
    match deployment {
        Deployment::Cluster(cluster) => {
            Origin::Cluster(cluster.nodes().iter().map(|it| it.id.to_string()).collect())
        }
        Deployment::Standalone(address, _) => {
            // Several machines may write to one directory, each from its own loopback address.
            let (mut address, system) = (address.clone(), rustix::system::uname());
            let ip = address.host.parse::<IpAddr>();
            if address.host == "localhost" || ip.is_ok_and(|ip| ip.is_loopback()) {
                let machine = system.nodename().to_string_lossy();
                address.host = format!("{}@{machine}", address.host);
            }
            Origin::Server(address.to_string())
        }
    }
}

/// Returns the shards in the order of their slots. A standalone server is one shard.
fn parts(deployment: &Deployment) -> Result<Vec<Part>, String> {
    match deployment {
        Deployment::Cluster(cluster) => cluster_parts(cluster),
        Deployment::Standalone(address, info) => Ok(vec![Part {
            primary: address.clone(),
            source: address.clone(),
            primary_id: None,
            source_id: None,
            is_from_replica: deployment.is_replica(),
            copies: 1,
            has_replicas: false,
            offset: None,
            slots: SlotSet::full(),
            count: KeyCount {
                // A replica follows a primary that has restarted empty, without a restart of its own.
                holder: match deployment.is_replica() {
                    true => info.get("master_replid").unwrap_or_default().into(),
                    false => info.get("run_id").unwrap_or_default().into(),
                },
                keys: info.key_count(),
                empty_start_ms: info.number(Lineage::EMPTY_START_FIELD),
            },
            file: "shard-1.rdb".into(),
            received: Cell::new(0),
        }]),
    }
}

fn cluster_parts(cluster: &Cluster) -> Result<Vec<Part>, String> {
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
        let replicas = Vec::from_iter(replicas);
        let replica = replicas.iter().copied().max_by_key(|it| it.offset());
        parts.push(Part {
            primary: address.into(),
            primary_id: Some(primary.id),
            source: (&replica.unwrap_or(primary).address).into(),
            source_id: Some(replica.unwrap_or(primary).id),
            is_from_replica: replica.is_some(),
            copies: 1 + replicas.len() as u64,
            has_replicas: cluster.replicas_of(primary.id).next().is_some(),
            offset: replica.map(|_| primary.offset()),
            slots: primary.slots.clone(),
            count: KeyCount {
                holder: primary.run_id().into(),
                keys: primary.keys(),
                empty_start_ms: primary.empty_start_ms(),
            },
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

/// Returns one step per shard.
fn steps(parts: &[Part], dir: &Store) -> Vec<PlanStep> {
    let step = |part: &Part| {
        let role = if part.is_from_replica {
            "replica"
        } else {
            "primary"
        };
        let (keys, source) = (plural(part.count.keys, "key", "keys"), &part.source);
        // In S3, the file's name depends on the run.
        let path = dir.path().map_or(dir.clone(), |_| dir.join(&part.file));
        let text = format!("Save {keys} from the {role} {source} to {path}");
        PlanStep::new("save-shard", text)
            .with("node", &part.source)
            .with("slots", &part.slots)
    };
    parts.iter().map(step).collect()
}

fn settings_step(options: &Options) -> Option<PlanStep> {
    let step = PlanStep::new("save-settings", "Save the ACL users and the options");
    (!options.skip_settings).then_some(step)
}

async fn save(
    access: &Access,
    part: &Part,
    destination: &Destination,
    report: impl Fn(),
) -> Result<Shard, String> {
    let address = &part.source;
    let failed = |reason: String| format!("{address}: {reason}. The backup is incomplete");
    let client = Client::connect(access, address).await;
    let mut client = client.map_err(|failure| failed(failure.to_string()))?;
    if let Some(id) = part.source_id {
        let checked = client.check_identity(id).await;
        checked.map_err(|failure| failed(failure.to_string()))?;
    }
    if let Some(offset) = part.offset {
        catch_up(&mut client, offset).await.map_err(failed)?;
    }
    let (name, file) = destination.create(&part.file)?;
    let progress = |bytes| {
        part.received.set(bytes);
        report();
    };
    let downloaded = download::download(client, file, progress).await;
    let (bytes, sha256) = downloaded.map_err(|error| match error {
        download::Error::Node(reason) => failed(reason),
        download::Error::File(error) => destination.describe(&name, &error),
    })?;
    Ok(Shard {
        file: name,
        slots: part.slots.to_string(),
        node: address.to_string(),
        bytes,
        sha256,
        before: Some(part.count.clone()),
        after: None,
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
