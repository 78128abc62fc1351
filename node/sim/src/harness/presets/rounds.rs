//! The schedule of the combined and the recommended runs.
//!
//! A schedule consists of *rounds*, each with a few kinds of incidents (swarm testing). The first
//! aims its faults at the steps of operations, and waits for those. In the further rounds, faults
//! overlap and follow each other closely, so that one founding and one final check serve for many.

use core::time::Duration;

use shoal_simworld::Draw;

use super::conversions::draw_conversions;
use crate::harness::fault::Fault::*;
use crate::harness::operation::Operation::*;
use crate::harness::schedule::Procedure::{Forget, LoseMajority};
use crate::harness::schedule::{Entry, Incident, Mix, Role, Trigger, consequence, incidents};
use crate::harness::setup::{Persistence, Setup};
use crate::harness::workloads::Action::*;

/// The autopilot's grace period in a combined run.
pub(super) const GRACE: Duration = Duration::from_secs(1);

pub(super) fn draw_schedule(setup: &Setup, draw: &mut Draw) -> Vec<Entry> {
    let fault_kinds = draw.pick(&[0, 1, 2, 2, 4]);
    let mut schedule = draw_aimed_round(setup, fault_kinds, draw);
    // Runs without any fault have stricter checks.
    let rounds = if fault_kinds > 0 {
        draw.pick(&[1, 3, 4, 6])
    } else {
        0
    };
    for _ in 0..rounds {
        schedule.extend(draw_dense_round(setup, draw));
    }
    if rounds > 0 && draw.one_in(4) {
        let index = draw.below(schedule.len() as u32) as usize;
        // The check of the winner needs an election without further faults.
        schedule[index].pause += setup.node_timeout() * 3;
        schedule.splice(index..index, draw_election(setup, draw));
    }
    if setup.management.is_some() && !setup.is_unattended && rounds > 0 && draw.one_in(4) {
        let index = draw.below(schedule.len() as u32) as usize;
        let mix = Mix::new(Vec::new(), setup.node_timeout());
        schedule.insert(index, mix.entry(LoseMajority, draw));
    }
    insert_actions(&mut schedule, setup, draw);
    schedule
}

/// Kills or freezes a primary while one replica lags, and in most cases restarts another one.
fn draw_election(setup: &Setup, draw: &mut Draw) -> Vec<Entry> {
    let timeout = setup.node_timeout();
    let first = Entry {
        incident: StallReplication.into(),
        trigger: Some(Trigger::Success),
        role: Role::Itself,
        lasts: timeout * 7,
        ..Mix::new(Vec::new(), timeout).entry(Crash, draw)
    };
    let crash = |role, pause, lasts| Entry {
        incident: Crash.into(),
        trigger: None,
        role,
        pause,
        lasts,
        ..first
    };
    let mut failure = crash(Role::Primary, timeout * 3, timeout * 4);
    // A frozen primary is detected late enough for the replicas to learn each other's offsets.
    if !first.seed.is_multiple_of(3) {
        failure.incident = StallProcess.into();
    }
    let mut entries = vec![first, failure];
    if !draw.one_in(3) {
        entries.push(crash(Role::Sibling, Duration::ZERO, Duration::ZERO));
    }
    entries
}

