//! Checks the results of the coordinator's commands and inputs in five nodes on a reliable network.
//!
//! The input seeds one of several scenarios with a known outcome, with or without voters.
//! `coordinator` checks safety under network faults instead.
#![no_main]

mod cluster;
#[path = "../../shared/draw.rs"]
mod draw;
mod failover;
#[path = "../members.rs"]
mod members;
#[allow(dead_code, reason = "other targets use the rest")]
#[path = "../coordinator/network.rs"]
mod network;
mod slots;
mod sync;
mod voters;

use libfuzzer_sys::fuzz_target;

use cluster::Cluster;
use draw::Draw;

/// The number of nodes.
const SIZE: usize = 5;

type Scenario = fn(&mut Cluster, &mut Draw);

const IN_BOTH_MODES: &[Scenario] = &[
    failover::hang,
    failover::manual,
    failover::migration,
    failover::ranking,
    slots::arbiter,
    slots::commands,
    slots::leave,
    slots::load,
];
const WITHOUT_VOTERS: &[Scenario] = &[voters::founding];
const WITH_VOTERS: &[Scenario] = &[
    sync::members,
    voters::changes,
    voters::flood,
    voters::minority,
    voters::registers,
];

thread_local! {
    /// A connected cluster without voters, and one in which the primaries are voters.
    static FORMED: [Cluster; 2] = {
        let mut cluster = Cluster::new();
        let without_voters = cluster.clone();
        assert_eq!(voters::add(&mut cluster, 0, &[0, 1, 2]), Ok(()));
        [without_voters, cluster]
    };
}

fuzz_target!(|data: &[u8]| {
    let draw = &mut Draw::guided(data);
    let mode = draw.pick(&[0, 0, 1, 1, 1]);
    let scenarios = [IN_BOTH_MODES, [WITHOUT_VOTERS, WITH_VOTERS][mode]].concat();
    draw.pick(&scenarios)(&mut FORMED.with(|it| it[mode].clone()), draw);
});
