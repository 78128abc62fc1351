//! The control plane's part of the Sentinel interface: announces this node's status, collects those
//! of the other nodes for the data plane, and runs `SENTINEL FAILOVER`.
//!
//! Only a replica can start a manual failover. The node that receives `SENTINEL FAILOVER` therefore
//! selects a replica and adds a request to its own status, which every heartbeat repeats. The
//! replica starts the failover, and all nodes refuse further requests meanwhile.

use core::cmp::Reverse;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_config::Config;
use shoal_coordinator::{Command, Coordinator, RequestError};
use shoal_gossip::wire::{FailoverRequest, SentinelStatus};
use shoal_gossip::{Gossip, Peer};
use shoal_replication::{ElectionError, ManualKind};
use shoal_slots::{Instant, NodeId, Now};

use crate::messages::{PrimaryLinkStatus, ReplicationStatus};
use crate::sentinel::{NodeState, Sample, SentinelReport, State};

/// The interval between reports while the [`State`] is unchanged. Sentinel pings at the same rate.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

const IN_PROGRESS: &str = "INPROG Failover already in progress";
const NO_REPLICA: &str = "NOGOODSLAVE No suitable replica to promote";
const NO_PRIMARY: &str = "NOGOODPRIMARY The primary is down, so it cannot coordinate a failover";
const QUARANTINED: &str = "ERR This node is quarantined. Send the command to another one";

#[derive(Debug)]
pub(super) struct SentinelAgent {
    /// The Unix time at which this process started, in microseconds.
    started: u64,
    /// The data plane's last report.
    pub(super) replication: Option<ReplicationStatus>,
    /// This node's running request, and its deadline.
    request: Option<(FailoverRequest, Instant)>,
    next_request_id: u64,
    timeouts: u64,
    /// The last request of each node that this node has acted on, as `started` and the request's ID.
    handled: BTreeMap<NodeId, (u64, u64)>,
    reported: State,
    next_sample: Instant,
}

impl SentinelAgent {
    /// Returns `None` if `sentinel-port` is not set.
    pub(super) fn new(config: &Config, now: Now) -> Option<Box<Self>> {
        (config.sentinel_port() != 0).then(|| {
            Box::new(Self {
                started: now.unix_micros,
                replication: None,
                request: None,
                next_request_id: 0,
                timeouts: 0,
                handled: BTreeMap::new(),
                reported: State::default(),
                next_sample: now.instant,
            })
        })
    }

    /// Executes `SENTINEL FAILOVER`, and returns the replica that is to take over.
    ///
    /// # Errors
    /// Returns the error reply.
    pub(super) fn request_failover(
        &mut self,
        now: Now,
        config: &Config,
        coordinator: &mut Coordinator,
        is_coordinated: bool,
    ) -> Result<NodeId, String> {
        let gossip = coordinator.gossip();
        let primary = primary(gossip).ok_or(NO_REPLICA)?;
        if running_requests(gossip).next().is_some() {
            return Err(IN_PROGRESS.into());
        }
        // The other nodes ignore the request of a node that is flagged FAIL.
        if coordinator.is_quarantined() {
            return Err(QUARANTINED.into());
        }
        if is_coordinated && !primary.is_alive() {
            return Err(NO_PRIMARY.into());
        }
        let replica = select_replica(gossip, primary).ok_or(NO_REPLICA)?;
        let mut request = FailoverRequest::new(self.next_request_id, replica, primary.config_epoch);
        request.may_force = !primary.is_alive();
        if replica == gossip.my_id() {
            start_failover(now, coordinator, &request).map_err(|error| format!("ERR {error}"))?;
        }
        self.next_request_id += 1;
        let deadline = now.instant + config.cluster_manual_failover_timeout();
        self.request = Some((request, deadline));
        Ok(replica)
    }

    /// Updates this node's status, and starts a failover that another node has requested. Returns a
    /// message for the log.
    pub(super) fn advance(
        &mut self,
        now: Now,
        config: &Config,
        coordinator: &mut Coordinator,
    ) -> Option<String> {
        let gossip = coordinator.gossip();
        self.request.take_if(|(it, _)| !is_running(gossip, it));
        let expired = self.request.take_if(|(_, end)| *end <= now.instant);
        self.timeouts += u64::from(expired.is_some());
        let status = self.status(now, config, coordinator);
        coordinator.set_sentinel_status(now, status);
        if let Some((request, _)) = expired {
            let replica = request.replica;
            return Some(format!(
                "SENTINEL FAILOVER has timed out. See the log of the replica {replica}"
            ));
        }
        let (from, request) = self.take_request(coordinator.gossip())?;
        let started = match status.priority != 0 && status.is_electable {
            true => start_failover(now, coordinator, &request).map_err(|it| it.to_string()),
            false => Err("this node is no longer a suitable replica".into()),
        };
        Some(match started {
            Ok(()) => format!("Starting the failover that a client has requested from {from}"),
            Err(why) => format!("Cannot start the failover that {from} has requested: {why}"),
        })
    }

