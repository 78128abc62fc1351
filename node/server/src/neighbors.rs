//! Which clients are in a network that this machine is in, too. Others came through a router, or through published ports of a container,
//! and may not be able to reach the addresses by which nodes know each other (`cluster-outside-host`).

use std::net::{IpAddr, Ipv4Addr};
use std::sync::OnceLock;

/// The networks as they were when the first client came.
static ROUTES: OnceLock<Routes> = OnceLock::new();

/// What the kernel's table of routes says of IPv4. Of IPv6 every address is taken for a neighbour: containers that are behind published
/// ports do not see it.
#[derive(Debug, Default, Eq, PartialEq)]
struct Routes {
    /// Address and mask of each network that is reached directly.
    networks: Vec<(u32, u32)>,
    gateways: Vec<Ipv4Addr>,
}

/// Whether a client with this address came from elsewhere.
pub(crate) fn is_outside(client: IpAddr) -> bool {
    let read = || Routes::parse(&std::fs::read_to_string("/proc/net/route").unwrap_or_default());
    match client.to_canonical() {
        IpAddr::V4(ip) => ROUTES.get_or_init(read).is_outside(ip),
        IpAddr::V6(_) => false,
    }
}

impl Routes {
    /// Lines of `interface destination gateway flags . . . mask`, where addresses are hexadecimal as they lie in memory.
    fn parse(text: &str) -> Self {
        let mut routes = Self::default();
        for line in text.lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let address = |index: usize| {
                let digits = words.get(index)?;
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
        let is_neighbour = ip.is_loopback() || self.networks.iter().any(near);
        self.gateways.contains(&ip) || !is_neighbour
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As in a container. The numbers are those of a machine whose lowest byte comes first.
    #[cfg(target_endian = "little")]
    #[test]
    fn who_comes_through_the_gateway_is_outside() {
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
