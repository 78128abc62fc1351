//! Measures slot migration, with `redis-cli --cluster reshard` and with each server's fastest
//! method, while probing the latency of the source and the target.

use std::error::Error;
use std::process::{Command, Stdio};
use std::time::Instant;

use shoal_slots::Slot;
use shoal_testkit::command;

use super::{Measured, Scenario};
use crate::Scale;
use crate::load::Load;
use crate::parts::cluster;
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;

const MEASURES: &[&str] = &[
    "s",
    "p99.9 ms, source",
    "p99.9 ms, target",
    "extra MiB, source",
];
const KEYS_PER_SLOT: u32 = 200;
const SLOTS_MAX: u32 = 1000;
/// The number of empty slots moved to measure the per-slot overhead, with and without replicas.
const EMPTY_SLOTS: u32 = 300;
const SHARDS: usize = 5;

pub(super) const STEP_BY_STEP: Scenario = Scenario {
    name: "reshard with redis-cli",
    measures: MEASURES,
    run: |program, scale| moved(program, scale, reshard),
};

pub(super) const FASTEST_METHOD: Scenario = Scenario {
    name: "reshard, fastest method",
    measures: MEASURES,
    run: |program, scale| match program {
        Program::Redis | Program::Redis8 => moved(program, scale, reshard),
        Program::Valkey | Program::Shoal | Program::Other(_) => {
            moved(program, scale, migrate_slots)
        }
    },
};

pub(super) const OF_EMPTY_SLOTS: Scenario = Scenario {
    name: "reshard of 300 empty slots",
    measures: &["s, 5 primaries", "s, 5 replicas"],
    run: |program, scale| {
        let slots = EMPTY_SLOTS.min(scale.keys / 100);
        let mut times = Vec::new();
        for replicas in [0, SHARDS] {
            let servers = cluster::create(program, &[], SHARDS, replicas)?;
            if let [source, target, ..] = &servers[..] {
                let began = Instant::now();
                reshard(source, target, slots)?;
                times.push(began.elapsed().as_secs_f64());
            }
        }
        Ok(times)
    },
};

/// A function that migrates the given number of slots, starting at slot 0.
type Migrate = fn(&Server, &Server, u32) -> Result<(), Box<dyn Error>>;

fn moved(program: Program, scale: Scale, migrate: Migrate) -> Measured {
    let slots = SLOTS_MAX.min(scale.keys / KEYS_PER_SLOT);
    let servers = cluster::create(program, &[], 2, 0)?;
    let [source, target] = &servers[..] else {
        return Err("expected a cluster of two nodes".into());
    };
    let tags = tags(slots);
    Load::connect(source.port(), 1, scale.keys)?.write_all(slots * KEYS_PER_SLOT, |key, out| {
        let tag = tags.get((key % slots) as usize).map_or("", String::as_str);
        let value = format!("{key:016}");
        command(out, &["SET", &format!("{{{tag}}}:{key}"), &value])
    })?;
    let resident = source.resident_bytes()?;
    let probers = (Prober::start(source.port())?, Prober::start(target.port())?);
    let began = Instant::now();
    migrate(source, target, slots)?;
    let took = began.elapsed().as_secs_f64();
    let latencies = (probers.0.stop()?, probers.1.stop()?);
    target.wait_for_keys(slots * KEYS_PER_SLOT)?;
    let p999 = (latencies.0.per_mille(999), latencies.1.per_mille(999));
    // This excludes the child process from which Valkey sends the keys.
    let extra = source.peak_bytes()?.saturating_sub(resident) as f64 / f64::from(1 << 20);
    Ok(vec![took, p999.0, p999.1, extra])
}

/// Returns a hash tag for each slot below `slots`.
fn tags(slots: u32) -> Vec<String> {
    let mut tags = vec![String::new(); slots as usize];
    let mut missing = tags.len();
    for number in 0.. {
        if missing == 0 {
            break;
        }
        let tag = format!("{number}");
        let slot = usize::from(Slot::of_key(tag.as_bytes()).get());
        if let Some(entry) = tags.get_mut(slot).filter(|entry| entry.is_empty()) {
            *entry = tag;
            missing -= 1;
        }
    }
    tags
}

fn reshard(source: &Server, target: &Server, slots: u32) -> Result<(), Box<dyn Error>> {
    let ended = Command::new("redis-cli")
        .args(["--cluster", "reshard"])
        .arg(format!("127.0.0.1:{}", source.port()))
        .args(["--cluster-from", &source.node_id()?])
        .args(["--cluster-to", &target.node_id()?])
        .args(["--cluster-slots", &slots.to_string(), "--cluster-yes"])
        .stdout(Stdio::null())
        .status()?;
    if ended.success() {
        Ok(())
    } else {
        Err(format!("redis-cli --cluster reshard: {ended}").into())
    }
}

fn migrate_slots(source: &Server, target: &Server, slots: u32) -> Result<(), Box<dyn Error>> {
    let (last, target) = ((slots - 1).to_string(), target.node_id()?);
    let mut admin = source.connect()?;
    admin.run_all(&[&[
        "CLUSTER",
        "MIGRATESLOTS",
        "SLOTSRANGE",
        "0",
        &last,
        "NODE",
        &target,
    ]])?;
    source.wait_until("the migration to succeed", |admin| {
        let jobs = format!("{:?}", admin.ask(&["CLUSTER", "GETSLOTMIGRATIONS"])?);
        Ok(jobs.contains("success"))
    })
}
