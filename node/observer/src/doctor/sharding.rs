//! Checks for use that depends on which slots and databases share a node.

use std::collections::BTreeMap;

use shoal_slots::{DatabaseSet, Instant, NodeId};

use super::advice::set_options;
use super::{Findings, cli, finding, member_address, names, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

/// The seconds for which a script is reported after its last run, so that daily jobs stay listed.
const REPORTED_SECONDS: u64 = 25 * 3600;

/// Reports scripts that fail once a slot moves. The findings omit the examples, because a dashboard
/// shows them to people other than its ACL user.
pub(super) fn scripts(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut found = BTreeMap::<(usize, bool), Vec<NodeId>>::new();
    for (id, member) in responsive(cluster) {
        let uses = member.inspection.uses.iter();
        for counted in uses.filter(|it| it.idle_seconds < REPORTED_SECONDS) {
            let leaves_database = match counted.kind.as_str() {
                "colocated_scripts" if !member.inspection.unsharded.contains(counted.db) => false,
                "cross_database_scripts" => true,
                _ => continue,
            };
            found
                .entry((counted.db, leaves_database))
                .or_default()
                .push(id);
        }
    }
    let node = member_address(cluster);
    for ((db, leaves_database), nodes) in found {
        let title = match leaves_database {
            true => format!("Scripts use database {db} together with another database"),
            false => format!("Scripts in database {db} leave the slot of their declared keys"),
        };
        let tag = "Declare each script's keys, and give them one hash tag";
        let unshard = format!("'shoal unshard {node} --databases {db}'");
        let remedy = match cluster.owners().count() {
            _ if leaves_database => "Keep the keys of each script in one database".into(),
            _ if !cluster.shares_settings() => tag.into(),
            1 => format!("{tag}, or run {unshard}"),
            _ => format!("{tag}, or return to one shard and run {unshard}"),
        };
        let advice = format!(
            "They work only while those keys share a node. {remedy}. This warning ends a day after \
             the last such script, or with CONFIG RESETSTAT. For examples, run: {} info sharding",
            cli(cluster, nodes[0])
        );
        findings.push(finding(Level::Warning, &nodes, title, advice));
    }
}

/// Reports a policy with which one application's cache can evict the permanent keys of another.
pub(super) fn eviction(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let at_risk = responsive(cluster).filter(|(_, it)| it.inspection.evicts_across_databases);
    let nodes = Vec::from_iter(at_risk.map(|(id, _)| id));
    if !nodes.is_empty() {
        findings.push(finding(
            Level::Note,
            &nodes,
            format!(
                "Writes to one database can evict keys without a TTL from another on {}",
                names(cluster, &nodes)
            ),
            format!(
                "An allkeys policy covers all databases. Unless they are all caches, give the \
                 cached keys a TTL, and run: {}",
                set_options(cluster, "maxmemory-policy volatile-lru")
            ),
        ));
    }
}

/// Prefixes `advice`, which suggests more shards or a rebalance, with the databases of `node` that
/// neither would divide.
pub(super) fn mind_unsharded(cluster: &ClusterView, node: NodeId, advice: &str) -> String {
    let inspection = cluster.members.get(&node).map(|it| &it.inspection);
    let whole: DatabaseSet = (inspection.into_iter())
        .flat_map(|it| it.databases.iter().filter(|db| it.unsharded.contains(*db)))
        .collect();
    match whole.is_empty() {
        true => advice.into(),
        false => format!(
            "Shards do not divide an unsharded database (here: {whole}); see 'shoal help shard'. \
             {advice}"
        ),
    }
}
