//! Selection of the ports of a local cluster.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use socket2::{Domain, Socket, Type};

use super::managed::Setup;

/// The default port of the first node. A higher base port is chosen if this one is in use, for
/// example by the AirPlay receiver on macOS.
pub(super) const DEFAULT_BASE: u16 = 7000;
/// Distance between a node's client port and its bus port.
const BUS_OFFSET: u16 = 10_000;
/// Distance between the base ports that are tried.
const STEP: u16 = 100;
/// Number of base ports that are tried.
const CANDIDATES: u16 = 30;

/// Returns `count` consecutive client ports, starting at `base`.
///
/// # Errors
/// Fails if `base` is 0 or a bus port would exceed 65535.
pub(super) fn range(base: u16, count: u32) -> Result<Vec<u16>, String> {
    let last = u32::from(base) + count - 1;
    match u16::try_from(last) {
        Ok(last) if base > 0 && last <= u16::MAX - BUS_OFFSET => Ok((base..=last).collect()),
        _ => Err(format!(
            "Ports {base} to {last} are out of range: client ports and their cluster bus ports \
             ({BUS_OFFSET} higher) must be between 1 and 65535"
        )),
    }
}

/// Chooses the client port of the first node, called the base port. Tries 7000, 7100 and so on,
/// until `are_free` accepts `count` consecutive client ports.
///
/// If `dir` already holds a cluster, returns that cluster's base port even if it is in use. Node
/// directories are named after their ports, so a different base port would start a new, empty
/// cluster instead of the existing one.
///
/// # Errors
/// Fails if no range is free.
pub(super) fn choose_base(
    count: u32,
    dir: Option<&Path>,
    are_free: impl Fn(u16) -> bool,
) -> Result<u16, String> {
    let mut bases = (0..CANDIDATES).map(|index| DEFAULT_BASE + index * STEP);
    let has_cluster = |base: &u16| dir.is_some_and(|dir| dir.join(base.to_string()).is_dir());
    if let Some(base) = bases.clone().find(has_cluster) {
        return Ok(base);
    }
    // Fail now if `count` nodes would need port numbers above 65535. The search below would
    // misreport that case as a lack of free ports.
    range(DEFAULT_BASE, count)?;
    let found =
        bases.find(|base| range(*base, count).is_ok_and(|ports| ports.into_iter().all(&are_free)));
    found.ok_or_else(|| {
        format!(
            "Cannot find {count} consecutive free ports from {DEFAULT_BASE} upward. Set the first \
             port with --base-port"
        )
    })
}

/// Returns the first client port after `last` at which a node with `setup` can start.
pub(super) fn next_after(last: u16, setup: Option<Setup>) -> Result<u16, String> {
    let mut candidates = (last + 1..=u16::MAX - BUS_OFFSET).take(STEP.into());
    let found = candidates.find(|port| are_free(*port, setup));
    found.ok_or_else(|| format!("Cannot find a free port after {last}"))
}

/// Returns all ports of the node with `setup` whose client port is `port`.
fn of_node(port: u16, setup: Option<Setup>) -> impl Iterator<Item = u16> {
    let options = setup.map(|setup| setup.port_options(port));
    let others = options.into_iter().flatten().map(|(_, port)| port);
    [port, port + BUS_OFFSET].into_iter().chain(others)
}

/// Returns `true` if all ports of the node with `setup` whose client port is `port` are free.
pub(super) fn are_free(port: u16, setup: Option<Setup>) -> bool {
    of_node(port, setup).all(is_free)
}

/// Returns `true` if no socket listens on `port` of the loopback interface.
pub(super) fn is_free(port: u16) -> bool {
    // Test both addresses. On BSD, binding the loopback address succeeds even while another socket
    // listens on the wildcard address with the same port.
    [Ipv4Addr::LOCALHOST, Ipv4Addr::UNSPECIFIED]
        .into_iter()
        .all(|ip| {
            let bound = Socket::new(Domain::IPV4, Type::STREAM, None).and_then(|socket| {
                socket.set_reuse_address(true)?;
                socket.bind(&SocketAddr::from((ip, port)).into())
            });
            bound.is_ok()
        })
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn choose_base_skips_ranges_in_which_a_port_of_a_node_is_in_use() {
        for (taken, setup, base) in [
            (&[][..], None, 7000),
            (&[7006, 7020], None, 7000),
            (&[7000], None, 7100),
            (&[7005, 17_103], None, 7200),
            (&[7020, 7141], Some(Setup::Recommended), 7200),
        ] {
            let are_free = |port| of_node(port, setup).all(|port| !taken.contains(&port));
            let chosen = choose_base(6, None, are_free);
            assert_eq!(chosen, Ok(base), "{taken:?}");
        }
    }

    #[test]
    fn choose_base_keeps_the_ports_of_an_existing_cluster() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::create_dir(dir.path().join("7100")).unwrap();
        assert_eq!(choose_base(6, Some(dir.path()), |_| true), Ok(7100));
        assert_eq!(choose_base(6, Some(dir.path()), |_| false), Ok(7100));
    }

    #[test]
    fn choose_base_without_free_ports_returns_error_that_suggests_base_port_option() {
        let error = choose_base(6, None, |_| false).unwrap_err();
        assert!(error.contains("--base-port"), "{error}");
    }

    #[test]
    fn port_range_is_rejected_if_bus_port_would_exceed_65535() {
        assert_eq!(range(55_534, 2), Ok(vec![55_534, 55_535]));
        assert!(range(55_535, 2).is_err() && range(0, 1).is_err());
    }

    #[test]
    fn port_with_a_listener_is_not_free() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        assert!(!is_free(listener.local_addr().unwrap().port()));
    }
}
