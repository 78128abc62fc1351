//! Forms a cluster from running nodes, or adds nodes to one.

mod diagnose;
mod planner;
mod roles;
mod summary;
mod sync;
mod voters;

use core::time::Duration;
use std::collections::BTreeMap;

use shoal_slots::{Address, Instant};

use crate::bus_auth::BusSecret;
use crate::error::{Error, refuse};
use crate::io::{Io, Request};
use crate::step::plural;
use crate::survey::Surveyor;
pub(crate) use diagnose::BusWatch;
pub(crate) use planner::Creation;
pub use summary::Summary;
pub(crate) use voters::{appoint, choose_voters};

/// The interval between two checks of a condition. It is short, because scripts create clusters.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The nodes and the settings of a [`Goal::Create`](crate::Goal::Create).
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Blueprint {
    /// The nodes, at addresses that the other nodes can reach too. No other node is queried.
    pub nodes: Vec<Address>,
    /// The replicas per primary in a new cluster. The default is 2 with synchronous replication, 1
    /// with voters or six or more nodes, and otherwise 0. Nodes with `sentinel-port` form one shard.
    pub replicas: Option<u16>,
    /// The minimum number of voters. Existing voters are kept.
    pub voters: u16,
    /// Whether to turn synchronous replication on. The mode `optin` is kept.
    pub sync_replication: bool,
    /// The new value of `min-sync-replicas`, if `sync_replication` is set.
    pub min_sync_replicas: Option<u8>,
    /// The longest wait for the nodes to start and to load their data.
    pub start_timeout: Duration,
    /// If set, the cluster gets as many shards as the nodes allow, but at least one and at most this
    /// many. The roles and slots that an interrupted run has assigned are kept, even if that run had
    /// other nodes. Slots without an owner are assigned even if the cluster has keys, so set this
    /// only for a cluster in which those slots have never been served.
    pub shards_max: Option<u16>,
    /// The secret with which a new cluster authenticates its bus, if all its nodes run Shoal. Without
    /// one, the nodes keep their own `cluster-auth`.
    pub bus_secret: Option<BusSecret>,
}

impl Blueprint {
    /// Checks the settings of synchronous replication, for shards with `replicas` replicas.
    ///
    /// # Errors
    /// Fails if the mode could not be turned on, or if such a shard could never commit a write.
    pub fn check_sync(&self, replicas: usize) -> Result<(), Error> {
        sync::check_voters(self)?;
        let min = self.min_sync_replicas.unwrap_or(sync::MIN_REPLICAS_DEFAULT);
        match self.sync_replication {
            true => sync::check_minimum(replicas, min.into()),
            false => Ok(()),
        }
    }

    /// Waits for the nodes to start, and returns a surveyor for them.
    pub(crate) async fn contact(&self, io: &Io) -> Result<Surveyor, Error> {
        let Some(first) = self.nodes.first() else {
            refuse!("Cannot create a cluster without nodes");
        };
        io.set_poll_interval(POLL_INTERVAL);
        let (deadline, mut ips) = (io.now() + self.start_timeout, BTreeMap::new());
        for address in &self.nodes {
            await_start(io, address, deadline).await?;
            // `CLUSTER MEET` needs an IP address, and other nodes may not resolve the name alike.
            ips.extend(io.probe(address).await.map(|ip| (address.clone(), ip)));
        }
        let surveyor = |root: &Address| {
            Surveyor::new(io.clone(), root.clone(), self.nodes.clone()).only_named(ips.clone())
        };
        let cluster = surveyor(first).survey().await?;
        Ok(surveyor(&planner::in_order(&cluster, self)?[0].address))
    }
}

/// Waits until `deadline` for a node that is unreachable or loading. Fails at once if the node
/// refuses the login, or is not in cluster mode.
async fn await_start(io: &Io, address: &Address, deadline: Instant) -> Result<(), Error> {
    loop {
        let request = Request::to(address).with("PING").with("CLUSTER NODES");
        let Err(error) = io.query(request).await else {
            return Ok(());
        };
        let is_starting =
            matches!(error, Error::Unreachable { .. }) || error.is_reply_with("LOADING");
        match &error {
            _ if is_starting && io.now() < deadline => io.sleep(POLL_INTERVAL).await,
            _ if error.is_reply_with("cluster support disabled") => refuse!(
                "{address}: cluster mode is disabled: start the node with 'cluster-enabled yes'"
            ),
            Error::Reply { reply, .. } => {
                let reply = reply.replace("NOAUTH Authentication", "authentication");
                refuse!("{address}: {reply}")
            }
            _ => return Err(error),
        }
    }
}
