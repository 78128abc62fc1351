//! Slot ownership: claims, UPDATE, resharding, FORGET and RESET.

use std::time::Duration;

use shoal_gossip::{Authority, Event, SetSlot, SlotOwner};
use shoal_simnet::Faults;
use shoal_slots::{Epoch, NodeId, Role, SlotSet};

use crate::common::{Cluster, T, config, lossy, slot, slots_of_share};

/// Starts migrating slot `n` as redis-cli does: SETSLOT IMPORTING on the target, then SETSLOT
/// MIGRATING on the source.
fn open_slot(cluster: &mut Cluster, n: u16, from: usize, to: usize) {
    let target = cluster.id(to);
    set_importing(cluster, n, from, to);
    cluster.set_slot(from, slot(n), SetSlot::Migrating(target.as_str()));
}

fn set_importing(cluster: &mut Cluster, n: u16, from: usize, to: usize) {
    let source = cluster.id(from);
    cluster.set_slot(to, slot(n), SetSlot::Importing(source.as_str()));
}

#[test]
fn all_nodes_learn_new_owner_of_migrated_slot() {
    for seed in 0..20 {
        // Migrate from the greatest configEpoch to the smallest, so that the target needs a new
        // epoch.
        let mut cluster = Cluster::of_primaries(seed, 4, lossy(3));
        let moved = slot(16383);
        open_slot(&mut cluster, 16383, 3, 0);
        cluster.set_owner(slot(16383), 0, 0);
        cluster.run_until("moved", |c| c.agrees_on_owner(moved, 0));
        let lost = |e: &Event| matches!(e, Event::SlotsLost(slots) if slots.to_string() == "16383");
        assert!(cluster.nodes[3].happened(lost));
        assert!(cluster.gossip(0).importing().next().is_none());
        assert!(
            cluster.gossip(0).config_epoch().0 > 4,
            "completing an import must take a new epoch"
        );
        assert_eq!(
            cluster.gossip(3).migrating().count(),
            0,
            "the source must clear its migrating state"
        );
        // redis-cli still sends SETSLOT NODE to the source, which must succeed.
        cluster.set_owner(slot(16383), 3, 0);
    }
}

/// The importing state is saved without fsync, so a power loss can erase it before SETSLOT NODE
/// arrives. The target must still win the slot. The model checker found this case.
#[test]
fn setslot_node_gives_a_slot_to_the_target_even_if_the_target_was_not_importing_it() {
    let mut cluster = Cluster::of_primaries(3, 3, Faults::default());
    // Choose the node with the greatest config epoch as the source. Unless the target takes a new
    // epoch, the source wins the slot back and the migrated keys are lost.
    let epochs: Vec<_> = (0..3).map(|n| cluster.gossip(n).config_epoch()).collect();
    let source = (0..3).max_by_key(|n| epochs[*n]).unwrap();
    let target = (source + 1) % 3;
    let moved = cluster.first_slot(source);
    cluster.set_owner(moved, target, target);
    cluster.run_for(2 * T);
    cluster.assert_owner(moved, target);
}

/// SETSLOT NODE must take a new epoch even if DELSLOTS has first removed the slot's owner.
#[test]
fn slot_removed_with_delslots_can_be_claimed_with_setslot_node() {
    // Node 0 has the smallest configEpoch, so it can keep the slot only by taking a new epoch.
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let moved = slot(16383);
    assert_eq!(cluster.gossip(0).slot_owner(moved), Some(cluster.id(2)));
    cluster.command(0, |g, now| g.del_slots(now, &[moved]));
    cluster.set_owner(slot(16383), 0, 0);
    cluster.run_for(2 * T);
    cluster.assert_owner(moved, 0);
}

/// The old owner of a migrated slot imports another slot, and so takes a new epoch, before it
/// learns of the first migration. It must not win the slot back. The model checker found this case.
#[test]
fn importing_a_slot_does_not_make_a_node_win_back_a_slot_that_it_just_gave_away() {
    for (from, over, to) in [
        (0, 1, 2),
        (0, 2, 1),
        (1, 0, 2),
        (1, 2, 0),
        (2, 0, 1),
        (2, 1, 0),
    ] {
        let mut cluster = Cluster::of_primaries(5, 3, Faults::default());
        let moves = [(over, to), (from, over)].map(|(n, target)| (cluster.first_slot(n), target));
        for (slot, target) in moves {
            cluster.set_owner(slot, target, target);
        }
        cluster.run_for(2 * T);
        for (slot, target) in moves {
            for n in 0..3 {
                let owner = cluster.gossip(n).slot_owner(slot);
                assert_eq!(
                    owner,
                    Some(cluster.id(target)),
                    "{from} to {over} to {to}, node {n}"
                );
            }
        }
    }
}

