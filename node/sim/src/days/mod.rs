//! Bad days, drawn from a seed: something fails for a while, then everything is repaired, and all has to be well again.

mod disks;
mod operator;

use core::time::Duration;

use rand_core::Rng;
use shoal_resp::Frame;
use shoal_simnet::{Faults, HostId};

pub use disks::{DiskDay, Fsync};
pub use operator::OperatorDay;

use crate::clients::Group;
use crate::disk::DiskFault;
use crate::log::EventLog;
use crate::world::{Stuck, World};

/// How long after the last repair everything must be well again.
const RECOVERY: Duration = Duration::from_secs(180);

/// How a day went.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether all held, and the cluster found itself again.
    pub result: Result<(), Stuck>,
    /// What happened.
    pub log: EventLog,
    /// How long it was, in virtual time.
    pub elapsed: Duration,
    /// How many writes of clients were acknowledged.
    pub acknowledged: u64,
    /// How many of them a replica confirmed.
    pub confirmed: u64,
    /// How many replicas became primaries that had confirmed something.
    pub promoted: u64,
    /// How many slots changed hands because an operator wanted it.
    pub moved: u64,
}

impl Default for Outcome {
    /// Nothing happened.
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
    pub(crate) fn of(world: &World, result: Result<(), Stuck>) -> Self {
        Self {
            result,
            log: world.log().clone(),
            elapsed: world.elapsed(),
            acknowledged: world.clients.ledger.acknowledged,
            confirmed: world.clients.ledger.confirmed,
            promoted: 0,
            moved: 0,
        }
    }
}

/// Everything is repaired, and all replicas become equal to their primaries.
fn settle(world: &mut World) -> Result<(), Stuck> {
    *world.network_mut().faults_mut() = Faults::default();
    world.network_mut().heal();
    for host in world.hosts() {
        world.set_disk_fault(host, None);
        // No node is to end any more.
        world.tell(host, &[&["SHUTDOWN", "ABORT"]]);
        world.restart(host)?;
    }
    world.run_until(RECOVERY, World::is_well)?;
    replicas_become_equal(world)
}

/// The clients leave, and all replicas become equal to their primaries.
pub(crate) fn replicas_become_equal(world: &mut World) -> Result<(), Stuck> {
    world.clients.rest(true);
    // What is on its way arrives.
    world.run_for(Duration::from_secs(2))?;
    world.run_until(RECOVERY, |world| {
        world.is_well() && world.replicas_have_everything()
    })?;
    let pairs: Vec<(HostId, HostId)> = world.replicas().collect();
    for (replica, primary) in pairs {
        if world.digest_of(replica) != world.digest_of(primary) {
            let text = format!("{replica} is not equal to its primary {primary}");
            return Err(Stuck::Wrong(text));
        }
    }
    Ok(())
}

/// The last number of a group at a node; `None` if it cannot be asked now.
pub(crate) fn number_at(
    world: &mut World,
    host: HostId,
    group: Group,
) -> Result<Option<u64>, Stuck> {
    let (writer, kind) = group;
    let read = kind.read(writer);
    let read: Vec<&str> = read.iter().map(String::as_str).collect();
    let replies = world.tell(host, &[&["READONLY"], &read]);
    let Some(reply) = replies.get(1).filter(|reply| reply.as_error().is_none()) else {
        return Ok(None);
    };
    number_in(host, group, reply).map(Some)
}

/// The last number of a group in a reply; half a write is wrong.
fn number_in(host: HostId, group: Group, reply: &Frame) -> Result<u64, Stuck> {
    let (_, kind) = group;
    kind.number_in(reply)
        .map_err(|half| Stuck::Wrong(format!("{host} has half a write of {group:?}: {half}")))
}

/// A disk that fails, in one of its ways.
fn disk_fault(rng: &mut impl Rng) -> DiskFault {
    match rng.next_u32() % 3 {
        0 => DiskFault::Broken,
        // Not always between two commands.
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
