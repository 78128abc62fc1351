//! The slot map, and the schedule on which it is refreshed with CLUSTER SLOTS.

use alloc::collections::BTreeSet;
use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_resp::Frame;
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address, Instant, Patch, Slot, SlotMap};

use crate::rejection::error_text;
use crate::{Cause, Config, Event};

/// The age of the map from which a read for a replica, or a blocked request, causes a refresh. No
/// redirection announces a new replica, and a frozen node never ends a blocked request.
const MAX_AGE: Duration = Duration::from_secs(10);

pub(crate) struct Discovery {
    map: SlotMap,
    /// The slot of all keys, once a redirection has shown that the client's database is unsharded.
    pub(crate) database_slot: Option<Slot>,
    /// The seed nodes and the nodes of the last topology reply. Never empty.
    nodes: Vec<Address>,
    /// The node to query first, as an index into `nodes` modulo its length. Each refresh advances
    /// it, so that one node with an outdated view cannot keep the map outdated.
    next: usize,
    /// The members of `nodes` that have failed or been late, and have sent nothing since. The most
    /// recent one is last. A refresh queries them only after all other nodes have failed.
    suspects: Vec<Address>,
    /// The node for requests without a known owner. It is a primary unless all are suspects,
    /// because a seed or a replica can leave the cluster and still answer.
    fallback: Address,
    /// The time from which the suspects may be probed again.
    next_probe: Instant,
    /// A random number that spreads the reads of different clients over the replicas.
    salt: u16,
    wanted: bool,
    refresh: Option<Refresh>,
    not_before: Instant,
    /// The start of the last refresh.
    refreshed_at: Instant,
}

/// A refresh in progress. It ends when a node returns a slot map, or when all nodes have failed.
struct Refresh {
    untried: Vec<Address>,
    /// The nodes whose replies are outstanding.
    queried: Vec<Address>,
    /// The members of `queried` that have been late since their query.
    late: BTreeSet<Address>,
    /// Whether to query one more node, because the last one has failed or is late.
    needs_query: bool,
    /// The members of `queried` whose map changes the set of primaries, and whose reply to CLUSTER
    /// INFO is outstanding. A node that is cut off from its cluster has an outdated map.
    checks: Vec<(Address, Report)>,
    /// Whether the last of `checks` has yet to be sent.
    needs_check: bool,
    /// A map that is empty or has failed its check. It is used if no responsive node is left.
    last_resort: Option<(Address, Report)>,
}

/// The contents of a reply to CLUSTER SLOTS.
struct Report {
    map: SlotMap,
    members: Vec<Address>,
}

impl Discovery {
    pub(crate) fn new(config: &Config, salt: u16) -> Self {
        Self {
            map: SlotMap::new(),
            database_slot: None,
            nodes: seed_nodes(config).collect(),
            next: 0,
            suspects: Vec::new(),
            fallback: config.seed_node.clone(),
            next_probe: Instant::ORIGIN,
            salt,
            wanted: true,
            refresh: None,
            not_before: Instant::ORIGIN,
            refreshed_at: Instant::ORIGIN,
        }
    }

    /// Returns the known topology for a client that has no connections yet.
    pub(crate) fn inherited(&self, config: &Config) -> Self {
        Self {
            map: self.map.clone(),
            database_slot: self.database_slot,
            nodes: self.nodes.clone(),
            suspects: self.suspects.clone(),
            fallback: self.fallback.clone(),
            ..Self::new(config, self.salt)
        }
    }

    pub(crate) const fn map(&self) -> &SlotMap {
        &self.map
    }

    /// Returns the node for a request. If the owner of `slot` is unknown, any node will do, because
    /// it replies with a redirection.
    pub(crate) fn node_for(&self, slot: Option<Slot>, prefer_replica: bool) -> &Address {
        let Some(slot) = slot else {
            return &self.fallback;
        };
        let slot = self.database_slot.unwrap_or(slot);
        if prefer_replica && let Some(replica) = self.choose(self.map.replicas(slot), slot.index())
        {
            return replica;
        }
        self.map.primary(slot).unwrap_or(&self.fallback)
    }

