//! Detects clients outside this machine's directly connected networks.
//!
//! Such clients come through a router or a container's published port, and may be unable to reach
//! the addresses that nodes use among themselves (`cluster-outside-host`).

use std::net::{IpAddr, Ipv4Addr};
use std::sync::OnceLock;

/// The routing table, read when the first IPv4 client connects.
static ROUTES: OnceLock<Routes> = OnceLock::new();

/// The kernel's IPv4 routing table.
///
/// All IPv6 clients count as local, so IPv6 routes are not read. That is sufficient for containers,
/// because a client that connects through a published port never appears with an IPv6 address.
#[derive(Debug, Default, Eq, PartialEq)]
struct Routes {
    /// The address and mask of each directly connected network.
    networks: Vec<(u32, u32)>,
    gateways: Vec<Ipv4Addr>,
}

/// Returns whether a connection from `client` to `local` comes from outside this machine's directly
/// connected networks.
///
/// Forwarded connections also count as outside. They appear to come from a gateway or, with rootless
/// podman, from the container's own address.
pub(crate) fn is_outside(client: IpAddr, local: IpAddr) -> bool {
    let read = || Routes::parse(&std::fs::read_to_string("/proc/net/route").unwrap_or_default());
    match client.to_canonical() {
        IpAddr::V4(ip) if ip == local.to_canonical() => !ip.is_loopback(),
        IpAddr::V4(ip) => ROUTES.get_or_init(read).is_outside(ip),
        IpAddr::V6(_) => false,
    }
}

impl Routes {
    /// Parses `/proc/net/route`. Columns 1, 2 and 7 (counting from 0) hold the destination, gateway
    /// and mask as native-endian hexadecimal numbers.
    fn parse(text: &str) -> Self {
        let mut routes = Self::default();
        for line in text.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let address = |index: usize| {
                let digits = fields.get(index)?;
                let bits = u32::from_str_radix(digits, 16).ok()?;
                Some(u32::from_be_bytes(bits.to_ne_bytes()))
            };
            let (Some(network), Some(gateway), Some(mask)) = (address(1), address(2), address(7))
            else {
                continue;
            };
            match gateway {
                0 => routes.networks.push((network, mask)),
                gateway => routes.gateways.push(gateway.into()),
            }
        }
        routes
    }

    fn is_outside(&self, ip: Ipv4Addr) -> bool {
        let near = |(network, mask): &(u32, u32)| ip.to_bits() & mask == *network;
        let is_local = ip.is_loopback() || self.networks.iter().any(near);
        self.gateways.contains(&ip) || !is_local
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_at_the_local_address_is_external_unless_that_is_loopback() {
        for (ip, outside) in [
            ("10.89.0.7", true),
            ("::ffff:10.89.0.7", true),
            ("127.0.0.1", false),
        ] {
            let ip = ip.parse().unwrap();
            assert_eq!(is_outside(ip, ip), outside, "{ip}");
        }
    }

    /// The test input is the `/proc/net/route` of a container, in little-endian byte order.
    #[cfg(target_endian = "little")]
    #[test]
    fn client_is_external_if_its_ip_is_the_gateway_or_outside_the_local_subnet() {
        let routes = Routes::parse(
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n\
             eth0\t00000000\t0100590A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
             eth0\t0000590A\t00000000\t0001\t0\t0\t100\t00FFFFFF\t0\t0\t0\n",
        );
        for (ip, outside) in [
            ("10.89.0.7", false),
            ("127.0.0.1", false),
            ("10.89.0.1", true),
            ("10.89.1.7", true),
            ("192.168.1.2", true),
        ] {
            assert_eq!(routes.is_outside(ip.parse().unwrap()), outside, "{ip}");
        }
    }
}