/// The old owner of a migrated slot fails over before its shard learns of the migration. The
/// promoted replica must not win the slot back. The model checker found this case.
#[test]
fn migrated_slot_stays_with_target_when_source_fails_over() {
    let mut cluster = Cluster::with_replicas(7, 3, Faults::default());
    let moved = cluster.first_slot(1);
    cluster.set_owner(moved, 0, 0);
    cluster.call(4, |g, now| {
        let epoch = Epoch(g.raise_current_epoch().0 + 5);
        g.promote_self(now, epoch)
    });
    cluster.run_for(2 * T);
    for n in 0..6 {
        let gossip = cluster.gossip(n);
        assert_eq!(gossip.slot_owner(moved), Some(cluster.id(0)), "node {n}");
        assert_eq!(
            gossip.slot_count_of(&cluster.id(4)),
            slots_of_share(1, 3).len() - 1
        );
    }
}

#[test]
fn slot_migration_completes_even_if_setslot_node_is_sent_only_to_the_source() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 4, lossy(3));
        open_slot(&mut cluster, 16383, 3, 0);
        // Only the source gets SETSLOT NODE, so source and target redirect clients to each other.
        cluster.set_owner(slot(16383), 3, 0);
        cluster.run_until("taken", |c| c.agrees_on_owner(slot(16383), 0));
        assert_eq!(cluster.gossip(0).importing().count(), 0);
    }
}

/// The migration target restarts from a nodes.conf in which the slot is still importing. Meanwhile
/// the source has failed over, and its successor does not claim the slot. The slot then has no
/// owner in the target's table, and the target must take it.
#[test]
fn restarted_migration_target_claims_the_slot_if_a_failover_left_it_without_an_owner() {
    for seed in 0..20 {
        let mut cluster = Cluster::with_replicas(seed, 3, lossy(3));
        open_slot(&mut cluster, 0, 0, 1);
        let file = cluster.nodes[1].saved.clone();
        cluster.set_owner(slot(0), 1, 1);
        cluster.set_owner(slot(0), 0, 1);
        cluster.run_until("moved", |c| c.agrees_on_owner(slot(0), 1));
        cluster.kill(1);
        cluster.nodes[1].saved = file;
        let new = cluster.id(3);
        cluster.promote(3);
        cluster.run_until("replaced", |c| c.gossip(0).myself().primary == Some(new));
        cluster.restart(1);
        assert_eq!(cluster.gossip(1).importing().count(), 1);
        cluster.run_until("taken again", |c| c.agrees_on_owner(slot(0), 1));
        assert_eq!(cluster.gossip(1).importing().count(), 0);
    }
}

#[test]
fn importing_node_does_not_claim_a_slot_that_was_assigned_to_a_third_node() {
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 4, lossy(3));
        open_slot(&mut cluster, 16383, 3, 0);
        cluster.set_owner(slot(16383), 3, 1);
        cluster.run_for(T / 2);
        set_importing(&mut cluster, 16383, 3, 1);
        cluster.set_owner(slot(16383), 1, 1);
        cluster.run_for(5 * T);
        assert!(cluster.agrees_on_owner(slot(16383), 1));
        // Node 0 keeps the slot in the importing state, now with the new owner as its source, so
        // that the keys that it has already imported stay reachable.
        let open: Vec<_> = cluster.gossip(0).importing().collect();
        assert_eq!(open, [(slot(16383), cluster.id(1))]);
    }
}

#[test]
fn slot_stays_importing_after_the_source_node_bumps_its_epoch() {
    let mut cluster = Cluster::of_primaries(1, 3, Faults::default());
    let source = cluster.id(0);
    set_importing(&mut cluster, 0, 0, 2);
    cluster.call(0, |g, _| g.bump_epoch());
    cluster.run_for(2 * T);
    assert_eq!(cluster.gossip(2).slot_owner(slot(0)), Some(source));
    assert_eq!(cluster.gossip(2).importing().count(), 1);
}

