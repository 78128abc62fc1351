//! The CPU cost of one commit among three voters, including encoding and decoding.

use std::collections::VecDeque;
use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_record::shoal_slots::SLOT_COUNT;
use shoal_record::{Agreement, Change, Epoch, Key, Message, NodeId, Output, Record, Shard};
use shoal_record::{ShardId, Slot, State, Token};

const VOTERS: u16 = 3;

fn id(node: u16) -> NodeId {
    format!("{node:040}").parse().expect("40 digits are an ID")
}

/// Delivers messages until none is left.
fn run(nodes: &mut [Agreement]) {
    let mut queue = VecDeque::new();
    loop {
        for (from, node) in (0..).map(id).zip(&mut *nodes) {
            while let Some(output) = node.poll_output() {
                match output {
                    Output::Save => drop(black_box(node.state().encode())),
                    Output::Send(to, message) => {
                        queue.push_back((from, Some(to), message.encode()))
                    }
                    Output::Broadcast(message) => queue.push_back((from, None, message.encode())),
                    Output::Committed(_) => {}
                }
            }
        }
        let Some((from, to, bytes)) = queue.pop_front() else {
            return;
        };
        for (me, node) in (0..).map(id).zip(&mut *nodes) {
            if to.map_or(me != from, |to| to == me) {
                let message = Message::decode(&bytes).expect("the message is valid");
                node.handle_message(from, message, |_| true);
            }
        }
    }
}

fn enabled(shards: u16) -> Vec<Agreement> {
    let token = |node: u16| Token(node.into());
    let node = |node| Agreement::new(id(node), State::new(token(node)));
    let mut nodes: Vec<_> = (0..VOTERS).map(node).collect();
    let shard = |index: u16| {
        let size = SLOT_COUNT / shards;
        let slots = (index * size..(index + 1) * size).filter_map(Slot::new);
        let shard = ShardId::parse(id(index).as_bytes()).expect("a node ID is a shard ID");
        (id(index), Shard::new(shard, Epoch(1), slots.collect()))
    };
    let record = Record::new(
        nodes[0].next_id(0),
        (0..VOTERS).map(id).collect(),
        (0..VOTERS).map(|node| (id(node), token(node))).collect(),
        (0..shards).map(shard).collect(),
    );
    nodes[0].found(record.expect("the record is valid"));
    run(&mut nodes);
    assert!(nodes[0].propose(id(0), Epoch(1), Change::Enable));
    run(&mut nodes);
    nodes
}

fn commit(criterion: &mut Criterion) {
    for shards in [1, 10, 100, 1000] {
        let mut nodes = enabled(shards);
        criterion.bench_function(&format!("commit/{shards} shards"), |bencher| {
            bencher.iter(|| {
                nodes[1].propose(id(0), Epoch(1), Change::Touch(Key::Shard(id(0))));
                run(&mut nodes);
                assert_eq!(nodes[1].undecided(), None);
            });
        });
    }
}

criterion_group!(benches, commit);
criterion_main!(benches);
