//! The Sentinel interface (`sentinel-port`), for clients that find the primary through Redis
//! Sentinel.
//!
//! The interface monitors nothing and decides nothing. It describes the cluster view in the terms
//! of Sentinel: the owner of the slots is the master, and the voters are the Sentinels.
//! `commands/sentinel` dispatches the requests of the port.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `topology` | the master, replicas and Sentinels of a cluster view, and their addresses |
//! | `events` | Pub/Sub events, such as `+switch-master`, derived from two topologies |
//! | `command` | `SENTINEL` and `ROLE` |
//! | `fields` | the description of a master, replica or Sentinel |
//! | `info` | the sections of `INFO` |
//! | `standalone` | the data port, which behaves like that of a standalone server |

pub(crate) mod command;
mod events;
mod fields;
pub(crate) mod info;
pub(crate) mod standalone;
mod topology;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_config::{Config, options};
use shoal_slots::{ClusterView, NodeId};

use super::base::{LogLevel, Outbox};
use super::clients::acl::Access;
use super::clients::pubsub::PubSub;
use super::clients::{Clients, Flags};
use crate::sentinel::SentinelReport;
use topology::{Instance, Topology, is_down};

/// The state of the Sentinel port.
///
/// The port has its own users and channels. A Sentinel client therefore gains no access to the
/// data, and a client of the data port cannot publish a forged `+switch-master`.
#[derive(Debug)]
pub(crate) struct Sentinel {
    /// `sentinel-master-name`.
    name: String,
    pub(crate) access: Access,
    /// The rules that the `default` user has last taken from the data port, or `None` if this port
    /// has its own password or ACL file.
    pub(crate) inherited_login: Option<Vec<Vec<u8>>>,
    pub(crate) pubsub: PubSub,
    stats: info::Stats,
    report: SentinelReport,
    topology: Topology,
    /// The most recent master, which is remembered while no node owns slots.
    last_master: Option<Instance>,
    /// The replicas that have been down since a `SENTINEL RESET`.
    hidden: BTreeSet<NodeId>,
    /// Whether the cluster has forgotten this node, which then serves no stale reads.
    pub(crate) is_forgotten: bool,
}

impl Sentinel {
    /// Returns `None` if `sentinel-port` is not set. `extra_names` are the commands that only the
    /// Sentinel port has, for ACL rules.
    pub(crate) fn new(
        config: &Config,
        extra_names: &'static [&'static str],
        seed: u64,
    ) -> Option<Box<Self>> {
        let has_own_users = config.read(options::SENTINEL_REQUIREPASS).is_some()
            || config.read(options::SENTINEL_ACLFILE).is_some();
        (config.sentinel_port() != 0).then(|| {
            Box::new(Self {
                name: config.read(options::SENTINEL_MASTER_NAME),
                access: Access::for_sentinel_port(config, extra_names, seed),
                inherited_login: (!has_own_users).then(Vec::new),
                pubsub: PubSub::default(),
                stats: info::Stats::default(),
                report: SentinelReport::default(),
                topology: Topology::default(),
                last_master: None,
                hidden: BTreeSet::new(),
                is_forgotten: false,
            })
        })
    }

    /// Takes the passwords of the `default` user of `data_port`, unless this port has its own users.
    pub(crate) fn inherit_login(
        &mut self,
        data_port: &Access,
        clients: &mut Clients,
        outbox: &mut Outbox,
    ) {
        let Some(inherited) = &mut self.inherited_login else {
            return;
        };
        let current = data_port.default_login();
        if *inherited != current {
            self.access.set_default_login(&current, clients, outbox);
            *inherited = current;
        }
    }

    /// Returns the number of primaries that own slots.
    pub(crate) const fn shards(&self) -> usize {
        self.topology.shards
    }

    /// Returns the `replica-priority` of each replica. A replica that is down comes last.
    pub(crate) fn replica_priorities(&self) -> BTreeMap<NodeId, u32> {
        let priority = |replica: &Instance| match self.report.priority_of(&replica.node.id) {
            1.. if replica.is_down() => u32::MAX,
            priority => priority,
        };
        let replicas = self.topology.replicas.iter();
        replicas.map(|it| (it.node.id, priority(it))).collect()
    }

    pub(crate) fn count_connection(&mut self, is_admitted: bool) {
        self.stats.connections += u64::from(is_admitted);
        self.stats.rejected_connections += u64::from(!is_admitted);
    }

    pub(crate) const fn count_command(&mut self) {
        self.stats.commands += 1;
    }
}

/// Returns the users of the port that a client with the flags `caller` is connected to.
pub(crate) fn access_of<'a>(
    caller: Flags,
    sentinel: Option<&'a Sentinel>,
    data_port: &'a Access,
) -> &'a Access {
    let sentinel = sentinel.filter(|_| caller.contains(Flags::SENTINEL));
    sentinel.map_or(data_port, |it| &it.access)
}

/// The state that the Sentinel interface needs to follow the cluster and to describe it.
pub(crate) struct SentinelContext<'a> {
    pub(crate) sentinel: &'a mut Option<Box<Sentinel>>,
    pub(crate) clients: &'a mut Clients,
    pub(crate) outbox: &'a mut Outbox,
    pub(crate) view: &'a Arc<ClusterView>,
    pub(crate) voters: &'a Vec<NodeId>,
    pub(crate) config: &'a Config,
}

impl SentinelContext<'_> {
    pub(crate) fn handle_report(self, report: SentinelReport) {
        if let Some(sentinel) = self.sentinel {
            sentinel.report = report;
        }
        self.update();
    }

    /// Rebuilds the topology from the cluster view and the voters, and publishes the changes.
    pub(crate) fn update(self) {
        let Some(sentinel) = self.sentinel else {
            return;
        };
        let (now, view, config) = (self.outbox.now.instant, self.view, self.config);
        let is_still_down = |id: &NodeId| view.find(id).is_some_and(|(_, node)| is_down(node));
        sentinel.hidden.retain(is_still_down);
        let (report, hidden) = (&sentinel.report, &sentinel.hidden);
        let new = sentinel
            .topology
            .next(now, view, self.voters, report, hidden);
        let old = core::mem::replace(&mut sentinel.topology, new);
        let new = &sentinel.topology;
        if new.shards > 1 && old.shards <= 1 {
            self.outbox.log(LogLevel::Warning, SEVERAL_SHARDS);
        }
        for event in events::between(&old, sentinel.last_master.as_ref(), new) {
            event.publish(sentinel, view, config, self.clients, self.outbox);
        }
        sentinel.last_master = new.master.clone().or(sentinel.last_master.take());
    }

    /// Executes `SENTINEL RESET`. As in Sentinel, the replicas that are up are announced again.
    fn reset(self) {
        let Some(sentinel) = self.sentinel else {
            return;
        };
        if let Some(master) = &sentinel.topology.master {
            let (view, config) = (self.view, self.config);
            events::reset(master).publish(sentinel, view, config, self.clients, self.outbox);
        }
        let replicas = sentinel.topology.replicas.drain(..);
        sentinel.hidden.extend(replicas.map(|it| it.node.id));
        self.update();
    }
}

/// The text of the log message and the error replies in a cluster with more than one shard.
const SEVERAL_SHARDS: &str = "The cluster has several shards, but sentinel-port supports only \
    one. Move all slots to one primary, or remove sentinel-port and use cluster clients.";
