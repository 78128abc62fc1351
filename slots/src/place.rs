//! Where a node may be found: a name to be looked up, and ports.

use alloc::string::String;

/// The host and ports of a node: `db`, `db:7000`, `db:7000@17000`, `[::1]:7000`, or `7000` for a
/// port of the local machine.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct NamedPlace {
    /// A host name, or an address.
    pub host: String,
    /// The port for clients; 0 if it is not said, and then the same as that of the node that looks.
    pub port: u16,
    /// The port of the bus; 0 if it is not said. It is 10000 above the other one if only that is.
    pub bus_port: u16,
}

/// What the bus adds to the client port.
const BUS_PORT_OFFSET: u16 = 10_000;

impl NamedPlace {
    /// Reads the text of one, as `cluster-seeds` has them.
    #[must_use]
    pub fn parse(word: &[u8]) -> Option<Self> {
        let text = core::str::from_utf8(word).ok()?;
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

    /// Returns whether `host` is a single positive number, which is probably a misplaced port.
    ///
    /// Resolvers turn such text into an unexpected address: `7100` into 0.0.27.188. The shorthands
    /// `0` and `127.1` are not affected.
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
    fn bare_port_parses_as_local_port() {
        for (word, explicit) in [
            ("7000", "127.0.0.1:7000"),
            ("7000@7001", "127.0.0.1:7000@7001"),
        ] {
            let expected = NamedPlace::parse(explicit.as_bytes()).unwrap();
            assert_eq!(NamedPlace::parse(word.as_bytes()), Some(expected));
        }
    }

    #[test]
    fn bare_number_as_host_is_rejected() {
        for word in ["0", "70000", "7000:7000"] {
            assert_eq!(NamedPlace::parse(word.as_bytes()), None, "{word}");
        }
    }

    #[test]
    fn a_place_is_a_host_with_or_without_ports() {
        for (word, host, port, bus_port) in [
            ("db", "db", 0, 0),
            ("db.example:7000", "db.example", 7000, 17_000),
            ("10.0.0.1:7000@7001", "10.0.0.1", 7000, 7001),
            ("[::1]:7000", "::1", 7000, 17_000),
            ("[::1]", "::1", 0, 0),
        ] {
            let place = NamedPlace::parse(word.as_bytes()).unwrap();
            assert_eq!(
                (place.host.as_str(), place.port, place.bus_port),
                (host, port, bus_port),
                "{word}"
            );
        }
        for word in [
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
            assert_eq!(NamedPlace::parse(word.as_bytes()), None, "{word}");
        }
    }
}
