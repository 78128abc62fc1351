//! Benchmarks one primary's coordinator in clusters of several sizes: a heartbeat that changes
//! nothing, and a vote.

#![allow(clippy::unwrap_used, reason = "a benchmark may fail")]

use std::hint::black_box;

use bytes::Bytes;
use criterion::{BatchSize, BenchmarkId, Criterion, criterion_group, criterion_main};
use shoal_coordinator::{
    Command, Coordinator, DataStatus, Input, ManualKind, Notice, Options, Output, PrimaryLink,
    Timing,
};
use shoal_gossip::nodes_conf::{NodeLine, NodesConf};
use shoal_gossip::wire::{IpText, NodeFlags};
use shoal_gossip::{Config, Gossip, LinkChange, LinkId};
use shoal_slots::{Epoch, NodeId, Now, ReplOffset, Slot};

/// The replica of node 0, and another primary. Nodes with even numbers are primaries.
const CANDIDATE: u16 = 1;
const VOTER: u16 = 2;
const BUS_PORT: u16 = 17000;
const IP: &str = "10.0.0.1";

fn id(node: u16) -> NodeId {
    NodeId::parse(format!("{:040x}", node + 1).as_bytes()).unwrap()
}

/// Starts node `me` of a cluster with `size` nodes.
fn start(me: u16, size: u16) -> Coordinator {
    let line = |node: u16| {
        let mut line = NodeLine::new(id(node));
        line.ip = IpText::new(IP).unwrap();
        (line.port, line.cport) = (7000 + node, BUS_PORT + node);
        line.config_epoch = Epoch(u64::from(node / 2) + 1);
        if node.is_multiple_of(2) {
            let shard = |slot: &Slot| slot.index() * usize::from(size / 2) / 16384;
            let slots = Slot::all().filter(|slot| shard(slot) == usize::from(node / 2));
            (line.flags, line.slots) = (NodeFlags::PRIMARY, slots.collect());
        } else {
            (line.flags, line.primary) = (NodeFlags::REPLICA, Some(id(node - 1)));
        }
        line.flags.set(NodeFlags::MYSELF, node == me);
        line
    };
    let conf = NodesConf {
        nodes: (0..size).map(line).collect(),
        ..NodesConf::default()
    };
    let (config, now) = (Config::new(7000 + me, BUS_PORT + me), Now::default());
    let options = Options::new(Timing::shoal(config.node_timeout));
    Coordinator::new(
        Gossip::restore(config, conf, 1, now).unwrap(),
        options,
        1,
        now,
    )
}

fn handle(node: &mut Coordinator, input: Input<'_>) -> Vec<Output> {
    node.handle(Now::default(), input).unwrap();
    std::iter::from_fn(|| node.poll_output()).collect()
}

/// Returns the PING and the vote request that the candidate sends to the voter.
fn candidate_packets(size: u16) -> [Bytes; 2] {
    let mut candidate = start(CANDIDATE, size);
    let dial = |output| match output {
        Output::Connect { link, port, .. } if port == BUS_PORT + VOTER => Some(link),
        _ => None,
    };
    let packet = |output| match output {
        Output::Transmit(transmit) => Some(transmit.packet),
        _ => None,
    };
    let outputs = handle(&mut candidate, Input::Timeout);
    let link = outputs.into_iter().find_map(dial).unwrap();
    let change = LinkChange::Connected {
        local_ip: IP.into(),
    };
    let greeting = handle(&mut candidate, Input::Link { link, change });
    let force = Command::Failover(ManualKind::Force);
    candidate.execute(Now::default(), force).unwrap();
    let status = DataStatus {
        primary: Some(id(0)),
        offset: ReplOffset(1),
        link: PrimaryLink::Unknown,
    };
    let election = handle(&mut candidate, Input::Data(status));
    [greeting, election].map(|outputs| outputs.into_iter().rev().find_map(packet).unwrap())
}

fn packets(c: &mut Criterion) {
    for size in [6, 100] {
        let [ping, request] = candidate_packets(size);
        let (mut voter, link) = (start(VOTER, size), LinkId::inbound(1));
        let (peer_ip, local_ip) = (IP.into(), IP.into());
        let change = LinkChange::Accepted { peer_ip, local_ip };
        handle(&mut voter, Input::Link { link, change });
        let receive =
            |voter: &mut Coordinator, packet: &[u8]| handle(voter, Input::Packet { link, packet });

        c.bench_with_input(BenchmarkId::new("ping", size), &ping, |bencher, ping| {
            bencher.iter(|| receive(&mut voter, black_box(ping)));
        });
        let is_vote = |output: &Output| matches!(output, Output::Notice(Notice::Voted { .. }));
        c.bench_with_input(
            BenchmarkId::new("vote", size),
            &request,
            |bencher, request| {
                let vote = |voter: &mut _| assert!(receive(voter, request).iter().any(is_vote));
                bencher.iter_batched_ref(|| voter.clone(), vote, BatchSize::LargeInput);
            },
        );
    }
}

criterion_group!(benches, packets);
criterion_main!(benches);
