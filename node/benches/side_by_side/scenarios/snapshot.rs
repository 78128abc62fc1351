//! Measures the duration, client latency and extra memory of `BGSAVE` and `BGREWRITEAOF`.

use std::error::Error;
use std::thread;
use std::time::{Duration, Instant};

use shoal_testkit::Connection;

use super::{Measured, Scenario, filled, long_strings, overwrite};
use crate::Scale;
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;

/// The background load during the latency measurement: 20,000 writes per second.
const WRITES_PER_TICK: u32 = 20;
const TICK: Duration = Duration::from_millis(1);
/// The pipeline depth for overwriting keys at full speed.
const OVERWRITES_AT_ONCE: u32 = 500;
/// A prime that does not divide the key count, so that writes visit every key in scattered order.
const STRIDE: u64 = 7919;

const QUIET: &[&str] = &["s", "p99 ms", "p99.9 ms"];
const UNDER_LOAD: &[&str] = &["s", "extra MiB"];

pub(super) const SAVE: Scenario = Scenario {
    name: "BGSAVE",
    measures: QUIET,
    run: |program, scale| latencies(program, scale, &SAVING),
};
pub(super) const SAVE_UNDER_OVERWRITE: Scenario = Scenario {
    name: "BGSAVE, all overwritten",
    measures: UNDER_LOAD,
    run: |program, scale| memory(program, scale, &SAVING),
};
pub(super) const REWRITE: Scenario = Scenario {
    name: "BGREWRITEAOF",
    measures: QUIET,
    run: |program, scale| latencies(program, scale, &REWRITING),
};
pub(super) const REWRITE_UNDER_OVERWRITE: Scenario = Scenario {
    name: "BGREWRITEAOF, all overwritten",
    measures: UNDER_LOAD,
    run: |program, scale| memory(program, scale, &REWRITING),
};

/// The settings for either `BGSAVE` or `BGREWRITEAOF`.
struct Kind {
    command: &'static str,
    options: &'static [&'static str],
    in_progress: &'static str,
}

const SAVING: Kind = Kind {
    command: "BGSAVE",
    options: &["--save", ""],
    in_progress: "rdb_bgsave_in_progress",
};
const REWRITING: Kind = Kind {
    command: "BGREWRITEAOF",
    options: &[
        "--save",
        "",
        "--appendonly",
        "yes",
        "--auto-aof-rewrite-percentage",
        "0",
    ],
    in_progress: "aof_rewrite_in_progress",
};

/// Starts a server and writes every key twice, so that its memory use is stable.
fn warmed_up(program: Program, scale: Scale, kind: &Kind) -> Result<Server, Box<dyn Error>> {
    let server = filled(program, kind.options, long_strings(), scale)?;
    overwrite(&server, long_strings(), scale)?;
    Ok(server)
}

fn latencies(program: Program, scale: Scale, kind: &Kind) -> Measured {
    let server = warmed_up(program, scale, kind)?;
    let (mut admin, mut writer) = (server.connect()?, Writer::connect(&server, scale)?);
    let prober = Prober::start(server.port())?;
    let began = Instant::now();
    admin.ask(&[kind.command])?;
    let mut due = began;
    while is_running(&mut admin, kind)? {
        for _ in 0..10 {
            writer.write(WRITES_PER_TICK)?;
            due += TICK;
            thread::sleep(due.saturating_duration_since(Instant::now()));
        }
    }
    let took = began.elapsed().as_secs_f64();
    let seen = prober.stop()?;
    Ok(vec![took, seen.per_mille(990), seen.per_mille(999)])
}

fn memory(program: Program, scale: Scale, kind: &Kind) -> Measured {
    let server = warmed_up(program, scale, kind)?;
    let (mut admin, mut writer) = (server.connect()?, Writer::connect(&server, scale)?);
    let before = server.family_bytes()?;
    let began = Instant::now();
    admin.ask(&[kind.command])?;
    let mut peak = before;
    while is_running(&mut admin, kind)? {
        for _ in 0..10 {
            writer.write(OVERWRITES_AT_ONCE)?;
        }
        peak = peak.max(server.family_bytes()?);
    }
    let took = began.elapsed().as_secs_f64();
    let extra = (peak - before) as f64 / f64::from(1 << 20);
    Ok(vec![took, extra])
}

fn is_running(admin: &mut Connection, kind: &Kind) -> Result<bool, Box<dyn Error>> {
    Ok(admin.info("persistence", kind.in_progress)? == "1")
}

/// A client that overwrites all keys cyclically.
struct Writer {
    connection: Connection,
    keys: u32,
    next: u64,
    batch: Vec<u8>,
}

impl Writer {
    fn connect(server: &Server, scale: Scale) -> Result<Self, Box<dyn Error>> {
        Ok(Self {
            connection: server.connect()?,
            keys: scale.keys,
            next: 0,
            batch: Vec::new(),
        })
    }

    fn write(&mut self, count: u32) -> Result<(), Box<dyn Error>> {
        self.batch.clear();
        for _ in 0..count {
            let key = self.next * STRIDE % u64::from(self.keys);
            (long_strings().write)(u32::try_from(key)?, &mut self.batch);
            self.next += 1;
        }
        self.connection.send(&self.batch)?;
        self.connection.read_replies(count as usize)?;
        Ok(())
    }
}
