//! Adds shards and replicas.

use shoal_slots::{Address, NodeId};

use super::{Next, await_sync, await_up, check_stores_data, first, has_slots, member};
use crate::cluster::{Cluster, Node};
use crate::error::{Error, refuse};
use crate::step::Step;

/// Fails unless a different node has replied at each of `addresses`.
pub(super) fn check_distinct(cluster: &Cluster, addresses: &[Address]) -> Result<(), Error> {
    for (index, address) in addresses.iter().enumerate() {
        let id = cluster.node_at(address)?.id;
        for other in &addresses[..index] {
            if cluster.node_at(other)?.id == id {
                refuse!("{other} and {address} are the same node");
            }
        }
    }
    Ok(())
}

pub(super) fn add_shard(
    cluster: &Cluster,
    primary: &Address,
    replicas: &[Address],
) -> Result<Next, Error> {
    let primary = cluster.node_at(primary)?;
    let replicas = replicas.iter().map(|address| cluster.node_at(address));
    let replicas = replicas.collect::<Result<Vec<_>, _>>()?;
    check_stores_data(primary)?;
    // The shard may have been added earlier, and may have failed over since.
    let current = cluster.primary_of(primary);
    if current.id != primary.id && !replicas.iter().any(|node| node.id == current.id) {
        refuse!(
            "{} is already a replica of {}",
            primary.name(),
            current.name()
        );
    }
    if !current.slots.is_empty() && replicas.iter().any(|node| !node.is_up()) {
        refuse!(
            "{} already owns slots, so it cannot start a new shard. Add a replica to it instead",
            current.name()
        );
    }
    first!(join(cluster, current)?);
    first!(copy_functions(cluster, current));
    for replica in replicas.iter().filter(|node| node.id != current.id) {
        first!(join(cluster, replica)?);
        first!(replicate(cluster, replica, current)?);
    }
    for replica in replicas {
        first!(await_sync(replica));
    }
    Ok(Next::Done)
}

pub(super) fn add_replica(
    cluster: &Cluster,
    new: &Address,
    of: Option<NodeId>,
) -> Result<Next, Error> {
    let new = cluster.node_at(new)?;
    let primary = match of {
        Some(id) => cluster.primary_of(member(cluster, id)?),
        None => neediest(cluster, new)?,
    };
    attach(cluster, new, primary)
}

/// Makes `new` a synchronized replica of `primary`.
pub(super) fn attach(cluster: &Cluster, new: &Node, primary: &Node) -> Result<Next, Error> {
    first!(await_up(primary));
    first!(join(cluster, new)?);
    first!(replicate(cluster, new, primary)?);
    Ok(await_sync(new))
}

/// Returns the primary that `new` already replicates, or else the one that needs a replica most: the
/// one with the fewest running replicas, and among those, with the fewest nodes in the domain of `new`.
pub(super) fn neediest<'a>(cluster: &'a Cluster, new: &'a Node) -> Result<&'a Node, Error> {
    if new.is_up() && new.primary.is_some() {
        return Ok(cluster.primary_of(new));
    }
    let need = |primary: &&Node| {
        let replicas = cluster.replicas_of(primary.id).filter(|it| it.is_up());
        let shard = replicas.chain([*primary]);
        let in_domain = shard.clone().filter(|node| node.domain == new.domain);
        (shard.count(), in_domain.count())
    };
    match cluster.primaries().filter(has_slots).min_by_key(need) {
        Some(primary) => Ok(primary),
        None => refuse!("No running primary owns slots, so there is no shard to join"),
    }
}

/// Makes `new` a member, after checking that it has nothing to lose and nothing to impose.
pub(super) fn join(cluster: &Cluster, new: &Node) -> Result<Next, Error> {
    if new.is_up() {
        return Ok(Next::Done);
    }
    let name = new.name();
    let is_member = |id: &NodeId| *id == new.id || cluster.members().any(|it| it.id == *id);
    if !new.status.view.keys().all(is_member) || !new.slots.is_empty() {
        refuse!("{name} belongs to another cluster. To make it leave, run CLUSTER RESET on it");
    }
    if new.keys() > 0 {
        refuse!(
            "{name} has {} keys, and only an empty node can join. To delete them, run FLUSHALL on it",
            new.keys()
        );
    }
    // A loopback address would make the other side connect to a node on its own machine.
    if let Some(other) = cluster
        .up()
        .find(|it| it.is_loopback() != new.is_loopback())
    {
        refuse!(
            "{name} (at {}) and {} (at {}) cannot connect, because only one of them has a loopback \
             address. Specify an address that all nodes can reach",
            new.host(),
            other.name(),
            other.host()
        );
    }
    Ok(Next::Step(Step::Join(name)))
}

fn replicate(cluster: &Cluster, replica: &Node, primary: &Node) -> Result<Next, Error> {
    let (name, current) = (replica.name(), cluster.primary_of(replica));
    check_stores_data(replica)?;
    check_stores_data(primary)?;
    if !replica.slots.is_empty() {
        refuse!("{name} is a primary that owns slots, so it cannot become a replica");
    }
    if replica.id == primary.id {
        refuse!("{name} cannot be its own replica");
    }
    if current.id == primary.id {
        return Ok(Next::Done);
    }
    if replica.primary.is_some() {
        refuse!("{name} is already a replica of {}", current.name());
    }
    if cluster.replicas_of(replica.id).next().is_some() {
        refuse!("{name} is the primary of a shard with replicas, so it cannot become a replica");
    }
    Ok(Next::Step(Step::Replicate {
        replica: name,
        primary: primary.name(),
    }))
}

/// Gives a new primary the cluster's function libraries, which do not move with slots.
pub(super) fn copy_functions(cluster: &Cluster, new: &Node) -> Next {
    let libraries = |node: &&Node| node.status.function_libraries;
    let source = cluster.primaries().filter(has_slots).max_by_key(libraries);
    match source.filter(|it| libraries(it) > 0 && libraries(&new) == 0) {
        Some(source) => Next::Step(Step::CopyFunctions {
            source: source.name(),
            target: new.name(),
        }),
        None => Next::Done,
    }
}
