//! The drill in which one machine of a managed cluster stays broken, and no operator acts.

use core::time::Duration;

use shoal_simnet::HostId;

use super::shard::{KEY_PREFIX, Performed, Shard};
use crate::disk::{DiskFault, Loss};
use crate::harness::cluster::{Cluster, TAGS, TIMEOUT};
use crate::harness::run::Run;
use crate::harness::target;
use crate::harness::tool::open_session;
use crate::world::SimError;

/// The time for which all writes must succeed. A stalled disk stops them only after two seconds.
const STABLE_TIME: Duration = Duration::from_secs(4);
/// The time within which that must begin. The autopilot looks for disk errors once a minute.
const OUTAGE_MAX: [Duration; 2] = [Duration::from_secs(8), Duration::from_secs(65)];
const REPLY_TIME: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Defect {
    Dead,
    /// All machines crash, and this one does not return.
    DeadAfterOutage,
    Frozen,
    Wiped,
    CannotSend,
    CannotReceive,
    HungDisk,
    FailingDisk,
}

/// Every shard accepts writes again within a bound.
pub(super) fn leave_machine_broken(run: &mut Run, shard: &Shard) -> Performed {
    use Defect::*;
    let cluster = &mut run.cluster;
    // With `min-sync-replicas 0`, the broken machine can become the only member of a sync set.
    let is_suitable = cluster.setup.has_aof()
        && (!cluster.setup.is_synchronous() || cluster.setup.min_sync_replicas > 0)
        && target::copies(cluster, &run.operator) > 1
        && target::find_problem(cluster, &run.operator).is_none();
    if !is_suitable {
        return Ok(false);
    }
    let any = run.draw.pick(&cluster.hosts());
    let host = run.draw.pick(&[shard.primary, shard.primary, any]);
    let defect = run.draw.pick(&[
        Dead,
        DeadAfterOutage,
        DeadAfterOutage,
        Frozen,
        Wiped,
        CannotSend,
        CannotReceive,
        HungDisk,
        HungDisk,
        FailingDisk,
    ]);
    cluster.record(host, &format!("defect: {defect:?}"));
    // A disk that has just been slow gets more time.
    let is_late =
        defect == FailingDisk || defect == HungDisk && cluster.machine(host).faulted.is_some();
    defect.apply(cluster, host)?;
    run.advance_until(TIMEOUT, |Cluster { world, .. }| {
        Some(format!(
            "{} is loading",
            world.running_hosts().find(|it| !world.has_loaded(*it))?
        ))
    })?;
    let mut stable_since = run.cluster.world.now();
    let limit = OUTAGE_MAX[usize::from(is_late)];
    let deadline = stable_since + limit;
    while run.cluster.world.now() < stable_since + STABLE_TIME {
        if let Some(refusal) = find_refusal(run)? {
            stable_since = run.cluster.world.now();
            ensure!(
                stable_since < deadline,
                "{limit:?} after {defect:?} at {host}, a write gets {refusal}{}",
                target::describe(&mut run.cluster.world)
            );
        }
    }
    Ok(true)
}

impl Defect {
    fn apply(self, cluster: &mut Cluster, host: HostId) -> Result<(), SimError> {
        let others = cluster.hosts_where(|it, _| it != host);
        cluster.note_fault_until(&[host], Duration::MAX);
        let (now, world) = (cluster.world.elapsed(), &mut cluster.world);
        match self {
            Self::Dead => cluster.crash(host, Loss::Nothing),
            Self::DeadAfterOutage => {
                // Without a claim, no program could tell which synchronous copy is complete.
                let may_return = !cluster.setup.is_synchronous()
                    || others.iter().all(|it| cluster.has_claim(*it));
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
            Self::CannotSend => others
                .into_iter()
                .for_each(|it| world.network_mut().cut(host, it)),
            Self::CannotReceive => others
                .into_iter()
                .for_each(|it| world.network_mut().cut(it, host)),
            Self::HungDisk => world.suspend_disk(host),
            Self::FailingDisk => world.set_disk_fault(host, Some(DiskFault::Broken)),
        }
        if matches!(self, Self::HungDisk | Self::FailingDisk) {
            cluster.machine_mut(host).disk_faulted.get_or_insert(now);
        }
        Ok(())
    }
}

/// Writes to each shard that has one of the hash tags, and describes a failure.
fn find_refusal(run: &mut Run) -> Result<Option<String>, SimError> {
    let sessions = TAGS.map(|tag| {
        let owner = run.cluster.world.owner_of(tag.as_bytes())?;
        open_session(
            &mut run.cluster.world,
            owner,
            &[format!("INCR {KEY_PREFIX}alive{{{tag}}}")],
        )
    });
    run.advance(REPLY_TIME)?;
    let replies = sessions.map(|session| {
        let (mut session, world) = (session?, &mut run.cluster.world);
        let reply = session.poll_reply(world);
        session.disconnect(world);
        reply
    });
    let failed = replies
        .iter()
        .find(|it| it.as_ref().is_none_or(|it| it.as_error().is_some()));
    Ok(failed.map(|it| format!("{it:?}")))
}
