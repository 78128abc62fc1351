//! Checks of whether the voters can decide on a failover, now and after another failure.

use shoal_slots::{Instant, NodeId};

use super::advice::by_autopilot;
use super::{Findings, finding, member_address, names, plural, responsive};
use crate::cluster_view::ClusterView;
use crate::message::Level;
use crate::message::voters::{VoterHealth, VoterMode};

/// Returns the voters that have this health.
fn with_health(cluster: &ClusterView, health: VoterHealth) -> Vec<NodeId> {
    let voters = cluster.voters.voters.iter();
    let voters = voters.filter(|voter| voter.health == health);
    voters.filter_map(|voter| voter.id.parse().ok()).collect()
}

/// Returns `true` if there are voters, but too few of them can vote.
pub(super) fn lacks_majority(cluster: &ClusterView) -> bool {
    let all = cluster.voter_ids().len();
    all > 0 && with_health(cluster, VoterHealth::Online).len() * 2 <= all
}

/// Returns the voters that cannot vote.
pub(super) fn missing(cluster: &ClusterView) -> Vec<NodeId> {
    let healths = [VoterHealth::Unreachable, VoterHealth::Lost];
    healths.map(|it| with_health(cluster, it)).concat()
}

pub(super) fn unavailable(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let all = cluster.voter_ids();
    let unreachable = with_health(cluster, VoterHealth::Unreachable);
    let lost = with_health(cluster, VoterHealth::Lost);
    let available = all.len().saturating_sub(missing(cluster).len());
    if let Some(first) = unreachable.first() {
        let replacement = by_autopilot(
            cluster,
            "Otherwise the autopilot moves their votes once other members can take them",
            format!(
                "To move a vote to a new node instead, run: shoal replace {} {} NEW",
                member_address(cluster),
                cluster.address(*first)
            ),
        );
        findings.push(finding(
            Level::Warning,
            &unreachable,
            format!("Unreachable voters: {}", names(cluster, &unreachable)),
            format!(
                "{available} of {} voters remain, and failover needs {}. Restart the nodes. \
                 {replacement}",
                all.len(),
                all.len() / 2 + 1,
            ),
        ));
    }
    if let Some(first) = lost.first() {
        findings.push(finding(
            Level::Warning,
            &lost,
            format!("Voters that lost their state: {}", names(cluster, &lost)),
            by_autopilot(
                cluster,
                "The autopilot restores or moves their votes",
                format!("To let such a node vote again, send CLUSTER ADDVOTER {first} to any node"),
            ),
        ));
    }
}

pub(super) fn count(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    let all = cluster.voter_ids();
    let (level, title) = match all.len() {
        0 => return,
        count @ (1 | 2) => (
            Level::Warning,
            format!(
                "With {}, no majority remains if one fails",
                plural(count, "voter", "voters")
            ),
        ),
        count if count.is_multiple_of(2) => (
            Level::Note,
            format!(
                "The number of voters is even: {count} survive no more failures than {}",
                count - 1
            ),
        ),
        _ => return,
    };
    let advice = by_autopilot(
        cluster,
        "The autopilot keeps three or five voters, if enough nodes are running",
        "Use three or five voters. CLUSTER ADDVOTER adds one, which may be an arbiter".into(),
    );
    findings.push(finding(level, &all, title, advice));
}

pub(super) fn enabling(cluster: &ClusterView, _: Instant, findings: &mut Findings) {
    if cluster.voters.mode == VoterMode::Enabling {
        findings.push(finding(
            Level::Warning,
            &[],
            "Voter mode is being enabled, and no failover is possible meanwhile".into(),
            "Every member must accept the voters. If this persists, check that all members are \
             running and can reach each other",
        ));
    }
}

/// Qualifies the advice about nodes that are down, if the voters have been reset. The lost voters
/// still have a majority among themselves, and can retake their slots.
pub(super) fn after_reset(cluster: &ClusterView, findings: &mut Findings) {
    if !responsive(cluster).any(|(_, member)| member.has_reset_voters) {
        return;
    }
    let is_down = |id: &String| id.parse().is_ok_and(|id| cluster.lines.is_flagged(id));
    for finding in findings
        .iter_mut()
        .filter(|it| it.nodes.iter().any(is_down))
    {
        finding.advice = format!(
            "The voters have been reset. Never restart a node that was down at that time, because \
             it can revert acknowledged writes: wipe its data and nodes.conf. If its shard still has \
             no primary, it may have the only copy, so keep its files. To finish the recovery, run \
             this command, and do what it asks: shoal failover {} --reset-voters. Other \
             advice to restart applies only to nodes that failed later. {}",
            super::member_address(cluster),
            finding.advice
        );
    }
}
