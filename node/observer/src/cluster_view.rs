//! The observer's model of the cluster.
//!
//! The topology comes from the `CLUSTER NODES` reply of a single node, called the reference node.
//! Each node's statistics and reachability come from polling that node directly.

use std::collections::BTreeMap;

use shoal_gossip::nodes_conf::{NodeLine, OpenSlot};
use shoal_gossip::wire::NodeFlags;
use shoal_slots::{Instant, NodeId, SlotSet};

use crate::management::{Management, printable};
use crate::member::{Contact, Member, is, micros, ranges};
use crate::message::autopilot::{Autopilot, AutopilotState};
use crate::message::sync::SyncStatus;
use crate::message::voters::Voters;
use crate::message::{self, Health, Move, Role};
use crate::migration::{self, Migration};
use crate::seed_names::SeedNames;
use crate::topology::Topology;
use crate::when::When;

/// The current state of the observed cluster.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterView {
    /// The topology of the cluster: the parsed `CLUSTER NODES` reply of the one node that the
    /// observer uses as its reference.
    pub(crate) lines: Topology,
    /// The state collected by polling each known node directly.
    pub(crate) members: BTreeMap<NodeId, Member>,
    /// When a slot last changed its owner.
    pub(crate) changed: Option<Instant>,
    /// Whether the cluster is down, according to `cluster_state:fail` in `CLUSTER INFO`.
    pub(crate) is_down: bool,
    /// Whether the nodes are a standalone server and its replicas.
    pub(crate) is_standalone: bool,
    /// The reference node's reply to `CLUSTER VOTERS`.
    pub(crate) voters: Voters,
    pub(crate) seed_names: SeedNames,
}

impl ClusterView {
    pub(crate) fn node(&self, id: NodeId) -> Option<message::Node> {
        let (line, member) = (self.lines.get(&id)?, self.members.get(&id)?);
        let info = member.info.as_ref().filter(|_| !member.is_unreachable());
        let number = |field: fn(&crate::node_info::NodeInfo) -> Option<u64>| info.and_then(field);
        let is_replica = line.primary.is_some();
        let rates = member.rates;
        let health = self.health(id);
        let rate = |rate: Option<f64>| rate.filter(|_| info.is_some()).map(tenths);
        Some(message::Node {
            id: id.to_string(),
            address: member.address.clone(),
            role: if is_replica {
                Role::Replica
            } else {
                Role::Primary
            },
            primary: line.primary.map(|primary| primary.to_string()),
            health,
            answers: (health != Health::Well)
                .then_some(!member.is_unreachable() && !member.is_loading()),
            slots: ranges(&line.slots),
            moving: self.moving(member),
            connected: info.and_then(|info| info.link_up).filter(|_| is_replica),
            lag: self.lag(id),
            memory: number(|info| info.memory),
            memory_max: number(|info| info.memory_max),
            keys: number(|info| Some(info.keys)),
            clients: number(|info| info.clients),
            rate: rate(rates.commands),
            input: rate(rates.input),
            output: rate(rates.output),
            latency: member.latency.filter(|_| info.is_some()).map(micros),
            server: member.info.as_ref().and_then(|info| info.server.clone()),
        })
    }

    fn moving(&self, member: &Member) -> Vec<Move> {
        let marks = member.view.iter().flat_map(|view| &view.marks);
        let moves = marks.filter_map(|mark| match mark {
            OpenSlot::Migrating { slot, to } => Some(Move {
                slot: slot.get(),
                to: to.to_string(),
            }),
            OpenSlot::Importing { .. } => None,
        });
        moves.collect()
    }

    /// Returns the running and recently failed atomic slot migrations.
    pub(crate) fn migrations(&self) -> Vec<Migration> {
        let logs = self.members.values();
        migration::merge(logs.filter_map(|member| member.migrations.as_ref()))
    }

    /// Returns a node's health, from its flags and its last response.
    pub(crate) fn health(&self, id: NodeId) -> Health {
        let flagged = |flag| self.lines.get(&id).is_some_and(|line| is(line, flag));
        let member = self.members.get(&id);
        if flagged(NodeFlags::FAIL) {
            Health::Failed
        } else if flagged(NodeFlags::PFAIL) {
            Health::Suspected
        } else if member.is_some_and(Member::is_unreachable) {
            Health::Silent
        } else if member.is_some_and(Member::is_loading) {
            Health::Loading
        } else {
            Health::Well
        }
    }