    /// Returns one of the `nodes` that are not suspects. The choice differs between clients.
    fn choose<'a>(&self, nodes: &'a [Address], offset: usize) -> Option<&'a Address> {
        let first = (offset + usize::from(self.salt)).checked_rem(nodes.len())?;
        let mut rotated = nodes[first..].iter().chain(&nodes[..first]);
        rotated.find(|node| !self.is_suspect(node))
    }

    /// Returns the suspects that reads avoid, at most once per [`MAX_AGE`]. Nothing else would show
    /// that such a replica has recovered.
    pub(crate) fn replicas_to_probe(&mut self, now: Instant) -> Vec<Address> {
        if self.suspects.is_empty() || now < self.next_probe {
            return Vec::new();
        }
        self.next_probe = now + MAX_AGE;
        let is_replica = |node: &&Address| {
            let mut ranges = self.map.ranges();
            ranges.any(|(slots, _)| self.map.replicas(*slots.start()).contains(node))
        };
        self.suspects.iter().filter(is_replica).cloned().collect()
    }

    fn is_primary(&self, node: &Address) -> bool {
        self.map.primaries().any(|primary| primary == node)
    }

    /// Replaces the fallback, unless it is a primary that responds. `candidate` is used if it is
    /// one, or if there is none.
    fn update_fallback(&mut self, candidate: Address) {
        let is_fit = |node| self.is_primary(node) && !self.is_suspect(node);
        let primaries = Vec::from_iter(self.map.primaries().cloned());
        let fit = [&self.fallback, &candidate]
            .into_iter()
            .find(|it| is_fit(it));
        let chosen = fit.or_else(|| self.choose(&primaries, 0));
        self.fallback = chosen.unwrap_or(&candidate).clone();
    }

    /// Applies a MOVED reply. If it changes the map, other slots have probably moved too.
    pub(crate) fn has_one_shard(&self) -> bool {
        self.map.primaries().take(2).count() == 1
    }

    pub(crate) fn handle_moved(&mut self, slot: Slot, owner: Address) {
        self.wanted |= self.map.patch(slot, owner) != Patch::Unchanged;
    }

    pub(crate) fn refresh_if_old(&mut self, now: Instant) {
        self.wanted |= self.old_at().is_some_and(|at| at <= now);
    }

    /// Like [`Self::refresh_if_old`], but does not ask the fallback first. Nothing else would show that it
    /// has been replaced, and it would not say so itself.
    pub(crate) fn check_fallback(&mut self, now: Instant) {
        if self.old_at().is_some_and(|at| at <= now) {
            let is_next = self.nodes[self.next % self.nodes.len()] == self.fallback;
            (self.wanted, self.next) = (true, self.next.wrapping_add(is_next.into()));
        }
    }

    /// Returns the time from which the map is old, unless a refresh is under way or scheduled.
    pub(crate) fn old_at(&self) -> Option<Instant> {
        (!self.wanted && self.refresh.is_none()).then(|| self.refreshed_at + MAX_AGE)
    }

    pub(crate) const fn request_refresh(&mut self) {
        self.wanted = true;
    }

    /// Returns the earliest time at which a new refresh may start.
    pub(crate) const fn not_before(&self) -> Instant {
        self.not_before
    }

    /// Records that `node` has failed or is late.
    pub(crate) fn suspect(&mut self, node: &Address) {
        self.trust(node);
        if self.nodes.contains(node) {
            self.suspects.push(node.clone());
        }
        if self.fallback == *node
            && let Some(index) = least_suspect(&self.nodes, &self.suspects)
        {
            self.update_fallback(self.nodes[index].clone());
        }
        if let Some(refresh) = &mut self.refresh {
            refresh.needs_query |= refresh.queried.last() == Some(node);
            refresh
                .late
                .extend(refresh.queried.iter().find(|it| *it == node).cloned());
        }
    }

    pub(crate) fn is_suspect(&self, node: &Address) -> bool {
        self.suspects.contains(node)
    }

    pub(crate) const fn is_refreshing(&self) -> bool {
        self.refresh.is_some()
    }

    /// Records that `node` is responding.
    pub(crate) fn trust(&mut self, node: &Address) {
        self.suspects.retain(|suspect| suspect != node);
    }

    /// Returns the time at which the next refresh is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        (self.wanted && self.refresh.is_none()).then_some(self.not_before)
    }

    /// Returns a node and a subcommand of CLUSTER to send to it, if a query is due.
    pub(crate) fn poll_query(&mut self, now: Instant) -> Option<(&Address, &'static [u8])> {
        if self.deadline().is_some_and(|deadline| deadline <= now) {
            let mut untried = self.nodes.clone();
            untried.rotate_left(self.next % self.nodes.len());
            self.next = self.next.wrapping_add(1);
            (self.wanted, self.refreshed_at) = (false, now);
            self.refresh = Some(Refresh {
                untried,
                queried: Vec::new(),
                late: BTreeSet::new(),
                needs_query: true,
                checks: Vec::new(),
                needs_check: false,
                last_resort: None,
            });
        }
        let refresh = self.refresh.as_mut()?;
        if core::mem::take(&mut refresh.needs_check) {
            return Some((&refresh.checks.last()?.0, b"INFO"));
        }
        if !core::mem::take(&mut refresh.needs_query) {
            return None;
        }
        let index = least_suspect(&refresh.untried, &self.suspects)?;
        refresh.queried.push(refresh.untried.remove(index));
        Some((refresh.queried.last()?, b"SLOTS"))
    }

    /// Handles the result of a query to `node`. Returns an event if the refresh has ended.
    pub(crate) fn handle_result(
        &mut self,
        now: Instant,
        node: &Address,
        result: Result<Frame, Cause>,
        config: &Config,
    ) -> Option<Event> {
        // A reply from an earlier refresh is ignored.
        let refresh = self
            .refresh
            .as_mut()
            .filter(|it| it.checks.iter().all(|it| it.0 != *node))?;
        remove(&mut refresh.queried, node)?;
        let report = match result.and_then(|reply| self.parse(&reply, node, config)) {
            Ok(report) => report,
            Err(cause) => {
                self.suspect(node);
                return self.try_next(now, cause, config);
            }
        };
        let [old, new] = [&self.map, &report.map].map(|it| BTreeSet::from_iter(it.primaries()));
        if new.is_empty() {
            // The cluster is new, or else this seed has been removed from it.
            self.refresh.as_mut()?.last_resort = Some((node.clone(), report));
            return self.try_next(now, Cause::Closed, config);
        }
        if old.is_empty() || old == new {
            return Some(self.adopt(now, node.clone(), report, config));
        }
        let refresh = self.refresh.as_mut()?;
        refresh.queried.push(node.clone());
        refresh.checks.push((node.clone(), report));
        refresh.needs_check = true;
        None
    }

    /// Handles the reply of `node` to CLUSTER INFO. Returns an event if the refresh has ended.
    pub(crate) fn handle_state(
        &mut self,
        now: Instant,
        node: &Address,
        result: Result<Frame, Cause>,
        config: &Config,
    ) -> Option<Event> {
        let refresh = self.refresh.as_mut()?;
        let index = refresh.checks.iter().position(|it| it.0 == *node)?;
        let (node, report) = refresh.checks.remove(index);
        remove(&mut refresh.queried, &node)?;
        // An error reply, as for a user who may not run the command, is no evidence.
        if result.is_ok_and(|reply| !NodeState::parse(&reply).is_down) {
            return Some(self.adopt(now, node, report, config));
        }
        refresh.last_resort = Some((node, report));
        self.try_next(now, Cause::Closed, config)
    }

    /// Continues the refresh with another node, or ends it if there is none.
    fn try_next(&mut self, now: Instant, cause: Cause, config: &Config) -> Option<Event> {
        if let Some(event) = self.use_last_resort(now, config) {
            return Some(event);
        }
        let refresh = self.refresh.as_mut()?;
        refresh.needs_query = true;
        if !refresh.untried.is_empty() || !refresh.queried.is_empty() {
            return None;
        }
        self.end_refresh(now, config);
        Some(Event::RefreshFailed(cause))
    }

    /// Ends the refresh with a map that has failed its check, if all other nodes have failed or are
    /// late. The next refresh can then start.
    pub(crate) fn use_last_resort(&mut self, now: Instant, config: &Config) -> Option<Event> {
        let refresh = self.refresh.as_mut().filter(|it| it.untried.is_empty())?;
        let are_late = refresh.queried.iter().all(|it| refresh.late.contains(it));
        let (node, report) = refresh.last_resort.take_if(|_| are_late)?;
        Some(self.adopt(now, node, report, config))
    }

    fn adopt(&mut self, now: Instant, node: Address, report: Report, config: &Config) -> Event {
        self.nodes = seed_nodes(config).chain(report.members).collect();
        self.nodes.sort_unstable();
        self.nodes.dedup();
        self.suspects.retain(|node| self.nodes.contains(node));
        self.map = report.map;
        self.update_fallback(node);
        self.end_refresh(now, config);
        Event::Refreshed
    }

    fn end_refresh(&mut self, now: Instant, config: &Config) {
        self.refresh = None;
        self.not_before = now + config.min_refresh_interval;
    }

    fn parse(&self, reply: &Frame, node: &Address, config: &Config) -> Result<Report, Cause> {
        if reply.as_error().is_some() {
            return Err(Cause::Rejected(node.clone(), error_text(reply)));
        }
        if config.standalone {
            let (mut map, members) = (SlotMap::new(), Vec::new());
            for slot in Slot::all() {
                map.patch(slot, config.seed_node.clone());
            }
            return Ok(Report { map, members });
        }
        let topology = parse_slots(reply);
        let topology =
            topology.map_err(|error| Cause::BadReply(node.clone(), error.to_string()))?;
        // CLUSTER SLOTS lists the TLS ports on a TLS connection, so there is no port to choose.
        let map = SlotMap::from_topology(&topology, &node.host, false);
        if map.primaries().next().is_none() && self.map.primaries().next().is_some() {
            // The node has been reset, or removed from the cluster.
            return Err(Cause::BadReply(node.clone(), "empty slot map".into()));
        }
        let shards = topology.shards.iter();
        let members = shards.flat_map(|shard| shard.primary.iter().chain(&shard.replicas));
        let members = members.filter_map(|member| member.address(&node.host, false));
        let members = members.collect();
        Ok(Report { map, members })
    }
}

