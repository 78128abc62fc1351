//! Random faults in simulated groups. `world::history` has the rules that hold throughout.

use std::ops::Range;
use std::time::Duration;
use std::{env, panic};

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::HostId;

use crate::world::{Clocks, TIMEOUT, World};

const FAULTS_PER_RUN: usize = 40;

/// Returns the seeds that `SHOAL_SEED` or `SHOAL_SEEDS` selects.
fn seeds() -> Range<u64> {
    if let Ok(seed) = env::var("SHOAL_SEED") {
        let seed = seed.parse().unwrap();
        return seed..seed + 1;
    }
    let seeds = env::var("SHOAL_SEEDS").unwrap_or_else(|_| "6".into());
    let (start, end) = seeds.split_once("..").unwrap_or(("0", &seeds));
    start.parse().unwrap()..end.parse().unwrap()
}

fn for_all_seeds(run: fn(u64)) {
    for seed in seeds() {
        assert!(
            panic::catch_unwind(|| run(seed)).is_ok(),
            "replay with SHOAL_SEED={seed} cargo test -p shoal-group random"
        );
    }
}

/// Starts a group of three to five, and injects faults from its first moment. A disk is wiped only
/// if `may_wipe` allows it.
fn run_faults(seed: u64, clocks: Clocks, may_wipe: fn(&World, usize) -> bool) -> World {
    let size = [3, 4, 5][seed as usize % 3];
    let mut world = World::new(size, clocks, seed);
    let mut random = Pcg64Mcg::seed_from_u64(seed);
    let mut draw = |count: usize| random.next_u32() as usize % count;
    (0..size).for_each(|host| world.start(host));
    for _ in 0..FAULTS_PER_RUN {
        // Short waits interrupt a founding, an election or a replacement.
        let longest = [TIMEOUT / 50, TIMEOUT / 2, TIMEOUT * 4][draw(3)];
        world.run(longest * draw(1000) as u32 / 1000);
        let leader = (0..size).find(|host| world.token(*host).is_some());
        let host = leader.filter(|_| draw(3) == 0).unwrap_or(draw(size));
        match draw(14) {
            0 => world.crash(host),
            1 => world.hosts[host].fails_at_save = true,
            2 => world.freeze(host),
            3 => world.isolate(host),
            4 => world
                .network
                .cut(HostId(host as u32), HostId(draw(size) as u32)),
            5 => {
                let faults = world.network.faults_mut();
                faults.delay_max = Duration::from_millis(1 << draw(8));
                faults.loss_percent = draw(10) as u8;
            }
            6..=8 if may_wipe(&world, host) => {
                world.wipe(host);
                world.start(host);
            }
            9 | 10 => world.network.heal(),
            _ => (0..size).for_each(|host| {
                world.start(host);
                world.thaw(host);
            }),
        }
    }
    world
}

#[test]
fn tokens_grow_without_clocks_while_disks_are_lost_one_by_one() {
    for_all_seeds(|seed| {
        let mut world = run_faults(seed, Clocks::Stopped, World::may_wipe);
        world.recover();
        for host in 0..world.hosts.len() {
            world.wipe(host);
            world.start(host);
            world.wait_for("a new voter", |world| world.hosts[host].has_voted);
        }
        world.recover();
        assert_eq!(world.history.losses, 0);
        assert!(world.history.elected.len() >= 2);
    });
}

#[test]
fn tokens_grow_and_a_leader_returns_after_any_loss_of_disks() {
    for_all_seeds(|seed| {
        let mut world = run_faults(seed, Clocks::Correct, |_, _| true);
        let leader = world.recover();
        assert_eq!(world.token(leader), world.history.elected.last().copied());
    });
}

#[test]
fn equal_seeds_give_equal_events() {
    let events = |seed| {
        let world = run_faults(seed, Clocks::Correct, |_, _| true);
        Vec::from_iter(world.hosts.into_iter().flat_map(|host| host.events))
    };
    assert_eq!(events(0), events(0));
    assert_ne!(events(0), events(3));
}
