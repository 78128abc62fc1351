//! Checks the documented rules of the cluster client against a model of a cluster.
//!
//! Each input seeds settings and one situation, in which the commands on the wire, the results and
//! their times are known. A rule must apply when its conditions hold, and never otherwise.
#![no_main]

mod cancellation;
mod confirmation;
mod discovery;
#[path = "../../shared/draw.rs"]
mod draw;
mod failures;
mod limits;
#[path = "../model/mod.rs"]
mod model;
mod pool;
mod retries;
mod routing;
mod scripts;
mod standalone;

use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use shoal_client::Config;

type Rule = fn(&mut draw::Draw, &mut Config);

/// The resolution of the client's clock.
const TICK: Duration = Duration::from_micros(1);
const SECOND: Duration = Duration::from_secs(1);

fuzz_target!(|data: &[u8]| {
    let draw = &mut draw::Draw::guided(data);
    let rules = [
        cancellation::RULES,
        confirmation::RULES,
        discovery::RULES,
        failures::RULES,
        limits::RULES,
        pool::RULES,
        retries::RULES,
        routing::RULES,
        scripts::RULES,
        standalone::RULES,
    ];
    let mut config = model::configure(draw);
    draw.pick(&rules.concat())(draw, &mut config);
});
