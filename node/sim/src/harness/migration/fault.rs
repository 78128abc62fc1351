//! The faults that interrupt a migration.

use core::time::Duration;

use shoal_simnet::HostId;

use super::data::{Key, migrating_slots};
use super::step::{is_final, newest_state};
use super::writers::claims;
use super::{NODE_TIMEOUT, Persistence, Run, SOURCE, TARGET, below, open, pipeline};
use crate::disk::Loss;
use crate::harness::RECOVERY;
use crate::world::{SimError, World};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    Cancel,
    Flush,
    MemoryPressure,
    SetSlot,
    /// The node crashes. A primary stays down until an automatic failover has replaced it.
    Kill,
    /// The node stops and starts again, usually before a failover.
    Restart,
    ManualFailover,
    ForcedFailover,
    Partition,
}

impl Fault {
    /// The faults, repeated in proportion to the number of their variants.
    pub(super) const WEIGHTED: [Self; 14] = [
        Self::Cancel,
        Self::Flush,
        Self::MemoryPressure,
        Self::SetSlot,
        Self::Kill,
        Self::Kill,
        Self::Restart,
        Self::Restart,
        Self::Restart,
        Self::ManualFailover,
        Self::ForcedFailover,
        Self::Partition,
        Self::Partition,
        Self::Partition,
    ];

    /// Returns whether the fault must preserve acknowledged writes that no replica has confirmed.
    pub(super) const fn is_lossless(self) -> bool {
        !matches!(
            self,
            Self::Kill | Self::Restart | Self::ForcedFailover | Self::Partition
        )
    }

    /// Injects the fault into the shard of `primary`, and lets it last for a while.
    pub(super) fn inject(self, run: &mut Run<'_>, primary: HostId) -> Result<(), SimError> {
        // Replicas are assigned round-robin to the three shards.
        let replica = HostId(primary.0 + 3);
        let victim = [primary, primary, replica][below(&mut run.rng, 3) as usize];
        match self {
            Self::Cancel => send(run.world, SOURCE, "CLUSTER CANCELSLOTMIGRATIONS"),
            Self::Flush => flush(run, primary)?,
            Self::MemoryPressure => limit_memory(run, victim)?,
            Self::SetSlot => set_slot(run, primary)?,
            Self::Kill => kill(run, victim, primary)?,
            Self::Restart => restart(run, victim, primary)?,
            Self::ManualFailover => send(run.world, replica, "CLUSTER FAILOVER"),
            Self::ForcedFailover => send(run.world, replica, "CLUSTER FAILOVER FORCE"),
            Self::Partition => partition(run, victim, primary)?,
        }
        Ok(())
    }
}

/// Sends a command without waiting for its reply.
fn send(world: &mut World, host: HostId, command: &str) {
    world.send_as_operator(host, command);
}

/// Returns a random duration: too short for failure detection, near it, or beyond all timeouts of
/// a takeover.
fn duration(run: &mut Run<'_>) -> Duration {
    let most = [NODE_TIMEOUT / 50, NODE_TIMEOUT * 2, NODE_TIMEOUT * 5];
    let most = most[below(&mut run.rng, 3) as usize];
    Duration::from_micros(below(&mut run.rng, most.as_micros() as u32).into())
}

fn loss(run: &mut Run<'_>) -> Loss {
    [Loss::Nothing, Loss::Unsynced, Loss::Torn][below(&mut run.rng, 3) as usize]
}

/// Sends `FLUSHALL`, which must delete the keys of exactly the slots that `host` owns when the
/// command runs.
fn flush(run: &mut Run<'_>, host: HostId) -> Result<(), SimError> {
    run.world
        .note(host, format_args!("operator sends FLUSHALL"));
    let session = open(run.world, host, &["FLUSHALL".into()]);
    let mut session = session.ok_or(SimError::TimedOut)?;
    let deadline = run.world.now() + RECOVERY;
    while session.poll_reply(run.world).is_none() {
        run.world.run_next_event(deadline)?;
    }
    session.disconnect(run.world);
    let is_owned = |key: &Key| claims(run.world, host, key.slot);
    run.writers.note_deleted(true, is_owned);
    if claims(run.world, host, migrating_slots()[0]) {
        run.fillers = 0;
    }
    Ok(())
}

