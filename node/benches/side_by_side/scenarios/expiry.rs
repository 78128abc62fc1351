//! Hash field expiration: memory use, and the cost of expiring a million fields at once.
//!
//! The results are NaN for a server without `HSETEX`.

use std::error::Error;
use std::thread;
use std::time::{Duration, SystemTime};

use shoal_testkit::command;

use super::{Measured, Scenario};
use crate::Scale;
use crate::prober::Prober;
use crate::program::Program;
use crate::server::Server;

const MEASURES: &[&str] = &["s until deleted", "max latency ms"];
/// The TTL of the first fields written, which must be long enough to write all the others.
const LEAD: Duration = Duration::from_secs(8);

pub(super) const MEMORY: Scenario = Scenario {
    name: "expiring fields, hash of 5",
    measures: &["bytes"],
    run: |program, scale| {
        let Some(server) = start(program)? else {
            return Ok(vec![f64::NAN]);
        };
        let empty = server.resident_bytes()?;
        let end = SystemTime::now() + Duration::from_secs(3600);
        fill(&server, scale.keys, 5, 1, end)?;
        thread::sleep(scale.settle_time);
        let grown = server.resident_bytes()?.saturating_sub(empty);
        Ok(vec![grown as f64 / f64::from(scale.keys)])
    },
};

pub(super) const OF_SMALL_HASHES: Scenario = Scenario {
    name: "expiring fields, small hashes",
    measures: MEASURES,
    run: |program, scale| expire(program, scale, 5, 1),
};

pub(super) const OF_ONE_HASH: Scenario = Scenario {
    name: "expiring fields, one hash",
    measures: MEASURES,
    run: |program, scale| expire(program, scale, 100, u32::MAX),
};

/// Measures the expiration of `scale.keys` fields in the same millisecond.
fn expire(program: Program, scale: Scale, fields: u32, commands_per_hash: u32) -> Measured {
    let Some(server) = start(program)? else {
        return Ok(vec![f64::NAN; MEASURES.len()]);
    };
    let end = SystemTime::now() + LEAD.mul_f64(scale.time);
    fill(&server, scale.keys / fields, fields, commands_per_hash, end)?;
    thread::sleep(end.duration_since(SystemTime::now()).unwrap_or_default());
    let prober = Prober::start(server.port())?;
    server.wait_for_keys(0)?;
    let took = end.elapsed().unwrap_or_default().as_secs_f64();
    Ok(vec![took, prober.stop()?.per_mille(1000)])
}

fn start(program: Program) -> Result<Option<Server>, Box<dyn Error>> {
    let server = Server::start(program, &[])?;
    let reply = server.connect()?.ask(&["HSETEX"])?;
    let is_unknown = reply
        .as_error()
        .is_some_and(|text| text.starts_with(b"ERR unknown"));
    Ok((!is_unknown).then_some(server))
}

/// Sends `commands` `HSETEX` commands of `fields` fields each, all expiring at `end`.
fn fill(
    server: &Server,
    commands: u32,
    fields: u32,
    commands_per_hash: u32,
    end: SystemTime,
) -> Result<(), Box<dyn Error>> {
    let end = end.duration_since(SystemTime::UNIX_EPOCH)?.as_millis();
    server.connect()?.write_all(commands, |nth, out| {
        let (key, first) = (nth / commands_per_hash, nth % commands_per_hash * fields);
        let head = format!("HSETEX hash:{key:011} PXAT {end} FIELDS {fields}");
        let mut args: Vec<String> = head.split(' ').map(str::to_owned).collect();
        for field in first..first + fields {
            args.extend([format!("f{field}"), format!("{nth:08x}")]);
        }
        command(out, &args)
    })?;
    Ok(())
}
