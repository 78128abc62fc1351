//! Node addresses as they appear in redirections and topology replies.

use alloc::string::{String, ToString};
use core::fmt;
use core::net::SocketAddr;
use core::str::FromStr;

/// A host (IP address or name) and a port.
///
/// ```
/// use shoal_slots::Address;
///
/// assert_eq!("cache.example:7000".parse(), Ok(Address::new("cache.example", 7000)));
/// assert_eq!("[::1]:7000".parse(), Ok(Address::new("::1", 7000)));
/// ```
#[derive(Clone, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Address {
    /// An IPv4 or IPv6 address without brackets, or a host name.
    pub host: String,
    /// The port.
    pub port: u16,
}

impl Address {
    /// Creates an address.
    #[must_use]
    pub fn new(host: impl Into<String>, port: u16) -> Self {
        Self {
            host: host.into(),
            port,
        }
    }
}

impl fmt::Display for Address {
    /// Formats as `host:port`. As in Redis, IPv6 addresses get no brackets.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

impl FromStr for Address {
    type Err = ParseAddressError;

    /// Parses `host:port`. The port follows the last colon, so the brackets around an IPv6 address
    /// are optional.
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (host, port) = text.rsplit_once(':').ok_or(ParseAddressError)?;
        let bracketed = host
            .strip_prefix('[')
            .and_then(|host| host.strip_suffix(']'));
        let host = bracketed.unwrap_or(host);
        let is_invalid = |char: char| char.is_whitespace() || "[]/@".contains(char);
        if host.is_empty() || host.contains(is_invalid) || port.starts_with('+') {
            return Err(ParseAddressError);
        }
        Ok(Self::new(
            host,
            port.parse().map_err(|_| ParseAddressError)?,
        ))
    }
}

impl From<SocketAddr> for Address {
    fn from(address: SocketAddr) -> Self {
        Self::new(address.ip().to_string(), address.port())
    }
}

/// The error for text that is not an [`Address`].
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("invalid address: expected <host>:<port>")]
#[non_exhaustive]
pub struct ParseAddressError;

/// A node's host as reported by a server. The form depends on `cluster-preferred-endpoint-type`.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Host {
    /// An IP address or host name.
    Named(String),
    /// An empty host, which means the host of the connection that returned the reply.
    Same,
    /// The placeholder `?`: the node has no host name yet, so clients cannot connect to it.
    Unknown,
}

impl Host {
    /// Parses the host in a redirection or topology reply.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        match text {
            "" => Self::Same,
            "?" => Self::Unknown,
            name => Self::Named(name.to_string()),
        }
    }

    /// Returns the host to connect to, or `None` if it is unknown. `connected_host` is the host of
    /// the connection that returned the reply.
    #[must_use]
    pub fn resolve<'a>(&'a self, connected_host: &'a str) -> Option<&'a str> {
        match self {
            Self::Named(name) => Some(name),
            Self::Same => Some(connected_host),
            Self::Unknown => None,
        }
    }
}
