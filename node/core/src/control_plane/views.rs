//! When the data plane gets a new view.
//!
//! A view describes every node, and where hundreds fail or come back each of them is a change. So in a large cluster news of other
//! shards share a view: until it comes, clients are redirected as if the packet had been a little later. What decides whether this
//! node serves a slot never waits.

use core::time::Duration;

use shoal_gossip::Gossip;
use shoal_slots::{ClusterState, Instant, NodeId, Role};

/// With fewer nodes every change makes a view.
const LARGE_CLUSTER: usize = 64;
/// How long news of other shards wait at most.
const PAUSE: Duration = Duration::from_millis(100);
/// The same while the cluster is down: clients get an error then, and hardly a redirection.
const PAUSE_WHILE_DOWN: Duration = Duration::from_millis(500);

/// See the module.
#[derive(Debug, Default)]
pub(super) struct ViewPacer {
    /// What the last view said of this node.
    told: Option<OwnPart>,
    next: Instant,
    is_stale: bool,
}

#[derive(Debug, Eq, PartialEq)]
struct OwnPart {
    state: ClusterState,
    role: Role,
    primary: NodeId,
    /// A digest of the slots of this shard.
    slots: u64,
}

impl OwnPart {
    /// `None` where no news may wait.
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
    /// The cluster has changed. Returns whether a view is to be made at once.
    pub(super) fn changed(&mut self, now: Instant, gossip: &Gossip) -> bool {
        self.is_stale = true;
        self.next <= now || self.told.is_none() || self.told != OwnPart::of(gossip)
    }

    /// Returns whether there are news, which count as told from now on.
    pub(super) fn take(&mut self, now: Instant, gossip: &Gossip) -> bool {
        if self.is_stale {
            let pause = match gossip.state() {
                ClusterState::Ok => PAUSE,
                ClusterState::Fail => PAUSE_WHILE_DOWN,
            };
            (self.told, self.next) = (OwnPart::of(gossip), now + pause);
        }
        core::mem::take(&mut self.is_stale)
    }

    /// When news that wait have to be told.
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
    fn only_news_of_other_shards_in_a_large_cluster_wait() {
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
