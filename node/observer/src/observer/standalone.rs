//! The topology of a standalone server and its replicas, derived from `INFO replication`.
//!
//! The servers are presented as a cluster of one shard, whose primary owns all slots. A replica of
//! a replica is presented as a replica of the primary at the top of its chain.

use core::time::Duration;
use std::collections::BTreeMap;

use sha2::{Digest, Sha256};
use shoal_gossip::nodes_conf::{AuxFields, NodeLine};
use shoal_gossip::wire::{IpText, NodeFlags};
use shoal_slots::{Epoch, Instant, NodeId, SlotSet, UnixMillis};

use super::join_address;
use crate::Info;

/// Maximum number of addresses that are tracked.
const ADDRESSES_MAX: usize = 256;
/// How long a server is still listed after it has lost all replication links to the others.
const RETENTION: Duration = Duration::from_secs(600);

/// A standalone server, and all servers that are connected to it by replication.
#[derive(Debug)]
pub(super) struct ReplicationGroup {
    servers: BTreeMap<NodeId, Server>,
    /// The server at each known address. A server can have several addresses, because the user and
    /// each of its peers may name it differently.
    ids: BTreeMap<String, NodeId>,
    seed: NodeId,
    /// The primary that is presented as the owner of all slots.
    owner: NodeId,
}

#[derive(Debug)]
struct Server {
    address: String,
    /// The content of the last `INFO` reply, or `None` before the first.
    links: Option<Links>,
    /// Whether the server replied to the last request.
    responds: bool,
    primary: Option<NodeId>,
    /// The server that last listed this replica, with the `master_host` and `master_port` that the
    /// replica reported at that time.
    last_lister: Option<(String, NodeId)>,
    /// The last time at which the server had a replication link in the group.
    linked_at: Instant,
}

/// The identity and the replication links of one server.
#[derive(Debug)]
struct Links {
    run_id: Option<String>,
    primary: Option<String>,
    is_link_up: bool,
    replicas: Vec<String>,
}

impl ReplicationGroup {
    /// Returns `true` if `info` comes from a server that is neither a cluster node nor a Sentinel.
    pub(super) fn is_standalone(info: &Info) -> bool {
        info.get("redis_mode").or(info.get("server_mode")) == Some("standalone")
    }

    pub(super) fn new(now: Instant, seed: &str) -> Option<Self> {
        let id = id_of(seed)?;
        let (servers, ids) = (BTreeMap::new(), BTreeMap::new());
        let mut group = Self {
            servers,
            ids,
            seed: id,
            owner: id,
        };
        group.add(now, seed);
        Some(group)
    }

    pub(super) const fn owner(&self) -> NodeId {
        self.owner
    }

    pub(super) fn addresses(&self) -> impl Iterator<Item = (NodeId, &str)> {
        let servers = self.servers.iter();
        servers.map(|(id, server)| (*id, server.address.as_str()))
    }

    /// Records the `INFO` reply of a server. If that server is already known under another address,
    /// the two entries are merged.
    pub(super) fn record_info(&mut self, id: NodeId, info: &Info) {
        let links = Links::read(info);
        let same_process = self.servers.iter().find(|(other, server)| {
            let run_id = server.links.as_ref().and_then(|it| it.run_id.as_ref());
            **other != id && run_id.is_some() && run_id == links.run_id.as_ref()
        });
        let (kept, duplicate) = match same_process {
            Some((other, _)) if id == self.seed => (id, Some(*other)),
            Some((other, _)) => (*other, Some(id)),
            None => (id, None),
        };
        if let Some(duplicate) = duplicate {
            self.servers.remove(&duplicate);
            let references = self.ids.values_mut().chain([&mut self.owner]);
            references
                .filter(|id| **id == duplicate)
                .for_each(|id| *id = kept);
        }
        if let Some(server) = self.servers.get_mut(&kept) {
            (server.links, server.responds) = (Some(links), true);
        }
    }

    pub(super) fn record_failure(&mut self, id: NodeId) {
        if let Some(server) = self.servers.get_mut(&id) {
            server.responds = false;
        }
    }

    /// Follows the recorded links, and returns the lines that `CLUSTER NODES` would have.
    pub(super) fn topology(&mut self, now: Instant) -> Vec<NodeLine> {
        self.follow_links(now);
        self.choose_owner();
        let (seed, owner) = (self.seed, self.owner);
        self.servers
            .retain(|id, server| *id == seed || *id == owner || now < server.linked_at + RETENTION);
        self.ids.retain(|_, id| self.servers.contains_key(id));
        self.servers.keys().map(|id| self.line(*id)).collect()
    }

    /// Adds the servers that the known ones name, and resolves each replica's primary.
    fn follow_links(&mut self, now: Instant) {
        let (mut listed, mut upstream) = (Vec::new(), Vec::new());
        for (id, server) in self.servers.iter().filter(|(_, it)| it.responds) {
            let Some(links) = &server.links else { continue };
            listed.extend(links.replicas.iter().map(|it| (it.clone(), *id)));
            upstream.push((*id, links.primary.clone(), links.is_link_up));
        }
        let mut listed_by = BTreeMap::new();
        for (address, primary) in listed {
            listed_by.extend(self.add(now, &address).map(|replica| (replica, primary)));
        }
        for (id, address, is_link_up) in upstream {
            let lister = listed_by.get(&id).copied().filter(|_| is_link_up);
            let primary = address.and_then(|address| {
                let known = self.identify_primary(id, &address, lister);
                known.or_else(|| self.add(now, &address))
            });
            if let Some(server) = self.servers.get_mut(&id) {
                server.primary = primary;
            }
            self.mark_linked(now, primary.into_iter().flat_map(|primary| [id, primary]));
        }
        for (replica, primary) in listed_by {
            let server = self.servers.get_mut(&replica);
            if let Some(server) = server.filter(|server| !server.responds) {
                server.primary = Some(primary);
            }
            self.mark_linked(now, [replica, primary]);
        }
    }

