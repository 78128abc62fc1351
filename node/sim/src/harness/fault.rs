//! The faults of machines, disks, clocks and the network, and their repairs.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{DiskFault, Draw, EXACT, Jump, Loss, SimError, World};

use super::cluster::{Cluster, INCARNATION_FILE, Removed};
use super::damage::{corrupt, essential_files, flip_bit, has_renamed_files};
use super::setup::Caution;
use super::survival::{may_crash, may_lose_data, may_remove};

/// A number above those of all machines, including the ones that are added later.
const HOSTS_MAX: u32 = 36;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    Crash,
    CrashShard,
    /// The power of one machine or of all machines fails.
    PowerLoss,
    /// Crashes and starts the nodes of a shard whose files are complete.
    RestartShard,
    Shutdown,
    /// Kills a node, and deletes a random subset of its files.
    LoseFiles,
    TruncateFile,
    /// Kills a managed node, and corrupts a file that it needs to start.
    DamageFile,
    /// Restarts a node without its cluster record, as after a downgrade and an upgrade.
    LoseRecord,
    /// Kills a managed node, and empties its disk.
    Wipe,
    /// Switches a managed node's machine off for good.
    Destroy,
    FailDisk,
    /// Gives a disk a capacity that its next files may exceed.
    LimitDisk,
    SlowDisks,
    /// Starts a slow snapshot on each node of a shard. They place no keys until it ends.
    SlowSnapshots,
    /// Slows the snapshots and the slot exports of all nodes.
    SlowCopies,
    StallDisk,
    StallReplication,
    ResetReplication,
    /// Resets most of a node's connections to other nodes.
    ResetConnections,
    StallProcess,
    DelayControlPlane,
    Partition,
    /// Cuts or slows single links, often in one direction.
    CutLink,
    /// Delays and drops packets until the end of the faults.
    DegradeNetwork,
    JumpClock,
    DriftClock,
    /// Kills, freezes or partitions a proxy.
    DisturbProxy,
}

impl Fault {
    /// Records which machines the fault disturbs until `end`, if it was injected at `victim`.
    pub(super) fn note(self, cluster: &mut Cluster, victim: HostId, end: Duration) {
        use Fault::*;
        let hosts = match self {
            SlowSnapshots | SlowCopies | ResetReplication | DisturbProxy => return,
            Partition | CutLink | ResetConnections | DegradeNetwork | SlowDisks => cluster.hosts(),
            _ => vec![victim],
        };
        // Only the recovery is sure to end these.
        let is_lasting = matches!(self, LimitDisk | DegradeNetwork | DelayControlPlane);
        let end = match self {
            _ if is_lasting => Duration::MAX,
            // The nodes reconnect by themselves.
            ResetConnections => cluster.world.elapsed() + cluster.setup.node_timeout() / 2,
            // An operation that has begun before the repair stays slow.
            SlowDisks => end + cluster.world.disk_delay(),
            _ => end,
        };
        cluster.note_fault_until(&hosts, end);
        cluster.memory.ignore_sizes();
        let start = match self {
            LoseFiles | TruncateFile | DamageFile => Duration::ZERO,
            FailDisk | LimitDisk | SlowDisks | StallDisk => cluster.world.elapsed(),
            _ => return,
        };
        for host in hosts {
            let first = cluster.machine_mut(host).disk_faulted.get_or_insert(start);
            *first = start.min(*first);
        }
    }

    /// Injects the fault at `host` or around it. Returns the machines to repair later, which are
    /// none if the run does not allow the fault now.
    pub(super) fn apply(
        self,
        cluster: &mut Cluster,
        host: HostId,
        draw: &mut Draw,
    ) -> Result<Vec<HostId>, SimError> {
        let mut victims = match self {
            Self::CrashShard | Self::RestartShard | Self::SlowSnapshots => cluster.shard_of(host),
            Self::PowerLoss if draw.one_in(2) => cluster.hosts(),
            Self::StallReplication | Self::ResetReplication => vec![cluster.replica_near(host)],
            Self::Crash | Self::Wipe | Self::Destroy | Self::StallProcess | Self::Partition
                if cluster.machine(host).zone.is_some() && draw.one_in(3) =>
            {
                cluster.count("scope: a zone");
                cluster.hosts_where(|_, it| it.zone == cluster.machine(host).zone)
            }
            Self::Partition if draw.one_in(4) => cluster.shard_of(host),
            _ => vec![host],
        };
        if self == Self::Partition {
            partition(cluster, &victims, draw);
            return Ok(vec![host]);
        }
        // A managed cluster survives the loss of a zone as a whole, or not at all.
        let is_joint = cluster.setup.management.is_some();
        if is_joint && !self.is_allowed(cluster, &victims, draw) {
            return Ok(Vec::new());
        }
        for host in core::mem::take(&mut victims) {
            if is_joint || self.is_allowed(cluster, &[host], draw) {
                self.apply_to(cluster, host, draw)?;
                victims.push(host);
            }
        }
        Ok(victims)
    }

