//! `shoal local`: starts and forms a cluster on this machine, and runs it until Ctrl-C.
//!
//! Each node is a child process of this binary with its own directory. The cluster is formed with
//! ordinary commands, or by the nodes themselves with `--autopilot` or `--recommended`. Every
//! step polls for a condition with a deadline instead of sleeping.

mod balancer;
mod changes;
mod conf;
mod cut;
mod directory;
mod form;
mod input;
mod managed;
mod nodes;
mod ports;
mod proxy;
mod recommended;
mod requests;
mod table;
mod watch;

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Instant;

use clap::Parser;
use clap::builder::ArgPredicate::IsPresent;
use shoal_lifecycle::Blueprint;

use directory::Shape;
use managed::Setup;
use nodes::{Launcher, Nodes};

use crate::create::SyncOptions;
use crate::dashboard;
use crate::remote::{Access, Address};
use crate::terminal::{self, print};

/// Run a whole cluster on this machine until Ctrl-C.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal local", bin_name = "shoal local", version)]
pub(crate) struct Options {
    /// Run the recommended setup for production: three managed nodes with the shipped
    /// recommended.conf, which any client can use like one server.
    #[arg(
        long,
        conflicts_with_all = ["primaries", "replicas", "voters", "autopilot", "sentinel_port"]
    )]
    recommended: bool,
    /// Number of primaries.
    #[arg(
        long,
        default_value_t = 3,
        default_value_if("sentinel_port", IsPresent, "1"),
        default_value_if("recommended", "true", "1")
    )]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1000))]
    primaries: u16,
    /// Number of replicas per primary.
    #[arg(
        long,
        default_value_t = 1,
        default_value_if("sentinel_port", IsPresent, "2"),
        default_value_if("recommended", "true", "2"),
        default_value_if("sync_replication", "true", "2")
    )]
    #[arg(value_parser = clap::value_parser!(u16).range(0..=100))]
    replicas: u16,
    /// Number of nodes that decide on failovers in place of the primaries.
    #[arg(
        long,
        default_value_t = 0,
        default_value_if("sentinel_port", IsPresent, "3"),
        default_value_if("sync_replication", "true", "3")
    )]
    voters: u16,
    #[command(flatten)]
    sync: SyncOptions,
    /// Start identical managed nodes, which form the cluster themselves, use the nodes that you add,
    /// and replace a node that has been down for 10 seconds. Needs at least three nodes.
    #[arg(long, conflicts_with = "voters")]
    autopilot: bool,
    /// Sentinel port of the first node; the others use consecutive ports. Changes the defaults to
    /// one primary, two replicas and three voters.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..=65_000))]
    sentinel_port: Option<u16>,
    /// Port on which the cluster looks like one standalone server, or 0 for none [default: 7979, or
    /// any free port].
    #[arg(long, value_name = "PORT")]
    proxy_port: Option<u16>,
    /// Port of the first node; the others use consecutive ports. Bus ports are 10000 higher
    /// [default: the first free of 7000, 7100, ...].
    #[arg(long)]
    base_port: Option<u16>,
    /// Node timeout, in milliseconds or with a unit (4s), after which an unreachable node is
    /// suspected down [default: 2000, that of the file with --recommended, or the value saved by
    /// CONFIG REWRITE].
    #[arg(long, value_parser = terminal::milliseconds)]
    node_timeout: Option<u32>,
    /// Directory for the nodes' files. An existing cluster in it is restarted.
    #[arg(long)]
    dir: Option<PathBuf>,
}

