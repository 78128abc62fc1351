//! The state of each subscription, and the restoring of lost ones. This module performs no I/O.
//!
//! A subscription is active on the connection from which its confirmation came. It is lost when
//! that connection closes, when the node ends it, as a node does when a slot moves away, or when the
//! node is demoted, leaves the cluster or is cut off from it.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use foldhash::quality::FixedState;
use shoal_client::{
    Address, Cause, ClusterClient, ConnectionId, Destination, Frame, Instant, NodeState, Push,
    Reply, Request, RequestId, SlotMap,
};

use super::family::LastRefresh;
use super::inbox::{Inbox, Message};
use super::topic::{Kind, Topic};
use super::{ConnectionEvent, Family, members};
use crate::effect::Effect;

/// The interval at which each node is checked, which reveals one that is frozen or cut off, and at
/// which failed attempts to restore a subscription are repeated.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The interval at which one of a client's subscribers refreshes the slot map. A node that has left
/// its cluster still answers, but receives no messages.
const REFRESH_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) struct Subscriptions {
    topics: BTreeMap<Topic, Status>,
    /// The topic of each outstanding request that restores a subscription.
    restoring: BTreeMap<RequestId, Topic>,
    /// The number of callers that wait for the confirmation of each topic.
    callers: BTreeMap<Topic, usize>,
    /// The node of each connection that has had subscriptions.
    nodes: BTreeMap<ConnectionId, Node>,
    /// The connection of each outstanding CLUSTER INFO, or `None` if the checks use PING, because
    /// the server is standalone or has refused that command.
    checks: Option<BTreeMap<RequestId, ConnectionId>>,
    /// The nodes whose last check showed that they consider the cluster down.
    down: BTreeSet<Address>,
    family: Arc<Family>,
    /// A hash of the slot map from the last refresh.
    map: u64,
    next_check: Instant,
    /// The time from which a different map in the family causes a refresh.
    next_refresh: Instant,
    pub(crate) inbox: Inbox,
}

struct Node {
    address: Address,
    /// The role in the last slot map.
    role: Role,
    /// The config epoch at the last check.
    epoch: Option<u64>,
}

#[derive(Clone, Copy, Eq, PartialEq)]
enum Status {
    /// The caller is waiting for the first confirmation.
    Unconfirmed,
    Active(ConnectionId),
    Restoring(RequestId),
    /// The subscription will be restored at the next check.
    Lost,
}

#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Role {
    Unlisted,
    Replica,
    Primary,
}

impl Role {
    fn of(node: &Address, map: &SlotMap) -> Self {
        if map.primaries().any(|primary| primary == node) {
            Self::Primary
        } else if members(map).contains(node) {
            Self::Replica
        } else {
            Self::Unlisted
        }
    }
}

impl Subscriptions {
    pub(super) fn new(family: Arc<Family>, is_cluster: bool) -> Self {
        Self {
            topics: BTreeMap::new(),
            restoring: BTreeMap::new(),
            callers: BTreeMap::new(),
            nodes: BTreeMap::new(),
            checks: is_cluster.then(BTreeMap::new),
            down: BTreeSet::new(),
            family,
            map: 0,
            next_check: Instant::ORIGIN,
            next_refresh: Instant::ORIGIN,
            inbox: Inbox::default(),
        }
    }

    /// Records that a caller is subscribing to `topic`. It must call [`Self::end_wait`] afterwards.
    pub(crate) fn add(&mut self, topic: Topic) {
        *self.callers.entry(topic.clone()).or_default() += 1;
        self.topics.entry(topic).or_insert(Status::Unconfirmed);
    }

    /// Removes `topic` if it is still unconfirmed, and no other caller is waiting for it.
    pub(crate) fn end_wait(&mut self, topic: &Topic) {
        let Some(callers) = self.callers.get_mut(topic) else {
            return;
        };
        *callers -= 1;
        if *callers == 0 {
            self.callers.remove(topic);
            if self.topics.get(topic) == Some(&Status::Unconfirmed) {
                self.topics.remove(topic);
            }
        }
    }

    pub(crate) fn remove(&mut self, now: Instant, topic: &Topic, machine: &mut ClusterClient) {
        match self.topics.remove(topic) {
            Some(Status::Active(connection)) => send(now, topic.unsubscribe(connection), machine),
            Some(Status::Restoring(request)) => machine.cancel(now, request),
            _ => {}
        }
    }