    /// Returns a replica's replication lag in bytes.
    pub(crate) fn lag(&self, id: NodeId) -> Option<u64> {
        let offset = |id| {
            let member: &Member = self.members.get(&id)?;
            member
                .info
                .as_ref()
                .filter(|_| !member.is_unreachable())?
                .offset
        };
        let primary = self.lines.get(&id)?.primary?;
        Some(offset(primary)?.saturating_sub(offset(id)?))
    }

    /// Returns the state of synchronous replication on a reachable node that stores data.
    pub(crate) fn sync(&self, id: NodeId) -> Option<&SyncStatus> {
        let member = self.members.get(&id).filter(|it| !it.is_unreachable())?;
        let status = member.info.as_ref()?.sync.as_ref();
        status.filter(|_| !self.is_arbiter(id))
    }

    /// Returns each node for which [`Self::sync`] returns a status, and that status.
    pub(crate) fn sync_nodes(&self) -> impl Iterator<Item = (NodeId, &SyncStatus)> + Clone {
        let ids = self.lines.keys();
        ids.filter_map(|id| Some((*id, self.sync(*id)?)))
    }

    /// Returns the managed nodes that respond.
    pub(crate) fn managed_nodes(&self) -> impl Iterator<Item = (NodeId, &Management)> {
        let members = self.members.iter();
        members.filter_map(|(id, member)| Some((*id, member.management.as_ref()?)))
    }

    /// Returns the newest version of the shared settings that a node has applied, or 0 for none.
    pub(crate) fn settings_version(&self) -> u64 {
        let versions = self.managed_nodes().map(|(_, it)| it.settings_version);
        versions.max().unwrap_or(0)
    }

    /// Returns `true` if a change of a user or a library on one node applies to all nodes.
    pub(crate) fn shares_settings(&self) -> bool {
        self.settings_version() > 0
    }

    pub(crate) fn has_autopilot(&self) -> bool {
        let mut nodes = self.managed_nodes();
        nodes.any(|(_, node)| node.autopilot != AutopilotState::Off)
    }

    /// Returns the node that runs the autopilot. During a partition there can be several, of which
    /// this prefers one that the reference node has not flagged.
    pub(crate) fn autopilot_leader(&self) -> Option<(NodeId, &Management)> {
        let leaders = self.managed_nodes().filter(|(_, node)| node.is_leader());
        leaders.min_by_key(|(id, _)| self.lines.is_flagged(*id))
    }

    /// Returns the state of the autopilot and the lock with the timestamp 0, or `None` if no
    /// responding node is managed.
    pub(crate) fn autopilot(&self) -> Option<Autopilot> {
        let reference = self.lines.myself().map(|line| line.id);
        let nodes = self.managed_nodes();
        let (_, witness) = nodes.min_by_key(|(id, _)| Some(*id) != reference)?;
        let leader = self.autopilot_leader();
        Some(Autopilot {
            at: 0,
            state: match leader {
                Some((_, node)) => node.autopilot,
                None if witness.autopilot == AutopilotState::Off => AutopilotState::Off,
                None => AutopilotState::Standby,
            },
            leader: leader.map(|(id, _)| id.to_string()),
            detail: leader.and_then(|(_, node)| node.detail.clone()),
            lock_holder: witness.lock_holder.clone(),
            draining: witness
                .draining
                .split_whitespace()
                .map(Into::into)
                .collect(),
            names: self.short_names(),
        })
    }

    /// Returns the value of [`Autopilot::names`].
    pub(crate) fn short_names(&self) -> BTreeMap<String, String> {
        let mut groups = BTreeMap::<&str, Vec<NodeId>>::new();
        let seed_names = self.seed_names.of_members(&self.lines);
        for line in self.lines.values() {
            let announced = line.hostname.as_ref().map(|name| name.as_str());
            let hostname = announced.or_else(|| seed_names.get(&line.id).copied());
            let label = hostname.and_then(|name| name.split('.').next());
            if let Some(label) = label.filter(|it| it.contains(char::is_alphabetic)) {
                groups.entry(label).or_default().push(line.id);
            }
        }
        groups.retain(|_, ids| ids.iter().filter(|id| !self.lines.is_down(**id)).count() <= 1);
        let named = groups.into_iter().flat_map(|(label, ids)| {
            ids.into_iter()
                .map(move |id| (id.to_string(), printable(label)))
        });
        named.collect()
    }

