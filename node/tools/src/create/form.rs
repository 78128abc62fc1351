//! Makes one cluster of nodes: introduces them, gives them their roles and then their slots, and waits until it serves.
//!
//! Slots come last. A run that is interrupted before can begin again: the nodes are empty and serve no client yet.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use shoal_observer::Info;
use shoal_slots::{NodeId, SlotSet};
use tokio::time::Instant;

use super::member::{Member, POLL};
use super::plan::{Plan, place, plan};
use super::reach::explain;
use super::{check_places, expect_empty};
use crate::remote::may_retry;
use crate::terminal::say;

/// How long each step may take before we give up.
const STEP_MAX: Duration = Duration::from_secs(30);
/// So long nothing may get better before we say what is wrong. Nodes that can reach each other are acquainted in a tenth of that.
const PATIENCE: Duration = Duration::from_secs(2);
/// Up to this many nodes each is introduced to all others; beyond that gossip does it.
const FULL_MESH_MAX: usize = 16;

/// A new cluster with so many primaries.
pub(crate) async fn form_cluster(members: &mut [Member], primaries: usize) -> Result<(), String> {
    for (index, member) in members.iter_mut().enumerate() {
        if member.nodes.len() == 1 {
            // Different epochs from the start: no node has to resolve collisions. A node that has one keeps it.
            let _ = member
                .ask(&["CLUSTER", "SET-CONFIG-EPOCH", &(index + 1).to_string()])
                .await;
        }
    }
    acquaint(members).await?;
    let hosts: Vec<IpAddr> = members.iter().map(|member| member.ip).collect();
    let Plan {
        primaries,
        replicas,
    } = plan(&hosts, primaries);
    for primary in &primaries {
        let member = members.get(*primary);
        if let Some(member) = member.filter(|member| member.is_replica()) {
            return Err(format!(
                "{} is a replica already. CLUSTER RESET makes a new node of it",
                member.address
            ));
        }
    }
    let of_ids = replicas.iter().filter_map(|(replica, primary)| {
        let primary = members.get(*primary)?;
        Some((*replica, primary.id))
    });
    replicate(members, of_ids.collect()).await?;
    share_slots(members, &SlotSet::full()).await
}

/// New nodes become replicas where there are fewest.
pub(super) async fn join(members: &mut [Member]) -> Result<(), String> {
    let new: Vec<usize> = (0..members.len())
        .filter(|index| members.get(*index).is_some_and(Member::is_alone))
        .collect();
    acquaint(members).await?;
    let host = |index: &usize| Some(members.get(*index)?.ip);
    let hosts: Vec<IpAddr> = new.iter().filter_map(host).collect();
    let (primaries, mut shards) = shards(members);
    let places = place(&mut shards, &hosts);
    let primary_of = |place: usize| primaries.get(place).copied();
    let replicas = new.into_iter().zip(places);
    let replicas = replicas.filter_map(|(node, place)| Some((node, primary_of(place)?)));
    replicate(members, replicas.collect()).await?;
    finish_interrupted(members).await
}

/// A node that belongs to no cluster yet becomes a replica of this primary.
pub(crate) async fn add_replica(primary: Member, new: Member) -> Result<(), String> {
    if !new.is_alone() {
        return Err(format!("{} belongs to a cluster already", new.address));
    }
    let id = primary.id;
    let mut members = [primary, new];
    check_places(&members)?;
    expect_empty(&mut members).await?;
    acquaint(&mut members).await?;
    replicate(&mut members, vec![(1, id)]).await
}

/// The primaries with slots, and the hosts of each and of its replicas.
fn shards(members: &[Member]) -> (Vec<NodeId>, Vec<Vec<IpAddr>>) {
    let mut shards: BTreeMap<NodeId, Vec<IpAddr>> = BTreeMap::new();
    let view = members.first().map(|member| member.nodes.as_slice());
    let view = view.unwrap_or_default();
    for line in view.iter().filter(|line| !line.slots.is_empty()) {
        shards.entry(line.id).or_default();
    }
    for line in view {
        let shard = shards.get_mut(&line.primary.unwrap_or(line.id));
        // A node does not always know its own address.
        let known = members.iter().find(|member| member.id == line.id);
        let ip = known.map(|member| member.ip);
        let ip = ip.or_else(|| line.ip.as_str().parse().ok());
        if let Some((shard, ip)) = shard.zip(ip) {
            shard.push(ip);
        }
    }
    shards.into_iter().unzip()
}

