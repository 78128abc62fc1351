//! Protects the replicas of a primary that restarts without its data, or with older data.
//!
//! If nodes.conf lists slots, and other nodes in the shard, a full resync would erase the writes that
//! only those nodes still have. The primary therefore refuses clients and resyncs at first, and
//! collects the positions from its replicas' `PSYNC` requests. The replica with the newest copy is
//! granted a partial resync, and is then sent `CLUSTER FAILOVER FORCE REPLICAID`, as in
//! `SHUTDOWN FAILOVER`. If that replica does not support the command, this node stops responding on
//! the cluster bus to trigger an automatic failover.
//!
//! A node that is down may have the only copy. Without a limit in `cluster-lost-data-patience`, a
//! primary that has lost its data waits for that node until an operator accepts the loss.

use core::cmp::Ordering;
use core::time::Duration;
use std::collections::BTreeMap;

use shoal_config::info_fields::AWAITED_COPIES;
use shoal_keyspace::command::{Attributes, CommandSpec, attributes};
use shoal_replication::{History, Primary, PsyncRequest, ReplicaKey};
use shoal_slots::{ClusterView, Instant, NodeId, ReplId, ReplOffset, Role, ViewNode};

use crate::data_plane::base::{Followup, Lines, LogLevel, Outbox, Settings, lines};
use crate::messages::ToControl;

/// How long a primary without data collects its replicas' offsets before it chooses one to promote.
/// Replicas retry `PSYNC` once per second, so each reports within this period.
const COLLECTION_PERIOD: Duration = Duration::from_millis(1500);
/// A replica that has not sent `PSYNC` for this long is no longer considered for promotion, because
/// it is down or follows another primary.
const OFFER_AGE_MAX: Duration = Duration::from_secs(5);
/// How long to wait for the chosen replica to win an election, unless one attempt may take longer.
const ELECTION_WAIT: Duration = Duration::from_secs(5);
/// The time after which a wait without a limit is reported, and an operator can end it. Running
/// replicas have sent `PSYNC` by then.
const REPORT_DELAY: Duration = Duration::from_secs(5);

/// The recovery state of a primary that has lost its data.
#[derive(Debug, Default)]
pub(crate) struct LostData {
    recovery: Option<Recovery>,
    /// The other nodes of the shard according to nodes.conf, once the control plane has named them.
    peers: Option<Vec<NodeId>>,
}

/// The data with which a primary has restarted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoadedCopy {
    /// The replication ID in the files, if they have one.
    pub(crate) replid: Option<ReplId>,
    pub(crate) offset: ReplOffset,
    /// The wait for a replica that does not report its offset, while a majority is reachable.
    pub(crate) report_timeout: Duration,
}

impl LoadedCopy {
    /// Returns whether `replica` is newer than this copy. `has_keys` is `false` if the replica has
    /// stated that it has none.
    fn is_behind(&self, replica: History, has_keys: bool, primary: &Primary) -> bool {
        let has_higher_offset = replica.offset > self.offset;
        let compare = |own| Primary::compare_histories(replica.replid, own);
        match self.replid.and_then(compare) {
            Some(Ordering::Equal) => has_higher_offset,
            Some(Ordering::Greater) => has_keys || has_higher_offset,
            // The replica is outdated, or has the abandoned writes of a former primary.
            Some(Ordering::Less) => false,
            // An operator may have installed the files in order to fill an empty shard.
            None if !has_keys => false,
            None if self.replid.is_some_and(|it| primary.is_of_other_shard(it)) => true,
            // The files are from another server, so this node has begun its own history since.
            None if self.replid.is_some() && primary.is_of_current_epoch(replica.replid) => true,
            None => has_higher_offset && primary.generated_at(replica.replid).is_some(),
        }
    }
}

