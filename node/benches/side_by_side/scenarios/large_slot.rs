//! Measures the atomic migration of one large slot: its duration, the CPU time of both nodes, the
//! longest wait of a client, and the growth of the source's memory.

use std::error::Error;
use std::thread;
use std::time::{Duration, Instant};

use shoal_slots::Slot;
use shoal_testkit::{Connection, command};

use super::{Measured, Scenario};
use crate::Scale;
use crate::parts::cluster;
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;

const MEASURES: &[&str] = &[
    "s",
    "CPU s, both nodes",
    "max ms, source",
    "max ms, target",
    "extra memory %, source",
];
/// The name of the large value, and the hash tag of all keys. Its slot is on the first node.
const KEY: &str = "{b}";
/// The interval between two samples of the migration's state and the source's memory.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

pub(super) const MANY_KEYS: Scenario = Scenario {
    name: "large slot, 10 million keys",
    measures: MEASURES,
    run: |program, scale| {
        migrate(program, scale, &["GET", "{b}:0"], |source| {
            source.write_all(10 * scale.keys, |key, out| {
                command(
                    out,
                    &["SET", &format!("{KEY}:{key}"), &format!("{key:016}")],
                )
            })
        })
    },
};

pub(super) const STREAM: Scenario = Scenario {
    name: "large slot, stream of 600 MB",
    measures: MEASURES,
    run: |program, scale| {
        let value = "v".repeat(600);
        migrate(program, scale, &["XLEN", KEY], |source| {
            source.write_all(scale.keys, |_, out| {
                command(out, &["XADD", KEY, "*", "field", &value])
            })
        })
    },
};

pub(super) const BUSY_HASH: Scenario = Scenario {
    name: "large slot, busy hash of 500,000 fields",
    measures: MEASURES,
    run: |program, scale| {
        migrate(program, scale, &["HINCRBY", KEY, "count", "1"], |source| {
            source.write_all(scale.keys / 2, |field, out| {
                command(
                    out,
                    &["HSET", KEY, &field.to_string(), &format!("{field:0100}")],
                )
            })
        })
    },
};

/// Fills the slot and migrates it, while a client sends `probe` to the source every millisecond.
fn migrate(
    program: Program,
    scale: Scale,
    probe: &'static [&'static str],
    fill: impl FnOnce(&mut Connection) -> std::io::Result<()>,
) -> Measured {
    if matches!(program, Program::Redis | Program::Redis8) {
        // Redis has no `CLUSTER MIGRATESLOTS`.
        return Ok(vec![f64::NAN; MEASURES.len()]);
    }
    let servers = cluster::create(program, &[], 2, 0)?;
    let [source, target] = &servers[..] else {
        return Err("expected a cluster of two nodes".into());
    };
    let mut admin = source.connect()?;
    fill(&mut admin)?;
    let keys = admin.ask(&["DBSIZE"])?;
    // Let the source finish resizing its tables.
    thread::sleep(scale.settle_time / 10);

    let cpu_seconds = || Ok::<_, Box<dyn Error>>(source.cpu_seconds()? + target.cpu_seconds()?);
    let (cpu_before, memory_before) = (cpu_seconds()?, source.family_bytes()?);
    let on_source = Prober::sending(source.port(), probe)?;
    let on_target = Prober::start(target.port())?;
    let began = Instant::now();
    let memory_peak = run_to_success(source, target)?;
    let took = began.elapsed().as_secs_f64();
    // The deletion of the source's keys is part of the cost.
    source.wait_until("the source to free the keys", |admin| {
        Ok(admin.info_number("memory", "lazyfree_pending_objects")? == 0)
    })?;
    let (on_source, on_target) = (on_source.stop()?, on_target.stop()?);
    let cpu = cpu_seconds()? - cpu_before;
    if target.connect()?.ask(&["DBSIZE"])? != keys {
        return Err("the target lacks keys".into());
    }
    let growth = memory_peak.saturating_sub(memory_before) as f64 / memory_before as f64;
    let waits = (on_source.per_mille(1000), on_target.per_mille(1000));
    Ok(vec![took, cpu, waits.0, waits.1, 100.0 * growth])
}

/// Migrates the slot. Returns the peak memory of the source and its child processes, in bytes.
fn run_to_success(source: &Server, target: &Server) -> Result<u64, Box<dyn Error>> {
    let (slot, target) = (Slot::of_key(KEY.as_bytes()).to_string(), target.node_id()?);
    let mut admin = source.connect()?;
    let start = ["CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", &slot, &slot];
    admin.run_all(&[&[&start[..], &["NODE", &target]].concat()])?;
    let mut peak = 0;
    loop {
        peak = peak.max(source.family_bytes()?);
        let status = format!("{:?}", admin.ask(&["CLUSTER", "GETSLOTMIGRATIONS"])?);
        if status.contains("success") {
            return Ok(peak);
        }
        if status.contains("failed") {
            return Err(format!("the migration failed: {status}").into());
        }
        thread::sleep(SAMPLE_INTERVAL);
    }
}
