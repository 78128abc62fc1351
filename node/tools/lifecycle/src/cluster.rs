//! The state of a cluster at the time of a survey.

use core::net::IpAddr;
use std::collections::BTreeMap;

use shoal_observer::{SyncState, VoterHealth, VoterMode};
use shoal_slots::{Address, DatabaseSet, NodeId, Slot, SlotSet};

use crate::error::{Error, refuse};
use crate::goal::{NodeRef, PREFIX_LEN_MIN};
use crate::memory::Memory;
use crate::placement::{Location, failure_domains, is_loopback};
use crate::status::{Peer, Status};
use crate::step::{Name, name_databases};

/// The nodes of a cluster, as [`Operation::survey`](crate::Operation::survey) found them.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// The member whose view the survey started from.
    pub(crate) root: NodeId,
    pub(crate) nodes: Vec<Node>,
    /// The node that replied at each queried address.
    ids: BTreeMap<Address, Result<NodeId, Error>>,
    /// Whether the nodes have the expected effects of steps, instead of surveyed ones.
    pub(crate) is_predicted: bool,
}

/// A node of a [`Cluster`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Node {
    /// The node ID.
    pub id: NodeId,
    /// The address at which the node replied, or else the address that the cluster lists.
    pub address: Address,
    /// Whether the node is a working member.
    pub state: State,
    /// The node's primary, if it is a replica.
    pub primary: Option<NodeId>,
    /// The slots that the node owns.
    pub slots: SlotSet,
    /// The IP address and client port that other nodes use.
    pub(crate) announced: Address,
    pub(crate) bus_port: u16,
    hostname: String,
    /// The zone or host, as [`failure_domains`] determines it.
    pub(crate) domain: String,
    pub(crate) status: Status,
    pub(crate) is_voter: bool,
    /// Whether the options of the node ask that another replica is promoted instead.
    pub(crate) avoids_failover: bool,
    /// The primary that has replaced this one, which is down and so has not become its replica.
    pub(crate) successor: Option<NodeId>,
    is_arbiter: bool,
}

/// The relation of a [`Node`] to its cluster.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub enum State {
    /// The node is a member, and has replied.
    Up,
    /// The node is a member, but neither the survey nor some other member can reach it.
    Down,
    /// The node is a member that the survey cannot query, although no member reports it as down.
    Unreachable(Error),
    /// Members list the node, but the node does not know the cluster, as after `CLUSTER RESET`.
    Detached,
    /// The node has replied, but no member lists it.
    Outside,
}

impl Node {
    pub(crate) fn new(
        id: NodeId,
        address: Address,
        state: State,
        peer: &Peer,
        status: Status,
    ) -> Self {
        Self {
            id,
            address,
            state,
            primary: peer.primary,
            slots: peer.slots(),
            announced: peer.address.clone(),
            bus_port: peer.bus_port,
            hostname: peer.hostname.clone(),
            domain: String::new(),
            is_voter: false,
            avoids_failover: peer.avoids_failover || status.has_zero_priority,
            successor: None,
            is_arbiter: status.voters.is_arbiter(id.as_str()),
            status,
        }
    }

