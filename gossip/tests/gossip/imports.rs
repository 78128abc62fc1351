//! Atomic slot imports: all slots move under one epoch, and only from their owner.

use std::time::Duration;

use shoal_gossip::ImportError;
use shoal_simnet::Faults;
use shoal_slots::{Epoch, Slot, SlotSet};

use crate::common::{Cluster, slots_of_share};

fn some_slots() -> SlotSet {
    slots_of_share(1, 3).iter().take(100).collect()
}

#[test]
fn all_nodes_learn_the_new_slot_owner_after_an_atomic_migration_commits() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 3, Faults::default());
        let (source, slots) = (cluster.id(1), some_slots());
        cluster.command(0, |g, now| g.begin_import(now, &slots, &source));
        let file = cluster.gossip(0).nodes_conf().to_string();
        assert!(
            !file.contains("-<-"),
            "an atomic import must not be saved: {file}"
        );
        let epochs: Vec<Epoch> = (0..3).map(|n| cluster.gossip(n).config_epoch()).collect();
        let epoch = cluster.command(0, |g, now| g.commit_import(now, &slots, &source));
        assert!(epochs.iter().skip(1).all(|other| epoch > *other));
        cluster.run_for(Duration::from_millis(300));
        let me = cluster.id(0);
        for n in 0..3 {
            let theirs = cluster.gossip(n).slots_of(&me);
            assert!(slots.is_subset(&theirs), "node {n}, seed {seed}");
        }
    }
}

#[test]
fn atomic_slot_migration_rejects_invalid_begin_and_commit_requests() {
    let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
    let (source, slots) = (cluster.id(1), some_slots());
    let first = slots.first().unwrap();
    let unprepared = cluster.call(0, |g, now| g.commit_import(now, &slots, &source));
    assert_eq!(unprepared, Err(ImportError::NotPrepared(first)));
    let other = cluster.id(2);
    let foreign = cluster.call(0, |g, now| g.begin_import(now, &slots, &other));
    assert_eq!(foreign, Err(ImportError::NotOfSource(first)));
    let replica = cluster.call(3, |g, now| g.begin_import(now, &slots, &source));
    assert_eq!(replica, Err(ImportError::OnReplica));
    let myself = cluster.call(1, |g, now| g.begin_import(now, &slots, &source));
    assert_eq!(myself, Err(ImportError::UnknownSource(source)));
    // Half of the slots lose their owner during the import.
    cluster.command(0, |g, now| g.begin_import(now, &slots, &source));
    assert!(cluster.gossip(0).can_import(&slots, &source));
    let gone: Vec<Slot> = slots.iter().skip(50).collect();
    cluster.command(0, |g, now| g.del_slots(now, &gone));
    assert!(!cluster.gossip(0).can_import(&slots, &source));
    let late = cluster.call(0, |g, now| g.commit_import(now, &slots, &source));
    assert_eq!(late, Err(ImportError::NotOfSource(gone[0])));
    assert!(
        !cluster
            .gossip(0)
            .slots_of(&cluster.id(0))
            .intersects(&slots)
    );
}
