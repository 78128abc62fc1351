//! Selects the HTTP proxy for a URL, from the environment variables that curl and Python read.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// A proxy, and the variable that names it.
pub(super) struct Selection {
    pub(super) proxy: Proxy,
    variable: String,
}

impl Selection {
    /// Returns the proxy for `url`, given a function that reads a variable. Fails if that proxy is
    /// unusable, because a direct connection may not be wanted.
    pub(super) fn for_url(
        url: &Uri,
        read: impl Fn(&str) -> Option<String>,
    ) -> Result<Option<Self>, String> {
        let find = |prefix: &str| {
            let lowercase = format!("{prefix}_proxy");
            let uppercase = lowercase.to_ascii_uppercase();
            let mut names = [lowercase, uppercase].into_iter();
            names.find_map(|name| read(&name).map(|value| (name, value)))
        };
        let scheme = url.scheme_str().unwrap_or("https");
        let port = (url.port_u16()).unwrap_or(if scheme == "http" { 80 } else { 443 });
        let host = url.host().unwrap_or_default();
        let is_exempt = find("no").is_some_and(|(_, list)| {
            let mut entries = list.split([',', ' ']);
            entries.any(|entry| exempts(entry, host, port))
        });
        let Some((variable, value)) = find(scheme).or_else(|| find("all")).filter(|_| !is_exempt)
        else {
            return Ok(None);
        };
        match Proxy::new(&value) {
            Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => {
                Ok(Some(Self { proxy, variable }))
            }
            // The value can contain a password.
            _ => Err(format!(
                "{variable} is not the URL of an http:// or https:// proxy. Correct it, or add \
                 {host} to NO_PROXY"
            )),
        }
    }

    /// Describes the proxy without its login.
    pub(super) fn describe(&self) -> String {
        let Self { proxy, variable } = self;
        // A password with an unescaped delimiter ends the authority, and would pass for the address.
        match proxy
            .uri()
            .path_and_query()
            .is_some_and(|rest| rest.as_str().contains('@'))
        {
            true => format!("the proxy from {variable}"),
            false => format!(
                "the proxy {}:{} from {variable}",
                proxy.host(),
                proxy.port()
            ),
        }
    }
}

/// Returns whether an `entry` of `NO_PROXY` covers a host.
fn exempts(entry: &str, host: &str, port: u16) -> bool {
    let address = |text: &str| text.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    if let Some((network, len)) = entry.split_once('/') {
        return match (address(network), address(host), len.parse()) {
            (Some(network), Some(host), Ok(len)) => common_bits(network, host) >= Some(len),
            _ => false,
        };
    }
    let name = match entry.rsplit_once(':').filter(|_| address(entry).is_none()) {
        Some((name, only)) if only.parse() == Ok(port) => name,
        Some(_) => return false,
        None => entry,
    };
    if name == "*" {
        return true;
    } else if let Some(host) = address(host) {
        return address(name) == Some(host);
    }
    let dotted = |name: &str| format!(".{}", name.trim_matches(['*', '.']).to_ascii_lowercase());
    dotted(host).ends_with(&dotted(name))
}

/// Returns the length of the common prefix of two addresses of the same family.
fn common_bits(one: IpAddr, other: IpAddr) -> Option<u32> {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => {
            Some((one.to_bits() ^ other.to_bits()).leading_zeros())
        }
        (IpAddr::V6(one), IpAddr::V6(other)) => {
            Some((one.to_bits() ^ other.to_bits()).leading_zeros())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_entry_covers_subdomains_ports_and_networks() {
        for (entry, host, is_exempt) in [
            ("corp.example", "minio.CORP.example", true),
            (".corp.example", "corp.example", true),
            ("*.corp.example", "minio.corp.example", true),
            ("corp.example", "notcorp.example", false),
            ("corp.example:9000", "corp.example", true),
            ("corp.example:80", "corp.example", false),
            ("", "corp.example", false),
            ("*", "10.1.2.3", true),
            ("10.0.0.0/8", "10.1.2.3", true),
            ("10.0.0.0/16", "10.1.2.3", false),
            ("2.3", "10.1.2.3", false),
            ("::1", "[::1]", true),
            ("[::1]:9000", "[::1]", true),
        ] {
            assert_eq!(exempts(entry, host, 9000), is_exempt, "{entry} {host}");
        }
    }
}
