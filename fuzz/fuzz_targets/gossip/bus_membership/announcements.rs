//! The options and names that headers and extensions carry, in both directions.

use shoal_gossip::wire::{
    Body, Capabilities, Dialect, Extension, FailoverRequest, Heartbeat, MessageFlags, Name,
    NodeFlags, SentinelStatus, kind,
};
use shoal_gossip::{ClientInfo, Epoch};

use super::harness::Node;
use super::harness::draw::Draw;
use super::harness::packets::with_extensions;
use super::harness::state::{ME, shard};

const DIALECTS: [Dialect; 5] = [
    Dialect::Redis70,
    Dialect::Redis72,
    Dialect::Redis8,
    Dialect::Valkey8,
    Dialect::Valkey9,
];

fn name(text: &str) -> Option<Name> {
    Name::human(text).filter(|_| !text.is_empty())
}

/// Returns client info that may have invalid values, and its valid part.
fn client_info(draw: &mut Draw) -> (ClientInfo, ClientInfo) {
    let mut valid = ClientInfo::default();
    (valid.port, valid.tls_port) = (draw.pick(&[0, 1, 65535]), draw.pick(&[0, 2]));
    valid.availability_zone = draw.pick(&["", "zone-1"]).into();
    let mut raw = valid.clone();
    let (ipv4, ipv6) = (
        draw.pick(&["", "1.2.3.4", "::2"]),
        draw.pick(&["", "::1", "1.2.3.5"]),
    );
    (raw.ipv4, raw.ipv6) = (ipv4.into(), ipv6.into());
    valid.ipv4.extend((ipv4 == "1.2.3.4").then_some(ipv4));
    valid.ipv6.extend((ipv6 == "::1").then_some(ipv6));
    (raw, valid)
}

fn client_extensions(info: &ClientInfo) -> impl Iterator<Item = Extension> + use<> {
    let extensions = [
        name(&info.ipv4).map(Extension::ClientIpv4),
        name(&info.ipv6).map(Extension::ClientIpv6),
        (info.port > 0).then_some(Extension::ClientPort(info.port)),
        (info.tls_port > 0).then_some(Extension::ClientTlsPort(info.tls_port)),
        name(&info.availability_zone).map(Extension::AvailabilityZone),
    ];
    extensions.into_iter().flatten()
}

