//! The addresses that simulated nodes announce and dial.

use core::net::Ipv4Addr;

use shoal_simnet::HostId;

use super::{BUS_PORT, CLIENT_PORT};

/// The mapping between hosts and the addresses that their nodes use. On the simulated network
/// itself, every node listens on [`CLIENT_PORT`] and [`BUS_PORT`].
pub(crate) enum Addresses {
    /// Every node has its own IP address, and the same ports as all other nodes.
    Simulated,
    /// All nodes share 127.0.0.1. Node `n` has the `n`th of these client ports, and the bus port
    /// `BUS_PORT + n`.
    Loopback(Vec<u16>),
}

impl Addresses {
    pub(crate) fn ip(&self, host: HostId) -> Ipv4Addr {
        match self {
            Self::Simulated => host.ip(),
            Self::Loopback(_) => Ipv4Addr::LOCALHOST,
        }
    }

    pub(crate) fn client_port(&self, host: HostId) -> u16 {
        match self {
            Self::Simulated => CLIENT_PORT,
            Self::Loopback(ports) => ports.get(host.0 as usize).copied().unwrap_or_default(),
        }
    }

    pub(crate) const fn bus_port(&self, host: HostId) -> u16 {
        match self {
            Self::Simulated => BUS_PORT,
            Self::Loopback(_) => BUS_PORT.saturating_add(host.0 as u16),
        }
    }

    /// Translates a client address into a host and a port of the simulated network.
    pub(crate) fn resolve_client(&self, ip: &str, port: u16) -> Option<(HostId, u16)> {
        match self {
            Self::Simulated => Some((HostId::from_ip(ip)?, port)),
            Self::Loopback(ports) => {
                let (number, _) = (0..).zip(ports).find(|(_, other)| **other == port)?;
                is_loopback(ip).then_some((HostId(number), CLIENT_PORT))
            }
        }
    }

    /// Translates a cluster bus address into a host and a port of the simulated network.
    pub(crate) fn resolve_bus(&self, ip: &str, port: u16) -> Option<(HostId, u16)> {
        match self {
            Self::Simulated => Some((HostId::from_ip(ip)?, port)),
            Self::Loopback(_) => {
                let host = HostId(port.checked_sub(BUS_PORT)?.into());
                is_loopback(ip).then_some((host, BUS_PORT))
            }
        }
    }
}

fn is_loopback(ip: &str) -> bool {
    matches!(ip, "127.0.0.1" | "localhost")
}
