//! Randomized fault-injection runs. Each injects faults, repairs them, and checks for recovery.

mod commands;
mod disks;
mod managed;
mod migration;
mod operator;
mod sync;
mod voters;

use core::time::Duration;

use rand_core::Rng;
use shoal_resp::Frame;
use shoal_simnet::{Faults, HostId};

pub use commands::{CommandOutcome, CommandRun, ProxyOutcome, ProxyRun};
pub use disks::{DiskFaultRun, Fsync};
pub use managed::{GrowthOutcome, GrowthRun, ManagedOutcome, ManagedRun};
pub use migration::{MigrationOutcome, MigrationRun};
pub use operator::OperatorRun;
pub use sync::{SyncOutcome, SyncRun};
pub use voters::VoterRun;

use crate::clients::Group;
use crate::disk::DiskFault;
use crate::log::EventLog;
use crate::world::{SimError, World};

/// The time that the cluster has to recover after the last repair.
const RECOVERY: Duration = Duration::from_secs(180);

/// The result and statistics of a simulation run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// `Ok` if all checks passed and the cluster recovered.
    pub result: Result<(), SimError>,
    /// The event log.
    pub log: EventLog,
    /// The duration of the run, in virtual time.
    pub elapsed: Duration,
    /// The number of acknowledged client writes.
    pub acknowledged: u64,
    /// The number of acknowledged writes that `WAIT` also confirmed on a replica.
    pub confirmed: u64,
    /// The number of replicas that were promoted to primary. In a [`Scenario`](crate::Scenario), a
    /// promotion counts only if the replica held a write that `WAIT` had confirmed.
    pub promoted: u64,
    /// The number of slots that the operator migrated.
    pub moved: u64,
}

impl Default for Outcome {
    fn default() -> Self {
        Self {
            result: Ok(()),
            log: EventLog::default(),
            elapsed: Duration::ZERO,
            acknowledged: 0,
            confirmed: 0,
            promoted: 0,
            moved: 0,
        }
    }
}

impl Outcome {
    pub(crate) fn of(world: &World, result: Result<(), SimError>) -> Self {
        Self {
            result,
            log: world.log().clone(),
            elapsed: world.elapsed(),
            acknowledged: world.clients.history.acknowledged,
            confirmed: world.clients.history.confirmed,
            promoted: 0,
            moved: 0,
        }
    }
}

/// Repairs all faults, and checks that the cluster recovers and the replicas converge.
fn repair_and_converge(world: &mut World) -> Result<(), SimError> {
    *world.network_mut().faults_mut() = Faults::default();
    world.network_mut().heal();
    for host in world.hosts() {
        world.set_disk_fault(host, None);
        // Cancel shutdowns that are still pending.
        world.send_commands(host, &[&["SHUTDOWN", "ABORT"]]);
        world.restart(host)?;
    }
    world.run_until(RECOVERY, World::is_fully_healthy)?;
    check_replicas_converge(world)
}

/// Pauses the clients, and checks that every replica converges to its primary's data.
pub(crate) fn check_replicas_converge(world: &mut World) -> Result<(), SimError> {
    world.clients.set_paused(true);
    // Let commands in flight complete.
    world.run_for(Duration::from_secs(2))?;
    world.run_until(RECOVERY, |world| {
        world.is_fully_healthy() && world.replicas_caught_up()
    })?;
    let pairs: Vec<(HostId, HostId)> = world.replicas().collect();
    for (replica, primary) in pairs {
        if world.digest_of(replica) != world.digest_of(primary) {
            let text = format!("replica {replica} has different data from its primary {primary}");
            return Err(SimError::Wrong(text));
        }
    }
    Ok(())
}

/// Returns the sequence number of the last write that `host` has applied to `group`, a set of keys
/// that are written together.
///
/// Returns `None` if the node is down or replies with an error.
pub(crate) fn number_at(
    world: &mut World,
    host: HostId,
    group: Group,
) -> Result<Option<u64>, SimError> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let replies = world.send_commands(host, &[&["READONLY"], &read]);
    let Some(reply) = replies.get(1).filter(|reply| reply.as_error().is_none()) else {
        return Ok(None);
    };
    number_in(host, group, reply).map(Some)
}

/// Parses the reply to a read of a key group, and returns the sequence number of the last write.
/// Fails if the reply shows a partially applied write.
fn number_in(host: HostId, group: Group, reply: &Frame) -> Result<u64, SimError> {
    let (_, kind) = group;
    kind.number_in(reply).map_err(|values| {
        SimError::Wrong(format!(
            "{host} holds a partial write of key group {group:?}: {values}"
        ))
    })
}

fn disk_fault(rng: &mut impl Rng) -> DiskFault {
    match rng.next_u32() % 3 {
        0 => DiskFault::Broken,
        // Use a random amount of free space, so that the disk can fill up in the middle of a
        // command.
        _ => DiskFault::Full {
            room: rng.next_u32() as usize % 4000,
        },
    }
}

fn pick(hosts: &[HostId], rng: &mut impl Rng) -> Option<HostId> {
    let count = u32::try_from(hosts.len()).ok()?;
    hosts
        .get(rng.next_u32().checked_rem(count)? as usize)
        .copied()
}
