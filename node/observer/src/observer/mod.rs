//! The observer state machine, which schedules queries and turns replies into messages.
//!
//! The observer starts from *seeds*, the addresses that the user supplied. It polls every node, but
//! takes the cluster's topology from the `CLUSTER NODES` reply of a single *reference node*. The
//! first seed that replies becomes the reference node, and is replaced if it becomes unreachable or
//! is cut off from the majority.
//!
//! If a seed is a standalone server, the topology comes from the `INFO` replies of all servers.

mod autopilot;
mod standalone;
mod sync;

use core::net::IpAddr;
use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use shoal_config::info_fields::{CLUSTER_VOTERS, CLUSTER_VOTERS_RESET};
use shoal_gossip::nodes_conf::NodeLine;
use shoal_resp::Frame;
use shoal_slots::{Instant, NodeId, Now};

use crate::cluster_view::ClusterView;
use crate::command_stats::{CommandStats, List};
use crate::doctor::{self, unexamined};
use crate::events;
use crate::heat::Heat;
use crate::info::Info;
use crate::management::{Management, refusal_in};
use crate::member::{Contact, Member, SUSPENDED, SlotView};
use crate::message::overview::Overview;
use crate::message::voters::Voters;
use crate::message::{Cluster, Findings, Message, Nodes, Standalone};
use crate::migration::{Migration, MigrationLog, Migrations};
use crate::node_info::NodeInfo;
use crate::reply::{Topology, text_of};
use crate::request::{Query, Request, Response};
use crate::schedule::{Duty, NEVER, Schedule};
use crate::timeline::Timeline;
use autopilot::AutopilotFeed;
use standalone::ReplicationGroup;
use sync::SyncFeed;

/// How long the observer polls at a higher rate after a cluster event. The period is long enough to
/// cover a failover.
const FAST_POLL_DURATION: Duration = Duration::from_secs(30);
/// Minimum time for which the observer keeps a new reference node, unless that node becomes
/// unreachable. The reference node is the node whose `CLUSTER NODES` reply the observer reports.
const REFERENCE_TERM_MIN: Duration = Duration::from_secs(5);
const BATCH_DELAY: Duration = Duration::from_millis(200);
const HEALTH_CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Interval between updates of the heat map and the command lists.
const STATS_INTERVAL: Duration = Duration::from_secs(5);

/// A state machine that monitors a cluster by querying its nodes. See the crate documentation for
/// how to drive it.
///
/// ```
/// use shoal_observer::{Now, Observer, Response};
///
/// let now = Now::default();
/// let mut observer = Observer::new(vec!["127.0.0.1:7000".into()], now);
/// while let Some(request) = observer.poll_request(now) {
///     observer.handle_response(now, &request, Response::Silence("connection refused".into()));
/// }
/// assert!(observer.discovery_error().is_some());
/// ```
#[derive(Debug)]
pub struct Observer {
    /// The addresses that the user supplied. Other nodes are discovered through `CLUSTER NODES`.
    seeds: Vec<String>,
    next_seed: usize,
    seed_schedule: Schedule,
    /// The last error from querying a seed address or parsing `CLUSTER NODES`.
    last_error: Option<String>,
    seed_failures: usize,
    /// A seed that has rejected `CLUSTER NODES`. Its `INFO` shows whether it is a standalone server.
    seed_to_identify: Option<String>,
    /// The servers and their replication links, if they are not in cluster mode.
    group: Option<ReplicationGroup>,
    cluster: ClusterView,
    schedules: BTreeMap<NodeId, Schedule>,
    /// The reference node: the node whose `CLUSTER NODES` reply the observer reports as the
    /// topology of the cluster.
    reference: Option<NodeId>,
    /// Earliest time at which another node may replace a reachable `reference` node. Without this
    /// delay, the observer would alternate between two nodes that flag each other PFAIL.
    keep_reference_until: Instant,
    /// The time until which nodes are polled at the higher rate that follows a cluster event.
    fast_until: Instant,
    timeline: Timeline,
    heat: Heat,
    command_stats: CommandStats,
    summary: Option<Cluster>,
    findings: Findings,
    /// The content of the last `Message::Migrations`.
    migrations: Vec<Migration>,
    /// The last `Message::Overview`.
    overview: Option<Overview>,
    sync: SyncFeed,
    autopilot: AutopilotFeed,
    /// Nodes that changed since the last `Message::Nodes`.
    changed: BTreeSet<NodeId>,
    gone: Vec<NodeId>,
    next_batch: Instant,
    next_health_check: Instant,
    next_stats: Instant,
    messages: VecDeque<Message>,
}

