//! Node addresses as written on the command line.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use shoal_slots::UnresolvedAddress;

const PORT: u16 = 6379;

/// A host and a port: `db1:7000`, `10.0.0.1:7000` or `[::1]:7000`. `7000` and `:7000` name a port
/// of the local machine, and `db1` names port 6379 of that host.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Address {
    pub(crate) host: String,
    pub(crate) port: u16,
}

impl Address {
    pub(crate) fn local(port: u16) -> Self {
        Self {
            host: "127.0.0.1".into(),
            port,
        }
    }

    /// Returns the address that the server at this one means by `host` and `port`. A loopback
    /// address refers to that server's machine, which need not be this one.
    pub(super) fn resolve_announced(&self, host: &str, port: u16) -> Self {
        let is_loopback = |host: &str| host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let host = match is_loopback(host) && !is_loopback(&self.host) {
            true => self.host.clone(),
            false => host.to_owned(),
        };
        Self { host, port }
    }
}

impl From<&shoal_slots::Address> for Address {
    fn from(address: &shoal_slots::Address) -> Self {
        let (host, port) = (address.host.clone(), address.port);
        Self { host, port }
    }
}

impl From<Address> for shoal_slots::Address {
    fn from(address: Address) -> Self {
        Self::new(address.host, address.port)
    }
}

impl FromStr for Address {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = |why: &str| format!("{why}. Expected HOST:PORT, such as 10.0.0.1:{PORT}");
        if text.contains("://") {
            return Err(wrong("only the node that names the cluster can be a URL"));
        }
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => {
                let (host, rest) = rest
                    .split_once(']')
                    .ok_or_else(|| wrong("missing closing bracket"))?;
                let port = match rest {
                    "" => None,
                    rest => Some(rest.strip_prefix(':').unwrap_or(rest)),
                };
                (host, port)
            }
            None if text.matches(':').count() > 1 => {
                return Err(wrong("an IPv6 address must be in brackets: [::1]:7000"));
            }
            None => match text.split_once(':') {
                Some((host, port)) => (host, Some(port)),
                None if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) => {
                    ("", Some(text))
                }
                None => (text, None),
            },
        };
        let port = match port {
            None => PORT,
            Some(digits) => match digits.parse() {
                Ok(port) if port != 0 => port,
                _ => return Err(wrong(&format!("'{digits}' is not a valid port"))),
            },
        };
        match host {
            "" if text.is_empty() => Err(wrong("the host is missing")),
            "" => Ok(Self::local(port)),
            host if UnresolvedAddress::is_bare_number(host) => Err(wrong(&format!(
                "'{host}' is neither a host name nor an IP address"
            ))),
            host => Ok(Self {
                host: host.into(),
                port,
            }),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') {
            write!(f, "[{host}]:{port}")
        } else {
            write!(f, "{host}:{port}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_parses_valid_forms_and_explains_errors() {
        for (text, expected) in [
            ("db1:7000", "db1:7000"),
            ("10.0.0.1", "10.0.0.1:6379"),
            (":7000", "127.0.0.1:7000"),
            ("[::1]:7000", "[::1]:7000"),
            ("[fe80::1]", "[fe80::1]:6379"),
        ] {
            assert_eq!(text.parse::<Address>().unwrap().to_string(), expected);
        }
        for (text, cause) in [
            ("", "the host is missing"),
            ("db1:", "'' is not a valid port"),
            ("db1:0", "'0' is not a valid port"),
            ("db1:70000", "'70000' is not a valid port"),
            ("::1:7000", "in brackets"),
            ("[::1", "missing closing bracket"),
        ] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains(cause), "{text}: {error}");
        }
    }

    #[test]
    fn port_without_host_parses_as_loopback_address() {
        assert_eq!("7100".parse(), Ok(Address::local(7100)));
        for text in ["0", "65536", "2130706433"] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains("is not a valid port"), "{text}: {error}");
        }
    }

    #[test]
    fn host_that_looks_like_a_port_number_is_rejected() {
        for text in ["7100:7100", "[7100]", "7100 "] {
            let error = text.parse::<Address>().unwrap_err();
            assert!(error.contains("neither a host name"), "{text}: {error}");
        }
        for host in [
            "1db",
            "1.example",
            "abc",
            "3f2a9c01d4e7",
            "0xygen",
            "0",
            "127.1",
        ] {
            let address: Address = format!("{host}:7000").parse().unwrap();
            assert_eq!(address.host, host);
        }
    }
}
