//! Measures the write throughput of 50 independent clients with the AOF enabled.

use std::time::Duration;

use super::{Measured, Scenario, filled, short_strings};
use crate::Scale;
use crate::clients::writes_per_second;
use crate::program::Program;

const MEASURES: &[&str] = &["SET/s at 1", "SET/s at 16"];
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
    let mut rates = Vec::new();
    for pipeline in PIPELINES {
        let (port, clients) = (server.port(), scale.connections);
        let time = TIME.mul_f64(scale.time);
        rates.push(writes_per_second(
            port, clients, pipeline, scale.keys, time,
        )?);
    }
    Ok(rates)
}
