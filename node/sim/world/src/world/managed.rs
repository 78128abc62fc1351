//! Machines that run managed nodes, and queries of their managers.

use bytes::BytesMut;
use rand_core::Rng;
use shoal_acl::{NodeClaim, NodeLogin};
use shoal_config::options::CLUSTER_AUTH_SECRET;
use shoal_resp::{Decoder, Frame, Limits};
use shoal_simnet::HostId;

use super::World;
use super::connection::encode;
use crate::disk::Disk;
use crate::node::{Node, SentCommand};

impl World {
    /// Adds a stopped machine with an empty disk.
    #[doc(hidden)]
    pub fn add_machine(&mut self) -> HostId {
        let (host, conf) = (HostId(self.options.nodes), &self.options.conf);
        let node = Node::new(host, self.rng.next_u64(), Disk::default(), conf);
        self.nodes.push(node);
        self.options.nodes += 1;
        host
    }

    /// Returns the hosts whose node has been started at least once.
    pub(crate) fn used_hosts(&self) -> impl Iterator<Item = HostId> {
        let used = self.nodes.iter().filter(|node| node.starts > 0);
        used.map(|node| node.host)
    }

    /// Returns the hosts whose node is running.
    #[doc(hidden)]
    pub fn running_hosts(&self) -> impl Iterator<Item = HostId> {
        let running = self.nodes.iter().filter(|node| node.process.is_some());
        running.map(|node| node.host)
    }

    /// Returns the password of `shoal-node` on a running node that has a cluster secret.
    #[doc(hidden)]
    pub fn node_password(&self, host: HostId) -> Option<String> {
        let secret = self.data(host)?.config().read(CLUSTER_AUTH_SECRET)?;
        Some(NodeLogin::new(secret.as_ref()).sign(NodeClaim::Password(None)))
    }

    /// Returns a field that a node's manager adds to `CLUSTER INFO`.
    #[doc(hidden)]
    pub fn manager_field(&self, host: HostId, name: &str) -> Option<&str> {
        let process = self.node(host)?.process.as_ref()?;
        process.manager.as_ref()?.field(name)
    }

    /// Returns the last topology commands that a node's manager has sent since the previous call.
    #[doc(hidden)]
    pub fn take_manager_commands(&mut self, host: HostId) -> Vec<SentCommand> {
        let process = self.node_mut(host).and_then(|node| node.process.as_mut());
        let manager = process.and_then(|process| process.manager.as_mut());
        manager.map_or_else(Vec::new, |it| it.sent.drain(..).collect())
    }

    /// Returns the number of operations that have changed a machine's current disk.
    #[doc(hidden)]
    pub fn disk_changes(&self, host: HostId) -> u64 {
        self.node(host).map_or(0, |node| node.disk.changes)
    }

    /// Returns the number of operations that have removed, replaced or shortened a machine's files.
    #[doc(hidden)]
    pub fn disk_replacements(&self, host: HostId) -> u64 {
        self.node(host).map_or(0, |node| node.disk.replacements)
    }

    /// Returns the number of syncs on a machine's current disk.
    #[doc(hidden)]
    pub fn disk_syncs(&self, host: HostId) -> u64 {
        self.node(host).map_or(0, |node| node.disk.syncs)
    }

    /// Sends a command that needs no login, and returns its reply if that arrives at once.
    #[doc(hidden)]
    pub fn inspect(&mut self, host: HostId, words: &[&str]) -> Option<Frame> {
        let connection = self.connect_internal(host)?;
        self.send(connection, &encode(words));
        let mut input = BytesMut::from(&self.receive(connection)[..]);
        self.disconnect(connection);
        Decoder::new(Limits::default()).decode(&mut input).ok()?
    }

    /// Returns whether a node counts as a member, knows exactly `members` nodes, and has its data.
    #[doc(hidden)]
    pub fn is_full_member(&self, host: HostId, members: usize) -> bool {
        self.manager_field(host, "cluster_membership") == Some("member")
            && (self.manager_field(host, "cluster_refusing_clients")).is_none()
            && (self.gossip(host)).is_some_and(|gossip| gossip.nodes().len() == members)
            && self.is_in_sync(host)
    }

    /// Returns whether the running nodes are the only members of a healthy cluster, in which each
    /// has a shard, and the autopilot is idle.
    #[doc(hidden)]
    pub fn is_settled(&self) -> bool {
        let count = self.running_hosts().count();
        let is_idle = |host| self.manager_field(host, "cluster_autopilot") == Some("idle");
        let is_placed = |host| {
            let is_replica = self
                .gossip(host)
                .is_some_and(|it| !it.myself().is_primary());
            let has_replica = || self.replicas().any(|(_, primary)| primary == host);
            self.is_full_member(host, count)
                && (is_replica || self.owns_slots(host) || has_replica())
        };
        self.running_hosts().any(is_idle)
            && self.running_hosts().all(is_placed)
            && self.is_healthy()
    }
}
