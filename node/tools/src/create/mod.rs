//! `shoal create`: makes one cluster of nodes that run, or adds nodes to one. What is done already is not done again, so that scripts may
//! call it whenever they start.

mod form;
mod member;
mod plan;
mod reach;

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use shoal_gossip::nodes_conf::NodeLine;
use shoal_gossip::wire::NodeFlags;
use tokio::time::Instant;

use crate::remote::{Address, Login};
use crate::terminal::{options, run, say};
pub(crate) use form::{add_replica, form_cluster, has_shard_data, wait_until_it_serves};
pub(crate) use member::Member;

/// From so many nodes on, each primary gets a replica if the operator does not say how many.
const REPLICAS_FROM: usize = 6;
/// Fewer primaries cannot agree that one of them has failed.
const MAJORITY_FROM: usize = 3;

/// Make one cluster of nodes that run with 'cluster-enabled yes'. Nodes that belong to none yet are added to the one that the others belong to.
#[derive(Clone, Debug, Parser)]
#[command(name = "shoal create", version)]
struct Options {
    /// The nodes, by addresses at which they reach each other, too.
    #[arg(value_name = "HOST:PORT", required = true)]
    nodes: Vec<Address>,
    /// How many replicas each primary of a new cluster has [default: 1 if there are six nodes or more, else 0].
    #[arg(long, value_name = "COUNT")]
    replicas: Option<u16>,
    /// How many seconds the nodes may take to start.
    #[arg(long, value_name = "SECONDS", default_value_t = 0)]
    wait: u32,
    #[command(flatten)]
    login: Login,
}

/// Does it, and ends.
pub fn main() -> ExitCode {
    run(create(options()))
}

async fn create(options: Options) -> Result<(), String> {
    let access = options.login.prepare()?;
    let deadline = Instant::now() + Duration::from_secs(options.wait.into());
    let mut members: Vec<Member> = Vec::new();
    for address in &options.nodes {
        let member = Member::find(&access, address, deadline).await?;
        if let Some(same) = members.iter().find(|other| other.id == member.id) {
            return Err(format!("{} and {address} are one node", same.address));
        }
        members.push(member);
    }
    check_places(&members)?;
    let formed = members.iter().any(|member| !member.slots().is_empty());
    expect_empty(&mut members).await?;
    if formed {
        // Those who belong to it come first: they introduce the others.
        members.sort_by_key(|member| member.slots().is_empty());
        expect_one_cluster(&members)?;
        let new = members.iter().filter(|member| member.is_alone()).count();
        match new {
            0 => say("These nodes are one cluster already."),
            _ => say(&format!("Adding {new} nodes to the cluster ...")),
        }
        form::join(&mut members).await?;
    } else {
        let primaries = primaries(members.len(), options.replicas)?;
        say(&format!(
            "Forming a cluster of {} nodes, {primaries} of them primaries ...",
            members.len()
        ));
        form_cluster(&mut members, primaries).await?;
    }
    wait_until_it_serves(&mut members).await?;
    show(&mut members).await
}

/// How many nodes become primaries.
fn primaries(nodes: usize, replicas: Option<u16>) -> Result<usize, String> {
    let replicas = replicas.map_or(usize::from(nodes >= REPLICAS_FROM), usize::from);
    let primaries = nodes / (replicas + 1);
    if primaries == 0 {
        return Err(format!(
            "{nodes} nodes are too few for a primary with {replicas} replicas"
        ));
    }
    if primaries < MAJORITY_FROM {
        say(&format!(
            "Note: no replica takes over by itself where there are fewer than {MAJORITY_FROM} primaries, since most of them have to agree."
        ));
    }
    Ok(primaries)
}

/// The address of a node is told to the others.
fn check_places(members: &[Member]) -> Result<(), String> {
    let here = members.iter().find(|member| member.ip.is_loopback());
    let elsewhere = members.iter().find(|member| !member.ip.is_loopback());
    match here.zip(elsewhere) {
        Some((here, elsewhere)) => Err(format!(
            "{} is at {}, which {} would take for itself. Name it by an address of the network",
            here.address, here.ip, elsewhere.address
        )),
        None => Ok(()),
    }
}

/// Nodes that come into a cluster get copies of its data, or slots that may not be those of their keys.
async fn expect_empty(members: &mut [Member]) -> Result<(), String> {
    for member in members.iter_mut().filter(|member| member.is_alone()) {
        let keys = member.ask(&["DBSIZE"]).await?;
        if keys != "0" {
            return Err(format!(
                "{} has {keys} keys, and only empty nodes can be added. FLUSHALL empties it",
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
        .find(|member| !member.is_alone() && !first.has_heard_of(member.id));
    match foreign {
        Some(member) => Err(format!(
            "{} and {} belong to different clusters. CLUSTER RESET makes a new node of one that is to leave its cluster",
            first.address, member.address
        )),
        None => Ok(()),
    }
}

/// Shows the nodes, their roles and slots, and how to connect.
async fn show(members: &mut [Member]) -> Result<(), String> {
    let Some(first) = members.first_mut() else {
        return Ok(());
    };
    first.look().await?;
    let place = |line: &NodeLine| match line.flags.contains(NodeFlags::MYSELF) {
        true => first.address.to_string(),
        false => format!("{}:{}", line.ip.as_str(), line.port),
    };
    let mut rows: Vec<[String; 3]> = Vec::new();
    for line in &first.nodes {
        let (role, about) = role_columns(line, &first.nodes, place);
        rows.push([place(line), role.into(), about]);
    }
    rows.sort();
    let width = rows
        .iter()
        .map(|[place, ..]| place.len())
        .max()
        .unwrap_or(0);
    say("The cluster serves:");
    for [place, role, about] in rows {
        say(&format!("  {place:<width$}  {role}  {about}"));
    }
    let Address { host, port } = &first.address;
    say(&format!("Connect with:  redis-cli -c -h {host} -p {port}"));
    Ok(())
}

/// Returns the role of a node for a table, followed by its slots or the `name` of its primary.
pub(crate) fn role_columns(
    line: &NodeLine,
    view: &[NodeLine],
    name: impl Fn(&NodeLine) -> String,
) -> (&'static str, String) {
    match view.iter().find(|other| Some(other.id) == line.primary) {
        Some(primary) => ("replica", format!("of {}", name(primary))),
        None => ("primary", line.slots.to_string()),
    }
}