#[derive(Debug)]
struct Recovery {
    loaded: Option<LoadedCopy>,
    /// A copy of [`LostData::peers`].
    peers: Vec<NodeId>,
    /// When the node started, plus the time for which it has been stalled.
    since: Instant,
    polled_at: Instant,
    /// When this node last reached no majority, and so could not serve anyway. With a time limit, a
    /// replica without an offer that is flagged `PFAIL` but not `FAIL` counts as a sign of that.
    suspected_at: Instant,
    /// The replicas that have sent `PSYNC`, by address.
    offers: BTreeMap<String, ReplicaOffer>,
    /// The nodes for which this primary waits without a limit, because they may have its lost data.
    awaited: Vec<NodeId>,
    /// Whether an absent node may have much newer data than this one, and the wait has no limit.
    needs_absent: bool,
    /// Whether an operator has given up the data of the absent nodes.
    is_loss_accepted: bool,
    stage: Stage,
    /// The latest request to take over, while the stage is [`Stage::Electing`].
    request: Option<TakeoverRequest>,
}

/// A request that a replica start a failover.
#[derive(Clone, Debug)]
pub(crate) struct TakeoverRequest {
    pub(crate) id: NodeId,
    /// The replica's address.
    pub(crate) name: String,
    sent_at: Instant,
}

/// The replication ID and offset that a replica has reported in its `PSYNC` request.
#[derive(Clone, Copy, Debug)]
struct ReplicaOffer {
    /// `None` unless the replica is ahead of this node.
    history: Option<History>,
    /// Whether this node has generated the replication ID in its current config epoch.
    is_current: bool,
    /// The cluster node that has sent the request, if it can be identified.
    node: Option<NodeId>,
    /// The replica's node ID. Only replicas that support `CLUSTER FAILOVER FORCE REPLICAID`
    /// announce it.
    id: Option<NodeId>,
    /// Whether the replica's options allow its automatic promotion.
    may_take_over: bool,
    /// Whether the replica has lost its AOF, so that its data may be much older than an absent node's.
    has_lost_aof: bool,
    /// When the replica last sent `PSYNC`.
    at: Instant,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// The primary has been collecting its replicas' offsets since this time.
    Collecting(Instant),
    /// This primary has been asking a replica to start a failover since this time.
    Electing(Instant),
    /// This node has stopped responding on the cluster bus, so that the cluster marks it as failed
    /// and promotes a replica.
    Silent,
}

impl LostData {
    /// Records the other nodes of the shard.
    pub(crate) fn set_peers(&mut self, peers: Vec<NodeId>) {
        if let Some(recovery) = &mut self.recovery {
            recovery.peers.clone_from(&peers);
        }
        self.peers = Some(peers);
    }

    /// Returns whether `node` is a member of the cluster that this primary would not wait for after a
    /// restart. Such a node must not get a copy yet, because the restart would erase it.
    pub(crate) fn is_unlisted(&self, node: NodeId, view: &ClusterView) -> bool {
        self.peers.as_ref().is_some_and(|it| !it.contains(&node))
            && view.my_role() == Role::Primary
            && view.find(&node).is_some()
            && !self.is_lost()
    }

    /// Starts looking for a replica that is ahead of `loaded` and can take over, if this node is a
    /// primary with slots and peers. `loaded` is `None` if startup has found no data file.
    pub(crate) fn begin(
        &mut self,
        loaded: Option<LoadedCopy>,
        view: &ClusterView,
        timeout: Duration,
        outbox: &mut Outbox,
    ) {
        let replicas = replicas(view, self.peers.as_deref().unwrap_or_default()).count();
        let owner = view.my_role() == Role::Primary && !view.my_slots().is_empty();
        if !owner || replicas == 0 || timeout.is_zero() {
            return;
        }
        self.collect_offers(loaded, outbox);
        if let Some(LoadedCopy { offset, .. }) = loaded {
            let text = format!("Checking whether a replica is ahead of the loaded offset {offset}");
            return outbox.log(LogLevel::Notice, text);
        }
        let text = format!(
            "This node owns slots and has no data. Waiting for one of its {replicas} replicas, \
             which may still have the data, to take over."
        );
        outbox.log(LogLevel::Warning, text);
    }

    /// Like [`Self::begin`], for a replica that was promoted without its data.
    pub(crate) fn begin_after_promotion(&mut self, timeout: Duration, outbox: &mut Outbox) {
        if !timeout.is_zero() {
            self.collect_offers(None, outbox);
            let text =
                "This node was promoted without its data. Waiting for a replica to take over.";
            outbox.log(LogLevel::Warning, text);
        }
    }

