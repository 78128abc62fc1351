//! `shoal create`: forms a cluster from running nodes, or adds nodes to one. The command is
//! idempotent, so scripts can run it at every start.

mod diagnose;
mod domains;
mod form;
mod member;
mod plan;
mod power_loss;
mod sync;
mod voters;
mod warnings;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use serde_json::json;
use shoal_gossip::nodes_conf::NodeLine;
use shoal_gossip::wire::NodeFlags;
use shoal_observer::Voters;
use tokio::time::Instant;

use crate::console::{Console, ConsoleOptions};
use crate::remote::{Address, Endpoint, Login};
use crate::terminal::{options, plural};
use domains::Domains;
pub(crate) use form::{form_cluster, has_shard_data, wait_until_up};
pub(crate) use member::Member;
pub(crate) use sync::SyncOptions;
pub(crate) use voters::appoint_voters;

/// The minimum cluster size for which `--replicas` defaults to 1 instead of 0.
const REPLICAS_FROM: usize = 6;
/// The minimum number of primaries for a majority to remain after one fails.
const MAJORITY_FROM: usize = 3;

/// Create a cluster from nodes running with 'cluster-enabled yes'. If some of the nodes already
/// form a cluster, add the others to it.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal create", bin_name = "shoal create", version)]
pub(crate) struct Options {
    /// The nodes, at addresses that are also reachable from the other nodes.
    #[arg(value_name = "HOST:PORT", required = true)]
    nodes: Vec<Endpoint>,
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
    /// Time to wait for the nodes to start.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    /// Print one JSON object per line instead of text.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    login: Login,
}

/// Runs `shoal create` with the arguments of the process.
pub fn main() -> ExitCode {
    let options: Options = options();
    ConsoleOptions::without_plan(options.json).run(async |console| create(&options, console).await)
}

async fn create(options: &Options, console: &Console) -> Result<String, String> {
    let print = console.printer();
    let access = options.login.prepare(&options.nodes[0])?;
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let mut members: Vec<Member> = Vec::new();
    for Endpoint { address, .. } in &options.nodes {
        let member = Member::find(&access, address, deadline).await?;
        if let Some(same) = members.iter().find(|other| other.id == member.id) {
            return Err(format!("{} and {address} are the same node", same.address));
        }
        members.push(member);
    }
    check_addresses(&members)?;
    let voters = usize::from(options.voters);
    options.sync.check_voters(voters)?;
    if voters > members.len() {
        return Err(format!(
            "Too few nodes for --voters {voters} (got {}). A node with 'cluster-arbiter yes' can \
             vote without storing data",
            members.len()
        ));
    }
    let formed = members.iter().any(|member| !member.slots().is_empty());
    expect_empty(&mut members).await?;
    if formed {
        // Sort the nodes that are already in the cluster to the front, because the nodes at the
        // front send `CLUSTER MEET` to add the new ones.
        members.sort_by_key(|member| member.slots().is_empty());
        expect_one_cluster(&members)?;
        let new = members.iter().filter(|member| member.is_alone()).count();
        match new {
            0 => print("These nodes already form a cluster."),
            _ => print(&format!(
                "Adding {} to the cluster ...",
                plural(new as u64, "node", "nodes")
            )),
        }
        form::join(&mut members, print).await?;
    } else {
        let primaries = primaries(&mut members, options, print).await?;
        print(&format!(
            "Creating a cluster of {} with {} ...",
            plural(members.len() as u64, "node", "nodes"),
            plural(primaries as u64, "primary", "primaries")
        ));
        form_cluster(&mut members, primaries, print).await?;
    }
    wait_until_up(&mut members).await?;
    appoint_voters(&mut members, voters).await?;
    options.sync.apply(&mut members, print).await?;
    show(&mut members, console).await
}

/// Returns the number of primaries for a new cluster of `members`.
async fn primaries(
    members: &mut [Member],
    options: &Options,
    print: fn(&str),
) -> Result<usize, String> {
    let nodes = members.iter().filter(|member| !member.is_arbiter).count();
    let mut has_sentinel_port = false;
    for member in members {
        let port = member.option("sentinel-port").await;
        has_sentinel_port |= port.is_some_and(|port| port != "0");
    }
    let replicas = match options.replicas {
        Some(replicas) => replicas.into(),
        None if has_sentinel_port => nodes.saturating_sub(1),
        None if options.sync.sync_replication => nodes.saturating_sub(1).min(2),
        None => usize::from(nodes >= REPLICAS_FROM || (options.voters > 0 && nodes > 1)),
    };
    let primaries = nodes / (replicas + 1);
    if primaries == 0 {
        return Err(format!(
            "Cannot create a cluster: too few nodes for --replicas {replicas} (got {nodes}, need \
             at least {})",
            replicas + 1
        ));
    }
    options.sync.check_replicas(nodes / primaries - 1)?;
    if primaries > 1 && has_sentinel_port {
        return Err(format!(
            "Cannot create {primaries} shards, because sentinel-port supports only one. Omit \
             --replicas, or remove sentinel-port"
        ));
    }
    let deciding = match options.voters {
        0 => primaries,
        voters => voters.into(),
    };
    if deciding < MAJORITY_FROM {
        print(&format!(
            "Note: automatic failover needs at least {MAJORITY_FROM} primaries, because a majority \
             of them must agree. With --voters {MAJORITY_FROM}, any {MAJORITY_FROM} nodes can \
             decide instead."
        ));
    }
    Ok(primaries)
}

