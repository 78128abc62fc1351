//! Generates a server's view, and compares its topology replies with the view's own queries.

use shoal_resp::{BytesMut, Decoder, Frame, Limits, Version, encode};
use shoal_slots::topology::{
    Health, ReplyOptions, TopologyNode, parse_shards, parse_slots, shards_reply, slots_reply,
};
use shoal_slots::{
    ClientAddress, ClusterView, EndpointType, Host, NodeIndex, ReplOffset, Role, RouteOptions,
    Slot, SlotSet, ViewNode,
};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    let view = generate(draw);
    let mut options = ReplyOptions::default();
    (options.tls, options.ipv6) = (draw.flag(), draw.flag());
    for node in view.nodes() {
        let offset = draw.maybe(|draw| ReplOffset(draw.pick(&[0, 1, u64::MAX])));
        options
            .offsets
            .extend(offset.map(|offset| (node.id, offset)));
    }
    let server = Server { view, options };
    let version = draw.pick(&[Version::Resp2, Version::Resp3]);
    server.check_slots(version);
    server.check_shards(version);
}

/// Returns a view in which any node can own slots, and follow any other.
fn generate(draw: &mut Draw) -> ClusterView {
    let count = 1 + draw.below(6);
    let nodes = draw.list(count, |draw| ViewNode {
        tls_port: draw.pick(&[0, 0, 6380]),
        hostname: draw.maybe(Draw::host).unwrap_or_default(),
        role: draw.pick(&[Role::Primary, Role::Replica]),
        primary: NodeIndex::new(draw.below(count + 1)),
        failing: draw.one_in(4),
        suspected: draw.flag(),
        ..ViewNode::new(draw.id().parse().unwrap(), draw.host(), draw.short())
    });
    let mut builder = ClusterView::builder(nodes[0].clone());
    for node in &nodes[1..] {
        builder.add(node.clone());
    }
    let mut address = ClientAddress::default();
    (address.ip_over_ipv4, address.ip_over_ipv6) = (draw.host(), draw.host());
    (address.port, address.tls_port) = (draw.short(), draw.short());
    builder.client_address(draw.pick(&nodes).id, address);
    for (first, last) in draw.slot_ranges() {
        let owner = NodeIndex::new(draw.below(count.div_ceil(2))).unwrap();
        let range = Slot::new(first).unwrap()..=Slot::new(last).unwrap();
        builder.table_mut().assign_range(range, owner);
    }
    builder.options(RouteOptions {
        endpoint: draw.pick(&[
            EndpointType::Ip,
            EndpointType::Hostname,
            EndpointType::Unknown,
        ]),
        ..RouteOptions::default()
    });
    builder.build()
}

/// Returns the frame that a client receives.
fn transmit(frame: &Frame, version: Version) -> Frame {
    let mut bytes = Vec::new();
    encode(frame, version, &mut bytes);
    let frame = Decoder::new(Limits::default()).decode(&mut BytesMut::from(&bytes[..]));
    frame.unwrap().unwrap()
}

struct Server {
    view: ClusterView,
    options: ReplyOptions,
}

impl Server {
    fn check_slots(&self, version: Version) {
        let reply = transmit(&slots_reply(&self.view, &self.options), version);
        let mut shards = parse_slots(&reply).unwrap().shards.into_iter();
        let mut owners = Vec::new();
        for (_, owner) in self.view.table().ranges() {
            let node = self.shown(self.view.node(owner).unwrap());
            if node.has_address() && !owners.contains(&owner) {
                owners.push(owner);
            }
        }
        for owner in owners {
            let shard = shards.next().unwrap();
            assert!(shard.slots.into_iter().eq(self.slots(owner).ranges()));
            let primary = self.in_slots(self.view.node(owner).unwrap(), Role::Primary);
            assert_eq!(shard.primary, Some(primary));
            let online = self
                .replicas(owner)
                .filter(|node| self.health(node) == Health::Online);
            let replicas = online.map(|node| self.in_slots(node, Role::Replica));
            assert_eq!(shard.replicas, Vec::from_iter(replicas));
        }
        assert_eq!(shards.next(), None);
    }

    fn check_shards(&self, version: Version) {
        let reply = transmit(&shards_reply(&self.view, &self.options), version);
        let mut unlisted = self.view.nodes().to_vec();
        for shard in parse_shards(&reply).unwrap().shards {
            let listed = Vec::from_iter(shard.primary.into_iter().chain(shard.replicas));
            let (index, first) = self.view.find(&listed[0].id.unwrap()).unwrap();
            assert!(shard.slots.into_iter().eq(self.slots(index).ranges()));
            let nodes = Vec::from_iter([first].into_iter().chain(self.replicas(index)));
            assert_eq!(
                listed,
                Vec::from_iter(nodes.iter().map(|node| self.in_shards(node)))
            );
            for node in nodes {
                let position = unlisted.iter().position(|other| other == node);
                unlisted.remove(position.expect("a node is listed twice"));
            }
        }
        assert_eq!(unlisted, []);
    }

    fn slots(&self, owner: NodeIndex) -> SlotSet {
        self.view.table().slots_of(owner)
    }

    fn replicas(&self, primary: NodeIndex) -> impl Iterator<Item = &ViewNode> {
        let is_primary = self.view.node(primary).unwrap().role == Role::Primary;
        self.view.replicas_of(primary).filter(move |node| {
            let (index, _) = self.view.find(&node.id).unwrap();
            is_primary && self.slots(index).is_empty()
        })
    }

    fn shown(&self, node: &ViewNode) -> ViewNode {
        match self.view.client_address(&node.id) {
            Some(address) => address.applied_to(node, self.options.ipv6),
            None => node.clone(),
        }
    }

    fn health(&self, node: &ViewNode) -> Health {
        match (node.role, self.options.offsets.get(&node.id)) {
            _ if node.failing || !self.shown(node).has_address() => Health::Failed,
            (Role::Replica, Some(ReplOffset(0))) => Health::Loading,
            _ => Health::Online,
        }
    }

    fn in_shards(&self, node: &ViewNode) -> TopologyNode {
        let shown = self.shown(node);
        TopologyNode {
            id: Some(node.id),
            host: Host::parse(shown.client_host(self.view.options().endpoint)),
            port: Some(shown.port).filter(|port| *port != 0),
            tls_port: Some(shown.tls_port).filter(|port| *port != 0),
            ip: Some(shown.ip),
            hostname: Some(shown.hostname).filter(|name| !name.is_empty()),
            role: node.role,
            health: self.health(node),
        }
    }

    fn in_slots(&self, node: &ViewNode, role: Role) -> TopologyNode {
        let endpoint = self.view.options().endpoint;
        let full = self.in_shards(node);
        TopologyNode {
            port: Some(self.shown(node).client_port(self.options.tls)),
            tls_port: None,
            ip: full.ip.filter(|_| endpoint != EndpointType::Ip),
            hostname: full.hostname.filter(|_| endpoint != EndpointType::Hostname),
            role,
            health: Health::Online,
            ..full
        }
    }
}
