//! Faults under which asynchronous replication loses acknowledged writes.

use std::time::Duration;

use super::workload::Workload;
use super::{PORT, Shard, wait_for_sync_set_refusal};
use crate::harness::cluster::wait_long;

const IO_THREADS: &[&str] = &["io-threads 4", "io-threads-always-active yes"];
const BUS_PORT: u16 = PORT + 10_000;
/// The duration of a fault that may go unnoticed. It exceeds the node timeout.
const SILENT_FAULT: Duration = Duration::from_secs(3);

/// A fault of one node. A killed node without an AOF restarts without data.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Cut,
    /// Drops the packets from the node to all others.
    DropOutgoing,
    /// Drops the packets from all other nodes to the node.
    DropIncoming,
    /// Blocks the bus links that the node opens.
    BlockOutgoingBus,
    /// Blocks the bus links that other nodes open to the node.
    BlockIncomingBus,
}

impl Fault {
    fn inject(self, shard: &mut Shard, victim: usize) {
        let Shard { cluster, netns, .. } = shard;
        let others = (0..cluster.nodes.len()).filter(|index| *index != victim);
        match self {
            Self::Kill => cluster.nodes[victim].kill(),
            Self::Pause => cluster.nodes[victim].signal("STOP"),
            Self::Cut => netns.cut(victim),
            Self::DropOutgoing => others.for_each(|it| netns.block(victim, it, None)),
            Self::DropIncoming => others.for_each(|it| netns.block(it, victim, None)),
            Self::BlockOutgoingBus => others.for_each(|it| netns.block(victim, it, Some(BUS_PORT))),
            Self::BlockIncomingBus => others.for_each(|it| netns.block(it, victim, Some(BUS_PORT))),
        }
    }

    fn repair(self, shard: &mut Shard, victim: usize) {
        match self {
            Self::Kill => shard.cluster.nodes[victim].restart(),
            Self::Pause => shard.cluster.nodes[victim].signal("CONT"),
            Self::Cut => shard.netns.heal(victim),
            _ => shard.netns.unblock_all(),
        }
    }
}

/// Checks that another node takes writes while the primary has `fault`.
fn replace_primary(shard: &mut Shard, fault: Fault) {
    shard.check(&format!("{fault:?} primary"), |shard, primary, workload| {
        fault.inject(shard, primary);
        workload.wait_for_write(|node| node != primary);
        fault.repair(shard, primary);
    });
}

/// Checks that writes continue once a replica with `fault` is flagged FAIL.
fn lose_replica(shard: &mut Shard, fault: Fault) {
    shard.check(&format!("{fault:?} replica"), |shard, primary, workload| {
        let victim = (primary + 1) % shard.data_nodes;
        fault.inject(shard, victim);
        workload.pace();
        wait_until_failed(shard, primary, victim);
        workload.wait_for_write(|_| true);
        fault.repair(shard, victim);
    });
}

/// Restarts the primary without data, before any node can notice that it was gone.
fn restart_primary(shard: &mut Shard) {
    shard.check("Restart primary", |shard, primary, workload| {
        Fault::Kill.inject(shard, primary);
        workload.pace();
        Fault::Kill.repair(shard, primary);
    });
}

fn wait_until_failed(shard: &Shard, observer: usize, victim: usize) {
    let nodes = &shard.cluster.nodes;
    wait_long("the FAIL flag", || {
        let view = nodes[observer].view()?;
        view.of(&nodes[victim])?.is_failed().then_some(())
    });
}

