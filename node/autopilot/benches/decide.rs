//! Measures one decision of the autopilot, at the target and after many nodes have joined.

#![allow(missing_docs, reason = "criterion generates a public function")]

use std::time::Duration;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_autopilot::{
    Address, Decision, Instant, Layout, Member, NodeId, Policy, Timers, Vote, decide,
};

/// Returns `nodes` nodes in three zones. The first ones form `shards` shards of two.
fn layout(nodes: usize, shards: usize) -> Layout {
    let id = |number| NodeId::parse(format!("{number:040}").as_bytes()).expect("40 digits");
    let mut layout = Layout::default();
    for number in 0..nodes {
        let mut member = Member::new(id(number), Address::new(format!("n{number}"), 6379));
        member.domain = format!("zone-{}", number % 3);
        member.vote = if number < 3 { Vote::Held } else { Vote::None };
        match (number / 2, number % 2) {
            (shard, _) if shard >= shards => {}
            (shard, 0) => member.slots = 16384 / shards + usize::from(shard < 16384 % shards),
            _ => (member.primary, member.is_synced) = (Some(id(number - 1)), true),
        }
        layout.members.push(member);
    }
    layout
}

fn decisions(criterion: &mut Criterion) {
    for (nodes, shards) in [(6, 3), (200, 100), (200, 3), (1000, 500), (1000, 3)] {
        let (layout, policy) = (layout(nodes, shards), Policy::default());
        let mut timers = Timers::new(Instant::ORIGIN);
        for seconds in [0, 60] {
            let now = Instant::ORIGIN + Duration::from_secs(seconds);
            timers.observe(now, &layout, &policy);
        }
        let is_idle = decide(&layout, &policy, &timers) == Decision::Idle;
        assert_eq!(is_idle, nodes == 2 * shards);
        criterion.bench_function(&format!("decide {nodes} nodes in {shards} shards"), |it| {
            it.iter(|| decide(&layout, &policy, &timers))
        });
    }
}

criterion_group!(benches, decisions);
criterion_main!(benches);
