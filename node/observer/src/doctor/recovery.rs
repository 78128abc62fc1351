//! Checks of how a shard with synchronous replication recovers after all its members have crashed.

use std::collections::BTreeSet;

use shoal_slots::{Instant, NodeId};

use super::advice::set_options;
use super::sync::{lacks_successor, members, owners};
use super::{Findings, cluster_command, finding, names, plural};
use crate::Info;
use crate::cluster_view::ClusterView;
use crate::message::Level;

/// The fields of `INFO` about a node's copy of the data, with synchronous replication.
#[derive(Clone, Copy, Debug, Default)]
pub struct CopyStatus {
    /// `copy_epoch` and `copy_offset`. Unlike `master_repl_offset`, they are comparable after a crash.
    version: Option<(u64, u64)>,
    keys: u64,
    is_loading: bool,
    loses_proof_in_crash: bool,
    has_aof: bool,
}

impl CopyStatus {
    /// Reads the fields from a reply to `INFO`.
    #[must_use]
    pub fn parse(info: &Info) -> Self {
        Self {
            version: info.number("copy_epoch").zip(info.number("copy_offset")),
            keys: info.key_count(),
            is_loading: info.get("loading") == Some("1"),
            loses_proof_in_crash: info.get("sync_survives_crash") == Some("0"),
            has_aof: info.get("aof_enabled") == Some("1"),
        }
    }

    /// Returns the node with the newest copy, or `None` if the stored positions do not identify it.
    /// Each item has a node of one shard, its copy, and whether it was in the last sync set.
    pub fn newest(nodes: impl IntoIterator<Item = (NodeId, Self, bool)>) -> Option<NodeId> {
        let candidate = |(id, copy, was_member)| Candidate {
            id,
            copy,
            was_member,
        };
        newest(&Vec::from_iter(nodes.into_iter().map(candidate)))
    }
}

/// A running node of a stopped shard.
struct Candidate {
    id: NodeId,
    copy: CopyStatus,
    /// Whether the last sync set has the node, in any incarnation.
    was_member: bool,
}

impl Candidate {
    /// Returns whether the node may have the newest copy without being able to show it.
    const fn is_unranked(&self) -> bool {
        self.copy.is_loading || self.copy.version.is_none() && self.copy.keys > 0
    }

    fn describe(&self, cluster: &ClusterView) -> String {
        let keys = plural(
            self.copy.keys.try_into().unwrap_or(usize::MAX),
            "key",
            "keys",
        );
        let position = match self.copy.version {
            _ if self.copy.is_loading => "still loading".into(),
            Some((epoch, offset)) => format!("epoch {epoch}, offset {offset}"),
            None => "position unknown".into(),
        };
        let place = if self.was_member { "in" } else { "outside" };
        let address = cluster.address(self.id);
        format!("{address} ({keys}, {position}, {place} the last sync set)")
    }
}

fn copy_of(cluster: &ClusterView, id: NodeId) -> CopyStatus {
    let member = cluster.members.get(&id);
    member.map(|it| it.inspection.copy).unwrap_or_default()
}

pub(super) fn has_keys(cluster: &ClusterView, id: NodeId) -> bool {
    copy_of(cluster, id).keys > 0
}

/// Orders copies before their replication offsets do, which a restart can reset. The stored position
/// counts only for a node that `is_excluded` from the sync set.
pub(super) fn rank(cluster: &ClusterView, id: NodeId, is_excluded: bool) -> impl Ord + use<> {
    let copy = copy_of(cluster, id);
    (copy.version.filter(|_| is_excluded), copy.keys > 0)
}

/// Returns the node with the newest copy, or `None` if the stored positions do not identify it.
fn newest(candidates: &[Candidate]) -> Option<NodeId> {
    let best = candidates
        .iter()
        .max_by_key(|it| (it.copy.version, it.was_member))?;
    let is_known = best.copy.version.is_some() && !candidates.iter().any(Candidate::is_unranked);
    is_known.then_some(best.id)
}

pub(super) fn no_provable_copy(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let owners = cluster.owners().map(|line| line.id);
    for primary in owners.filter(|id| lacks_successor(cluster, *id)) {
        let running = cluster.sync_nodes();
        let running = running.filter(|(id, _)| cluster.shard(*id) == primary);
        // A node that has just restarted may list an earlier set. The union omits no member.
        let set = BTreeSet::from_iter(running.clone().flat_map(|(_, status)| members(status)));
        let candidates = Vec::from_iter(running.map(|(id, _)| Candidate {
            id,
            copy: copy_of(cluster, id),
            was_member: set.contains(&id),
        }));
        let absent = Vec::from_iter(set.into_iter().filter(|id| cluster.sync(*id).is_none()));
        let first_choice = match absent.as_slice() {
            [] => "First wait a few seconds, in case the primary has just restarted".into(),
            absent => format!(
                "First restart {}, which may have all writes. If such a node has lost its \
                 nodes.conf, run SAVE on it, and keep the file for shoal import",
                names(cluster, absent)
            ),
        };
        let copies = Vec::from_iter(candidates.iter().map(|it| it.describe(cluster))).join("; ");
        let choice = match newest(&candidates) {
            Some(id) => format!(
                "To promote the newest of these, run: {}",
                cluster_command(cluster, id, "failover unclean")
            ),
            None => "There is no evidence of which copy is the newest. Compare their data files, \
                     prefer a node in the last sync set, and send it CLUSTER FAILOVER UNCLEAN"
                .into(),
        };
        findings.push(finding(
            Level::Error,
            &[primary],
            format!(
                "The shard of {} is stopped: no running node has a provably complete copy",
                cluster.address(primary)
            ),
            format!(
                "{first_choice}. If the shard stays down, back up each node's data files and \
                 promote one node, which can lose acknowledged writes. The running nodes are: \
                 {copies}. {choice}"
            ),
        ));
    }
}

/// Reports the shards that would stay down after a power loss. This is a note, because it applies to
/// the default options, with which `shoal doctor` must succeed.
pub(super) fn needs_operator(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let setting = |id, name| cluster.members.get(&id)?.settings.get(name);
    let promotes = |id| setting(id, "sync-promote-newest-copy") == Some("yes");
    let persists =
        |id| copy_of(cluster, id).has_aof || setting(id, "save").is_some_and(|it| !it.is_empty());
    let affected = owners(cluster).filter(|(primary, status)| {
        let mut running = cluster
            .replicas(*primary)
            .filter(|id| cluster.sync(*id).is_some());
        let recovers = promotes(*primary) && running.all(promotes) && members(status).any(persists);
        !recovers
            && !status.members.is_empty()
            && members(status).all(|id| copy_of(cluster, id).loses_proof_in_crash)
    });
    let primaries = Vec::from_iter(affected.map(|(id, _)| id));
    if !primaries.is_empty() {
        let durable = "appendonly yes appendfsync always no-appendfsync-on-rewrite no";
        let lossy = "appendonly yes sync-promote-newest-copy yes";
        findings.push(finding(
            Level::Note,
            &primaries,
            format!(
                "After a power loss of all their nodes, these shards need an operator: {}",
                names(cluster, &primaries)
            ),
            format!(
                "To recover from future power losses automatically, run: {}. If such a recovery \
                 may lose the last writes, run instead: {}",
                set_options(cluster, durable),
                set_options(cluster, lossy)
            ),
        ));
    }
}
