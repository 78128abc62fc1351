//! A generated cluster, and the answers that its view must give. Node 0 is the local node.

use shoal_slots::{
    ClientAddress, ClusterState, ClusterView, DatabaseLayout, EndpointType, NodeId, NodeIndex,
    Role, RouteOptions, Slot, SlotSet, ViewNode,
};

use super::draw::Draw;

pub struct Cluster {
    pub nodes: Vec<ViewNode>,
    pub slots: Vec<SlotState>,
    pub is_up: bool,
    pub options: RouteOptions,
    databases: DatabaseLayout,
}

pub struct SlotState {
    pub slot: Slot,
    pub owner: Option<usize>,
    pub migrating: Option<usize>,
    pub importing: Option<usize>,
}

fn index(node: usize) -> NodeIndex {
    NodeIndex::new(node).unwrap()
}

impl Cluster {
    pub fn generate(draw: &mut Draw) -> Self {
        let nodes = draw.list(4, |draw| {
            let (id, ip, port) = (draw.id().parse().unwrap(), draw.host(), draw.short());
            let mut node = ViewNode::new(id, &ip, port);
            assert_eq!(
                (node.id, &node.ip, node.port, node.tls_port),
                (id, &ip, port, 0)
            );
            assert_eq!(
                u32::from(node.bus_port),
                (u32::from(port) + 10_000).min(65535)
            );
            assert!(node.role == Role::Primary && !node.failing && !node.suspected);
            (node.port, node.tls_port) = (draw.pick(&[0, port, port]), draw.pick(&[0, 6380]));
            node.hostname = draw.maybe(Draw::host).unwrap_or_default();
            node.role = draw.pick(&[Role::Primary, Role::Replica]);
            node.primary = draw.pick(&[None, Some(1), Some(1), Some(2)]).map(index);
            node
        });
        let first = draw.number(16381) as u16;
        let slots = (first..first + 3).map(|number| SlotState {
            slot: Slot::new(number).unwrap(),
            owner: draw.pick(&[None, Some(0), Some(0), Some(0), Some(1), Some(1), Some(3)]),
            migrating: draw.one_in(3).then(|| 1 + draw.below(3)),
            importing: draw.one_in(3).then(|| 1 + draw.below(3)),
        });
        Self {
            nodes,
            slots: slots.collect(),
            is_up: !draw.one_in(3),
            options: RouteOptions {
                allow_reads_when_down: draw.flag(),
                allow_pubsubshard_when_down: draw.flag(),
                require_full_coverage: draw.flag(),
                endpoint: draw.pick(&[
                    EndpointType::Ip,
                    EndpointType::Hostname,
                    EndpointType::Unknown,
                ]),
            },
            databases: draw.pick(&["0/-/", "1/1/", "2//3"]).parse().unwrap(),
        }
    }

    /// Returns the local node's primary.
    pub fn primary(&self) -> Option<usize> {
        let me = &self.nodes[0];
        me.primary
            .filter(|_| me.role == Role::Replica)
            .map(NodeIndex::get)
    }

    pub fn build(&self, draw: &mut Draw) -> ClusterView {
        let mut builder = ClusterView::builder(self.nodes[0].clone());
        for (position, node) in self.nodes.iter().enumerate().skip(1) {
            let added = builder.add(ViewNode::new(NodeId::ZERO, "", 0));
            assert_eq!(added, Some(index(position)));
            *builder.node_mut(index(position)).unwrap() = node.clone();
        }
        // The builder must clear a reference to a node that it does not have.
        let mut refer =
            |node: Option<usize>| node.or(draw.pick(&[None, Some(4), Some(65534)])).map(index);
        for state in &self.slots {
            let table = builder.table_mut();
            table.set_owner(state.slot, refer(state.owner));
            table.set_migrating(state.slot, refer(state.migrating));
            table.set_importing(state.slot, refer(state.importing));
        }
        if self.is_up {
            builder.state(ClusterState::Ok);
        }
        builder.options(self.options).databases(self.databases);
        builder.client_address(self.nodes[1].id, client_address());
        builder.build()
    }

