//! Measures the write throughput and latency of 50 independent clients with the AOF enabled.

use std::time::Duration;

use super::{Measured, Scenario, filled, short_strings};
use crate::Scale;
use crate::clients::{Clients, Workload};
use crate::operations::SET;
use crate::program::Program;

const MEASURES: &[&str] = &["SET/s at 1", "p99 ms at 1", "SET/s at 16", "p99 ms at 16"];
const PIPELINES: [usize; 2] = [1, 16];
const TIME: Duration = Duration::from_secs(3);

pub(super) const EVERYSEC: Scenario = Scenario {
    name: "appendfsync everysec",
    measures: MEASURES,
    run: |program, scale| throughput(program, scale, "everysec"),
};

pub(super) const ALWAYS: Scenario = Scenario {
    name: "appendfsync always",
    measures: MEASURES,
    run: |program, scale| throughput(program, scale, "always"),
};

fn throughput(program: Program, scale: Scale, policy: &str) -> Measured {
    let options = [
        "--save",
        "",
        "--appendonly",
        "yes",
        "--auto-aof-rewrite-percentage",
        "0",
    ];
    let server = filled(program, &options, short_strings(), scale)?;
    server
        .connect()?
        .ask(&["CONFIG", "SET", "appendfsync", policy])?;
    let mut measured = Vec::new();
    for pipeline in PIPELINES {
        let workload = Workload {
            operation: SET,
            clients: scale.connections,
            pipeline,
            keys: scale.keys,
        };
        let outcome = Clients::connect(server.port(), workload)?.run(TIME.mul_f64(scale.time))?;
        measured.push(outcome.replies as f64 / outcome.elapsed.as_secs_f64());
        measured.push(outcome.latencies.per_mille(990));
    }
    Ok(measured)
}
