//! A connection to one node of the cluster that is being created or changed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use shoal_gossip::nodes_conf::{NodeLine, parse_nodes};
use shoal_gossip::wire::NodeFlags;
use shoal_observer::{VoterMode, Voters};
use shoal_resp::Frame;
use shoal_slots::{NodeId, SlotSet};
use tokio::time::Instant;

use crate::remote::{Access, Address, Client, Failure, field, may_retry, text_of};

pub(super) const POLL: Duration = Duration::from_millis(50);

/// A connection to a node, and that node's view of the cluster.
pub(crate) struct Member {
    /// The address that the user specified.
    pub(super) address: Address,
    /// The resolved IP address. `CLUSTER MEET` is sent with this address, because other nodes may
    /// be unable to resolve the host name.
    pub(super) ip: IpAddr,
    access: Access,
    client: Option<Client>,
    pub(super) id: NodeId,
    /// Whether the node has `cluster-arbiter yes`.
    pub(super) is_arbiter: bool,
    /// The latest reply to `CLUSTER NODES`.
    pub(crate) nodes: Vec<NodeLine>,
}

impl Member {
    /// Connects to a node, retrying until `deadline` while it is unreachable or loading.
    ///
    /// # Errors
    /// Fails if the node is unreachable, requires a password, or is not in cluster mode.
    pub(crate) async fn find(
        access: &Access,
        address: &Address,
        deadline: Instant,
    ) -> Result<Self, String> {
        let with_address = |why: &dyn std::fmt::Display| format!("{address}: {why}");
        let mut client = loop {
            let failure = match connect_and_ping(access, address).await {
                Ok(client) => break client,
                Err(failure) => failure,
            };
            if failure.is("NOAUTH") {
                let advice = access.missing_password_advice();
                return Err(format!("{address}: authentication required: {advice}"));
            }
            let starting = matches!(failure, Failure::Unreachable(_)) || failure.is("LOADING");
            if !starting || !may_retry(deadline, POLL).await {
                return Err(with_address(&failure));
            }
        };
        let id = client
            .query(&["CLUSTER", "MYID"])
            .await
            .map_err(|failure| {
                let disabled = failure.to_string().contains("cluster support disabled");
                if disabled {
                    with_address(
                        &"cluster mode is disabled: start the node with 'cluster-enabled yes'",
                    )
                } else {
                    with_address(&failure)
                }
            })?;
        let id = NodeId::parse(id.as_bytes()).map_err(|error| with_address(&error))?;
        let ip = client
            .peer_ip()
            .ok_or_else(|| with_address(&"connection closed by the server"))?;
        let mut member = Self {
            address: address.clone(),
            ip,
            access: access.clone(),
            client: Some(client),
            id,
            is_arbiter: false,
            nodes: Vec::new(),
        };
        member.is_arbiter = member.voters().await.is_arbiter(id.as_str());
        member.refresh_view().await?;
        Ok(member)
    }

    /// Updates `nodes` from `CLUSTER NODES`.
    pub(super) async fn refresh_view(&mut self) -> Result<(), String> {
        let text = self.query(&["CLUSTER", "NODES"]).await?;
        self.nodes = parse_nodes(&text)
            .map_err(|error| format!("{}: CLUSTER NODES, {error}", self.address))?;
        Ok(())
    }

    /// Sends a command and returns its reply as text. Reconnects and retries once if disconnected.
    pub(crate) async fn query(&mut self, args: &[&str]) -> Result<String, String> {
        let frame = self.query_frame(args).await?;
        Ok(text_of(&frame))
    }

    /// Like [`Self::query`], but returns the reply as a frame.
    pub(crate) async fn query_frame(&mut self, args: &[&str]) -> Result<Frame, String> {
        let mut result = async { self.client()?.query_frame(args).await }.await;
        if let Err(Failure::Unreachable(_)) = result {
            self.client = None;
            result = match Client::connect(&self.access, &self.address).await {
                Ok(client) => self.client.insert(client).query_frame(args).await,
                Err(failure) => Err(failure),
            };
        }
        result.map_err(|failure| format!("{}: {}: {failure}", self.address, args.join(" ")))
    }

