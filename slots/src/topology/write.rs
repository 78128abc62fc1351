//! A server's replies to CLUSTER SLOTS and CLUSTER SHARDS.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use shoal_resp::Frame;

use super::Health;
use crate::ids::{NodeId, ReplOffset};
use crate::node::{EndpointType, Role, ViewNode};
use crate::slot::Slot;
use crate::table::NodeIndex;
use crate::view::ClusterView;

/// The inputs of a topology reply that a [`ClusterView`] does not contain.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct ReplyOptions {
    /// Whether the client uses TLS, which selects the ports in CLUSTER SLOTS.
    pub tls: bool,
    /// Whether the client uses IPv6, which selects the IP address of a node that has a
    /// [`ClientAddress`](crate::ClientAddress).
    pub ipv6: bool,
    /// The replication offsets. As in Redis, a replica whose entry is 0 counts as loading. A node
    /// without an entry counts as loaded, and CLUSTER SHARDS shows 0 for it.
    pub offsets: BTreeMap<NodeId, ReplOffset>,
}

/// Returns the reply to CLUSTER SLOTS, which can be encoded in RESP2 or RESP3.
///
/// The ranges are in ascending order. The reply omits failed and loading replicas, and every node
/// without an [address](ViewNode::has_address), together with its slots.
///
/// ```
/// use shoal_slots::topology::{ReplyOptions, parse_slots, slots_reply};
/// use shoal_slots::{ClusterView, NodeId, SlotMap, SlotSet, ViewNode};
///
/// let me = ViewNode::new(NodeId::parse(&[b'a'; 40])?, "127.0.0.1", 7000);
/// let mut builder = ClusterView::builder(me);
/// let myself = builder.myself();
/// builder.table_mut().assign(&"0-16383".parse::<SlotSet>()?, myself);
/// let reply = slots_reply(&builder.build(), &ReplyOptions::default());
///
/// let map = SlotMap::from_topology(&parse_slots(&reply)?, "127.0.0.1", false);
/// assert_eq!(map.covered(), 16384);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[must_use]
pub fn slots_reply(view: &ClusterView, options: &ReplyOptions) -> Frame {
    let mut entries = Vec::new();
    for shard in shards(view, options) {
        if !shard.primary.node.has_address() {
            continue;
        }
        let online = shard
            .replicas
            .iter()
            .filter(|replica| replica.health() == Health::Online);
        let members = [&shard.primary].into_iter().chain(online);
        let nodes = Vec::from_iter(members.map(|member| member.slots_entry(options.tls)));
        for range in &shard.slots {
            let entry = Frame::array(bounds(range).into_iter().chain(nodes.iter().cloned()));
            entries.push((*range.start(), entry));
        }
    }
    entries.sort_unstable_by_key(|(first_slot, _)| *first_slot);
    entries.into_iter().map(|(_, entry)| entry).collect()
}

/// Returns the reply to CLUSTER SHARDS, which can be encoded in RESP2 or RESP3.
///
/// The shards are in the order of their first slots, followed by those without slots. Each lists
/// its primary first. A replica that owns slots, or does not follow a primary of the view, forms a
/// shard of its own. A node without an [address](ViewNode::has_address) is shown as failed.
#[must_use]
pub fn shards_reply(view: &ClusterView, options: &ReplyOptions) -> Frame {
    let mut shards = shards(view, options);
    shards.sort_by_key(|shard| {
        let first_slot = shard.slots.first().map(|range| *range.start());
        (first_slot.is_none(), first_slot)
    });
    let entry = |shard: &ViewShard<'_>| {
        let members = [&shard.primary].into_iter().chain(&shard.replicas);
        map([
            ("slots", shard.slots.iter().flat_map(bounds).collect()),
            ("nodes", members.map(Member::shards_entry).collect()),
        ])
    };
    shards.iter().map(entry).collect()
}

/// A shard of a view.
struct ViewShard<'a> {
    slots: Vec<RangeInclusive<Slot>>,
    primary: Member<'a>,
    replicas: Vec<Member<'a>>,
}

