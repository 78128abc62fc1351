//! Generates a cluster, describes it in each topology reply, and compares the parsed results.

use std::ops::RangeInclusive;

use shoal_resp::Frame;
use shoal_slots::topology::{
    Health, Shard, Topology, TopologyNode, parse_nodes, parse_shards, parse_slots,
};
use shoal_slots::{Address, Host, NodeId, Role, Slot, SlotMap};

use super::draw::Draw;

pub fn check(draw: &mut Draw) {
    let mut shards = Vec::new();
    for _ in 0..=draw.below(3) {
        shards.push(Shard {
            slots: Vec::new(),
            primary: Some(node(draw, Role::Primary)),
            replicas: draw.up_to(2, |draw| node(draw, Role::Replica)),
        });
    }
    for (first, last) in draw.slot_ranges() {
        let owner = draw.below(shards.len());
        shards[owner].slots.push(slot(first)..=slot(last));
    }
    match draw.below(4) {
        0 => check_slots(draw, shards),
        1 => check_shards(draw, shards),
        2 => check_nodes(draw, shards),
        _ => check_map(draw, shards),
    }
}

fn slot(number: u16) -> Slot {
    Slot::new(number).unwrap()
}

fn node(draw: &mut Draw, role: Role) -> TopologyNode {
    TopologyNode {
        id: Some(NodeId::parse(draw.id().as_bytes()).unwrap()),
        host: match draw.below(6) {
            0 => Host::Same,
            1 => Host::Unknown,
            _ => Host::Named(draw.host()),
        },
        port: Some(draw.short()),
        tls_port: None,
        ip: draw.maybe(Draw::host),
        hostname: draw.maybe(Draw::host),
        role,
        health: Health::Online,
    }
}

fn nodes_of(shard: &mut Shard) -> impl Iterator<Item = &mut TopologyNode> {
    shard.primary.iter_mut().chain(&mut shard.replicas)
}

fn host_text(host: &Host) -> &str {
    match host {
        Host::Named(name) => name,
        Host::Same => "",
        Host::Unknown => "?",
    }
}

/// Builds frames in any of their accepted forms, and can replace one of them with an invalid one.
struct Frames<'a> {
    draw: &'a mut Draw,
    may_damage: bool,
    is_damaged: bool,
}

impl<'a> Frames<'a> {
    fn new(draw: &'a mut Draw) -> Self {
        Self {
            may_damage: draw.one_in(3),
            is_damaged: false,
            draw,
        }
    }

    fn damages(&mut self) -> bool {
        let damages = self.may_damage && !self.is_damaged && self.draw.one_in(12);
        self.is_damaged |= damages;
        damages
    }

    fn text(&mut self, text: &str) -> Frame {
        match text {
            "" if self.draw.flag() => Frame::Null,
            _ => Frame::bulk(text.to_owned()),
        }
    }

    fn id(&mut self, id: NodeId) -> Frame {
        let id = id.as_str();
        if self.damages() {
            let end = self.draw.pick(&["", "00", "A", "-"]);
            return self.text(&format!("{}{end}", &id[1..]));
        }
        self.text(id)
    }

    fn number(&mut self, number: u16, max: i64) -> Frame {
        let number = i64::from(number);
        if self.damages() {
            return Frame::Integer(self.draw.pick(&[-1, max + 1, number + 65536]));
        }
        Frame::Integer(number)
    }

    fn range(&mut self, range: &RangeInclusive<Slot>) -> [Frame; 2] {
        let (first, last) = (range.start().get(), range.end().get());
        if first < last && self.damages() {
            return [last, first].map(|number| Frame::Integer(number.into()));
        }
        [first, last].map(|number| self.number(number, 16383))
    }

