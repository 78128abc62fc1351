//! Rate limiting of the cluster views sent to the data plane.
//!
//! A view describes every node, so building one per change is costly when hundreds of nodes fail or
//! recover. In a large cluster, changes to other shards are therefore batched, which delays
//! redirections as a slower packet would. Changes to the slots that this node serves never wait.

use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_slots::{ClusterState, Instant, NodeId, Role};

/// The node count from which changes are batched.
const LARGE_CLUSTER: usize = 64;
/// Maximum delay of a change to another shard.
const PAUSE: Duration = Duration::from_millis(100);
/// Maximum delay while the cluster is down, when clients mostly get errors, not redirections.
const PAUSE_WHILE_DOWN: Duration = Duration::from_millis(500);

/// Decides when to send the next view.
#[derive(Debug, Default)]
pub(super) struct ViewPacer {
    /// This node's state in the last view.
    sent: Option<OwnState>,
    next: Instant,
    is_stale: bool,
}

#[derive(Debug, Eq, PartialEq)]
struct OwnState {
    state: ClusterState,
    role: Role,
    primary: NodeId,
    /// A digest of the slots of this shard.
    slots: u64,
}

impl OwnState {
    /// Returns `None` if nothing may be delayed: in a small cluster, or while a slot is open.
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
    /// Records a cluster change. Returns whether a view must be sent immediately.
    pub(super) fn changed(&mut self, now: Instant, gossip: &Gossip) -> bool {
        self.is_stale = true;
        self.next <= now || self.sent.is_none() || self.sent != OwnState::of(gossip)
    }

    /// Returns whether a view is pending, and marks it as sent.
    pub(super) fn take(&mut self, now: Instant, gossip: &Gossip) -> bool {
        if self.is_stale {
            let pause = match gossip.state() {
                ClusterState::Ok => PAUSE,
                ClusterState::Fail => PAUSE_WHILE_DOWN,
            };
            (self.sent, self.next) = (OwnState::of(gossip), now + pause);
        }
        core::mem::take(&mut self.is_stale)
    }

    /// Returns the time at which the pending view is due.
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
    fn only_changes_to_other_shards_in_large_cluster_are_delayed() {
        let now = Instant::ORIGIN;
        for (nodes, slots, waits) in [(64, "0-9", true), (64, "0-8", false), (63, "0-9", false)] {
            let (mut pacer, before) = (ViewPacer::default(), cluster(nodes, "0-9"));
            assert!(pacer.changed(now, &before) && pacer.take(now, &before));
            assert_eq!(pacer.deadline(), None);
            assert_eq!(pacer.changed(now, &cluster(nodes, slots)), !waits);
            assert_eq!(pacer.deadline(), Some(now + PAUSE_WHILE_DOWN));
        }
    }
}
