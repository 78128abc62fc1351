//! Client-side parsing of MOVED and ASK errors.
//!
//! After MOVED, a client updates its map ([`SlotMap::patch`](crate::SlotMap::patch)) and resends
//! the command to the new node. After ASK, it sends ASKING and the command to the named node but
//! does not update the map, so later commands for that slot still go to the original node.

use crate::address::{Address, Host};
use crate::slot::Slot;

/// A redirection parsed from an error reply.
#[derive(Clone, Debug, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Redirect {
    /// Whether the redirection applies to the slot permanently or only to this request.
    pub kind: RedirectKind,
    /// The slot of the request.
    pub slot: Slot,
    /// The host of the target node.
    pub host: Host,
    /// The port of the target node.
    #[cfg_attr(
        feature = "serde",
        serde(deserialize_with = "crate::features::serialize::port")
    )]
    pub port: u16,
}

/// The two redirections of Redis Cluster.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RedirectKind {
    /// The target node now owns the slot.
    Moved,
    /// Only this request should go to the target node, preceded by ASKING.
    Ask,
}

impl Redirect {
    /// Parses an error reply, with or without its leading dash. Returns `None` if the error is not
    /// a redirection or has an invalid slot or port.
    #[must_use]
    pub fn parse(error: &[u8]) -> Option<Self> {
        let error = core::str::from_utf8(error).ok()?;
        let mut tokens = error
            .strip_prefix('-')
            .unwrap_or(error)
            .trim_end()
            .split(' ');
        let kind = match tokens.next()? {
            "MOVED" => RedirectKind::Moved,
            "ASK" => RedirectKind::Ask,
            _ => return None,
        };
        let slot = Slot::new(tokens.next()?.parse().ok()?)?;
        // An IPv6 host has colons of its own, so the port follows the last one.
        let (host, port) = tokens.next()?.rsplit_once(':')?;
        let port = port.parse().ok().filter(|&port| port != 0)?;
        Some(Self {
            kind,
            slot,
            host: Host::parse(host),
            port,
        })
    }

    /// Returns the target address, or `None` if its host is unknown. `connected_host` is the host
    /// of the connection that returned the error.
    #[must_use]
    pub fn address(&self, connected_host: &str) -> Option<Address> {
        Some(Address::new(self.host.resolve(connected_host)?, self.port))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    fn target(error: &str) -> Option<(RedirectKind, u16, alloc::string::String)> {
        let redirect = Redirect::parse(error.as_bytes())?;
        let address = redirect
            .address("here")
            .map_or("nowhere".to_string(), |a| a.to_string());
        Some((redirect.kind, redirect.slot.get(), address))
    }

    #[test]
    fn redirect_parse_accepts_ipv4_ipv6_named_empty_and_unknown_hosts() {
        use RedirectKind::{Ask, Moved};
        for (error, kind, slot, address) in [
            (
                "-MOVED 12182 127.0.0.1:21302\r\n",
                Moved,
                12182,
                "127.0.0.1:21302",
            ),
            ("ASK 0 127.0.0.1:21301", Ask, 0, "127.0.0.1:21301"),
            ("MOVED 3999 :6381", Moved, 3999, "here:6381"),
            ("MOVED 3999 ?:6381", Moved, 3999, "nowhere"),
            (
                "MOVED 3999 node-a.example:6381",
                Moved,
                3999,
                "node-a.example:6381",
            ),
            (
                "MOVED 3999 2001:db8::1:6381",
                Moved,
                3999,
                "2001:db8::1:6381",
            ),
            ("MOVED 16383 ::1:1", Moved, 16383, "::1:1"),
        ] {
            assert_eq!(
                target(error),
                Some((kind, slot, address.to_string())),
                "{error}"
            );
        }
    }

    #[test]
    fn redirect_parse_returns_none_for_malformed_or_unrelated_errors() {
        for error in [
            "",
            "-",
            "MOVED",
            "MOVED 1",
            "MOVED 16384 h:1",
            "MOVED -1 h:1",
            "MOVED 1 h",
            "MOVED 1 h:0",
            "MOVED 1 h:65536",
            "MOVEDX 1 h:1",
            "moved 1 h:1",
            "TRYAGAIN Multiple keys request during rehashing of slot",
            "CLUSTERDOWN The cluster is down",
            "ERR MOVED 1 h:1",
        ] {
            assert_eq!(Redirect::parse(error.as_bytes()), None, "{error}");
        }
        assert_eq!(Redirect::parse(b"MOVED 1 \xff:1"), None);
    }
}
