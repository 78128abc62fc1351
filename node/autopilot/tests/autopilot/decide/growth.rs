//! New and surplus shards, and rebalancing.

use shoal_autopilot::{Balance, Change, Decision, Timers};

use super::model::{Model, SLOTS, id};
use super::{assert_waits, shards};

const MIB: u64 = 1 << 20;

fn zones(count: usize) -> String {
    "abc".chars().cycle().take(count).collect()
}

fn assert_even(model: &Model, count: usize) {
    let (slots, mean) = (
        Vec::from_iter(model.owners().map(|it| it.slots)),
        SLOTS / count,
    );
    assert_eq!(slots.len(), count);
    assert!(
        slots.iter().all(|it| it.abs_diff(mean) <= mean / 50),
        "{slots:?}"
    );
}

#[test]
fn growth_from_6_to_200_nodes_moves_only_the_necessary_slots_and_copies_none() {
    let mut model = Model::new("Ab Bc Ca");
    for wave in [1, 60, 133] {
        model.add(&zones(wave));
        model.run();
        model.wait(30);
    }
    assert_eq!(model.settle(), Decision::Idle);
    assert_even(&model, 100);
    assert!(model.moved <= SLOTS - 3 * (SLOTS / 100));
    assert_eq!(model.copied, 0);
    assert!(model.goals.len() <= 105, "{}", model.goals.len());
    assert!(shards(&model).split(' ').all(|it| it[..1] != it[1..]));
}

#[test]
fn wave_that_arrives_during_a_rebalance_forms_its_shards_before_more_slots_move() {
    let mut model = Model::new("Ab Bc Ca");
    model.add(&zones(20));
    model.wait(60);
    while model.moved < 1000 {
        model.step();
        model.react();
    }
    model.add(&zones(34));
    assert_eq!(model.settle(), Decision::Idle);
    assert_even(&model, 30);
    assert!(model.moved * 10 <= (SLOTS - 3 * (SLOTS / 30)) * 11);
}

#[test]
fn single_new_node_becomes_a_spare_and_later_part_of_a_shard() {
    let mut model = Model::new("Ab Bc Ca");
    model.add("a");
    assert_waits(model.run(), "for more new nodes");
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(shards(&model), "ab bac ca");
    model.add("b");
    assert_eq!(model.settle(), Decision::Idle);
    assert_even(&model, 4);
}

#[test]
fn spare_that_cannot_be_detached_does_not_count_toward_a_new_shard() {
    let mut model = Model::new("Abc Bca Ca");
    model.wait(60);
    for spare in [1, 2] {
        let change = Change::Detach(id(spare));
        (model.timers).record_failure(model.now, &change, None, "no reply");
    }
    model.run();
    assert_eq!(model.goals.len(), 0);
}

#[test]
fn no_shard_is_added_beyond_the_fixed_count_or_for_unsharded_clients() {
    for (count, is_unsharded) in [(Some(1), false), (None, true)] {
        let mut model = Model::new("ABC");
        (model.policy.shards, model.policy.is_unsharded) = (count, is_unsharded);
        model.add("abc");
        assert_eq!(model.run(), Decision::Idle);
        assert_eq!(model.settle(), Decision::Idle);
        assert_eq!(shards(&model), "aabbcc");
    }
}

#[test]
fn lower_shard_count_empties_the_incomplete_shard_even_without_balancing() {
    let mut model = Model::new("Ab Bc Ca");
    (model.policy.shards, model.policy.balance) = (Some(2), Balance::No);
    model.node(1).is_draining = true;
    assert_eq!(model.settle(), Decision::Idle);
    assert_even(&model, 2);
    assert_eq!((model.moved, model.layout.members.len()), (5462, 5));
    assert!(model.node(0).primary.is_some());
}

#[test]
fn balance_no_moves_no_slots() {
    let mut model = Model::new("Ab Bc Ca");
    model.policy.balance = Balance::No;
    model.add("ab");
    assert_eq!((model.settle(), model.moved), (Decision::Idle, 0));
}

#[test]
fn rebalance_starts_at_ten_percent_and_stops_at_two() {
    let mut model = Model::new("AB Ca");
    (model.node(0).slots, model.node(2).slots) = (8192 + 819, 8192 - 819);
    assert_eq!((model.settle(), model.moved), (Decision::Idle, 0));
    (model.node(0).slots, model.node(2).slots) = (8192 + 820, 8192 - 820);
    assert_eq!((model.settle(), model.moved), (Decision::Idle, 768));
}

#[test]
fn new_leader_completes_a_shard_that_was_half_formed() {
    let mut model = Model::new("Abc Bca Cab");
    model.policy.replicas = 2;
    model.add("abc");
    let (node, primary) = (id(10), id(9));
    model.layout.apply(&Change::Attach { node, primary });
    model.timers = Timers::new(model.now);
    assert_eq!(model.settle(), Decision::Idle);
    assert_eq!(model.node(11).primary, Some(primary));
    assert_even(&model, 4);
}

#[test]
fn memory_balance_ignores_small_shards_and_pauses_between_rounds() {
    let mut model = Model::new("AB Ca");
    model.policy.balance = Balance::Memory;
    (model.node(0).bytes, model.node(2).bytes) = (63 * MIB, MIB);
    assert_eq!((model.settle(), model.moved), (Decision::Idle, 0));
    (model.node(0).bytes, model.node(2).bytes) = (1190 * MIB, 810 * MIB);
    assert_eq!((model.settle(), model.moved), (Decision::Idle, 0));
    (model.node(0).bytes, model.node(2).bytes) = (1300 * MIB, 700 * MIB);
    assert_eq!(model.run(), Decision::Idle);
    assert!(model.node(0).bytes.abs_diff(1000 * MIB) <= 20 * MIB);
    model.node(2).bytes *= 2;
    model.wait(599);
    assert_waits(model.run(), "ten minutes");
    model.wait(1);
    assert!(matches!(model.step(), Decision::Goal(_)));
}

#[test]
fn memory_round_does_not_move_slots_back_after_a_wrong_estimate() {
    let mut model = Model::new("AB Ca");
    model.policy.balance = Balance::Memory;
    (model.node(0).bytes, model.node(2).bytes) = (1500 * MIB, 500 * MIB);
    model.wait(60);
    assert!(matches!(model.step(), Decision::Goal(_)));
    (model.node(0).bytes, model.node(2).bytes) = (500 * MIB, 1500 * MIB);
    assert_waits(model.step(), "ten minutes");
}