    /// Returns a report for the data plane if one is due.
    pub(super) fn poll_report(&mut self, now: Instant, gossip: &Gossip) -> Option<SentinelReport> {
        let me = gossip.my_id();
        let members = || gossip.nodes().filter(|it| !it.handshake);
        let suspected = primary(gossip).filter(|it| !it.is_alive());
        let state_of = |peer: &Peer| NodeState {
            shard: peer.shard,
            config_epoch: peer.config_epoch,
            is_connected: peer.id == me || gossip.is_connected_to(peer),
            suspects_primary: suspected.is_some_and(|it| it.reports.contains_key(&peer.id)),
            status: peer.sentinel.as_deref().map(|status| {
                let mut status = *status;
                status.link_down_secs = None;
                status
            }),
        };
        let state = State {
            nodes: members().map(|it| (it.id, state_of(it))).collect(),
            promoting: self.request.map(|(request, _)| request.replica),
            failover_timeouts: self.timeouts,
        };
        if state == self.reported && now < self.next_sample {
            return None;
        }
        (self.reported, self.next_sample) = (state.clone(), now + SAMPLE_INTERVAL);
        let sample_of = |peer: &Peer| {
            let own = (peer.id == me).then_some(now);
            Sample {
                ping_sent: peer.ping_sent,
                pong_received: own.or(peer.pong_received),
                data_received: own.or(peer.data_received),
                offset: peer.repl_offset,
                link_down_secs: peer.sentinel.as_ref().and_then(|it| it.link_down_secs),
            }
        };
        let samples = members().map(|it| (it.id, sample_of(it))).collect();
        Some(SentinelReport { state, samples })
    }

    fn status(&self, now: Now, config: &Config, coordinator: &Coordinator) -> SentinelStatus {
        let gossip = coordinator.gossip();
        // Just after a role change, the data plane's report still describes the previous link.
        let primary = gossip.myself().primary;
        let is_current = |it: &ReplicationStatus| primary.is_some() && it.primary == primary;
        let link = self.replication.filter(is_current).map(|it| it.link);
        let mut status = SentinelStatus::default();
        let has_data = match link {
            None | Some(PrimaryLinkStatus::None) => false,
            Some(PrimaryLinkStatus::Up { .. }) => {
                status.is_link_up = true;
                true
            }
            Some(PrimaryLinkStatus::Down { since, has_data }) => {
                let secs = since.map(|since| now.instant.since(since).as_secs());
                status.link_down_secs = secs.map(|it| u32::try_from(it).unwrap_or(u32::MAX));
                has_data || since.is_some()
            }
        };
        status.is_electable = has_data
            && !gossip.has_foreign_data()
            && coordinator.last_refusal() != Some(ElectionError::NotInSyncSet);
        status.priority = config.replica_priority();
        status.is_announced = config.replica_announced();
        status.started = self.started;
        status.failover = self.request.map(|(request, _)| request);
        status
    }

    /// Returns a new request of another node for the promotion of this one, with its sender.
    fn take_request(&mut self, gossip: &Gossip) -> Option<(NodeId, FailoverRequest)> {
        let me = gossip.my_id();
        let (from, key, request) = running_requests(gossip).find_map(|(peer, request)| {
            let key = (peer.sentinel.as_ref()?.started, request.id);
            let is_new = self.handled.get(&peer.id) != Some(&key);
            (is_new && request.replica == me && peer.id != me).then_some((peer.id, key, request))
        })?;
        self.handled.retain(|node, _| gossip.node(node).is_some());
        self.handled.insert(from, key);
        Some((from, request))
    }
}

/// Returns the owner of the slots. The data plane refuses `SENTINEL` if there are several.
fn primary(gossip: &Gossip) -> Option<&Peer> {
    gossip.nodes().find(|it| gossip.slot_count_of(&it.id) > 0)
}

fn is_reachable(gossip: &Gossip, peer: &Peer) -> bool {
    peer.id == gossip.my_id() || peer.is_alive() && gossip.is_connected_to(peer)
}

/// Returns whether the primary that `request` is to replace is still in office.
fn is_running(gossip: &Gossip, request: &FailoverRequest) -> bool {
    primary(gossip).is_some_and(|it| it.config_epoch == request.epoch && it.id != request.replica)
}

/// Returns the running requests of all reachable nodes, including this one.
fn running_requests(gossip: &Gossip) -> impl Iterator<Item = (&Peer, FailoverRequest)> {
    let requests = gossip
        .nodes()
        .filter_map(|peer| Some((peer, peer.sentinel.as_ref()?.failover?)));
    requests.filter(|(peer, request)| is_reachable(gossip, peer) && is_running(gossip, request))
}

/// Returns the replica to promote: this node if it is suitable, and otherwise the best one.
fn select_replica(gossip: &Gossip, primary: &Peer) -> Option<NodeId> {
    let me = gossip.my_id();
    let replicas = gossip.nodes().filter(|it| it.primary == Some(primary.id));
    let ranked = replicas.filter_map(|peer| {
        let status = peer.sentinel.as_deref()?;
        let is_ready = !peer.nofailover && (status.is_link_up || !primary.is_alive());
        let is_suitable = status.priority != 0
            && status.is_electable
            && is_reachable(gossip, peer)
            && (is_ready || peer.id == me);
        // A running primary lets any replica catch up. Without it, the offset decides how many
        // writes survive, and so outranks the priority.
        let offset = Reverse(peer.repl_offset);
        let surviving = (!primary.is_alive()).then_some(offset);
        let priority = (peer.replica_priority, status.priority);
        is_suitable.then_some((peer.id != me, surviving, priority, offset, peer.id))
    });
    ranked.min().map(|(.., id)| id)
}

/// Starts a manual failover on this replica. The failover is forced only if neither this node nor
/// the one that has received the command can reach the primary.
fn start_failover(
    now: Now,
    coordinator: &mut Coordinator,
    request: &FailoverRequest,
) -> Result<(), RequestError> {
    let primary = coordinator.gossip().my_primary();
    let kind = match request.may_force && primary.is_some_and(|it| !it.is_alive()) {
        true => ManualKind::Force,
        false => ManualKind::Plain,
    };
    coordinator.submit(now, Command::Failover(kind)).map(drop)
}