    /// Like [`Self::begin`], for a replica that learns of a promotion from before its restart.
    pub(crate) fn begin_after_inherited_promotion(
        &mut self,
        loaded: Option<LoadedCopy>,
        timeout: Duration,
        outbox: &mut Outbox,
    ) {
        if !timeout.is_zero() {
            self.collect_offers(loaded, outbox);
            let text = "This node was promoted before its restart. Checking whether a replica is \
                ahead of the loaded data";
            outbox.log(LogLevel::Notice, text);
        }
    }

    fn collect_offers(&mut self, loaded: Option<LoadedCopy>, outbox: &mut Outbox) {
        self.recovery = Some(Recovery {
            loaded,
            peers: self.peers.clone().unwrap_or_default(),
            since: outbox.now.instant,
            polled_at: outbox.now.instant,
            suspected_at: outbox.now.instant,
            offers: BTreeMap::new(),
            awaited: Vec::new(),
            needs_absent: false,
            is_loss_accepted: false,
            stage: Stage::Collecting(outbox.now.instant),
            request: None,
        });
        outbox.send_to_control(ToControl::DataLost(true));
    }

    /// Returns whether this primary has restarted and is waiting for a replica to take
    /// over. Full resyncs must be refused meanwhile, because they would erase the replicas.
    pub(crate) const fn is_lost(&self) -> bool {
        self.recovery.is_some()
    }

    /// Returns whether a client's command waits for the end of the recovery, instead of failing.
    ///
    /// Scripts send `FLUSHALL` before `CLUSTER RESET`, and take an error to mean that the node is a
    /// replica. Without loaded data, the reset needs no flush.
    pub(crate) fn postpones(&self, spec: &CommandSpec) -> bool {
        let may_end_soon =
            |recovery: &Recovery| recovery.loaded.is_some() && recovery.awaited.is_empty();
        self.recovery.as_ref().is_some_and(may_end_soon)
            && attributes(spec).contains(Attributes::COVERS_ALL_DATABASES)
    }

    /// Returns the fields of `INFO persistence`.
    pub(crate) fn lines(&self) -> Lines {
        match self.recovery.as_ref().map(|recovery| &recovery.awaited[..]) {
            None | Some([]) => Lines::new(),
            Some(nodes) => lines! { AWAITED_COPIES: join(nodes, ",") },
        }
    }

    /// Gives up the awaited nodes on an operator's order, so that the newest running copy serves.
    /// Returns `false` if there are none.
    pub(crate) fn accept_loss(&mut self, outbox: &mut Outbox) -> bool {
        let recovery = self.recovery.as_mut();
        let Some(recovery) = recovery.filter(|recovery| !recovery.awaited.is_empty()) else {
            return false;
        };
        let nodes = join(&core::mem::take(&mut recovery.awaited), ", ");
        recovery.is_loss_accepted = true;
        let text = format!("Unclean failover requested. Continuing without the data of {nodes}");
        outbox.log(LogLevel::Warning, text);
        true
    }

