//! The part of a schedule that converts databases with their keys.

use core::time::Duration;

use shoal_simworld::Draw;
use shoal_slots::DatabaseSet;

use crate::harness::fault::Fault::*;
use crate::harness::layout::Stage;
use crate::harness::migration::Step;
use crate::harness::operation::Operation::*;
use crate::harness::schedule::{Entry, Incident, Mix, Trigger};
use crate::harness::setup::Setup;
use crate::harness::workloads::Sizes;

/// Draws the databases to convert. Database 2 stays unsharded for the clients of the proxies.
pub(super) fn draw_convertible(
    setup: &Setup,
    sizes: Option<Sizes>,
    draw: &mut Draw,
) -> DatabaseSet {
    // The slot tables of a further sharded database outweigh the keys of a run.
    let others = match sizes {
        None => 3,
        Some(it) => draw.below(2) as usize * usize::from(it.is_shared),
    };
    let used = [1, 3, 4]
        .into_iter()
        .filter(|it| *it < setup.database_count() as usize);
    used.take(others).chain([0]).collect()
}

/// Draws conversions with faults at their stages. The last one may race with a migration or a split.
pub(super) fn draw_conversions(setup: &Setup, draw: &mut Draw) -> Vec<Entry> {
    let (mix, mut entries) = (
        Mix::new(Vec::new(), setup.node_timeout()),
        Vec::<Entry>::new(),
    );
    let mut add = |incident: Incident, trigger, draw: &mut Draw| {
        let mut entry = Entry {
            trigger: Some(trigger),
            ..mix.entry(incident, draw)
        };
        if trigger != Trigger::Open {
            entry.pause = Duration::ZERO;
            if let Some(previous) = entries.last().filter(|_| draw.one_in(2)) {
                (entry.focus, entry.role) = (previous.focus, previous.role);
            }
        }
        if entries
            .last()
            .is_some_and(|it| it.incident == SlowSnapshots.into())
        {
            (entry.trigger, entry.pause) = (None, Duration::ZERO);
        } else if incident == SlowSnapshots.into() {
            entry.lasts = setup.node_timeout() * 3;
        }
        entries.push(entry);
    };
    let stage = |draw: &mut Draw| Trigger::Conversion(draw.pick(&Stage::ALL));
    for _ in 0..2 + draw.below(3) {
        let aim = stage(draw);
        // The few keys of a run are otherwise placed at once.
        if aim == Trigger::Conversion(Stage::Placing) || draw.one_in(4) {
            add(SlowSnapshots.into(), Trigger::Open, draw);
        }
        add(
            draw.pick(&[Convert, ShardOrUnshard]).into(),
            Trigger::Open,
            draw,
        );
        if !draw.one_in(4) {
            let fault = draw.pick(&[
                Crash,
                Crash,
                Crash,
                CrashShard,
                PowerLoss,
                Partition,
                StallProcess,
            ]);
            add(fault.into(), aim, draw);
        }
    }
    // A long quiet period before the split would take most of the run.
    let splits_soon = setup
        .management
        .is_some_and(|it| it.grace < setup.node_timeout() * 20);
    let (first, second, trigger) = match draw.below(6) {
        // A split can leave a shard without a second copy.
        _ if setup.is_unattended => return entries,
        0 => (Convert, MigrateSlot, stage(draw)),
        1 => (
            MigrateSlot,
            Convert,
            Trigger::Migration(draw.pick(&Step::TARGETED)),
        ),
        2 => (Convert, Split, stage(draw)),
        3 if splits_soon => (Split, Convert, Trigger::Importing),
        _ => return entries,
    };
    if [first, second].contains(&MigrateSlot) {
        add(AddSpare.into(), Trigger::Open, draw);
    }
    if draw.one_in(3) {
        add(SlowSnapshots.into(), Trigger::Open, draw);
    }
    add(first.into(), Trigger::Open, draw);
    add(second.into(), trigger, draw);
    entries
}
