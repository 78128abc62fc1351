//! `CLUSTER NODES`, `REPLICAS`, `SLOTS` and `SHARDS`, from which clients build their slot maps.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use shoal_config::{Config, options};
use shoal_gossip::nodes_conf::LineForm;
use shoal_gossip::wire::IpText;
use shoal_gossip::{Gossip, Peer, raw_text};
use shoal_resp::ReplyWriter;
use shoal_slots::{EndpointType, NodeId, ReplOffset, ShardId, Slot};

use super::CommandResult;
use crate::cluster_request::ClusterCall;

/// The settings that select the addresses shown to a client.
#[derive(Clone, Copy)]
struct AddressOptions<'a> {
    endpoint: EndpointType,
    /// `cluster-outside-host`, which replaces every node's host for a client on another network.
    host: Option<&'a str>,
    /// Whether the client uses TLS.
    tls: bool,
    /// Whether the client uses IPv6.
    ipv6: bool,
    /// The `tls-cluster` option. If set, each node's main client port is its TLS port.
    tls_cluster: bool,
}

/// Formats the cluster's nodes and slots for one client, with addresses that the client can reach.
pub(super) struct Topology<'a> {
    gossip: &'a Gossip,
    options: AddressOptions<'a>,
}

impl<'a> Topology<'a> {
    pub(super) fn new(gossip: &'a Gossip, config: &'a Config, call: &ClusterCall) -> Self {
        let outside = config.read_bytes(options::CLUSTER_OUTSIDE_HOST);
        let outside = outside.and_then(|host| core::str::from_utf8(host).ok());
        let options = AddressOptions {
            host: outside.filter(|_| call.outside),
            endpoint: gossip.config().route.endpoint,
            tls: call.tls,
            ipv6: call.ipv6,
            tls_cluster: gossip.config().tls_cluster,
        };
        Self { gossip, options }
    }

    /// Writes the reply to `CLUSTER NODES`.
    pub(super) fn write_nodes(&self, out: &mut ReplyWriter<'_>) -> CommandResult {
        let line = |node| self.node_line(node) + "\n";
        let text: String = self.gossip.nodes().map(line).collect();
        out.verbatim(b"txt", text.as_bytes());
        Ok(())
    }

    /// Writes the reply to `CLUSTER REPLICAS`.
    pub(super) fn write_replicas(&self, node: &str, out: &mut ReplyWriter<'_>) -> CommandResult {
        let mut replicas = self.gossip.replicas_of(node)?;
        replicas.sort_unstable_by_key(|replica| replica.id);
        out.array(replicas.len());
        for replica in replicas {
            out.bulk(self.node_line(replica).as_bytes());
        }
        Ok(())
    }

    /// Writes the reply to `CLUSTER SLOTS`.
    pub(super) fn write_slots(&self, out: &mut ReplyWriter<'_>) -> CommandResult {
        let ranges = self.owned_ranges();
        out.array(ranges.len());
        for (range, owner) in ranges {
            let replicas: Vec<&Peer> = self
                .replicas(owner)
                .filter(|replica| is_listed(replica))
                .collect();
            out.array(3 + replicas.len());
            out.integer(i64::from(range.start().get()));
            out.integer(i64::from(range.end().get()));
            for node in std::iter::once(owner).chain(replicas) {
                write_slots_node(out, node, self.options);
            }
        }
        Ok(())
    }

    /// Writes the reply to `CLUSTER SHARDS`.
    pub(super) fn write_shards(&self, out: &mut ReplyWriter<'_>) -> CommandResult {
        let mut shards: BTreeMap<ShardId, Vec<&Peer>> = BTreeMap::new();
        for node in self.gossip.nodes().filter(|node| !node.handshake) {
            shards.entry(node.shard).or_default().push(node);
        }
        // Sort by first slot, so that all nodes list the shards in the same order. Sorting by shard
        // ID would not achieve that: Redis 7.0 nodes have no shard ID, so each peer generates a
        // different one for them.
        let mut shards: Vec<Vec<&Peer>> = shards.into_values().collect();
        shards.sort_by_cached_key(|nodes| {
            let slots = nodes.iter().map(|node| self.gossip.slots_of(&node.id));
            let first_slot = slots.filter_map(|slots| slots.first()).min();
            (
                first_slot.is_none(),
                first_slot,
                nodes.first().map(|node| node.id),
            )
        });
        out.array(shards.len());
        for nodes in &mut shards {
            // Clients take the first primary. A replaced one need not be flagged FAIL.
            nodes.sort_by_key(|node| {
                (
                    node.is_replica(),
                    self.gossip.slot_count_of(&node.id) == 0,
                    node.id,
                )
            });
            out.map(2);
            out.bulk(b"slots");
            self.write_shard_slots(out, nodes);
            out.bulk(b"nodes");
            out.array(nodes.len());
            for node in nodes {
                write_shards_node(out, node, self.options);
            }
        }
        Ok(())
    }

    /// Returns a node's line of `CLUSTER NODES`, with the addresses for this client.
    fn node_line(&self, node: &Peer) -> String {
        let mut line = self.gossip.node_line(node);
        line.port = client_port(node, self.options);
        let outside = self.options.host.and_then(IpText::new);
        let ip = outside.or_else(|| IpText::new(node.ip_for_client(self.options.ipv6)));
        line.ip = ip.unwrap_or(line.ip);
        line.display(LineForm::ClusterNodes).to_string()
    }

