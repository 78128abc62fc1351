//! Generates a cluster state together with a nodes.conf for it, and compares the parsed state.

use shoal_gossip::nodes_conf::{AuxFields, NodeLine, NodesConf, OpenSlot, parse_nodes};
use shoal_gossip::shoal_slots::{Epoch, NodeId, ShardId, Slot, UnixMillis};
use shoal_gossip::wire::{IpText, Name, NodeFlags};

use super::draw::Draw;

/// Lines, without their ID, that make a complete file invalid.
const DAMAGED: &[&str] = &[
    "0 a:1@2 master - 0 0 0 connected",
    " a:65536@2 master - 0 0 0 connected",
    " a:1@65536 master - 0 0 0 connected",
    " a:55536 master - 0 0 0 connected",
    " a@2 master - 0 0 0 connected",
    " a:1@2,a/b master - 0 0 0 connected",
    " a:1@2,,tls-port master - 0 0 0 connected",
    " a:1@2,,tls-port=65536 master - 0 0 0 connected",
    " a:1@2,,shard-id=1 master - 0 0 0 connected",
    " a:1@2 myself,master - 0 0 0 connected",
    " a:1@2 master,slave - 0 0 0 connected",
    " a:1@2 leader - 0 0 0 connected",
    " a:1@2 slave <id> 0 0 0 connected",
    " a:1@2 master - x 0 0 connected",
    " a:1@2 master - 0 0 +1 connected",
    " a:1@2 master - 0 0 18446744073709551616 connected",
    " a:1@2 master - 0 0 0 up",
    " a:1@2 master - 0 0 0",
    " a:1@2 master - 0 0 0 connected 16384",
    " a:1@2 master - 0 0 0 connected 2-1",
    " a:1@2 master - 0 0 0 connected 1-2 2",
    " a:1@2 master - 0 0 0 connected [1->-<id>]",
];

pub fn check(draw: &mut Draw) {
    let count = 1 + draw.below(4);
    let (myself, mut ranges) = (draw.below(count), vec![Vec::new(); count]);
    for range in draw.slot_ranges() {
        ranges[draw.below(count)].push(range);
    }
    let nodes = (0..count).map(|index| node(draw, index == myself, &ranges[index]));
    let (nodes, mut lines): (Vec<_>, Vec<_>) = nodes.unzip();
    let conf = NodesConf {
        nodes,
        current_epoch: Epoch(draw.number(u64::MAX)),
        last_vote_epoch: Epoch(draw.number(u64::MAX)),
        has_foreign_data: draw.flag(),
    };
    assert_eq!(
        parse_nodes(&lines.join("\n")).as_ref(),
        Ok(&conf.nodes),
        "{lines:?}"
    );

    let mut vars = vec![
        format!("currentEpoch {}", conf.current_epoch.0),
        format!("lastVoteEpoch {}", conf.last_vote_epoch.0),
    ];
    if conf.has_foreign_data || draw.flag() {
        vars.push(format!("foreignData {}", u8::from(conf.has_foreign_data)));
    }
    vars.extend(draw.maybe(|_| "future x".into()));
    draw.shuffle(&mut vars);
    lines.push(format!("vars {}", vars.join(" ")));
    let newline = draw.pick(&["\n", "\r\n", "\n\n"]);
    let text = lines.join(newline) + "\n";
    assert_eq!(NodesConf::parse(&text).as_ref(), Ok(&conf), "{text}");
    assert_eq!(NodesConf::parse(&conf.to_string()).as_ref(), Ok(&conf));

    let id = draw.id();
    let other =
        |id: &str, slot: &str| format!("{text}{id} a:1@2 master - 0 0 0 connected {slot}\n");
    let damaged = match (draw.below(10), ranges.concat().first()) {
        (0, _) => text[..draw.number(text.len() as u64 - 1) as usize].to_owned(),
        (1, _) => text.replace("myself", "noflags"),
        (2, _) => text.replace(draw.pick(&["currentEpoch", "lastVoteEpoch"]), "future"),
        (3, _) => format!("{text}{}\n", lines[count]),
        (4, _) => other(draw.pick(&conf.nodes).id.as_str(), ""),
        (5, Some(&(first, last))) => other(&id, &draw.pick(&[first, last]).to_string()),
        _ => format!("{text}{id}{}\n", draw.pick(DAMAGED).replace("<id>", &id)),
    };
    assert!(NodesConf::parse(&damaged).is_err(), "{damaged}");
}

fn node_id(draw: &mut Draw) -> NodeId {
    NodeId::parse(draw.id().as_bytes()).unwrap()
}

fn name(draw: &mut Draw) -> Name {
    Name::host(&draw.host()).unwrap()
}

