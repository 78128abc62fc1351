//! The conditions for which operations wait.

use std::collections::BTreeMap;

use shoal_config::options;
use shoal_gossip::{Gossip, Peer};
use shoal_observer::Info;
use shoal_sim::World;
use shoal_slots::{ClusterState, Incarnation, SLOT_COUNT};

use crate::driver::Check;
use crate::topology::{Topology, no_replica};
use crate::{Error, ErrorKind, Node, request};

/// Checks whether the nodes have settled after an operation.
///
/// A rule may require only what the nodes can achieve without a further operation. A node that
/// cannot reach a majority, for example, has settled although it serves nothing.
pub(crate) struct Convergence<'a> {
    topology: Topology<'a>,
    /// The `INFO` of each active node that is standalone or replicates synchronously.
    infos: BTreeMap<Node, Info>,
}

impl<'a> Convergence<'a> {
    pub(crate) fn new(world: &'a mut World, nodes: &'a [Node]) -> Self {
        let topology = Topology::new(world, nodes);
        let active = topology.active_nodes().map(|(node, _)| node);
        let needs_info = |node: &Node| topology.is_standalone() || topology.has_sync_sets(*node);
        let asked: Vec<Node> = active.filter(needs_info).collect();
        let infos = asked.into_iter().filter_map(|node| {
            let reply = request::send_now(world, node, &["INFO", "replication", "persistence"])?;
            Some((node, Info::new(String::from_utf8_lossy(reply.as_bytes()?))))
        });
        Self {
            infos: infos.collect(),
            topology: Topology::new(world, nodes),
        }
    }

    /// Returns the node that serves the shard of `old` in its place, once the cluster has
    /// converged.
    pub(crate) fn check_replaced(&self, old: Node) -> Result<Check<Node>, Error> {
        let topology = self.topology;
        topology.member(old)?;
        if topology.is_standalone() {
            return Err(ErrorKind::InvalidState.error(
                "a standalone server has no automatic failover; call failover while the primary \
                 runs, or use Builder::sentinel instead of Builder::standalone",
            ));
        }
        let shares_shard = |view: &Gossip| {
            let mut peers = view.nodes();
            peers.any(|peer| peer.address.port == old.port && peer.shard == view.my_shard())
        };
        let others = topology.active_nodes().filter(|(node, _)| *node != old);
        let mut shard: Vec<_> = others.filter(|(_, view)| shares_shard(view)).collect();
        let Some(&(_, any_view)) = shard.first() else {
            return Err(no_replica(old));
        };
        shard.extend(topology.running(old).ok().map(|view| (old, view)));
        // A replaced primary on the other side of a partition still claims its role, with a lower
        // config epoch. That primary is `old`, or one that `old` has replaced earlier.
        let known = shard.iter().flat_map(|(_, view)| view.nodes());
        let primaries = known.filter(|it| it.is_primary() && it.shard == any_view.my_shard());
        let newest = primaries.map(|peer| peer.config_epoch).max();
        let is_newest = |me: &Peer| me.is_primary() && Some(me.config_epoch) == newest;
        let new = shard.iter().find(|(_, view)| is_newest(view.myself()));
        Ok(match new.filter(|(node, _)| *node != old) {
            Some(&(new, _)) => (self.check_converged())
                .and_then(|()| self.check_left_sync_set(old, new))
                .and_then(|()| self.check_cut_off_sentinels(new))
                .map(|()| new),
            None => Err(format!(
                "no replica has won an election, which needs {old} to be unreachable and {}",
                match any_view.authority().voters() {
                    None =>
                        "a majority of the primaries to be reachable; with fewer than three \
                         shards, call Builder::voters",
                    Some(_) if shard.iter().any(|(it, _)| topology.has_sync_sets(*it)) =>
                        "a member of its sync set to reach a majority of the voters",
                    Some(_) => "a replica to reach a majority of the voters",
                }
            )),
        })
    }

    /// Checks that the writes of `primary` do not wait for the unreachable `old`, unless the sync
    /// set cannot spare a member.
    fn check_left_sync_set(&self, old: Node, primary: Node) -> Check<()> {
        let topology = self.topology;
        let is_awaited = topology.sync_entry(primary).is_some_and(|entry| {
            old.id.is_some_and(|id| entry.members.contains_key(&id))
                && entry.members.len() > topology.min_sync_replicas(primary) + 1
        });
        if is_awaited && !topology.can_reach(primary, old) {
            return Err(format!("{old} is still in the sync set of {primary}"));
        }
        Ok(())
    }

    /// Checks that no Sentinel port on the other side of a partition from `primary` still presents
    /// an earlier primary as available.
    fn check_cut_off_sentinels(&self, primary: Node) -> Check<()> {
        let topology = self.topology;
        let is_misleading = |(node, view): &(Node, &Gossip)| {
            node.sentinel_port.is_some()
                && !topology.can_reach(*node, primary)
                && !topology.reaches_majority(*node, view)
                && view.state() == ClusterState::Ok
        };
        match topology.active_nodes().find(is_misleading) {
            Some((node, _)) => Err(format!("{node} has not detected the partition")),
            None => Ok(()),
        }
    }

    /// Checks that each active node is up to date with all nodes that it can reach.
    pub(crate) fn check_converged(&self) -> Check<()> {
        for (node, view) in self.topology.active_nodes() {
            if self.info(node, "loading") == Some("1") {
                return Err(format!("{node} is loading its data"));
            }
            if self.topology.is_standalone() {
                self.check_replication(node)?;
            } else {
                self.check_cluster_node(node, view)?;
            }
        }
        Ok(())
    }

