//! Compares the `io-threads` of all installed servers under redis-benchmark, on all cores.
//!
//! A machine with few cores cannot show scaling to many. This benchmark therefore measures the
//! *serial section* of a command, which no further thread can shorten, and projects a ceiling from
//! it. For Shoal with I/O threads, that is the time under the data plane's lock. For all other
//! servers, it is the CPU time of the main thread. The projection ignores contention between cores,
//! and is unreliable for threads that spin.

use std::error::Error;
use std::process::{Command, Stdio};
use std::time::Instant;

use crate::load::Load;
use crate::operations::set_string;
use crate::parts::is_training;
use crate::parts::{cpu_time, median};
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

const HEADER: &str =
    "                                     µs per command          1000 requests/s      latency, ms
                              serial  busiest      all   measured    ceiling     median    p99.9";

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
        if program == Program::Shoal || (!is_training() && program.version().is_some()) {
            let server = Server::start(program, options)?;
            Load::connect(server.port(), 1, scale.keys)?.write_all(scale.keys, set_string)?;
            let options = options
                .join(" ")
                .replace(" --io-threads-always-active yes", ", all");
            let has_lock = matches!(program, Program::Shoal) && options.contains("io-threads");
            servers.push((format!("{program:?} {options}"), server, has_lock));
        }
    }
    println!("\n{HEADER}");
    for case in cases {
        println!("{}", case.name());
        let mut runs = vec![Vec::new(); servers.len()];
        for _ in 0..scale.scenarios {
            for ((_, server, has_lock), runs) in servers.iter().zip(&mut runs) {
                runs.push(case.measure(server, *has_lock, scale)?);
            }
        }
        for ((name, ..), runs) in servers.iter().zip(&runs) {
            let [serial, busiest, all, rate, p50, tail] =
                std::array::from_fn(|column| median(runs.iter().map(|run| run[column])));
            let ceiling = 1000.0 / serial;
            println!(
                "  {name:<25} {serial:>8.2} {busiest:>8.2} {all:>8.2} {rate:>10.0} {ceiling:>10.0} {p50:>10.2} {tail:>8.2}"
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

    /// Returns all table columns except the ceiling. `has_lock` selects the time under the lock as
    /// the serial section.
    fn measure(
        &self,
        server: &Server,
        has_lock: bool,
        scale: Scale,
    ) -> Result<[f64; 6], Box<dyn Error>> {
        let commands = scale.commands * self.pipeline.min(6);
        let args = format!(
            "-p {} -t {} -c {} -P {} -n {commands} -r {} -d 16",
            server.port(),
            self.command,
            self.connections,
            self.pipeline,
            scale.keys
        );
        let lock_micros = || match has_lock {
            true => server.connect()?.info_number("stats", "lock_held_usec"),
            false => Ok(0),
        };
        let locked_before = lock_micros()?;
        let prober = Prober::start(server.port())?;
        let (before, began) = (cpu_time::nanos_by_thread(server.pid())?, Instant::now());
        let mut benchmark = Command::new("redis-benchmark");
        let ended = benchmark
            .args(args.split(' '))
            .stdout(Stdio::null())
            .status()?;
        let (after, took) = (cpu_time::nanos_by_thread(server.pid())?, began.elapsed());
        let latencies = prober.stop()?;
        let locked = (lock_micros()? - locked_before) as f64 / commands as f64;
        if !ended.success() {
            return Err(format!("redis-benchmark {args}: {ended}").into());
        }
        let micros = |thread: &u32| {
            let [before, after] = [&before, &after].map(|all| all.get(thread).unwrap_or(&0));
            (after - before) as f64 / 1000.0 / commands as f64
        };
        Ok([
            if has_lock {
                locked
            } else {
                micros(&server.pid())
            },
            after.keys().map(micros).fold(0.0, f64::max),
            after.keys().map(micros).sum(),
            commands as f64 / 1000.0 / took.as_secs_f64(),
            latencies.per_mille(500),
            latencies.per_mille(999),
        ])
    }
}
