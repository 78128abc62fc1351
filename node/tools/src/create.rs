//! `shoal create`: forms a cluster from running nodes, or adds nodes to one. The command is
//! idempotent, so scripts can run it at every start. `shoal-lifecycle` does the work.

use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser};
use serde_json::json;
use shoal_lifecycle::{
    Action, Blueprint, BusSecret, Config, Goal, Node, Operation, State, Summary,
};

use crate::console::{Console, ConsoleOptions};
use crate::remote::{Access, Address, Endpoints, Login, OperationDriver};
use crate::terminal::options;

/// The longest wait for the nodes to connect, to serve, or to agree.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Create a cluster from nodes running with 'cluster-enabled yes'. If some of the nodes already
/// form a cluster, add the others to it.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal create", bin_name = "shoal create", version)]
pub(crate) struct Options {
    /// The nodes, at addresses that are also reachable from the other nodes.
    #[arg(value_name = "HOST:PORT", required = true)]
    nodes: Vec<Endpoints>,
    /// Replicas per primary in a new cluster [default: 2 with --sync-replication, 1 with six or
    /// more nodes or with --voters, otherwise 0. Nodes with sentinel-port form one shard].
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u16>,
    /// Number of nodes that decide on failovers in place of the primaries, so that even one or two
    /// shards fail over automatically. Use 3 or 5. Existing voters are kept.
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    #[arg(default_value_if("sync_replication", "true", "3"))]
    voters: u16,
    #[command(flatten)]
    sync: SyncOptions,
    /// Do not authenticate the bus of a new cluster, so that Redis and Valkey nodes can join later.
    #[arg(long)]
    open_bus: bool,
    /// Time to wait for the nodes to start.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    login: Login,
}

/// The options that `shoal create` and `shoal local` share.
#[derive(Args, Clone, Debug)]
pub(crate) struct SyncOptions {
    /// Turn on synchronous replication, so that a failover loses no acknowledged write. Changes the
    /// defaults to two replicas per primary and three voters.
    #[arg(long)]
    pub(crate) sync_replication: bool,
    /// Number of replicas that must store a write before it is acknowledged. If a shard of two
    /// nodes loses one, it stops with 1, and continues on a single copy with 0 [default: 1].
    #[arg(long, value_name = "COUNT", requires = "sync_replication")]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=15))]
    min_sync_replicas: Option<u8>,
}

impl SyncOptions {
    /// Returns a blueprint without nodes.
    pub(crate) fn blueprint(&self, replicas: Option<u16>, voters: u16) -> Blueprint {
        let mut blueprint = Blueprint::default();
        (blueprint.replicas, blueprint.voters) = (replicas, voters);
        blueprint.sync_replication = self.sync_replication;
        blueprint.min_sync_replicas = self.min_sync_replicas;
        blueprint
    }
}

/// Runs `shoal create` with the arguments of the process.
pub fn main() -> ExitCode {
    let options: Options = options();
    let mut blueprint = options.sync.blueprint(options.replicas, options.voters);
    let nodes = options.nodes.iter().flat_map(Endpoints::iter);
    blueprint.nodes = Vec::from_iter(nodes.map(|it| it.address.clone().into()));
    blueprint.start_timeout = Duration::from_secs(options.wait.into());
    ConsoleOptions::without_plan(options.json).run(async |console| {
        blueprint.bus_secret = (!options.open_bus).then(random_secret).transpose()?;
        let (access, print) = (
            options.login.prepare(options.nodes[0].first())?,
            console.printer(),
        );
        Ok(show(&form(access, blueprint, print, print).await?, console))
    })
}

fn random_secret() -> Result<BusSecret, String> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| format!("Cannot generate a secret: {error}"))?;
    Ok(BusSecret::new(bytes))
}

/// Brings the nodes of `blueprint`, which has at least one, to [`Goal::Create`]. Passes the notes
/// of the plan to `print_note`, and the diagnosis of a delay to `print_notice`.
pub(crate) async fn form(
    access: Access,
    blueprint: Blueprint,
    print_note: fn(&str),
    print_notice: fn(&str),
) -> Result<Summary, String> {
    let mut config = Config::default();
    (config.timeout, config.transfer_timeout) = (TIMEOUT, TIMEOUT);
    config.lock = Some("shoal create".into());
    let operation = Operation::new(blueprint.nodes[0].clone(), Goal::Create(blueprint), config);
    let mut driver = OperationDriver::new(access, operation);
    loop {
        match driver.next().await {
            Action::Confirm(plan) => plan.notes.iter().for_each(|note| print_note(note)),
            Action::Notice(text) => print_notice(&text),
            Action::Created(summary) => return Ok(summary),
            Action::Finished(Err(error)) => return Err(error.to_string()),
            _ => {}
        }
    }
}

/// Prints the nodes with their roles and slots, and the warnings. Returns instructions for
/// connecting.
fn show(summary: &Summary, console: &Console) -> String {
    let first = &summary.nodes[0];
    let address = |node: &Node| match node.id == first.id {
        true => Address::from(&node.address).to_string(),
        false => node.address.to_string(),
    };
    let mut nodes = Vec::from_iter(summary.nodes.iter().map(|node| (address(node), node)));
    nodes.sort_by(|a, b| a.0.cmp(&b.0));
    let width = nodes.iter().map(|it| it.0.len()).max().unwrap_or(0);
    summary.notes.iter().for_each(|it| console.printer()(it));
    console.printer()("The cluster is ready:");
    for (name, node) in &nodes {
        let (role, about) = match nodes.iter().find(|it| Some(it.1.id) == node.primary) {
            Some((primary, _)) => ("replica", format!("of {primary}")),
            None if node.is_arbiter() => ("arbiter", "no data".into()),
            None => ("primary", node.slots.to_string()),
        };
        let remark = match node.state {
            State::Down => " (down)",
            _ if about.is_empty() => "no slots (see 'shoal rebalance' and 'shoal add-replica')",
            _ if node.is_voter() => " (voter)",
            _ => "",
        };
        let event = json!({
            "event": "node",
            "node": name,
            "id": node.id.as_str(),
            "role": role,
            "primary_id": node.primary.as_ref().map(|id| id.as_str()),
            "slots": node.slots.to_string(),
            "voter": node.is_voter(),
            "down": node.state == State::Down,
        });
        console.emit(event, &format!("  {name:<width$}  {role}  {about}{remark}"));
    }
    summary.warnings.iter().for_each(|it| console.warn(it));
    let Address { host, port } = Address::from(&first.address);
    match summary.sentinel_port {
        Some(port) => {
            format!("Sentinel clients connect to {host}:{port}, and likewise to the other nodes.")
        }
        None => format!("Connect with:  redis-cli -c -h {host} -p {port}"),
    }
}
