//! Measures a client's latency beside another that reads a long list, with and without a pipeline.

use std::io::Read;
use std::time::{Duration, Instant};

use shoal_testkit::{command, request};

use super::{Measured, Scenario};
use crate::Scale;
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;

const PIPELINES: [usize; 2] = [1, 50];
/// The duration of each measurement at full scale.
const RUN_TIME: Duration = Duration::from_millis(1500);

pub(super) const BESIDE_LRANGE: Scenario = Scenario {
    name: "fairness",
    measures: &[
        "PING p99 ms at 1",
        "ms per LRANGE at 1",
        "PING p99 ms at 50",
        "ms per LRANGE at 50",
        "PING p99, 50 over 1",
        "ms per LRANGE, 50 over 1",
    ],
    run: beside_lrange,
};

fn beside_lrange(program: Program, scale: Scale) -> Measured {
    let server = Server::start_standalone(program, &[])?;
    let mut heavy = server.connect()?;
    heavy.write_all(scale.keys / 10, |index, out| {
        command(out, &["RPUSH", "list", &format!("element:{index:08}")])
    })?;
    let lrange = request(&["LRANGE", "list", "0", "-1"]);
    heavy.send(&lrange)?;
    let (_, mut reply) = heavy.receive_with_bytes()?;
    let mut figures = Vec::new();
    for pipeline in PIPELINES {
        let requests = lrange.repeat(pipeline);
        let prober = Prober::sending(server.port(), &["PING"])?;
        let (start, mut replies) = (Instant::now(), 0);
        while replies == 0 || start.elapsed() < RUN_TIME.mul_f64(scale.time) {
            heavy.send(&requests)?;
            // The replies are not decoded, so that the server limits the rate.
            for _ in 0..pipeline {
                heavy.stream().read_exact(&mut reply)?;
            }
            replies += pipeline;
        }
        let millis = start.elapsed().as_secs_f64() * 1000.0;
        figures.extend([prober.stop()?.per_mille(990), millis / replies as f64]);
    }
    figures.extend([figures[2] / figures[0], figures[3] / figures[1]]);
    Ok(figures)
}
