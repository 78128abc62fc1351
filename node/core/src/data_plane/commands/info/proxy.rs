//! `INFO proxy` for a client of `proxy-port`, with the fields that a proxy reports.

use super::Caller;
use crate::data_plane::DataPlane;
use crate::data_plane::base::{Lines, lines};

const NODES_MAX: usize = 16;
/// The fields that a proxy repeats for each primary.
const OF_PRIMARY: [&str; 8] = [
    "role",
    "run_id",
    "server_time_usec",
    "master_replid",
    "master_repl_offset",
    "evicted_keys",
    "maxmemory",
    "maxmemory_rss",
];

/// Returns the section that follows `earlier`, the text of the other requested sections.
pub(super) fn proxy(plane: &DataPlane, caller: &Caller<'_>, earlier: &str) -> Lines {
    let (host, own, stats) = (
        &plane.relays.host,
        plane.relays.stats,
        &plane.telemetry.stats,
    );
    let link = (host.guests.get(&caller.id)).and_then(|seat| host.links.get(&seat.link));
    let working = plane.env.view.nodes().iter().filter(|it| !it.failing);
    let nodes = working.take(NODES_MAX).map(|node| {
        // A node that has met no other one does not know its address.
        let host = Some(&*node.ip).filter(|it| !it.is_empty());
        let host = host.unwrap_or(caller.peer.local_ip());
        let address = shoal_slots::Address::new(host, node.client_port(caller.peer.tls));
        format!("{}@{address}", node.id)
    });
    let mut lines = lines! {
        "proxy_path": if link.is_some() { "relayed" } else { "direct" },
        "proxy_clients": link.map_or(own.clients, |link| link.guests.len() as u64),
        "proxy_links": host.links.len(),
        "proxy_shards": 1,
        "proxy_memory": 0,
        "proxy_connections": stats.connections_received,
        "proxy_refused_connections": stats.connections_rejected,
        "proxy_commands": stats.commands,
        "proxy_retries": 0,
        "proxy_hold_timeouts": own.hold_timeouts + plane.pause.outage.timeouts,
        "proxy_unknown_outcomes": own.unknown_outcomes,
        "proxy_evictions": plane.clients.memory.evicted,
        "proxy_nodes": Vec::from_iter(nodes).join(","),
    };
    let (mut primary, mut replicas) = (Vec::new(), Lines::new());
    for (name, value) in earlier.lines().filter_map(|line| line.split_once(':')) {
        if OF_PRIMARY.contains(&name) {
            primary.push(format!("{name}={value}"));
        } else if name
            .strip_prefix("slave")
            .is_some_and(|it| it.parse::<u32>().is_ok())
        {
            replicas.push((format!("proxy_primary0_{name}").into(), value.into()));
        }
    }
    if primary.iter().any(|field| field.starts_with("role=")) {
        lines.push(("proxy_primary0".into(), primary.join(",")));
    }
    lines.extend(replicas);
    lines
}
