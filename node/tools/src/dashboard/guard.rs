//! Access control. The dashboard uses the operator's credentials, so other websites must not be
//! able to send it requests through a browser.
//!
//! - Checking the `Host` header prevents DNS rebinding.
//! - Requests that change state need a matching `Origin` and a token that is embedded in the page.
//! - Reads also need the token if the listener is not on loopback or the cluster needs credentials.

use std::net::IpAddr;

use axum::http::header::{CONTENT_TYPE, HOST, ORIGIN};
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use sha2::{Digest, Sha256};

const TOKEN: &str = "x-shoal-token";

/// The HTTP status and body of the response to a rejected request.
type Rejection = (StatusCode, &'static str);

pub(super) struct Guard {
    token: String,
    /// Whether the dashboard listens on a loopback address, so that only this machine can connect.
    local: bool,
    /// Whether read-only requests also need the access token.
    secret: bool,
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        // Keep the token out of logs.
        f.debug_struct("Guard")
            .field("local", &self.local)
            .finish_non_exhaustive()
    }
}

impl Guard {
    /// Creates the access control for a dashboard that listens on the address `listens`, and
    /// generates its access token.
    ///
    /// If `secret` is set, read-only requests also need the token. Set it if the cluster requires
    /// credentials.
    ///
    /// # Errors
    /// Fails if the system cannot provide random bytes for the token.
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

    /// Returns the `?token=...` suffix for the dashboard URL that is printed at startup. Returns an
    /// empty string if read-only requests need no token.
    pub(super) fn query(&self) -> String {
        if self.secret {
            format!("?token={}", self.token)
        } else {
            String::new()
        }
    }

    /// Checks whether a request is allowed.
    ///
    /// # Errors
    /// Returns the response to send if the request is rejected.
    pub(super) fn check(
        &self,
        method: &Method,
        uri: &Uri,
        headers: &HeaderMap,
    ) -> Result<(), Rejection> {
        let header = |name: &str| headers.get(name)?.to_str().ok();
        let host = header(HOST.as_str()).unwrap_or_default();
        if self.local && !is_loopback_host(host) {
            return Err((
                StatusCode::FORBIDDEN,
                "Host name not allowed. Open this dashboard at localhost or a loopback address",
            ));
        }
        let in_query = uri.query().unwrap_or_default().split('&');
        let in_query = in_query
            .filter_map(|pair| pair.strip_prefix("token="))
            .next();
        let presented = header(TOKEN).or(in_query).unwrap_or_default();
        let reads = [Method::GET, Method::HEAD].contains(method);
        if reads {
            return if !self.secret || self.is_valid_token(presented) {
                Ok(())
            } else {
                Err((
                    StatusCode::UNAUTHORIZED,
                    "Missing or invalid token. Open the full URL that was printed at startup",
                ))
            };
        }
        // Reject cross-site requests (CSRF) by checking the `Origin` header. This is sufficient
        // because such requests come from a browser, and a browser does not let a web page forge
        // the header.
        let origin = header(ORIGIN.as_str()).and_then(|origin| origin.split_once("://"));
        if !origin.is_some_and(|(_, origin)| origin.eq_ignore_ascii_case(host)) {
            return Err((
                StatusCode::FORBIDDEN,
                "Cross-origin requests are not allowed",
            ));
        }
        // Accept the token only from the header, because URLs can leak.
        if !self.is_valid_token(header(TOKEN).unwrap_or_default()) {
            return Err((
                StatusCode::UNAUTHORIZED,
                "Missing or invalid token. If the dashboard was restarted, reload the page",
            ));
        }
        Ok(())
    }

    /// Returns whether `presented` is the dashboard's access token. Compares SHA-256 digests, so
    /// that the time the comparison takes reveals nothing about the token.
    fn is_valid_token(&self, presented: &str) -> bool {
        Sha256::digest(presented) == Sha256::digest(&self.token)
    }
}

/// Returns `true` if the request's `Content-Type` is `wanted`. Requiring JSON helps prevent CSRF,
/// because an HTML form on another site cannot send that content type.
pub(super) fn has_type(headers: &HeaderMap, wanted: &str) -> bool {
    let value = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok());
    let value = value.and_then(|value| value.split(';').next());
    value.is_some_and(|value| value.trim().eq_ignore_ascii_case(wanted))
}

/// Returns `true` for a loopback host, such as `localhost:7980`, `127.0.0.1` or `[::1]:7980`. The
/// port is ignored, because a tunnel may change it.
fn is_loopback_host(host: &str) -> bool {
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
    fn loopback_listener_rejects_non_loopback_host_header() {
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
    fn post_requires_same_origin_and_token_header() {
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
    fn get_requires_token_on_public_listener_or_with_password() {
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
