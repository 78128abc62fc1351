//! The replies to CLUSTER SLOTS and CLUSTER SHARDS that a server builds from its view.
#![cfg(feature = "client")]

use serde_json::Value;
use shoal_resp::{BytesMut, Decoder, Frame, Limits, Version, encode};
use shoal_slots::topology::{
    Health, ReplyOptions, Topology, TopologyNode, parse_shards, parse_slots, shards_reply,
    slots_reply,
};
use shoal_slots::{
    ClientAddress, ClusterView, EndpointType, NodeId, NodeIndex, ReplOffset, Role, RouteOptions,
    SlotSet, ViewBuilder, ViewNode,
};

fn encoded(frame: &Frame, version: Version) -> Vec<u8> {
    let mut bytes = Vec::new();
    encode(frame, version, &mut bytes);
    bytes
}

/// Returns a captured reply. Its JSON string holds one character per byte.
fn captured(entry: &Value, protocol: &str) -> Frame {
    let text = entry[protocol].as_str().unwrap();
    let mut bytes = BytesMut::from_iter(text.chars().map(|char| char as u8));
    let frame = Decoder::new(Limits::default()).decode(&mut bytes);
    frame.unwrap().unwrap()
}

fn field<'a>(map: &'a Frame, name: &str) -> &'a Frame {
    let mut pairs = map.as_pairs().unwrap();
    let (_, value) = pairs.find(|(key, _)| **key == name.into()).unwrap();
    value
}

/// Returns the view of the server that has sent `shards`.
fn view_of(shards: &Frame, endpoint: EndpointType) -> (ClusterView, ReplyOptions) {
    let topology = parse_shards(shards).unwrap();
    let view_node = |node: &TopologyNode, primary| ViewNode {
        hostname: node.hostname.clone().unwrap_or_default(),
        role: node.role,
        primary,
        ..ViewNode::new(
            node.id.unwrap(),
            node.ip.clone().unwrap_or_default(),
            node.port.unwrap(),
        )
    };
    let (mut nodes, mut owners) = (Vec::new(), Vec::new());
    for shard in &topology.shards {
        let primary = NodeIndex::new(nodes.len()).unwrap();
        owners.extend(shard.slots.iter().map(|range| (range.clone(), primary)));
        nodes.push(view_node(shard.primary.as_ref().unwrap(), None));
        nodes.extend(
            shard
                .replicas
                .iter()
                .map(|node| view_node(node, Some(primary))),
        );
    }
    let mut builder = builder_of(nodes);
    for (range, owner) in owners {
        builder.table_mut().assign_range(range, owner);
    }
    builder.options(RouteOptions {
        endpoint,
        ..RouteOptions::default()
    });
    let mut options = ReplyOptions::default();
    for shard in shards.as_items().unwrap() {
        for node in field(shard, "nodes").as_items().unwrap() {
            let id = NodeId::parse(field(node, "id").as_bytes().unwrap()).unwrap();
            let offset = field(node, "replication-offset").as_integer().unwrap();
            options.offsets.insert(id, ReplOffset(offset as u64));
        }
    }
    (builder.build(), options)
}

fn builder_of(nodes: impl IntoIterator<Item = ViewNode>) -> ViewBuilder {
    let mut nodes = nodes.into_iter();
    let mut builder = ClusterView::builder(nodes.next().unwrap());
    for node in nodes {
        builder.add(node).unwrap();
    }
    builder
}

/// Encodes each shard, with its nodes sorted, and sorts the shards. Servers use any order for both.
fn sorted_shards(reply: &Frame, version: Version) -> Vec<String> {
    let text = |frame: &Frame| encoded(frame, version).escape_ascii().to_string();
    let shard_text = |shard: &Frame| {
        let mut nodes = Vec::from_iter(field(shard, "nodes").as_items().unwrap().iter().map(text));
        nodes.sort();
        let header = text(shard).split("nodes").next().unwrap().to_owned();
        header + &nodes.concat()
    };
    let mut shards = Vec::from_iter(reply.as_items().unwrap().iter().map(shard_text));
    shards.sort();
    shards
}

#[test]
fn replies_equal_those_of_redis_and_valkey() {
    let entries: Vec<Value> = serde_json::from_str(include_str!("../data/topology.json")).unwrap();
    let replies = |command: &'static str| {
        entries
            .iter()
            .filter(move |entry| entry["command"] == command)
    };
    assert_eq!(replies("CLUSTER SLOTS").count(), 18);
    for (slots, shards) in replies("CLUSTER SLOTS").zip(replies("CLUSTER SHARDS")) {
        let label = format!("{} {}", slots["server"], slots["note"]);
        let endpoint = match slots["note"].as_str().unwrap() {
            "cluster-preferred-endpoint-type hostname" => EndpointType::Hostname,
            "cluster-preferred-endpoint-type unknown-endpoint" => EndpointType::Unknown,
            _ => EndpointType::Ip,
        };
        for (protocol, version) in [("resp2", Version::Resp2), ("resp3", Version::Resp3)] {
            let shards = captured(shards, protocol);
            let (view, options) = view_of(&shards, endpoint);
            assert_eq!(
                String::from_utf8(encoded(&slots_reply(&view, &options), version)).unwrap(),
                slots[protocol].as_str().unwrap(),
                "{label}"
            );
            assert_eq!(
                sorted_shards(&shards_reply(&view, &options), version),
                sorted_shards(&shards, version),
                "{label}"
            );
        }
    }
}