    /// Returns `true` if the node is a member and has replied.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.state == State::Up
    }

    /// Returns `true` if the node is a replica whose link to its primary is up. With synchronous
    /// replication, it must also have joined the sync set, unless it has `sync-eligible no`.
    #[must_use]
    pub const fn is_synced(&self) -> bool {
        self.status.is_synced
    }

    /// Returns `true` if the cluster has voters, and this node is one.
    #[must_use]
    pub const fn is_voter(&self) -> bool {
        self.is_voter
    }

    /// Returns `true` if the node has `cluster-arbiter yes`, and therefore never stores data.
    #[must_use]
    pub const fn is_arbiter(&self) -> bool {
        self.is_arbiter
    }

    /// Returns the number of keys in all databases, or 0 if the node has not replied.
    #[must_use]
    pub const fn keys(&self) -> u64 {
        self.status.keys
    }

    /// Returns the replication offset, or 0 if the node has not replied.
    #[must_use]
    pub const fn offset(&self) -> u64 {
        self.status.offset
    }

    /// Returns the IP address and client port that other nodes use. The host is empty if the members
    /// have lost the address.
    #[must_use]
    pub const fn announced(&self) -> &Address {
        &self.announced
    }

    /// Returns the announced hostname, which is empty if the node has none.
    #[must_use]
    pub fn hostname(&self) -> &str {
        &self.hostname
    }

    /// Returns the node's [failure domain](failure_domains). A node that has not replied has no zone.
    #[must_use]
    pub fn domain(&self) -> &str {
        &self.domain
    }

    /// Returns the `run_id` of the process, which is empty if the node has not replied.
    #[must_use]
    pub fn run_id(&self) -> &str {
        &self.status.run_id
    }

    /// Returns the later of `empty_start_ms` and `imported_empty_start_ms` in the node's reply to `INFO`.
    #[doc(hidden)]
    #[must_use]
    pub const fn empty_start_ms(&self) -> Option<u64> {
        self.status.empty_start_ms
    }

    /// Returns a field of the node's reply to `CLUSTER INFO`.
    #[must_use]
    pub fn cluster_info(&self, name: &str) -> Option<&str> {
        self.status.cluster_info.get(name)
    }

    /// Returns the memory usage in bytes, without that of an empty node and of replication buffers.
    #[must_use]
    pub const fn data_size(&self) -> u64 {
        self.status.memory.data
    }

    /// Returns the memory usage and limit. A node that has not replied has neither.
    #[must_use]
    pub const fn memory(&self) -> Memory {
        self.status.memory
    }

    /// Returns the number of function libraries, or 0 if the node has not replied.
    #[must_use]
    pub const fn function_libraries(&self) -> u64 {
        self.status.function_libraries
    }

    /// Returns `true` if the node's options ask that another replica is promoted instead.
    #[must_use]
    pub const fn avoids_failover(&self) -> bool {
        self.avoids_failover
    }

    /// Returns `true` if the node has replied, and neither knows nor is meeting another node.
    #[must_use]
    pub fn is_alone(&self) -> bool {
        self.status.is_alone()
    }

    /// Returns `true` if the node has a slot in the migrating or importing state.
    #[must_use]
    pub const fn has_open_slots(&self) -> bool {
        !self.status.open_slots.is_empty()
    }

    /// Returns `true` if the node is the source or the target of a slot migration.
    #[must_use]
    pub fn is_migrating(&self) -> bool {
        self.has_open_slots() || self.status.migrations.iter().flatten().next().is_some()
    }

    /// Returns `false` if the node reports that it never joins a sync set.
    #[must_use]
    pub fn is_sync_eligible(&self) -> bool {
        self.status.sync.as_ref().is_none_or(|it| it.is_eligible)
    }

    /// Returns `true` if the node is a replica that its shard's sync set excludes.
    pub(crate) fn is_outside_sync_set(&self) -> bool {
        self.status.sync.as_ref().is_some_and(|it| it.is_excluded())
    }

    /// Returns `true` if the node is a primary that has restarted, and serves only once promoted.
    #[must_use]
    pub fn awaits_promotion(&self) -> bool {
        let sync = self.status.sync.as_ref();
        sync.is_some_and(|it| it.state == SyncState::AwaitingPromotion)
    }

    /// Returns `true` if the node reports voter mode, in which it ignores other claims to slots.
    pub(crate) fn is_in_voter_mode(&self) -> bool {
        self.status.voters.mode != VoterMode::Off
    }

    /// Returns `true` if the node is listed like a primary that was failed over while it was down.
    pub(crate) fn may_be_replaced(&self) -> bool {
        self.state == State::Down && self.primary.is_none() && self.slots.is_empty()
    }

    /// Returns the IP address that other nodes use.
    pub(crate) fn host(&self) -> &str {
        &self.announced.host
    }

    pub(crate) fn is_loopback(&self) -> bool {
        is_loopback(self.host())
    }

    pub(crate) fn is_down(&self) -> bool {
        self.state == State::Down
    }

    /// Returns `true` if the node is a member that is down, or no longer knows the cluster.
    pub(crate) const fn is_gone(&self) -> bool {
        matches!(self.state, State::Down | State::Detached)
    }

    /// Returns `true` if the node is in no shard and refuses clients, as a managed node does until
    /// it has received the voters' record.
    pub(crate) fn is_joining(&self) -> bool {
        matches!(&self.state, State::Unreachable(error) if error.is_reply_with("LOADING"))
            && self.primary.is_none()
            && self.slots.is_empty()
    }

    pub(crate) fn location(&self) -> Location<'_> {
        let (zone, host) = (&*self.status.zone, self.host());
        Location { zone, host }
    }

    pub(crate) fn name(&self) -> Name {
        Name {
            id: self.id,
            address: self.address.clone(),
        }
    }
}

