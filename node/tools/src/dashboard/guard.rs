//! Who may use the dashboard. It asks and commands the cluster with the operator's password, so that no page of another site may act
//! through a browser that can reach it.
//!
//! - A site whose name was made to lead here (DNS rebinding) gives itself away by the `Host` that the browser sends.
//! - Whatever changes something needs an `Origin` that is ours, and a token that only our page knows.
//! - Where others than the people of this machine can reach it, or where a password opens the cluster, even reading needs the token.

use std::net::IpAddr;

use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use sha2::{Digest, Sha256};

/// The header in which our page sends the token.
const TOKEN: &str = "x-shoal-token";

/// Why a request is refused.
type Refusal = (StatusCode, &'static str);

/// See the module.
#[derive(Debug)]
pub(super) struct Guard {
    token: String,
    /// Whether only this machine can connect.
    local: bool,
    /// Whether reading needs the token.
    secret: bool,
}

impl Guard {
    /// For a server at this address; `secret` if the cluster has a password that others may not know.
    ///
    /// # Errors
    /// There is no randomness to make a token of.
    pub(super) fn new(listens: IpAddr, secret: bool) -> Result<Self, String> {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes)
            .map_err(|error| format!("cannot generate the dashboard's token: {error}"))?;
        let local = listens.is_loopback();
        Ok(Self {
            token: bytes.iter().map(|byte| format!("{byte:02x}")).collect(),
            local,
            secret: secret || !local,
        })
    }

    pub(super) fn token(&self) -> &str {
        &self.token
    }

    /// What stands behind the address that is printed.
    pub(super) fn query(&self) -> String {
        match self.secret {
            true => format!("?token={}", self.token),
            false => String::new(),
        }
    }

    /// Whether a request is answered.
    ///
    /// # Errors
    /// Why not, for the browser.
    pub(super) fn check(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(), Refusal> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let host = header(HOST.as_str()).unwrap_or_default();
        if self.local && !is_this_machine(host) {
            return Err((
                StatusCode::FORBIDDEN,
                "This dashboard is at localhost, and not at the name that you asked for",
            ));
        }
        let in_query = uri.query().unwrap_or_default().split('&');
        let in_query = in_query
            .filter_map(|pair| pair.strip_prefix("token="))
            .next();
        let shown = header(TOKEN).or(in_query).unwrap_or_default();
        let reads = [Method::GET, Method::HEAD].contains(method);
        if reads {
            return match !self.secret || self.knows(shown) {
                true => Ok(()),
                false => Err((
                    StatusCode::UNAUTHORIZED,
                    "Open the whole address that was printed, with its token",
                )),
            };
        }
        // The browser says from which site it comes; programs that are none need not lie.
        let origin = header(ORIGIN.as_str()).and_then(|origin| origin.split_once("://"));
        if !origin.is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(host)) {
            return Err((
                StatusCode::FORBIDDEN,
                "Only the dashboard's own page may do this",
            ));
        }
        // Not in the address, which others may see.
        if !self.knows(header(TOKEN).unwrap_or_default()) {
            return Err((
                StatusCode::UNAUTHORIZED,
                "The dashboard was started again: load the page anew",
            ));
        }
        Ok(())
    }

    /// Digests are compared, so that the time it takes says nothing about the token.
    fn knows(&self, shown: &str) -> bool {
        Sha256::digest(shown) == Sha256::digest(&self.token)
    }
}

/// Whether a body is said to be of this type, which no form of another site can send.
pub(super) fn has_type(headers: &HeaderMap, wanted: &str) -> bool {
    let value = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let value = value.and_then(|value| value.split(';').next());
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case(wanted))
}

/// `localhost:7980`, `127.0.0.1`, `[::1]:7980`. The port may be that of a tunnel.
fn is_this_machine(host: &str) -> bool {
    let name = match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    };
    let loopback = name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    loopback || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderValue;

    use super::*;

    fn check(
        guard: &Guard,
        method: Method,
        uri: &str,
        headers: &[(&'static str, &str)],
    ) -> Result<(), u16> {
        let headers = headers
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_str(value).unwrap()));
        let result = guard.check(&method, &uri.parse().unwrap(), &headers.collect());
        result.map_err(|(status, _)| status.as_u16())
    }

    #[test]
    fn names_that_lead_here_are_not_enough() {
        let guard = Guard::new("127.0.0.1".parse().unwrap(), false).unwrap();
        for (host, answer) in [
            ("localhost:7980", Ok(())),
            ("LOCALHOST", Ok(())),
            ("127.0.0.1:7980", Ok(())),
            ("[::1]:7980", Ok(())),
            ("evil.example:7980", Err(403)),
            ("127.0.0.1.evil.example", Err(403)),
            ("localhost.evil.example:7980", Err(403)),
            ("10.0.0.1:7980", Err(403)),
            ("", Err(403)),
        ] {
            assert_eq!(
                check(&guard, Method::GET, "/", &[("host", host)]),
                answer,
                "{host}"
            );
        }
    }

    #[test]
    fn only_our_page_may_act() {
        let guard = Guard::new("127.0.0.1".parse().unwrap(), false).unwrap();
        let (host, token) = (("host", "localhost:7980"), guard.token().to_owned());
        let post = |more: &[(&'static str, &str)]| {
            check(&guard, Method::POST, "/act", &[&[host], more].concat())
        };
        let (ours, token) = (
            ("origin", "http://localhost:7980"),
            ("x-shoal-token", &*token),
        );
        assert_eq!(post(&[ours, token]), Ok(()));
        assert_eq!(post(&[ours]), Err(401));
        assert_eq!(post(&[ours, ("x-shoal-token", "x")]), Err(401));
        assert_eq!(post(&[token]), Err(403));
        for origin in ["http://evil.example", "null", "http://localhost:8080"] {
            assert_eq!(post(&[("origin", origin), token]), Err(403), "{origin}");
        }
        let by_address = format!("/act?token={}", token.1);
        assert_eq!(
            check(&guard, Method::POST, &by_address, &[host, ours]),
            Err(401)
        );
    }

    #[test]
    fn reading_needs_a_token_where_others_can_connect_or_a_password_is_used() {
        for (address, secret) in [("10.0.0.1", false), ("0.0.0.0", false), ("127.0.0.1", true)] {
            let guard = Guard::new(address.parse().unwrap(), secret).unwrap();
            let host = [("host", "127.0.0.1:7980")];
            assert_eq!(check(&guard, Method::GET, "/feed", &host), Err(401));
            assert_eq!(check(&guard, Method::GET, "/feed?token=1", &host), Err(401));
            let with_token = format!("/{}", guard.query());
            assert_eq!(check(&guard, Method::GET, &with_token, &host), Ok(()));
        }
        let guard = Guard::new("127.0.0.1".parse().unwrap(), false).unwrap();
        assert_eq!(guard.query(), "");
    }
}