    /// Returns the slots that are available to clients.
    ///
    /// A primary that has stopped responding to the observer does not count as serving its slots. A
    /// primary that has never responded does count, because it may be unreachable only from the
    /// observer's network.
    pub(crate) fn served(&self) -> SlotSet {
        let mut served = SlotSet::new();
        if self.is_down {
            return served;
        }
        for (id, line) in self.lines.iter() {
            let gone = |member: &Member| member.has_stopped() || member.is_loading();
            let gone = self.members.get(id).is_some_and(gone);
            let refuses = self.sync(*id).is_some_and(SyncStatus::refuses_commands);
            if !gone && !refuses && !is(line, NodeFlags::FAIL) {
                served.union_with(&line.slots);
            }
        }
        served
    }

    /// Returns when the outage began that was `detected`. `reference` is the node that has reported
    /// the topology.
    ///
    /// A primary that is down worked at its last response. If it is flagged, it was down when the
    /// reference node sent the ping that is still unanswered.
    pub(crate) fn outage_onset(&self, detected: When, reference: Option<NodeId>) -> When {
        let ahead = reference.and_then(|id| self.members.get(&id)?.clock_ahead);
        let When {
            mut earliest,
            mut latest,
        } = detected;
        for line in self.owners() {
            let Some(member) = self.members.get(&line.id) else {
                continue;
            };
            let is_flagged = is(line, NodeFlags::FAIL)
                || (is(line, NodeFlags::PFAIL) && member.is_unreachable());
            if is_flagged || member.has_stopped() {
                earliest = earliest.min(member.responded_at);
            }
            if is_flagged && line.ping_sent.0 > 0 {
                let sent = line.ping_sent.0.saturating_sub(ahead.unwrap_or(0) / 1000);
                latest = latest.min(sent.try_into().unwrap_or(latest));
            }
        }
        When::between(earliest, latest.max(earliest.unwrap_or(0)))
    }

    /// Returns `true` if all slots are served and all nodes are healthy and replicating.
    pub(crate) fn is_healthy(&self) -> bool {
        let healthy = |id: &NodeId| {
            let member = self.members.get(id);
            let info = member.and_then(|member| member.info.as_ref());
            let link_up = info.is_some_and(|info| info.link_up != Some(false));
            let is_joining = self.sync(*id).is_some_and(SyncStatus::awaits_membership);
            self.health(*id) == Health::Well && link_up && !is_joining
        };
        self.served().is_full() && self.lines.keys().all(healthy)
    }

    pub(crate) fn replicas(&self, primary: NodeId) -> impl Iterator<Item = NodeId> {
        self.lines.replicas(primary)
    }

    pub(crate) fn shard(&self, id: NodeId) -> NodeId {
        self.lines.shard(id)
    }

    pub(crate) fn owners(&self) -> impl Iterator<Item = &NodeLine> {
        self.lines.owners()
    }

    /// Returns `true` if voters decide on failovers, even if the observer may not list them.
    pub(crate) fn is_in_voter_mode(&self) -> bool {
        self.members
            .values()
            .any(|it| it.is_in_voter_mode && !it.is_unreachable())
    }

    pub(crate) fn voter_ids(&self) -> Vec<NodeId> {
        let voters = self.voters.voters.iter();
        voters.filter_map(|voter| voter.id.parse().ok()).collect()
    }

    pub(crate) fn is_arbiter(&self, id: NodeId) -> bool {
        self.voters.is_arbiter(id.as_str())
    }

    /// Returns the name of the nodes whose majority decides on failures and failovers.
    pub(crate) fn electorate(&self) -> &'static str {
        match self.is_in_voter_mode() {
            true => "voters",
            false => "primaries",
        }
    }

    pub(crate) fn address(&self, id: NodeId) -> String {
        // A node without an address is named by its ID.
        let member = self.members.get(&id).filter(|it| it.has_address());
        member.map_or_else(|| id.to_string(), |member| member.address.clone())
    }

    /// Returns the error message if the last request to a node failed.
    pub(crate) fn request_error(&self, id: NodeId) -> Option<&str> {
        match &self.members.get(&id)?.contact {
            Contact::Failed(why) => Some(why),
            _ => None,
        }
    }
}

/// Rounds to one decimal place to keep messages short.
fn tenths(rate: f64) -> f64 {
    (rate * 10.0).round() / 10.0
}
