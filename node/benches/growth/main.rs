//! Compares how Shoal and its peers scale when a workload grows tenfold.
//!
//! Each workload in `workloads.rs` runs at its base size and at ten times that, each time on a new
//! server. The results that matter are two CPU ratios: Shoal to each peer, and tenfold size to
//! base size. The table also shows peak memory, and the maximum latency of a client that sends 1000
//! small requests per second.
//!
//! `cargo bench -p shoal-node --bench growth` prints the table, and `-- eviction RESTORE` filters
//! workloads by name. `cargo test --benches` runs each once at a small size.
//! `SIDE_BY_SIDE_SHOAL` and `SIDE_BY_SIDE_PEER` select the servers, as in the `side_by_side` benchmark.

#![allow(clippy::print_stdout)]

#[path = "../parts/mod.rs"]
mod parts;
mod workloads;

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use parts::cluster;
use parts::comparison::Comparison;
use parts::prober::Prober;
use parts::program::Program;
use parts::server::Server;
use workloads::{WORKLOADS, Workload};

/// The parameters of a full run or a smoke test.
#[derive(Clone, Copy)]
struct Scale {
    /// The divisor applied to each workload's base size.
    divisor: u32,
    /// The number of runs per program and size. The median is reported.
    runs: usize,
    /// The time allowed after a workload for deferred work, whose CPU time is included.
    settle_time: Duration,
    /// The number of workloads that run concurrently.
    concurrency: usize,
}

const FULL: Scale = Scale {
    divisor: 1,
    runs: 3,
    settle_time: Duration::from_millis(300),
    concurrency: 1,
};
const SMOKE: Scale = Scale {
    divisor: 100,
    runs: 1,
    settle_time: Duration::ZERO,
    concurrency: 8,
};
const TIMES: u32 = 10;
/// The names of the values that [`Workload::run`] returns.
const METRICS: [&str; 3] = ["CPU ms", "peak MiB", "max latency ms"];

fn main() -> ExitCode {
    parts::run(|is_measured| compare(if is_measured { FULL } else { SMOKE }))
}

fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let names: Vec<&String> = args.iter().filter(|word| !word.starts_with('-')).collect();
    let chosen = |workload: &&Workload| {
        names.is_empty()
            || names
                .iter()
                .any(|name| workload.name.contains(name.as_str()))
    };
    println!("\n{}", Comparison::header("Workload and size"));
    let workloads: Vec<&Workload> = WORKLOADS.iter().filter(chosen).collect();
    parts::for_each(&workloads, scale.concurrency, |workload| {
        let base_size = (workload.size / scale.divisor).max(1);
        let base = measure(workload, base_size, scale)?;
        let tenfold = measure(workload, base_size * TIMES, scale)?;
        let growth = tenfold[0].relative_to(&base[0]);
        println!("{}", growth.row(&format!("{}: CPU growth", workload.name)));
        Ok(())
    })
}

/// Measures all programs alternately, prints the results and returns them in the order of
/// [`METRICS`]. In a full run, a failure is printed and its sample is omitted.
fn measure(
    workload: &Workload,
    size: u32,
    scale: Scale,
) -> Result<Vec<Comparison>, Box<dyn Error>> {
    let mut programs: Vec<Program> = Program::all().collect();
    let metrics = Comparison::measure(&mut programs, scale.runs, |program| {
        match workload.run(*program, size, scale.settle_time) {
            Ok(values) => Ok(values.to_vec()),
            Err(error) if scale.divisor == 1 => {
                println!("{}, {size}: {program:?} failed: {error}", workload.name);
                Ok(vec![f64::NAN; METRICS.len()])
            }
            Err(error) => Err(format!("{}: {program:?}: {error}", workload.name).into()),
        }
    })?;
    for (metric, name) in metrics.iter().zip(METRICS) {
        println!(
            "{}",
            metric.row(&format!("{}, {size}: {name}", workload.name))
        );
    }
    Ok(metrics)
}

impl Workload {
    /// Runs the workload once on a new server, and returns the values named in [`METRICS`].
    fn run(
        &self,
        program: Program,
        size: u32,
        settle_time: Duration,
    ) -> Result<[f64; 3], Box<dyn Error>> {
        let servers = if self.in_cluster {
            cluster::create(program, self.options, 2, 0)?
        } else {
            vec![Server::start_alone(
                program,
                &[&["--save", ""], self.options].concat(),
            )]
        };
        let server = servers.first().ok_or("no server")?;
        server.wait_for_keys(0)?;
        let action = (self.prepare)(server, size)?;
        let prober = Prober::start(server.port())?;
        let before = server.cpu_nanos()?;
        action()?;
        let max_latency = prober.stop()?.per_mille(1000);
        std::thread::sleep(settle_time);
        let spent = server.cpu_nanos()? - before;
        let peak_mib = server.peak_bytes()? as f64 / f64::from(1 << 20);
        Ok([spent as f64 / 1e6, peak_mib, max_latency])
    }
}
