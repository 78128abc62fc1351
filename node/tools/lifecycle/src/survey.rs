//! Discovers the members of a cluster, and queries each of them.

use core::net::IpAddr;
use std::collections::{BTreeMap, BTreeSet};

use shoal_observer::reply::{field, text_of};
use shoal_resp::Frame;
use shoal_slots::{Address, NodeId};

use crate::cluster::{Cluster, Node, State};
use crate::error::{Error, refuse};
use crate::io::{Io, Request};
use crate::status::{Peer, Status};

/// The maximum number of addresses that one survey queries.
const ADDRESSES_MAX: usize = 4096;

/// Surveys one cluster repeatedly.
pub(crate) struct Surveyor {
    io: Io,
    /// The addresses at which members replied last time. The first is the operator's.
    members: Vec<Address>,
    /// The other addresses that the operator has named.
    named: Vec<Address>,
    /// If only the named nodes are queried, the IP address that each name has resolved to.
    only_named: Option<BTreeMap<Address, IpAddr>>,
}

/// The replies that a survey has received so far.
#[derive(Default)]
struct Replies {
    ids: BTreeMap<Address, Result<NodeId, Error>>,
    /// The status of each node, and the first address at which it replied.
    nodes: BTreeMap<NodeId, (Address, Status)>,
}

impl Surveyor {
    pub(crate) fn new(io: Io, member: Address, named: Vec<Address>) -> Self {
        Self {
            io,
            members: vec![member],
            named,
            only_named: None,
        }
    }

    /// Limits the surveys to the named nodes, which other nodes are to reach at `ips`.
    pub(crate) fn only_named(mut self, ips: BTreeMap<Address, IpAddr>) -> Self {
        self.only_named = Some(ips);
        self
    }

    /// Returns the cluster's current state. Fails if no known member replies.
    pub(crate) async fn survey(&mut self) -> Result<Cluster, Error> {
        let mut replies = Replies::default();
        let known = self.members.iter().chain(&self.named).cloned().collect();
        self.query(known, &mut replies).await;
        let root = match replies.root(&self.members) {
            Ok(root) => root,
            Err(error) => return Err(self.explain(error).await),
        };
        let listed = loop {
            let listed = replies.listed(root);
            let silent = listed.iter().filter(|it| !replies.nodes.contains_key(it.0));
            let missing = silent.map(|(_, peer)| peer.address.clone());
            let missing = missing.filter(|it| !it.host.is_empty() && !replies.ids.contains_key(it));
            let missing = Vec::from_iter(missing);
            if missing.is_empty() || self.only_named.is_some() {
                break listed;
            }
            if replies.ids.len() + missing.len() > ADDRESSES_MAX {
                refuse!("The cluster lists more than {ADDRESSES_MAX} nodes");
            }
            self.query(missing, &mut replies).await;
        };
        let mut cluster = replies.into_cluster(root, listed, &self.named);
        let needs_shards = |node: &Node| node.may_be_replaced() || self.omits(node);
        if cluster.nodes.iter().any(needs_shards) {
            self.read_shards(&mut cluster).await?;
        }
        for node in &mut cluster.nodes {
            if let Some(ip) = self
                .only_named
                .as_ref()
                .and_then(|it| it.get(&node.address))
            {
                node.announced = Address::new(ip.to_string(), node.address.port);
            }
        }
        cluster.assign_domains();
        self.members.truncate(1);
        self.members
            .extend(cluster.up().map(|it| it.address.clone()));
        Ok(cluster)
    }

    /// Returns the error reply behind a closed connection, or else `error`. A node closes a client
    /// that has not logged in if its replies exceed 1 KiB, as the refusals of a whole survey can.
    async fn explain(&self, error: Error) -> Error {
        let request = match &error {
            Error::Unreachable { address, reason } if reason.contains("closed") => {
                Request::to(address).with("CLUSTER INFO")
            }
            _ => return error,
        };
        let responses = self.io.exchange(vec![request]).await;
        let mut replies = responses.into_iter().flatten().flatten();
        replies.find_map(Result::err).unwrap_or(error)
    }

    fn omits(&self, node: &Node) -> bool {
        self.only_named.is_some() && !self.named.contains(&node.address)
    }

    /// Adds what `CLUSTER NODES` lacks: the shards of the primaries that were failed over, and the
    /// zones of the nodes that the survey omits.
    async fn read_shards(&self, cluster: &mut Cluster) -> Result<(), Error> {
        let root = cluster.node(cluster.root);
        let requests = root.map(|root| Request::to(&root.address).with("CLUSTER SHARDS"));
        for response in self.io.exchange(Vec::from_iter(requests)).await {
            for reply in response?.iter().flatten() {
                let shards = reply.as_items().unwrap_or_default();
                for nodes in shards.iter().filter_map(zones) {
                    cluster.note_shard(&Vec::from_iter(nodes.keys().copied()));
                    for (id, zone) in nodes {
                        if let Some(node) = cluster.node_mut(id).filter(|it| self.omits(it)) {
                            node.status.zone = zone;
                        }
                    }
                }
            }
        }
        Ok(())
    }

