//! The arguments of `shoal simulate`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;
use shoal_config::read_text;
use shoal_simnet::HostId;
use shoal_simworld::{Action, BuiltInScenario, Scenario, Step};
use shoal_slots::SyncMode;

use super::recommended::{self, FOUNDERS};
use crate::terminal::milliseconds;

/// Simulate a failure scenario on a whole cluster in virtual time, and print the events.
///
/// A scenario file also sets the size of the cluster. Command-line options override the file.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal simulate", bin_name = "shoal simulate", version)]
pub(crate) struct Options {
    /// Simulate the recommended setup: a managed cluster of one shard, from recommended.conf.
    #[arg(long, conflicts_with_all = ["replicas", "voters"])]
    recommended: bool,
    /// Total number of nodes [default: 6, or 3 with --recommended].
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=5000))]
    nodes: Option<u32>,
    /// Number of replicas per primary [default: 1].
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=100))]
    replicas: Option<u32>,
    /// Make this many nodes voters, starting with the primaries.
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=15))]
    voters: Option<u32>,
    /// Turn synchronous replication on. Implies --voters 3 unless the scenario has voters.
    #[arg(long)]
    sync_replication: bool,
    #[arg(long, value_name = "NAME|FILE", default_value = "kill-one", value_parser = read, help = help())]
    scenario: Source,
    /// Seed of the random number generator.
    #[arg(long)]
    seed: Option<u64>,
    /// Node timeout, in milliseconds or with a unit (4s), after which an unreachable node is
    /// suspected down [default: 2000, or that of recommended.conf].
    #[arg(long, value_parser = node_timeout)]
    node_timeout: Option<u64>,
    /// Packet loss, in percent.
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..100))]
    loss: Option<u8>,
    /// Maximum packet delay, in milliseconds.
    #[arg(long)]
    delay: Option<u64>,
    /// Number of clients that write and wait for a replica's acknowledgment.
    #[arg(long, value_parser = clap::value_parser!(u32).range(0..=1000))]
    clients: Option<u32>,
    /// Disable the roster heartbeat extension (cluster-rosters no), so that every node pings all
    /// others, as in Redis.
    #[arg(long)]
    without_rosters: bool,
    /// Write all events to this file, as one JSON object per line.
    #[arg(long, value_name = "FILE")]
    pub(super) trace: Option<PathBuf>,
    /// Write an HTML page that replays the run to this file.
    #[arg(long, value_name = "FILE")]
    pub(super) view: Option<PathBuf>,
    /// Print the scenario in file format and exit.
    #[arg(long)]
    pub(super) print: bool,
    /// If the scenario fails, minimize it using at most this many runs.
    #[arg(long, value_name = "RUNS", num_args = 0..=1, default_missing_value = "200")]
    pub(super) shrink: Option<u32>,
}

/// The value of `--scenario`: a built-in scenario or a parsed file.
#[derive(Clone, Debug)]
enum Source {
    Named(BuiltInScenario),
    File(Box<Scenario>),
}

fn help() -> String {
    let names = Vec::from_iter(BuiltInScenario::all().map(BuiltInScenario::name)).join(", ");
    format!("A built-in scenario ({names}) or the path of a scenario file")
}

fn read(text: &str) -> Result<Source, String> {
    if let Ok(fault) = text.parse() {
        return Ok(Source::Named(fault));
    }
    let file = std::fs::read(text).map_err(|error| {
        let names = Vec::from_iter(BuiltInScenario::all().map(BuiltInScenario::name)).join(", ");
        format!("not a built-in scenario ({names}) or a readable file: {error}")
    })?;
    let file = read_text(&file).map_err(|error| format!("{text}: {error}"))?;
    let scenario: Scenario = String::from_utf8_lossy(&file)
        .parse()
        .map_err(|error| format!("{error}"))?;
    Ok(Source::File(Box::new(scenario)))
}

impl Options {
    /// Returns the selected scenario with the command-line overrides applied.
    pub(super) fn scenario(&self) -> Result<Scenario, String> {
        let mut scenario = match &self.scenario {
            Source::File(scenario) => (**scenario).clone(),
            Source::Named(_) if self.recommended => {
                let mut smallest = Scenario::default();
                smallest.options.nodes = FOUNDERS;
                smallest
            }
            Source::Named(_) => {
                let mut usual = Scenario::default();
                // Run the nodes' periodic tasks only once per second (`hz 1`). That is enough,
                // because no built-in scenario measures rates or expires keys.
                usual.options.conf.push_str("hz 1\n");
                usual
            }
        };
        if self.recommended {
            recommended::configure(&mut scenario, self.sync_replication)?;
        }
        self.adjust(&mut scenario);
        if self.recommended {
            self.check_recommended(&scenario)?;
        } else {
            self.add_voters(&mut scenario);
        }
        Ok(match self.scenario {
            Source::Named(fault) => scenario.with(fault),
            Source::File(_) => scenario,
        })
    }

    fn check_recommended(&self, scenario: &Scenario) -> Result<(), String> {
        if scenario.options.nodes < FOUNDERS {
            return Err(format!("--recommended needs at least {FOUNDERS} nodes"));
        }
        match self.scenario {
            Source::Named(named @ (BuiltInScenario::Reshard | BuiltInScenario::Autopilot)) => Err(
                format!("the scenario {named} is about shards, but --recommended has only one"),
            ),
            _ => Ok(()),
        }
    }

    /// Starts the scenario with the steps for `--voters` and `--sync-replication`.
    fn add_voters(&self, scenario: &mut Scenario) {
        let adds_voters = |step: &Step| matches!(step, Step::Act(Action::Voters(_)));
        let needs_voters = self.sync_replication && !scenario.steps.iter().any(adds_voters);
        if let Some(count) = self.voters.or(needs_voters.then_some(3)) {
            let voters = (0..count.min(scenario.options.nodes)).map(HostId);
            let step = Step::Act(Action::Voters(voters.collect()));
            scenario.steps.insert(0, step);
        }
        if self.sync_replication
            && let Some(voters) = scenario.steps.iter().position(adds_voters)
        {
            let step = Step::Act(Action::SyncReplication(SyncMode::Yes));
            scenario.steps.insert(voters + 1, step);
        }
    }

    fn adjust(&self, scenario: &mut Scenario) {
        let options = &mut scenario.options;
        options.nodes = self.nodes.unwrap_or(options.nodes);
        if !self.recommended && (self.nodes.is_some() || self.replicas.is_some()) {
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

fn node_timeout(text: &str) -> Result<u64, String> {
    match milliseconds(text)? {
        ..100 => Err("the minimum is 100ms".into()),
        millis => Ok(millis.into()),
    }
}