/// Sets `maxmemory` below the memory in use. With an eviction policy, the node may evict the keys
/// with a TTL in the slots that it owns, but no imported keys.
fn limit_memory(run: &mut Run<'_>, host: HostId) -> Result<(), SimError> {
    let evicts = below(&mut run.rng, 2) == 0;
    let policy = if evicts {
        "volatile-random"
    } else {
        "noeviction"
    };
    let owned_before = claims(run.world, host, migrating_slots()[0]);
    let command = format!("CONFIG SET maxmemory-policy {policy} maxmemory 1");
    send(run.world, host, &command);
    run.write_for(NODE_TIMEOUT / 20)?;
    send(run.world, host, "CONFIG SET maxmemory 0");
    run.writers.note_deleted(false, |key| {
        let was_owned = owned_before && migrating_slots().contains(&key.slot);
        evicts && key.has_ttl && (was_owned || claims(run.world, host, key.slot))
    });
    Ok(())
}

/// Tries to open or reassign a migrating slot, and later closes it.
fn set_slot(run: &mut Run<'_>, host: HostId) -> Result<(), SimError> {
    let other = if host == SOURCE { TARGET } else { SOURCE };
    let state = newest_state(run.world, host);
    let (action, node) = match below(&mut run.rng, 3) {
        // Outside of a migration, this command discards the slot's keys, as it does in Redis.
        0 if !state.is_empty() && !is_final(&state) => ("NODE", TARGET),
        1 => ("MIGRATING", other),
        _ => ("IMPORTING", other),
    };
    let (slot, id) = (migrating_slots()[0], run.id_of(node)?);
    let command = format!("CLUSTER SETSLOT {slot} {action} {id}");
    send(run.world, host, &command);
    run.write_for(NODE_TIMEOUT / 5)?;
    pipeline(run.world, host, &[format!("CLUSTER SETSLOT {slot} STABLE")]).map(drop)
}

fn kill(run: &mut Run<'_>, victim: HostId, primary: HostId) -> Result<(), SimError> {
    let (loss, down) = (loss(run), duration(run));
    run.world.crash(victim, loss);
    run.write_for(down)?;
    if victim == primary {
        let shard = if primary == SOURCE { 1 } else { 2 };
        let is_replaced = |world: &World| world.primary_of(shard).is_some();
        run.world.run_until(RECOVERY, is_replaced)?;
        run.write_for(NODE_TIMEOUT / 5)?;
    }
    run.world.restart(victim)
}

fn restart(run: &mut Run<'_>, victim: HostId, primary: HostId) -> Result<(), SimError> {
    if victim == primary && run.persistence == Persistence::Rdb {
        // A primary that returns with an old RDB file before a failover erases newer writes from
        // its replicas. Redis Cluster loses those writes too, with or without a migration. `kill`
        // covers the restart from an old file.
        send(run.world, victim, "SHUTDOWN SAVE");
        let deadline = run.world.now() + RECOVERY;
        while run.world.is_running(victim) {
            run.write_for_one_event(deadline)?;
        }
    } else {
        let loss = loss(run);
        run.world.crash(victim, loss);
    }
    let down = duration(run) / 4;
    run.write_for(down)?;
    run.world.restart(victim)
}

/// Isolates a node or its whole shard, or cuts only the link between the source and the target.
fn partition(run: &mut Run<'_>, victim: HostId, primary: HostId) -> Result<(), SimError> {
    let hosts = run.world.hosts();
    let (inside, outside): (Vec<_>, Vec<_>) = match below(&mut run.rng, 4) {
        0 => (vec![SOURCE], vec![TARGET]),
        1 => hosts.iter().partition(|host| host.0 % 3 == primary.0),
        _ => hosts.iter().partition(|host| **host == victim),
    };
    let text = format_args!("partition between {inside:?} and {outside:?}");
    run.world.note(victim, text);
    run.world.network_mut().partition(&[&inside, &outside]);
    let duration = duration(run);
    run.write_for(duration)?;
    run.world.note(victim, format_args!("partition healed"));
    run.world.network_mut().heal();
    Ok(())
}
