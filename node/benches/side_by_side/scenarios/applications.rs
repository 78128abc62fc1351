//! Measures the server's CPU time under the command mixes of three applications: a cache that
//! evicts, a session store, and a BullMQ job queue.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use shoal_testkit::{command, node_modules};

use super::{Measured, Scenario};
use crate::Scale;
use crate::clients::{Clients, Workload};
use crate::operations::Operation;
use crate::program::Program;
use crate::server::Server;

const MEASURES: &[&str] = &["CPU µs per command at 1", "CPU µs per command at 16"];
const PIPELINES: [usize; 2] = [1, 16];
const TIME: Duration = Duration::from_secs(2);
/// The minimum number of cached keys, so that evictable memory exceeds the client buffers.
const CACHED_MIN: u32 = 20_000;
/// The number of distinct keys that the clients of the cache use, per key that fits in memory.
const CACHE_OVERCOMMIT: u32 = 4;
const SESSION_SECONDS: &str = "1800";

pub(super) const CACHE: Scenario = Scenario {
    name: "application, cache",
    measures: MEASURES,
    run: cache,
};

pub(super) const SESSIONS: Scenario = Scenario {
    name: "application, sessions",
    measures: MEASURES,
    run: sessions,
};

pub(super) const JOBS: Scenario = Scenario {
    name: "application, BullMQ",
    measures: &["CPU µs per job"],
    run: jobs,
};

fn cache(program: Program, scale: Scale) -> Measured {
    let operation = Operation {
        name: "cache",
        keys: (scale.keys / 10).max(CACHED_MIN) * CACHE_OVERCOMMIT,
        prepare: store_page,
        write: |key, random, out| {
            // Dividing by a random power of two makes the low keys popular.
            let key = key >> ((random >> 8) % 8);
            match random % 100 {
                0..78 => command(out, &["GET", &format!("page:{key}")]),
                78..98 => store_page(key, out),
                _ => command(out, &["DEL", &format!("page:{key}")]),
            }
        },
    };
    let server = Server::start(program, &["--maxmemory-policy", "allkeys-lru"])?;
    let mut admin = server.connect()?;
    admin.write_all(operation.keys / CACHE_OVERCOMMIT, operation.prepare)?;
    let used = admin.info("memory", "used_memory")?;
    admin.run_all(&[&["CONFIG", "SET", "maxmemory", &used]])?;
    cpu_per_command(&server, operation, scale)
}

/// Appends a `SET` of 100 to 1,000 bytes with a TTL.
fn store_page(key: u32, out: &mut Vec<u8>) -> usize {
    let page = "p".repeat(100 + key as usize * 37 % 900);
    command(out, &["SET", &format!("page:{key}"), &page, "EX", "3600"])
}

fn sessions(program: Program, scale: Scale) -> Measured {
    let operation = Operation {
        name: "sessions",
        keys: scale.keys / 10,
        prepare: log_in,
        write: |user, random, out| {
            let key = session_key(user);
            match random % 100 {
                0..75 => {
                    command(out, &["HGETALL", &key])
                        + command(out, &["EXPIRE", &key, SESSION_SECONDS])
                }
                75..90 => {
                    command(out, &["HSET", &key, "seen", &random.to_string()])
                        + command(out, &["HINCRBY", &key, "views", "1"])
                }
                90..98 => log_in(user, out),
                _ => command(out, &["DEL", &key]),
            }
        },
    };
    let server = Server::start(program, &[])?;
    (server.connect()?).write_all(operation.keys, operation.prepare)?;
    cpu_per_command(&server, operation, scale)
}

fn session_key(user: u32) -> String {
    format!("session:{{{user}}}:{:032x}", u128::from(user).pow(3))
}

/// Appends a transaction that creates a session, and lists it among those of its user.
fn log_in(user: u32, out: &mut Vec<u8>) -> usize {
    let (key, id) = (session_key(user), user.to_string());
    let token = format!("{user:040x}");
    command(out, &["MULTI"])
        + command(out, &["HSET", &key, "user", &id, "csrf", &token])
        + command(out, &["EXPIRE", &key, SESSION_SECONDS])
        + command(out, &["SADD", &format!("sessions:{{{user}}}"), &key])
        + command(out, &["EXEC"])
}

/// Returns the CPU time per command in microseconds, at each of [`PIPELINES`].
fn cpu_per_command(server: &Server, operation: Operation, scale: Scale) -> Measured {
    let mut times = Vec::new();
    for pipeline in PIPELINES {
        let workload = Workload {
            operation,
            clients: scale.connections,
            pipeline,
            keys: operation.keys,
        };
        let mut clients = Clients::connect(server.port(), workload)?;
        let before = server.cpu_nanos()?;
        let outcome = clients.run(TIME.mul_f64(scale.time))?;
        times.push((server.cpu_nanos()? - before) as f64 / 1000.0 / outcome.replies as f64);
    }
    Ok(times)
}

fn jobs(program: Program, scale: Scale) -> Measured {
    let modules = node_modules();
    if !modules.join("bullmq").is_dir() {
        println!("skipped, because {} has no bullmq", modules.display());
        return Ok(vec![f64::NAN]);
    }
    let server = Server::start_alone(program, &["--save", ""]);
    server.wait_for_keys(0)?;
    let (jobs, before) = (scale.keys / 100, server.cpu_nanos()?);
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("benches/side_by_side/scenarios");
    let ended = Command::new("node")
        .env("NODE_PATH", modules)
        .arg(directory.join("jobs.cjs"))
        .args([server.port().to_string(), jobs.to_string()])
        .status()?;
    if !ended.success() {
        return Err(format!("jobs.cjs: {ended}").into());
    }
    let spent = server.cpu_nanos()? - before;
    Ok(vec![spent as f64 / 1000.0 / f64::from(jobs)])
}
