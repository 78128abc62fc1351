//! The Sentinel interface (`sentinel-port`), for clients that find the primary through Redis
//! Sentinel.
//!
//! The interface monitors nothing and decides nothing. It describes the cluster view in the terms
//! of Sentinel: the owner of the slots is the master, and the voters are the Sentinels.
//!
//! | Module | Contents |
//! | --- | --- |
//! | `topology` | the master, replicas and Sentinels of a cluster view, and their addresses |
//! | `events` | Pub/Sub events, such as `+switch-master`, derived from two topologies |
//! | `dispatch` | the commands that a connection to the Sentinel port may send |
//! | `command` | `SENTINEL`, `ROLE` and `INFO sentinel` |
//! | `standalone` | the data port, which behaves like that of a standalone server |

mod command;
mod dispatch;
mod events;
pub(crate) mod standalone;
mod topology;

use std::sync::Arc;

use shoal_config::{Config, options};
use shoal_slots::{ClusterView, NodeId, Now, ViewNode};

use super::clients::acl::Access;
use super::clients::pubsub::PubSub;
use super::clients::session::Flags;
use super::{ClientId, Clients, DataPlane, LogLevel, Outbox, PeerInfo, Rejected};
use topology::Topology;

pub(crate) use command::info_section;

/// The state of the Sentinel port.
///
/// The port has its own password and channels. A Sentinel client therefore gains no access to the
/// data, and a client of the data port cannot publish a forged `+switch-master`.
#[derive(Debug)]
pub(crate) struct Sentinel {
    /// `sentinel-master-name`.
    name: String,
    access: Access,
    pub(crate) pubsub: PubSub,
    topology: Topology,
    /// The most recent master, which is remembered while no node owns slots.
    last_master: Option<ViewNode>,
    /// Whether the cluster has forgotten this node, which then serves no stale reads.
    pub(crate) is_forgotten: bool,
}

impl Sentinel {
    /// Returns `None` if `sentinel-port` is not set.
    pub(crate) fn new(config: &Config, seed: u64) -> Option<Box<Self>> {
        let password = config.read(options::SENTINEL_REQUIREPASS);
        (config.sentinel_port() != 0).then(|| {
            Box::new(Self {
                name: config.read(options::SENTINEL_MASTER_NAME),
                access: Access::with_password(config, password.as_deref(), seed),
                pubsub: PubSub::default(),
                topology: Topology::default(),
                last_master: None,
                is_forgotten: false,
            })
        })
    }

    /// Returns the number of primaries that own slots.
    pub(crate) const fn shards(&self) -> usize {
        self.topology.shards
    }
}

context! {
    /// Applies changes of the cluster to the Sentinel interface.
    pub(crate) struct SentinelUpdater from DataPlane {
        mut { sentinel: Option<Box<Sentinel>>, clients: Clients, outbox: Outbox }
        ref { view: Arc<ClusterView>, voters: Vec<NodeId>, config: Config }
    }
}

impl SentinelUpdater<'_> {
    /// Rebuilds the topology from the cluster view and the voters, and publishes the changes.
    pub(crate) fn update(self) {
        let Some(sentinel) = self.sentinel else {
            return;
        };
        let new = Topology::of(self.view, self.voters);
        if new.shards > 1 && sentinel.topology.shards <= 1 {
            self.outbox.log(LogLevel::Warning, SEVERAL_SHARDS);
        }
        for event in events::between(&sentinel.topology, sentinel.last_master.as_ref(), &new) {
            let (view, config) = (self.view, self.config);
            event.publish(sentinel, view, config, self.clients, self.outbox);
        }
        sentinel.last_master = new.master.clone().or(sentinel.last_master.take());
        sentinel.topology = new;
    }
}

/// The text of the log message and the error replies in a cluster with more than one shard.
const SEVERAL_SHARDS: &str = "The cluster has several shards, but sentinel-port supports only \
    one. Move all slots to one primary, or remove sentinel-port and use cluster clients.";

impl DataPlane {
    /// Registers a new connection to `sentinel-port`. The client can find the primary and subscribe
    /// to failovers as with Redis Sentinel, but has no access to the data. Apart from that, the
    /// driver serves it like a client from [`Self::connect`].
    ///
    /// # Errors
    /// Returns [`Rejected`] if `sentinel-port` is not set, `maxclients` is reached, or protected
    /// mode forbids the peer.
    pub fn connect_sentinel(&mut self, now: Now, peer: PeerInfo) -> Result<ClientId, Rejected> {
        let Some(sentinel) = &self.sentinel else {
            return Err(Rejected::because("ERR sentinel-port is not set"));
        };
        // Many deployments have a password for the data and none for Sentinel. Either password
        // therefore lifts protected mode.
        let users = sentinel.access.users();
        let has_password = users.must_authenticate() || self.access.users().must_authenticate();
        let user = Arc::clone(users.default_user());
        self.admit(now, peer, &user, has_password, Flags::SENTINEL)
    }
}