    /// Handles a `PSYNC` that arrives after this primary has restarted, and
    /// records the replica's offset.
    ///
    /// Returns the replica's node ID if this replica is chosen for promotion. The caller must then
    /// accept the partial resync and instruct the replica to start a failover.
    pub(crate) fn handle_psync(
        &mut self,
        replica: ReplicaKey,
        host: &str,
        request: PsyncRequest,
        view: &ClusterView,
        primary: &mut Primary,
        now: Instant,
    ) -> Option<NodeId> {
        let recovery = self.recovery.as_mut()?;
        let (port, id) = primary.announced_port_and_id(replica);
        let node = identify(view, &recovery.peers, host, port, id);
        // Change captures and backups announce no port. Any other unknown sender may be a Redis replica
        // behind NAT, so its offer counts until all replicas have been identified.
        if node.is_none() && port == 0 {
            return None;
        }
        let name = format!("{host}:{port}");
        let history = request.replid.zip(request.offset());
        let history = history.map(|(replid, offset)| History { replid, offset });
        // Offset 0 means that the replica has no data either: a freshly started replica reports its
        // own new replication ID with that offset.
        let history = history.filter(|history| history.offset.0 > 0);
        // The offset of another shard can be the highest, but stands for none of this shard's data.
        let history = history.filter(|_| !primary.has_foreign_data(replica));
        let history = history.filter(|it| !primary.is_of_other_shard(it.replid));
        let has_keys = !primary.has_no_keys(replica);
        let may_take_over = !primary.declines_failover(replica);
        let history = history.filter(|it| {
            let is_ahead = |own: LoadedCopy| may_take_over && own.is_behind(*it, has_keys, primary);
            recovery.loaded.is_none_or(is_ahead)
        });
        let offer = ReplicaOffer {
            history,
            is_current: history.is_some_and(|it| primary.is_of_current_epoch(it.replid)),
            node,
            id,
            may_take_over,
            has_lost_aof: primary.has_lost_aof(replica),
            at: now,
        };
        recovery.offers.insert(name.clone(), offer);
        let collected = matches!(
            recovery.stage,
            Stage::Collecting(since) if now.since(since) >= COLLECTION_PERIOD
        );
        let (best, offer) = recovery.best()?;
        if !collected || best != name || offer.id.is_none() {
            return None;
        }
        recovery.stage = Stage::Electing(now);
        recovery.request = offer.id.map(|id| TakeoverRequest {
            id,
            name,
            sent_at: now,
        });
        let history = offer.history?;
        // Another replica, or a change capture that this node knows nothing of, may have different
        // bytes at the offsets of the failover command, so that command needs a new ID.
        primary.adopt_renamed(history);
        offer.id
    }

    /// Returns the request to send again, if the chosen replica has given up its attempt and a whole
    /// further one fits into the wait. An attempt lasts for `cluster-manual-failover-timeout`.
    pub(crate) fn poll_request(
        &mut self,
        settings: &Settings,
        now: Instant,
    ) -> Option<TakeoverRequest> {
        let recovery = self.recovery.as_mut()?;
        let Stage::Electing(since) = recovery.stage else {
            return None;
        };
        let request = recovery.request.as_mut()?;
        let attempt = settings.manual_failover_timeout;
        if now.since(request.sent_at) <= attempt || now.since(since) + attempt > ELECTION_WAIT {
            return None;
        }
        request.sent_at = now;
        Some(request.clone())
    }