fn primary(number: u8) -> ViewNode {
    let id = NodeId::parse(&[b'0' + number; 40]).unwrap();
    ViewNode::new(id, "10.0.0.1", 7000 + u16::from(number))
}

fn replica(number: u8, primary_index: usize) -> ViewNode {
    ViewNode {
        role: Role::Replica,
        primary: NodeIndex::new(primary_index),
        ..primary(number)
    }
}

/// Returns a builder in which the node at each position owns the slots at that position.
fn cluster<const N: usize>(nodes: [ViewNode; N], slots: &[&str]) -> ViewBuilder {
    let mut builder = builder_of(nodes);
    for (index, slots) in slots.iter().enumerate() {
        let slots: SlotSet = slots.parse().unwrap();
        builder
            .table_mut()
            .assign(&slots, NodeIndex::new(index).unwrap());
    }
    builder
}

/// Describes each shard by its slots, and the port and any poor health of its nodes.
fn summary(topology: &Topology) -> Vec<String> {
    let mut lines = Vec::new();
    for shard in &topology.shards {
        let ranges = shard.slots.iter();
        let mut words =
            Vec::from_iter(ranges.map(|range| format!("{}-{}", range.start(), range.end())));
        for node in shard.primary.iter().chain(&shard.replicas) {
            let port = node.port.unwrap_or(0);
            words.push(match node.health {
                Health::Online => port.to_string(),
                health => format!("{port}:{health:?}"),
            });
        }
        lines.push(words.join(" "));
    }
    lines
}

#[test]
fn unusable_nodes_are_omitted_from_slots_and_marked_in_shards() {
    let mut nodes = [
        primary(0),
        primary(1),
        replica(2, 0),
        replica(3, 0),
        replica(4, 0),
        replica(5, 0),
    ];
    nodes[0].failing = true;
    nodes[1].port = 0;
    nodes[2].failing = true;
    nodes[3].suspected = true;
    nodes[4].port = 0;
    let mut options = ReplyOptions::default();
    options.offsets.insert(nodes[5].id, ReplOffset(0));
    let view = cluster(nodes, &["0-9", "10-19"]).build();
    let slots = parse_slots(&slots_reply(&view, &options)).unwrap();
    assert_eq!(summary(&slots), ["0-9 7000 7003"]);
    let shards = parse_shards(&shards_reply(&view, &options)).unwrap();
    assert_eq!(
        summary(&shards),
        [
            "0-9 7000:Failed 7002:Failed 7003 0:Failed 7005:Loading",
            "10-19 0:Failed"
        ]
    );
}

#[test]
fn shards_are_ordered_by_slot_and_list_every_node_once() {
    let nodes = [
        primary(0),
        primary(1),
        replica(2, 0),
        replica(3, 1),
        replica(4, 3),
        replica(5, 99),
        primary(6),
    ];
    let view = cluster(nodes, &["10-19 30", "0-9 20-29", "40"]).build();
    let options = ReplyOptions::default();
    let shards = parse_shards(&shards_reply(&view, &options)).unwrap();
    assert_eq!(
        summary(&shards),
        [
            "0-9 20-29 7001 7003",
            "10-19 30-30 7000",
            "40-40 7002",
            "7004",
            "7005",
            "7006"
        ]
    );
    let slots = slots_reply(&view, &options);
    assert_eq!(
        summary(&parse_slots(&slots).unwrap()),
        summary(&shards)[..3]
    );
    let entries = slots.as_items().unwrap().iter();
    let first_slots = entries.map(|entry| entry.as_items().unwrap()[0].as_integer().unwrap());
    assert_eq!(Vec::from_iter(first_slots), [0, 10, 20, 30, 40]);
}

#[test]
fn client_gets_the_announced_address_for_its_kind_of_connection() {
    let mut address = ClientAddress::default();
    (address.ip_over_ipv4, address.ip_over_ipv6) = ("192.0.2.1".into(), "2001:db8::1".into());
    (address.port, address.tls_port) = (6379, 6380);
    let mut builder = cluster([primary(0)], &["0-16383"]);
    builder.client_address(primary(0).id, address);
    let view = builder.build();
    for (tls, ipv6, expected) in [
        (false, false, "192.0.2.1:6379"),
        (true, false, "192.0.2.1:6380"),
        (false, true, "2001:db8::1:6379"),
    ] {
        let mut options = ReplyOptions::default();
        (options.tls, options.ipv6) = (tls, ipv6);
        let slots = parse_slots(&slots_reply(&view, &options));
        for topology in [slots, parse_shards(&shards_reply(&view, &options))] {
            let node = topology.unwrap().shards.remove(0).primary.unwrap();
            assert_eq!(node.address("", tls).unwrap().to_string(), expected);
        }
    }
}
