//! Checks that a node could listen on all its ports.

use shoal_config::options::Id;

/// The options on which a node's ports depend.
pub(in crate::apply) const OPTIONS: [Id; 7] = [
    Id::PORT,
    Id::TLS_PORT,
    Id::PROXY_PORT,
    Id::METRICS_PORT,
    Id::SENTINEL_PORT,
    Id::CLUSTER_PORT,
    Id::TLS_CLUSTER,
];
/// The distance of the cluster bus from the client port, unless `cluster-port` is set.
const BUS_OFFSET: u32 = 10_000;

/// Fails if a node whose [`OPTIONS`] are given by `value` has no client port, or uses a port twice.
pub(in crate::apply) fn check(value: impl Fn(Id) -> Vec<u8>) -> Result<(), String> {
    let port = |id| String::from_utf8_lossy(&value(id)).parse().unwrap_or(0_u32);
    if port(Id::PORT) == 0 && port(Id::TLS_PORT) == 0 {
        return Err("port and tls-port are both 0, so nobody could reach the nodes".into());
    }
    let client_port = match &value(Id::TLS_CLUSTER)[..] {
        b"yes" => port(Id::TLS_PORT),
        _ => port(Id::PORT),
    };
    let mut ports = Vec::from_iter(OPTIONS.map(|id| (id.definition().name, port(id))));
    if port(Id::CLUSTER_PORT) == 0 {
        ports.push(("the cluster bus", client_port + BUS_OFFSET));
    }
    ports.retain(|(_, number)| *number != 0);
    ports.sort_by_key(|(_, number)| *number);
    for ((first, number), (second, other)) in ports.iter().zip(&ports[1..]) {
        if number == other {
            return Err(format!(
                "{first} and {second} both use port {number}, so the nodes could not start"
            ));
        }
    }
    Ok(())
}
