//! The parser for the auxiliary fields that store a node's [`ClientInfo`].

use shoal_slots::NodeId;

use crate::client_info::ClientInfo;

/// Returns the ID and the valid client info of each node in the text of a nodes.conf. Omits the
/// nodes that have no client info.
pub(crate) fn parse_client_info(text: &str) -> impl Iterator<Item = (NodeId, ClientInfo)> {
    text.lines().filter_map(parse_line)
}

fn parse_line(line: &str) -> Option<(NodeId, ClientInfo)> {
    let mut tokens = line.split_ascii_whitespace();
    let (id, address) = (tokens.next()?.parse().ok()?, tokens.next()?);
    let mut info = ClientInfo::default();
    for (name, value) in address.split(',').filter_map(|field| field.split_once('=')) {
        match name {
            "availability-zone" => info.availability_zone = value.into(),
            "client-ipv4" => info.ipv4 = value.into(),
            "client-ipv6" => info.ipv6 = value.into(),
            "client-tcp-port" => info.port = value.parse().unwrap_or(0),
            "client-tls-port" => info.tls_port = value.parse().unwrap_or(0),
            _ => {}
        }
    }
    let info = info.validated();
    (!info.is_empty()).then_some((id, info))
}