#[test]
fn primary_losing_last_slot_by_resharding_becomes_replica() {
    let mut cluster = Cluster::unconnected(4, 3, Faults::default());
    let shares = ["0", "1-8000", "8001-16383"];
    for (n, share) in shares.iter().enumerate() {
        let slots: Vec<_> = share.parse::<SlotSet>().unwrap().iter().collect();
        cluster.command(n, |g, now| g.add_slots(now, &slots));
        cluster.command(n, |g, now| g.set_config_epoch(now, n as i64 + 1));
        cluster.meet(n, 0);
    }
    cluster.run_until("ok", Cluster::is_formed);
    open_slot(&mut cluster, 0, 0, 1);
    cluster.set_owner(slot(0), 1, 1);
    cluster.run_until("followed", |c| {
        c.gossip(0).myself().primary == Some(c.id(1))
    });
    assert!(cluster.nodes[0].happened(|e| matches!(e, Event::BecomeReplicaOf { .. })));
    cluster.run_until("known", |c| {
        c.all(|c, n| c.peer(n, 0).role == Role::Replica)
    });
}

#[test]
#[ignore = "slow"]
fn failed_over_primary_learns_of_its_successor_from_update_message() {
    for seed in 0..50 {
        let mut cluster = Cluster::with_replicas(seed, 3, lossy(2));
        let (old, new) = (cluster.id(0), cluster.id(3));
        cluster.isolate(0);
        cluster.run_for(3 * T);
        // Promote without an election, like CLUSTER FAILOVER TAKEOVER.
        cluster.promote(3);
        cluster.run_for(T);
        // Block packets from the new owner to the old owner, so that the old owner can learn of the
        // failover only from a third node's UPDATE message.
        cluster.heal();
        let (a, b) = (cluster.nodes[0].host, cluster.nodes[3].host);
        cluster.net.cut(b, a);
        cluster.run_until("updated", |c| c.gossip(0).myself().primary == Some(new));
        assert!(cluster.gossip(0).slots_of(&old).is_empty());
    }
}

/// Returns a cluster of five primaries plus an empty node, with that node's index and ID.
fn with_extra_node() -> (Cluster, usize, NodeId) {
    let mut cluster = Cluster::of_primaries(2, 5, Faults::default());
    let gone = cluster.join(config());
    let id = cluster.id(gone);
    (cluster, gone, id)
}

#[test]
fn forgotten_node_is_removed_on_all_nodes_and_stays_out_after_blacklist_expires() {
    let (mut cluster, gone, id) = with_extra_node();
    cluster.command(1, |g, now| g.forget(now, id.as_str()));
    let knows = |c: &Cluster, n: usize| c.gossip(n).node(&id).is_some();
    cluster.run_until("forgotten", |c| (0..5).all(|n| !knows(c, n)));
    // The forgotten node keeps pinging, but is not added back even after the blacklist expires.
    cluster.run_for(Duration::from_secs(90));
    assert!((0..5).all(|n| !knows(&cluster, n)));
    assert!((0..5).all(|n| cluster.gossip(gone).node(&cluster.id(n)).is_some()));
}

/// The operator adds the node back while peers are still sending FORGOTTEN_NODE for it.
#[test]
fn forgotten_node_added_again_by_meet_is_not_removed_again() {
    let (mut cluster, gone, id) = with_extra_node();
    cluster.command(gone, |g, now| g.reset(now, false, false));
    cluster.command(1, |g, now| g.forget(now, id.as_str()));
    let knows = |c: &Cluster, n: usize| c.gossip(n).node(&id).is_some();
    cluster.run_until("forgotten", |c| (0..5).all(|n| !knows(c, n)));
    cluster.run_for(Duration::from_secs(2));
    cluster.meet(gone, 0);
    cluster.run_until("met", |c| knows(c, 0));
    for _ in 0..90 {
        cluster.run_for(Duration::from_secs(1));
        assert!(knows(&cluster, 0));
    }
    assert!(cluster.is_meshed());
}

#[test]
fn replica_keeps_its_primary_when_another_node_forgets_that_primary() {
    let mut cluster = Cluster::with_replicas(2, 3, Faults::default());
    let primary = cluster.id(0);
    cluster.command(1, |g, now| g.forget(now, primary.as_str()));
    cluster.run_for(2 * T);
    assert!(cluster.gossip(3).node(&primary).is_some());
    assert!(cluster.gossip(2).node(&primary).is_none());
    assert!(
        cluster.gossip(0).node(&primary).is_some(),
        "a node must not forget itself"
    );
}