/// Introduces the nodes, and waits until all are in touch. What keeps them apart is said as soon as nothing gets better; then there is
/// still time to mend it.
async fn acquaint(members: &mut [Member]) -> Result<(), String> {
    let deadline = Instant::now() + STEP_MAX;
    let (mut best, mut since, mut explained) = (usize::MAX, Instant::now(), false);
    introduce(members).await?;
    loop {
        refresh(members).await?;
        let missing = missing(members);
        if missing.is_empty() {
            return Ok(());
        }
        if missing.len() < best {
            (best, since) = (missing.len(), Instant::now());
        } else if since.elapsed() > PATIENCE {
            if !explained {
                say(&explain(members, &missing).await);
                say(&format!("Trying for {} s more ...", STEP_MAX.as_secs()));
                explained = true;
            }
            // Nodes do not try for ever to meet a peer.
            introduce(members).await?;
            since = Instant::now();
        }
        if !may_retry(deadline, POLL).await {
            return Err(explain(members, &missing).await);
        }
    }
}

/// Updates every member's view of the cluster.
async fn refresh(members: &mut [Member]) -> Result<(), String> {
    for member in members {
        member.look().await?;
    }
    Ok(())
}

/// Who is not in touch with whom.
fn missing(members: &[Member]) -> Vec<(usize, usize)> {
    let mut missing = Vec::new();
    for (one, member) in members.iter().enumerate() {
        let known = member.in_touch_with();
        for (other, stranger) in members.iter().enumerate() {
            if !known.contains(&stranger.id) {
                missing.push((one, other));
            }
        }
    }
    missing
}

async fn introduce(members: &mut [Member]) -> Result<(), String> {
    let places: Vec<_> = members
        .iter()
        .map(|member| {
            let (port, bus_port) = (member.address.port, member.bus_port());
            (member.id, member.ip, port, bus_port)
        })
        .collect();
    let hosts = match members.len() <= FULL_MESH_MAX {
        true => members.len(),
        false => 1,
    };
    for (index, member) in members.iter_mut().enumerate().take(hosts) {
        for (id, ip, port, bus_port) in places.iter().skip(index + 1) {
            if member.has_heard_of(*id) {
                continue;
            }
            let (ip, port, bus_port) = (ip.to_string(), port.to_string(), bus_port.to_string());
            member
                .ask(&["CLUSTER", "MEET", &ip, &port, &bus_port])
                .await?;
        }
    }
    Ok(())
}

async fn replicate(members: &mut [Member], replicas: Vec<(usize, NodeId)>) -> Result<(), String> {
    for (replica, primary) in replicas {
        if let Some(member) = members.get_mut(replica) {
            member
                .ask(&["CLUSTER", "REPLICATE", primary.as_str()])
                .await?;
        }
    }
    Ok(())
}

/// Slots that no node has, though there are empty primaries for them: an earlier run was interrupted while giving them out. Where there are keys,
/// slots may have been lost, and what to do then is for the operator to say.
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
        keys += member.ask(&["DBSIZE"]).await?.parse().unwrap_or(1);
    }
    let empty = members.iter().filter(|member| member.is_empty_primary());
    let all_here = members.first().map(|member| member.nodes.len()) == Some(members.len());
    if keys > 0 || !all_here || empty.count() == 0 {
        let address = members.first().map(|member| member.address.to_string());
        return Err(format!(
            "The slots {free} belong to no node. To give them out: redis-cli --cluster fix {}",
            address.unwrap_or_default()
        ));
    }
    share_slots(members, &free).await
}

/// Gives slots to the primaries that have none, in equal parts.
async fn share_slots(members: &mut [Member], slots: &SlotSet) -> Result<(), String> {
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
        member.ask_with_ranges(&command, &part, &[]).await?;
    }
    Ok(())
}

/// Waits until every node serves, and every replica has its copy.
pub(crate) async fn wait_until_it_serves(members: &mut [Member]) -> Result<(), String> {
    let serves = |info: &Info| info.get("cluster_state") == Some("ok");
    all(members, "serve", &["CLUSTER", "INFO"], serves).await?;
    all(
        members,
        "replicate",
        &["INFO", "replication"],
        has_shard_data,
    )
    .await
}

/// Returns whether a node is a primary, or a replica whose link is up.
pub(crate) fn has_shard_data(info: &Info) -> bool {
    info.get("role") == Some("master") || info.get("master_link_status") == Some("up")
}

/// Waits until a command's answer satisfies a condition on every node.
async fn all(
    members: &mut [Member],
    what: &str,
    words: &[&str],
    fits: impl Fn(&Info) -> bool,
) -> Result<(), String> {
    let deadline = Instant::now() + STEP_MAX;
    for member in members {
        loop {
            let answer = member.ask(words).await;
            if answer.as_ref().is_ok_and(|text| fits(&Info::new(text))) {
                break;
            }
            if !may_retry(deadline, POLL).await {
                let last = answer.unwrap_or_else(|error| error);
                return Err(format!(
                    "{} does not {what} after {} s:\n{last}",
                    member.address,
                    STEP_MAX.as_secs()
                ));
            }
        }
    }
    Ok(())
}
