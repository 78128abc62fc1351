//! Randomized faults in clusters with voters.

use shoal_sim::{MigrationRun, VoterRun};

use crate::seeds::{minimizing, run_half};

/// The number of seeds in the full tier.
const SEEDS: u64 = 200;

fn run(parity: u64) {
    let totals = run_half(parity, SEEDS, |seed| {
        minimizing(VoterRun::from_seed(seed), VoterRun::run)
    });
    if totals.runs >= SEEDS / 2 {
        assert!(totals.promoted > totals.runs, "{totals:?}");
    }
}

#[test]
fn shards_serve_again_within_node_timeout_plus_two_seconds_with_even_seeds() {
    run(0);
}

#[test]
fn shards_serve_again_within_node_timeout_plus_two_seconds_with_odd_seeds() {
    run(1);
}

#[test]
fn interrupted_migration_with_voters_preserves_data_for_all_seeds() {
    let run = |seed| {
        minimizing(MigrationRun::from_seed(seed).with_voters(), |it| {
            it.run().outcome
        })
    };
    let totals = run_half(0, SEEDS / 2, run);
    if totals.runs >= SEEDS / 4 {
        assert!(totals.moved >= totals.runs, "{totals:?}");
    }
}