impl Options {
    /// Returns the client ports: first those of the primaries, then those of the replicas.
    fn ports(&self) -> Result<Vec<u16>, String> {
        let count = u32::from(self.primaries) * (1 + u32::from(self.replicas));
        if u32::from(self.voters) > count {
            return Err(format!(
                "Too few nodes for --voters {} (got {count})",
                self.voters
            ));
        }
        if self.autopilot && (count as usize) < managed::FOUNDERS {
            return Err(format!(
                "--autopilot needs at least {} nodes (got {count}). Raise --primaries or --replicas",
                managed::FOUNDERS
            ));
        }
        let checked = self.blueprint().check_sync(self.replicas.into());
        checked.map_err(|error| error.to_string())?;
        if self.sentinel_port.is_some() && self.primaries > 1 {
            return Err("--sentinel-port supports only one primary".into());
        }
        if self.recommended && self.proxy_port == Some(0) {
            return Err(
                "--recommended cannot be used with --proxy-port 0, because its URL needs that port"
                    .into(),
            );
        }
        if let Some(base) = self.base_port {
            return ports::range(base, count);
        }
        let are_free = |port| ports::are_free(port, self.setup());
        let base = ports::choose_base(count, self.dir.as_deref(), are_free)?;
        if base != ports::DEFAULT_BASE {
            print(&format!(
                "Using base port {base} instead of {}.",
                ports::DEFAULT_BASE
            ));
            let usual = self.directory(ports::DEFAULT_BASE);
            if self.dir.is_none() && usual.is_dir() {
                print(&format!(
                    "This is not the cluster in {}, which keeps its data. Some of that cluster's \
                     ports are in use, perhaps by its own nodes.",
                    usual.display()
                ));
            }
        }
        ports::range(base, count)
    }

    /// Returns the setup of the nodes, if they are managed.
    const fn setup(&self) -> Option<Setup> {
        match (self.recommended, self.autopilot) {
            (true, _) => Some(Setup::Recommended),
            (false, true) => Some(Setup::Autopilot),
            (false, false) => None,
        }
    }

    fn blueprint(&self) -> Blueprint {
        self.sync.blueprint(Some(self.replicas), self.voters)
    }

    fn directory(&self, first_port: u16) -> PathBuf {
        let shape = Shape {
            primaries: self.primaries,
            replicas: self.replicas,
            is_sync: self.sync.sync_replication,
            setup: self.setup(),
        };
        let default = || shape.directory(&std::env::temp_dir(), first_port);
        self.dir.clone().unwrap_or_else(default)
    }
}

/// Runs `shoal local` with the arguments of the process, until the user quits.
pub fn main() -> ExitCode {
    terminal::run(run(&terminal::options()))
}

async fn run(options: &Options) -> Result<(), String> {
    let started = Instant::now();
    let stopped = terminal::stop_signal()?;
    let hung_up = terminal::hang_up_signal()?;
    let mut ports = options.ports()?;
    let launcher = Launcher::new(options, &ports)?;
    if launcher.has_autopilot() {
        ports.extend(managed::added_ports(launcher.directory(), &ports));
    }
    let mut nodes = Nodes::start(&launcher, &ports)?;
    let outcome = tokio::select! {
        ended = serve(options, &launcher, &mut nodes, started) => ended,
        () = stopped => Ok(()),
        () = hung_up => Ok(()),
    };
    print("\nStopping all nodes ...");
    let stopped = nodes.stop(&launcher).await;
    outcome.and(stopped)
}

/// Forms the cluster, prints its layout, and monitors it until the user quits.
async fn serve(
    options: &Options,
    launcher: &Launcher,
    nodes: &mut Nodes,
    started: Instant,
) -> Result<(), String> {
    form::form(options, nodes).await?;
    let page = open_dashboard(nodes).await;
    let proxy = proxy::open(options, nodes)?;
    if let Some(balancer) = proxy.as_ref().and_then(|it| it.balancer.as_ref()) {
        let view = nodes.view().await;
        balancer.update(nodes, &view);
    }
    let proxy_port = proxy.as_ref().map(|it| it.port);
    table::show(options, nodes, started.elapsed(), proxy_port, &page).await;
    watch::watch(launcher, nodes, proxy).await
}

/// Starts the dashboard, and returns its URL. A failure is not fatal for the cluster, so in that
/// case this returns a message to print in place of the URL.
async fn open_dashboard(nodes: &Nodes) -> String {
    let addresses = nodes.0.iter().map(|node| Address::local(node.port));
    match dashboard::open_local(Access::default(), addresses.collect()).await {
        Ok(dashboard) => {
            let url = dashboard.url();
            tokio::spawn(dashboard.serve());
            url
        }
        Err(why) => format!("not available: {why}"),
    }
}
