//! Rate limiting of the cluster views (snapshots of the nodes and the slot map) that are sent to
//! the data plane.
//!
//! A view describes every node, so building one per change is costly when hundreds of nodes fail or
//! recover. In a large cluster, changes to other shards are therefore batched. Redirections are
//! then briefly out of date, as they would be if the bus packet had arrived later. Changes to the
//! slots that this node serves are never delayed.

use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_slots::{ClusterState, Instant, NodeId, Role};

/// The minimum number of nodes at which updates of the data plane's cluster view are batched.
const LARGE_CLUSTER: usize = 64;
/// The maximum delay before the data plane learns of a change to another shard.
const DELAY_MAX: Duration = Duration::from_millis(100);
/// Replaces [`DELAY_MAX`] while the cluster is down. The data plane may then learn of changes to
/// nodes and slots later, because clients mostly get errors instead of redirections anyway.
const DELAY_MAX_WHILE_DOWN: Duration = Duration::from_millis(500);

/// Rate-limits the cluster views (snapshots of the nodes and the slot map) sent to the data plane.
#[derive(Debug, Default)]
pub(super) struct ViewPacer {
    /// This node's role and slots and the cluster state, as last sent to the data plane. Changes to
    /// these are sent without delay.
    sent: Option<OwnState>,
    next: Instant,
    is_stale: bool,
}

#[derive(Debug, Eq, PartialEq)]
struct OwnState {
    state: ClusterState,
    role: Role,
    primary: NodeId,
    /// A hash of the set of slots that this node's shard owns, used to detect changes.
    slots: u64,
}

impl OwnState {
    /// Captures this node's role, its shard's slots and the cluster state.
    ///
    /// Returns `None` if the cluster is small, or if a slot is migrating or importing. In those
    /// cases, every change must be sent to the data plane without delay.
    fn of(gossip: &Gossip) -> Option<Self> {
        let me = gossip.myself();
        let primary = me.primary.unwrap_or(me.id);
        let moves = gossip
            .migrating()
            .chain(gossip.importing())
            .next()
            .is_some();
        (gossip.nodes().len() >= LARGE_CLUSTER && !moves).then(|| Self {
            state: gossip.state(),
            role: me.role,
            primary,
            slots: gossip.slots_digest_of(&primary),
        })
    }
}

impl ViewPacer {
    /// Records that the nodes or the slot map have changed. Returns whether the data plane must be
    /// updated immediately.
    pub(super) fn changed(&mut self, now: Instant, gossip: &Gossip) -> bool {
        self.is_stale = true;
        self.next <= now || self.sent.is_none() || self.sent != OwnState::of(gossip)
    }

    /// Returns `true` if the caller must now send the data plane a new snapshot of the nodes and
    /// the slot map. That snapshot is recorded as sent, which starts a new rate-limit interval.
    pub(super) fn take(&mut self, now: Instant, gossip: &Gossip) -> bool {
        if self.is_stale {
            let pause = match gossip.state() {
                ClusterState::Ok => DELAY_MAX,
                ClusterState::Fail => DELAY_MAX_WHILE_DOWN,
            };
            (self.sent, self.next) = (OwnState::of(gossip), now + pause);
        }
        core::mem::take(&mut self.is_stale)
    }

    /// Returns the time at which to send delayed node and slot map changes to the data plane, or
    /// `None` if there are none.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.is_stale.then_some(self.next)
    }
}

#[cfg(test)]
mod tests {
    use shoal_gossip::Config;
    use shoal_gossip::nodes_conf::NodesConf;
    use shoal_slots::Now;

    use super::*;

    fn cluster(nodes: usize, my_slots: &str) -> Gossip {
        let line = |n| match n {
            1 => format!("{n:040} 10.0.0.1:1@2 myself,master - 0 0 1 connected {my_slots}\n"),
            _ => format!("{n:040} 10.0.0.2:{n}@2 master - 0 0 {n} connected\n"),
        };
        let text: String = (1..=nodes).map(line).collect();
        let conf = NodesConf::parse(&(text + "vars currentEpoch 0 lastVoteEpoch 0\n")).unwrap();
        Gossip::restore(Config::new(1, 2), conf, 1, Now::default()).unwrap()
    }

    #[test]
    fn large_cluster_applies_routing_changes_at_once_only_if_they_affect_the_local_shard() {
        let now = Instant::ORIGIN;
        for (nodes, slots, waits) in [(64, "0-9", true), (64, "0-8", false), (63, "0-9", false)] {
            let (mut pacer, before) = (ViewPacer::default(), cluster(nodes, "0-9"));
            assert!(pacer.changed(now, &before) && pacer.take(now, &before));
            assert_eq!(pacer.deadline(), None);
            assert_eq!(pacer.changed(now, &cluster(nodes, slots)), !waits);
            assert_eq!(pacer.deadline(), Some(now + DELAY_MAX_WHILE_DOWN));
        }
    }
}