    /// Advances the search for a replica that still has this primary's lost data and can take over.
    /// If there is no such replica, the search ends and this node serves the data that it has.
    /// `lacks_majority` states that this is a managed node that reaches no majority of the voters.
    pub(crate) fn poll(
        &mut self,
        view: &ClusterView,
        settings: &Settings,
        lacks_majority: bool,
        primary: &mut Primary,
        outbox: &mut Outbox,
    ) {
        let Some(recovery) = &mut self.recovery else {
            return;
        };
        let timeout = settings.lost_data_timeout;
        let election_wait = ELECTION_WAIT.max(settings.manual_failover_timeout);
        let now = outbox.now.instant;
        recovery.skip_stall(now, settings.cron_period);
        recovery
            .offers
            .retain(|_, offer| now.since(offer.at) <= OFFER_AGE_MAX);
        if recovery.have_all_reported(view) {
            recovery.offers.retain(|_, offer| offer.node.is_some());
        }
        let is_unlimited = timeout == Duration::MAX;
        // A replica that only this node cannot reach stays `PFAIL` for good.
        let is_cut_off = match is_unlimited {
            true => lacks_majority,
            false => recovery.absent(view).any(|it| it.suspected && !it.failing),
        };
        if is_cut_off {
            recovery.suspected_at = now;
        }
        recovery.update_awaited(view, is_unlimited, outbox);
        let best = recovery.best().map(|(_, offer)| offer);
        let absent = recovery.absent(view).count();
        let unknown = recovery.offers.values().filter(|it| it.node.is_none());
        // Without data, the only other limit of the wait is the whole `timeout`. An unknown sender
        // may be a Redis replica, which a managed cluster does not have.
        let have_all_reported =
            absent == 0 || recovery.loaded.is_none() && !is_unlimited && absent <= unknown.count();
        let (loaded, waited) = (recovery.loaded, now.since(recovery.since));
        // A replica that is ahead is chosen only at its first retry after the collection.
        let is_choice_pending = best.is_some() && waited < COLLECTION_PERIOD * 2;
        let reason = match recovery.stage {
            _ if timeout.is_zero() => "cluster-lost-data-patience is 0",
            Stage::Electing(since) if now.since(since) >= election_wait => {
                recovery.stage = Stage::Collecting(now);
                recovery.offers.clear();
                // The chosen replica did not win its election in time. This node still uses that
                // replica's replication ID, but lacks its data. Take a new ID, so that the replica
                // cannot keep replicating from this node.
                return recovery.start_history(primary);
            }
            Stage::Electing(_) => return,
            _ if loaded.is_some() && waited >= timeout && !is_choice_pending => {
                "no replica took over before cluster-lost-data-patience expired"
            }
            _ if loaded.is_some() && best.is_none() && have_all_reported => {
                let text = "No replica that may take over is ahead of the loaded data";
                outbox.log(LogLevel::Notice, text);
                return self.end(primary, outbox);
            }
            Stage::Collecting(since) if now.since(since) >= COLLECTION_PERIOD => match best {
                Some(ReplicaOffer { id: None, .. }) => {
                    // The replica that has the data does not support
                    // `CLUSTER FAILOVER FORCE REPLICAID`. Stop responding on the cluster bus
                    // instead, so that the cluster marks this node as failed and runs an automatic
                    // failover.
                    recovery.stage = Stage::Silent;
                    outbox.send_to_control(ToControl::Starting);
                    let text = "Not responding on the cluster bus, to trigger a failover. If no \
                        replica is promoted, run CLUSTER FAILOVER TAKEOVER on one.";
                    return outbox.log(LogLevel::Warning, text);
                }
                None if have_all_reported => "no known replica has data either",
                None if recovery.has_waited_for_absent(view, since, now) => {
                    "not all replicas connected within cluster-node-timeout"
                }
                None if waited >= timeout => {
                    "no replica with the data connected before cluster-lost-data-patience expired"
                }
                _ => return,
            },
            _ => return,
        };
        let text = match loaded {
            Some(_) => format!("Starting with data that may be outdated: {reason}"),
            None => format!("Starting without data: {reason}"),
        };
        outbox.log(LogLevel::Warning, text);
        self.end(primary, outbox);
    }

    /// Stops waiting for a replica to take over, because one was promoted or none has the data.
    pub(crate) fn end(&mut self, primary: &mut Primary, outbox: &mut Outbox) {
        let Some(recovery) = self.recovery.take() else {
            return;
        };
        // Take a new replication ID. To grant a partial resync, this node may have copied a
        // replica's ID. That ID describes the replica's data, not this node's dataset.
        if recovery.loaded.is_none() || matches!(recovery.stage, Stage::Electing(_)) {
            recovery.start_history(primary);
        }
        // Handling a followup also lets expiry resume.
        outbox.then(Followup::ReleaseHeld);
        if recovery.stage == Stage::Silent {
            let slots = Box::default();
            outbox.send_to_control(ToControl::Loaded { slots });
        }
        outbox.send_to_control(ToControl::DataLost(false));
    }
}

impl Recovery {
    /// Extends the waits by the time for which this node has missed its polls, which are due every
    /// `period`. No replica could report meanwhile.
    fn skip_stall(&mut self, now: Instant, period: Duration) {
        let gap = now.since(core::mem::replace(&mut self.polled_at, now));
        let stall = gap.saturating_sub(2 * period);
        let postpone = |time: &mut Instant| *time = now.min(*time + stall);
        postpone(&mut self.since);
        postpone(&mut self.suspected_at);
        if let Stage::Collecting(since) = &mut self.stage {
            postpone(since);
        }
    }

    /// Updates [`Self::awaited`], and logs the reason for the wait if that has changed.
    fn update_awaited(&mut self, view: &ClusterView, is_unlimited: bool, outbox: &mut Outbox) {
        self.needs_absent = is_unlimited
            && (self.loaded).is_none_or(|loaded| loaded.report_timeout == Duration::MAX)
            && !self.have_all_reported(view);
        let needs_operator = self.needs_absent
            && self.best().is_none()
            && matches!(self.stage, Stage::Collecting(since)
                if outbox.now.instant.since(since) >= REPORT_DELAY);
        let awaited = match needs_operator {
            true => self.absent(view).map(|node| node.id).collect(),
            false => Vec::new(),
        };
        if awaited != self.awaited && !awaited.is_empty() {
            let text = format!(
                "This primary has lost its data, and refuses clients until these nodes return, \
                 because they may still have it: {}. Start them with their files. If they are gone \
                 for good, accept the loss with shoal failover --unclean",
                join(&awaited, ", ")
            );
            outbox.log(LogLevel::Warning, text);
            outbox.then(Followup::ReleaseHeld);
        }
        self.awaited = awaited;
    }