/// Lets the workloads act just before random entries, without changing the times of those.
pub(super) fn insert_actions(schedule: &mut Vec<Entry>, setup: &Setup, draw: &mut Draw) {
    let mut pools = Vec::new();
    if setup.management.is_some() && !setup.is_unattended {
        pools.push(incidents![EditSettings, EditSettings, ApplyFile]);
    }
    if setup.has_archive {
        pools.push(incidents![
            KillArchiver,
            StopStore,
            StartRivalArchiver,
            Import,
            Restore
        ]);
    }
    for pool in pools {
        for _ in 0..2 + schedule.len() / 5 {
            let index = draw.below(schedule.len() as u32) as usize;
            let next = &mut schedule[index];
            let action = Entry {
                incident: draw.pick(&pool),
                seed: draw.below(1 << 24),
                ..*next
            };
            if !next.is_early
                && next
                    .trigger
                    .is_none_or(|trigger| trigger == Trigger::Success)
            {
                (next.trigger, next.pause) = (None, Duration::ZERO);
                schedule.insert(index, action);
            }
        }
    }
    // Runs without any fault have stricter checks.
    let is_late_fault =
        |entry: &Entry| matches!(entry.incident, Incident::Fault(_)) && !entry.is_early;
    if let Some(index) = schedule.iter().rposition(is_late_fault)
        && setup.management.is_some()
        && !setup.is_unattended
        && draw.one_in(2)
    {
        let next = schedule[index..].iter().skip(1);
        // An entry with a trigger may be aimed at a state that its predecessor causes.
        let aimed = next.take_while(|entry| entry.trigger.is_some()).count();
        let index = index + 1 + aimed;
        schedule.splice(index..index, draw_revocation(setup, draw));
    }
}

/// Freezes a node for so long that a revocation is acknowledged without it.
fn draw_revocation(setup: &Setup, draw: &mut Draw) -> [Entry; 3] {
    let timeout = setup.node_timeout();
    let grant = Entry {
        trigger: Some(Trigger::Success),
        ..Mix::new(Vec::new(), timeout).entry(GrantLogin, draw)
    };
    let freeze = Entry {
        incident: StallProcess.into(),
        trigger: None,
        pause: timeout,
        lasts: timeout * draw.pick(&[2, 3, 5, 8]),
        ..grant
    };
    let revocation = Entry {
        incident: RevokeLogin.into(),
        pause: timeout * draw.below(2),
        ..freeze
    };
    [grant, freeze, revocation]
}

/// Returns the operations and the faults that suit a cluster. Repeated elements are more likely.
fn pools(setup: &Setup) -> (Vec<Incident>, Vec<Incident>) {
    let mut planned = incidents![PlannedFailover, Promote, AddNode, Snapshot, FullResync];
    let mut faults = incidents! {
        Crash, Crash, Crash, CrashShard, CrashShard, PowerLoss, Shutdown, Shutdown, LoseFiles,
        ForcedFailover, FailDisk, LimitDisk, StallDisk, StallReplication, StallProcess, Partition,
        CutLink, DisturbProxy, ResetReplication, ResetConnections, DelayControlPlane, SlowDisks,
    };
    if setup.shards > 1 || setup.management.is_some() {
        planned.extend(incidents! {
            MigrateSlot, MigrateSlot, MigrateSlot, MergeShard, Replicate, Rebalance, MoveSlots,
            CancelMigration,
        });
    }
    if setup.management.is_some() {
        planned.extend(incidents![Drain, Retarget, AddNode].repeat(4));
        faults.extend(incidents![
            Wipe, Destroy, DamageFile, DamageFile, Shutdown, Shutdown, CrashShard
        ]);
    } else {
        planned.extend(incidents![RemoveShard, RemoveReplica, Replace]);
        faults.extend(incidents![Forget]);
    }
    (planned, faults)
}

