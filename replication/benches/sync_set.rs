//! Benchmarks for the work that a sync set adds to each batch of commands on a primary.

use std::hint::black_box;
use std::time::Duration;

use criterion::{BenchmarkId, Criterion, criterion_group, criterion_main};
use shoal_replication::{ShardState, SyncIdentity, SyncNode, SyncSet};
use shoal_slots::{Epoch, Incarnation, Instant, NodeId, ReplOffset, ShardId};

const NOW: Instant = Instant::ORIGIN;
const TIMEOUT: Duration = Duration::from_secs(1);
const MARKER_LEN: u64 = 48;

/// Returns a primary's sync set, and the identities of its members, which are all connected.
fn sync_set(replicas: u8) -> (SyncSet, Vec<SyncIdentity>) {
    let (me, incarnation, epoch) = (NodeId::ZERO, Incarnation(1), Epoch(1));
    let id = |replica| NodeId::parse(format!("{replica:040x}").as_bytes()).expect("valid ID");
    let identity = |replica| SyncIdentity::new(id(replica), incarnation, epoch, true);
    let replicas: Vec<_> = (1..=replicas).map(identity).collect();

    let mut shard = ShardState::new(ShardId::parse(&[b'a'; 40]).expect("valid ID"), me, epoch);
    let mut node = SyncNode::new(me, incarnation, shard.clone());
    node.advance(NOW, true);
    let members = replicas.iter().map(|it| it.node).chain([me]);
    shard.members = members.map(|node| (node, incarnation)).collect();
    node.handle_shard(NOW, shard);
    let mut set = node.set().expect("the primary leads").clone();
    for replica in &replicas {
        set.connect(NOW, replica, ReplOffset(0));
    }
    (set, replicas)
}

/// Measures one batch from its barrier to its commit, with one call per acknowledgment.
fn commit(c: &mut Criterion) {
    let mut group = c.benchmark_group("sync_commit");
    for count in [1, 2, 15] {
        group.bench_function(BenchmarkId::new("replicas", count), |bencher| {
            let ((mut set, replicas), mut end) = (sync_set(count), ReplOffset(0));
            bencher.iter(|| {
                let (start, barrier) = (end, set.barrier(end));
                end = start.advance(MARKER_LEN);
                set.marker_appended(start..end);
                set.advance(NOW, end, end, TIMEOUT);
                for replica in &replicas {
                    set.acknowledge(NOW, replica, end, end);
                    set.advance(NOW, end, end, TIMEOUT);
                }
                assert!(set.committed() >= barrier);
            });
        });
    }
    group.finish();
}

/// Measures a call in which nothing has changed.
fn idle(c: &mut Criterion) {
    let (mut set, _) = sync_set(2);
    c.bench_function("sync_idle", |bencher| {
        let end = ReplOffset(1);
        bencher.iter(|| black_box(&mut set).advance(NOW, end, end, TIMEOUT));
    });
}

criterion_group!(benches, commit, idle);
criterion_main!(benches);