    pub(super) fn handle_push(&mut self, now: Instant, push: Push, machine: &mut ClusterClient) {
        let Some([Frame::Bulk(word), Frame::Bulk(name), rest @ ..]) = push.frame.as_items() else {
            return;
        };
        let (kind, action) = match &word[..] {
            b"psubscribe" | b"punsubscribe" | b"pmessage" => (Kind::Pattern, &word[1..]),
            b"ssubscribe" | b"sunsubscribe" | b"smessage" => (Kind::ShardChannel, &word[1..]),
            action => (Kind::Channel, action),
        };
        let (name, active) = (name.clone(), Status::Active(push.connection));
        let topic = Topic { kind, name };
        if let Entry::Vacant(entry) = self.nodes.entry(push.connection) {
            entry.insert(Node {
                role: Role::of(&push.node, machine.slot_map()),
                address: push.node.clone(),
                epoch: None,
            });
            self.check(now, push.connection, machine);
        }
        let status = self.topics.get_mut(&topic);
        match (action, status, rest) {
            (b"message", Some(status), [channel @ .., Frame::Bulk(payload)])
                if *status == active =>
            {
                let channel = match channel {
                    [Frame::Bulk(channel)] => channel.clone(),
                    _ => topic.name.clone(),
                };
                self.inbox.push_message(Message {
                    topic,
                    channel,
                    payload: payload.clone(),
                });
            }
            (b"subscribe", Some(status), _) if *status == active => {}
            // The subscription has been removed, or is active on another connection.
            (b"subscribe", None | Some(Status::Active(_)), _) => {
                send(now, topic.unsubscribe(push.connection), machine);
            }
            (b"subscribe", Some(status @ Status::Unconfirmed), _) => *status = active,
            (b"subscribe", Some(status), _) => {
                *status = active;
                self.inbox.push_gap();
            }
            (b"unsubscribe", Some(status), _) if *status == active => {
                *status = restore(now, &topic, &mut self.restoring, machine);
                self.family
                    .events
                    .report(ConnectionEvent::SubscriptionLost(topic));
            }
            _ => {}
        }
    }

    /// Handles the reply to a request that this module has sent.
    pub(super) fn handle_reply(&mut self, now: Instant, reply: Reply, machine: &mut ClusterClient) {
        if let Some(connection) = self.checks.as_mut().and_then(|it| it.remove(&reply.id)) {
            match reply.result {
                // Each further denial would be an entry in the node's ACL log.
                Ok(denial) if denial.as_error().is_some() => self.checks = None,
                Ok(info) => self.handle_check(now, connection, &NodeState::parse(&info), machine),
                Err(_) => {}
            }
            return;
        }
        let Some(topic) = self.restoring.remove(&reply.id) else {
            return;
        };
        if self.topics.get(&topic) != Some(&Status::Restoring(reply.id)) {
            return;
        }
        let is_final = match &reply.result {
            Ok(_) => true,
            Err(failure) => matches!(failure.cause(), Cause::Handshake(..)),
        };
        match Effect::Read.check(reply.result) {
            Err(error) if is_final => {
                self.topics.remove(&topic);
                let name = topic.name.escape_ascii();
                let context = format!("; the subscription to {name} has ended");
                self.inbox.push(Err(error.without_command(&context)));
            }
            _ => drop(self.topics.insert(topic, Status::Lost)),
        }
    }

    /// Leaves a node that has begun to consider the cluster down, because it may be cut off. The
    /// whole cluster may be down instead, so each node is left only once, and a subscription that
    /// stays gets a gap when the node recovers.
    ///
    /// A new epoch also causes a gap, because the node may have lost its role and regained it
    /// between two refreshes.
    fn handle_check(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        state: &NodeState,
        machine: &mut ClusterClient,
    ) {
        let Some(node) = self.nodes.get_mut(&connection) else {
            return;
        };
        let before = std::mem::replace(&mut node.epoch, state.epoch);
        let has_recovered = !state.is_down && self.down.remove(&node.address);
        if state.is_down && self.down.insert(node.address.clone()) {
            machine.avoid(now, connection, "the node reports that the cluster is down");
        } else if has_recovered || (before.is_some() && before != state.epoch) {
            self.inbox.push_gap();
        }
        if !state.is_down {
            // The cluster is up, so a node that has been left may be left again.
            self.down
                .retain(|down| self.nodes.values().any(|it| it.address == *down));
        }
    }