/// The facts that the client uses from a reply to CLUSTER INFO.
#[derive(Debug)]
#[non_exhaustive]
pub struct NodeState {
    /// Whether the node does not serve keys.
    pub is_down: bool,
    /// The config epoch of the node's shard, which every failover changes.
    pub epoch: Option<u64>,
}

impl NodeState {
    /// Parses the reply. Any other frame yields a node that is up.
    #[must_use]
    pub fn parse(info: &Frame) -> Self {
        let text = str::from_utf8(info.as_bytes().unwrap_or_default()).unwrap_or_default();
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        Self {
            is_down: field("cluster_state:") == Some("fail"),
            epoch: field("cluster_my_epoch:").and_then(|it| it.parse().ok()),
        }
    }
}

fn remove(nodes: &mut Vec<Address>, node: &Address) -> Option<Address> {
    Some(nodes.remove(nodes.iter().position(|it| it == node)?))
}

/// Returns the index of the first node that is not a suspect, or else of the oldest suspect.
fn least_suspect(nodes: &[Address], suspects: &[Address]) -> Option<usize> {
    (0..nodes.len()).min_by_key(|&index| suspects.iter().position(|node| *node == nodes[index]))
}

fn seed_nodes(config: &Config) -> impl Iterator<Item = Address> {
    let extra = &config.extra_seed_nodes;
    core::iter::once(&config.seed_node).chain(extra).cloned()
}