    fn map(&mut self, mut fields: Vec<(&'static str, Frame)>) -> Frame {
        fields.extend(self.draw.maybe(|_| ("future-field", Frame::Integer(1))));
        self.draw.shuffle(&mut fields);
        let pairs = fields
            .into_iter()
            .map(|(name, value)| (Frame::bulk(name), value));
        if self.draw.flag() {
            Frame::Map(pairs.collect())
        } else {
            Frame::array(pairs.flat_map(<[Frame; 2]>::from))
        }
    }

    /// Returns the fields `ip` and `hostname`. An absent value is omitted or empty.
    fn names(&mut self, node: &TopologyNode) -> Vec<(&'static str, Frame)> {
        let mut fields = Vec::new();
        for (name, value) in [("ip", &node.ip), ("hostname", &node.hostname)] {
            if value.is_some() || self.draw.flag() {
                fields.push((name, self.text(value.as_deref().unwrap_or_default())));
            }
        }
        fields
    }

    /// Returns a node of CLUSTER SLOTS with `len` elements: 2 in Redis 3, and 3 up to Redis 6.
    fn slots_node(&mut self, node: &TopologyNode, len: usize) -> Frame {
        let host = self.text(host_text(&node.host));
        let mut parts = vec![host, self.number(node.port.unwrap(), 65535)];
        parts.extend(node.id.map(|id| self.id(id)));
        if len == 4 {
            let names = self.names(node);
            parts.push(self.map(names));
        }
        Frame::array(parts)
    }

    fn shards_node(&mut self, node: &TopologyNode) -> Frame {
        let role = match node.role {
            Role::Primary => self.draw.pick(&["master", "primary"]),
            Role::Replica => "replica",
        };
        let health = match node.health {
            Health::Failed => self.draw.pick(&["fail", "failed"]),
            Health::Loading => "loading",
            _ => "online",
        };
        let mut fields = self.names(node);
        fields.push(("endpoint", self.text(host_text(&node.host))));
        fields.extend([("role", self.text(role)), ("health", self.text(health))]);
        for (name, port) in [("port", node.port), ("tls-port", node.tls_port)] {
            fields.extend(port.map(|port| (name, self.number(port, 65535))));
        }
        if !self.damages() {
            fields.push(("id", self.id(node.id.unwrap())));
        }
        self.map(fields)
    }
}

fn check_slots(draw: &mut Draw, mut shards: Vec<Shard>) {
    let len = draw.pick(&[2, 3, 4, 4]);
    for (index, shard) in shards.iter_mut().enumerate() {
        for node in nodes_of(shard) {
            if len < 4 {
                (node.ip, node.hostname) = (None, None);
            }
            // Without IDs, shards differ in only the host or only the port.
            if len < 3 {
                node.id = None;
                node.host = Host::Named(format!("host-{}", index / 2));
                node.port = Some(7000 + index as u16 % 2);
            }
        }
    }
    shards.retain(|shard| !shard.slots.is_empty());
    shards.sort_by_key(|shard| *shard.slots[0].start());
    let mut ranges = Vec::new();
    for shard in &shards {
        ranges.extend(shard.slots.iter().map(|range| (range, shard)));
    }
    if draw.flag() {
        ranges.sort_by_key(|(range, _)| *range.start());
    }
    let (mut frames, mut entries) = (Frames::new(draw), Vec::new());
    let may_damage = frames.may_damage;
    for (range, shard) in ranges {
        frames.may_damage = may_damage;
        let mut entry = frames.range(range).to_vec();
        entry.push(frames.slots_node(shard.primary.as_ref().unwrap(), len));
        // The parser reads the replicas only in the first entry of a shard.
        frames.may_damage &= *range == shard.slots[0];
        entry.extend(
            shard
                .replicas
                .iter()
                .map(|node| frames.slots_node(node, len)),
        );
        entries.push(Frame::array(entry));
    }
    let reply = Frame::array(entries);
    let expected = (!frames.is_damaged).then_some(Topology { shards });
    assert_eq!(parse_slots(&reply).ok(), expected, "{reply:?}");
}

fn check_shards(draw: &mut Draw, mut shards: Vec<Shard>) {
    for node in shards.iter_mut().flat_map(nodes_of) {
        (node.port, node.tls_port) = (draw.maybe(Draw::short), draw.maybe(Draw::short));
        node.health = draw.pick(&[Health::Online, Health::Failed, Health::Loading]);
    }
    let (mut frames, mut entries) = (Frames::new(draw), Vec::new());
    for shard in &shards {
        let mut slots: Vec<_> = shard.slots.iter().flat_map(|it| frames.range(it)).collect();
        if frames.damages() {
            slots.push(Frame::Integer(0));
        }
        let (primary, mut nodes) = (shard.primary.clone().unwrap(), shard.replicas.clone());
        // After a failover, a shard also lists its failed primary, before or after the new one.
        if primary.health != Health::Failed && frames.draw.flag() {
            let mut former = node(frames.draw, Role::Primary);
            former.health = Health::Failed;
            nodes.insert(frames.draw.below(nodes.len() + 1), former);
        }
        nodes.insert(frames.draw.below(nodes.len() + 1), primary);
        let mut fields = vec![("slots", Frame::array(slots))];
        if !frames.damages() {
            let nodes = nodes.iter().map(|node| frames.shards_node(node));
            fields.push(("nodes", Frame::array(nodes)));
        }
        entries.push(frames.map(fields));
    }
    let reply = Frame::array(entries);
    let expected = (!frames.is_damaged).then_some(Topology { shards });
    assert_eq!(parse_shards(&reply).ok(), expected, "{reply:?}");
}

fn check_nodes(draw: &mut Draw, mut shards: Vec<Shard>) {
    for node in shards.iter_mut().flat_map(nodes_of) {
        node.host = node.ip.clone().map_or(Host::Same, Host::Named);
        node.health = draw.pick(&[Health::Online, Health::Failed, Health::Suspected]);
    }
    let mut lines = Vec::new();
    for shard in &shards {
        let primary = shard.primary.as_ref().unwrap();
        let id = primary.id.unwrap();
        let start = lines.len();
        for replica in &shard.replicas {
            lines.push(line(draw, replica, id.as_str(), &[]));
        }
        let position = start + draw.below(shard.replicas.len() + 1);
        lines.insert(position, line(draw, primary, "-", &shard.slots));
    }
    let (id, other) = (draw.id(), draw.id());
    let omitted = [
        format!("{id} a:1@2 handshake - 0 0 0 connected"),
        format!("{id} :0@0 master,noaddr - 0 0 0 disconnected"),
        format!("{id} a:1@2 slave - 0 0 0 connected"),
        format!("{id} a:1@2 slave {other} 0 0 0 connected"),
        String::new(),
    ];
    lines.insert(draw.below(lines.len() + 1), draw.pick(&omitted));
    let text = lines.join(draw.pick(&["\n", "\r\n"])) + draw.pick(&["", "\n"]);
    assert_eq!(parse_nodes(&text), Ok(Topology { shards }), "{text}");

    let damaged = draw.pick(&[
        "0 a:1@2 master - 0 0 0 connected",
        " a:65536@2 master - 0 0 0 connected",
        " a@2 master - 0 0 0 connected",
        " a:1@2 slave 1 0 0 0 connected",
        " a:1@2 master - 0 0 0",
        " a:1@2 master - 0 0 0 connected 16384",
        " a:1@2 master - 0 0 0 connected 0-16384",
        " a:1@2 master - 0 0 0 connected 2-1",
        " a:1@2 master - 0 0 0 connected +1",
    ]);
    assert!(
        parse_nodes(&format!("{text}\n{id}{damaged}")).is_err(),
        "{damaged}"
    );
}

fn line(
    draw: &mut Draw,
    node: &TopologyNode,
    primary: &str,
    slots: &[RangeInclusive<Slot>],
) -> String {
    let (id, host, port) = (node.id.unwrap(), host_text(&node.host), node.port.unwrap());
    let bus = draw.pick(&["", "@17000"]);
    let names = match &node.hostname {
        Some(name) => format!(",{name}{}", draw.pick(&["", ",tls-port=0"])),
        None => draw.pick(&["", ",", ",,tls-port=0"]).into(),
    };
    let role = match node.role {
        Role::Primary => draw.pick(&["master", "myself,master"]),
        Role::Replica => draw.pick(&["slave", "replica", "slave,nofailover"]),
    };
    let health = match node.health {
        Health::Failed => ",fail",
        Health::Suspected => ",fail?",
        _ => "",
    };
    let mut line =
        format!("{id} {host}:{port}{bus}{names} {role}{health} {primary} 1 2 3 connected");
    for range in slots {
        line += &match (range.start().get(), range.end().get()) {
            (first, last) if first == last && draw.flag() => format!(" {first}"),
            (first, last) => format!(" {first}-{last}"),
        };
    }
    line.extend(draw.maybe(|draw| format!(" [5-{}-{id}]", draw.pick(&['<', '>']))));
    line
}

/// Checks the owners in the slot map at both sides of each end of every range.
fn check_map(draw: &mut Draw, mut shards: Vec<Shard>) {
    for node in shards.iter_mut().flat_map(nodes_of) {
        (node.port, node.tls_port) = (draw.maybe(Draw::short), draw.maybe(Draw::short));
    }
    let tls = draw.flag();
    let address = |node: &TopologyNode| {
        let host = match &node.host {
            Host::Named(name) => name,
            Host::Same => "here",
            Host::Unknown => node.ip.as_deref()?,
        };
        let port = match (node.port, node.tls_port) {
            (Some(_), Some(port)) if tls => port,
            (Some(port), _) | (None, Some(port)) => port,
            (None, None) => 0,
        };
        (port > 0).then(|| Address::new(host, port))
    };
    let topology = Topology { shards };
    let map = SlotMap::from_topology(&topology, "here", tls);
    let primary = |shard: &Shard| address(shard.primary.as_ref().unwrap());
    let served = || {
        topology
            .shards
            .iter()
            .filter(|shard| primary(shard).is_some())
    };
    let ends = |range: &RangeInclusive<Slot>| (range.start().get(), range.end().get());
    let ranges = served().flat_map(|shard| &shard.slots).map(ends);
    assert_eq!(
        map.covered(),
        ranges
            .map(|(first, last)| usize::from(last - first) + 1)
            .sum::<usize>()
    );
    for (first, last) in topology.shards.iter().flat_map(|it| &it.slots).map(ends) {
        for slot in [first.max(1) - 1, first, last, last.min(16382) + 1].map(slot) {
            let owner = served().find(|shard| shard.slots.iter().any(|it| it.contains(&slot)));
            assert_eq!(
                map.primary(slot),
                owner.and_then(primary).as_ref(),
                "{slot}"
            );
            let replicas = owner.iter().flat_map(|shard| &shard.replicas);
            assert_eq!(
                map.replicas(slot),
                replicas.filter_map(address).collect::<Vec<_>>()
            );
        }
    }
}
