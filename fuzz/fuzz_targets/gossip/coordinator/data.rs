//! A model of one node's data plane with synchronous replication. Resyncs and disks are instant.

use std::collections::BTreeMap;

use shoal_coordinator::{Coordinator, LocalCopy};
use shoal_slots::{Incarnation, Instant, NodeId, Now, ReplOffset};

use super::replication::{SyncIdentity, SyncNode};
use super::stream::{Clients, Stream};
use super::sync_driver::SyncDriver;

/// The data with which a node restarts.
#[derive(Clone, Copy, Eq, PartialEq)]
pub enum Recovery {
    /// All data, and the incarnation.
    Proven,
    /// All data.
    Unproven,
    /// The data before the last write.
    Outdated,
    /// All data, but not its copy version.
    Unversioned,
    Nothing,
}

#[derive(Clone, Default)]
pub struct DataPlane {
    pub stream: Stream,
    /// `sync-promote-newest-copy`
    pub promotes_newest_copy: bool,
    /// `None` while synchronous replication is off.
    pub driver: Option<SyncDriver>,
    is_unversioned: bool,
    /// The number of drivers so far, from which their incarnations are derived.
    drivers: u64,
    /// The incarnation of the previous process, if the data proves it.
    proven: Option<Incarnation>,
    /// The connected replicas, and the last offset that each has acknowledged.
    replicas: BTreeMap<NodeId, (SyncIdentity, ReplOffset)>,
    /// The incarnation and the copy that the coordinator knows.
    reported: (Option<Incarnation>, Option<LocalCopy>),
}

impl DataPlane {
    pub fn incarnation(&self) -> Option<Incarnation> {
        self.driver.as_ref()?.node.electable()
    }

    pub fn restart(&mut self, recovery: Recovery) {
        self.proven = self.incarnation().filter(|_| recovery == Recovery::Proven);
        (self.driver, self.reported) = (None, (None, None));
        self.replicas.clear();
        match recovery {
            Recovery::Proven | Recovery::Unproven => {}
            Recovery::Outdated => self.stream.lose_last_write(),
            Recovery::Unversioned => self.is_unversioned = true,
            Recovery::Nothing => self.stream = Stream::default(),
        }
    }

    pub fn execute(&mut self, clients: &mut Clients, is_write: bool) {
        if let Some(driver) = &mut self.driver {
            driver.execute(&mut self.stream, clients, is_write);
        }
    }

    /// Sends the stream to a replica and receives its acknowledgment, if this node grants a resync.
    pub fn feed(&mut self, now: Instant, replica: &mut Self) {
        let Some(follower) = &mut replica.driver else {
            return;
        };
        let (identity, end) = (follower.node.identity(true), self.stream.end());
        let known = self.replicas.get(&identity.node);
        let is_connected = known.is_some_and(|(it, _)| *it == identity);
        if !is_connected {
            self.disconnect(now, &identity.node);
        }
        let Some(driver) = &mut self.driver else {
            return;
        };
        if !is_connected && !driver.accept(now, &identity, end) {
            return;
        }
        if !self.stream.starts_with(&replica.stream) {
            follower.node.begin_resync();
            follower.node.finish_resync();
        }
        (replica.stream, replica.is_unversioned) = (self.stream.clone(), false);
        if self.replicas.insert(identity.node, (identity, end)) != Some((identity, end)) {
            driver.acknowledge(now, &identity, end, end);
        }
    }

    pub fn disconnect(&mut self, now: Instant, replica: &NodeId) {
        if let Some(((identity, _), driver)) =
            self.replicas.remove(replica).zip(self.driver.as_mut())
        {
            driver.disconnect(now, &identity);
        }
    }

    /// Follows the coordinator's view, and commits. Returns whether the coordinator has received an
    /// input, so that its outputs must be drained again.
    pub fn advance(
        &mut self,
        now: Now,
        coordinator: &mut Coordinator,
        clients: &mut Clients,
    ) -> bool {
        let proven = self.proven.take();
        let Some(shard) = coordinator.sync_view().and_then(|it| it.shard.as_ref()) else {
            self.driver = None;
            self.replicas.clear();
            return self.report(now, coordinator);
        };
        let gossip = coordinator.gossip();
        let driver = self.driver.get_or_insert_with(|| {
            self.drivers += 1;
            let incarnation = Incarnation(self.drivers << 32);
            let mut node = SyncNode::new(gossip.my_id(), incarnation, shard.clone());
            node.restore(proven.unwrap_or(incarnation));
            SyncDriver::new(node)
        });
        if driver.node.shard() != shard {
            driver.node.handle_shard(now.instant, shard.clone());
        }
        if driver.update_role(now.instant, gossip.myself().is_primary()) {
            self.replicas.clear();
        }
        if let Some(set) = driver.node.set_mut() {
            set.set_suspects(|node| gossip.node(node).is_some_and(|it| !it.is_alive()));
        }
        driver.append_marker(now.instant, &mut self.stream);
        let end = self.stream.end();
        driver.commit(now.instant, (end, end), clients);
        let request = driver.poll_request();
        let has_reported = self.report(now, coordinator);
        let request =
            request.map(|(revision, it)| coordinator.handle_sync_request(now, revision, it));
        has_reported || request.is_some()
    }

    /// Passes the incarnation and the copy to the coordinator. Returns `false` if it has them.
    fn report(&mut self, now: Now, coordinator: &mut Coordinator) -> bool {
        let report = (self.incarnation(), self.local_copy());
        let is_new = std::mem::replace(&mut self.reported, report) != report;
        if is_new {
            coordinator.set_incarnation(now, report.0);
            coordinator.set_local_copy(now, report.1);
        }
        is_new
    }

    fn local_copy(&self) -> Option<LocalCopy> {
        let shard = self.driver.as_ref()?.node.shard();
        let mut copy = LocalCopy::default();
        copy.vacancy = shard.epoch;
        copy.incarnation = self.incarnation();
        copy.version = self.stream.version().filter(|_| !self.is_unversioned);
        copy.is_empty = self.stream.writes().next().is_none();
        copy.is_eligible = true;
        (shard.is_vacant && self.promotes_newest_copy).then_some(copy)
    }
}
