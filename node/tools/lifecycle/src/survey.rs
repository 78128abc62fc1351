//! Discovers the members of a cluster, and queries each of them.

use std::collections::{BTreeMap, BTreeSet};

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
        }
    }

    /// Returns the cluster's current state. Fails if no known member replies.
    pub(crate) async fn survey(&mut self) -> Result<Cluster, Error> {
        let mut replies = Replies::default();
        let known = self.members.iter().chain(&self.named).cloned().collect();
        self.query(known, &mut replies).await;
        let root = replies.root(&self.members)?;
        let listed = loop {
            let listed = replies.listed(root);
            let silent = listed.iter().filter(|it| !replies.nodes.contains_key(it.0));
            let missing = silent.map(|(_, peer)| peer.address.clone());
            let missing = missing.filter(|it| !it.host.is_empty() && !replies.ids.contains_key(it));
            let missing = Vec::from_iter(missing);
            if missing.is_empty() {
                break listed;
            }
            if replies.ids.len() + missing.len() > ADDRESSES_MAX {
                refuse!("The cluster lists more than {ADDRESSES_MAX} nodes");
            }
            self.query(missing, &mut replies).await;
        };
        let mut cluster = replies.into_cluster(root, listed, &self.named);
        if cluster.nodes.iter().any(Node::may_be_replaced) {
            self.find_successors(&mut cluster).await?;
        }
        self.members.truncate(1);
        self.members
            .extend(cluster.up().map(|it| it.address.clone()));
        Ok(cluster)
    }

    /// Finds the shards of the primaries that were failed over, which `CLUSTER NODES` omits.
    async fn find_successors(&self, cluster: &mut Cluster) -> Result<(), Error> {
        let root = cluster.node(cluster.root);
        let requests = root.map(|root| Request::to(&root.address).with("CLUSTER SHARDS"));
        for response in self.io.exchange(Vec::from_iter(requests)).await {
            for reply in response?.iter().flatten() {
                let shards = reply.as_items().unwrap_or_default();
                for nodes in shards.iter().filter_map(node_ids) {
                    cluster.note_shard(&nodes);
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
        let mut nodes = Vec::new();
        for (id, (address, status)) in self.nodes {
            let Some(own) = status.view.get(&id).cloned() else {
                continue;
            };
            let (state, mut peer) = match listed.remove(&id) {
                Some(_) if status.view.contains_key(&root) => (State::Up, own),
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

/// Returns the IDs of the nodes in one element of a `CLUSTER SHARDS` reply.
fn node_ids(shard: &Frame) -> Option<Vec<NodeId>> {
    let nodes = field(shard, b"nodes")?.as_items()?.iter();
    let id = |node| NodeId::parse(field(node, b"id")?.as_bytes()?).ok();
    nodes.map(id).collect()
}

fn field<'a>(map: &'a Frame, name: &[u8]) -> Option<&'a Frame> {
    let mut pairs = map.as_pairs()?;
    let (_, value) = pairs.find(|(key, _)| key.as_bytes() == Some(name))?;
    Some(value)
}
