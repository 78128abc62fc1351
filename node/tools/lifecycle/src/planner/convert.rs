//! Shards and unshards databases, with their keys.

use shoal_slots::DatabaseSet;

use super::{Next, first, slots};
use crate::cluster::Cluster;
use crate::error::{Error, refuse};
use crate::step::Step;

const SHARDS: &str = "cluster-autopilot-shards";

pub(super) fn shard(
    cluster: &Cluster,
    databases: &DatabaseSet,
    shards: Option<u16>,
) -> Result<Next, Error> {
    if shards.is_some() && option(cluster, "cluster-autopilot")? != "yes" {
        refuse!(
            "The autopilot is off, so a number of shards would have no effect. Omit it, and use \
             shoal add-shard afterwards"
        );
    }
    first!(await_conversion(cluster));
    let unsharded = cluster.unsharded();
    let pending = DatabaseSet::from_iter(databases.iter().filter(|db| unsharded.contains(*db)));
    if !pending.is_empty() {
        check_convertible(cluster)?;
        return Ok(Next::Step(Step::Shard(pending)));
    }
    // This comes last, because the autopilot would otherwise split the cluster after an interruption.
    Ok(match shards.map(|it| it.to_string()) {
        Some(value) if option(cluster, SHARDS)? != value => set_shards(value),
        _ => Next::Done,
    })
}

pub(super) fn unshard(cluster: &Cluster, databases: &DatabaseSet) -> Result<Next, Error> {
    first!(await_conversion(cluster));
    let unsharded = cluster.unsharded();
    let pending = DatabaseSet::from_iter(databases.iter().filter(|db| !unsharded.contains(*db)));
    if pending.is_empty() {
        return Ok(Next::Done);
    }
    check_convertible(cluster)?;
    // This comes first, so that no interruption leaves a cluster that the next node would split.
    Ok(match option(cluster, SHARDS)? {
        "1" => Next::Step(Step::Unshard(pending)),
        _ => set_shards("1".into()),
    })
}

const fn set_shards(value: String) -> Next {
    let name = SHARDS;
    Next::Step(Step::SetOption { name, value })
}

fn option<'a>(cluster: &'a Cluster, name: &str) -> Result<&'a str, Error> {
    match (cluster.node(cluster.root)).and_then(|it| it.status.option(name)) {
        Some(value) => Ok(value),
        None => refuse!("Cannot read {name}. That needs a Shoal node, and the right to CONFIG GET"),
    }
}

/// Waits until all running members have completed the last conversion, or the founding.
fn await_conversion(cluster: &Cluster) -> Next {
    let is_managed = cluster.up().any(|node| node.status.is_managed);
    if is_managed && cluster.members().all(|node| node.slots.is_empty()) {
        return Next::Wait("Waiting for the cluster's first layout".into());
    }
    let unsharded = cluster.unsharded();
    match cluster.up().find(|it| it.status.unsharded != unsharded) {
        Some(node) => Next::Wait(format!(
            "Waiting for {} to agree on the unsharded databases",
            node.name()
        )),
        None => slots::await_placement(cluster.up()),
    }
}

/// Fails unless every member can take part in a conversion.
pub(crate) fn check_members(cluster: &Cluster) -> Result<(), Error> {
    if let Some(node) = cluster.members().find(|it| !it.is_up()) {
        refuse!(
            "{} is down, but every member must take part in a conversion. Start or remove it",
            node.name()
        );
    }
    if let Some(node) = cluster.up().find(|it| !it.status.is_managed) {
        refuse!(
            "{} lacks cluster-managed yes, which unsharded databases need",
            node.name()
        );
    }
    Ok(())
}

fn check_convertible(cluster: &Cluster) -> Result<(), Error> {
    check_members(cluster)?;
    if let shards @ 2.. = cluster.shard_count() {
        refuse!(
            "A database can be converted only while the cluster has one shard, and it has {shards}. \
             First set {SHARDS} to 1, or without the autopilot, use shoal remove-shard. For an \
             empty database, CLUSTER CONFIG-SET cluster-unsharded-databases suffices"
        );
    }
    if let Some(node) = (cluster.up()).find(|it| it.is_migrating() || it.has_open_slots()) {
        refuse!(
            "{} is migrating slots, but a database can be converted only while one shard has them \
             all. Cancel the migration first",
            node.name()
        );
    }
    Ok(())
}
