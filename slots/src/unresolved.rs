//! Unresolved node addresses: a host name with optional ports.

use alloc::string::String;

/// The host and ports of a node: `db`, `db:7000`, `db:7000@17000`, `[::1]:7000`, or `7000` for a
/// port of the local machine.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct UnresolvedAddress {
    /// A host name or an IP address.
    pub host: String,
    /// The client port, or 0 if the address omits it. A node that connects to an address with port
    /// 0 assumes that the other node uses the same port number as itself.
    pub port: u16,
    /// The cluster bus port. If the address omits it, this is the client port plus 10000. If the
    /// address has no ports at all, this is 0.
    pub bus_port: u16,
}

const BUS_PORT_OFFSET: u16 = 10_000;

impl UnresolvedAddress {
    /// Parses an address such as `db:7000@17000`, as listed in the `cluster-seeds` option. Returns
    /// `None` if it is invalid.
    #[must_use]
    pub fn parse(entry: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(entry).ok()?;
        let (host, ports) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest.split_once(']')?;
                let ports = match rest {
                    "" => None,
                    rest => Some(rest.strip_prefix(':')?),
                };
                (host, ports)
            }
            None => match text.split_once(':') {
                Some((host, ports)) => (host, Some(ports)),
                None if text
                    .bytes()
                    .all(|byte| byte.is_ascii_digit() || byte == b'@') =>
                {
                    ("127.0.0.1", Some(text))
                }
                None => (text, None),
            },
        };
        let port = |digits: &str| digits.parse().ok().filter(|port: &u16| *port != 0);
        let (port, bus_port) = match ports.map(|ports| ports.split_once('@').ok_or(ports)) {
            None => (0, 0),
            Some(Ok((client, bus))) => (port(client)?, port(bus)?),
            Some(Err(client)) => {
                let client = port(client)?;
                (client, client.checked_add(BUS_PORT_OFFSET)?)
            }
        };
        let is_name = |byte: u8| byte.is_ascii_alphanumeric() || b"-._:%".contains(&byte);
        let named = !host.is_empty() && host.bytes().all(is_name) && !Self::is_bare_number(host);
        named.then(|| Self {
            host: host.into(),
            port,
            bus_port,
        })
    }

    /// Returns whether `host` is a single positive number, which is probably a port given in place
    /// of a host.
    ///
    /// A resolver would silently read such a number as an IP address: `7100` becomes 0.0.27.188.
    /// `0` and `127.1` do not count as bare numbers, because they are common abbreviations of
    /// 0.0.0.0 and 127.0.0.1.
    #[must_use]
    pub fn is_bare_number(host: &str) -> bool {
        host.trim_ascii()
            .parse::<u64>()
            .is_ok_and(|number| number > 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_with_only_port_number_parses_as_port_on_localhost() {
        for (entry, explicit) in [
            ("7000", "127.0.0.1:7000"),
            ("7000@7001", "127.0.0.1:7000@7001"),
        ] {
            let expected = UnresolvedAddress::parse(explicit.as_bytes()).unwrap();
            assert_eq!(UnresolvedAddress::parse(entry.as_bytes()), Some(expected));
        }
    }

    #[test]
    fn address_with_numeric_host_or_out_of_range_port_is_rejected() {
        for entry in ["0", "70000", "7000:7000"] {
            assert_eq!(UnresolvedAddress::parse(entry.as_bytes()), None, "{entry}");
        }
    }

    #[test]
    fn parse_accepts_host_with_optional_ports() {
        for (entry, host, port, bus_port) in [
            ("db", "db", 0, 0),
            ("db.example:7000", "db.example", 7000, 17_000),
            ("10.0.0.1:7000@7001", "10.0.0.1", 7000, 7001),
            ("[::1]:7000", "::1", 7000, 17_000),
            ("[::1]", "::1", 0, 0),
        ] {
            let parsed = UnresolvedAddress::parse(entry.as_bytes()).unwrap();
            assert_eq!(
                (parsed.host.as_str(), parsed.port, parsed.bus_port),
                (host, port, bus_port),
                "{entry}"
            );
        }
        for entry in [
            "",
            ":7000",
            "db:",
            "db:x",
            "db:0",
            "db:60000",
            "db:7000@",
            "::1",
            "a b",
            "a,b",
            "[::1",
            "[::1]7000",
        ] {
            assert_eq!(UnresolvedAddress::parse(entry.as_bytes()), None, "{entry}");
        }
    }
}