    pub fn check(&self, draw: &mut Draw, view: &ClusterView) {
        let node = |position: Option<usize>| position.map(|it| &self.nodes[it]);
        assert_eq!((view.nodes(), view.me()), (&self.nodes[..], &self.nodes[0]));
        assert_eq!(
            (view.myself().get(), view.my_role()),
            (0, self.nodes[0].role)
        );
        assert_eq!(view.my_primary(), node(self.primary()));
        assert_eq!(
            (view.options(), view.databases()),
            (&self.options, &self.databases)
        );
        assert_eq!(view.uses_databases(), self.databases.version > 0);
        assert_eq!(view.state() == ClusterState::Ok, self.is_up);

        let position = draw.below(4);
        let subject = &self.nodes[position];
        assert_eq!(view.find(&subject.id), Some((index(position), subject)));
        assert_eq!(
            (view.find(&NodeId::ZERO), view.node(index(4))),
            (None, None)
        );
        let follows =
            |it: &&ViewNode| (it.role, it.primary) == (Role::Replica, Some(index(position)));
        assert!(
            view.replicas_of(index(position))
                .eq(self.nodes.iter().filter(follows))
        );
        let (address, is_ipv6) = (view.client_address(&subject.id), draw.flag());
        let announced = (position == 1).then(|| ViewNode {
            ip: if is_ipv6 { "::6" } else { "4.4.4.4" }.into(),
            port: 1,
            tls_port: 2,
            ..subject.clone()
        });
        assert_eq!(address.map(|it| it.applied_to(subject, is_ipv6)), announced);

        let (down, mut shard) = (view.to_down(), SlotSet::new());
        assert_eq!(
            (down.state(), down.nodes()),
            (ClusterState::Fail, view.nodes())
        );
        for it in &self.slots {
            let (slot, table) = (it.slot, view.table());
            let found = [view.owner(slot), view.migrating(slot), view.importing(slot)];
            let expected = [it.owner, it.migrating, it.importing];
            assert_eq!(found, expected.map(node));
            let found = [
                table.owner(slot),
                table.migrating(slot),
                table.importing(slot),
            ];
            assert_eq!(found, expected.map(|it| it.map(index)));
            let (is_mine, is_copy) = (
                it.owner == Some(0),
                it.owner.is_some() && it.owner == self.primary(),
            );
            assert_eq!(
                (view.is_mine(slot), view.is_owned_by_my_primary(slot)),
                (is_mine, is_copy)
            );
            let is_plain = self.is_up && it.is_stable();
            assert_eq!(view.serves_unconditionally(slot), is_plain && is_mine);
            assert_eq!(
                view.serves_reads_unconditionally(slot),
                is_plain && (is_mine || is_copy)
            );
            assert!(!down.serves_unconditionally(slot) && !down.serves_reads_unconditionally(slot));
            shard.extend((it.owner == self.primary().or(Some(0))).then_some(slot));
        }
        assert_eq!(view.my_slots(), shard);
        let some = &self.slots[draw.below(4)..];
        let is_together =
            |it: &SlotState| it.is_stable() && it.owner.is_some() && it.owner == some[0].owner;
        assert_eq!(
            view.have_same_stable_owner(some.iter().map(|it| it.slot)),
            !some.is_empty() && some.iter().all(is_together)
        );

        let it = RouteOptions::default();
        assert!(!it.allow_reads_when_down && it.allow_pubsubshard_when_down);
        assert!(it.require_full_coverage && it.endpoint == EndpointType::Ip);
        assert_eq!(NodeIndex::new(65535), None);
    }
}

impl SlotState {
    pub fn is_stable(&self) -> bool {
        self.migrating.is_none() && self.importing.is_none()
    }
}

fn client_address() -> ClientAddress {
    let mut address = ClientAddress::default();
    (address.ip_over_ipv4, address.ip_over_ipv6) = ("4.4.4.4".into(), "::6".into());
    (address.port, address.tls_port) = (1, 2);
    address
}