impl Observer {
    /// Creates an observer that discovers the cluster through the `seeds` addresses.
    #[must_use]
    pub fn new(seeds: Vec<String>, now: Now) -> Self {
        let now = now.instant;
        Self {
            seeds,
            next_seed: 0,
            seed_schedule: Schedule::new(now),
            last_error: None,
            seed_failures: 0,
            seed_to_identify: None,
            group: None,
            cluster: ClusterView::default(),
            schedules: BTreeMap::new(),
            reference: None,
            keep_reference_until: now,
            fast_until: now,
            timeline: Timeline::default(),
            heat: Heat::new(now),
            command_stats: CommandStats::default(),
            summary: None,
            findings: Findings::default(),
            migrations: Vec::new(),
            overview: None,
            sync: SyncFeed::default(),
            autopilot: AutopilotFeed::default(),
            changed: BTreeSet::new(),
            gone: Vec::new(),
            next_batch: now,
            next_health_check: now,
            next_stats: now,
            messages: VecDeque::new(),
        }
    }

    /// Returns the next request to send. Each request must be completed with
    /// [`Self::handle_response`], and a node has at most one in flight.
    #[must_use]
    pub fn poll_request(&mut self, now: Now) -> Option<Request> {
        let now = now.instant;
        if let Some(address) = self.seed_to_identify.take() {
            return Some(Request {
                address,
                node: None,
                queries: vec![Query::Info],
            });
        }
        if self.reference.is_none() && !self.seed_schedule.begin(now, None).is_empty() {
            let address = self.seeds.get(self.next_seed % self.seeds.len().max(1))?;
            self.next_seed += 1;
            return Some(Request {
                address: address.clone(),
                node: None,
                queries: vec![Query::Nodes],
            });
        }
        if now >= self.heat.due
            && let Some((node, queries)) = self.heat.step(now, &self.cluster)
            && let Some(schedule) = self.schedules.get_mut(&node)
        {
            schedule.extra = queries;
        }
        for (id, schedule) in &mut self.schedules {
            let Some(member) = self.cluster.members.get(id) else {
                continue;
            };
            if !member.has_address() {
                continue;
            }
            let queries = schedule.begin(now, member.server());
            if !queries.is_empty() {
                return Some(Request {
                    address: member.address.clone(),
                    node: Some(*id),
                    queries,
                });
            }
        }
        None
    }

    /// Returns the next host name from `cluster-seeds` to resolve. Pass the result to
    /// [`Self::handle_lookup`].
    ///
    /// A member that announces no hostname gets the name that resolves to its address alone. A
    /// driver that needs no such names can omit both calls.
    #[must_use]
    pub fn poll_lookup(&mut self) -> Option<String> {
        self.cluster.seed_names.poll_lookup()
    }

    /// Handles the addresses of a `host` from [`Self::poll_lookup`], which are empty if the lookup
    /// has failed.
    pub fn handle_lookup(&mut self, now: Now, host: &str, addresses: Vec<IpAddr>) {
        self.cluster.seed_names.record(now.instant, host, addresses);
        self.autopilot.is_stale |= self.autopilot.has_begun();
    }