#[test]
fn after_a_hard_reset_of_a_node_its_peers_mark_its_old_id_as_having_no_address() {
    let mut cluster = Cluster::of_primaries(2, 4, Faults::default());
    let old = cluster.id(3);
    cluster.command(3, |g, now| g.reset(now, true, false));
    assert_ne!(cluster.id(3), old);
    cluster.run_until("noticed", |c| {
        (0..3).all(|n| c.gossip(n).node(&old).is_some_and(|p| p.noaddr))
    });
    assert!(cluster.nodes[0].saved.contains(&format!("{old} :0@0")));
    assert!(cluster.nodes[0].saved.contains("noaddr"));
    assert_eq!(cluster.gossip(3).nodes().len(), 1);
    // The node can join again under its new ID.
    cluster.meet(3, 0);
    cluster.run_until("joined", Cluster::is_meshed);
}

#[test]
fn soft_reset_keeps_id_and_epoch() {
    let mut cluster = Cluster::of_primaries(2, 3, Faults::default());
    let (id, epoch) = (cluster.id(1), cluster.gossip(1).config_epoch());
    cluster.command(1, |g, now| g.reset(now, false, false));
    assert_eq!(
        (cluster.id(1), cluster.gossip(1).config_epoch()),
        (id, epoch)
    );
    assert_eq!(cluster.gossip(1).nodes().len(), 1);
    cluster.run_for(2 * T);
    assert_eq!(
        cluster.gossip(1).nodes().len(),
        1,
        "a PING from an unknown node must not add that node"
    );
    assert!(
        cluster
            .gossip(0)
            .node(&id)
            .is_some_and(|peer| peer.is_alive() && !peer.noaddr)
    );
}

#[test]
fn all_nodes_agree_that_a_replica_has_left_its_shard_after_cluster_reset_soft() {
    // A node configured for the Redis 7.0 protocol sends no shard ID extension.
    for sends_shard_id in [true, false] {
        let mut cluster = Cluster::with_replicas(1, 3, Faults::default());
        cluster.run_for(T);
        if !sends_shard_id {
            let dialect = shoal_gossip::wire::Dialect::Redis70;
            cluster.call(3, |g, _| g.config_mut().dialect = dialect);
        }
        cluster.command(3, |g, now| g.reset(now, false, false));
        cluster.run_for(T);
        let shard_at = |n, of| cluster.peer(n, of).shard;
        let authority = if sends_shard_id { 3 } else { 0 };
        for n in [0, 1, 2, 4, 5] {
            assert_ne!(shard_at(n, 3), shard_at(n, 0), "node {n}");
            assert_eq!(shard_at(n, 3), shard_at(authority, 3), "node {n}");
        }
    }
}

#[test]
fn restarted_node_restores_state_from_nodes_conf() {
    for seed in 0..20 {
        let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
        // Wait for shard IDs, which are sent only after a peer has shown extension support.
        cluster.run_for(T);
        let before = cluster.gossip(4).nodes_conf();
        let owned = cluster.gossip(0).slots_of(&cluster.id(0));
        for n in [0, 4] {
            cluster.kill(n);
        }
        cluster.run_for(Duration::from_millis(100));
        for n in [0, 4] {
            cluster.restart(n);
        }
        assert_eq!(cluster.gossip(0).slots_of(&cluster.id(0)), owned);
        let after = cluster.gossip(4).nodes_conf();
        assert_eq!(after.current_epoch, before.current_epoch);
        for line in &before.nodes {
            let again = after.node(line.id).unwrap();
            assert_eq!(
                (&again.slots, again.primary, again.ip),
                (&line.slots, line.primary, line.ip)
            );
            assert_eq!(
                (again.config_epoch, again.aux.shard_id),
                (line.config_epoch, line.aux.shard_id)
            );
        }
        cluster.run_until("ok", Cluster::is_formed);
    }
}

/// The node claims an unassigned slot, and marks another node's slot as importing.
#[test]
fn node_that_loads_keys_of_a_slot_it_does_not_own_claims_or_imports_the_slot() {
    let mut cluster = Cluster::unconnected(1, 1, Faults::default());
    cluster.command(0, |g, now| g.add_slots(now, &[slot(5)]));
    cluster.call(0, |g, now| {
        g.adopt_loaded_slots(now, &"5-6".parse().unwrap())
    });
    assert_eq!(cluster.gossip(0).slot_owner(slot(6)), Some(cluster.id(0)));

    let mut cluster = Cluster::of_primaries(1, 2, Faults::default());
    cluster.call(0, |g, now| {
        g.adopt_loaded_slots(now, &"16383".parse().unwrap())
    });
    let importing: Vec<_> = cluster.gossip(0).importing().collect();
    assert_eq!(importing, [(slot(16383), cluster.id(1))]);
}

