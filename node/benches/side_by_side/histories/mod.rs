//! Data that outlives a process or leaves it: files, replicas, snapshots.
//!
//! Servers, clients and probers run side by side here, on whatever cores there are, because what matters is what happens
//! at the same time. Other work on the machine moves these figures; runs are interleaved, and the ratios are what counts.

mod expiry;
mod failover;
mod idle;
mod log;
mod replica;
mod reshard;
mod snapshot;
mod start;
mod sync;

use std::error::Error;

use crate::datasets::Dataset;
use crate::load::Load;
use crate::parts::{self, median};
use crate::program::Program;
use crate::report;
use crate::server::Server;
use crate::{DATASETS, Scale, chosen};

type Measured = Result<Vec<f64>, Box<dyn Error>>;

/// Something that is done to a server, and what is measured of it.
#[derive(Clone, Copy)]
struct History {
    name: &'static str,
    /// With their units; as many as `run` returns figures.
    measures: &'static [&'static str],
    run: fn(Program, Scale) -> Measured,
}

const HISTORIES: [History; 21] = [
    start::FROM_RDB,
    start::FROM_LOG,
    sync::FULL,
    sync::PARTIAL,
    replica::WRITES,
    snapshot::SAVE,
    snapshot::SAVE_UNDER_OVERWRITE,
    snapshot::REWRITE,
    snapshot::REWRITE_UNDER_OVERWRITE,
    log::EVERYSEC,
    log::ALWAYS,
    reshard::STEP_BY_STEP,
    reshard::AT_ITS_BEST,
    reshard::OF_EMPTY_SLOTS,
    expiry::WEIGHT,
    expiry::OF_SMALL_HASHES,
    expiry::OF_ONE_HASH,
    idle::IN_A_CLUSTER,
    failover::BY_TIMEOUT,
    failover::BY_REFUSALS,
    failover::SHORT,
];

/// All of them.
pub(crate) fn compare(scale: Scale) -> Result<(), Box<dyn Error>> {
    println!("{}", report::HISTORY_HEADER);
    let mut histories = HISTORIES.to_vec();
    histories.retain(|history| chosen(history.name));
    parts::for_each(&histories, scale.at_once, |history| {
        let mut pairs = Vec::new();
        for _ in 0..scale.histories {
            let peer = (history.run)(Program::peer(), scale)?;
            pairs.push((peer, (history.run)(Program::Shoal, scale)?));
        }
        for (nth, measure) in history.measures.iter().enumerate() {
            let column: Vec<(f64, f64)> = pairs
                .iter()
                .filter_map(|(peer, shoal)| Some((*peer.get(nth)?, *shoal.get(nth)?)))
                .collect();
            let peer = median(column.iter().map(|pair| pair.0));
            let shoal = median(column.iter().map(|pair| pair.1));
            let ratio = median(column.iter().map(|pair| pair.1 / pair.0));
            let line = report::history(history.name, measure, peer, shoal, ratio);
            println!("{line}");
        }
        Ok(())
    })?;
    println!();
    Ok(())
}

/// A server with these options that holds all keys of a dataset.
fn filled(
    program: Program,
    options: &[&str],
    dataset: &Dataset,
    scale: Scale,
) -> Result<Server, Box<dyn Error>> {
    let server = Server::start_alone(program, options)?;
    server.wait_for_keys(0)?;
    overwrite(&server, dataset, scale)?;
    Ok(server)
}

/// Writes every key once.
fn overwrite(server: &Server, dataset: &Dataset, scale: Scale) -> Result<(), Box<dyn Error>> {
    let mut load = Load::connect(server.port(), 1, scale.keys)?;
    load.write_all(scale.keys, |key, out| {
        (dataset.write)(key, out);
        1
    })?;
    Ok(())
}

/// Strings of 16 bytes.
const fn short_strings() -> &'static Dataset {
    &DATASETS[0]
}

/// Strings of 100 bytes.
const fn long_strings() -> &'static Dataset {
    &DATASETS[1]
}
