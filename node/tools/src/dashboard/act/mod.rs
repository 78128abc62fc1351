//! What a person can do from the page: the commands are those that the manual names.

mod moving;

use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;
use shoal_observer::{Health, Info, Kind, Node, Role};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

use super::feed::Feed;
use crate::create::{Member, add_replica};
use crate::remote::{Access, Address, Watcher};

/// How long a user waits for the end of what is being done. Most of it is soon over.
const TURN_MAX: Duration = Duration::from_secs(2);
/// How long nodes may take to say how they are.
const LOOK_MAX: Duration = Duration::from_secs(5);
/// How long a replica may take to become the primary.
const HAND_OVER_MAX: Duration = Duration::from_secs(10);
/// How often it is looked whether something is done.
const POLL: Duration = Duration::from_millis(50);

/// A wish.
#[derive(Debug, Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case", deny_unknown_fields)]
pub(super) enum Act {
    /// A replica takes over; of a primary, its best one.
    HandOver { node: String },
    /// So many slots go to another primary, while clients go on.
    MoveSlots {
        from: String,
        to: String,
        slots: u16,
    },
    /// An empty node joins the cluster and copies a primary.
    AddReplica { address: String, primary: String },
}

/// Does what people want, one thing at a time.
#[derive(Clone)]
pub(super) struct Operator {
    access: Access,
    /// The nodes that were named.
    seeds: Vec<Address>,
    feed: Feed,
    busy: Arc<Mutex<()>>,
}

impl Operator {
    pub(super) fn new(access: Access, seeds: Vec<Address>, feed: Feed) -> Self {
        Self {
            access,
            seeds,
            feed,
            busy: Arc::default(),
        }
    }

    /// Does it, or begins to: what comes of a long work is told to all readers.
    ///
    /// # Errors
    /// Why it cannot be done.
    pub(super) async fn act(&self, act: Act) -> Result<String, String> {
        let busy = timeout(TURN_MAX, self.busy.clone().lock_owned()).await;
        let busy = busy.map_err(|_| "Something else is being done: wait for its end")?;
        let (nodes, result) = match act {
            Act::HandOver { node } => (vec![node.clone()], self.hand_over(&node).await),
            Act::AddReplica { address, primary } => {
                let added = self.add_replica(&address, &primary).await;
                (vec![primary], added)
            }
            Act::MoveSlots { from, to, slots } => {
                let operator = self.clone();
                let nodes = self.nodes().await?;
                let (from, to) = (pick(&nodes, &from)?.clone(), pick(&nodes, &to)?.clone());
                let (slots, text) = moving::choose(&from, &to, slots)?;
                tokio::spawn(async move {
                    let nodes = vec![from.id.clone(), to.id.clone()];
                    let moved = moving::carry(&operator.access, &from, &to, &slots).await;
                    operator.tell(nodes, &moved).await;
                    drop(busy);
                });
                return Ok(text);
            }
        };
        self.tell(nodes, &result).await;
        result
    }

    async fn tell(&self, nodes: Vec<String>, result: &Result<String, String>) {
        let (kind, text) = match result {
            Ok(text) => (Kind::Done, text),
            Err(why) => (Kind::Refused, why),
        };
        self.feed.tell(kind, nodes, text.clone()).await;
    }

    /// The nodes as they are at this moment: a user that acts need not have looked.
    async fn nodes(&self) -> Result<Vec<Node>, String> {
        let known = self.feed.nodes().await;
        let addresses = known.iter().filter_map(|node| node.address.parse().ok());
        let addresses: Vec<Address> = self.seeds.iter().cloned().chain(addresses).collect();
        let watcher = Watcher::discover(self.access.clone(), &addresses, LOOK_MAX).await?;
        Ok(watcher.nodes().nodes)
    }

    async fn hand_over(&self, id: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let mut heir = pick(&nodes, id)?;
        if heir.role == Role::Primary {
            let replicas = nodes.iter().filter(|node| {
                node.primary.as_deref() == Some(id)
                    && node.health == Health::Well
                    && node.connected != Some(false)
            });
            let best = replicas.min_by_key(|node| node.lag.unwrap_or(u64::MAX));
            heir = best.ok_or_else(|| format!("{} has no replica that follows", heir.address))?;
        }
        let mut member = find(&self.access, &heir.address).await?;
        member.ask(&["CLUSTER", "FAILOVER"]).await?;
        let deadline = Instant::now() + HAND_OVER_MAX;
        while Instant::now() < deadline {
            let info = member.ask(&["INFO", "replication"]).await?;
            if Info::new(info).get("role") == Some("master") {
                return Ok(format!("{} is the primary now", heir.address));
            }
            sleep(POLL).await;
        }
        Err(format!(
            "{} has not become the primary within {} seconds: its log says why",
            heir.address,
            HAND_OVER_MAX.as_secs()
        ))
    }

    async fn add_replica(&self, address: &str, primary: &str) -> Result<String, String> {
        let nodes = self.nodes().await?;
        let primary = pick(&nodes, primary)?;
        let new = find(&self.access, address).await?;
        let known = find(&self.access, &primary.address).await?;
        add_replica(known, new).await?;
        Ok(format!("{address} is a replica of {}", primary.address))
    }
}

fn pick<'a>(nodes: &'a [Node], id: &str) -> Result<&'a Node, String> {
    let node = nodes.iter().find(|node| node.id == id);
    node.ok_or_else(|| format!("{id} is no node of this cluster"))
}

/// A node as it sees the cluster now.
async fn find(access: &Access, address: &str) -> Result<Member, String> {
    let address: Address = address.parse()?;
    Member::find(access, &address, Instant::now()).await
}