/// Fails if some nodes have loopback addresses and others do not. Each address is passed to the
/// other nodes with `CLUSTER MEET`, and a remote node cannot reach a peer at a loopback address.
fn check_addresses(members: &[Member]) -> Result<(), String> {
    let local = members.iter().find(|member| member.ip.is_loopback());
    let elsewhere = members.iter().find(|member| !member.ip.is_loopback());
    match local.zip(elsewhere) {
        Some((local, elsewhere)) => Err(format!(
            "{} has the loopback address {}, which {} cannot use to reach it. Specify an address \
             that all nodes can reach",
            local.address, local.ip, elsewhere.address
        )),
        None => Ok(()),
    }
}

/// Fails if a node that is about to join the cluster has keys. As a replica the node would lose
/// those keys, and as a primary it might not own their slots.
async fn expect_empty(members: &mut [Member]) -> Result<(), String> {
    for member in members.iter_mut().filter(|member| member.is_alone()) {
        let keys = member.query(&["DBSIZE"]).await?;
        if keys != "0" {
            return Err(format!(
                "{} is not empty (DBSIZE is {keys}), and only empty nodes can be added. Run \
                 FLUSHALL on it to delete its keys",
                member.address
            ));
        }
    }
    Ok(())
}

fn expect_one_cluster(members: &[Member]) -> Result<(), String> {
    let Some((first, others)) = members.split_first() else {
        return Ok(());
    };
    let foreign = others
        .iter()
        .find(|member| !member.is_alone() && !first.knows_node(member.id));
    match foreign {
        Some(member) => Err(format!(
            "{} and {} belong to different clusters. Run CLUSTER RESET on the node that should \
             leave its cluster",
            first.address, member.address
        )),
        None => Ok(()),
    }
}

/// Prints the nodes with their roles and slots, and warnings about their placement. Returns
/// instructions for connecting.
async fn show(members: &mut [Member], console: &Console) -> Result<String, String> {
    let power_loss = power_loss::warning(members).await;
    let domains = Domains::query(members).await;
    let Some(first) = members.first_mut() else {
        return Ok(String::new());
    };
    first.refresh_view().await?;
    let voters = first.voters().await;
    let sentinel_port = first.option("sentinel-port").await.filter(|it| it != "0");
    let address = |line: &NodeLine| {
        if line.flags.contains(NodeFlags::MYSELF) {
            first.address.to_string()
        } else {
            format!("{}:{}", line.ip.as_str(), line.port)
        }
    };
    let mut rows = Vec::new();
    for line in &first.nodes {
        let (role, about) = role_columns(line, &first.nodes, &voters, address);
        let remark = match line {
            _ if form::is_down(line) => " (down)",
            _ if about.is_empty() => "no slots (see 'shoal rebalance' and 'shoal add-replica')",
            _ if voters.is_voter(line.id.as_str()) => " (voter)",
            _ => "",
        };
        let event = json!({
            "event": "node",
            "node": address(line),
            "id": line.id.as_str(),
            "role": role,
            "primary_id": line.primary.as_ref().map(|id| id.as_str()),
            "slots": line.slots.to_string(),
            "voter": voters.is_voter(line.id.as_str()),
            "down": form::is_down(line),
        });
        rows.push(([address(line), role.into(), about + remark], event));
    }
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    let width = rows
        .iter()
        .map(|([address, ..], _)| address.len())
        .max()
        .unwrap_or(0);
    console.printer()("The cluster is ready:");
    for ([address, role, about], event) in rows {
        console.emit(event, &format!("  {address:<width$}  {role}  {about}"));
    }
    for warning in warnings::placement(&first.nodes, &voters, &domains, address) {
        console.warn(&warning);
    }
    if let Some(warning) = power_loss {
        console.warn(warning);
    }
    let Address { host, port } = &first.address;
    Ok(match sentinel_port {
        Some(port) => {
            format!("Sentinel clients connect to {host}:{port}, and likewise to the other nodes.")
        }
        None => format!("Connect with:  redis-cli -c -h {host} -p {port}"),
    })
}

/// Returns the two table cells that describe the role of the node in `line`:
///
/// - For a primary, `primary` and its slots.
/// - For a replica, `replica` and `of <primary>`, where `name` formats the primary.
/// - For an arbiter, `arbiter` and `no data`.
pub(crate) fn role_columns(
    line: &NodeLine,
    view: &[NodeLine],
    voters: &Voters,
    name: impl Fn(&NodeLine) -> String,
) -> (&'static str, String) {
    match view.iter().find(|other| Some(other.id) == line.primary) {
        Some(primary) => ("replica", format!("of {}", name(primary))),
        None if voters.is_arbiter(line.id.as_str()) => ("arbiter", "no data".into()),
        None => ("primary", line.slots.to_string()),
    }
}
