//! Measures a primary's CPU time per write with a replica attached, with all pinned to one core.

use super::sync::{attach, pair};
use super::{Measured, Scenario};
use crate::Scale;
use crate::affinity::OneCore;
use crate::load::Load;
use crate::operations::{OPERATIONS, Operation};
use crate::program::Program;

const PIPELINES: [usize; 3] = [1, 16, 64];

pub(super) const WRITES: Scenario = Scenario {
    name: "SET with a replica",
    measures: &["CPU µs at 1", "CPU µs at 16", "CPU µs at 64"],
    run: writes,
};

const fn set() -> &'static Operation {
    &OPERATIONS[0]
}

fn writes(program: Program, scale: Scale) -> Measured {
    let _pinned = OneCore::pin()?;
    let (primary, replica) = pair(program, scale)?;
    attach(&replica, primary.port(), scale.keys)?;
    let mut load = Load::connect(primary.port(), scale.connections, scale.keys)?;
    let mut costs = Vec::new();
    for pipeline in PIPELINES {
        load.run(set(), pipeline, scale.commands / 20)?;
        let before = primary.cpu_nanos()?;
        let done = load.run(set(), pipeline, scale.commands)?;
        let spent = primary.cpu_nanos()? - before;
        costs.push(spent as f64 / 1000.0 / done as f64);
    }
    Ok(costs)
}