fn draw_aimed_round(setup: &Setup, fault_kinds: u32, draw: &mut Draw) -> Vec<Entry> {
    let (planned, faults) = pools(setup);
    let mut mix = Mix::new(Vec::new(), setup.node_timeout());
    mix.follow_ups = incidents![PlannedFailover, PlannedFailover, AddNode];
    if fault_kinds > 0 {
        mix.follow_ups.extend(incidents![Crash, Crash, CrashShard]);
    }
    for (pool, count) in [(planned, draw.pick(&[1, 2, 3])), (faults, fault_kinds)] {
        mix.incidents.extend((0..count).map(|_| draw.pick(&pool)));
    }
    mix.triggers = vec![None, Some(Trigger::Success), Some(Trigger::Success)];
    mix.triggers.push(Some(draw.pick(&[
        Trigger::Loading,
        Trigger::Disconnected,
        Trigger::Success,
    ])));
    if setup.management.is_some() {
        mix.durations.extend([GRACE * 12; 2]);
        mix.roles.extend([Role::Itself, Role::Leader]);
    }
    // Most clusters have been saved at some time.
    let is_saved = setup.persistence != Persistence::None && !draw.one_in(4);
    let first = is_saved.then(|| Entry {
        trigger: None,
        pause: Duration::ZERO,
        ..mix.entry(SnapshotAll, draw)
    });
    let mut schedule = Vec::from_iter(first);
    let mut count = 3 + draw.below(6);
    if !setup.convertible.is_empty() {
        // The other incidents often add a shard, which prevents conversions.
        schedule.extend(draw_conversions(setup, draw));
        mix.incidents.extend(incidents![Convert]);
        count /= 2;
    }
    for mut entry in mix.draw(count, draw) {
        // A handover is at risk only if a replica lags behind at that moment.
        let is_handover = matches!(
            entry.incident,
            Incident::Operation(PlannedFailover | Promote | MigrateSlot)
                | Incident::Fault(Shutdown)
        );
        if is_handover && fault_kinds > 0 && draw.one_in(4) {
            let lasts = setup.node_timeout() * draw.pick(&[1, 2]);
            schedule.push(Entry {
                incident: StallReplication.into(),
                lasts,
                ..entry
            });
            (entry.trigger, entry.pause) = (None, lasts / 2);
        }
        // Clients then change the keys that a node has copied, is copying, and has yet to copy.
        let is_copy = matches!(
            entry.incident,
            Incident::Operation(MigrateSlot | MergeShard | MoveSlots | FullResync)
        );
        if is_copy && fault_kinds > 0 && draw.one_in(3) {
            schedule.push(Entry {
                incident: SlowCopies.into(),
                lasts: setup.node_timeout(),
                ..entry
            });
            (entry.trigger, entry.pause) = (None, Duration::ZERO);
        }
        schedule.push(entry);
        // A handover takes a few round trips. A long fault in that time outlasts its primary's pause.
        if is_handover && fault_kinds > 0 && draw.one_in(4) {
            let fault = draw.pick(&[CutLink, Partition, StallDisk, StallProcess, Crash]);
            schedule.push(Entry {
                trigger: None,
                pause: setup.network_delay * draw.below(6),
                focus: entry.focus,
                ..mix.entry(fault, draw)
            });
            continue;
        }
        // Other faults rarely hit the short steps of a migration or a full resync.
        if let Some(trigger) =
            consequence(entry.incident, draw).filter(|_| fault_kinds > 0 && draw.one_in(2))
        {
            let fault = draw.pick(&[
                Crash,
                Crash,
                CutLink,
                Partition,
                StallProcess,
                ResetConnections,
                ResetConnections,
            ]);
            schedule.push(Entry {
                trigger: Some(trigger),
                pause: Duration::ZERO,
                focus: entry.focus,
                ..mix.entry(fault, draw)
            });
        }
    }
    schedule
}

fn draw_dense_round(setup: &Setup, draw: &mut Draw) -> Vec<Entry> {
    let (planned, faults) = pools(setup);
    let mut mix = Mix::new(Vec::new(), setup.node_timeout());
    mix.add_some(&faults, 3 + draw.below(3), draw);
    mix.add_some(&planned, draw.below(2), draw);
    let mut round = Vec::new();
    for mut entry in mix.draw(4 + draw.below(6), draw) {
        // The cluster gets time to react before each round, and little within it.
        if round.is_empty() {
            entry.trigger = Some(Trigger::Success);
        } else {
            entry.pause /= 2;
        }
        round.push(entry);
        if can_flap(entry.incident) && draw.one_in(3) {
            // No single symptom lasts long enough for a timeout.
            let lasts = setup.node_timeout() * (20 + draw.below(70)) / 100;
            let repetition = Entry {
                trigger: None,
                pause: lasts * 5 / 4,
                lasts,
                ..entry
            };
            round.extend((0..2 + draw.below(4)).map(|_| repetition));
        }
    }
    round
}

/// Returns whether a fault can come and go, as with a flapping link or a starved process.
const fn can_flap(incident: Incident) -> bool {
    matches!(
        incident,
        Incident::Fault(CutLink | Partition | StallProcess | StallDisk)
    )
}
