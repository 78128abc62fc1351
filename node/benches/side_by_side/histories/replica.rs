//! What a replica costs its primary while writes go on. Measured as commands are: on one core, by turns.

use super::sync::{attach, pair};
use super::{History, Measured};
use crate::Scale;
use crate::affinity::OneCore;
use crate::load::Load;
use crate::operations::{OPERATIONS, Operation};
use crate::program::Program;

/// How many commands a connection sends at once.
const PIPELINES: [usize; 3] = [1, 16, 64];

pub(super) const WRITES: History = History {
    name: "SET with a replica",
    measures: &["CPU µs at 1", "CPU µs at 16", "CPU µs at 64"],
    run: writes,
};

/// The first of the operations is SET.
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
