//! Fuzzes the decisions of the autopilot. No change may happen without a majority, or take a needed
//! copy from a shard. Once the faults end, the cluster must reach its target, and then stay still.
//!
//! The first byte selects the initial layout. Each further pair of bytes is a letter and an operand,
//! most often the index of a member:
//!
//! | Letters | Steps |
//! | --- | --- |
//! | `a`, `k`, `u`, `w` | Add, kill, restart or wipe a node |
//! | `d`, `v`, `m` | Drain or undrain a node, lose its vote, or count a manual change |
//! | `s`, `r`, `b`, `y` | Set the shards, the replicas, the balance or synchronous replication |
//! | `t`, `n`, `l` | Let time pass, let the nodes fail over and synchronize, or change the leader |
//! | `g`, `f` | Apply goals, or only some changes of one |
#![no_main]

#[path = "../../../node/autopilot/tests/autopilot/decide/model.rs"]
mod model;

use libfuzzer_sys::fuzz_target;

const SCRIPT_LEN_MAX: usize = 400;

fuzz_target!(|data: &[u8]| {
    if let Some((start, script)) = data.split_first() {
        let start = model::STARTS[usize::from(*start) % model::STARTS.len()];
        model::Model::new(start).play(&script[..script.len().min(SCRIPT_LEN_MAX)]);
    }
});