    fn is_allowed(self, cluster: &Cluster, victims: &[HostId], draw: &mut Draw) -> bool {
        match self {
            Self::Crash | Self::CrashShard | Self::PowerLoss => may_crash(cluster, victims, draw),
            Self::RestartShard => victims.iter().all(|it| cluster.has_claim(*it)),
            // The loss of a damaged file would bring back a node that the run has given up.
            Self::LoseFiles | Self::TruncateFile => {
                !victims.iter().any(|host| cluster.damage.is_watched(*host))
                    && may_lose_data(cluster, victims, draw)
            }
            Self::Wipe | Self::Destroy => may_remove(cluster, victims, draw),
            Self::DamageFile => {
                let is_intact = |host: &HostId| {
                    cluster.is_member(*host) && !has_renamed_files(&cluster.world, *host)
                };
                victims.iter().all(is_intact) && may_remove(cluster, victims, draw)
            }
            // Two such faults could leave no record at all.
            Self::LoseRecord => cluster.totals.get("fault: LoseRecord") == 0,
            Self::DisturbProxy => !cluster.proxies.is_empty(),
            _ => true,
        }
    }

    fn apply_to(
        self,
        cluster: &mut Cluster,
        host: HostId,
        draw: &mut Draw,
    ) -> Result<(), SimError> {
        let world = &mut cluster.world;
        match self {
            Self::Crash | Self::CrashShard => {
                let loss = draw.pick(&[Loss::Nothing, Loss::Unsynced, Loss::Torn]);
                cluster.crash(host, loss);
            }
            Self::PowerLoss => {
                world.tear_nodes_conf(host);
                cluster.crash(host, Loss::Torn);
            }
            Self::RestartShard => {
                cluster.crash(host, Loss::Nothing);
                cluster.start(host)?;
            }
            Self::Shutdown => shut_down(cluster, host, draw),
            Self::LoseFiles => lose_files(cluster, host, draw),
            Self::TruncateFile => truncate_file(cluster, host, draw),
            Self::DamageFile => damage_file(cluster, host, draw),
            Self::LoseRecord => {
                cluster.crash(host, Loss::Nothing);
                let text = cluster.world.nodes_conf(host).unwrap_or_default();
                if let Some((rest, _)) = text.split_once(" clusterRecord ") {
                    cluster.world.replace_disk(host, Some(format!("{rest}\n")));
                }
                cluster.start(host)?;
            }
            Self::Wipe => cluster.wipe(host),
            Self::Destroy => cluster.switch_off(host),
            Self::FailDisk if draw.one_in(4) => world.fail_nodes_conf_saves(host, true),
            Self::FailDisk => {
                // With a random amount of free space, the disk fills up in the middle of a command.
                let room = draw.below(4000) as usize;
                let full = DiskFault::Full { room };
                world.set_disk_fault(host, Some(draw.pick(&[DiskFault::Broken, full, full])));
                if draw.one_in(2) {
                    cluster.send(host, draw.pick(&["BGSAVE", "BGREWRITEAOF"]));
                }
            }
            Self::LimitDisk => {
                let files = world.files(host);
                let used = world.disk_used(host);
                let data = files.iter().filter(|it| !it.0.ends_with(".reserve"));
                let room = draw.below(2 * data.map(|it| it.1 as u32).sum::<u32>() + 2000) as usize;
                world.limit_disk(host, Some(used + room));
            }
            Self::SlowDisks => {
                world.set_disk_delay(Duration::from_millis((500 + draw.below(4500)).into()))
            }
            Self::SlowSnapshots => {
                set_key_delay(world, host, "20000");
                cluster.send(host, cluster.setup.snapshot_command());
            }
            Self::SlowCopies => set_key_delays(world, "10000"),
            Self::ResetConnections => world.reset_connections(host, || !draw.one_in(3))?,
            Self::StallDisk => world.suspend_disk(host),
            Self::StallReplication => world.suspend_replication(host),
            Self::ResetReplication => world.reset_replication_link(host)?,
            Self::StallProcess if draw.one_in(3) => world.suspend_data_plane(host),
            Self::StallProcess => world.suspend_process(host),
            Self::DelayControlPlane => cluster.delay_control_plane(host, draw.below(200)),
            Self::Partition => partition(cluster, &[host], draw),
            Self::CutLink => cut_link(cluster, host, draw),
            Self::DegradeNetwork => {
                let (delay, loss) = draw.pick(&[(2, 1), (10, 3), (30, 3), (50, 10)]);
                *world.network_mut().faults_mut() = draw.network_faults(delay, loss);
            }
            Self::JumpClock => {
                let by = Duration::from_secs(draw.pick(&[1, 60, 86_400]));
                world.set_clock(host, draw.pick(&[Jump::Forward(by), Jump::Back(by)]));
            }
            Self::DriftClock => {
                let slowest = cluster.setup.slowest_clock.unwrap_or(EXACT);
                let between = slowest + draw.below(EXACT - slowest + 1);
                world.set_clock_rate(host, draw.pick(&[slowest, EXACT, between]));
            }
            Self::DisturbProxy => {
                let index = draw.below(cluster.proxies.len() as u32) as usize;
                let proxy = &mut cluster.proxies[index];
                match draw.below(4) {
                    0 => proxy.kill(world),
                    1 => proxy.freeze(world, cluster.setup.node_timeout() * draw.below(200) / 100),
                    _ => world.network_mut().isolate(proxy.host, [host]),
                }
            }
        }
        cluster.ledger.excuse(&cluster.world);
        Ok(())
    }

