//! Checks a node's `ClusterView`, and the routing of commands by it.
//!
//! Each input seeds a cluster of four nodes and three slots. Every query of the view, and the route
//! and error text of generated commands, must follow from that description.
#![no_main]

#[path = "../../shared/draw.rs"]
mod draw;
mod routes;
mod view;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    let cluster = view::Cluster::generate(draw);
    let view = cluster.build(draw);
    cluster.check(draw, &view);
    for _ in 0..20 {
        routes::check(draw, &cluster, &view);
    }
});