/// Groups the nodes into shards. Each node is in exactly one.
fn shards<'a>(view: &'a ClusterView, options: &ReplyOptions) -> Vec<ViewShard<'a>> {
    let mut slots: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    for (range, owner) in view.table().ranges() {
        slots.entry(owner.get()).or_default().push(range);
    }
    let is_primary = |index: &NodeIndex| {
        view.node(*index)
            .is_some_and(|node| node.role == Role::Primary)
    };
    let mut replicas: BTreeMap<usize, Vec<_>> = BTreeMap::new();
    let mut primaries = Vec::new();
    for (index, node) in view.nodes().iter().enumerate() {
        let member = Member::new(view, node, options);
        let follows = node.role == Role::Replica && !slots.contains_key(&index);
        match node
            .primary
            .filter(|primary| follows && is_primary(primary))
        {
            Some(primary) => replicas.entry(primary.get()).or_default().push(member),
            None => primaries.push((index, member)),
        }
    }
    let shard = |(index, primary)| ViewShard {
        slots: slots.remove(&index).unwrap_or_default(),
        primary,
        replicas: replicas.remove(&index).unwrap_or_default(),
    };
    primaries.into_iter().map(shard).collect()
}

/// A node as it is shown to one client.
struct Member<'a> {
    node: Cow<'a, ViewNode>,
    endpoint: EndpointType,
    offset: Option<ReplOffset>,
}

impl<'a> Member<'a> {
    fn new(view: &ClusterView, node: &'a ViewNode, options: &ReplyOptions) -> Self {
        Self {
            node: match view.client_address(&node.id) {
                Some(address) => Cow::Owned(address.applied_to(node, options.ipv6)),
                None => Cow::Borrowed(node),
            },
            endpoint: view.options().endpoint,
            offset: options.offsets.get(&node.id).copied(),
        }
    }

    /// Returns the health. Neither reply shows that a node is only suspected.
    fn health(&self) -> Health {
        if self.node.failing || !self.node.has_address() {
            Health::Failed
        } else if self.node.role == Role::Replica && self.offset == Some(ReplOffset(0)) {
            Health::Loading
        } else {
            Health::Online
        }
    }

    /// Returns the endpoint, the port, the ID, and a map of the other endpoints.
    fn slots_entry(&self, tls: bool) -> Frame {
        let node = &*self.node;
        let mut others = Vec::new();
        if self.endpoint != EndpointType::Ip {
            others.push(("ip", node.ip.as_str().into()));
        }
        if self.endpoint != EndpointType::Hostname && !node.hostname.is_empty() {
            others.push(("hostname", node.hostname.as_str().into()));
        }
        Frame::array([
            match self.endpoint {
                EndpointType::Unknown => Frame::Null,
                endpoint => node.client_host(endpoint).into(),
            },
            i64::from(node.client_port(tls)).into(),
            node.id.as_bytes().into(),
            map(others),
        ])
    }

    fn shards_entry(&self) -> Frame {
        let node = &*self.node;
        let mut fields = Vec::from([("id", node.id.as_bytes().into())]);
        for (name, port) in [("port", node.port), ("tls-port", node.tls_port)] {
            if port != 0 {
                fields.push((name, i64::from(port).into()));
            }
        }
        fields.push(("ip", node.ip.as_str().into()));
        fields.push(("endpoint", node.client_host(self.endpoint).into()));
        if !node.hostname.is_empty() {
            fields.push(("hostname", node.hostname.as_str().into()));
        }
        let role = match node.role {
            Role::Primary => "master",
            Role::Replica => "replica",
        };
        let ReplOffset(offset) = self.offset.unwrap_or_default();
        let offset = i64::try_from(offset).unwrap_or(i64::MAX);
        let health = match self.health() {
            Health::Online | Health::Suspected => "online",
            Health::Failed => "fail",
            Health::Loading => "loading",
        };
        fields.push(("role", role.into()));
        fields.push(("replication-offset", offset.into()));
        fields.push(("health", health.into()));
        map(fields)
    }
}

fn bounds(range: &RangeInclusive<Slot>) -> [Frame; 2] {
    [range.start(), range.end()].map(|slot| i64::from(slot.get()).into())
}

fn map(fields: impl IntoIterator<Item = (&'static str, Frame)>) -> Frame {
    let pairs = fields.into_iter().map(|(name, value)| (name.into(), value));
    Frame::Map(pairs.collect())
}
