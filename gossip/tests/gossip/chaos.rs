//! Seeded random operations, using the same driver as the fuzz target `bus_machine`.

#[path = "common/chaos.rs"]
#[allow(unreachable_pub, reason = "shared with the fuzz target")]
mod driver;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

#[test]
fn random_packets_and_commands_never_panic_or_corrupt_node_state() {
    for seed in 0..500 {
        let mut data = vec![0; 4000];
        Pcg64Mcg::seed_from_u64(seed).fill_bytes(&mut data);
        std::panic::catch_unwind(|| driver::run(&data))
            .unwrap_or_else(|_| panic!("replay with seed {seed}"));
    }
}
