//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use crate::{MIB, loads, operations};

pub(crate) const USAGE: &str = "usage: pressure [--binary FILE] [--seed N] [--seconds N] \
    [--budget MIB] [--variant async|sync] [--cores SHARE] [--only LOAD,...]";

#[derive(Debug)]
pub(crate) struct Options {
    pub(crate) binary: PathBuf,
    pub(crate) seed: u64,
    /// The time in which rounds start. Filling the cluster and restarting it are extra.
    pub(crate) duration: Duration,
    /// The `maxmemory-rss` of each node, in bytes.
    pub(crate) budget: usize,
    /// Whether the file's lines for synchronous replication are enabled.
    pub(crate) is_synchronous: bool,
    /// The average CPU use of the nodes and the clients. The run pauses between rounds to keep it.
    pub(crate) cores: f64,
    /// The names of the loads and operations to draw from, or none for all.
    pub(crate) only: Vec<String>,
}

impl Options {
    /// Returns `None` if an argument is invalid.
    pub(crate) fn parse(args: &[String]) -> Option<Self> {
        let mut options = Self {
            binary: env!("CARGO_BIN_EXE_shoal").into(),
            seed: 1,
            duration: Duration::from_secs(1800),
            budget: 256 * MIB,
            is_synchronous: false,
            cores: 0.25,
            only: Vec::new(),
        };
        let mut args = args
            .iter()
            .map(String::as_str)
            .filter(|it| *it != "--bench");
        while let Some(name) = args.next() {
            match (name, args.next()?) {
                ("--binary", path) => options.binary = std::fs::canonicalize(path).ok()?,
                ("--seed", seed) => options.seed = seed.parse().ok()?,
                ("--seconds", time) => options.duration = Duration::from_secs(time.parse().ok()?),
                ("--budget", size) => options.budget = MIB.checked_mul(size.parse().ok()?)?,
                ("--variant", "async") => options.is_synchronous = false,
                ("--variant", "sync") => options.is_synchronous = true,
                ("--cores", share) => options.cores = share.parse().ok()?,
                ("--only", names) => options.only = names.split(',').map(Into::into).collect(),
                _ => return None,
            }
        }
        let known = [loads::ALL, operations::ALL].concat();
        let is_known = |name: &String| known.iter().any(|it| it.name == name);
        let is_valid = options.budget > 0 && options.cores > 0.0;
        (is_valid && options.only.iter().all(is_known)).then_some(options)
    }
}
