//! What becomes of a server when something is ten times as large as usual, beside redis-server.
//!
//! Each subject (`subjects/`) is done at its usual size and at ten times that, each time to a server of its own. What
//! counts are ratios: of the CPU to that of redis-server, and of ten times the size to once. Meanwhile a client asks for
//! something small a thousand times a second; its longest wait is told, too, and the most memory that the server took.
//!
//! `cargo bench -p shoal-node --bench growth` prints the table, and `-- eviction RESTORE` keeps to subjects with such names;
//! `cargo test --benches` tries everything once, with little. `SIDE_BY_SIDE_SHOAL=path` measures another build.

#![allow(clippy::print_stdout)]

#[path = "../parts/mod.rs"]
mod parts;
mod subjects;

use std::error::Error;
use std::process::ExitCode;
use std::time::Duration;

use parts::prober::Prober;
use parts::program::Program;
use parts::server::Server;
use parts::{cluster, median};
use subjects::{SUBJECTS, Subject};

/// How much is measured.
#[derive(Clone, Copy)]
struct Scale {
    /// What part of the usual size is the usual size.
    part: u32,
    /// Measurements of each program at each size; the median counts.
    runs: usize,
    /// How long a server may go on with what it has put off.
    rest: Duration,
    /// How many subjects are under way at once.
    at_once: usize,
}

const FULL: Scale = Scale {
    part: 1,
    runs: 3,
    rest: Duration::from_millis(300),
    at_once: 1,
};
const SMOKE: Scale = Scale {
    part: 100,
    runs: 1,
    rest: Duration::ZERO,
    at_once: 8,
};
const TIMES: u32 = 10;
const HEADER: &str = "                                        CPU ms            ratio   10 times / once     MiB at most       longest wait, ms
subject                          size    peer     shoal            peer   shoal      peer   shoal      peer   shoal";

fn main() -> ExitCode {
    parts::run(|is_measured| compare(if is_measured { FULL } else { SMOKE }))
}

fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    let words: Vec<String> = std::env::args().skip(1).collect();
    let names: Vec<&String> = words.iter().filter(|word| !word.starts_with('-')).collect();
    let chosen = |subject: &&Subject| {
        names.is_empty()
            || names
                .iter()
                .any(|name| subject.name.contains(name.as_str()))
    };
    println!("{HEADER}");
    let subjects: Vec<&Subject> = SUBJECTS.iter().filter(chosen).collect();
    parts::for_each(&subjects, scale.at_once, |subject| {
        let usual = (subject.size / scale.part).max(1);
        let once = measure(subject, usual, scale)?;
        println!("{}", line(subject.name, usual, &once, None));
        let more = measure(subject, usual * TIMES, scale)?;
        println!("{}", line("", usual * TIMES, &more, Some(&once)));
        Ok(())
    })
}

/// What one program needed.
#[derive(Clone, Copy)]
struct Cost {
    cpu_ms: f64,
    peak_mib: f64,
    wait_ms: f64,
}

/// Both programs by turns. What one of them cannot do is told, and costs it nothing.
fn measure(subject: &Subject, size: u32, scale: Scale) -> Result<[Cost; 2], Box<dyn Error>> {
    let mut costs = [const { Vec::new() }; 2];
    for _ in 0..scale.runs {
        for (program, costs) in [Program::peer(), Program::Shoal]
            .into_iter()
            .zip(&mut costs)
        {
            match subject.run(program, size, scale.rest) {
                Ok(cost) => costs.push(cost),
                Err(error) if scale.part == 1 => {
                    println!("{}, {size}: {program:?} fails: {error}", subject.name);
                }
                Err(error) => return Err(format!("{}: {program:?}: {error}", subject.name).into()),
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

impl Subject {
    /// Does it to a new server.
    fn run(&self, program: Program, size: u32, rest: Duration) -> Result<Cost, Box<dyn Error>> {
        let servers = match self.in_cluster {
            true => cluster::found(program, self.options, 2, 0)?,
            false => vec![Server::start_alone(
                program,
                &[&["--save", ""], self.options].concat(),
            )?],
        };
        let server = servers.first().ok_or("no server")?;
        server.wait_for_keys(0)?;
        let act = (self.prepare)(server, size)?;
        let prober = Prober::start(server.port())?;
        let before = server.cpu_nanos()?;
        act()?;
        let longest_wait = prober.stop()?.per_mille(1000);
        std::thread::sleep(rest);
        let spent = server.cpu_nanos()?.saturating_sub(before);
        Ok(Cost {
            cpu_ms: spent as f64 / 1e6,
            peak_mib: server.peak_bytes()? as f64 / f64::from(1 << 20),
            wait_ms: longest_wait,
        })
    }
}

/// A line of the table. `once` is what the usual size has cost.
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