/// Returns a node and its line.
fn node(draw: &mut Draw, is_myself: bool, ranges: &[(u16, u16)]) -> (NodeLine, String) {
    let mut node = NodeLine::new(node_id(draw));
    let (address, flags) = (address(draw, &mut node), flags(draw, &mut node, is_myself));
    let [ping, pong] = [(); 2].map(|()| draw.number(i64::MAX as u64) as i64);
    let epoch = draw.number(u64::MAX);
    (node.ping_sent, node.pong_received) = (UnixMillis(ping), UnixMillis(pong));
    (node.config_epoch, node.connected) = (Epoch(epoch), draw.flag());
    let primary = node.primary.as_ref().map_or("-", NodeId::as_str);
    let link = if node.connected {
        "connected"
    } else {
        "disconnected"
    };
    let mut line = format!(
        "{} {address} {flags} {primary} {ping} {pong} {epoch} {link}",
        node.id
    );
    for &(first, last) in ranges {
        for slot in (first..=last).filter_map(Slot::new) {
            node.slots.insert(slot);
        }
        line += &format!(" {first}");
        if first < last || draw.flag() {
            line += &format!("-{last}");
        }
    }
    for (number, _) in if is_myself {
        draw.slot_ranges()
    } else {
        Vec::new()
    } {
        let (slot, peer) = (Slot::new(number).unwrap(), node_id(draw));
        let (arrow, mark) = draw.pick(&[
            ('>', OpenSlot::Migrating { slot, to: peer }),
            ('<', OpenSlot::Importing { slot, from: peer }),
        ]);
        line += &format!(" [{number}-{arrow}-{peer}]");
        node.marks.push(mark);
    }
    (node, line.replace(' ', draw.pick(&[" ", " ", "  ", "\t"])))
}

/// Sets the addresses of `node`, and returns their field.
fn address(draw: &mut Draw, node: &mut NodeLine) -> String {
    let ip = draw.maybe(Draw::host).unwrap_or_default();
    (node.ip, node.port, node.cport) = (IpText::new(&ip).unwrap(), draw.short(), draw.short());
    if node.port <= 55535 && draw.one_in(6) {
        // Redis 3 wrote no bus port.
        node.cport = node.port + 10000;
        return format!("{ip}:{}", node.port);
    }
    let endpoint = format!("{ip}:{}@{}", node.port, node.cport);
    if draw.one_in(6) {
        return endpoint;
    }
    node.hostname = draw.maybe(name);
    node.aux = AuxFields {
        client_ipv6: draw.maybe(name),
        client_ipv4: draw.maybe(name),
        tls_port: draw.maybe(Draw::short),
        tcp_port: draw.maybe(Draw::short),
        nodename: draw.maybe(|draw| Name::human(&draw.text("aZ0-_.", 40)).unwrap()),
        shard_id: draw.maybe(|draw| ShardId::parse(draw.id().as_bytes()).unwrap()),
    };
    let aux = &node.aux;
    let mut fields = [
        ("client-ipv6", aux.client_ipv6.as_ref().map(Name::to_string)),
        ("client-ipv4", aux.client_ipv4.as_ref().map(Name::to_string)),
        ("tls-port", aux.tls_port.map(|port| port.to_string())),
        ("tcp-port", aux.tcp_port.map(|port| port.to_string())),
        ("nodename", aux.nodename.as_ref().map(Name::to_string)),
        ("shard-id", aux.shard_id.map(|id| id.to_string())),
        ("future", draw.maybe(Draw::id)),
    ];
    draw.shuffle(&mut fields);
    let mut text = format!(
        "{endpoint},{}",
        node.hostname.as_ref().map_or("", Name::as_str)
    );
    for (name, value) in fields {
        if value.is_some() || draw.flag() {
            text += &format!(",{name}={}", value.unwrap_or_default());
        }
    }
    text
}

/// Sets the flags and the primary of `node`, and returns the field of the flags.
fn flags(draw: &mut Draw, node: &mut NodeLine, is_myself: bool) -> String {
    let roles = [
        ("master", 1),
        ("primary", 1),
        ("slave", 2),
        ("replica", 2),
        ("noflags", 0),
    ];
    let others = [
        ("fail?", 4),
        ("fail", 8),
        ("handshake", 32),
        ("noaddr", 64),
        ("nofailover", 512),
    ];
    let mut flags = vec![draw.pick(&roles)];
    node.primary = (flags[0].1 == 2).then(|| node_id(draw));
    flags.extend(is_myself.then_some(("myself", 16)));
    flags.extend(others.into_iter().filter(|_| draw.one_in(4)));
    draw.shuffle(&mut flags);
    let (names, bits): (Vec<_>, Vec<u16>) = flags.into_iter().unzip();
    node.flags = NodeFlags::from_bits_retain(bits.iter().sum());
    names.join(",")
}
