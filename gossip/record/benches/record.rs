//! The CPU cost of one commit among three voters, including encoding and decoding.

use std::collections::VecDeque;
use std::hint::black_box;

use criterion::{Criterion, criterion_group, criterion_main};
use shoal_record::shoal_slots::SLOT_COUNT;
use shoal_record::{Agreement, Change, Epoch, Key, Message, NodeId, Output, Record, Shard};
use shoal_record::{Outcome, Register, Write};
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

/// Writes a register of the maximum size in a record with one shard.
fn write(criterion: &mut Criterion) {
    for count in [1, Register::MAX_COUNT] {
        let (mut nodes, mut nonce) = (enabled(1), 0);
        let mut set = |name: &str| {
            nonce += 1;
            let record = nodes[1].record().expect("the record is enabled");
            let (version, value) = (record.register(name).version, [0; Register::MAX_VALUE_LEN]);
            let write = Write::new(record, name, version, Some(&value), nonce);
            let write = write.expect("the write is valid");
            nodes[1].send_write(id(0), &write);
            run(&mut nodes);
            let outcome = nodes[1].record().and_then(|record| write.outcome(record));
            assert!(matches!(outcome, Some(Outcome::Applied(_))));
        };
        (0..count).for_each(|index| set(&index.to_string()));
        criterion.bench_function(&format!("write/{count} registers"), |bencher| {
            bencher.iter(|| set("0"));
        });
    }
}

criterion_group!(benches, commit, write);
criterion_main!(benches);
