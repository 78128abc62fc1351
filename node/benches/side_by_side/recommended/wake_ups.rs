//! Counts the code that one wake-up of a data thread runs, in the recommended setup.
//!
//! At ordinary rates, a request finds the CPU caches cold, so its cost follows the number of distinct
//! cache lines of code. Valgrind counts them without noise. It writes one profile for each call of
//! `epoll_wait`, and so for each wake-up.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io, thread};

use shoal_testkit::{Connection, find_program};

use super::pool::{VALUE, key};
use super::trio::Trio;
use crate::parts;
use crate::program::Program;
use crate::{Scale, chosen};

const CACHE_LINE: u64 = 64;
const REQUESTS: usize = 30;
/// Long enough for every node to write its profile, and to wait for the next request.
const PAUSE: Duration = Duration::from_millis(15);
/// Each layer, with the text that the names of its functions contain. The first match counts.
const LAYERS: [(&str, &[&str]); 4] = [
    ("Driver", &["shoal_server", "shoal_platform"]),
    ("Core", &["shoal_core", "shoal_replication"]),
    ("Commands", &["shoal_"]),
    ("Runtime", &["tokio::", "mio::"]),
];

pub(crate) fn compare(_: Scale) -> Result<(), Box<dyn Error>> {
    if !chosen("wake-ups", "wake-ups") || parts::is_training() {
        return Ok(());
    }
    let missing = "this benchmark needs Valgrind: install it with `apt-get install valgrind`";
    let valgrind = find_program("valgrind").ok_or(missing)?;
    let mut rows = Vec::new();
    for program in Program::all() {
        let profiles = tempfile::tempdir()?;
        let launch = |program| under_valgrind(&valgrind, profiles.path(), program);
        let trio = match program {
            Program::Shoal => Trio::shoal(&launch, false, &[])?,
            _ => Trio::peer(&launch, program, false)?,
        };
        for (name, wake_up) in measure(&trio, profiles.path())? {
            rows.push(format!(
                "| {}, {name} | {} |",
                program.label(),
                wake_up.cells()
            ));
        }
    }
    let layers = LAYERS.map(|(name, _)| name).join(" | ");
    println!("\n| Wake-up | Instructions | Cache lines | {layers} | Other |");
    println!(
        "| --- |{}\n{}",
        " ---: |".repeat(LAYERS.len() + 3),
        rows.join("\n")
    );
    Ok(())
}

fn under_valgrind(valgrind: &Path, profiles: &Path, program: Program) -> Command {
    let (inner, mut command) = (program.command(), Command::new(valgrind));
    command.args(["--quiet", "--tool=callgrind", "--fair-sched=yes"]);
    command.args(["--instr-atstart=no", "--dump-before=epoll_wait"]);
    command.args([
        "--separate-threads=yes",
        "--dump-instr=yes",
        "--dump-line=no",
    ]);
    command.args(["--compress-pos=no", "--compress-strings=no"]);
    command.arg(format!("--callgrind-out-file={}/%p", profiles.display()));
    command.envs(
        inner
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    command.arg(inner.get_program());
    command
}

fn measure(trio: &Trio, profiles: &Path) -> Result<Vec<(&'static str, WakeUp)>, Box<dyn Error>> {
    let [primary, replica] = [0, 1].map(|index| trio.nodes[index].pid());
    for pid in [primary, replica] {
        let args = [&format!("--pid={pid}"), "instrumentation", "on"];
        let output = Command::new("vgdb").args(args).output()?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).into());
        }
    }
    let port = trio.proxies.first().copied().unwrap_or(trio.port());
    let (mut connection, key) = (Connection::open(port)?, key(0));
    let mut run = |args: &[&str]| -> io::Result<Vec<PathBuf>> {
        let before = list(profiles)?;
        for _ in 0..REQUESTS {
            connection.run_all(&[args])?;
            thread::sleep(PAUSE);
        }
        Ok(list(profiles)?.difference(&before).cloned().collect())
    };
    let writes = run(&["SET", &key, str::from_utf8(&VALUE)?])?;
    let reads = run(&["GET", &key])?;
    Ok(vec![
        ("`GET`", typical(&reads, primary)?),
        ("`SET`", typical(&writes, primary)?),
        ("replicated `SET`", typical(&writes, replica)?),
    ])
}

fn list(directory: &Path) -> io::Result<BTreeSet<PathBuf>> {
    fs::read_dir(directory)?.map(|it| Ok(it?.path())).collect()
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
        format!(
            "{} | {} | {}",
            self.instructions,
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
