//! The arguments of `shoal simulate`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use shoal_config::read_text;
use shoal_sim::{Scenario, Trouble};

/// Live through a failure of a whole cluster in virtual time, and tell what happened.
///
/// Where a file says what happens, it says how large the cluster is, too; what is given here counts more.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal simulate", version)]
pub(super) struct Options {
    /// How many nodes there are in all. 6 without a word about it.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5000))]
    nodes: Option<u32>,
    /// How many replicas each primary has. 1 without a word about it.
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=100))]
    replicas: Option<u32>,
    #[arg(long, value_name = "NAME|FILE", default_value = "kill-one", value_parser = read, help = help())]
    scenario: Source,
    /// Where everything that looks like chance comes from.
    #[arg(long)]
    seed: Option<u64>,
    /// After how many milliseconds of silence a node is suspected. 2000 without a word about it.
    #[arg(long, value_parser = clap::value_parser!(u64).range(100..))]
    node_timeout: Option<u64>,
    /// How many packets in a hundred are lost.
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..100))]
    loss: Option<u8>,
    /// How many milliseconds a packet is under way at most.
    #[arg(long)]
    delay: Option<u64>,
    /// How many clients write, and ask a replica to confirm it.
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=1000))]
    clients: Option<u32>,
    /// Let every node ping all others on the bus, as the nodes of Redis do.
    #[arg(long)]
    without_rosters: bool,
    /// Write everything that happens into this file, a JSON object a line.
    #[arg(long, value_name = "FILE")]
    pub(super) trace: Option<PathBuf>,
    /// Write a page into this file that plays the run in a browser.
    #[arg(long, value_name = "FILE")]
    pub(super) view: Option<PathBuf>,
    /// Print the scenario as a file, and do nothing.
    #[arg(long)]
    pub(super) print: bool,
    /// If it goes wrong, look in so many runs for the least with which it does.
    #[arg(long, value_name = "RUNS", num_args = 0..=1, default_missing_value = "200")]
    pub(super) shrink: Option<u32>,
}

/// Where the steps come from.
#[derive(Clone, Debug)]
enum Source {
    Named(Trouble),
    File(Box<Scenario>),
}

fn help() -> String {
    let names = Trouble::ALL.map(Trouble::name).join(", ");
    format!("What goes wrong: {names}, or a file that says it")
}

fn read(text: &str) -> Result<Source, String> {
    if let Ok(trouble) = text.parse() {
        return Ok(Source::Named(trouble));
    }
    let file = std::fs::read(text).map_err(|error| {
        let names = Trouble::ALL.map(Trouble::name).join(", ");
        format!("it is none of {names}, and no file: {error}")
    })?;
    let file = read_text(&file).map_err(|error| format!("{text}: {error}"))?;
    let scenario: Scenario = String::from_utf8_lossy(&file)
        .parse()
        .map_err(|error| format!("{error}"))?;
    Ok(Source::File(Box::new(scenario)))
}

impl Options {
    /// What these arguments mean.
    pub(super) fn scenario(&self) -> Scenario {
        let mut scenario = match &self.scenario {
            Source::File(scenario) => (**scenario).clone(),
            Source::Named(_) => {
                let mut usual = Scenario::default();
                // No scenario measures rates or waits for keys to expire here.
                usual.options.conf.push_str("hz 1\n");
                usual
            }
        };
        self.adjust(&mut scenario);
        match self.scenario {
            Source::Named(trouble) => scenario.with(trouble),
            Source::File(_) => scenario,
        }
    }

    fn adjust(&self, scenario: &mut Scenario) {
        let options = &mut scenario.options;
        if self.nodes.is_some() || self.replicas.is_some() {
            options.nodes = self.nodes.unwrap_or(options.nodes);
            let shards = options.nodes / (1 + self.replicas.unwrap_or(1));
            scenario.shards = u16::try_from(shards.max(1)).unwrap_or(u16::MAX);
        }
        scenario.seed = self.seed.unwrap_or(scenario.seed);
        scenario.clients = self
            .clients
            .map_or(scenario.clients, |clients| clients as usize);
        if let Some(millis) = self.node_timeout {
            options.node_timeout = Duration::from_millis(millis);
        }
        if let Some(millis) = self.delay {
            options.faults.delay_max = Duration::from_millis(millis.max(1));
        }
        options.faults.loss_percent = self.loss.unwrap_or(options.faults.loss_percent);
        if self.without_rosters {
            options.conf.push_str("cluster-rosters no\n");
        }
    }
}
