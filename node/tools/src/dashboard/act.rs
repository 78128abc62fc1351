//! Operator actions on the dashboard, implemented with the commands that the manual documents.

mod migration;

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use shoal_observer::{Health, Info, Kind, Node, Role};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::feed::Feed;
use crate::create::{Member, add_replica};
use crate::remote::{Access, Address, Watcher};

/// The maximum wait for the previous action to finish. Most actions are short.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
const FAILOVER_TIMEOUT: Duration = Duration::from_secs(10);
/// The interval between checks for the end of a failover.
const POLL: Duration = Duration::from_millis(50);

/// An action requested by the browser.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Action {
    /// Starts a manual failover. If `node` is a replica, it is promoted. If `node` is a primary,
    /// its replica with the least lag is promoted.
    HandOver { node: String },
    /// Migrates `slots` slots to another primary while the cluster keeps serving clients.
    MoveSlots {
        from: String,
        to: String,
        slots: u16,
    },
    /// Adds an empty node to the cluster as a replica of `primary`.
    AddReplica { address: String, primary: String },
}

/// Executes the operator's actions, such as failovers and slot migrations, one at a time.
#[derive(Clone)]
pub(super) struct ActionRunner {
    access: Access,
    /// The addresses from the command line.
    seeds: Vec<Address>,
    feed: Feed,
    busy: Arc<Mutex<()>>,
}

impl ActionRunner {
    pub(super) fn new(access: Access, seeds: Vec<Address>, feed: Feed) -> Self {
        Self {
            access,
            seeds,
            feed,
            busy: Arc::default(),
        }
    }

    /// Executes an action and publishes its result to all subscribers. A slot migration continues
    /// in the background after this returns.
    ///
    /// # Errors
    /// Returns a message for the user if the action is invalid or fails, or if another is running.
    pub(super) async fn act(&self, act: Action) -> Result<String, String> {
        let busy = timeout(LOCK_TIMEOUT, self.busy.clone().lock_owned()).await;
        let busy =
            busy.map_err(|_| "Another action is in progress. Try again when it has finished")?;
        let (nodes, result) = match act {
            Action::HandOver { node } => (vec![node.clone()], self.fail_over(&node).await),
            Action::AddReplica { address, primary } => {
                let added = self.add_replica(&address, &primary).await;
                (vec![primary], added)
            }
            Action::MoveSlots { from, to, slots } => {
                let runner = self.clone();
                let nodes = self.nodes().await?;
                let (from, to) = (pick(&nodes, &from)?.clone(), pick(&nodes, &to)?.clone());
                let (slots, text) = migration::choose(&from, &to, slots)?;
                tokio::spawn(async move {
                    let nodes = vec![from.id.clone(), to.id.clone()];
                    let moved = migration::migrate(&runner.access, &from, &to, &slots).await;
                    runner.publish(nodes, &moved).await;
                    drop(busy);
                });
                return Ok(text);
            }
        };
        self.publish(nodes, &result).await;
        result
    }

    async fn publish(&self, nodes: Vec<String>, result: &Result<String, String>) {
        let (kind, text) = match result {
            Ok(text) => (Kind::Done, text),
            Err(why) => (Kind::Refused, why),
        };
        self.feed.publish(kind, nodes, text.clone()).await;
    }

    /// Queries all nodes and returns their current state.
    ///
    /// The dashboard's cached state is used only to find the addresses. The cache may be stale,
    /// because it is not updated while no browser is connected.
    async fn nodes(&self) -> Result<Vec<Node>, String> {
        let known = self.feed.nodes().await;
        let addresses = known.iter().filter_map(|node| node.address.parse().ok());
        let addresses: Vec<Address> = self.seeds.iter().cloned().chain(addresses).collect();
        let watcher = Watcher::discover(self.access.clone(), &addresses, DISCOVERY_TIMEOUT).await?;
        Ok(watcher.nodes().nodes)
    }

    async fn fail_over(&self, id: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let mut candidate = pick(&nodes, id)?;
        if candidate.role == Role::Primary {
            let replicas = nodes.iter().filter(|node| {
                node.primary.as_deref() == Some(id)
                    && node.health == Health::Well
                    && node.connected != Some(false)
            });
            let best = replicas.min_by_key(|node| node.lag.unwrap_or(u64::MAX));
            candidate = best.ok_or_else(|| {
                format!("{} has no healthy, connected replica", candidate.address)
            })?;
        }
        let mut member = find(&self.access, &candidate.address).await?;
        member.query(&["CLUSTER", "FAILOVER"]).await?;
        let deadline = Instant::now() + FAILOVER_TIMEOUT;
        while Instant::now() < deadline {
            let info = member.query(&["INFO", "replication"]).await?;
            if Info::new(info).get("role") == Some("master") {
                return Ok(format!(
                    "Failover complete: {} is now the primary",
                    candidate.address
                ));
            }
            sleep(POLL).await;
        }
        Err(format!(
            "{} was not promoted within {} seconds. Check its server log for the cause",
            candidate.address,
            FAILOVER_TIMEOUT.as_secs()
        ))
    }

    async fn add_replica(&self, address: &str, primary: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let primary = pick(&nodes, primary)?;
        let new = find(&self.access, address).await?;
        let known = find(&self.access, &primary.address).await?;
        add_replica(known, new).await?;
        Ok(format!(
            "Added {address} as a replica of {}",
            primary.address
        ))
    }
}

fn pick<'a>(nodes: &'a [Node], id: &str) -> Result<&'a Node, String> {
    let node = nodes.iter().find(|node| node.id == id);
    node.ok_or_else(|| format!("Node {id} is not in this cluster"))
}

/// Connects to a node without retrying, and reads its view of the cluster.
async fn find(access: &Access, address: &str) -> Result<Member, String> {
    let address: Address = address.parse()?;
    Member::find(access, &address, Instant::now()).await
}
