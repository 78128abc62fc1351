//! Which replica takes over, and when.

use shoal_coordinator::{Command, Input, ManualKind, Notice, Output};
use shoal_gossip::wire::SentinelStatus;
use shoal_slots::{ReplOffset, SlotSet};

use super::cluster::Cluster;
use super::draw::Draw;
use super::members::{NODE_TIMEOUT, TICK, id};

/// The greatest offset wins, then the lowest `cluster-replica-priority`, the lowest
/// `replica-priority`, and the smallest ID.
pub fn ranking(cluster: &mut Cluster, draw: &mut Draw) {
    let mut candidates = Vec::new();
    for node in [3, 4] {
        let (offset, priority, abstains) = (
            draw.pick(&[9, 10, 10]),
            draw.pick(&[0, 0, 1]),
            draw.one_in(6),
        );
        let mut status = SentinelStatus::default();
        status.priority = draw.pick(&[1, 2]);
        cluster.nodes[node].offset = offset;
        cluster.configure(node, |config, options| {
            (config.replica_priority, config.replica_no_failover) = (priority, abstains);
            options.tls_replication = draw.flag();
        });
        cluster.call(node, |it, now| it.set_sentinel_status(now, status));
        candidates.extend((!abstains).then_some((10 - offset, priority, status.priority, node)));
    }
    cluster.run(8);
    cluster.kill(0);
    cluster.run(9);
    assert_eq!(cluster.owner(0), Some(0));
    cluster.run(14);
    let winner = candidates.into_iter().min().map_or(0, |it| it.3);
    assert_eq!(cluster.owner(0), Some(winner));
    for node in [3, 4] {
        assert_eq!(cluster.take(node, &Output::NameSlots), node == winner);
        assert_eq!(
            cluster.gossip(node).myself().primary.unwrap_or(id(node)),
            id(winner)
        );
    }
}

/// A planned failover waits for the primary's final offset, and otherwise resumes its writes. The
/// other kinds do not wait.
pub fn manual(cluster: &mut Cluster, draw: &mut Draw) {
    let (refuses, catches_up, start) = (draw.one_in(4), draw.flag(), cluster.now);
    cluster.nodes[4].coordinator.refuse_failover(refuses);
    assert!(
        cluster
            .submit(1, Command::Failover(ManualKind::Force))
            .is_err()
    );
    let kind = draw.below(6);
    match kind {
        0 => cluster.handle(4, Input::PrimaryEnds),
        1 => cluster
            .submit(4, Command::Failover(ManualKind::Force))
            .unwrap(),
        2 => cluster
            .submit(4, Command::Failover(ManualKind::Takeover))
            .unwrap(),
        _ => cluster
            .submit(4, Command::Failover(ManualKind::Plain))
            .unwrap(),
    }
    let until = start + cluster.nodes[0].options.timing.manual_pause;
    let is_planned = kind > 2;
    assert_eq!(cluster.take(0, &Output::PauseWrites { until }), is_planned);
    if is_planned {
        cluster.nodes[0].offset = 20;
        cluster.handle(0, Input::WritesPaused(ReplOffset(20)));
        cluster.deliver_all();
        assert!(cluster.take(4, &Output::AwaitOffset(ReplOffset(20))));
        cluster.nodes[4].offset = if catches_up { 20 } else { 19 };
    }
    cluster.run(4);
    let succeeds = !is_planned || catches_up && !refuses;
    assert_eq!(cluster.owner(0), Some(if succeeds { 4 } else { 0 }));
    assert!(!cluster.take(0, &Output::ResumeWrites));
    cluster.run(4);
    assert_eq!(cluster.take(0, &Output::ResumeWrites), !succeeds);
    assert_eq!(
        cluster.take(4, &Output::Notice(Notice::ManualTimedOut)),
        !succeeds
    );
    assert!(!cluster.gossip(0).is_paused());
}

/// A node whose data plane is loading, or has hung for a node timeout, is silent until that ends.
pub fn hang(cluster: &mut Cluster, draw: &mut Draw) {
    let (is_loading, turn) = (draw.one_in(3), TICK * draw.pick(&[1, 4]));
    cluster.configure(1, |config, options| {
        (config.timing.ping_interval, options.data_turn) = (Some(TICK / 2), turn);
    });
    cluster.run(1);
    let mut limit = cluster.now;
    if is_loading {
        cluster.handle(1, Input::Loading);
    } else {
        cluster.nodes[1].is_hung = true;
        limit += NODE_TIMEOUT.max(turn * 3);
    }
    cluster.run(if draw.flag() { 14 } else { 34 });
    assert_eq!(cluster.nodes[1].sent_at, limit);
    cluster.nodes[1].is_hung = false;
    if is_loading {
        cluster.handle(1, Input::Loaded(&SlotSet::new()));
    }
    cluster.run(25);
    assert!(cluster.gossip(2).node(&id(1)).unwrap().is_alive());
}

/// A spare replica moves to a primary without one after a delay, if the options allow that.
pub fn migration(cluster: &mut Cluster, draw: &mut Draw) {
    let (barrier, is_allowed) = (draw.pick(&[1, 1, 2]), !draw.one_in(4));
    let has_link = !draw.one_in(4);
    for node in [3, 4] {
        cluster.nodes[node].is_link_down = !has_link;
        cluster.configure(node, |config, options| {
            (config.allow_replica_migration, options.migration_barrier) = (is_allowed, barrier);
        });
    }
    cluster.run(25);
    let has_moved = [3, 4].map(|it| cluster.gossip(it).myself().primary != Some(id(0)));
    assert_eq!(has_moved, [barrier == 1 && is_allowed && has_link, false]);
    assert!(!cluster.gossip(3).has_foreign_data());
}