    /// Gives `primary` a new replication ID, at the offset of the loaded data.
    fn start_history(&self, primary: &mut Primary) {
        primary.adopt_without_replid();
        if let Some(LoadedCopy { offset, .. }) = self.loaded {
            let replid = primary.replid();
            primary.adopt(History { replid, offset });
        }
    }

    /// Returns the replicas that have not reported their offsets, unless they are given up.
    fn absent<'a>(&'a self, view: &'a ClusterView) -> impl Iterator<Item = &'a ViewNode> {
        let replicas = replicas(view, &self.peers).filter(|_| !self.is_loss_accepted);
        replicas.filter(|replica| self.offers.values().all(|it| it.node != Some(replica.id)))
    }

    fn have_all_reported(&self, view: &ClusterView) -> bool {
        self.absent(view).next().is_none()
    }

    /// Returns whether a node with data, which has collected offsets `since` then, may stop waiting.
    fn has_waited_for_absent(&self, view: &ClusterView, since: Instant, now: Instant) -> bool {
        let Some(LoadedCopy { report_timeout, .. }) = self.loaded else {
            return false;
        };
        if self.suspected_at < now && self.absent(view).all(|it| it.failing) {
            return now.since(since) >= report_timeout;
        }
        // The extra period lets the failure detector flag a replica first.
        now.since(since.max(self.suspected_at)) >= report_timeout.saturating_add(COLLECTION_PERIOD)
    }

    /// Returns the best replica to promote. Only replicas with data qualify. They are ranked by their
    /// support for `CLUSTER FAILOVER FORCE REPLICAID`, then by the start of their history, then by
    /// offset, and last by whether they accept automatic promotion.
    fn best(&self) -> Option<(&str, ReplicaOffer)> {
        let start = |history: History| Primary::history_start(history.replid);
        // The history of another server has no known start. Only a current one is certainly later.
        let mut histories = self.offers.values().filter_map(|it| it.history);
        let are_ordered = histories.all(|it| start(it).is_some());
        let with_data = self.offers.iter().filter_map(|(name, offer)| {
            let history = offer
                .history
                .filter(|_| !(offer.has_lost_aof && self.needs_absent))?;
            let rank = (
                offer.id.is_some(),
                start(history).filter(|_| are_ordered || offer.is_current),
                history.offset,
                offer.may_take_over,
            );
            Some((rank, name.as_str(), *offer))
        });
        let (_, name, offer) = with_data.max_by_key(|(rank, ..)| *rank)?;
        Some((name, offer))
    }
}

fn join(nodes: &[NodeId], separator: &str) -> String {
    Vec::from_iter(nodes.iter().map(NodeId::as_str)).join(separator)
}

/// Returns the nodes that replicate this primary, or will do so once they learn of its promotion.
fn replicas<'a>(view: &'a ClusterView, peers: &'a [NodeId]) -> impl Iterator<Item = &'a ViewNode> {
    let follows =
        |node: &ViewNode| node.role == Role::Replica && node.primary == Some(view.myself());
    let nodes = view.nodes().iter();
    nodes.filter(move |node| follows(node) || peers.contains(&node.id))
}

/// Returns the cluster node that has announced this node ID, or else the replica at this address.
fn identify(
    view: &ClusterView,
    peers: &[NodeId],
    ip: &str,
    port: u16,
    id: Option<NodeId>,
) -> Option<NodeId> {
    if let Some(id) = id {
        return view.find(&id).map(|_| id);
    }
    let mut replicas = replicas(view, peers);
    let has_port = |it: &ViewNode| port != 0 && [it.port, it.tls_port].contains(&port);
    Some(replicas.find(|it| it.ip == ip && has_port(it))?.id)
}