/// A Valkey node sends no heartbeat between losing a slot and claiming it in the next migration.
#[test]
fn claim_to_a_slot_that_moves_straight_back_wins_if_it_is_expected() {
    for (is_expected, winner) in [(true, 1), (false, 0)] {
        let mut cluster = Cluster::of_primaries(5, 3, Faults::default());
        let other = cluster.id(1);
        let slot = cluster.first_slot(1);
        let slots = core::iter::once(slot).collect();
        cluster.call(0, |gossip, now| {
            gossip.begin_import(now, &slots, &other).unwrap();
            gossip.commit_import(now, &slots, &other).unwrap();
            if is_expected {
                gossip.expect_claim(&other, &slots);
            }
        });
        // The other node claims the slot with a greater epoch before it learns of the import.
        cluster.call(1, |gossip, now| gossip.outbid_unseen_claim(now).unwrap());
        cluster.run_for(2 * T);
        cluster.assert_owner(slot, winner);
    }
}

#[test]
fn replica_has_foreign_data_although_its_primary_has_announced_the_new_shard_first() {
    let mut cluster = Cluster::with_replicas(1, 2, Faults::default());
    cluster.run_for(T);
    cluster.call(2, |g, _| g.clear_foreign_data());
    for n in 0..4 {
        let voters = Authority::Record(vec![cluster.id(1)]);
        cluster.call(n, |g, now| g.set_authority(now, voters));
    }
    let (shard, slots) = (cluster.gossip(1).my_shard(), SlotSet::full());
    let merged = [SlotOwner::new(cluster.id(1), shard, Epoch(9), &slots)];
    // The record reaches the replica of node 0 last.
    for nodes in [&[0, 1, 3][..], &[2]] {
        for n in nodes {
            cluster.call(*n, |g, now| g.apply_owners(now, &merged));
        }
        cluster.run_for(2 * T);
    }
    assert_eq!(cluster.gossip(2).myself().primary, Some(cluster.id(1)));
    assert!(cluster.gossip(2).has_foreign_data());
    assert_eq!(cluster.peer(2, 0).shard, shard);
}

/// A replica that attaches before its primary's first heartbeat has a placeholder as its shard ID.
/// The two nodes then disagree on that ID until a later heartbeat.
#[test]
fn former_primary_follows_its_successor_that_has_another_shard_id() {
    let mut mismatches = 0;
    for seed in 0..20 {
        let mut cluster = Cluster::of_primaries(seed, 3, Faults::default());
        let (old, new) = (cluster.id(0), cluster.add_node(config()));
        cluster.meet(new, 0);
        cluster.run_until("met", |c| c.gossip(new).node(&old).is_some());
        cluster.command(new, |g, now| g.replicate(now, old.as_str(), false));
        cluster.run_until("attached", |c| {
            !c.gossip(0).myself().replicas.is_empty() && c.gossip(new).slot_count_of(&old) > 0
        });
        cluster.kill(0);
        cluster.meet(new, 1);
        cluster.run_for(T);
        cluster.promote(new);
        cluster.run_for(T);
        cluster.set_owner(slot(100), 1, 1);
        cluster.run_for(T);
        mismatches += u32::from(cluster.gossip(0).my_shard() != cluster.gossip(new).my_shard());

        cluster.separate(0, 1);
        cluster.restart(0);
        cluster.run_until("demoted", |c| c.gossip(0).myself().is_replica());
        let primary = cluster.gossip(0).myself().primary;
        assert_eq!(primary, Some(cluster.id(new)), "seed {seed}");
    }
    assert!(mismatches > 0);
}

#[test]
fn promotion_reaches_a_restarted_node_that_has_not_been_dialed_yet() {
    let mut undialed = 0;
    for seed in 0..8 {
        let mut cluster = Cluster::with_replicas(seed, 3, Faults::default());
        cluster.kill(0);
        cluster.run_for(T / 4);
        cluster.restart(0);
        cluster.run_until("a link", |it| it.peer(4, 0).inbound.is_some());
        undialed += usize::from(cluster.peer(4, 0).outbound.is_none());
        let slot = cluster.first_slot(1);
        cluster.promote(4);
        cluster.run_for(core::time::Duration::from_millis(10));
        assert_eq!(cluster.gossip(0).slot_owner(slot), Some(cluster.id(4)));
    }
    assert!(undialed > 0);
}
