//! Hostname lookups, which the driver performs asynchronously.

use shoal_gossip::UnresolvedAddress;
use shoal_resp::Version;

use crate::cluster_request::ClusterCall;
use crate::messages::Ticket;

/// A request to resolve a hostname.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Lookup {
    pub(super) place: UnresolvedAddress,
    pub(super) meet: Option<PendingMeet>,
}

/// A `CLUSTER MEET` that is waiting for a lookup.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct PendingMeet {
    pub(super) ticket: Ticket,
    pub(super) version: Version,
    pub(super) port: i64,
    pub(super) bus_port: Option<i64>,
}

impl Lookup {
    /// Creates a hostname lookup that no client waits for. The control plane uses these to discover
    /// cluster nodes by hostname.
    pub(super) const fn background(place: UnresolvedAddress) -> Self {
        Self { place, meet: None }
    }

    /// Creates a lookup for the host of a `CLUSTER MEET`.
    pub(super) fn for_client(
        call: &ClusterCall,
        host: &str,
        port: i64,
        bus_port: Option<i64>,
    ) -> Self {
        let place = UnresolvedAddress {
            host: host.into(),
            ..UnresolvedAddress::default()
        };
        let meet = Some(PendingMeet {
            ticket: call.ticket,
            version: call.version,
            port,
            bus_port,
        });
        Self { place, meet }
    }

    /// Returns the hostname to resolve.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.place.host
    }

    /// Returns whether a client is waiting for the result in `CLUSTER MEET`. If not, this is a
    /// background lookup, which the control plane will request again later.
    #[must_use]
    pub const fn is_awaited(&self) -> bool {
        self.meet.is_some()
    }
}

/// Returns whether `text` can be a hostname. Text whose last dot-separated label is numeric is
/// rejected, because it is an IP address or a mistyped one.
pub(super) fn is_hostname(text: &str) -> bool {
    let known = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let last = text.trim_end_matches('.').rsplit('.').next().unwrap_or("");
    let number = last.bytes().all(|byte| byte.is_ascii_digit());
    text.len() < 256 && !number && text.bytes().all(known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_hostname_accepts_names_and_rejects_valid_or_mistyped_ip_addresses() {
        for name in ["db1", "db1.example.", "shoal_1", "a.b-c", "localhost"] {
            assert!(is_hostname(name), "{name}");
        }
        for text in [
            "",
            ".",
            "1",
            "10.0.0.1",
            "10.0.0.256",
            "1.2.3",
            "::1",
            "a b",
            "a:1",
            "ä",
        ] {
            assert!(!is_hostname(text), "{text}");
        }
    }
}