fn single_failures(options: &[&str]) {
    let mut shard = Shard::start(3, 0, options);
    for fault in [Fault::Kill, Fault::Pause, Fault::Cut] {
        replace_primary(&mut shard, fault);
        lose_replica(&mut shard, fault);
    }
    restart_primary(&mut shard);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn single_failure_loses_no_write() {
    single_failures(&[]);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn single_failure_with_io_threads_loses_no_write() {
    single_failures(IO_THREADS);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn histories_through_relays_are_linearizable() {
    let mut shard = Shard::start_recommended();
    for fault in [Fault::Kill, Fault::Pause, Fault::Cut, Fault::DropOutgoing] {
        replace_primary(&mut shard, fault);
    }
    lose_replica(&mut shard, Fault::Kill);
    restart_primary(&mut shard);
    shard.check("Planned failover", |shard, primary, workload| {
        let successor = &shard.cluster.nodes[(primary + 1) % 3];
        wait_long("a planned failover", || {
            successor.text(&["CLUSTER", "FAILOVER"]);
            !successor.is_replica()
        });
        workload.pace();
    });
}

fn one_way_faults(options: &[&str]) {
    let mut shard = Shard::start(3, 0, options);
    for fault in [Fault::DropOutgoing, Fault::DropIncoming] {
        replace_primary(&mut shard, fault);
    }
    for fault in [Fault::BlockOutgoingBus, Fault::BlockIncomingBus] {
        shard.check(&format!("{fault:?} primary"), |shard, primary, workload| {
            fault.inject(shard, primary);
            workload.wait_for_write_after(SILENT_FAULT, |_| true);
            fault.repair(shard, primary);
        });
    }
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn one_way_fault_loses_no_write() {
    one_way_faults(&[]);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn one_way_fault_with_io_threads_loses_no_write() {
    one_way_faults(IO_THREADS);
}

/// Fails the primary of a shard with one replica, which cannot commit until the fault is repaired.
fn single_replica_faults(options: &[&str]) {
    let options = [
        options,
        &["min-replicas-to-write 1", "min-replicas-max-lag 1"],
    ]
    .concat();
    let mut shard = Shard::start(2, 1, &options);
    for fault in [Fault::Kill, Fault::Pause, Fault::Cut] {
        let key = format!("{fault:?} primary of one replica");
        shard.check(&key, |shard, primary, workload| {
            fault.inject(shard, primary);
            workload.pace();
            let successor = &shard.cluster.nodes[shard.wait_for_successor(primary)];
            wait_long("the refusal", || {
                let reply = successor.client().try_text(&["GET", &key]);
                reply.is_some_and(|it| it.starts_with("-NOSYNCREPLICAS"))
            });
            fault.repair(shard, primary);
        });
    }
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn failover_to_only_replica_loses_no_write() {
    single_replica_faults(&[]);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn failover_to_only_replica_with_io_threads_loses_no_write() {
    single_replica_faults(IO_THREADS);
}

/// Separates one replica from the primary until it lacks acknowledged writes. Returns the indices of
/// the current replica and of the stale one.
fn leave_replica_behind(shard: &Shard, primary: usize, workload: &Workload) -> (usize, usize) {
    let (current, stale) = ((primary + 1) % 3, (primary + 2) % 3);
    shard.netns.separate(&[primary], &[stale]);
    workload.wait_for_write(|_| true);
    (current, stale)
}

/// Combines two faults. With two arbiters, either replica can reach a majority without the other.
fn double_faults(options: &[&str]) {
    let mut shard = Shard::start(3, 2, options);
    // The replica is usually still a member, and lacks only writes that were not acknowledged.
    shard.check("Lagging replica", |shard, primary, workload| {
        let (current, lagging) = ((primary + 1) % 3, (primary + 2) % 3);
        shard.netns.block(primary, lagging, None);
        workload.pace();
        let offset = |index: usize| {
            let mut client = shard.cluster.nodes[index].client();
            client.info_number("master_repl_offset")
        };
        wait_long("the replica to lag", || offset(current) > offset(lagging));
        Fault::Kill.inject(shard, primary);
        workload.wait_for_write(|node| node != primary);
        shard.netns.unblock_all();
        Fault::Kill.repair(shard, primary);
    });

    shard.check("Stale replica", |shard, primary, workload| {
        leave_replica_behind(shard, primary, workload);
        Fault::Kill.inject(shard, primary);
        workload.wait_for_write(|node| node != primary);
        shard.netns.unblock_all();
        Fault::Kill.repair(shard, primary);
    });

    shard.check("Stale and paused replica", |shard, primary, workload| {
        let (current, stale) = leave_replica_behind(shard, primary, workload);
        Fault::Pause.inject(shard, current);
        Fault::Kill.inject(shard, primary);
        wait_for_sync_set_refusal(&shard.cluster.nodes[stale]);
        Fault::Pause.repair(shard, current);
        workload.wait_for_write(|node| node != primary);
        shard.netns.unblock_all();
        Fault::Kill.repair(shard, primary);
    });

    shard.check("Stale and separated replica", |shard, primary, workload| {
        let (current, stale) = leave_replica_behind(shard, primary, workload);
        shard.netns.separate(&[current], &[stale]);
        Fault::Kill.inject(shard, primary);
        assert_eq!(shard.wait_for_successor(primary), current);
        shard.netns.unblock_all();
        Fault::Kill.repair(shard, primary);
    });

    shard.check("Cut primary and replica", |shard, primary, workload| {
        let (minority, other) = ([primary, (primary + 1) % 3], (primary + 2) % 3);
        // The arbiters come first, or the primary could still remove `other` from the sync set.
        shard.netns.separate(&minority, &[3, 4]);
        shard.netns.separate(&minority, &[other]);
        workload.pace();
        shard.wait_for_successor(primary);
        shard.netns.unblock_all();
    });
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn double_fault_loses_no_write() {
    double_faults(&[]);
}

#[test]
#[ignore = "needs root, for network namespaces"]
fn double_fault_with_io_threads_loses_no_write() {
    double_faults(IO_THREADS);
}

/// Shows that the workload and the checker detect the loss that the other tests rule out.
#[test]
#[ignore = "needs root, for network namespaces"]
fn cut_primary_without_sync_replication_loses_writes() {
    let mut shard = Shard::start(3, 0, &["sync-replication no"]);
    let outcome = shard.run("Cut primary, mode off", |shard, primary, workload| {
        Fault::Cut.inject(shard, primary);
        workload.wait_for_write(|node| node == primary);
        workload.wait_for_write(|node| node != primary);
        Fault::Cut.repair(shard, primary);
    });
    assert!(outcome.lost > 0 && outcome.anomaly.is_some(), "{outcome}");
}