    /// Ends the fault at `host`. Returns `false` if it is too early for that.
    pub(super) fn repair(self, cluster: &mut Cluster, host: HostId) -> Result<bool, SimError> {
        let world = &mut cluster.world;
        match self {
            Self::Shutdown if world.data(host).is_some_and(|it| it.is_shutting_down()) => {
                return Ok(false);
            }
            Self::FailDisk => {
                world.set_disk_fault(host, None);
                retry_snapshot(cluster, host);
            }
            Self::SlowDisks => world.set_disk_delay(cluster.setup.options.disk_delay),
            Self::SlowSnapshots => set_key_delay(world, host, "0"),
            Self::SlowCopies => set_key_delays(world, "0"),
            Self::StallDisk => world.resume_disk(host)?,
            Self::StallReplication => world.resume_replication(host)?,
            Self::StallProcess => world.resume_process(host)?,
            Self::Partition | Self::CutLink | Self::DisturbProxy => world.network_mut().heal(),
            _ => {}
        }
        let stops_node = matches!(
            self,
            Self::Crash
                | Self::CrashShard
                | Self::PowerLoss
                | Self::Shutdown
                | Self::LoseFiles
                | Self::TruncateFile
                | Self::DamageFile
                | Self::Wipe
                | Self::FailDisk
                | Self::LimitDisk
        );
        if stops_node {
            cluster.start(host)?;
        }
        Ok(true)
    }
}

/// Ends all faults, and starts the nodes that are down.
pub(super) fn repair_all(cluster: &mut Cluster) -> Result<(), SimError> {
    let world = &mut cluster.world;
    *world.network_mut().faults_mut() = cluster.setup.options.faults;
    world.network_mut().heal();
    world.set_disk_delay(cluster.setup.options.disk_delay);
    cluster.proxies.iter_mut().for_each(|it| it.repair());
    for host in cluster.hosts() {
        let now = cluster.world.elapsed();
        let machine = cluster.machine_mut(host);
        machine.lag.end();
        machine.faulted = machine.faulted.min(Some(now));
        let world = &mut cluster.world;
        world.resume_process(host)?;
        world.resume_disk(host)?;
        world.resume_replication(host)?;
        world.set_disk_fault(host, None);
        world.limit_disk(host, None);
        if cluster.totals.get("fault: SlowSnapshots") + cluster.totals.get("fault: SlowCopies") > 0
        {
            set_key_delay(world, host, "0");
        }
        cluster.start(host)?;
        retry_snapshot(cluster, host);
    }
    Ok(())
}

fn set_key_delays(world: &mut World, micros: &str) {
    (world.hosts().into_iter()).for_each(|host| set_key_delay(world, host, micros));
}

fn set_key_delay(world: &mut World, host: HostId, micros: &str) {
    world.inspect(host, &["CONFIG", "SET", "rdb-key-save-delay", micros]);
}

