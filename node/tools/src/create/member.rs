//! A node that was named on the command line, and how it sees the cluster.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use shoal_gossip::nodes_conf::{NodeLine, parse_nodes};
use shoal_gossip::wire::NodeFlags;
use shoal_resp::Frame;
use shoal_slots::{NodeId, SlotSet};
use tokio::time::Instant;

use crate::remote::{Access, Address, Client, Failure, field, may_retry, text_of};

/// How often conditions are looked at.
pub(super) const POLL: Duration = Duration::from_millis(50);

/// A node, and how it sees the cluster.
pub(crate) struct Member {
    /// As it was called.
    pub(super) address: Address,
    /// Where that led to. Other nodes are told this: they may know no names.
    pub(super) ip: IpAddr,
    access: Access,
    client: Option<Client>,
    /// Whether a `SELECT` has succeeded.
    has_selected: bool,
    pub(super) id: NodeId,
    /// Its CLUSTER NODES.
    pub(crate) nodes: Vec<NodeLine>,
}

impl Member {
    /// Finds a node that may still be starting.
    ///
    /// # Errors
    /// Why it can be no member, for the operator.
    pub(crate) async fn find(
        access: &Access,
        address: &Address,
        deadline: Instant,
    ) -> Result<Self, String> {
        let complaint = |why: &dyn std::fmt::Display| format!("{address}: {why}");
        let mut client = loop {
            let failure = match reach(access, address).await {
                Ok(client) => break client,
                Err(failure) => failure,
            };
            if failure.is("NOAUTH") {
                return Err(complaint(
                    &"it wants a password: put it into the environment as REDISCLI_AUTH",
                ));
            }
            let starting = matches!(failure, Failure::Unreachable(_)) || failure.is("LOADING");
            if !starting || !may_retry(deadline, POLL).await {
                return Err(complaint(&failure));
            }
        };
        let id = client.ask(&["CLUSTER", "MYID"]).await.map_err(|failure| {
            let disabled = failure.to_string().contains("cluster support disabled");
            match disabled {
                true => {
                    complaint(&"it is not in cluster mode: start it with 'cluster-enabled yes'")
                }
                false => complaint(&failure),
            }
        })?;
        let id = NodeId::parse(id.as_bytes()).map_err(|error| complaint(&error))?;
        let ip = client
            .peer_ip()
            .ok_or_else(|| complaint(&"it has closed the connection"))?;
        let mut member = Self {
            address: address.clone(),
            ip,
            access: access.clone(),
            client: Some(client),
            has_selected: false,
            id,
            nodes: Vec::new(),
        };
        member.look().await?;
        Ok(member)
    }

    /// Asks how it sees the cluster now.
    pub(super) async fn look(&mut self) -> Result<(), String> {
        let text = self.ask(&["CLUSTER", "NODES"]).await?;
        self.nodes = parse_nodes(&text)
            .map_err(|error| format!("{}: CLUSTER NODES, {error}", self.address))?;
        Ok(())
    }

    /// Sends a command, on a new connection if the old one has ended.
    pub(crate) async fn ask(&mut self, words: &[&str]) -> Result<String, String> {
        let frame = self.ask_frame(words).await?;
        Ok(text_of(&frame))
    }

    /// The same for a reply of several parts.
    pub(crate) async fn ask_frame(&mut self, words: &[&str]) -> Result<Frame, String> {
        let mut result = async { self.client()?.ask_frame(words).await }.await;
        if let Err(Failure::Unreachable(_)) = result {
            self.client = None;
            result = match Client::connect(&self.access, &self.address).await {
                Ok(client) => self.client.insert(client).ask_frame(words).await,
                Err(failure) => Err(failure),
            };
        }
        result.map_err(|failure| format!("{}: {}: {failure}", self.address, words.join(" ")))
    }

    /// Selects database `db`. Sends nothing as long as only database 0 is used, so that the user
    /// needs no permission for `SELECT` then.
    pub(crate) async fn select(&mut self, db: &str) -> Result<(), String> {
        if db != "0" || self.has_selected {
            self.ask(&["SELECT", db]).await?;
            self.has_selected = true;
        }
        Ok(())
    }

