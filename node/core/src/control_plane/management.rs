//! The control plane's part of `cluster-managed`: it reports facts, and writes registers.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_config::info_fields::CLUSTER_MANUAL_CHANGES;
use shoal_coordinator::RequestId;
use shoal_coordinator::shoal_record::{Outcome, Phase, Record};
use shoal_gossip::wire::ClusterTag;
use shoal_slots::{ClusterView, Instant, NodeId};

use super::ControlPlane;
use super::admin::voter_health;
use crate::data_plane::LogLevel;
use crate::management::{NodeFacts, RegisterWrite, ToManager, good_time};
use crate::messages::{HEARTBEAT_INTERVAL_MAX, ToData};

/// Freezes that are less than this far apart count as one, because no packet may leave between them.
const RECOVERY_TIME: Duration = Duration::from_secs(1);

/// The state that exists only on a managed node.
#[derive(Debug, Default)]
pub(super) struct Management {
    /// The last view that the data plane was sent.
    pub(super) view: Option<Arc<ClusterView>>,
    /// The manager's lines of `CLUSTER INFO`.
    pub(super) info: String,
    /// The number of topology commands without a token of the lock.
    pub(super) manual_changes: u64,
    /// The last heartbeat of the data plane.
    pub(super) heartbeat: Option<Instant>,
    /// The last `heartbeat` that has become overdue.
    overdue_heartbeat: Option<Instant>,
    /// The last [`ToData::Quarantined`].
    is_quarantined: bool,
    /// The start and the end of the last series of freezes.
    frozen: Option<(Instant, Instant)>,
    reported: Option<Arc<NodeFacts>>,
    /// The manager's ID of each pending write. The coordinator bounds their number.
    writes: BTreeMap<RequestId, u64>,
}

impl Management {
    /// Returns the lines that a managed node adds to `CLUSTER INFO`.
    pub(super) fn info_lines(&self) -> String {
        let count = self.manual_changes;
        format!("{}{CLUSTER_MANUAL_CHANGES}:{count}\r\n", self.info)
    }
}

impl ControlPlane {
    pub(super) fn write_register(&mut self, write: &RegisterWrite) {
        let (name, value) = (&write.name, write.value.as_deref());
        let submitted = match self.save_retry.is_suspended() {
            true => Err("this node cannot save nodes.conf".to_owned()),
            false => (self.coordinator)
                .compare_and_set(self.now, name, write.version, value)
                .map_err(|error| error.to_string()),
        };
        match (submitted, &mut self.management) {
            (Ok(request), Some(management)) => drop(management.writes.insert(request, write.id)),
            (Ok(_), None) => {}
            (Err(reason), _) => self.send_to_manager(ToManager::Written(write.id, Err(reason))),
        }
    }

    pub(super) fn end_register_write(&mut self, request: RequestId, outcome: Outcome) {
        let writes = self.management.as_mut().map(|it| &mut it.writes);
        if let Some(id) = writes.and_then(|writes| writes.remove(&request)) {
            // The manager must see the new value before the outcome.
            self.report_facts();
            self.send_to_manager(ToManager::Written(id, Ok(outcome)));
        }
    }