    /// Returns when to call [`Self::poll_request`] and [`Self::poll_message`] again, if no reply
    /// arrives first.
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        let mut next = self
            .next_health_check
            .min(self.next_stats)
            .min(self.heat.due);
        if self.reference.is_none() {
            next = next.min(self.seed_schedule.next());
        }
        if !self.changed.is_empty() {
            next = next.min(self.next_batch);
        }
        // A node without an address is never polled, so its queries stay overdue.
        let is_polled = |id| {
            self.cluster
                .members
                .get(id)
                .is_some_and(Member::has_address)
        };
        let schedules = self.schedules.iter().filter(|(id, _)| is_polled(*id));
        schedules.map(|(_, it)| it.next()).fold(next, Instant::min)
    }

    /// Handles the replies to a request, or its failure.
    pub fn handle_response(&mut self, now: Now, request: &Request, response: Response) {
        match response {
            Response::Silence(why) => self.handle_failure(now, request, why),
            Response::Replies { frames, took } => {
                // After these errors, the node serves no client, and cannot be examined.
                let is_total = |error: &&[u8]| {
                    let is_refusal = str::from_utf8(error).ok().and_then(refusal_in).is_some();
                    error.starts_with(b"NOAUTH ")
                        || error.starts_with(b"BUSY ")
                        || error.starts_with(SUSPENDED.as_bytes())
                        || is_refusal
                };
                match frames.iter().filter_map(Frame::as_error).find(is_total) {
                    Some(error) => {
                        self.handle_failure(now, request, String::from_utf8_lossy(error).into())
                    }
                    None => self.handle_replies(now, request, &frames, took),
                }
            }
        }
    }

    /// Reports that the node at `address` has closed its connection. The observer then polls the
    /// node immediately, because the node may have exited.
    pub fn handle_closed(&mut self, now: Now, address: &str) {
        for (id, member) in &self.cluster.members {
            if member.address == address
                && let Some(schedule) = self.schedules.get_mut(id)
            {
                schedule.expedite(now.instant);
            }
        }
    }

    /// Polls the nodes at a higher rate for the next 30 seconds. Call this when an operator changes
    /// the cluster, so that the resulting events are reported promptly.
    pub fn boost_polling(&mut self, now: Now) {
        let already = self.is_polling_fast(now.instant);
        self.fast_until = now.instant + FAST_POLL_DURATION;
        for schedule in self.schedules.values_mut().filter(|_| !already) {
            schedule.expedite(now.instant);
        }
    }

    /// Returns the next pending message.
    #[must_use]
    pub fn poll_message(&mut self, now: Now) -> Option<Message> {
        if self.messages.is_empty() {
            self.collect_messages(now);
        }
        self.messages.pop_front()
    }

    /// Returns messages that describe the complete current state of the cluster. Send them to a
    /// consumer that has missed the earlier output of [`Self::poll_message`].
    #[must_use]
    pub fn current_state(&self, now: Now) -> Vec<Message> {
        let at = millis(now);
        let nodes = self.cluster.lines.keys();
        let nodes = nodes.filter_map(|id| self.cluster.node(*id)).collect();
        let (gone, migrations) = (Vec::new(), self.cluster.migrations());
        let mut messages: Vec<Message> = self
            .summary
            .clone()
            .map(Message::Cluster)
            .into_iter()
            .collect();
        if self.is_standalone() {
            messages.push(Message::Standalone(Standalone { at }));
        }
        messages.extend([
            Message::Nodes(Nodes { at, nodes, gone }),
            Message::Commands(self.command_stats.message(at)),
            Message::Findings(self.findings.clone()),
            Message::Migrations(Migrations { at, migrations }),
        ]);
        if self.cluster.voters != Voters::default() {
            messages.push(self.voters_message(now));
        }
        messages.extend(self.sync.message());
        messages.extend(self.autopilot.message());
        messages.extend(self.overview.clone().map(Message::Overview));
        messages.extend(self.heat.message(at).map(Message::Heat));
        messages
    }

    /// Returns `true` if the observed servers are not in cluster mode. See [`Standalone`].
    #[must_use]
    pub const fn is_standalone(&self) -> bool {
        self.cluster.is_standalone
    }

    /// Returns the address of a responsive primary that has the option `standby yes`.
    #[doc(hidden)]
    #[must_use]
    pub fn standby_node(&self) -> Option<&str> {
        let is_standby_primary = |info: &NodeInfo| info.is_standby && info.link_up.is_none();
        let mut members = self.cluster.members.values();
        let member = members.find(|member| {
            member.contact == Contact::Responded
                && member.info.as_ref().is_some_and(is_standby_primary)
        });
        member.map(|member| member.address.as_str())
    }

    /// Returns the CPU usage of the node with the ID `node` over the last five seconds, where 1.0
    /// is one fully used core. Returns `None` if it is unknown.
    #[must_use]
    pub fn cpu_usage(&self, node: &str) -> Option<f64> {
        self.cluster.members.get(&node.parse().ok()?)?.cpu_usage()
    }

    /// Runs the health checks and returns their findings.
    #[must_use]
    pub fn findings(&self, now: Now) -> Findings {
        Findings {
            at: millis(now),
            findings: doctor::run_checks(&self.cluster, now.instant),
        }
    }

    /// Returns each node and health check that [`Self::findings`] could not examine. The findings
    /// include the same information as text.
    #[must_use]
    pub fn unexamined(&self) -> Vec<unexamined::Unexamined> {
        unexamined::list(&self.cluster)
    }

    /// Returns the address of each primary that compares its data with its replicas', and the time
    /// since it last found them equal.
    #[doc(hidden)]
    #[must_use]
    pub fn comparison_ages(&self) -> Vec<(String, Option<core::time::Duration>)> {
        crate::doctor::comparison::ages(&self.cluster)
    }

    /// Returns `true` once discovery is complete: every reachable node has replied to the queries
    /// that the health checks need, so [`Self::findings`] is meaningful.
    #[must_use]
    pub fn is_discovery_complete(&self) -> bool {
        let mut members = self.cluster.members.values();
        !self.cluster.members.is_empty()
            && members.all(|member| {
                member.is_discovered(self.is_standalone())
                    || member.is_unreachable()
                    || !member.has_address()
            })
    }

    /// Returns the last error if discovery has failed, which means that every seed address was
    /// tried and no node is known.
    #[must_use]
    pub fn discovery_error(&self) -> Option<&str> {
        let refused = self.cluster.members.is_empty() && self.seed_failures >= self.seeds.len();
        self.last_error.as_deref().filter(|_| refused)
    }

    /// Schedules the next discovery attempt after a request to a seed address has completed. The
    /// observer tries the seeds back to back, and pauses only after the last one.
    fn finish_seed_request(&mut self, now: Now) {
        match self.reference {
            Some(_) => self.seed_failures = 0,
            None => self.seed_failures += 1,
        }
        if self.next_seed.is_multiple_of(self.seeds.len().max(1)) {
            self.seed_schedule.fail(now.instant, false);
        } else {
            self.seed_schedule = Schedule::new(now.instant);
        }
    }

    fn handle_failure(&mut self, now: Now, request: &Request, why: String) {
        let Some(id) = request.node else {
            // An error reply of an earlier seed in this round says more than silence.
            if self.seed_failures.is_multiple_of(self.seeds.len().max(1)) {
                self.last_error = None;
            }
            let error = || format!("{}: {why}", request.address);
            self.last_error.get_or_insert_with(error);
            self.finish_seed_request(now);
            return;
        };
        let fast = self.is_polling_fast(now.instant);
        let Some(member) = self.cluster.members.get_mut(&id) else {
            return;
        };
        if let Some(schedule) = self.schedules.get_mut(&id) {
            if let [query] = request.queries[..]
                && query.reads_data()
            {
                // The next request shows whether the node itself has failed.
                member.inspection.record(query, &Frame::error(&why));
                schedule.finish(now.instant, &[query], &[], fast);
                return schedule.expedite(now.instant);
            }
            schedule.fail(now.instant, fast);
        }
        let changed = !member.is_unreachable();
        member.contact = Contact::Failed(why);
        member.view = None;
        member.migrations = None;
        self.autopilot.is_stale |= member.management.take().is_some();
        if changed {
            self.boost_polling(now);
        }
        if self.reference == Some(id) {
            self.change_reference(now, None);
        }
        self.note_change(now, id);
        if let Some(group) = &mut self.group {
            group.record_failure(id);
        }
        self.update_group(now);
        self.count_served(now);
    }

    fn handle_replies(&mut self, now: Now, request: &Request, frames: &[Frame], took: Duration) {
        let fast = self.is_polling_fast(now.instant);
        let serves = |observer: &Self| {
            let member = request
                .node
                .and_then(|id| observer.cluster.members.get(&id));
            member.is_some_and(|member| !member.is_unreachable() && !member.is_loading())
        };
        let served = serves(self);
        let (mut refused, mut postponed) = (Vec::new(), Vec::new());
        for (query, frame) in request.queries.iter().zip(frames) {
            if let Some(member) = request
                .node
                .and_then(|id| self.cluster.members.get_mut(&id))
            {
                member.inspection.record(*query, frame);
            }
            match (frame.as_error(), request.node) {
                (Some(error), node) => {
                    // Queries in `refused` are not retried for several minutes.
                    if error.starts_with(b"LOADING") || error.starts_with(b"MASTERDOWN") {
                        postponed.push(*query);
                    } else {
                        refused.push(*query);
                    }
                    if node.is_none() {
                        let error = String::from_utf8_lossy(error);
                        self.last_error = Some(format!("{}: {error}", request.address));
                    }
                    // Fall back to per-slot key counts if the server lacks SLOT-STATS.
                    if let (Query::SlotStats(first, _), Some(node)) = (query, node) {
                        self.heat.fall_back_to_key_counts(node, *first);
                    }
                    if let (Query::Settings | Query::Users | Query::Migrations, Some(node)) =
                        (query, node)
                    {
                        self.handle_reply(now, node, *query, frame, took);
                    }
                }
                (None, None) if *query == Query::Info => {
                    self.handle_seed_info(now, &request.address, &frame.into());
                }
                (None, None) => self.handle_seed_view(now, &request.address, frame),
                (None, Some(node)) => self.handle_reply(now, node, *query, frame, took),
            }
        }
        match request.node {
            None if refused.contains(&Query::Nodes) => {
                self.seed_to_identify = Some(request.address.clone());
            }
            None => self.finish_seed_request(now),
            Some(id) => {
                let is_reference = self.reference == Some(id);
                if let Some(schedule) = self.schedules.get_mut(&id) {
                    schedule.is_reference = is_reference;
                    schedule.finish(now.instant, &request.queries, &refused, fast);
                    schedule.retry_soon(now.instant, &postponed);
                }
                if let Some(member) = self.cluster.members.get_mut(&id) {
                    let changed = member.is_unreachable();
                    member.contact = Contact::Responded;
                    member.responded_at = Some(millis(now));
                    if request.queries.iter().all(|query| query.is_cheap()) {
                        member.latency = Some(took);
                    }
                    if changed {
                        self.boost_polling(now);
                    }
                }
                self.note_change(now, id);
                self.update_group(now);
            }
        }
        // Counting the served slots is expensive in a large cluster. Recount only if the topology
        // may have changed, or if this node has started or stopped serving clients.
        if self.reference == request.node || serves(self) != served {
            self.count_served(now);
        }
    }

    fn handle_reply(
        &mut self,
        now: Now,
        node: NodeId,
        query: Query,
        frame: &Frame,
        took: Duration,
    ) {
        match query {
            Query::Nodes => match Topology::parse(&text_of(frame)) {
                Ok(nodes) => self.handle_view(now, node, nodes),
                Err(error) => self.last_error = Some(format!("CLUSTER NODES: {error}")),
            },
            Query::State => {
                let info = Info::from(frame);
                if self.reference == Some(node) {
                    self.cluster.is_down = info.get("cluster_state") == Some("fail");
                }
                if let Some(member) = self.cluster.members.get_mut(&node) {
                    member.is_in_voter_mode = info.get(CLUSTER_VOTERS).is_some();
                    member.has_reset_voters = info.get(CLUSTER_VOTERS_RESET) == Some("1");
                }
                self.record_management(now, node, Management::parse(&info));
            }
            Query::Voters => self.record_voters(now, node, frame),
            Query::Info => {
                if let Some(group) = &mut self.group {
                    group.record_info(node, &frame.into());
                }
                if let Some(member) = self.cluster.members.get_mut(&node) {
                    member.record_info(now, took, NodeInfo::read(&frame.into()));
                }
            }
            Query::Events(_) => {
                let member = self.cluster.members.get(&node);
                let ahead = member.and_then(|member| member.clock_ahead).unwrap_or(0);
                let schedule = self.schedules.get_mut(&node);
                let seen = schedule.as_ref().map(|schedule| schedule.seen_event);
                let seen = seen.unwrap_or_default();
                let last =
                    events::record(&mut self.timeline, (node, ahead), millis(now), seen, frame);
                if let Some((schedule, last)) = schedule.zip(last) {
                    schedule.last_event = last.id;
                    schedule.seen_event = last;
                }
            }
            Query::Migrations => self.record_migrations(now, node, frame),
            Query::Settings | Query::Users => self.record_settings(now, node, query, frame),
            Query::Libraries => {}
            Query::Slow => self.command_stats.record_commands(node, List::Slow, frame),
            Query::LargeRequests => {
                self.command_stats
                    .record_commands(node, List::LargeRequests, frame)
            }
            Query::LargeReplies => {
                self.command_stats
                    .record_commands(node, List::LargeReplies, frame)
            }
            Query::HotKeys => self.command_stats.record_hot_keys(node, frame),
            Query::SlotStats(..) => self.heat.record_stats(now.instant, frame),
            Query::KeysInSlot(slot) => self.heat.record_count(slot, frame),
        }
    }

    fn record_management(&mut self, now: Now, node: NodeId, new: Option<Management>) {
        let member = self.cluster.members.get_mut(&node);
        let Some((member, schedule)) = member.zip(self.schedules.get_mut(&node)) else {
            return;
        };
        schedule.duty = match &new {
            None => Duty::Unmanaged,
            Some(new) if new.is_leader() => Duty::AutopilotLeader,
            Some(_) => Duty::Managed,
        };
        if let Some((old, new)) = member.management.as_ref().zip(new.as_ref())
            && old.settings_version != new.settings_version
        {
            let outdated = [Query::Settings, Query::Users, Query::Libraries];
            schedule.retry_soon(now.instant, &outdated);
        }
        self.autopilot.is_stale |= member.management != new;
        member.management = new;
    }

    fn record_voters(&mut self, now: Now, node: NodeId, frame: &Frame) {
        let voters = Voters::parse(frame);
        if self.reference == Some(node) && voters != self.cluster.voters {
            self.cluster.voters = voters;
            self.messages.push_back(self.voters_message(now));
        }
    }

    fn voters_message(&self, now: Now) -> Message {
        Message::Voters(Voters {
            at: millis(now),
            ..self.cluster.voters.clone()
        })
    }

    fn record_migrations(&mut self, now: Now, node: NodeId, frame: &Frame) {
        let member = self.cluster.members.get_mut(&node);
        if let Some((member, schedule)) = member.zip(self.schedules.get_mut(&node)) {
            let clock = (now.unix_micros).saturating_add_signed(member.clock_ahead.unwrap_or(0));
            let log = MigrationLog::read(frame, clock / 1_000_000, member.migrations.as_ref());
            schedule.has_long_migration_log = log.is_long_and_idle;
            member.migrations = Some(log);
        }
    }

    fn record_settings(&mut self, now: Now, node: NodeId, query: Query, frame: &Frame) {
        let Some(member) = self.cluster.members.get_mut(&node) else {
            return;
        };
        if query == Query::Users {
            return member.settings.record_users(frame);
        }
        member.settings.record_options(frame);
        let ClusterView {
            lines,
            members,
            seed_names,
            ..
        } = &mut self.cluster;
        let nodes = lines
            .values()
            .filter_map(|line| Some((line.port, &members.get(&line.id)?.settings)));
        seed_names.update(now.instant, nodes);
    }

    /// Handles the `CLUSTER NODES` reply from a seed address. The node at that address becomes the
    /// reference node, whose view of the topology the observer reports.
    fn handle_seed_view(&mut self, now: Now, address: &str, frame: &Frame) {
        let nodes = match Topology::parse(&text_of(frame)) {
            Ok(nodes) => nodes,
            Err(error) => {
                self.last_error = Some(format!("{address}: CLUSTER NODES: {error}"));
                return;
            }
        };
        let Some(myself) = nodes.myself() else {
            self.last_error = Some(format!(
                "{address}: CLUSTER NODES has no line with the myself flag"
            ));
            return;
        };
        let id = myself.id;
        let member = self.cluster.members.entry(id).or_default();
        // Keep using the address that the user supplied, because the address that the node
        // announces may be unreachable from the observer.
        member.address = address.into();
        member.is_seed = true;
        self.reference = Some(id);
        if self.group.take().is_some() {
            (self.cluster.is_standalone, self.heat.due) = (false, now.instant);
        }
        self.handle_view(now, id, nodes);
    }

    /// Handles the `INFO` reply from a seed address that has rejected `CLUSTER NODES`.
    fn handle_seed_info(&mut self, now: Now, address: &str, info: &Info) {
        // A proxy describes even a failed cluster as a healthy standalone server.
        if info.get("proxy_shards").is_some() {
            self.last_error = Some(format!("{address} is a proxy. Specify a node's own port"));
            return;
        }
        let is_cluster = self.group.is_none() && !self.cluster.lines.is_empty();
        if is_cluster || !ReplicationGroup::is_standalone(info) {
            return;
        }
        if self.group.is_none() {
            self.group = ReplicationGroup::new(now.instant, address);
            (self.cluster.is_standalone, self.heat.due) = (true, NEVER);
            let message = Message::Standalone(Standalone { at: millis(now) });
            self.messages.push_back(message);
        }
        self.reference = self.group.as_ref().map(ReplicationGroup::owner);
        self.update_group(now);
    }

    /// Derives the topology of standalone servers from their latest replies.
    fn update_group(&mut self, now: Now) {
        let Some(group) = &mut self.group else { return };
        let (nodes, owner) = (group.topology(now.instant), group.owner());
        // A primary that was never contacted can still turn out to be a replica, which is no event.
        let previous = self.cluster.owners().next();
        let previous = previous.and_then(|line| self.cluster.members.get(&line.id));
        let is_initial = previous.is_none_or(|member| !member.has_confirmed_role);
        for (id, address) in group.addresses() {
            let member = self.cluster.members.entry(id).or_default();
            member.address = address.into();
            member.has_confirmed_role = member.contact != Contact::None;
        }
        self.apply_topology(now, owner, Topology::new(nodes), is_initial);
    }

    fn handle_view(&mut self, now: Now, by: NodeId, nodes: Topology) {
        let seeds = self.cluster.members.iter().filter(|(_, it)| it.is_seed);
        let seeds = seeds.map(|(id, _)| *id).collect();
        if let Some(member) = self.cluster.members.get_mut(&by) {
            member.view = Some(SlotView::of(now.instant, &nodes, seeds));
        }
        if self.reference != Some(by) {
            return;
        }
        if now.instant >= self.keep_reference_until
            && let Some(other) = self.better_reference(&nodes)
        {
            self.keep_reference_until = now.instant + REFERENCE_TERM_MIN;
            self.change_reference(now, Some(other));
            return;
        }
        self.apply_topology(now, by, nodes, self.cluster.lines.is_empty());
    }

    /// Replaces the topology with `lines`, which node `by` has reported. Emits an event for each
    /// change, unless `is_initial` is set.
    fn apply_topology(&mut self, now: Now, by: NodeId, lines: Topology, is_initial: bool) {
        let at = millis(now);
        let before = core::mem::take(&mut self.cluster.lines);
        if is_initial {
            self.timeline.begin(at, by, &lines);
        } else {
            self.timeline.compare(at, by, &before, &lines);
        }
        for (id, line) in lines.iter() {
            let old = before.get(id);
            if old.is_some_and(|old| old.slots != line.slots) {
                self.cluster.changed = Some(now.instant);
            }
            let flags_or_slots_differ =
                |old: &NodeLine| (old.flags, &old.slots) != (line.flags, &line.slots);
            if !is_initial && old.is_some_and(flags_or_slots_differ) {
                self.boost_polling(now);
            }
            let member = self.cluster.members.entry(*id).or_default();
            if !member.is_seed && self.group.is_none() {
                member.address = join_address(line.ip.as_str(), line.port);
            }
            let schedule = self.schedules.entry(*id);
            let schedule = schedule.or_insert_with(|| Schedule::new(now.instant));
            schedule.is_standalone = self.group.is_some();
            schedule.align_with_shard(line.primary.unwrap_or(*id));
            let differs = |old: &NodeLine| {
                (old.flags, old.primary, &old.slots) != (line.flags, line.primary, &line.slots)
            };
            if old.is_none_or(differs) {
                self.changed.insert(*id);
            }
        }
        for id in before.keys().filter(|id| !lines.contains_key(id)) {
            self.gone.push(*id);
            self.cluster.members.remove(id);
            self.schedules.remove(id);
            self.changed.remove(id);
            self.command_stats.forget(*id);
            self.timeline.forget(*id);
        }
        self.cluster.lines = lines;
        self.count_served(now);
    }

    /// Returns a reachable node to replace the reference node, whose view of the topology the
    /// observer reports. Returns `None` if no replacement is needed.
    ///
    /// `nodes` is the reference node's latest `CLUSTER NODES` reply. The node is replaced in two
    /// cases:
    ///
    /// - It is in a minority partition: it flags most primaries as down, but they are reachable.
    /// - It has left the cluster: it lists fewer than half of the previously known nodes.
    fn better_reference(&self, nodes: &Topology) -> Option<NodeId> {
        let responds = |id: &NodeId| {
            let member = self.cluster.members.get(id);
            member.is_some_and(|member| member.contact == Contact::Responded)
        };
        let owners = nodes.owners();
        let suspected = owners
            .clone()
            .filter(|it| nodes.is_flagged(it.id) && responds(&it.id));
        let isolated = nodes.len() * 2 < self.cluster.lines.len();
        let missing = self
            .cluster
            .lines
            .keys()
            .filter(|id| isolated && responds(id) && !nodes.contains_key(id));
        let in_minority = suspected.clone().count() * 2 > owners.count();
        let suspected = suspected.map(|line| &line.id).filter(|_| in_minority);
        suspected.chain(missing).next().copied()
    }

    /// Makes `other` the reference node, whose `CLUSTER NODES` reply the observer reports as the
    /// topology. If `other` is `None`, picks a reachable node, preferably a primary with slots.
    fn change_reference(&mut self, now: Now, other: Option<NodeId>) {
        if let Some(old) = self.reference.take() {
            self.timeline.disregard(old);
            if let Some(schedule) = self.schedules.get_mut(&old) {
                schedule.is_reference = false;
            }
        }
        let responds = |id: &&NodeId| {
            let member = self.cluster.members.get(id);
            member.is_some_and(|member| member.contact == Contact::Responded)
        };
        let owners = self.cluster.owners().map(|line| &line.id);
        let mut others = owners.chain(self.cluster.lines.keys());
        self.reference = other.or_else(|| others.find(responds).copied());
        let schedule = self.reference.and_then(|id| self.schedules.get_mut(&id));
        if let Some(schedule) = schedule {
            schedule.is_reference = true;
            schedule.expedite(now.instant);
        }
    }

    fn is_polling_fast(&self, now: Instant) -> bool {
        now < self.fast_until
    }

    fn note_change(&mut self, now: Now, node: NodeId) {
        if self.changed.is_empty() {
            self.next_batch = now.instant + BATCH_DELAY;
        }
        self.changed.insert(node);
    }

    fn count_served(&mut self, now: Now) {
        if self.cluster.lines.is_empty() {
            return;
        }
        let served = self.cluster.served();
        let onset = |detected| self.cluster.outage_onset(detected, self.reference);
        self.timeline.served(millis(now), &served, onset);
        let summary = Cluster {
            at: millis(now),
            name: self.seeds.first().cloned().unwrap_or_default(),
            simulated: false,
            served: served.len(),
            writes: None,
        };
        let same = |old: &Cluster| old.served == summary.served;
        if !self.summary.as_ref().is_some_and(same) {
            self.summary = Some(summary.clone());
            self.messages.push_back(Message::Cluster(summary));
            // Changes of nodes are normally published in batches. Publish the pending batch now, so
            // that consumers receive it together with the new number of served slots.
            self.next_batch = now.instant;
        }
    }

    /// Queues a [`Message::Overview`] if its content has changed.
    fn publish_overview(&mut self, now: Now) {
        let last = self.overview.clone().unwrap_or_default();
        let members = self.cluster.members.iter();
        let refusing = members.filter(|(_, member)| member.refusal().is_some());
        let mut current = Overview {
            at: last.at,
            is_standby: self.standby_node().is_some(),
            comparisons: doctor::comparison::by_primary(&self.cluster, now.instant),
            memory_problems: doctor::memory_problems(&self.cluster, now.instant),
            refusing: refusing.map(|(id, _)| id.to_string()).collect(),
        };
        if current != last {
            current.at = millis(now);
            self.overview = Some(current.clone());
            self.messages.push_back(Message::Overview(current));
        }
    }

    fn collect_messages(&mut self, now: Now) {
        let at = millis(now);
        // The request that completes a node's discovery also contains `CLUSTER EVENTS`.
        if self
            .timeline
            .can_catch_up(at, || self.is_discovery_complete())
        {
            self.timeline.catch_up();
            self.count_served(now);
        }
        if self.timeline.is_disrupted() {
            self.timeline
                .report_if_healthy(at, self.cluster.is_healthy());
        }
        while let Some(message) = self.timeline.poll() {
            self.messages.push_back(message);
            self.boost_polling(now);
            self.next_batch = now.instant;
        }
        // The leader is unknown until every node has replied.
        if self.autopilot.is_stale && (self.autopilot.has_begun() || self.is_discovery_complete()) {
            let messages = self.autopilot.take_changed(at, self.cluster.autopilot());
            if messages.len() > 1 {
                self.boost_polling(now);
            }
            self.messages.extend(messages);
        }
        if (!self.changed.is_empty() || !self.gone.is_empty()) && now.instant >= self.next_batch {
            let changed = core::mem::take(&mut self.changed).into_iter();
            let gone = core::mem::take(&mut self.gone).into_iter();
            self.messages.push_back(Message::Nodes(Nodes {
                at,
                nodes: changed.filter_map(|id| self.cluster.node(id)).collect(),
                gone: gone.map(|id| id.to_string()).collect(),
            }));
            self.messages
                .extend(self.sync.take_changed(at, &self.cluster));
            let migrations = self.cluster.migrations();
            if migrations != self.migrations {
                self.migrations.clone_from(&migrations);
                let message = Message::Migrations(Migrations { at, migrations });
                self.messages.push_back(message);
            }
        }
        if now.instant >= self.next_health_check {
            self.next_health_check = now.instant + HEALTH_CHECK_INTERVAL;
            // The hostnames may have changed.
            self.autopilot.is_stale |= self.autopilot.has_begun();
            let findings = self.findings(now);
            if self.is_discovery_complete() && findings.findings != self.findings.findings {
                self.findings = findings.clone();
                self.messages.push_back(Message::Findings(findings));
            }
            self.publish_overview(now);
        }
        if now.instant >= self.next_stats {
            self.next_stats = now.instant + STATS_INTERVAL;
            let heat = self.heat.take_changed(at).map(Message::Heat);
            let commands = self.command_stats.take_changed(at).map(Message::Commands);
            self.messages.extend(heat.into_iter().chain(commands));
        }
    }
}

fn millis(now: Now) -> u64 {
    now.unix_micros / 1000
}

/// Formats a node's client address, with brackets around an IPv6 address.
fn join_address(host: &str, port: u16) -> String {
    if host.contains(':') {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
