//! Cluster creation: connects the nodes, assigns roles and then slots, and waits until the cluster
//! is up.
//!
//! Slots are assigned last, so a run that is interrupted earlier can be repeated: the nodes are
//! still empty and serve no clients.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_gossip::nodes_conf::NodeLine;
use shoal_gossip::wire::NodeFlags;
use shoal_observer::Info;
use shoal_slots::{NodeId, SlotSet};
use tokio::time::Instant;

use super::diagnose::explain;
use super::domains::Domains;
use super::member::{Member, POLL};
use super::plan::{Plan, assign_replicas, plan};
use crate::remote::may_retry;

const STEP_MAX: Duration = Duration::from_secs(30);
/// A diagnosis is printed if no further pair of nodes has connected for this long. Nodes that can
/// reach each other need only a tenth of this time.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);
/// The largest cluster in which every pair of nodes is connected with `CLUSTER MEET`. In a larger
/// cluster, only the first node meets the others, which then discover each other through gossip.
const FULL_MESH_MAX: usize = 16;

/// Creates a new cluster in which `primaries` of the members are primaries. Arbiters get no role,
/// and are moved to the end of `members`.
pub(crate) async fn form_cluster(
    members: &mut [Member],
    primaries: usize,
    print: fn(&str),
) -> Result<(), String> {
    members.sort_by_key(|member| member.is_arbiter);
    for (index, member) in members.iter_mut().enumerate() {
        if member.nodes.len() == 1 {
            // Give each node a distinct config epoch to avoid epoch collisions. Ignore the error
            // from a node that already has an epoch.
            let _ = member
                .query(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])
                .await;
        }
    }
    connect_all(members, print).await?;
    let domains = Domains::query(members).await;
    let with_data = members.iter().filter(|member| !member.is_arbiter);
    let domains = Vec::from_iter(with_data.map(|member| domains.of(member.id)));
    let Plan {
        primaries,
        replicas,
    } = plan(&domains, primaries);
    for primary in &primaries {
        let member = members.get(*primary);
        if let Some(member) = member.filter(|member| member.is_replica()) {
            return Err(format!(
                "{} is already a replica. Run CLUSTER RESET on it, then try again",
                member.address
            ));
        }
    }
    let of_ids = replicas.iter().filter_map(|(replica, primary)| {
        let primary = members.get(*primary)?;
        Some((*replica, primary.id))
    });
    replicate(members, of_ids.collect()).await?;
    assign_slots(members, &SlotSet::full()).await
}

/// Adds new nodes to an existing cluster. Each node in `members` that is not in a cluster yet
/// becomes a replica in the shard with the fewest nodes, unless it is an arbiter.
pub(super) async fn join(members: &mut [Member], print: fn(&str)) -> Result<(), String> {
    let new: Vec<usize> = (0..members.len())
        .filter(|index| {
            members
                .get(*index)
                .is_some_and(|it| it.is_alone() && !it.is_arbiter)
        })
        .collect();
    connect_all(members, print).await?;
    let domains = Domains::query(members).await;
    let domain = |index: &usize| Some(domains.of(members.get(*index)?.id));
    let (primaries, mut shards) = shards(members, &domains);
    let assignments = assign_replicas(&mut shards, &Vec::from_iter(new.iter().filter_map(domain)));
    let primary_of = |index: usize| primaries.get(index).copied();
    let replicas = new.into_iter().zip(assignments);
    let replicas = replicas.filter_map(|(node, index)| Some((node, primary_of(index)?)));
    replicate(members, replicas.collect()).await?;
    finish_interrupted(members).await
}

pub(super) fn is_down(line: &NodeLine) -> bool {
    line.flags
        .intersects(NodeFlags::PFAIL | NodeFlags::FAIL | NodeFlags::NOADDR)
}

/// Returns two parallel lists with one entry per running primary that owns slots: its ID, and the
/// failure domains of the running nodes in its shard.
fn shards<'a>(members: &[Member], domains: &'a Domains) -> (Vec<NodeId>, Vec<Vec<&'a str>>) {
    let mut shards: BTreeMap<NodeId, Vec<&str>> = BTreeMap::new();
    let view = members.first().map(|member| member.nodes.as_slice());
    let view = view
        .unwrap_or_default()
        .iter()
        .filter(|line| !is_down(line));
    for line in view.clone().filter(|line| !line.slots.is_empty()) {
        shards.entry(line.id).or_default();
    }
    for line in view {
        if let Some(shard) = shards.get_mut(&line.primary.unwrap_or(line.id)) {
            shard.push(domains.of(line.id));
        }
    }
    shards.into_iter().unzip()
}

/// Sends `CLUSTER MEET` and waits until all nodes are connected to each other. Prints a diagnosis
/// as soon as progress stalls, so that the operator can fix the cause before the timeout.
async fn connect_all(members: &mut [Member], print: fn(&str)) -> Result<(), String> {
    let deadline = Instant::now() + STEP_MAX;
    let (mut best, mut since, mut explained) = (usize::MAX, Instant::now(), false);
    send_meets(members).await?;
    loop {
        refresh(members).await?;
        let missing = missing(members);
        if missing.is_empty() {
            return Ok(());
        }
        if missing.len() < best {
            (best, since) = (missing.len(), Instant::now());
        } else if since.elapsed() > STALL_TIMEOUT {
            if !explained {
                print(&explain(members, &missing).await);
                print(&format!("Retrying for up to {} s ...", STEP_MAX.as_secs()));
                explained = true;
            }
            // Nodes abandon a handshake after a timeout, so repeat `CLUSTER MEET`.
            send_meets(members).await?;
            since = Instant::now();
        }
        if !may_retry(deadline, POLL).await {
            return Err(explain(members, &missing).await);
        }
    }
}

