//! The Pub/Sub events of Sentinel that clients use to follow the master and its replicas.

use shoal_config::Config;
use shoal_slots::{ClusterView, ViewNode};

use super::Sentinel;
use super::topology::{Addresses, Kind, Topology, is_down};
use crate::data_plane::{Clients, Outbox};

const SWITCH_MASTER: &str = "+switch-master";

/// An event about one node.
pub(super) struct Event<'a> {
    channel: &'static str,
    kind: Kind,
    /// The subject of the event. For `+switch-master`, this is the old master.
    node: &'a ViewNode,
    master: &'a ViewNode,
}

/// Returns the events that lead from `old` to `new`. `last_master` is the most recent master before
/// `new`, even if `old` has none.
pub(super) fn between<'a>(
    old: &Topology,
    last_master: Option<&'a ViewNode>,
    new: &'a Topology,
) -> Vec<Event<'a>> {
    let Some(master) = &new.master else {
        return Vec::new();
    };
    let mut events = Vec::new();
    let mut add = |channel, kind, node| {
        events.push(Event {
            channel,
            kind,
            node,
            master,
        });
    };
    let replaced = last_master.filter(|last| !is_same_instance(last, master));
    if let Some(replaced) = replaced {
        add(SWITCH_MASTER, Kind::Master, replaced);
    }
    // As in Sentinel, the replicas are announced again after a switch.
    let (old_master, old_replicas) = match replaced {
        Some(_) => (None, &[][..]),
        None => (last_master, &old.replicas[..]),
    };
    let old_master = old_master.map_or(&[][..], core::slice::from_ref);
    for (kind, added, before, after) in [
        (Kind::Master, None, old_master, new.master.as_slice()),
        (Kind::Replica, Some("+slave"), old_replicas, &new.replicas),
        (
            Kind::Sentinel,
            Some("+sentinel"),
            &old.sentinels,
            &new.sentinels,
        ),
    ] {
        for node in after {
            let known = before.iter().find(|known| is_same_instance(known, node));
            if let Some(channel) = added.filter(|_| known.is_none()) {
                add(channel, kind, node);
            }
            if is_down(node) != known.is_some_and(is_down) {
                add(if is_down(node) { "+sdown" } else { "-sdown" }, kind, node);
            }
            if kind == Kind::Master && node.failing != known.is_some_and(|it| it.failing) {
                add(if node.failing { "+odown" } else { "-odown" }, kind, node);
            }
        }
    }
    events
}

/// Returns whether `new` is the node `old` at the same address. Clients identify a node by its
/// address, so a node that has moved counts as a new one.
fn is_same_instance(old: &ViewNode, new: &ViewNode) -> bool {
    let same_ip = old.ip == new.ip || old.ip.is_empty();
    old.id == new.id && same_ip && (old.port, old.tls_port) == (new.port, new.tls_port)
}

impl Event<'_> {
    /// Sends the event to its subscribers, each with the addresses that it can reach.
    pub(super) fn publish(
        &self,
        sentinel: &Sentinel,
        view: &ClusterView,
        config: &Config,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let channel = self.channel.as_bytes();
        let message = |peer: &_| self.message(&sentinel.name, Addresses { view, config, peer });
        sentinel
            .pubsub
            .deliver_per_client(channel, message, clients, outbox);
    }

    fn message(&self, name: &str, addresses: Addresses<'_>) -> String {
        let (host, port) = addresses.of(self.node, self.kind);
        let (master_host, master_port) = addresses.of(self.master, Kind::Master);
        match self.kind {
            Kind::Master if self.channel == SWITCH_MASTER => {
                format!("{name} {host} {port} {master_host} {master_port}")
            }
            Kind::Master => format!("master {name} {host} {port}"),
            kind => format!(
                "{} {} {host} {port} @ {name} {master_host} {master_port}",
                kind.name(),
                addresses.name_of(self.node, kind)
            ),
        }
    }
}
