//! The ways in which a machine stays broken.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{BUS_PORT, CLIENT_PORT, DiskFault, Draw, Loss, SimError, World};

use super::checks::has_complete_aof;
use super::cluster::Cluster;
use super::known::Excuse;
use super::machine::DiskImage;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Defect {
    Dead,
    /// All machines crash, and this one does not return.
    DeadAfterOutage,
    Frozen,
    Wiped,
    /// Each process crashes after this time.
    Crashing(Duration),
    CannotSend,
    CannotReceive,
    BlockedPort(u16),
    HungDisk,
    /// Each sync takes this time.
    SlowDisk(Duration),
    FailingDisk,
    FullDisk,
    /// The process runs only in the last [`BREAK`] of each such period.
    Starved(Duration),
    /// The network link is up only in the last [`BREAK`] of each such period.
    Flapping(Duration),
    /// The machine leads its shard for this time, and then restarts from an earlier copy of its disk.
    OldImage(Duration),
    /// The machine restarts during a planned failover, and the successor's messages take this time.
    CrashInFailover(Duration),
}

const BREAK: Duration = Duration::from_millis(100);
/// The time without a delay that ends a quarantine, with the short node timeouts of these runs.
const QUARANTINE_MIN: Duration = Duration::from_millis(2400);
/// The time that the health checks allow for a disk operation of an asynchronous replica.
const REPLICA_DISK_MAX: Duration = Duration::from_secs(2);

