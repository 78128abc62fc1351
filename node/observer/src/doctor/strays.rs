//! Checks for nodes that act as members, although the cluster has forgotten them.

use shoal_slots::{Instant, NodeId};

use super::{Findings, cluster_command, finding, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;

/// Reports a seed that lists the members, but that most of them do not list.
pub(super) fn forgotten(cluster: &ClusterView, findings: &mut Findings) {
    for (id, _) in responsive(cluster).filter(|(_, member)| member.is_seed) {
        let others = responsive(cluster).filter(|(other, _)| *other != id);
        let views = Vec::from_iter(others.filter_map(|(_, member)| member.view.as_ref()));
        // A node that has been reset lists no other node.
        let views = Vec::from_iter(views.into_iter().filter(|view| !view.owners.is_empty()));
        let unaware = views.iter().filter(|view| view.unlisted.contains(&id));
        if unaware.count() * 2 > views.len() {
            findings.push(finding(
                Level::Warning,
                &[id],
                format!(
                    "{} is not a member: the nodes that it lists have forgotten it",
                    cluster.address(id)
                ),
                format!(
                    "The node may have returned after it was replaced or removed, and is never \
                     promoted. Unless it is just joining, stop it. To delete its data and use it \
                     as a new node, run: {}",
                    cluster_command(cluster, id, "reset hard")
                ),
            ));
        }
    }
}

/// Reports the servers that replicate from a member without being one. This is a note, because a
/// standalone server may do so on purpose.
pub(super) fn unknown_replicas(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in responsive(cluster) {
        let connected = member.inspection.replicas.iter();
        // A member can connect from another address than the one that it announces.
        let is_connected = |replica: &NodeId| {
            let line = cluster.lines.get(replica);
            line.is_some_and(|line| line.connected)
        };
        if connected.len() <= cluster.replicas(id).filter(is_connected).count() {
            continue;
        }
        for (ip, port) in connected {
            let mut lines = cluster.lines.values();
            if lines.any(|line| line.ip.as_str() == ip && line.port == *port) {
                continue;
            }
            findings.push(finding(
                Level::Note,
                &[id],
                format!(
                    "The server at {ip}, port {port}, replicates {} but is not a member",
                    cluster.address(id)
                ),
                "If it is a node that has returned after it was replaced or removed, stop it, or \
                 run CLUSTER RESET HARD on it. It is never promoted, but can count toward WAIT and \
                 min-replicas-to-write",
            ));
        }
    }
}