    /// Sends `command` with the first and last slot of each range in `slots` appended as arguments,
    /// followed by the arguments in `suffix`.
    pub(crate) async fn query_with_slot_ranges(
        &mut self,
        command: &[&str],
        slots: &SlotSet,
        suffix: &[&str],
    ) -> Result<String, String> {
        let bounds = slots.ranges().flat_map(|it| [*it.start(), *it.end()]);
        let bounds: Vec<String> = bounds.map(|slot| slot.to_string()).collect();
        let bounds: Vec<&str> = bounds.iter().map(String::as_str).collect();
        self.query(&[command, &bounds, suffix].concat()).await
    }

    fn client(&mut self) -> Result<&mut Client, Failure> {
        let client = self.client.as_mut();
        client.ok_or_else(|| Failure::Unreachable("not connected".into()))
    }

    /// Returns the value of a configuration option, or `None` if it cannot be read.
    pub(super) async fn option(&mut self, name: &str) -> Option<String> {
        let client = self.client.as_mut()?;
        let frame = client.query_frame(&["CONFIG", "GET", name]).await.ok()?;
        field(&frame, name).map(text_of)
    }

    /// Returns the voters and arbiters that the node knows, or none if the query fails.
    pub(crate) async fn voters(&mut self) -> Voters {
        let reply = self.query_frame(&["CLUSTER", "VOTERS"]).await;
        reply.map(|it| Voters::parse(&it)).unwrap_or_default()
    }

    /// Returns `true` if the node is in voter mode, and knows all of `ids` as voters.
    pub(super) async fn has_voters(&mut self, ids: &[&str]) -> bool {
        let voters = self.voters().await;
        voters.mode == VoterMode::On && ids.iter().all(|id| voters.is_voter(id))
    }

    pub(super) fn myself(&self) -> Option<&NodeLine> {
        self.nodes
            .iter()
            .find(|line| line.flags.contains(NodeFlags::MYSELF))
    }

    pub(super) fn bus_port(&self) -> u16 {
        let own = self.myself().map(|line| line.cport);
        own.filter(|port| *port != 0)
            .unwrap_or(self.address.port.saturating_add(10_000))
    }

    /// Returns `true` if the node has no peers and no slots.
    pub(super) fn is_alone(&self) -> bool {
        self.nodes.len() == 1 && self.slots().is_empty()
    }

    pub(super) fn is_replica(&self) -> bool {
        self.myself().is_some_and(|line| line.primary.is_some())
    }

    /// Returns `true` if the node is a primary without slots, and is not an arbiter.
    pub(super) fn is_empty_primary(&self) -> bool {
        let own = self.myself().filter(|_| !self.is_arbiter);
        own.is_some_and(|line| line.primary.is_none() && line.slots.is_empty())
    }

    /// Returns all slots that have an owner in this node's view.
    pub(super) fn slots(&self) -> SlotSet {
        let mut slots = SlotSet::new();
        for line in &self.nodes {
            slots.union_with(&line.slots);
        }
        slots
    }

    /// Returns `true` if `id` appears in this node's `CLUSTER NODES`.
    pub(super) fn knows_node(&self, id: NodeId) -> bool {
        self.nodes.iter().any(|line| line.id == id)
    }

    /// Returns the IDs of the connected, healthy nodes in this node's view, including its own.
    pub(super) fn connected_nodes(&self) -> BTreeSet<NodeId> {
        let unhealthy =
            NodeFlags::HANDSHAKE | NodeFlags::NOADDR | NodeFlags::FAIL | NodeFlags::PFAIL;
        let is_connected = |line: &&NodeLine| line.connected && !line.flags.intersects(unhealthy);
        self.nodes
            .iter()
            .filter(is_connected)
            .map(|line| line.id)
            .collect()
    }
}

async fn connect_and_ping(access: &Access, address: &Address) -> Result<Client, Failure> {
    let mut client = Client::connect(access, address).await?;
    client.query(&["PING"]).await?;
    Ok(client)
}
