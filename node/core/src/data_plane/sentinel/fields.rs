//! The description of an instance in `SENTINEL MASTER`, `REPLICAS` and `SENTINELS`.
//!
//! The fields, their order and the order of the flags are those of Valkey's Sentinel, because
//! clients read fields by position and test for their presence. The fields about Sentinel's link to
//! an instance describe the cluster bus link.

use shoal_resp::ReplyWriter;
use shoal_slots::{Instant, Role};

use super::Sentinel;
use super::topology::{Addresses, Instance, Kind};
use crate::data_plane::base::{Lines, ReplyWriterExt, lines};
use crate::sentinel::{NodeState, Sample};

/// Describes instances to one client.
pub(super) struct Describer<'a> {
    pub(super) sentinel: &'a Sentinel,
    pub(super) now: Instant,
    pub(super) addresses: Addresses<'a>,
}

impl Describer<'_> {
    pub(super) fn write_all<'i>(
        &self,
        instances: impl IntoIterator<Item = &'i Instance>,
        kind: Kind,
        reply: &mut ReplyWriter<'_>,
    ) {
        let instances = Vec::from_iter(instances);
        reply.array(instances.len());
        for instance in instances {
            self.write(instance, kind, reply);
        }
    }

    pub(super) fn write(&self, instance: &Instance, kind: Kind, reply: &mut ReplyWriter<'_>) {
        let mut fields = self.common_fields(instance, kind);
        fields.extend(match kind {
            Kind::Master => self.master_fields(instance),
            Kind::Replica => self.replica_fields(instance),
            Kind::Sentinel => lines! {
                "last-hello-message": self.age(instance, self.sample(instance).data_received),
                // Voters elect no leader among themselves for a failover.
                "voted-leader": "?",
                "voted-leader-epoch": 0,
            },
        });
        reply.map(fields.len());
        for (name, value) in fields {
            reply.field(&name).bulk(value.as_bytes());
        }
    }

    fn common_fields(&self, instance: &Instance, kind: Kind) -> Lines {
        let (node, sample) = (&instance.node, self.sample(instance));
        let (host, port) = self.addresses.of(node, kind);
        let since = |at| self.now.since(at).as_millis();
        let mut fields = lines! {
            "name": match kind {
                Kind::Master => self.sentinel.name.clone(),
                _ => self.addresses.name_of(node, kind),
            },
            "ip": host,
            "port": port,
            "runid": node.id,
            "flags": self.flags(instance, kind),
            "link-pending-commands": u8::from(sample.ping_sent.is_some()),
            "link-refcount": 1,
        };
        if kind == Kind::Master && self.sentinel.topology.promoting.is_some() {
            fields.extend(lines! { "failover-state": "wait_promotion" });
        }
        fields.extend(lines! {
            "last-ping-sent": sample.ping_sent.map_or(0, since),
            "last-ok-ping-reply": self.age(instance, sample.pong_received),
            "last-ping-reply": self.age(instance, sample.pong_received),
        });
        if let Some(at) = instance.down_since {
            fields.extend(lines! { "s-down-time": since(at) });
        }
        if let Some(at) = instance.failed_since {
            fields.extend(lines! { "o-down-time": since(at) });
        }
        let timeout = self.addresses.config.cluster_node_timeout();
        fields.extend(lines! { "down-after-milliseconds": timeout.as_millis() });
        if kind != Kind::Sentinel {
            // As in Sentinel, a former primary counts as a replica until it reports otherwise.
            let is_unconverted = node.role == Role::Primary && !instance.is_down();
            let role = if is_unconverted { Kind::Master } else { kind };
            fields.extend(lines! {
                "info-refresh": sample.data_received.map_or(0, since),
                "role-reported": role.name(),
                "role-reported-time": since(instance.listed_since),
            });
        }
        fields
    }

    fn master_fields(&self, master: &Instance) -> Lines {
        let (topology, config) = (&self.sentinel.topology, self.addresses.config);
        lines! {
            "config-epoch": self.state(master).map_or(0, |it| it.config_epoch.0),
            "num-slaves": topology.replicas.len(),
            "num-other-sentinels": topology.sentinels.len(),
            "quorum": topology.quorum,
            "failover-timeout": config.cluster_manual_failover_timeout().as_millis(),
            // All replicas follow a new primary at once.
            "parallel-syncs": topology.replicas.len().max(1),
        }
    }

    /// Reports the link of a replica as broken unless that replica has announced the opposite, so
    /// that no client reads from a replica without data.
    fn replica_fields(&self, replica: &Instance) -> Lines {
        let (report, id) = (&self.sentinel.report, &replica.node.id);
        let (status, sample) = (report.status_of(id), self.sample(replica));
        let master = self.sentinel.topology.master.as_ref().map(|it| &it.node);
        let followed = replica
            .node
            .primary
            .and_then(|it| self.addresses.view.node(it));
        let master = master.filter(|master| followed.is_some_and(|it| it.id == master.id));
        let link = status.filter(|_| master.is_some() && !replica.is_down());
        let is_up = link.is_some_and(|it| it.is_link_up);
        let down_secs = match link {
            Some(_) if !is_up => sample.link_down_secs.map_or(-1, i64::from),
            _ => 0,
        };
        let address = master.map(|it| self.addresses.of(it, Kind::Master));
        let (host, port) = address.unwrap_or_else(|| ("?".into(), 0));
        lines! {
            "master-link-down-time": down_secs * 1000,
            "master-link-status": if is_up { "ok" } else { "err" },
            "master-host": host,
            "master-port": port,
            "slave-priority": report.priority_of(id),
            "slave-repl-offset": sample.offset,
            "replica-announced": u8::from(status.is_none_or(|it| it.is_announced)),
        }
    }

    fn flags(&self, instance: &Instance, kind: Kind) -> String {
        let (state, promoting) = (self.state(instance), self.sentinel.topology.promoting);
        let is_failing_over = kind == Kind::Master && promoting.is_some();
        let suspects_primary = state.is_some_and(|it| it.suspects_primary);
        let is_promoted = promoting == Some(instance.node.id);
        let flags = [
            (instance.is_down(), "s_down"),
            (instance.failed_since.is_some(), "o_down"),
            (true, kind.name()),
            (state.is_some_and(|it| !it.is_connected), "disconnected"),
            (kind == Kind::Sentinel && suspects_primary, "master_down"),
            (is_failing_over, "failover_in_progress"),
            (kind == Kind::Replica && is_promoted, "promoted"),
            (is_failing_over, "force_failover"),
        ];
        let set = flags.iter().filter(|(is_set, _)| *is_set);
        Vec::from_iter(set.map(|(_, name)| *name)).join(",")
    }

    fn state(&self, instance: &Instance) -> Option<&NodeState> {
        self.sentinel.report.state.nodes.get(&instance.node.id)
    }

    fn sample(&self, instance: &Instance) -> Sample {
        let sample = self.sentinel.report.samples.get(&instance.node.id);
        sample.copied().unwrap_or_default()
    }

    /// Returns the milliseconds since `at`, or since the instance was first listed.
    fn age(&self, instance: &Instance, at: Option<Instant>) -> u128 {
        self.now
            .since(at.unwrap_or(instance.listed_since))
            .as_millis()
    }
}
