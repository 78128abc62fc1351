//! Fuzzes the parsers for CLUSTER SLOTS, SHARDS and NODES and for redirections, and the slot map
//! that a client builds from their results.
//!
//! Each input also seeds a generated cluster, key and redirection, whose meaning is known, and a
//! server's view, whose replies must parse back to it.
#![no_main]

#[path = "../shared/draw.rs"]
mod draw;
#[path = "generated/topology.rs"]
mod generated;
#[path = "generated/routing.rs"]
mod routing;
#[path = "generated/view_replies.rs"]
mod view_replies;

use bytes::BytesMut;
use libfuzzer_sys::fuzz_target;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_slots::topology::{Topology, parse_nodes, parse_shards, parse_slots};
use shoal_slots::{Redirect, RedirectKind, SlotMap};

/// Checks that the map assigns a slot only to a primary that the topology lists for that slot.
fn check_topology(topology: &Topology) -> SlotMap {
    let map = SlotMap::from_topology(topology, "here", false);
    let mut covered = 0;
    for (range, owner) in map.ranges() {
        assert!(range.start() <= range.end());
        covered += range.end().index() - range.start().index() + 1;
        let listed = topology.shards.iter().any(|shard| {
            let primary = shard
                .primary
                .as_ref()
                .and_then(|node| node.address("here", false));
            primary.as_ref() == Some(owner)
                && shard
                    .slots
                    .iter()
                    .any(|slots| slots.contains(range.start()))
        });
        assert!(listed, "{range:?} {owner}");
    }
    assert_eq!(covered, map.covered());
    map
}

/// Checks that a redirection round-trips, and that it moves its slot in `map`.
fn check_redirect(redirect: &Redirect, map: &mut SlotMap) {
    let Some(address) = redirect.address("here") else {
        return;
    };
    let code = match redirect.kind {
        RedirectKind::Moved => "MOVED",
        RedirectKind::Ask => "ASK",
    };
    let copy = Redirect::parse(format!("{code} {} {address}", redirect.slot).as_bytes()).unwrap();
    assert_eq!((copy.kind, copy.slot), (redirect.kind, redirect.slot));
    assert_eq!(copy.address("elsewhere").as_ref(), Some(&address));
    map.patch(redirect.slot, address.clone());
    assert_eq!(map.primary(redirect.slot), Some(&address));
}

fn topologies(reply: &Frame) -> impl Iterator<Item = Topology> {
    let text = reply
        .as_bytes()
        .and_then(|bytes| str::from_utf8(bytes).ok());
    let nodes = text.and_then(|text| parse_nodes(text).ok());
    [parse_slots(reply).ok(), parse_shards(reply).ok(), nodes]
        .into_iter()
        .flatten()
}

// The input is a sequence of replies. A topology replaces the map, and a redirection patches it.
fuzz_target!(|data: &[u8]| {
    generated::check(&mut draw::Draw::new(data));
    routing::check(&mut draw::Draw::new(data));
    view_replies::check(&mut draw::Draw::new(data));
    let (mut input, mut decoder) = (BytesMut::from(data), Decoder::new(Limits::default()));
    let mut map = SlotMap::new();
    let replies = std::iter::from_fn(|| decoder.decode(&mut input).ok().flatten());
    for reply in replies.take(16) {
        for topology in topologies(&reply) {
            map = check_topology(&topology);
        }
        if let Some(redirect) = reply.as_error().and_then(Redirect::parse) {
            check_redirect(&redirect, &mut map);
        }
    }
});