/// After a failed snapshot, a node refuses writes and replicas until one succeeds.
fn retry_snapshot(cluster: &mut Cluster, host: HostId) {
    let status = (cluster.world).info_field(host, "persistence", "rdb_last_bgsave_status");
    if status.is_some_and(|status| status == "err") {
        cluster.send(host, "BGSAVE");
    }
}

fn shut_down(cluster: &mut Cluster, host: HostId, draw: &mut Draw) {
    let options = ["", "", "NOW", "FAILOVER", "SAVE", "SAVE FAILOVER", "NOSAVE"];
    let mut option = draw.pick(&options);
    if option == "NOSAVE" && !may_lose_data(cluster, &[host], draw) {
        option = "";
    }
    cluster.machine_mut(host).skips_save |= option == "NOSAVE";
    cluster.send(host, format!("SHUTDOWN {option}").trim_end());
}

fn lose_files(cluster: &mut Cluster, host: HostId, draw: &mut Draw) {
    let is_managed = cluster.setup.management.is_some();
    let loses_id = !is_managed
        && cluster.setup.arbiter != Some(host)
        && draw.one_in(2)
        && may_remove(cluster, &[host], draw);
    cluster.crash(host, Loss::Nothing);
    cluster.machine_mut(host).may_lack_proof = true;
    let odds = draw.pick(&[1, 1, 2, 4, 16]);
    cluster.world.lose_files(host, |path| match path {
        "nodes.conf" => loses_id,
        // A manager's files have no replacement.
        _ if is_managed && path.starts_with("nodes.conf") && path != INCARNATION_FILE => false,
        _ => draw.one_in(odds),
    });
    if let Some(id) = cluster.machine(host).id.filter(|_| loses_id) {
        cluster.listable_since = Duration::MAX;
        cluster.removed = Some(Removed {
            host,
            id,
            is_forgotten: false,
        });
    }
}

fn truncate_file(cluster: &mut Cluster, host: HostId, draw: &mut Draw) {
    cluster.crash(host, Loss::Nothing);
    cluster.machine_mut(host).may_lack_proof = true;
    // Truncate nothing if the incarnation file records `appendfsync always`. Only a broken disk
    // loses synced bytes.
    let claim = cluster.world.file(host, INCARNATION_FILE);
    let mut files = cluster.world.files(host);
    files.retain(|(_, len)| *len > 0 && !claim.is_some_and(|it| it.ends_with(b" always\n")));
    if let Some((path, len)) = files.get(draw.below(files.len().max(1) as u32) as usize) {
        let longest = draw.pick(&[*len, (*len).min(200)]);
        let kept = len - 1 - draw.below(longest as u32) as usize;
        cluster.world.truncate_file(host, path, kept);
        cluster.machine_mut(host).truncated.push(path.clone());
    }
}

fn damage_file(cluster: &mut Cluster, host: HostId, draw: &mut Draw) {
    cluster.crash(host, Loss::Nothing);
    let paths = essential_files(&cluster.world, &cluster.setup, host);
    let path = &paths[draw.below(paths.len() as u32) as usize];
    if !flip_bit(&mut cluster.world, host, path, draw) {
        corrupt(&mut cluster.world, host, path);
    }
    cluster.damage.watch(&cluster.world, host);
    cluster.retire(host);
}

/// Separates `victims` from the other machines, or from most of them. Clients still reach all.
pub(super) fn partition(cluster: &mut Cluster, victims: &[HostId], draw: &mut Draw) {
    let is_total = cluster.setup.caution == Caution::Survival || draw.one_in(2);
    let mut rest = Vec::from_iter((0..HOSTS_MAX).map(HostId));
    rest.retain(|it| !victims.contains(it) && (is_total || !draw.one_in(4)));
    cluster.world.network_mut().partition(&[victims, &rest]);
}

fn cut_link(cluster: &mut Cluster, host: HostId, draw: &mut Draw) {
    let mut others = cluster.shuffled(draw);
    others.retain(|it| *it != host);
    // The link of a migration is the most interesting one.
    let ends = cluster.migration.as_ref().map(|it| [it.source, it.target]);
    others.sort_by_key(|it| !ends.is_some_and(|ends| ends.contains(&host) && ends.contains(it)));
    let delay = cluster.setup.node_timeout() * draw.below(100) / 100;
    let network = cluster.world.network_mut();
    match draw.below(6) {
        0 | 1 => network.isolate(host, [others[0]]),
        2 => network.cut(host, others[0]),
        3 => others.iter().for_each(|to| network.cut(host, *to)),
        4 => others.iter().for_each(|from| network.cut(*from, host)),
        _ => network.slow_down(host, others[0], delay),
    }
}
