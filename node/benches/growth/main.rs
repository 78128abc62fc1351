//! Compares how Shoal and redis-server scale when a workload grows tenfold.
//!
//! Each workload in `workloads.rs` runs at its base size and at ten times that, each time on a new
//! server. The results that matter are two CPU ratios: Shoal to redis-server, and tenfold size to
//! base size. The table also shows peak memory, and the maximum latency of a client that sends 1000
//! small requests per second.
//!
//! `cargo bench -p shoal-node --bench growth` prints the table, and `-- eviction RESTORE` filters
//! workloads by name. `cargo test --benches` runs each once at a small size.
//! `SIDE_BY_SIDE_SHOAL=path` measures another build.

#![allow(clippy::print_stdout)]

#[path = "../parts/mod.rs"]
mod parts;
mod workloads;

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use parts::prober::Prober;
use parts::program::Program;
use parts::server::Server;
use parts::{cluster, median};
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
const HEADER: &str = "                                        CPU ms            ratio   10 times / once     MiB at most       longest wait, ms
subject                          size    peer     shoal            peer   shoal      peer   shoal      peer   shoal";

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
    println!("{HEADER}");
    let workloads: Vec<&Workload> = WORKLOADS.iter().filter(chosen).collect();
    parts::for_each(&workloads, scale.concurrency, |workload| {
        let base_size = (workload.size / scale.divisor).max(1);
        let once = measure(workload, base_size, scale)?;
        println!("{}", line(workload.name, base_size, &once, None));
        let more = measure(workload, base_size * TIMES, scale)?;
        println!("{}", line("", base_size * TIMES, &more, Some(&once)));
        Ok(())
    })
}

/// The resources that one program used for one workload.
#[derive(Clone, Copy)]
struct Cost {
    cpu_ms: f64,
    peak_mib: f64,
    wait_ms: f64,
}

/// Measures both programs alternately. In a full run, a failure is printed and its sample omitted.
fn measure(workload: &Workload, size: u32, scale: Scale) -> Result<[Cost; 2], Box<dyn Error>> {
    let mut costs = [const { Vec::new() }; 2];
    for _ in 0..scale.runs {
        for (program, costs) in [Program::peer(), Program::Shoal]
            .into_iter()
            .zip(&mut costs)
        {
            match workload.run(program, size, scale.settle_time) {
                Ok(cost) => costs.push(cost),
                Err(error) if scale.divisor == 1 => {
                    println!("{}, {size}: {program:?} fails: {error}", workload.name);
                }
                Err(error) => return Err(format!("{}: {program:?}: {error}", workload.name).into()),
            }
        }
    }
    Ok(costs.map(|costs| {
        let middle = |of: fn(&Cost) -> f64| median(costs.iter().map(of));
        Cost {
            cpu_ms: middle(|cost| cost.cpu_ms),
            peak_mib: middle(|cost| cost.peak_mib),
            wait_ms: middle(|cost| cost.wait_ms),
        }
    }))
}

impl Workload {
    fn run(
        &self,
        program: Program,
        size: u32,
        settle_time: Duration,
    ) -> Result<Cost, Box<dyn Error>> {
        let servers = if self.in_cluster {
            cluster::create(program, self.options, 2, 0)?
        } else {
            vec![Server::start_alone(
                program,
                &[&["--save", ""], self.options].concat(),
            )?]
        };
        let server = servers.first().ok_or("no server")?;
        server.wait_for_keys(0)?;
        let action = (self.prepare)(server, size)?;
        let prober = Prober::start(server.port())?;
        let before = server.cpu_nanos()?;
        action()?;
        let longest_wait = prober.stop()?.per_mille(1000);
        std::thread::sleep(settle_time);
        let spent = server.cpu_nanos()?.saturating_sub(before);
        Ok(Cost {
            cpu_ms: spent as f64 / 1e6,
            peak_mib: server.peak_bytes()? as f64 / f64::from(1 << 20),
            wait_ms: longest_wait,
        })
    }
}

/// Formats a table row. `once` is the cost at the base size.
fn line(name: &str, size: u32, [peer, shoal]: &[Cost; 2], once: Option<&[Cost; 2]>) -> String {
    let growth = match once {
        Some([of_peer, of_shoal]) => format!(
            "{:>7.1} {:>7.1}",
            peer.cpu_ms / of_peer.cpu_ms,
            shoal.cpu_ms / of_shoal.cpu_ms
        ),
        None => " ".repeat(15),
    };
    format!(
        "{name:<27} {size:>9} {:>7.0} {:>9.0} {:>7.2} {growth}   {:>7.0} {:>7.0}   {:>7.0} {:>7.0}",
        peer.cpu_ms,
        shoal.cpu_ms,
        shoal.cpu_ms / peer.cpu_ms,
        peer.peak_mib,
        shoal.peak_mib,
        peer.wait_ms,
        shoal.wait_ms,
    )
}
