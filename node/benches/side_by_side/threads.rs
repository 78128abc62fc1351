//! Compares the `io-threads` of all installed servers under redis-benchmark, on all cores.
//!
//! A machine with few cores cannot show scaling to many. This benchmark therefore measures each
//! thread's CPU time per command and projects the maximum rate from the busiest thread. The
//! projection ignores contention between cores, and is unreliable for threads that spin.

use std::error::Error;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::load::Load;
use crate::operations::set_string;
use crate::parts::{median, process};
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

const HEADER: &str =
    "                                 CPU µs per command          1000 requests/s      latency, ms
                                main  busiest      all   measured  projected     median    p99.9";

const SERVERS: [(Program, &[&str]); 9] = [
    (Program::Redis, &[]),
    (Program::Redis8, &[]),
    (Program::Redis8, &["--io-threads", "4"]),
    (Program::Valkey, &[]),
    (Program::Valkey, &["--io-threads", "4"]),
    (Program::Shoal, &["--io-uring", "no"]),
    (Program::Shoal, &[]),
    (Program::Shoal, &["--io-threads", "4"]),
    (
        Program::Shoal,
        &["--io-threads", "4", "--io-threads-always-active", "yes"],
    ),
];

/// Pairs of a multiplier for the connection count and a pipeline depth.
const LOADS: [(usize, u64); 3] = [(1, 1), (10, 1), (1, 16)];

struct Case {
    command: &'static str,
    connections: usize,
    pipeline: u64,
}

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let cases = ["get", "set"].into_iter().flat_map(|command| {
        LOADS.map(|(times, pipeline)| Case {
            command,
            connections: scale.connections * times,
            pipeline,
        })
    });
    let cases: Vec<Case> = cases
        .filter(|case| chosen("threads", &case.name()))
        .collect();
    if cases.is_empty() {
        return Ok(());
    }
    let mut servers = Vec::new();
    for (program, options) in SERVERS {
        if program.version().is_some() {
            let server = Server::start(program, options)?;
            Load::connect(server.port(), 1, scale.keys)?.write_all(scale.keys, set_string)?;
            let options = options
                .join(" ")
                .replace(" --io-threads-always-active yes", ", all");
            servers.push((format!("{program:?} {options}"), server));
        }
    }
    println!("\n{HEADER}");
    for case in cases {
        println!("{}", case.name());
        let mut runs = vec![Vec::new(); servers.len()];
        for _ in 0..scale.scenarios {
            for ((_, server), runs) in servers.iter().zip(&mut runs) {
                runs.push(case.measure(server, scale)?);
            }
        }
        for ((name, _), runs) in servers.iter().zip(&runs) {
            let [first, busiest, all, rate, p50, tail] =
                std::array::from_fn(|column| median(runs.iter().map(|run| run[column])));
            let projected = 1000.0 / busiest;
            println!(
                "  {name:<25} {first:>8.2} {busiest:>8.2} {all:>8.2} {rate:>10.0} {projected:>10.0} {p50:>10.2} {tail:>8.2}"
            );
        }
    }
    Ok(())
}

impl Case {
    fn name(&self) -> String {
        let Self {
            command,
            connections,
            pipeline,
        } = self;
        format!("threads: {command} by {connections} at pipeline {pipeline}")
    }

    /// Returns all table columns except the projected rate.
    fn measure(&self, server: &Server, scale: Scale) -> Result<[f64; 6], Box<dyn Error>> {
        let commands = scale.commands * self.pipeline.min(6);
        let args = format!(
            "-p {} -t {} -c {} -P {} -n {commands} -r {} -d 16",
            server.port(),
            self.command,
            self.connections,
            self.pipeline,
            scale.keys
        );
        let prober = Prober::start(server.port())?;
        let (before, began) = (process::cpu_nanos_by_thread(server.pid())?, Instant::now());
        let mut benchmark = Command::new("redis-benchmark");
        let ended = benchmark
            .args(args.split(' '))
            .stdout(Stdio::null())
            .status()?;
        let (after, took) = (process::cpu_nanos_by_thread(server.pid())?, began.elapsed());
        let latencies = prober.stop()?;
        if !ended.success() {
            return Err(format!("redis-benchmark {args}: {ended}").into());
        }
        let micros = |thread: &u32| {
            let [before, after] = [&before, &after].map(|all| all.get(thread).unwrap_or(&0));
            after.saturating_sub(*before) as f64 / 1000.0 / commands as f64
        };
        Ok([
            micros(&server.pid()),
            after.keys().map(micros).fold(0.0, f64::max),
            after.keys().map(micros).sum(),
            commands as f64 / 1000.0 / took.as_secs_f64(),
            latencies.per_mille(500),
            latencies.per_mille(999),
        ])
    }
}