    fn check_cluster_node(&self, node: Node, view: &Gossip) -> Check<()> {
        let has_majority = self.topology.reaches_majority(node, view);
        let mut served_slots = 0;
        for (other, own_view) in self.topology.reachable(node) {
            let actual = own_view.myself();
            // The peer is unknown after `CLUSTER FORGET` or `CLUSTER RESET`.
            let Some(peer) = view.node(&actual.id) else {
                continue;
            };
            if has_majority && self.has_older_record(node, other) {
                return Err(format!("{node} has an older cluster record than {other}"));
            }
            if peer.primary != actual.primary
                || view.slots_digest_of(&peer.id) != own_view.slots_digest_of(&peer.id)
            {
                return Err(format!("{node} has an outdated role or slots for {other}"));
            }
            if self.is_stopped(other, own_view) {
                continue;
            }
            if !peer.is_alive() {
                return Err(format!("{node} flags {other} as failing"));
            }
            let is_link_up = |it: &Peer| it.sentinel.as_ref().map(|status| status.is_link_up);
            if view.myself().primary == Some(peer.id) {
                self.check_replication(node)?;
                // `CLUSTER FAILOVER` needs this link, which can come up after the replication link.
                if !view.is_connected_to(peer) {
                    return Err(format!("{node} has no cluster bus link to {other}"));
                }
                // A node's Sentinel status follows the state of its link with a delay.
                if is_link_up(view.myself()) == Some(false) {
                    return Err(format!("{node} has not announced that its link is up"));
                }
            }
            if is_link_up(peer) != is_link_up(actual) {
                return Err(format!(
                    "{node} has an outdated Sentinel status for {other}"
                ));
            }
            served_slots += view.slot_count_of(&peer.id);
        }
        if !has_majority {
            return Ok(());
        }
        if served_slots == usize::from(SLOT_COUNT) && view.state() != ClusterState::Ok {
            return Err(format!("{node} reports cluster_state:fail"));
        }
        self.check_sync_set(node, view)
    }

    /// Checks that `node` has caught up, if it is a replica that can reach its primary.
    fn check_replication(&self, node: Node) -> Check<()> {
        let (topology, world) = (self.topology, self.topology.world);
        let primary = topology.primary_of_replica(node);
        let Some(primary) = primary.filter(|primary| topology.can_reach(node, *primary)) else {
            return Ok(());
        };
        let offset = |node: Node| Some(world.data(node.host)?.replication_status().offset);
        if world.is_in_sync(node.host) && offset(node) == offset(primary) {
            return Ok(());
        }
        Err(format!(
            "{node} has not caught up with its primary, {primary}"
        ))
    }

    fn has_older_record(&self, node: Node, other: Node) -> bool {
        let records = self.topology.record(node).zip(self.topology.record(other));
        records.is_some_and(|(own, other)| {
            own.id() == other.id() && own.stamp().version < other.stamp().version
        })
    }

    /// Checks that the sync set of `primary` has all eligible replicas that it can reach, and that
    /// the primary commits writes if these are enough.
    fn check_sync_set(&self, primary: Node, view: &Gossip) -> Check<()> {
        let topology = self.topology;
        if topology.sync_entry(primary).is_none() || self.is_stopped(primary, view) {
            return Ok(());
        }
        let mut replicas = topology.replicas_of(primary);
        replicas.retain(|it| {
            topology.can_reach(primary, *it) && self.info(*it, "sync_eligible") != Some("0")
        });
        let has_joined = |replica: Node| {
            self.is_member(replica, primary) && self.info(replica, "sync_state") == Some("member")
        };
        if let Some(replica) = replicas.iter().find(|it| !has_joined(**it)) {
            return Err(format!("{replica} is not in the sync set of {primary}"));
        }
        let has_enough = replicas.len() >= topology.min_sync_replicas(primary);
        match self.info(primary, "sync_state").unwrap_or("unknown") {
            "ok" => Ok(()),
            "starting" | "too-few-replicas" if !has_enough => Ok(()),
            state => Err(format!("{primary} reports sync_state:{state}")),
        }
    }

    /// Returns whether `primary` awaits a promotion that no node of its side can get. Such a
    /// primary serves neither clients nor replicas.
    fn is_stopped(&self, primary: Node, view: &Gossip) -> bool {
        let topology = self.topology;
        let entry = topology.sync_entry(primary);
        let awaits_promotion = self.info(primary, "sync_state") == Some("awaiting-promotion");
        let Some(entry) = entry.filter(|_| awaits_promotion) else {
            return false;
        };
        let members = || {
            let reachable = topology.reachable(primary);
            let members = reachable.filter(|(_, view)| entry.members.contains_key(&view.my_id()));
            members.map(|(node, _)| node)
        };
        let promotes_own_copy = |node: Node| {
            let config = topology.config(node);
            config.is_some_and(|it| it.read(options::SYNC_PROMOTE_NEWEST_COPY))
                && self.info(node, "copy_epoch").is_some()
        };
        let has_candidate = entry.members.is_empty()
            || members().any(|node| self.is_member(node, primary))
            || members().count() == entry.members.len() && members().any(promotes_own_copy);
        !(has_candidate && topology.reaches_majority(primary, view))
    }

    /// Returns whether the sync set of `primary` has `node` with its current copy of the data.
    fn is_member(&self, node: Node, primary: Node) -> bool {
        let is_member = || {
            let incarnation = Incarnation::parse(self.info(node, "sync_incarnation")?.as_bytes())?;
            let id = self.topology.world.id_of(node.host)?;
            Some(
                self.topology
                    .sync_entry(primary)?
                    .contains(&id, incarnation),
            )
        };
        is_member() == Some(true)
    }

    fn info(&self, node: Node, field: &str) -> Option<&str> {
        self.infos.get(&node)?.get(field)
    }
}
