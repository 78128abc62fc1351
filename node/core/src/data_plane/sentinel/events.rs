//! The Pub/Sub events of Sentinel that clients use to follow the master and its replicas.

use shoal_config::Config;
use shoal_slots::{ClusterView, ViewNode};

use super::Sentinel;
use super::topology::{Addresses, Instance, Kind, Topology};
use crate::data_plane::base::Outbox;
use crate::data_plane::clients::Clients;

const SWITCH_MASTER: &str = "+switch-master";
const OBJECTIVELY_DOWN: &str = "+odown";

/// An event about one node.
pub(super) struct Event<'a> {
    channel: &'static str,
    kind: Kind,
    /// The subject of the event. For `+switch-master`, this is the old master.
    node: &'a ViewNode,
    master: &'a ViewNode,
}

/// Returns the event of `SENTINEL RESET`.
pub(super) const fn reset(master: &Instance) -> Event<'_> {
    Event {
        channel: "+reset-master",
        kind: Kind::Master,
        node: &master.node,
        master: &master.node,
    }
}

/// Returns the events that lead from `old` to `new`. `last_master` is the most recent master before
/// `new`, even if `old` has none.
pub(super) fn between<'a>(
    old: &Topology,
    last_master: Option<&'a Instance>,
    new: &'a Topology,
) -> Vec<Event<'a>> {
    let Some(master) = &new.master else {
        return Vec::new();
    };
    let mut events = Vec::new();
    let mut add = |channel, kind, instance: &'a Instance| {
        events.push(Event {
            channel,
            kind,
            node: &instance.node,
            master: &master.node,
        });
    };
    if new.failover_timeouts != old.failover_timeouts {
        add("-failover-abort-slave-timeout", Kind::Master, master);
    }
    let started = new.promoting.filter(|_| new.promoting != old.promoting);
    if let Some(replica) = new.replicas.iter().find(|it| Some(it.node.id) == started) {
        add("+try-failover", Kind::Master, master);
        add("+selected-slave", Kind::Replica, replica);
    }
    let replaced = last_master.filter(|last| !is_same_instance(last, master));
    if let Some(replaced) = replaced {
        if old.promoting == Some(master.node.id) {
            add("+failover-end", Kind::Master, replaced);
        }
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
        for instance in after {
            let known = before.iter().find(|it| is_same_instance(it, instance));
            if let Some(channel) = added.filter(|_| known.is_none()) {
                add(channel, kind, instance);
            }
            let starts = known.and_then(|it| it.started).zip(instance.started);
            if kind != Kind::Sentinel && starts.is_some_and(|(old, new)| old != new) {
                add("+reboot", kind, instance);
            }
            let is_down = instance.is_down();
            if is_down != known.is_some_and(Instance::is_down) {
                add(if is_down { "+sdown" } else { "-sdown" }, kind, instance);
            }
            let is_failed = instance.failed_since.is_some();
            if is_failed != known.is_some_and(|it| it.failed_since.is_some()) {
                let channel = if is_failed {
                    OBJECTIVELY_DOWN
                } else {
                    "-odown"
                };
                add(channel, kind, instance);
            }
        }
    }
    events
}

/// Returns whether `new` is the node `old` at the same address. Clients identify a node by its
/// address, so a node that has moved counts as a new one.
fn is_same_instance(old: &Instance, new: &Instance) -> bool {
    let (old, new) = (&old.node, &new.node);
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
        let message = |peer: &_| self.message(sentinel, Addresses { view, config, peer });
        sentinel
            .pubsub
            .deliver_per_client(channel, message, clients, outbox);
    }

    fn message(&self, sentinel: &Sentinel, addresses: Addresses<'_>) -> String {
        let (name, quorum) = (&sentinel.name, sentinel.topology.quorum);
        let (host, port) = addresses.of(self.node, self.kind);
        let (master_host, master_port) = addresses.of(self.master, Kind::Master);
        match self.kind {
            Kind::Master if self.channel == SWITCH_MASTER => {
                format!("{name} {host} {port} {master_host} {master_port}")
            }
            Kind::Master if self.channel == OBJECTIVELY_DOWN => {
                format!("master {name} {host} {port} #quorum {quorum}/{quorum}")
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