impl Cluster {
    pub(crate) fn new(
        root: NodeId,
        mut nodes: Vec<Node>,
        ids: BTreeMap<Address, Result<NodeId, Error>>,
    ) -> Self {
        let of_root = nodes.iter().find(|node| node.id == root);
        let voters = of_root
            .map(|it| it.status.voters.clone())
            .unwrap_or_default();
        let running = nodes.iter().filter(|node| node.is_up());
        let claimed = running.fold(SlotSet::new(), |all, node| all.union(&node.slots));
        for node in &mut nodes {
            // The member that lists a dead primary may not have learned of its failover.
            if node.state == State::Down {
                node.slots.subtract(&claimed);
            }
            node.is_voter = voters.is_voter(node.id.as_str());
            node.is_arbiter |= voters.is_arbiter(node.id.as_str());
        }
        Self {
            root,
            nodes,
            ids,
            is_predicted: false,
        }
    }

    /// Derives the failure domains from the zones and the hosts.
    pub(crate) fn assign_domains(&mut self) {
        let locations = Vec::from_iter(self.nodes.iter().map(|it| (&*it.status.zone, it.host())));
        for (domain, node) in failure_domains(&locations).into_iter().zip(&mut self.nodes) {
            node.domain = domain;
        }
    }

    /// Returns the nodes, ordered by address.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// Returns the node with this ID.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Returns the replicas of `primary`, in any state.
    pub fn replicas_of(&self, primary: NodeId) -> impl Iterator<Item = &Node> + Clone {
        let members = self.members();
        members.filter(move |node| node.primary == Some(primary))
    }

    /// Returns `true` if this voter has lost its voting state, as the surveyed member reports.
    #[must_use]
    pub fn has_lost_vote(&self, id: NodeId) -> bool {
        let root = self.node(self.root).into_iter();
        let mut voters = root.flat_map(|it| &it.status.voters.voters);
        voters.any(|it| it.id == id.as_str() && it.health == VoterHealth::Lost)
    }

    /// Returns `true` if a node has `sentinel-port` or `cluster-allow-cross-slot-keys`, whose clients
    /// need all keys in one shard.
    #[must_use]
    pub fn needs_one_shard(&self) -> bool {
        self.nodes.iter().any(|it| {
            it.status.sentinel_port().is_some()
                || it.status.option("cluster-allow-cross-slot-keys") == Some("yes")
        })
    }

    /// Returns the consequences of a second shard for the unsharded databases, if the cluster has
    /// such databases and one shard.
    #[must_use]
    pub fn first_split_warning(&self) -> Option<String> {
        let unsharded = self.unsharded();
        (self.shard_count() == 1 && !unsharded.is_empty()).then(|| {
            format!(
                "With several shards, the unsharded {} will stay on one shard{}. Cluster-aware \
                 clients then cannot use such a database, and must connect to the proxy as plain \
                 clients. 'shoal shard' converts a database only while the cluster has one shard",
                name_databases(&unsharded),
                if unsharded.iter().count() > 1 {
                    " each"
                } else {
                    ""
                }
            )
        })
    }

    /// Returns the value of `min-sync-replicas`, or `None` if synchronous replication is off.
    #[must_use]
    pub fn min_sync_replicas(&self) -> Option<usize> {
        let reports = self.up().filter_map(|it| it.status.sync.as_ref());
        reports.map(|it| it.min_replicas).max()
    }

    /// Returns the reason why the survey is no reliable basis for a change, if there is one: a member
    /// has neither replied nor failed, or the members disagree about health, roles, slots or voters.
    #[must_use]
    pub fn disagreement(&self) -> Option<String> {
        self.unsettled(false).or_else(|| {
            let root = self.node(self.root)?;
            let flags_root = |it: &&Node| it.status.view.get(&root.id).is_some_and(|it| it.is_down);
            // A voter that has just been added does not know of a quarantine yet.
            if self.voters().filter(flags_root).count() * 2 >= self.voters().count().max(3) {
                return Some(format!(
                    "Several voters report that {} has failed",
                    root.name()
                ));
            }
            let is_flagged = |it: &&Node| root.status.view.get(&it.id).is_some_and(|it| it.is_down);
            let (root, node) = (root.name(), self.up().find(is_flagged)?.name());
            Some(format!(
                "Waiting for {root} to reach {node} on the cluster bus"
            ))
        })
    }

    /// Returns the number of shards that own slots. The nodes reply at different times, so during a
    /// failover, both the old and the new primary can claim a shard's slots, or neither.
    pub(crate) fn shard_count(&self) -> usize {
        let owners = distinct_owners(self.members());
        let mut count = owners.len();
        let mut counted = (owners.iter()).fold(SlotSet::new(), |all, it| all.union(&it.slots));
        if self.is_predicted || counted == SlotSet::full() {
            return count;
        }
        for peer in self.up().flat_map(|it| it.status.view.values()) {
            let slots = peer.slots();
            if !slots.is_empty() && slots.difference(&counted) == slots {
                count += 1;
                counted = counted.union(&slots);
            }
        }
        count
    }

