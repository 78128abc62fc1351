//! Checks for unserved slots, open slots and disagreement about slot owners.

use core::time::Duration;

use shoal_gossip::nodes_conf::SlotMark;
use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId, SlotSet};

use super::{Findings, cli, finding, names, plural};
use crate::cluster_view::ClusterView;
use crate::member::is;
use crate::message::Level;

/// Grace period after a slot changes its owner, during which nodes may disagree about the owner
/// without causing a warning.
const CONVERGENCE_TIME: Duration = Duration::from_secs(3);

pub(super) fn without_owner(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    let mut owned = SlotSet::new();
    for line in picture.owners() {
        owned.union_with(&line.slots);
    }
    if !owned.is_full() {
        let missing = SlotSet::full().difference(&owned);
        let (count, any) = (missing.len(), picture.lines.keys().next());
        let address = any.map(|id| picture.address(*id)).unwrap_or_default();
        findings.push(finding(
            Level::Error,
            &[],
            format!(
                "{} no owner: {}",
                plural(count, "slot has", "slots have"),
                short(&missing)
            ),
            format!("To assign the slots to primaries, run: redis-cli --cluster fix {address}"),
        ));
    }
}

pub(super) fn of_failed_primaries(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    for line in picture.owners().filter(|line| is(line, NodeFlags::FAIL)) {
        let address = picture.address(line.id);
        let replicas: Vec<NodeId> = picture.replicas(line.id).collect();
        let alive = replicas.iter().find(|id| picture.silence(**id).is_none());
        let advice = match alive {
            Some(replica) => {
                let cli = cli(picture, *replica);
                format!(
                    "Restart the primary. If automatic failover does not happen, '{cli} cluster \
                     info' may show the reason, and '{cli} cluster failover force' promotes the \
                     replica"
                )
            }
            None => "Restart the primary: no replica is available for failover".into(),
        };
        findings.push(finding(
            Level::Error,
            &[line.id],
            format!(
                "{} not served because primary {address} has failed: {}",
                plural(line.slots.len(), "slot is", "slots are"),
                short(&line.slots)
            ),
            advice,
        ));
    }
}

pub(super) fn refused(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    if picture.refuses {
        findings.push(finding(
            Level::Error,
            &[],
            "The cluster is down (cluster_state:fail)".into(),
            "The cluster recovers when every slot has a working primary and a majority of the \
             primaries is reachable. With 'cluster-require-full-coverage no', only commands for \
             the unserved slots fail",
        ));
    }
}

pub(super) fn open(picture: &ClusterView, _: Instant, findings: &mut Findings) {
    for (id, member) in &picture.members {
        let marks = member.view.iter().flat_map(|view| &view.marks);
        let (mut leaving, mut coming) = (SlotSet::new(), SlotSet::new());
        for mark in marks {
            match mark {
                SlotMark::Migrating { slot, .. } => leaving.insert(*slot),
                SlotMark::Importing { slot, .. } => coming.insert(*slot),
            };
        }
        let address = picture.address(*id);
        let fix = format!("redis-cli --cluster fix {address}");
        let finish = format!("If no resharding is in progress, finish the migration: {fix}");
        // An interrupted atomic migration (`CLUSTER MIGRATESLOTS`) can leave stale copies of keys
        // on the importing node. `redis-cli --cluster fix` would make those copies live, and so
        // restore keys that were deleted since. The advice therefore differs for importing slots.
        let discard_or_finish = format!(
            "If CLUSTER MIGRATESLOTS was interrupted, the keys here are stale copies: send CLUSTER \
             FLUSHSLOT and CLUSTER SETSLOT ... STABLE for each slot to the primary of this shard. \
             Only if a key-by-key migration was interrupted, finish it: {fix}"
        );
        for (slots, what, advice) in [
            (leaving, "migrating", finish),
            (coming, "importing", discard_or_finish),
        ] {
            if !slots.is_empty() {
                findings.push(finding(
                    Level::Warning,
                    &[*id],
                    format!(
                        "{address} has open slots in the {what} state: {}",
                        short(&slots)
                    ),
                    advice,
                ));
            }
        }
    }
}

pub(super) fn disagreement(picture: &ClusterView, now: Instant, findings: &mut Findings) {
    if picture
        .changed
        .is_some_and(|changed| now < changed + CONVERGENCE_TIME)
    {
        return;
    }
    // Ignore `CLUSTER NODES` replies that were fetched before the grace period ended. Such a reply
    // may predate the moment at which the node learned of the last change of owner.
    let since = picture.changed.map(|changed| changed + CONVERGENCE_TIME);
    let views = picture.members.iter().filter_map(|(id, member)| {
        let view = member.view.as_ref()?;
        since
            .is_none_or(|since| view.at >= since)
            .then_some((id, &view.owners))
    });
    let views: Vec<_> = views.collect();
    if views.windows(2).all(|pair| pair[0].1 == pair[1].1) {
        return;
    }
    let count = |owners| views.iter().filter(|(_, others)| *others == owners).count();
    let Some((_, common)) = views.iter().max_by_key(|(_, owners)| count(*owners)) else {
        return;
    };
    let odd = views.iter().filter(|(_, owners)| owners != common);
    let odd: Vec<NodeId> = odd.map(|(id, _)| **id).collect();
    if !odd.is_empty() {
        let one = odd.first().map(|id| cli(picture, *id)).unwrap_or_default();
        findings.push(finding(
            Level::Warning,
            &odd,
            format!(
                "Slot owners or config epochs on {} differ from those on most nodes",
                names(picture, &odd)
            ),
            format!(
                "Nodes normally agree within seconds. If the difference persists, check '{one} \
                 cluster nodes' and whether the cluster bus ports are reachable"
            ),
        ));
    }
}

/// Formats slots as at most four ranges.
fn short(slots: &SlotSet) -> String {
    let text = slots.to_string();
    let mut ranges = text.split(' ');
    let first = ranges.by_ref().take(4).collect::<Vec<_>>().join(" ");
    match ranges.count() {
        0 => first,
        _ => format!("{first} …"),
    }
}
