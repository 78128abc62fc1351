//! The slot map, and the schedule on which it is refreshed with CLUSTER SLOTS.

use alloc::string::ToString;
use alloc::vec::Vec;
use core::time::Duration;

use shoal_resp::Frame;
use shoal_slots::topology::parse_slots;
use shoal_slots::{Address, Instant, Patch, Slot, SlotMap};

use crate::rejection::error_text;
use crate::{Cause, Config, Event};

/// The age of the map from which a read for a replica causes a refresh. No redirection announces a
/// new replica, and `CLUSTER SLOTS` omits a replica until it has data.
const REPLICAS_MAX_AGE: Duration = Duration::from_secs(10);

pub(crate) struct Discovery {
    map: SlotMap,
    /// The seed nodes and the nodes of the last topology reply. Never empty.
    nodes: Vec<Address>,
    /// The node to query next, as an index into `nodes` modulo its length. Each query advances it,
    /// so that one node with an outdated view cannot keep the map outdated.
    next: usize,
    /// The node for requests without a known owner: the last one that returned a slot map.
    fallback: Address,
    /// A random number that spreads the reads of different clients over the replicas.
    salt: u16,
    wanted: bool,
    /// The node whose reply is outstanding.
    queried: Option<Address>,
    /// The number of nodes that have failed during the current refresh.
    failures: usize,
    not_before: Instant,
    /// The start of the last query.
    queried_at: Instant,
}

impl Discovery {
    pub(crate) fn new(config: &Config, salt: u16) -> Self {
        Self {
            map: SlotMap::new(),
            nodes: seed_nodes(config).collect(),
            next: 0,
            fallback: config.seed_node.clone(),
            salt,
            wanted: true,
            queried: None,
            failures: 0,
            not_before: Instant::ORIGIN,
            queried_at: Instant::ORIGIN,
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
        if prefer_replica && let replicas @ [_, ..] = self.map.replicas(slot) {
            return &replicas[(slot.index() + usize::from(self.salt)) % replicas.len()];
        }
        self.map.primary(slot).unwrap_or(&self.fallback)
    }

    /// Applies a MOVED reply. If it changes the map, other slots have probably moved too.
    pub(crate) fn handle_moved(&mut self, slot: Slot, owner: Address) {
        self.wanted |= self.map.patch(slot, owner) != Patch::Unchanged;
    }

    pub(crate) fn handle_replica_read(&mut self, now: Instant) {
        self.wanted |= self.queried_at + REPLICAS_MAX_AGE <= now;
    }

    pub(crate) const fn request_refresh(&mut self) {
        self.wanted = true;
    }

    /// Returns the time at which the next query is due.
    pub(crate) fn deadline(&self) -> Option<Instant> {
        (self.wanted && self.queried.is_none()).then_some(self.not_before)
    }

    /// Returns the node to send CLUSTER SLOTS to, if a query is due.
    pub(crate) fn poll_query(&mut self, now: Instant) -> Option<&Address> {
        self.deadline().filter(|&deadline| deadline <= now)?;
        let node = self.next_node();
        self.next = self.next.wrapping_add(1);
        (self.wanted, self.queried_at) = (false, now);
        Some(self.queried.insert(node))
    }

    /// Handles the result of a query. Returns an event if the refresh has finished, which is when a
    /// node has returned a slot map or all nodes have failed.
    pub(crate) fn handle_result(
        &mut self,
        now: Instant,
        result: Result<Frame, Cause>,
        config: &Config,
    ) -> Option<Event> {
        let node = self.queried.take()?;
        let event = match result.and_then(|reply| self.load(&reply, &node, config)) {
            Ok(()) => {
                self.fallback = node;
                Event::Refreshed
            }
            Err(cause) => {
                if self.fallback == node {
                    self.fallback = self.next_node();
                }
                self.failures += 1;
                if self.failures < self.nodes.len() {
                    self.wanted = true;
                    return None;
                }
                Event::RefreshFailed(cause)
            }
        };
        self.failures = 0;
        self.not_before = now + config.min_refresh_interval;
        Some(event)
    }

    fn load(&mut self, reply: &Frame, node: &Address, config: &Config) -> Result<(), Cause> {
        if reply.as_error().is_some() {
            return Err(Cause::Rejected(node.clone(), error_text(reply)));
        }
        if config.standalone {
            for slot in Slot::all() {
                self.map.patch(slot, config.seed_node.clone());
            }
            return Ok(());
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
        let addresses = members.filter_map(|member| member.address(&node.host, false));
        self.nodes = seed_nodes(config).chain(addresses).collect();
        self.nodes.sort_unstable();
        self.nodes.dedup();
        self.map = map;
        Ok(())
    }

    fn next_node(&self) -> Address {
        self.nodes[self.next % self.nodes.len()].clone()
    }
}

fn seed_nodes(config: &Config) -> impl Iterator<Item = Address> {
    let extra = &config.extra_seed_nodes;
    core::iter::once(&config.seed_node).chain(extra).cloned()
}