    pub(crate) fn unsharded(&self) -> DatabaseSet {
        (self.node(self.root)).map_or_else(DatabaseSet::default, |it| it.status.unsharded)
    }

    pub(crate) fn node_mut(&mut self, id: NodeId) -> Option<&mut Node> {
        self.nodes.iter_mut().find(|node| node.id == id)
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|it| it.state != State::Outside)
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = &Node> + Clone {
        self.nodes.iter().filter(|node| node.is_up())
    }

    /// Returns the primaries that are up, including those without slots, but no arbiters.
    pub(crate) fn primaries(&self) -> impl Iterator<Item = &Node> + Clone {
        self.up()
            .filter(|node| node.primary.is_none() && !node.is_arbiter)
    }

    /// Returns the voters, in any state.
    pub(crate) fn voters(&self) -> impl Iterator<Item = &Node> + Clone {
        self.members().filter(|node| node.is_voter)
    }

    pub(crate) fn owner(&self, slot: Slot) -> Option<&Node> {
        self.members().find(|node| node.slots.contains(slot))
    }

    /// Returns the primary of the shard of `node`. A replica that is down can still be listed under
    /// a primary that has since become a replica, so this follows the chain.
    pub(crate) fn primary_of<'a>(&'a self, node: &'a Node) -> &'a Node {
        let chain = core::iter::successors(Some(node), |it| self.node(it.primary?));
        chain.take(self.nodes.len()).last().unwrap_or(node)
    }

    /// Returns the primary of the shard of `node`. If `node` or its primary was failed over while it
    /// was down, that is the node that has replaced it.
    #[must_use]
    pub fn current_primary_of<'a>(&'a self, node: &'a Node) -> &'a Node {
        let primary = self.primary_of(node);
        let successor = primary.successor.and_then(|id| self.node(id));
        successor.unwrap_or(primary)
    }

    /// Determines the successors of the failed-over primaries among `shard`, the nodes that have one
    /// shard ID.
    pub(crate) fn note_shard(&mut self, shard: &[NodeId]) {
        let nodes = shard.iter().filter_map(|id| self.node(*id));
        let is_current = |it: &&Node| it.primary.is_none() && (it.is_up() || !it.slots.is_empty());
        // Redis keeps the shard ID of a replica that is reset, so two primaries can share one.
        let [successor] = Vec::from_iter(nodes.filter(is_current).map(|it| it.id))[..] else {
            return;
        };
        for node in &mut self.nodes {
            if node.may_be_replaced() && shard.contains(&node.id) {
                node.successor = Some(successor);
            }
        }
    }

    /// Returns the node that replied at `address`, or the reason why none did.
    pub(crate) fn node_at(&self, address: &Address) -> Result<&Node, Error> {
        let id = self.ids.get(address).cloned().transpose()?;
        id.and_then(|id| self.node(id))
            .ok_or_else(|| Error::Unreachable {
                address: address.clone(),
                reason: "the node has not replied".into(),
            })
    }

    /// Returns the member that an operator has named. Fails if none or several have that name.
    pub(crate) fn member(&self, name: &NodeRef) -> Result<&Node, Error> {
        match self.find(name)? {
            Some(node) => Ok(node),
            None => refuse!("{name} is not a member of this cluster"),
        }
    }

    /// Like [`Self::member`], but returns `None` for an address or a full ID that no member has.
    pub(crate) fn find(&self, name: &NodeRef) -> Result<Option<&Node>, Error> {
        let address = name.address();
        let member = address.as_ref().and_then(|it| self.member_at(it));
        let replied = address.as_ref().and_then(|it| self.node_at(it).ok());
        if let Some(id) = name.select(self.members().map(|node| node.id))? {
            if let Some(host) = member.or(replied).filter(|it| it.id != id) {
                refuse!(
                    "'{name}' is ambiguous: it begins the ID {id}, and is the host of {}. Add the \
                     port, or more characters of the ID",
                    host.name()
                );
            }
            return Ok(self.member_with_id(id));
        }
        match (name, member.or(replied)) {
            (NodeRef::Word(_), None) => refuse!(
                "'{name}' is neither the address of a running node nor the first {PREFIX_LEN_MIN} \
                 or more characters of a member's ID"
            ),
            (NodeRef::Address(address), None) => self.check_no_alias(address).map(|()| None),
            _ => Ok(member),
        }
    }

