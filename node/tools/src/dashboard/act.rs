//! Operator actions on the dashboard, implemented with the plans of the command line.

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use shoal_lifecycle::{Action as Stage, Config, Goal, NodeId, NodeRef, Operation};
use shoal_observer::{Health, Kind, Node, Role};
use shoal_slots::{Slot, SlotSet};
use tokio::sync::Mutex;
use tokio::time::timeout;

use super::feed::Feed;
use crate::remote::{Access, Address, OperationDriver, Watcher};

/// The maximum wait for the previous action to finish. Most actions are short.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);
const DISCOVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest wait for nodes to connect or to agree, during which the browser awaits its response.
const STEP_TIMEOUT: Duration = Duration::from_secs(15);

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
                let (slots, text) = choose_slots(&from, &to, slots)?;
                tokio::spawn(async move {
                    let nodes = vec![from.id.clone(), to.id.clone()];
                    let moved = runner.move_slots(&from, &to, slots).await;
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
        let goal = Goal::Promote(node_ref(candidate)?);
        self.driver(candidate, goal)?.finish().await?;
        Ok(format!(
            "Failover complete: {} is now the primary",
            candidate.address
        ))
    }

    async fn move_slots(&self, from: &Node, to: &Node, slots: SlotSet) -> Result<String, String> {
        let done = format!(
            "Slots {slots} moved from {} to {}",
            from.address, to.address
        );
        let (slots, to) = (Box::new(slots), node_ref(to)?);
        self.driver(from, Goal::MoveSlots { slots, to })?
            .finish()
            .await?;
        Ok(done)
    }

    async fn add_replica(&self, address: &str, primary: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let primary = pick(&nodes, primary)?;
        let (new, of) = (address.parse::<Address>()?.into(), Some(node_ref(primary)?));
        let mut driver = self.driver(primary, Goal::AddReplica { new, of })?;
        loop {
            match driver.next().await {
                Stage::Confirm(plan) if plan.steps.is_empty() => {
                    return Err(format!("{address} already belongs to a cluster"));
                }
                // The page shows the progress of the full resync.
                Stage::Begin(shoal_lifecycle::Step::AwaitSync(_)) | Stage::Finished(Ok(())) => {
                    return Ok(format!(
                        "Added {address} as a replica of {}",
                        primary.address
                    ));
                }
                Stage::Finished(Err(error)) => return Err(error.to_string()),
                _ => {}
            }
        }
    }

    /// Returns a driver for the operation that brings the cluster of `member` to `goal`.
    fn driver(&self, member: &Node, goal: Goal) -> Result<OperationDriver, String> {
        let mut config = Config::default();
        (config.timeout, config.migrate_auth) = (STEP_TIMEOUT, self.access.auth_args());
        let operation = Operation::new(member.address.parse::<Address>()?.into(), goal, config);
        Ok(OperationDriver::new(self.access.clone(), operation))
    }
}

fn node_ref(node: &Node) -> Result<NodeRef, String> {
    let id = NodeId::parse(node.id.as_bytes());
    id.map(NodeRef::Id).map_err(|error| error.to_string())
}

fn pick<'a>(nodes: &'a [Node], id: &str) -> Result<&'a Node, String> {
    let node = nodes.iter().find(|node| node.id == id);
    node.ok_or_else(|| format!("Node {id} is not in this cluster"))
}

/// Selects the slots to migrate: the `count` highest slots of `from`, so that its remaining slots
/// stay in few ranges. Also returns a progress message for the user.
fn choose_slots(from: &Node, to: &Node, count: u16) -> Result<(SlotSet, String), String> {
    for node in [from, to] {
        if node.role != Role::Primary {
            return Err(format!("{} is not a primary", node.address));
        }
    }
    if from.id == to.id {
        return Err("The source and the target are the same node".into());
    }
    let slots = from.slots.iter().rev();
    let slots = slots.flat_map(|(first, last)| (*first..=*last).rev());
    let slots: SlotSet = slots.take(count.into()).filter_map(Slot::new).collect();
    if slots.is_empty() {
        return Err(format!("{} has no slots to migrate", from.address));
    }
    let text = format!(
        "Migrating slots {slots} from {} to {}",
        from.address, to.address
    );
    Ok((slots, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slot_migration_selects_highest_slots_and_rejects_invalid_requests() {
        let mut from = Node::new("a", "10.0.0.1:7000");
        from.slots = vec![(0, 99), (200, 209)];
        let to = Node::new("b", "10.0.0.2:7000");
        let (slots, text) = choose_slots(&from, &to, 15).unwrap();
        assert_eq!(slots.to_string(), "95-99 200-209");
        assert!(
            text.contains("from 10.0.0.1:7000 to 10.0.0.2:7000"),
            "{text}"
        );
        assert!(choose_slots(&from, &from, 15).is_err());
        assert!(choose_slots(&to, &from, 15).is_err());
        assert!(choose_slots(&from, &to, 0).is_err());
    }
}
