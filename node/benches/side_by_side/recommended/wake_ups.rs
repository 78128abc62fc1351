//! Counts the code that one wake-up of a data thread runs, in the recommended setup.
//!
//! At ordinary rates, a request finds the CPU caches cold, so its cost follows the number of distinct
//! cache lines and pages of code. Valgrind counts them without noise.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::fs;
use std::path::PathBuf;

use shoal_testkit::Connection;

use super::callgrind::Callgrind;
use super::pool::{VALUE, key};
use super::trio::Trio;
use crate::parts;
use crate::program::Program;
use crate::{Scale, chosen};

const CACHE_LINE: u64 = 64;
const LINES_PER_PAGE: u64 = 4096 / CACHE_LINE;
/// Valgrind stops all threads while it writes a profile, so the voters would replace the primary for
/// its late writes. The counted wake-ups run no timer, so the option does not affect them.
const PATIENT: [&str; 2] = ["--cluster-node-timeout", "600000"];
/// Each layer, with the text that the names of its functions contain. The first match counts.
const LAYERS: [(&str, &[&str]); 4] = [
    ("Driver", &["shoal_server", "shoal_platform"]),
    ("Core", &["shoal_core", "shoal_replication"]),
    ("Commands", &["shoal_"]),
    ("Runtime", &["tokio::", "mio::"]),
];

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("wake-ups", "wake-ups") || parts::is_training() {
        return Ok(());
    }
    let mut rows = Vec::new();
    for program in Program::all() {
        let callgrind = Callgrind::new()?;
        let launch = |program| callgrind.command(program, true);
        let trio = match program {
            Program::Shoal => Trio::shoal(&launch, false, &PATIENT)?,
            _ => Trio::peer(&launch, program, false)?,
        };
        for (name, wake_up) in measure(&trio, &callgrind, scale.wake_ups)? {
            rows.push(format!(
                "| {}, {name} | {} |",
                program.label(),
                wake_up.cells()
            ));
        }
    }
    let layers = LAYERS.map(|(name, _)| name).join(" | ");
    println!("\n| Wake-up | Instructions | Pages | Cache lines | {layers} | Other |");
    println!(
        "| --- |{}\n{}",
        " ---: |".repeat(LAYERS.len() + 4),
        rows.join("\n")
    );
    Ok(())
}

fn measure(
    trio: &Trio,
    callgrind: &Callgrind,
    requests: usize,
) -> Result<Vec<(&'static str, WakeUp)>, Box<dyn Error>> {
    let [primary, replica] = [0, 1].map(|index| trio.nodes[index].pid());
    callgrind.start(&trio.nodes[..2])?;
    let (port, key) = (trio.proxies.first().copied().unwrap_or(trio.port()), key(0));
    let write = ["SET", &key, str::from_utf8(&VALUE)?];
    // Valgrind first translates all code again, so a replica could otherwise miss all the writes.
    Connection::open(port)?.run_all(&[&write, &["WAIT", "2", "0"]])?;
    let writes = callgrind.repeat(port, &write, requests)?;
    let reads = callgrind.repeat(port, &["GET", &key], requests)?;
    Ok(vec![
        ("`GET`", typical(&reads, primary)?),
        ("`SET`", typical(&writes, primary)?),
        ("replicated `SET`", typical(&writes, replica)?),
    ])
}

/// Returns the usual wake-up in which the first thread of process `pid` has read a socket. A few
/// shorter ones handle an acknowledgment, and the longer ones also run a timer.
fn typical(profiles: &[PathBuf], pid: u32) -> Result<WakeUp, Box<dyn Error>> {
    let mut wake_ups = Vec::new();
    for path in profiles {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if name.starts_with(&format!("{pid}.")) && name.ends_with("-01") {
            wake_ups.push(WakeUp::parse(&String::from_utf8_lossy(&fs::read(path)?)));
        }
    }
    wake_ups.retain(|it| it.has_read);
    wake_ups.sort_by_key(|it| it.instructions);
    let index = wake_ups.len() / 3;
    Ok(wake_ups
        .into_iter()
        .nth(index)
        .ok_or("Valgrind has recorded no wake-up")?)
}

#[derive(Default)]
struct WakeUp {
    instructions: u64,
    /// The index in [`LAYERS`] of each cache line, by its object file and number.
    lines: BTreeMap<(String, u64), usize>,
    has_read: bool,
}

impl WakeUp {
    fn parse(profile: &str) -> Self {
        let (mut wake_up, mut object, mut layer) = (Self::default(), "", 0);
        let mut lines = profile.lines();
        while let Some(line) = lines.next() {
            if let Some(name) = line.strip_prefix("ob=") {
                object = name;
            } else if let Some(function) = line.strip_prefix("fn=") {
                let mut parts = LAYERS.iter().map(|(_, parts)| parts);
                let index = parts.position(|parts| parts.iter().any(|it| function.contains(it)));
                layer = index.unwrap_or(LAYERS.len());
                wake_up.has_read |= matches!(function, "read" | "recv");
            } else if line.starts_with("calls=") {
                // The next line has the cost of the callee, which is also listed on its own.
                lines.next();
            } else if let Some((address, count)) = parse_cost(line) {
                wake_up.instructions += count;
                wake_up
                    .lines
                    .insert((object.into(), address / CACHE_LINE), layer);
            }
        }
        wake_up
    }

    fn cells(&self) -> String {
        let count = |layer| self.lines.values().filter(|it| **it == layer).count();
        let layers = Vec::from_iter((0..=LAYERS.len()).map(|layer| count(layer).to_string()));
        let pages = (self.lines.keys()).map(|(object, line)| (object, line / LINES_PER_PAGE));
        format!(
            "{} | {} | {} | {}",
            self.instructions,
            BTreeSet::from_iter(pages).len(),
            self.lines.len(),
            layers.join(" | ")
        )
    }
}

/// Parses the address of an instruction, and the number of its executions.
fn parse_cost(line: &str) -> Option<(u64, u64)> {
    let (address, count) = line.strip_prefix("0x")?.split_once(' ')?;
    Some((u64::from_str_radix(address, 16).ok()?, count.parse().ok()?))
}