/// A heartbeat has the configured values, but only in extensions that its receiver understands.
pub fn send(draw: Draw) {
    let mut node = Node::among_primaries(draw, 2, |_| {});
    for _ in 0..6 {
        let (mut config, draw) = (node.gossip.config().clone(), &mut node.draw);
        let (raw, valid) = client_info(draw);
        (config.client_info, config.dialect) = (raw, draw.pick(&DIALECTS));
        if valid.availability_zone.is_empty() {
            config.client_info.availability_zone = draw.pick(&["", "a b", "a,b", "a=b"]).into();
        }
        [
            config.arbiter,
            config.replica_no_failover,
            config.rosters,
            config.tls_cluster,
        ] = [(); 4].map(|()| draw.flag());
        config.replica_priority = draw.pick(&[0, 1, u32::MAX]);
        let announce = &mut config.announce;
        (announce.hostname, announce.human_name) = (
            draw.pick(&["", "host"]).into(),
            draw.pick(&["", "human"]).into(),
        );
        (announce.ip, announce.tls_port) =
            (draw.maybe(|_| "10.0.0.0".into()), draw.pick(&[0, 8000]));
        let is_new = node.state.get(ME).client != valid;
        node.configure(|it| *it = config.clone());
        assert_eq!(node.state.get(ME).client, valid);
        assert_eq!(node.receivers(kind::PONG).len(), usize::from(is_new));

        let (link, mut header) = (node.inbound(1), node.header(1));
        let is_shoal = node.draw.flag();
        header
            .abilities
            .set(Capabilities::EXTENSIONS | Capabilities::VOTERS, is_shoal);
        let [is_valkey, has_flag, has_hostname] = [(); 3].map(|()| node.draw.flag());
        header.flags.set(NodeFlags::LIGHT_HEADER, is_valkey);
        header.mflags.set(MessageFlags::EXT_DATA, has_flag);
        let hostname = name("peer")
            .filter(|_| has_hostname)
            .map(Extension::Hostname);
        node.receive(link, header, Body::Ping(with_extensions(hostname)));

        // Redis 7.0 sets the flag for a hostname, but understands no other extension.
        let is_modern = config.dialect != Dialect::Redis70;
        let mut expected = Vec::from_iter(name(&config.announce.hostname).map(Extension::Hostname));
        if is_modern && if has_hostname { is_shoal } else { has_flag } {
            expected.extend(name(&config.announce.human_name).map(Extension::HumanNodename));
            expected.extend(client_extensions(&valid).filter(|_| is_shoal || is_valkey));
            expected.push(Extension::ShardId(shard(ME)));
        }
        let priority = Some(config.replica_priority).filter(|it| *it > 0 && is_shoal);
        expected.extend(priority.map(Extension::ReplicaPriority));
        let (header, body) = (&node.sent[0].packet.header, &node.sent[0].packet.body);
        assert_eq!(body.heartbeat().unwrap().extensions, expected);

        let (mut abilities, mut ports) = (Capabilities::empty(), [7000, config.announce.tls_port]);
        abilities.set(Capabilities::ROSTER, config.rosters);
        abilities.set(Capabilities::EXTENSIONS, is_modern);
        abilities.set(Capabilities::ARBITER, config.arbiter);
        ports.rotate_left(config.tls_cluster.into());
        assert_eq!(
            (header.abilities, [header.port, header.pport]),
            (abilities, ports)
        );
        assert_eq!(header.ip.as_str(), config.announce.ip.unwrap_or_default());
        assert_eq!(
            header.flags.contains(NodeFlags::NOFAILOVER),
            config.replica_no_failover
        );
        assert_eq!(
            header.mflags.contains(MessageFlags::EXT_DATA),
            is_modern || !expected.is_empty()
        );
    }
}

/// A heartbeat with a shard ID replaces all of its sender's names, and any other only the hostname.
pub fn receive(mut draw: Draw) {
    let (dialect, is_tls) = (draw.pick(&DIALECTS[1..]), draw.flag());
    let mut node = Node::among_primaries(draw, 2, |config| config.dialect = dialect);
    let mut expected = node.state.get(1).clone();
    for _ in 0..6 {
        let (link, mut header) = (node.inbound(1), node.header(1));
        let draw = &mut node.draw;
        let (hostname, human_name) = (draw.pick(&["", "a", "b"]), draw.pick(&["", "c", "d"]));
        let ((raw, valid), shard) = (client_info(draw), draw.maybe(|it| shard(it.pick(&[1, 9]))));
        let priority = draw.maybe(|it| it.word() as u32);
        let mut extensions = Vec::from_iter(client_extensions(&raw));
        extensions.extend(name(hostname).map(Extension::Hostname));
        extensions.extend(name(human_name).map(Extension::HumanNodename));
        extensions.extend(shard.map(Extension::ShardId));
        extensions.extend(priority.map(Extension::ReplicaPriority));
        draw.shuffle(&mut extensions);
        let abilities =
            Capabilities::from_bits_retain(draw.word() as u8) | Capabilities::EXTENSIONS;
        let has_leases = draw.flag();
        (expected.hostname, expected.nofailover) = (hostname.into(), draw.flag());
        header.abilities = abilities;
        header.flags.set(NodeFlags::NOFAILOVER, expected.nofailover);
        header.mflags.set(MessageFlags::READ_LEASES, has_leases);
        node.receive(link, header, Body::Pong(with_extensions(extensions)));

        if let Some(shard) = shard {
            (expected.shard, expected.human_name, expected.client) =
                (shard, human_name.into(), valid);
        }
        assert_eq!(*node.state.get(1), expected);
        let peer = node.peer(1);
        let stored = [
            peer.supports_voters,
            peer.supports_sync_replication,
            peer.supports_registers,
            peer.arbiter,
        ];
        let bits = [
            Capabilities::VOTERS,
            Capabilities::SYNC_REPLICATION,
            Capabilities::REGISTERS,
            Capabilities::ARBITER,
        ];
        assert_eq!(stored, bits.map(|it| abilities.contains(it)));
        assert_eq!(
            (peer.supports_read_leases, peer.replica_priority),
            (has_leases, priority.unwrap_or(0))
        );
        check_client_address(&node, &expected.client, is_tls);
    }
    node.check_restart();

    // Valkey reads the same file, so the names of the fields are fixed.
    let info = &expected.client;
    for (field, value) in [
        ("availability-zone", info.availability_zone.clone()),
        ("client-ipv4", info.ipv4.clone()),
        ("client-ipv6", info.ipv6.clone()),
        ("client-tcp-port", info.port.to_string()),
        ("client-tls-port", info.tls_port.to_string()),
        ("nodename", expected.human_name),
    ] {
        let is_set = !["", "0"].contains(&&*value);
        assert_eq!(node.file.contains(&format!(",{field}={value},")), is_set);
    }
}