    /// Returns the slot ranges in ascending order, without those whose owner has no address.
    fn owned_ranges(&self) -> Vec<(RangeInclusive<Slot>, &Peer)> {
        let owners = self
            .gossip
            .nodes()
            .filter(|node| self.gossip.slot_count_of(&node.id) > 0 && !node.noaddr);
        let mut ranges: Vec<_> = owners
            .flat_map(|node| {
                let slots = self.gossip.slots_of(&node.id);
                let ranges = slots.ranges().map(|range| (range, node));
                ranges.collect::<Vec<_>>()
            })
            .collect();
        ranges.sort_by_key(|(range, _)| *range.start());
        ranges
    }

    /// Returns the replicas of `primary`, sorted by ID so that every node gives the same reply.
    fn replicas(&self, primary: &Peer) -> impl Iterator<Item = &Peer> {
        let mut ids: Vec<NodeId> = primary.replicas.clone();
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| self.gossip.node(&id))
    }

    /// Writes the shard's slot ranges as a flat array of first and last slots.
    fn write_shard_slots(&self, out: &mut ReplyWriter<'_>, nodes: &[&Peer]) {
        let ranges: Vec<_> = nodes
            .iter()
            .flat_map(|node| {
                let slots = self.gossip.slots_of(&node.id);
                slots.ranges().collect::<Vec<_>>()
            })
            .collect();
        out.array(ranges.len() * 2);
        for range in ranges {
            out.integer(i64::from(range.start().get()));
            out.integer(i64::from(range.end().get()));
        }
    }
}

/// Returns whether `CLUSTER SLOTS` lists a replica: not failed, with an address and with data.
fn is_listed(replica: &Peer) -> bool {
    !replica.is_failed() && !replica.noaddr && replica.repl_offset > ReplOffset(0)
}

fn client_port(node: &Peer, options: AddressOptions<'_>) -> u16 {
    let (plain, tls) = (
        node.plain_port_for_client(options.tls_cluster),
        node.tls_port_for_client(options.tls_cluster),
    );
    match options.tls {
        true if tls != 0 => tls,
        _ => plain,
    }
}

/// Writes a node's endpoint, port, ID, and a map of its other endpoints and its zone.
fn write_slots_node(out: &mut ReplyWriter<'_>, node: &Peer, options: AddressOptions<'_>) {
    let ip = node.ip_for_client(options.ipv6).as_bytes();
    let hostname = node.hostname.as_bytes();
    out.array(4);
    match (options.host, options.endpoint) {
        (Some(host), _) => out.bulk(host.as_bytes()),
        (None, EndpointType::Ip) => out.bulk(ip),
        (None, EndpointType::Hostname) if hostname.is_empty() => out.bulk(b"?"),
        (None, EndpointType::Hostname) => out.bulk(hostname),
        (None, EndpointType::Unknown) => out.null(),
    }
    out.integer(i64::from(client_port(node, options)));
    out.bulk(node.id.as_bytes());
    let with_ip = options.endpoint != EndpointType::Ip;
    let with_hostname = options.endpoint != EndpointType::Hostname && !hostname.is_empty();
    let with_zone = !node.availability_zone.is_empty();
    out.map(usize::from(with_ip) + usize::from(with_hostname) + usize::from(with_zone));
    if with_ip {
        out.bulk(b"ip");
        out.bulk(ip);
    }
    if with_hostname {
        out.bulk(b"hostname");
        out.bulk(hostname);
    }
    if with_zone {
        out.bulk(b"availability-zone");
        out.bulk(&raw_text::to_bytes(&node.availability_zone));
    }
}

fn write_shards_node(out: &mut ReplyWriter<'_>, node: &Peer, options: AddressOptions<'_>) {
    let ports = [
        ("port", node.plain_port_for_client(options.tls_cluster)),
        ("tls-port", node.tls_port_for_client(options.tls_cluster)),
    ];
    let ports = ports.iter().filter(|(_, port)| *port != 0);
    let hostname = Some(node.hostname.as_str()).filter(|hostname| !hostname.is_empty());
    let with_zone = !node.availability_zone.is_empty();
    out.map(6 + ports.clone().count() + usize::from(hostname.is_some()) + usize::from(with_zone));
    let text = |out: &mut ReplyWriter<'_>, name: &str, value: &[u8]| {
        out.bulk(name.as_bytes());
        out.bulk(value);
    };
    text(out, "id", node.id.as_bytes());
    for (name, port) in ports {
        out.bulk(name.as_bytes());
        out.integer(i64::from(*port));
    }
    let ip = node.ip_for_client(options.ipv6);
    text(out, "ip", ip.as_bytes());
    let endpoint = match (options.host, options.endpoint) {
        (Some(host), _) => host,
        (None, EndpointType::Ip) => ip,
        (None, EndpointType::Hostname) => hostname.unwrap_or("?"),
        (None, EndpointType::Unknown) => "",
    };
    text(out, "endpoint", endpoint.as_bytes());
    if let Some(hostname) = hostname {
        text(out, "hostname", hostname.as_bytes());
    }
    text(
        out,
        "role",
        if node.is_replica() {
            b"replica"
        } else {
            b"master"
        },
    );
    out.bulk(b"replication-offset");
    out.integer(i64::try_from(node.repl_offset.0).unwrap_or(i64::MAX));
    text(out, "health", health(node).as_bytes());
    if with_zone {
        text(
            out,
            "availability-zone",
            &raw_text::to_bytes(&node.availability_zone),
        );
    }
}

fn health(node: &Peer) -> &'static str {
    match node {
        node if node.is_failed() || node.noaddr => "fail",
        node if node.is_replica() && node.repl_offset == ReplOffset(0) => "loading",
        _ => "online",
    }
}