    /// Fails if `address`, which has not replied, may be a member that is down. Members are listed
    /// by IP address, so only a reply shows which of them a host name stands for.
    fn check_no_alias(&self, address: &Address) -> Result<(), Error> {
        let is_host_name = address.host.parse::<IpAddr>().is_err();
        let mut down = self.members().filter(|node| node.state == State::Down);
        match down.find(|node| is_host_name && node.announced.port == address.port) {
            Some(node) => refuse!(
                "{address} does not reply, and may be {}, which is down. Name the member by its IP \
                 address or its node ID",
                node.name()
            ),
            None => Ok(()),
        }
    }

    pub(crate) fn member_with_id(&self, id: NodeId) -> Option<&Node> {
        self.members().find(|node| node.id == id)
    }

    fn member_at(&self, address: &Address) -> Option<&Node> {
        let replied = self.node_at(address).ok();
        let replied = replied.filter(|node| node.state != State::Outside);
        replied.or_else(|| self.members().find(|node| node.announced == *address))
    }

    /// Returns the number of slots whose primary is missing or does not serve.
    pub(crate) fn unserved_slots(&self) -> usize {
        let serving = self.up().filter(|node| !node.awaits_promotion());
        let served = serving.fold(SlotSet::new(), |all, node| all.union(&node.slots));
        SlotSet::full().difference(&served).len()
    }

    /// Returns a running node that still replies `CLUSTERDOWN`, although every slot is served. A
    /// primary that was in a minority does so for up to five seconds.
    pub(crate) fn recovering(&self) -> Option<&Node> {
        let node = self.up().find(|node| !node.status.is_cluster_ok);
        node.filter(|_| self.unserved_slots() == 0)
    }

    /// Returns the reason why the survey is not yet a reliable basis for a change, if there is one.
    /// `resets_voters` permits the disagreement that an interrupted reset of the voters leaves.
    pub(crate) fn unsettled(&self, resets_voters: bool) -> Option<String> {
        let lacks_voters = resets_voters && !self.up().any(Node::is_in_voter_mode);
        for node in &self.nodes {
            if let State::Unreachable(error) = &node.state
                && !(lacks_voters && node.is_joining())
            {
                return Some(format!("Waiting for a node to reply or to fail ({error})"));
            }
        }
        for observer in self.up().filter(|_| !resets_voters) {
            let known = &observer.status.voters;
            if self
                .members()
                .any(|it| known.is_voter(it.id.as_str()) != it.is_voter)
            {
                let address = &observer.address;
                return Some(format!("Waiting for {address} to agree on the voters"));
            }
        }
        let resets = self.up().filter_map(|node| node.status.resets).max();
        let lags = |node: &&Node| node.status.resets.is_some() && node.status.resets < resets;
        if let Some(node) = self.up().find(lags) {
            let address = &node.address;
            return Some(format!("Waiting for {address} to learn of the new voters"));
        }
        // A node that has missed the reset disagrees with the others until it is reset too.
        let is_partly_reset =
            self.up().any(|it| it.status.has_reset_voters) && self.up().any(Node::is_in_voter_mode);
        let can_agree =
            |node: &&Node| !(resets_voters && is_partly_reset && node.is_in_voter_mode());
        for subject in self.up().filter(can_agree) {
            let own = subject.status.view.get(&subject.id)?;
            for observer in self.up().filter(can_agree) {
                let (observer_at, subject_at) = (&observer.address, &subject.address);
                let Some(seen) = observer.status.view.get(&subject.id) else {
                    return Some(format!(
                        "Waiting for {observer_at} to connect to {subject_at} on the cluster bus"
                    ));
                };
                // A node that has joined after the primary lost its address never learns of it.
                let is_out_of_sight = |primary| {
                    !observer.status.view.contains_key(&primary)
                        && !self.node(primary).is_some_and(Node::is_up)
                };
                let knows_role =
                    seen.primary == own.primary || own.primary.is_some_and(is_out_of_sight);
                if !knows_role || seen.ranges != own.ranges {
                    return Some(format!(
                        "Waiting for {observer_at} to learn the role and the slots of {subject_at}"
                    ));
                }
            }
        }
        None
    }
}

/// Returns the nodes that claim a slot that none of the preceding `nodes` claims.
pub(crate) fn distinct_owners<'a>(nodes: impl Iterator<Item = &'a Node>) -> Vec<&'a Node> {
    let (mut owners, mut claimed) = (Vec::new(), SlotSet::new());
    for node in nodes {
        if !node.slots.difference(&claimed).is_empty() {
            claimed = claimed.union(&node.slots);
            owners.push(node);
        }
    }
    owners
}