fn check_client_address(node: &Node, info: &ClientInfo, is_tls: bool) {
    let ips = [&*info.ipv4, &info.ipv6].map(|it| if it.is_empty() { "10.0.0.1" } else { it });
    let ports = |is_tls: bool| {
        let [plain, tls] = if is_tls { [8001, 7001] } else { [7001, 8001] };
        [(info.port, plain), (info.tls_port, tls)].map(|(it, own)| if it == 0 { own } else { it })
    };
    let peer = node.peer(1);
    assert_eq!([false, true].map(|it| peer.ip_for_client(it)), ips);
    assert_eq!(
        [
            peer.plain_port_for_client(is_tls),
            peer.tls_port_for_client(is_tls)
        ],
        ports(is_tls)
    );
    let shown = node.view.client_address(&peer.id);
    let shown = shown.map(|it| {
        (
            [&*it.ip_over_ipv4, &*it.ip_over_ipv6],
            [it.port, it.tls_port],
        )
    });
    let is_announced =
        !(info.ipv4.is_empty() && info.ipv6.is_empty()) || info.port.max(info.tls_port) > 0;
    assert_eq!(shown, is_announced.then(|| (ips, ports(false))));
}

/// Nodes that serve Sentinel clients exchange their status, and announce a change at once.
pub fn sentinel(draw: Draw) {
    let mut node = Node::among_primaries(draw, 2, |_| {});
    let (mut status, mut ours, mut theirs) = (SentinelStatus::default(), None, None);
    for _ in 0..8 {
        let old = status;
        match node.draw.below(4) {
            0 => status.link_down_secs = node.draw.maybe(|it| it.below(2) as u32),
            1 => (status.is_link_up, status.is_electable) = (node.draw.flag(), node.draw.flag()),
            2 => {
                status.failover = node
                    .draw
                    .maybe(|_| FailoverRequest::new(1, node.ids[1], Epoch(2)))
            }
            _ => {}
        }
        let is_news =
            ours.is_none() || status != old && status.link_down_secs == old.link_down_secs;
        node.call(|it, now| it.set_sentinel_status(now, status));
        assert_eq!(node.sent.len(), usize::from(is_news));
        ours = Some(Extension::SentinelStatus(status));

        let (link, mut header) = (node.inbound(1), node.header(1));
        let (serves, has_status) = (!node.draw.one_in(4), node.draw.flag());
        header.abilities.set(Capabilities::SENTINEL, serves);
        let heartbeat = if has_status {
            with_extensions(ours.clone())
        } else {
            Heartbeat::new()
        };
        node.receive(link, header, Body::Ping(heartbeat));
        theirs = if has_status {
            Some(status)
        } else {
            theirs.filter(|_| serves)
        };
        if let Some(known) = theirs.as_mut().filter(|_| !has_status) {
            (known.is_link_up, known.is_electable, known.failover) = (false, false, None);
        }
        assert_eq!(node.peer(1).sentinel.as_deref(), theirs.as_ref());
        let reply = &node.sent[0].packet;
        let mut extensions = reply.body.heartbeat().unwrap().extensions.iter();
        let sent = extensions.find(|it| matches!(it, Extension::SentinelStatus(_)));
        assert_eq!(sent, ours.as_ref().filter(|_| serves));
        assert!(reply.header.abilities.contains(Capabilities::SENTINEL));
    }
}
