//! Benchmarks of the simulator's speed, which determines how many seeds a search covers.

use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_sim::{HostId, Loss, Options, SimError, VoterRun, World};

fn fail_over() -> Result<World, SimError> {
    let limit = Duration::from_secs(60);
    let mut world = World::preconfigured(1, Options::default(), 3)?;
    world.run_until(limit, World::is_fully_healthy)?;
    // The key `b` is in the first shard.
    world.crash(HostId(0), Loss::Nothing);
    world.run_until(limit, |it| it.owner_of(b"b").is_some() && it.is_healthy())?;
    Ok(world)
}

fn simulation(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("simulation");
    group.sample_size(10);
    group.bench_function("failover among six nodes", |bencher| {
        bencher.iter(|| fail_over().expect("a failover"));
    });
    group.bench_function("run with clients, faults and checks", |bencher| {
        bencher.iter(|| VoterRun::from_seed(1).run().result.expect("a sound run"));
    });
    group.finish();
}

criterion_group!(benches, simulation);
criterion_main!(benches);
