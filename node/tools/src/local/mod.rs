//! `shoal local`: a whole cluster on this machine, formed by itself, until Ctrl-C.
//!
//! The nodes are processes of this same binary, each with a directory of its own; what forms the cluster is what
//! an operator would type. Every step waits for a condition with a deadline, never for a time.

mod conf;
mod form;
mod nodes;
mod ports;
mod table;
mod typed;
mod watch;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;

use nodes::Nodes;

use crate::dashboard;
use crate::remote::{Access, Address};
use crate::terminal::{self, say};

/// Run a whole cluster on this machine until Ctrl-C.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal local", version)]
pub(crate) struct Options {
    /// How many primaries share the slots.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=1000))]
    primaries: u16,
    /// How many replicas each primary has.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=100))]
    replicas: u16,
    /// The port of the first node; the others follow. Bus ports are 10000 higher [default: the first free of 7000, 7100, ...].
    #[arg(long)]
    base_port: Option<u16>,
    /// After how many milliseconds of silence a node is suspected [default: 2000, or what CONFIG REWRITE kept].
    #[arg(long)]
    node_timeout: Option<u32>,
    /// Where the nodes keep their files; a cluster that is there already comes back.
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Options {
    /// Returns the client ports: first those of the primaries, then those of the replicas.
    fn ports(&self) -> Result<Vec<u16>, String> {
        let count = u32::from(self.primaries) * (1 + u32::from(self.replicas));
        if let Some(base) = self.base_port {
            return ports::range(base, count);
        }
        let base = ports::choose_base(count, self.dir.as_deref(), ports::is_free)?;
        if base != ports::DEFAULT_BASE {
            say(&format!(
                "The first port is {base} instead of {}.",
                ports::DEFAULT_BASE
            ));
        }
        ports::range(base, count)
    }

    fn directory(&self, first_port: u16) -> PathBuf {
        let default = || std::env::temp_dir().join(format!("shoal-local-{first_port}"));
        self.dir.clone().unwrap_or_else(default)
    }
}

/// Runs the cluster to its end.
pub fn main() -> ExitCode {
    terminal::run(run(&terminal::options()))
}

async fn run(options: &Options) -> Result<(), String> {
    let started = Instant::now();
    let stopped = terminal::stop_signal()?;
    let ports = options.ports()?;
    let mut nodes = Nodes::start(options, &ports)?;
    let outcome = tokio::select! {
        ended = serve(options, &mut nodes, started) => ended,
        () = stopped => Ok(()),
    };
    say("\nStopping all nodes ...");
    nodes.stop(Duration::from_secs(5)).await;
    outcome
}

/// Forms the cluster, says so, and watches it until a user wants the end.
async fn serve(options: &Options, nodes: &mut Nodes, started: Instant) -> Result<(), String> {
    form::form(options, nodes).await?;
    let page = open_dashboard(nodes).await;
    table::show(nodes, started.elapsed(), &page).await;
    watch::watch(nodes).await
}

/// Shows the cluster in a browser, too. Where that is; or why it is nowhere, which does no harm.
async fn open_dashboard(nodes: &Nodes) -> String {
    let addresses = nodes.0.iter().map(|node| Address::here(node.port));
    match dashboard::open_here(Access::default(), addresses.collect()).await {
        Ok(dashboard) => {
            let url = dashboard.url();
            tokio::spawn(dashboard.serve());
            url
        }
        Err(why) => format!("there is no dashboard: {why}"),
    }
}