    /// Returns the known server that `replica` reaches at `address`. `lister` is the server that
    /// lists the replica as connected.
    ///
    /// The replica may use an address that the observer cannot reach, and so cannot identify by its
    /// `run_id`. The result of `lister` is remembered for the time that the link is down.
    fn identify_primary(
        &mut self,
        replica: NodeId,
        address: &str,
        lister: Option<NodeId>,
    ) -> Option<NodeId> {
        if let Some(id) = self.ids.get(address) {
            return Some(*id);
        }
        let server = self.servers.get_mut(&replica)?;
        if let Some(lister) = lister {
            server.last_lister = Some((address.into(), lister));
            return Some(lister);
        }
        let is_link_up = server.links.as_ref().is_some_and(|links| links.is_link_up);
        let (_, id) = server.last_lister.clone().filter(|it| it.0 == address)?;
        (!is_link_up || !self.servers.get(&id)?.responds).then_some(id)
    }

    fn mark_linked(&mut self, now: Instant, ids: impl IntoIterator<Item = NodeId>) {
        for id in ids {
            self.servers.entry(id).and_modify(|it| it.linked_at = now);
        }
    }

    /// Selects the primary that serves clients. The group has several primaries during a failover,
    /// and after a replica was detached.
    fn choose_owner(&mut self) {
        let current = self.root(self.owner);
        let rank = |id: NodeId| {
            let responding = self.servers.iter().filter(|(_, server)| server.responds);
            let followers = responding.filter(|(other, _)| self.root(**other) == id);
            let responds = self.servers.get(&id).is_some_and(|it| it.responds);
            (responds, followers.count(), id == current)
        };
        let primaries = self.servers.keys().filter(|id| self.root(**id) == **id);
        self.owner = (primaries.copied().max_by_key(|id| rank(*id))).unwrap_or(current);
    }

    /// Returns the primary at the top of a server's replication chain. If the chain is a cycle,
    /// returns the lowest ID in that cycle.
    fn root(&self, mut id: NodeId) -> NodeId {
        let mut chain = Vec::new();
        loop {
            if let Some(start) = chain.iter().position(|seen| *seen == id) {
                return chain.into_iter().skip(start).min().unwrap_or(id);
            }
            chain.push(id);
            let primary = self.servers.get(&id).and_then(|server| server.primary);
            match primary.filter(|primary| self.servers.contains_key(primary)) {
                Some(primary) => id = primary,
                None => return id,
            }
        }
    }

    /// Returns the server at `address`, which is added if it is new and there is room.
    fn add(&mut self, now: Instant, address: &str) -> Option<NodeId> {
        if let Some(id) = self.ids.get(address) {
            return Some(*id);
        }
        let id = id_of(address).filter(|_| self.ids.len() < ADDRESSES_MAX)?;
        let server = Server {
            address: address.into(),
            links: None,
            responds: false,
            primary: None,
            last_lister: None,
            linked_at: now,
        };
        self.ids.insert(address.into(), id);
        self.servers.insert(id, server);
        Some(id)
    }

    fn line(&self, id: NodeId) -> NodeLine {
        let primary = Some(self.root(id)).filter(|root| *root != id);
        NodeLine {
            id,
            ip: IpText::EMPTY,
            port: 0,
            cport: 0,
            hostname: None,
            aux: AuxFields::default(),
            flags: primary.map_or(NodeFlags::PRIMARY, |_| NodeFlags::REPLICA),
            primary,
            ping_sent: UnixMillis(0),
            pong_received: UnixMillis(0),
            config_epoch: Epoch(0),
            connected: true,
            slots: match id == self.owner {
                true => SlotSet::full(),
                false => SlotSet::new(),
            },
            marks: Vec::new(),
        }
    }
}

impl Links {
    fn read(info: &Info) -> Self {
        // A program that only reads the replication stream, such as `redis-cli --rdb`, has port 0.
        let address = |host: Option<&str>, port: Option<&str>| {
            let port = port?.parse().ok().filter(|port| *port != 0)?;
            Some(join_address(host?, port))
        };
        let replicas = info
            .replicas()
            .filter_map(|it| address(Info::subfield(it, "ip"), Info::subfield(it, "port")));
        Self {
            run_id: info.get("run_id").map(Into::into),
            primary: address(info.get("master_host"), info.get("master_port")),
            is_link_up: info.get("master_link_status") == Some("up"),
            replicas: replicas.take(ADDRESSES_MAX).collect(),
        }
    }
}

/// Derives a node ID from an address. Unlike `run_id`, the ID survives a restart of the server.
fn id_of(address: &str) -> Option<NodeId> {
    let digest = Sha256::digest(address);
    let digits = digest.iter().take(20).map(|byte| format!("{byte:02x}"));
    NodeId::parse(digits.collect::<String>().as_bytes()).ok()
}
