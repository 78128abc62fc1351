//! The CPU time of a whole group on a simulated network, including the simulator and its checks.

#[allow(dead_code, reason = "the tests use the rest")]
#[path = "../tests/group/world/mod.rs"]
mod world;

use criterion::{BatchSize, Criterion, criterion_group, criterion_main};

use world::{Clocks, TIMEOUT, World};

fn idle(criterion: &mut Criterion) {
    for size in [3, 15] {
        let mut world = World::settled(size, Clocks::Correct, 1);
        criterion.bench_function(&format!("idle_for_one_timeout/{size}"), |bencher| {
            bencher.iter(|| world.run(TIMEOUT));
        });
    }
}

fn failover(criterion: &mut Criterion) {
    let without_leader = || {
        let mut world = World::new(3, Clocks::Correct, 1);
        let leader = world.recover();
        world.crash(leader);
        world
    };
    let elect = |world: &mut World| {
        world.wait_for("a new leader", |world| world.history.elected.len() == 2);
    };
    criterion.bench_function("failover/3", |bencher| {
        bencher.iter_batched_ref(without_leader, elect, BatchSize::LargeInput);
    });
}

criterion_group!(benches, idle, failover);
criterion_main!(benches);
