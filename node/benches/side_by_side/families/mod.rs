//! A broad comparison: commands of every family, on small and large values.

mod fixtures;

use std::error::Error;
use std::time::{Duration, Instant};

use shoal_resp::Frame;
use shoal_testkit::{Connection, command};

use crate::parts::comparison::Comparison;
use crate::parts::{is_training, median};
use crate::program::Program;
use crate::server::Server;
use crate::{Scale, chosen};

/// The workloads on which the tuned build is trained. The file's header describes the format.
const TRAINING: &str = include_str!("training.txt");
/// Workloads that never run during training, so that their figures do not favor the tuned build.
const REPORTING: &str = include_str!("reporting.txt");
/// The duration of one run at full scale.
const RUN_TIME: Duration = Duration::from_millis(40);
/// The number of repetitions of a workload in one pipeline, unless that exceeds `PIPELINE_BYTES`.
const PIPELINE_DEPTH: usize = 16;
const PIPELINE_BYTES: usize = 64 << 10;

pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    check_disjoint()?;
    compare_set("families", TRAINING, scale)?;
    // A filter of the training could otherwise match a part of a workload's name.
    if !is_training() {
        compare_set("reporting", REPORTING, scale)?;
    }
    Ok(())
}

/// Returns the name and the commands of each workload in a file.
fn parse(file: &str) -> impl Iterator<Item = (&str, &str)> {
    let lines = file.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(" | "))
}

/// Fails if both sets have a command with the same arguments. `MULTI` and `EXEC` may be in both.
fn check_disjoint() -> Result<(), String> {
    let commands = |file| parse(file).flat_map(|(_, commands)| commands.split("; "));
    let trained = Vec::from_iter(commands(TRAINING).filter(|it| !["MULTI", "EXEC"].contains(it)));
    match commands(REPORTING).find(|it| trained.contains(it)) {
        Some(shared) => Err(format!(
            "`{shared}` is in reporting.txt; remove it from training.txt"
        )),
        None => Ok(()),
    }
}

fn compare_set(section: &str, file: &str, scale: Scale) -> Result<(), Box<dyn Error>> {
    let workloads = Vec::from_iter(parse(file).filter(|(name, _)| chosen(section, name)));
    if workloads.is_empty() {
        return Ok(());
    }
    let sides = Program::all().map(|program| Side::start(program, scale));
    let mut sides = sides.collect::<Result<Vec<_>, _>>()?;

    let label = format!("CPU µs per repetition ({section})");
    println!("\n{}", Comparison::header(&label));
    let mut ratios = Vec::new();
    for (name, commands) in workloads {
        let pipeline = Pipeline::new(commands, &mut sides)?;
        let cpu = Comparison::measure(&mut sides, scale.runs.div_ceil(3), |side| {
            let cpu = side.cpu_per_repetition(&pipeline, RUN_TIME.mul_f64(scale.time));
            Ok(vec![cpu.map_err(|error| format!("{name}: {error}"))?])
        })?;
        println!("{}", cpu[0].row(name));
        ratios.push((cpu[0].ratio_to_best(), name));
    }

    ratios.sort_by(|a, b| b.0.total_cmp(&a.0));
    let (count, median) = (ratios.len(), median(ratios.iter().map(|it| it.0)));
    println!("\nmedian ratio to the fastest peer over {count} workloads: {median:.3}");
    let slower = ratios.iter().filter(|(ratio, _)| *ratio > 1.0).count();
    for (ratio, name) in &ratios[..slower.max(1)] {
        println!("{ratio:8.3}  {name}");
    }
    Ok(())
}

/// The encoded commands of a workload, repeated.
struct Pipeline {
    bytes: Vec<u8>,
    repetitions: usize,
    replies: usize,
}

impl Pipeline {
    /// Encodes a line of the workload file, and loads its scripts into `sides`.
    fn new(commands: &str, sides: &mut [Side]) -> Result<Self, Box<dyn Error>> {
        let (mut bytes, mut replies) = (Vec::new(), 0);
        for line in commands.split("; ") {
            let args = line.split(' ').map(|arg| expand(arg, sides));
            replies += command(&mut bytes, &args.collect::<Result<Vec<_>, _>>()?);
        }
        let repetitions = (PIPELINE_BYTES / bytes.len()).clamp(1, PIPELINE_DEPTH);
        Ok(Self {
            bytes: bytes.repeat(repetitions),
            repetitions,
            replies: replies * repetitions,
        })
    }
}

/// Expands the placeholders that the workload file describes.
fn expand(arg: &str, sides: &mut [Side]) -> Result<Vec<u8>, Box<dyn Error>> {
    let arg = arg.replace('~', " ");
    Ok(match arg.split_once(':') {
        Some(("bytes", len)) => vec![b'v'; len.parse()?],
        Some(("dump", key)) => ask_all(&mut sides[..1], &["DUMP", &fixtures::key(key)])?,
        Some(("script", body)) => ask_all(sides, &["SCRIPT", "LOAD", body])?,
        Some(("function", body)) => {
            // The reply is the library's name, which is also that of the function.
            let library = format!(
                "#!lua name=f\nredis.register_function('f', function(KEYS, ARGV) {body} end)"
            );
            ask_all(sides, &["FUNCTION", "LOAD", "REPLACE", &library])?
        }
        _ => match arg.strip_prefix('@') {
            Some(name) => fixtures::key(name).into(),
            None => arg.into(),
        },
    })
}

/// Sends a command to each of `sides`, and returns the last reply, which must be a string.
fn ask_all(sides: &mut [Side], args: &[&str]) -> Result<Vec<u8>, Box<dyn Error>> {
    let mut last = Vec::new();
    for side in sides {
        match side.connection.ask(args)? {
            Frame::Bulk(reply) => last = reply.to_vec(),
            other => return Err(format!("{args:?}: {other:?}").into()),
        }
    }
    Ok(last)
}

/// One program under test with its connection.
struct Side {
    server: Server,
    connection: Connection,
}

impl Side {
    fn start(program: Program, scale: Scale) -> Result<Self, Box<dyn Error>> {
        let server = Server::start(program, &[])?;
        let mut connection = server.connect()?;
        fixtures::load(&mut connection, scale.keys / 10)?;
        Ok(Self { server, connection })
    }

    /// Sends `pipeline` for about `duration`. Returns the server's CPU time per repetition of the
    /// workload, in microseconds.
    fn cpu_per_repetition(
        &mut self,
        pipeline: &Pipeline,
        duration: Duration,
    ) -> Result<f64, Box<dyn Error>> {
        let mut send = || {
            self.connection.send(&pipeline.bytes)?;
            self.connection.read_replies(pipeline.replies)
        };
        // Warm up the caches, which another server has just used.
        send()?;
        let (before, start, mut repetitions) = (self.server.cpu_nanos()?, Instant::now(), 0);
        while repetitions == 0 || start.elapsed() < duration {
            send()?;
            repetitions += pipeline.repetitions;
        }
        Ok((self.server.cpu_nanos()? - before) as f64 / 1000.0 / repetitions as f64)
    }
}
