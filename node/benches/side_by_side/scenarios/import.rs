//! Measures `shoal import --follow` from a standalone server into a Shoal cluster of three shards.
//!
//! The source is the program under test. It receives a fixed rate of writes from before the import
//! starts until the cut-over. The pause is the time from the last write until the import reports
//! that clients may switch. CPU time and memory are those of the import process.

use std::error::Error;
use std::io::{BufRead, BufReader, Write};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;
use shoal_testkit::Process;

use super::sync::OPTIONS;
use super::{Measured, Scenario, filled, short_strings};
use crate::Scale;
use crate::load::Load;
use crate::operations::OPERATIONS;
use crate::parts::{cluster, cpu_time, process};
use crate::program::Program;

/// The write rate of a full run, per second.
const RATE: f64 = 100_000.0;
/// The number of writes in one pipeline.
const PIPELINE: usize = 200;
/// The duration of the writes after the import is ready for the cut-over, in seconds.
const SECONDS: f64 = 10.0;
const TIMEOUT: Duration = Duration::from_secs(300);

const MEASURES: &[&str] = &[
    "s until ready",
    "writes/s",
    "largest lag KiB",
    "CPU µs per write",
    "peak MiB",
    "pause ms",
];

pub(super) const SMALL: Scenario = Scenario {
    name: "import --follow, small",
    measures: MEASURES,
    run: |program, scale| {
        let keys = scale.keys / 10;
        follow(program, Scale { keys, ..scale })
    },
};

pub(super) const LARGE: Scenario = Scenario {
    name: "import --follow, large",
    measures: MEASURES,
    run: follow,
};

/// A running import, and its JSON events with their times of arrival.
struct Import {
    child: Process,
    events: Receiver<(Instant, Value)>,
}

impl Import {
    fn start(source: u16, target: u16) -> Result<Self, Box<dyn Error>> {
        let (source, target) = (source.to_string(), target.to_string());
        let mut command = Program::Shoal.command();
        command.args(["import", &source, &target, "--follow", "--json"]);
        let mut child = Process::piped(&mut command);
        let output = BufReader::new(child.stdout.take().ok_or("the import has no output")?);
        let (sender, events) = channel();
        thread::spawn(move || {
            let lines = output.lines().map_while(Result::ok);
            let mut events = lines.filter_map(|line| line.parse().ok());
            events.try_for_each(|event| sender.send((Instant::now(), event)))
        });
        Ok(Self { child, events })
    }

    /// Returns the time of the next event of this kind.
    fn wait_for(&self, kind: &str) -> Result<Instant, Box<dyn Error>> {
        loop {
            let (at, event) = self.events.recv_timeout(TIMEOUT)?;
            if event["event"] == kind {
                return Ok(at);
            }
        }
    }
}

/// Sends SET at `rate` per second until `is_done` returns `true`. Returns the number of writes.
fn write_until(
    load: &mut Load,
    rate: f64,
    mut is_done: impl FnMut() -> Result<bool, Box<dyn Error>>,
) -> Result<f64, Box<dyn Error>> {
    let (began, mut writes) = (Instant::now(), 0.0);
    loop {
        thread::sleep(Duration::from_secs_f64(writes / rate).saturating_sub(began.elapsed()));
        writes += load.run(&OPERATIONS[0], PIPELINE, 1)? as f64;
        if is_done()? {
            return Ok(writes);
        }
    }
}

fn follow(program: Program, scale: Scale) -> Measured {
    let source = filled(program, OPTIONS, short_strings(), scale)?;
    let target = cluster::create(Program::Shoal, &[], 3, 0)?;
    let mut load = Load::connect(source.port(), 1, scale.keys)?;
    let (began, rate) = (Instant::now(), RATE * scale.time);
    let mut import = Import::start(source.port(), target[0].port())?;
    write_until(&mut load, rate, || {
        if import.child.try_wait()?.is_some() || began.elapsed() > TIMEOUT {
            return Err("the import did not become ready".into());
        }
        Ok((import.events.try_iter()).any(|(_, event)| event["event"] == "ready"))
    })?;

    let (ready, pid) = (Instant::now(), import.child.id());
    let (cpu_before, mut lag) = (cpu_time::nanos(pid)?, 0);
    let writes = write_until(&mut load, rate, || {
        for (_, event) in import.events.try_iter() {
            lag = lag.max(event["lag_bytes"].as_u64().unwrap_or(0));
        }
        Ok(ready.elapsed().as_secs_f64() >= SECONDS * scale.time)
    })?;
    let stopped = Instant::now();
    let (cpu, peak) = (cpu_time::nanos(pid)?, process::peak_bytes(pid)?);
    let input = import.child.stdin.as_mut();
    input.ok_or("the import has no input")?.write_all(b"\n")?;
    let switched = import.wait_for("switch")?;
    import.wait_for("done")?;
    // An instrumented binary writes its profile when it exits.
    import.child.wait()?;
    Ok(vec![
        (ready - began).as_secs_f64(),
        writes / (stopped - ready).as_secs_f64(),
        lag as f64 / 1024.0,
        (cpu - cpu_before) as f64 / 1000.0 / writes,
        peak as f64 / f64::from(1 << 20),
        (switched - stopped).as_secs_f64() * 1000.0,
    ])
}
