//! The connections to one endpoint, which may lead through a proxy.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use rusty_s3::Method;
use tokio_rustls::rustls::crypto::ring;
use ureq::http::{self, Uri};
use ureq::tls::{RootCerts, TlsConfig};
use ureq::{Agent, Body, ProxyProtocol};

use super::environment::root_certificates;
use super::proxy::Selection;
use super::response::{self, Response};
use super::xml;
use crate::remote::environment;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The longest time without progress. S3 sends spaces while it assembles a multipart upload.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// The limit for a whole request, and the lifetime of its signature.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(900);
/// The number of connections that stay open, which covers the requests that a restore sends ahead.
const CONNECTIONS_MAX: usize = 32;

pub(super) struct Route {
    pub(super) agent: Agent,
    /// The description of the proxy, if there is one.
    proxy: Option<String>,
}

impl Route {
    pub(super) fn to(endpoint: &str) -> Result<Self, String> {
        // The URL can contain a password.
        let invalid = |_| "An AWS_ENDPOINT_URL variable has an invalid URL";
        let url = endpoint.parse::<Uri>().map_err(invalid)?;
        let selection = Selection::for_url(&url, environment)?;
        let proxy = selection.as_ref().map(|selection| selection.proxy.clone());
        let is_plain = url.scheme_str() == Some("http")
            && (proxy.iter()).all(|proxy| proxy.protocol() == ProxyProtocol::Http);
        let roots = match is_plain {
            true => RootCerts::new_with_certs(&[]),
            false => root_certificates()?,
        };
        #[expect(deprecated, reason = "ring lacks only post-quantum algorithms")]
        let tls = TlsConfig::builder()
            .unversioned_rustls_crypto_provider(Arc::new(ring::default_provider()))
            .root_certs(roots);
        let config = Agent::config_builder()
            .proxy(proxy)
            .tls_config(tls.build())
            .http_status_as_error(false)
            .max_redirects(0)
            .max_idle_connections(CONNECTIONS_MAX)
            .max_idle_connections_per_host(CONNECTIONS_MAX)
            .timeout_connect(Some(CONNECT_TIMEOUT))
            .timeout_per_read(Some(IDLE_TIMEOUT))
            .timeout_per_write(Some(IDLE_TIMEOUT))
            .timeout_global(Some(REQUEST_TIMEOUT));
        Ok(Self {
            agent: config.build().new_agent(),
            proxy: selection.as_ref().map(Selection::describe),
        })
    }

    /// Reads the response to a request that [`Self::agent`] has sent to `host`.
    pub(super) fn read(
        &self,
        host: &str,
        sent: Result<http::Response<Body>, ureq::Error>,
    ) -> io::Result<Response> {
        match &self.proxy {
            Some(proxy) => response::read(&format!("{host}, through {proxy}"), sent),
            None => response::read(host, sent),
        }
    }

    /// Like [`response::check`], but names the proxy in an error that it may have caused.
    pub(super) fn check(&self, method: Method, response: Response) -> io::Result<Response> {
        // The errors of a store have a code.
        let is_from_store = || {
            let document = xml::parse(response.body());
            document.is_ok_and(|xml| xml.descendants().any(|node| node.has_tag_name("Code")))
        };
        let status = response.status();
        let proxy = self.proxy.as_ref();
        let Some(proxy) = proxy.filter(|_| !status.is_success() && !is_from_store()) else {
            return response::check(method, response);
        };
        response::check(method, response).map_err(|error| {
            let text =
                format!("HTTP status {status} through {proxy}. Check that proxy and NO_PROXY");
            io::Error::new(error.kind(), text)
        })
    }
}