    /// Selects database `db` and runs a command in it. Unlike [`Self::ask_frame`], does not retry
    /// the command on a new connection, which would use database 0.
    pub(crate) async fn ask_in(&mut self, db: &str, words: &[&str]) -> Result<Frame, String> {
        self.select(db).await?;
        let result = async { self.client()?.ask_frame(words).await }.await;
        result.map_err(|failure| format!("{}: {}: {failure}", self.address, words.join(" ")))
    }

    /// Sends an encoded command once, without the usual time limit.
    pub(crate) async fn send(&mut self, request: &[u8]) -> Result<(), String> {
        let replies = async { self.client()?.exchange(request, 1).await }.await;
        let result = replies.and_then(|replies| replies.iter().try_for_each(Failure::check));
        result.map_err(|failure| format!("{}: {failure}", self.address))
    }

    /// Sends `command` followed by the bounds of each range of `slots`, and then `suffix`.
    pub(crate) async fn ask_with_ranges(
        &mut self,
        command: &[&str],
        slots: &SlotSet,
        suffix: &[&str],
    ) -> Result<String, String> {
        let bounds = slots.ranges().flat_map(|it| [*it.start(), *it.end()]);
        let bounds: Vec<String> = bounds.map(|slot| slot.to_string()).collect();
        let bounds: Vec<&str> = bounds.iter().map(String::as_str).collect();
        self.ask(&[command, &bounds, suffix].concat()).await
    }

    fn client(&mut self) -> Result<&mut Client, Failure> {
        let client = self.client.as_mut();
        client.ok_or_else(|| Failure::Unreachable("not connected".into()))
    }

    /// What an option of it is set to; nothing if it has none of this name.
    pub(super) async fn option(&mut self, name: &str) -> Option<String> {
        let client = self.client.as_mut()?;
        let frame = client.ask_frame(&["CONFIG", "GET", name]).await.ok()?;
        field(&frame, name).map(text_of)
    }

    /// Its own line.
    pub(super) fn myself(&self) -> Option<&NodeLine> {
        self.nodes
            .iter()
            .find(|line| line.flags.contains(NodeFlags::MYSELF))
    }

    /// Where it speaks to other nodes.
    pub(super) fn bus_port(&self) -> u16 {
        let own = self.myself().map(|line| line.cport);
        own.filter(|port| *port != 0)
            .unwrap_or(self.address.port.saturating_add(10_000))
    }

    /// Whether it belongs to no cluster yet.
    pub(super) fn is_alone(&self) -> bool {
        self.nodes.len() == 1 && self.slots().is_empty()
    }

    pub(super) fn is_replica(&self) -> bool {
        self.myself().is_some_and(|line| line.primary.is_some())
    }

    /// Whether it could take slots, and has none.
    pub(super) fn is_empty_primary(&self) -> bool {
        let own = self.myself();
        own.is_some_and(|line| line.primary.is_none() && line.slots.is_empty())
    }

    /// All slots that have an owner, as it sees it.
    pub(super) fn slots(&self) -> SlotSet {
        let mut slots = SlotSet::new();
        for line in &self.nodes {
            slots.union_with(&line.slots);
        }
        slots
    }

    /// Whether it knows another node by its name.
    pub(super) fn has_heard_of(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|line| line.id == id)
    }

    /// The nodes that it knows and speaks to, itself included.
    pub(super) fn in_touch_with(&self) -> BTreeSet<NodeId> {
        let trouble = NodeFlags::HANDSHAKE | NodeFlags::NOADDR | NodeFlags::FAIL | NodeFlags::PFAIL;
        let near = |line: &&NodeLine| line.connected && !line.flags.intersects(trouble);
        self.nodes.iter().filter(near).map(|line| line.id).collect()
    }
}

async fn reach(access: &Access, address: &Address) -> Result<Client, Failure> {
    let mut client = Client::connect(access, address).await?;
    client.ask(&["PING"]).await?;
    Ok(client)
}
