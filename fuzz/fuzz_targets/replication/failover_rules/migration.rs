//! Replica migration, with the same view given to every replica of a small cluster. Once the first
//! orphan has been one for longer than the delay, exactly the designated replica moves to it, and
//! only if its shard can spare it.

use std::cmp::Reverse;

use shoal_replication::{Migration, MigrationContext, PrimaryState, ReplicaHealth};
use shoal_slots::{Instant, NodeId};

use super::basics::{at, later, node};
use super::draw::Draw;
use super::timing::{REPLACED, timing};

const SHARDS: usize = 4;

pub fn check(draw: &mut Draw) {
    let (timing, mut now) = (timing(draw), Instant::ORIGIN);
    let mut machine = Migration::new(REPLACED);
    machine.set_timing(timing);
    let mut primaries = Vec::from_iter((0..SHARDS).map(|it| shard(draw, it)));
    let mut orphaned_at: [Option<Instant>; SHARDS] = [None; SHARDS];
    for _ in 0..8 {
        let changed = draw.below(SHARDS);
        primaries[changed] = shard(draw, changed);
        now = later(
            draw,
            now,
            &orphaned_at.map(|it| Some(it? + timing.migration_delay)),
        );
        for (primary, since) in primaries.iter().zip(&mut orphaned_at) {
            let deserves_one = primary.has_slots && primary.migrate_to && !primary.failed;
            *since = (deserves_one && working(primary).count() == 0).then(|| since.unwrap_or(now));
        }
        let orphan = orphaned_at
            .iter()
            .zip(&primaries)
            .find_map(|(at, it)| Some(((*at)?, it.id)));
        let due = orphan.filter(|(since, _)| *since + timing.migration_delay < now);
        let mut context = MigrationContext {
            myself: primaries[0].id,
            primary: None,
            cluster_ok: !draw.one_in(10),
            allowed: !draw.one_in(10),
            in_step: !draw.one_in(10),
            barrier: draw.below(4),
            primaries: primaries.clone(),
        };
        assert_eq!(machine.target(at(now), &context), None);
        assert_eq!(machine.has_orphans(), orphan.is_some());
        let mover = mover(&context);
        for primary in &primaries {
            for replica in &primary.replicas {
                (context.myself, context.primary) = (replica.id, Some(primary.id));
                let expected = due.filter(|_| mover == Some(replica.id)).map(|it| it.1);
                assert_eq!(machine.target(at(now), &context), expected, "{context:?}");
            }
        }
    }
}

fn shard(draw: &mut Draw, number: usize) -> PrimaryState {
    let mut places = [0, 1, 2, 3];
    draw.shuffle(&mut places);
    let count = draw.pick(&[0, 0, 1, 2, 2, 3, 4]);
    let replicas = places[..count].iter().map(|place| ReplicaHealth {
        id: node(place * SHARDS + number),
        failed: draw.one_in(5),
        suspected: draw.one_in(5),
    });
    PrimaryState {
        replicas: replicas.collect(),
        id: node(25 - number),
        failed: draw.one_in(8),
        has_slots: !draw.one_in(8),
        migrate_to: !draw.one_in(8),
    }
}

fn working(primary: &PrimaryState) -> impl Iterator<Item = &ReplicaHealth> {
    primary.replicas.iter().filter(|it| !it.failed)
}

/// Returns the working replica with the smallest ID in the largest shards, if it may leave.
fn mover(context: &MigrationContext) -> Option<NodeId> {
    let shards = context.primaries.iter();
    let all = shards.flat_map(|shard| working(shard).map(move |it| (shard, it.id)));
    let (shard, id) = all.min_by_key(|(shard, id)| (Reverse(working(shard).count()), *id))?;
    let healthy = working(shard).filter(|it| !it.suspected).count();
    let is_spare = working(shard).count() > 1 && healthy > context.barrier;
    (is_spare && context.cluster_ok && context.allowed && context.in_step).then_some(id)
}
