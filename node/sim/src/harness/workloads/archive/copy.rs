//! Runs a restore or an import, with a fault in the middle of its writes.

use core::time::Duration;

use shoal_archive::piece::STAGING_PREFIX;
use shoal_archive::{Error, Event, MemoryStore, Task};
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Keys, SimError, difference};

use super::fault::{Fault, Victim};
use super::target::{Target, spawn};
use crate::harness::cluster::Cluster;

/// The time after the last write at which a fault hits a copy that only waits.
const IDLE_TIME: Duration = Duration::from_millis(300);
/// The time for which a replica may lag. Most copies have sent all their writes by then.
const LAG_TIME: Duration = Duration::from_millis(400);

/// Runs a `task` to its end. If the fault has taken the target's memory, the task may fail once.
///
/// Checks that each key that a client could read at the time of the fault was complete, and that the
/// replicas have the data at the moment when the task reports success.
pub(super) fn run(
    cluster: &mut Cluster,
    target: &mut Target,
    store: &mut MemoryStore,
    draw: &mut Draw,
    task: &dyn Fn(u64) -> Task,
) -> Result<Result<(), Error>, SimError> {
    use Fault::*;
    let start = |draw: &mut Draw| {
        let mut process = spawn(draw, task);
        // No key has expired on this clock, so all can be compared.
        process.clock_offset = i64::MIN;
        process
    };
    let fault = draw.pick(&Fault::ALL);
    let victim = Victim::of(target)?;
    let replica = victim.replica;
    let (mut process, most) = (start(draw), draw.pick(&[2, 8, 64]));
    process.writes_left = draw.one_in(2).then(|| 1 + draw.below(most));
    if fault == Failover && process.writes_left.is_some() {
        target.world.suspend_replication(replica);
    }

    let (mut visible, mut last_write) = (None, (process.writes_left, target.world.now()));
    // A replica that lags for a while shows whether the task waits for it.
    let lags = process.writes_left.is_none() && draw.one_in(2);
    let mut lag_ends = lags.then(|| target.world.now() + LAG_TIME);
    if lags {
        target.world.suspend_replication(replica);
    }
    let mut result = target.finish(&mut process, store, |target, process, store| {
        let (left, now) = (process.writes_left, target.world.now());
        if process.result == Some(Ok(())) {
            target.check_replicas()?;
            cluster.count("copy: replicas checked");
        }
        if lag_ends.take_if(|end| *end <= now).is_some() {
            target.world.resume_replication(replica)?;
        }
        if left != last_write.0 {
            last_write = (left, now);
        }
        if process.result.is_some()
            || process.is_at_first_contact()
            || left.is_none_or(|it| it > 0 && now < last_write.1 + IDLE_TIME)
        {
            return Ok(());
        }
        (process.writes_left, visible) = (None, Some(target.keys()));
        cluster.record(HostId(0), &format!("copy: {fault:?}"));
        if fault == Interruption {
            core::mem::replace(process, start(draw)).kill(&mut target.world, store);
        }
        victim.inject(fault, target, cluster, draw)
    })?;
    for event in &process.events {
        cluster.note(HostId(0), format_args!("> copy: {event:?}"));
        // The target has no other clients, so no difference has an excuse.
        let has_changed = matches!(event, Event::Unverified(text) if text.contains("Changed keys"));
        ensure!(!has_changed, "a copy has read back other values: {event:?}");
    }
    process.kill(&mut target.world, store);
    target.world.resume_replication(replica)?;
    let Some(mut visible) = visible else {
        return Ok(result);
    };

    victim.restore_memory(target);
    if let (Eviction, Err(Error::Evicted(_)))
    | (FullMemory, Err(Error::Full(..) | Error::Unsuitable(_))) = (fault, &result)
    {
        cluster.record(HostId(0), &format!("copy: {fault:?} is reported"));
        result = target.finish(&mut start(draw), store, |_, _, _| Ok(()))?;
    }
    target.run_for(IDLE_TIME)?;
    target.settle()?;
    let staged = visible.extract_if(.., |(_, key), _| key.starts_with(STAGING_PREFIX.as_bytes()));
    if staged.count() > 0 {
        cluster.count("copy: fault between the pieces of a value");
    }
    let last = Keys::from_iter(
        target
            .keys()
            .into_iter()
            .filter(|it| visible.contains_key(&it.0)),
    );
    let change = difference(&visible, &last).filter(|_| result.is_ok());
    ensure!(
        change.is_none(),
        "a key was incomplete during a copy, or is lost: {change:?}"
    );
    Ok(result)
}