    async fn query(&self, mut addresses: Vec<Address>, replies: &mut Replies) {
        let mut seen = BTreeSet::new();
        addresses.retain(|address| seen.insert(address.clone()));
        let requests = addresses.iter().map(Status::request).collect();
        for (address, response) in addresses.into_iter().zip(self.io.exchange(requests).await) {
            let parsed = response.and_then(|frames| Status::parse(&address, frames));
            let id = parsed.map(|(id, status)| {
                replies.nodes.entry(id).or_insert((address.clone(), status));
                id
            });
            replies.ids.insert(address, id);
        }
    }
}

impl Replies {
    /// Returns the node whose view defines the cluster: the first of `members` that has replied.
    fn root(&self, members: &[Address]) -> Result<NodeId, Error> {
        let mut results = members.iter().filter_map(|address| self.ids.get(address));
        let first = results
            .clone()
            .next()
            .expect("the first member was queried");
        results.find(|it| it.is_ok()).unwrap_or(first).clone()
    }

    /// Returns the nodes that `root` lists, directly or through members that know `root`. A node that
    /// does not know `root` may have joined another cluster, so its view is ignored.
    fn listed(&self, root: NodeId) -> BTreeMap<NodeId, Peer> {
        let (mut listed, mut pending) = (BTreeMap::<NodeId, Peer>::new(), vec![root]);
        while let Some(id) = pending.pop() {
            let view = self.nodes.get(&id).map(|(_, status)| &status.view);
            for (id, peer) in view
                .filter(|it| it.contains_key(&root))
                .into_iter()
                .flatten()
            {
                let known = listed.entry(*id).or_insert_with(|| {
                    pending.extend((*id != root).then_some(*id));
                    peer.clone()
                });
                known.is_down |= peer.is_down;
                // A member that has joined after this node failed has never received its hostname.
                if known.hostname.is_empty() {
                    known.hostname.clone_from(&peer.hostname);
                }
            }
        }
        listed
    }

    fn into_cluster(
        self,
        root: NodeId,
        mut listed: BTreeMap<NodeId, Peer>,
        named: &[Address],
    ) -> Cluster {
        let is_named = |id| named.iter().any(|it| self.ids.get(it) == Some(&Ok(id)));
        // A member can be the last to learn of a `root` that has just joined.
        let knows_root = |id: &&NodeId| {
            (self.nodes.get(id)).is_some_and(|(_, status)| status.view.contains_key(&root))
        };
        let witnesses = Vec::from_iter(listed.keys().filter(knows_root).copied());
        let knows_cluster =
            |status: &Status| witnesses.iter().any(|it| status.view.contains_key(it));
        let mut nodes = Vec::new();
        for (id, (address, status)) in self.nodes {
            let Some(own) = status.view.get(&id).cloned() else {
                continue;
            };
            let (state, mut peer) = match listed.remove(&id) {
                Some(_) if knows_cluster(&status) => (State::Up, own),
                Some(peer) => (State::Detached, peer),
                None if is_named(id) => (State::Outside, own),
                None => continue,
            };
            if peer.address.host.is_empty() {
                let ip = status.local_ip.clone();
                peer.address.host = ip.unwrap_or_else(|| address.host.clone());
            }
            nodes.push(Node::new(id, address, state, &peer, status));
        }
        for (id, peer) in listed {
            let state = match self.ids.get(&peer.address) {
                _ if peer.is_down => State::Down,
                Some(Err(error)) => State::Unreachable(error.clone()),
                _ => State::Unreachable(Error::Unreachable {
                    address: peer.address.clone(),
                    reason: format!("node {id} is not at this address"),
                }),
            };
            let (address, status) = (peer.address.clone(), Status::default());
            nodes.push(Node::new(id, address, state, &peer, status));
        }
        nodes.sort_by(|a, b| (&a.address, a.id).cmp(&(&b.address, b.id)));
        Cluster::new(root, nodes, self.ids)
    }
}

/// Returns the nodes in one element of a `CLUSTER SHARDS` reply, each with its zone.
fn zones(shard: &Frame) -> Option<BTreeMap<NodeId, String>> {
    let nodes = field(shard, "nodes")?.as_items()?.iter();
    let id = |node| NodeId::parse(field(node, "id")?.as_bytes()?).ok();
    let zone = |node| {
        field(node, "availability-zone")
            .map(text_of)
            .unwrap_or_default()
    };
    nodes.map(|node| Some((id(node)?, zone(node)))).collect()
}