impl Defect {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        use Defect::*;
        let crashing = Crashing(Duration::from_millis(draw.pick(&[100, 400, 1000, 2500])));
        let period = Duration::from_millis(draw.pick(&[450, 500, 550]));
        let sync_time = Duration::from_millis(draw.pick(&[300, 700, 3000]));
        let delay = Duration::from_millis(draw.pick(&[500, 1500, 3000]));
        // The restarted primary serves after two seconds, and the successor soon loses its vote.
        let latency = Duration::from_millis(draw.pick(&[500, 2300, 2400]));
        draw.pick(&[
            OldImage(delay),
            CrashInFailover(latency),
            Dead,
            DeadAfterOutage,
            DeadAfterOutage,
            Frozen,
            Wiped,
            crashing,
            crashing,
            CannotSend,
            CannotReceive,
            BlockedPort(CLIENT_PORT),
            BlockedPort(BUS_PORT),
            HungDisk,
            SlowDisk(sync_time),
            Starved(period),
            Flapping(period),
            FailingDisk,
            FullDisk,
        ])
    }

    /// Returns the time within which all shards must accept writes again.
    pub(super) fn outage_max(self) -> Duration {
        match self {
            Self::Crashing(uptime) => Duration::from_secs(8) + uptime * 3,
            Self::OldImage(delay) | Self::CrashInFailover(delay) => Duration::from_secs(8) + delay,
            _ => Duration::from_secs(8),
        }
    }

    /// Returns whether the machine can keep answering on the cluster bus.
    pub(super) const fn needs_quarantine(self) -> bool {
        use Defect::*;
        matches!(
            self,
            Crashing(_) | BlockedPort(_) | HungDisk | SlowDisk(_) | Starved(_) | Flapping(_)
        )
    }

    /// Returns whether the machine passes its health checks at times, and so is not given up.
    pub(super) fn leaves_a_copy(self, is_synchronous: bool) -> bool {
        match self {
            Self::Wiped | Self::OldImage(_) | Self::CrashInFailover(_) => true,
            // The node's own connections carry the cluster bus in both directions.
            Self::BlockedPort(port) => port == BUS_PORT,
            Self::Crashing(uptime) => uptime > QUARANTINE_MIN,
            Self::SlowDisk(delay) => !is_synchronous && delay < REPLICA_DISK_MAX,
            _ => false,
        }
    }

    pub(super) fn apply(self, cluster: &mut Cluster, host: HostId) -> Result<(), SimError> {
        let others = cluster.hosts_where(|it, _| it != host);
        cluster.record(host, &format!("defect: {self:?}"));
        cluster.excuse_for_files = Some(Excuse::FileAfterFault);
        cluster.note_fault_until(&[host], Duration::MAX);
        cluster.memory.ignore_sizes();
        let (now, world) = (cluster.world.elapsed(), &mut cluster.world);
        match self {
            Self::Dead | Self::Crashing(_) => cluster.crash(host, Loss::Nothing),
            Self::DeadAfterOutage => {
                // Without complete files, the crash would break the other machines too.
                let may_return = others
                    .iter()
                    .all(|it| match cluster.setup.is_synchronous() {
                        true => cluster.has_claim(*it),
                        false => has_complete_aof(&mut cluster.world, *it),
                    });
                cluster.crash(host, Loss::Nothing);
                for other in others.into_iter().filter(|_| may_return) {
                    cluster.crash(other, Loss::Nothing);
                    cluster.start(other)?;
                }
            }
            Self::Frozen => world.suspend_process(host),
            Self::Wiped => {
                cluster.wipe(host);
                cluster.start(host)?;
            }
            Self::CannotSend | Self::CannotReceive | Self::Starved(_) | Self::Flapping(_) => {
                self.sustain(cluster, host, Duration::ZERO)?
            }
            Self::OldImage(_) => {
                cluster.machines[host.0 as usize].image = Some(DiskImage::of(world, host));
                cluster.send(host, "CLUSTER FAILOVER");
            }
            Self::CrashInFailover(latency) => crash_in_failover(cluster, host, latency)?,
            Self::SlowDisk(delay) => world.slow_down_disk(host, delay),
            Self::BlockedPort(port) => world.network_mut().block_port(host, port),
            Self::HungDisk => world.suspend_disk(host),
            Self::FailingDisk => world.set_disk_fault(host, Some(DiskFault::Broken)),
            Self::FullDisk => world.set_disk_fault(host, Some(DiskFault::Full { room: 0 })),
        }
        if matches!(
            self,
            Self::HungDisk | Self::SlowDisk(_) | Self::FailingDisk | Self::FullDisk
        ) {
            cluster.machine_mut(host).disk_faulted.get_or_insert(now);
        }
        Ok(())
    }

    /// Extends a defect that has `lasted` for some time to new machines and processes. A supervisor
    /// restarts a node that exits.
    pub(super) fn sustain(
        self,
        cluster: &mut Cluster,
        host: HostId,
        lasted: Duration,
    ) -> Result<(), SimError> {
        let others = cluster.hosts_where(|it, _| it != host).into_iter();
        let age = cluster.world.elapsed() - cluster.machine(host).started;
        let is_running = cluster.world.is_running(host);
        let now = cluster.world.elapsed().as_millis();
        let is_break = |period: Duration| now % period.as_millis() >= (period - BREAK).as_millis();
        let network = cluster.world.network_mut();
        match self {
            Self::Flapping(period) if is_break(period) => network.recover(host),
            Self::Flapping(_) => network.isolate(host, others),
            Self::Starved(period) if is_break(period) => cluster.world.resume_process(host)?,
            Self::Starved(_) => cluster.world.suspend_process(host),
            Self::CannotSend => others.for_each(|it| network.cut(host, it)),
            Self::CannotReceive => others.for_each(|it| network.cut(it, host)),
            Self::Crashing(uptime) if is_running && age >= uptime => {
                cluster.crash(host, Loss::Nothing)
            }
            Self::Crashing(_) | Self::FailingDisk | Self::FullDisk => cluster.start(host)?,
            Self::CrashInFailover(latency) if lasted >= latency => {
                network.heal();
                // The late proposal arrives while the successor still lacks the newest writes.
                if lasted >= latency + BREAK * 3 {
                    for host in cluster.hosts() {
                        cluster.world.resume_replication(host)?;
                    }
                }
            }
            Self::OldImage(delay) if lasted >= delay => {
                if let Some(image) = cluster.machine_mut(host).image.take() {
                    cluster.crash(host, Loss::Nothing);
                    image.restore(&mut cluster.world, host);
                    cluster.machine_mut(host).may_lack_proof = true;
                    cluster.ledger.excuse(&cluster.world);
                    cluster.start(host)?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// Restarts `host` as soon as one of its replicas has proposed to take over from it.
fn crash_in_failover(
    cluster: &mut Cluster,
    host: HostId,
    latency: Duration,
) -> Result<(), SimError> {
    let successor = cluster.replica_near(host);
    let has_proposed = |world: &mut World| {
        let undecided = world.with_planes(successor, |control, _, _| {
            control.voters()?.agreement().undecided()
        });
        undecided.flatten().is_some()
    };
    // A proposal that has already left cannot be delayed. The latency would then hit a new primary,
    // and its replacement may lose asynchronous writes.
    if has_proposed(&mut cluster.world) {
        cluster.crash(host, Loss::Nothing);
        return cluster.start(host);
    }
    cluster.send(successor, "CLUSTER FAILOVER");
    let deadline = cluster.world.now() + cluster.setup.node_timeout();
    while cluster.world.now() < deadline && !has_proposed(&mut cluster.world) {
        cluster.run_for(Duration::from_micros(100))?;
    }
    let others = cluster.hosts_where(|other, _| other != successor);
    for other in others {
        (cluster.world.network_mut()).slow_down(successor, other, latency);
    }
    cluster.world.suspend_replication(successor);
    cluster.note_fault_until(&[successor], Duration::MAX);
    cluster.crash(host, Loss::Nothing);
    cluster.start(host)
}
