//! Measures the time from process start until all keys are loaded from an RDB file or the AOF.

use std::time::Instant;

use super::{Measured, Scenario, filled, short_strings};
use crate::Scale;
use crate::program::Program;

const MEASURES: &[&str] = &["seconds", "CPU seconds"];

pub(super) const FROM_RDB: Scenario = Scenario {
    name: "start from RDB",
    measures: MEASURES,
    run: |program, scale| start(program, scale, &["--save", ""], &["SAVE"]),
};

pub(super) const FROM_AOF: Scenario = Scenario {
    name: "start from AOF",
    measures: MEASURES,
    run: |program, scale| {
        let options = ["--save", "", "--appendonly", "yes"];
        let no_rewrite = ["--auto-aof-rewrite-percentage", "0"];
        let options = [&options[..], &no_rewrite].concat();
        start(program, scale, &options, &["NOSAVE"])
    },
};

fn start(program: Program, scale: Scale, options: &[&str], how_to_end: &[&str]) -> Measured {
    let mut server = filled(program, options, short_strings(), scale)?;
    server.shut_down(how_to_end)?;
    let began = Instant::now();
    server.restart();
    server.wait_for_keys(scale.keys)?;
    let took = began.elapsed().as_secs_f64();
    Ok(vec![took, server.cpu_seconds()?])
}
