//! Commands that interfere with a slot migration or with the AOF.

use shoal_simnet::HostId;
use shoal_simworld::SimError;
use shoal_slots::SlotSet;

use super::task::Task;
use crate::harness::checks::has_complete_aof;
use crate::harness::cluster::TIMEOUT;
use crate::harness::machine::claimed_slots;
use crate::harness::migration::{is_final, newest_state};
use crate::harness::setup::Persistence;

/// Sends `FLUSHALL`, which must delete the keys of exactly the slots that the primary of `host`
/// owns when the command runs.
pub(super) fn flush(task: &mut Task<'_>, host: HostId) -> Result<(), SimError> {
    let primary = task.run.cluster.primary_of(host).unwrap_or(host);
    task.run.is_stopped = true;
    let reply = task.call(primary, "FLUSHALL")?;
    let is_flushed = reply.is_some_and(|it| it.as_error().is_none());
    ensure!(is_flushed, "{primary} refuses FLUSHALL");
    let slots = claimed_slots(task.world(), primary);
    task.run.cluster.deletions.push((slots, true));
    Ok(())
}

/// With an eviction policy, the node may evict the keys with a TTL in the slots that it owns, but no
/// imported keys.
pub(super) fn squeeze_memory(task: &mut Task<'_>, host: HostId) -> Result<(), SimError> {
    let policy = task.draw.pick(&["volatile-random", "noeviction"]);
    let before = claimed_slots(task.world(), host);
    let command = format!("CONFIG SET maxmemory-policy {policy} maxmemory 1");
    task.run.cluster.send(host, &command);
    task.run.advance(task.node_timeout() / 20)?;
    task.run.cluster.send(host, "CONFIG SET maxmemory 0");
    let slots = match policy {
        "noeviction" => SlotSet::new(),
        _ => before.union(&claimed_slots(task.world(), host)),
    };
    task.run.cluster.deletions.push((slots, false));
    Ok(())
}

pub(super) fn set_slot(task: &mut Task<'_>, host: HostId) -> Result<(), SimError> {
    let cluster = &mut task.run.cluster;
    let (Some(migration), Some(host)) = (cluster.migration.clone(), cluster.primary_of(host))
    else {
        return Ok(());
    };
    let (source, target) = (migration.source, migration.target);
    let other = if host == source { target } else { source };
    let (slot, state) = (migration.slots[0], newest_state(&mut cluster.world, host));
    let (action, node) = match task.draw.below(3) {
        // Outside of a migration, this command discards the slot's keys, as it does in Redis.
        0 if !state.is_empty() && !is_final(&state) => ("NODE", target),
        1 => ("MIGRATING", other),
        _ => ("IMPORTING", other),
    };
    if let Some(id) = cluster.machine(node).id {
        cluster.send(host, &format!("CLUSTER SETSLOT {slot} {action} {id}"));
    }
    task.run.advance(task.node_timeout() / 5)?;
    task.call(host, &format!("CLUSTER SETSLOT {slot} STABLE"))
        .map(drop)
}

/// Toggles the AOF of the first node, and updates its redis.conf once the change is complete.
pub(super) fn toggle_aof(task: &mut Task<'_>) -> Result<(), SimError> {
    let (cluster, host) = (&mut task.run.cluster, HostId(0));
    let (enables, starts) = (!cluster.setup.has_aof(), cluster.world.starts_of(host));
    let (line, persistence) = match enables {
        // Only the presence of an AOF matters to the checks of such a run.
        true => ("appendonly yes", Persistence::Aof("")),
        false => ("appendonly no", Persistence::None),
    };
    if !cluster.send(host, &format!("CONFIG SET {line}")) {
        return Ok(());
    }
    // The rewrite may have to wait for earlier operations on a slow disk.
    task.run.advance_until(TIMEOUT, |cluster| {
        let world = &mut cluster.world;
        let is_pending =
            enables && world.starts_of(host) == starts && !has_complete_aof(world, host);
        is_pending.then(|| "the AOF was not re-enabled in time".into())
    })?;
    let cluster = &mut task.run.cluster;
    if cluster.world.starts_of(host) == starts {
        cluster.world.append_conf(host, &format!("{line}\n"));
        cluster.setup.persistence = persistence;
    }
    Ok(())
}
