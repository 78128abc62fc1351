//! The decisions of the autopilot.

mod growth;
mod model;
mod repair;
mod safety;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use shoal_autopilot::Decision;

use model::Model;

/// Asserts that `decision` is a reason to wait that contains `text`.
#[track_caller]
fn assert_waits(decision: Decision, text: &str) {
    let is_expected = matches!(&decision, Decision::Wait(reason) if reason.contains(text));
    assert!(is_expected, "{decision:?}");
}

/// Returns the zones of each shard's nodes, in the notation of [`Model::new`], in sorted order.
fn shards(model: &Model) -> String {
    let mut shards = Vec::from_iter(model.owners().map(|primary| {
        let members = model.layout.members.iter();
        let replicas = members.filter(|it| it.primary == Some(primary.id));
        let mut zones = Vec::from_iter(replicas.map(|it| it.domain.as_str()));
        zones.sort_unstable();
        primary.domain.clone() + &zones.concat()
    }));
    shards.sort_unstable();
    shards.join(" ")
}

/// Returns the numbers of the voters.
fn voters(model: &Model) -> Vec<usize> {
    let numbers = model.voters().map(|it| it.id.as_str().parse());
    numbers.flatten().collect()
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn any_history_keeps_the_copies_and_ends_at_the_target(
        start in prop::sample::select(model::STARTS),
        script in prop::collection::vec(
            (prop::sample::select(&b"aaakuuwdvmsrbyltttnnnggggf"[..]), 0..16_u8),
            0..80,
        ),
    ) {
        let script = Vec::from_iter(script.into_iter().flat_map(<[u8; 2]>::from));
        Model::new(start).play(&script);
    }
}