    fn check(&mut self, now: Instant, connection: ConnectionId, machine: &mut ClusterClient) {
        let destination = Destination::connection(connection);
        let Some(checks) = &mut self.checks else {
            machine.check_role(now, connection);
            return send(now, Request::new(destination, &["PING"]), machine);
        };
        let check = machine.submit(now, Request::new(destination, &["CLUSTER", "INFO"]));
        checks.extend(check.map(|request| (request, connection)));
    }

    pub(super) fn handle_closed(
        &mut self,
        now: Instant,
        connection: ConnectionId,
        machine: &mut ClusterClient,
    ) {
        self.nodes.remove(&connection);
        self.restore_all(now, Status::Active(connection), machine);
    }

    /// Closes the connections to nodes that have been demoted or are no longer listed. Such a node
    /// may have missed messages, even if it responds again. Also leaves any other node for a
    /// primary, since a node that is known only by the name of a seed can leave unnoticed.
    pub(super) fn handle_refreshed(&mut self, now: Instant, machine: &mut ClusterClient) {
        let map = machine.slot_map();
        self.map = FixedState::default().hash_one((Vec::from_iter(map.ranges()), members(map)));
        *self.family.last_refresh() = LastRefresh {
            at: now,
            map: self.map,
        };
        let has_primary = Role::of(machine.keyless_node(), machine.slot_map()) == Role::Primary;
        for (connection, Node { address, role, .. }) in &mut self.nodes {
            let before = std::mem::replace(role, Role::of(address, machine.slot_map()));
            if *role < before || (has_primary && *role != Role::Primary) {
                machine.handle_closed(now, *connection, "the node is not a primary");
            }
        }
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.topics.is_empty()).then_some(self.next_check)
    }

    pub(super) fn handle_timeout(&mut self, now: Instant, machine: &mut ClusterClient) {
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return;
        }
        self.next_check = now + CHECK_INTERVAL;
        self.restore_all(now, Status::Lost, machine);
        let connections = self.topics.values().filter_map(|status| match status {
            Status::Active(connection) => Some(*connection),
            _ => None,
        });
        let connections = BTreeSet::from_iter(connections);
        // A refresh leaves a connection to whichever node it has asked.
        machine.close_idle(|it| connections.contains(&it));
        for connection in connections {
            self.check(now, connection, machine);
        }
        if self.claim_refresh(now) {
            self.next_refresh = now + REFRESH_INTERVAL;
            machine.refresh(now);
        }
    }

    /// Returns whether to refresh the slot map, because no engine of the family has done so lately,
    /// or because one has loaded a different map.
    fn claim_refresh(&self, now: Instant) -> bool {
        let mut last = self.family.last_refresh();
        let is_old = last.at + REFRESH_INTERVAL <= now;
        if is_old {
            last.at = now;
        }
        is_old || (last.map != self.map && self.next_refresh <= now)
    }

    fn restore_all(&mut self, now: Instant, lost: Status, machine: &mut ClusterClient) {
        for (topic, status) in &mut self.topics {
            if *status == lost {
                if lost != Status::Lost {
                    self.family
                        .events
                        .report(ConnectionEvent::SubscriptionLost(topic.clone()));
                }
                *status = restore(now, topic, &mut self.restoring, machine);
            }
        }
    }
}

/// Subscribes to `topic` again, and returns its new status.
fn restore(
    now: Instant,
    topic: &Topic,
    restoring: &mut BTreeMap<RequestId, Topic>,
    machine: &mut ClusterClient,
) -> Status {
    let Ok(request) = machine.submit(now, topic.subscribe()) else {
        return Status::Lost;
    };
    restoring.insert(request, topic.clone());
    Status::Restoring(request)
}

/// Sends a request whose failure is harmless. Messages for a removed topic are discarded anyway.
fn send(now: Instant, request: Request, machine: &mut ClusterClient) {
    let _ = machine.submit(now, request);
}