async fn refresh(members: &mut [Member]) -> Result<(), String> {
    for member in members {
        member.refresh_view().await?;
    }
    Ok(())
}

/// Returns the index pairs `(a, b)` for which member `a` is not connected to member `b`.
fn missing(members: &[Member]) -> Vec<(usize, usize)> {
    let mut missing = Vec::new();
    for (one, member) in members.iter().enumerate() {
        let known = member.connected_nodes();
        for (other, peer) in members.iter().enumerate() {
            if !known.contains(&peer.id) {
                missing.push((one, other));
            }
        }
    }
    missing
}

async fn send_meets(members: &mut [Member]) -> Result<(), String> {
    let endpoints: Vec<_> = members
        .iter()
        .map(|member| {
            let (port, bus_port) = (member.address.port, member.bus_port());
            (member.id, member.ip, port, bus_port)
        })
        .collect();
    let hosts = if members.len() <= FULL_MESH_MAX {
        members.len()
    } else {
        1
    };
    for (index, member) in members.iter_mut().enumerate().take(hosts) {
        for (id, ip, port, bus_port) in endpoints.iter().skip(index + 1) {
            if member.knows_node(*id) {
                continue;
            }
            let (ip, port, bus_port) = (ip.to_string(), port.to_string(), bus_port.to_string());
            member
                .query(&["CLUSTER", "MEET", &ip, &port, &bus_port])
                .await?;
        }
    }
    Ok(())
}

async fn replicate(members: &mut [Member], replicas: Vec<(usize, NodeId)>) -> Result<(), String> {
    for (replica, primary) in replicas {
        if let Some(member) = members.get_mut(replica) {
            // A primary that is not among the members becomes known through gossip.
            let deadline = Instant::now() + STEP_MAX;
            while !member.knows_node(primary) && may_retry(deadline, POLL).await {
                member.refresh_view().await?;
            }
            member
                .query(&["CLUSTER", "REPLICATE", primary.as_str()])
                .await?;
        }
    }
    Ok(())
}

/// Completes an interrupted `shoal create` by assigning the unowned slots to the primaries that
/// have no slots. Does nothing if all slots have an owner.
///
/// Fails if any node has keys. Such a cluster is in use and may have lost the slots, so the
/// operator must decide how to repair it. Also fails if `members` is not the whole cluster, or if
/// every primary already has slots.
async fn finish_interrupted(members: &mut [Member]) -> Result<(), String> {
    refresh(members).await?;
    let mut free = SlotSet::full();
    if let Some(member) = members.first() {
        free.subtract(&member.slots());
    }
    if free.is_empty() {
        return Ok(());
    }
    let mut keys = 0;
    for member in members.iter_mut() {
        keys += member.query(&["DBSIZE"]).await?.parse().unwrap_or(1);
    }
    let empty = members.iter().filter(|member| member.is_empty_primary());
    let all_here = members.first().map(|member| member.nodes.len()) == Some(members.len());
    if keys > 0 || !all_here || empty.count() == 0 {
        let address = members.first().map(|member| member.address.to_string());
        return Err(format!(
            "Slots {free} have no owner. To assign them, run: redis-cli --cluster fix {}",
            address.unwrap_or_default()
        ));
    }
    assign_slots(members, &free).await
}

/// Distributes `slots` evenly among the primaries that own none.
async fn assign_slots(members: &mut [Member], slots: &SlotSet) -> Result<(), String> {
    refresh(members).await?;
    let empty = members
        .iter_mut()
        .filter(|member| member.is_empty_primary());
    let empty: Vec<&mut Member> = empty.collect();
    let (count, all) = (empty.len(), slots.len());
    let mut left = slots.iter();
    for (index, member) in empty.into_iter().enumerate() {
        let part = all * (index + 1) / count - all * index / count;
        let part: SlotSet = left.by_ref().take(part).collect();
        let command = ["CLUSTER", "ADDSLOTSRANGE"];
        member.query_with_slot_ranges(&command, &part, &[]).await?;
    }
    Ok(())
}

/// Waits until every node reports `cluster_state:ok` and every replica is in sync.
pub(crate) async fn wait_until_up(members: &mut [Member]) -> Result<(), String> {
    let serves = |info: &Info| info.get("cluster_state") == Some("ok");
    all(members, "cluster_state:ok", &["CLUSTER", "INFO"], serves).await?;
    all(
        members,
        "master_link_status:up",
        &["INFO", "replication"],
        has_shard_data,
    )
    .await
}

/// Returns whether a node is a primary, or a replica whose link is up.
pub(crate) fn has_shard_data(info: &Info) -> bool {
    info.get("role") == Some("master") || info.get("master_link_status") == Some("up")
}

/// Sends the command `args` to each node repeatedly until the reply satisfies `is_met`. `what`
/// names the expected state in the timeout error.
pub(super) async fn all(
    members: &mut [Member],
    what: &str,
    args: &[&str],
    is_met: impl Fn(&Info) -> bool,
) -> Result<(), String> {
    let deadline = Instant::now() + STEP_MAX;
    for member in members {
        loop {
            let answer = member.query(args).await;
            if answer.as_ref().is_ok_and(|text| is_met(&Info::new(text))) {
                break;
            }
            if !may_retry(deadline, POLL).await {
                let last = answer.unwrap_or_else(|error| error);
                return Err(format!(
                    "{} did not report {what} within {} s. Last reply:\n{last}",
                    member.address,
                    STEP_MAX.as_secs()
                ));
            }
        }
    }
    Ok(())
}