    /// Returns the error for a `CLUSTER DELVOTER` of the last voter while the record has registers.
    /// A node that is no longer managed begins to remove them, so that a later attempt succeeds.
    pub(super) fn clear_registers_for_removal(&mut self, voter: &str) -> Result<(), &'static str> {
        let agreement = self.coordinator.voters().map(|it| it.agreement());
        let record = agreement
            .filter(|it| it.is_bound())
            .and_then(|it| it.record());
        let is_last = |it: &&Arc<Record>| it.voters().keys().map(NodeId::as_str).eq([voter]);
        let record = record.filter(is_last).filter(|it| !it.has_sync_sets());
        let Some(record) = record
            .filter(|it| it.register_names().next().is_some())
            .cloned()
        else {
            return Ok(());
        };
        if self.management.is_some() {
            return Err(
                "ERR A managed cluster needs voters. Restart all nodes without cluster-managed first",
            );
        }
        for name in record.register_names() {
            // The next attempt repeats a write that fails.
            let version = record.register(name).version;
            let _ = self
                .coordinator
                .compare_and_set(self.now, name, version, None);
        }
        Err("TRYAGAIN Removing the state of cluster-managed from the cluster record")
    }

    /// Saves nodes.conf when a primary falls silent. If a hung disk is the cause, the node is then
    /// suspended by the time that it is replaced, and so serves no stale reads.
    pub(super) fn test_disk_if_silent(&mut self) {
        let gossip = self.coordinator.gossip();
        let timeout = gossip.config().node_timeout.max(HEARTBEAT_INTERVAL_MAX);
        let is_overdue = |at| self.now.instant.since(at) > timeout;
        if let Some(management) = &mut self.management
            && management.heartbeat.is_some_and(is_overdue)
            && management.overdue_heartbeat != management.heartbeat
            && gossip.myself().is_primary()
        {
            management.overdue_heartbeat = management.heartbeat;
            self.barrier.request_save(true);
        }
    }

    /// Has the voters confirm a primary after a suspension in which it was silent.
    pub(super) fn require_confirmation_if_silent(&mut self) {
        let timeout = self.gossip().config().node_timeout;
        let heartbeat = self.management.as_ref().and_then(|it| it.heartbeat);
        if heartbeat.is_some_and(|at| self.now.instant.since(at) > timeout) {
            self.require_confirmation();
        }
    }

    /// Reports to the data plane if this call is overdue. The previous one was at `ran_at`.
    pub(super) fn report_lateness(&mut self, ran_at: Instant) {
        let (now, good_time) = (
            self.now.instant,
            good_time(self.gossip().config().node_timeout),
        );
        if self.management.is_some()
            && now.since(ran_at) > good_time
            && let Some(due) = self.coordinator.poll_timeout()
            && let lateness = now.since(due.max(ran_at))
            && lateness > good_time
        {
            self.barrier.overtake(ToData::Frozen(lateness));
        }
    }

    /// Reports the start or the end of this node's quarantine. The node's disk may be the cause, so
    /// nothing here waits for a save.
    pub(super) fn report_quarantine(&mut self) {
        let is_quarantined = self.coordinator.is_quarantined();
        let Some(management) = &mut self.management else {
            return;
        };
        if core::mem::replace(&mut management.is_quarantined, is_quarantined) == is_quarantined {
            return;
        }
        self.barrier.overtake(ToData::Quarantined(is_quarantined));
        if !is_quarantined {
            return self.notice("This node is no longer quarantined".into());
        }
        let text = "The voters have quarantined this node, because writes through it are late. \
                    Their logs name the cause";
        self.log(LogLevel::Warning, text.into());
        if self.coordinator.awaits_confirmation()
            && let Some(view) = self.barrier.released_view()
        {
            let view = Arc::new(view.to_down());
            self.barrier.mark_outdated_views_down();
            self.barrier.overtake(ToData::View(view));
        }
    }

    /// Handles the first call after a freeze of the process, which last ran at `ran_at`.
    pub(super) fn handle_thaw(&mut self, ran_at: Instant) {
        let Some(management) = &mut self.management else {
            return;
        };
        let (now, last) = (self.now.instant, management.frozen);
        let series = last.filter(|(_, end)| ran_at.since(*end) < RECOVERY_TIME);
        let start = series.map_or(ran_at, |(start, _)| start);
        management.frozen = Some((start, now));
        self.save_retry.restart_watch();
        if now.since(start) > self.gossip().config().node_timeout {
            self.require_confirmation_if_asynchronous();
        }
    }

    /// Handles the end of a `gap` in which the data plane has not run, as in a long command.
    pub(super) fn handle_data_thaw(&mut self, at: Instant, gap: Duration) {
        // The node falls silent after one node timeout. Its peers wait for another one, which
        // begins up to half a timeout earlier, with its last packet.
        if gap > self.gossip().config().node_timeout * 3 / 2 {
            self.require_confirmation_if_asynchronous();
        }
        self.send_to_data(ToData::ThawHandled(at));
    }

    fn require_confirmation_if_asynchronous(&mut self) {
        // A synchronous primary that has been replaced can acknowledge nothing.
        if (self.coordinator.sync_view()).is_none_or(|it| it.shard.is_none()) {
            self.require_confirmation();
        }
    }

    /// Keeps a primary that may have been replaced from serving until the voters confirm it.
    fn require_confirmation(&mut self) {
        let gossip = self.coordinator.gossip();
        let me = gossip.myself();
        // A primary that has just been promoted may not know yet that its shard follows it.
        let has_successor = !me.replicas.is_empty()
            || gossip
                .nodes()
                .any(|it| it.shard == me.shard && it.id != me.id);
        if !has_successor || self.management.is_none() {
            return;
        }
        let was_waiting = self.coordinator.awaits_confirmation();
        self.coordinator.require_confirmation(self.now);
        self.drain_coordinator();
        if !was_waiting && self.coordinator.awaits_confirmation() {
            let text = "This primary was frozen or blocked, and may have been replaced. It replies \
                        CLUSTERDOWN until the voters confirm it";
            self.log(LogLevel::Warning, text.into());
        }
    }

    /// Sends the facts to the manager, if they have changed.
    pub(super) fn report_facts(&mut self) {
        let Some(management) = &mut self.management else {
            return;
        };
        let (Some(view), false) = (&management.view, self.save_retry.is_suspended()) else {
            return;
        };
        let (gossip, voters) = (self.coordinator.gossip(), self.coordinator.voters());
        let agreement = voters.map(|it| it.agreement()).filter(|it| it.is_bound());
        let record = agreement.and_then(|it| it.record());
        let record = record.filter(|it| it.phase() == Phase::Enabled);
        let with_health = |health| {
            let ids = record.iter().flat_map(|it| it.voters().keys().copied());
            ids.filter(move |id| voters.is_some_and(|it| voter_health(gossip, it, id) == health))
        };
        let is_changing_voters = agreement.is_some_and(|agreement| agreement.is_changing_voters());
        let old = management.reported.as_deref();
        let old_record = old.and_then(|it| it.record.as_ref());
        let key = |record: &Arc<Record>| (record.id(), record.stamp());
        let is_same_record = old_record.map(key) == record.map(key);
        let are = |ids: &[NodeId], health| with_health(health).eq(ids.iter().copied());
        if old.is_some_and(|old| {
            is_same_record
                && Arc::ptr_eq(&old.view, view)
                && old.unaware_voters == gossip.unaware_voters()
                && old.is_forgotten == gossip.is_forgotten()
                && old.is_changing_voters == is_changing_voters
                && are(&old.online_voters, "online")
                && are(&old.lost_voters, "lost")
        }) {
            return;
        }
        let arbiters = (gossip.nodes())
            .filter(|it| it.arbiter || it.id == gossip.my_id() && gossip.config().arbiter);
        let facts = Arc::new(NodeFacts {
            view: Arc::clone(view),
            record: record.cloned(),
            online_voters: with_health("online").collect(),
            lost_voters: with_health("lost").collect(),
            unaware_voters: gossip.unaware_voters(),
            is_forgotten: gossip.is_forgotten(),
            is_changing_voters,
            arbiters: arbiters.map(|it| it.id).collect(),
        });
        // A restart must not take back a register that the node has acted on.
        if !is_same_record && !registers(old_record).eq(registers(record)) {
            self.barrier.request_save(true);
        }
        management.reported = Some(Arc::clone(&facts));
        self.send_to_manager(ToManager::Facts(facts));
        if self.cluster_id().unwrap_or_default() != self.gossip().config().cluster_id {
            self.apply_options();
        }
    }

    /// Returns the hash of the cluster ID, which is the first word of the register `cluster`.
    pub(super) fn cluster_id(&self) -> Option<ClusterTag> {
        let facts = self.management.as_ref()?.reported.as_ref()?;
        let value = facts.register("cluster")?.value?;
        Some(ClusterTag::of_name(
            str::from_utf8(&value).ok()?.split(' ').next()?,
        ))
    }

    fn send_to_manager(&mut self, message: ToManager) {
        self.barrier.send_to_data(ToData::Manager(message));
    }
}

/// Returns the name and the version of each register.
fn registers(record: Option<&Arc<Record>>) -> impl Iterator<Item = (&str, u64)> {
    record.into_iter().flat_map(|record| {
        let names = record.register_names();
        names.map(|name| (name, record.register(name).version.version))
    })
}
