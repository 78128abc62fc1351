//! The options of a server.

use std::fmt;
use std::net::IpAddr;
use std::time::Duration;

use shoal_config::options;
use shoal_platform::audit::AuditLog;
#[cfg(feature = "tls")]
use shoal_platform::tokio_rustls::{TlsAcceptor, TlsConnector};
use shoal_proxy::shoal_acl::audit::Selection;
use shoal_proxy::{Address, Order};

/// The options of a [`Server`](crate::Server).
#[derive(Clone)]
#[non_exhaustive]
pub struct Options {
    /// The options of the proxy itself. The server sets its fields `tls` and `is_inside_node`.
    pub proxy: shoal_proxy::Config,
    /// The idle time before the first TCP keepalive probe. Default: 300 seconds.
    pub keepalive: Option<Duration>,
    /// Whether to use io_uring where it is available. Default: `true`.
    pub io_uring: bool,
    /// The source address of connections to nodes.
    pub source: Option<IpAddr>,
    pub(crate) audit_log: Option<AuditLog>,
    /// If set, clients must use TLS.
    #[cfg(feature = "tls")]
    pub acceptor: Option<TlsAcceptor>,
    /// If set, connections to nodes use TLS.
    #[cfg(feature = "tls")]
    pub connector: Option<TlsConnector>,
}

impl Options {
    /// Creates the default options for the cluster of the node `seed`.
    #[must_use]
    pub fn new(seed: Address) -> Self {
        Self {
            proxy: shoal_proxy::Config::new(seed),
            keepalive: Some(Duration::from_secs(300)),
            io_uring: true,
            source: None,
            audit_log: None,
            #[cfg(feature = "tls")]
            acceptor: None,
            #[cfg(feature = "tls")]
            connector: None,
        }
    }

    /// Takes these options from a node's configuration: `proxy-hold-timeout`, `proxy-maxmemory`,
    /// `proxy-multi-key`, `proxy-order`, `proxy-transactions`, `availability-zone`,
    /// `bind-source-addr`, `client-query-buffer-limit`, `io-uring`, `maxclients`, `protected-mode`,
    /// `tcp-keepalive` and `timeout`.
    pub fn apply(&mut self, config: &shoal_config::Config) {
        let size = |value: u64| usize::try_from(value).unwrap_or(usize::MAX);
        let proxy = &mut self.proxy;
        proxy.hold_timeout = config.read(options::PROXY_HOLD_TIMEOUT);
        proxy.max_memory = size(config.read(options::PROXY_MAXMEMORY));
        proxy.order = match config.read(options::PROXY_ORDER) {
            "slot" => Order::Slot,
            _ => Order::Strict,
        };
        proxy.splits_commands = config.read(options::PROXY_MULTI_KEY) == "split";
        proxy.splits_transactions = config.read(options::PROXY_TRANSACTIONS) == "split";
        proxy.idle_timeout = config.read(options::TIMEOUT);
        proxy.zone = config.read(options::AVAILABILITY_ZONE);
        proxy.query_buffer_max = size(config.client_query_buffer_limit());
        proxy.max_clients = size(config.maxclients().into());
        proxy.protected_mode = config.read(options::PROTECTED_MODE);
        self.keepalive = config.tcp_keepalive();
        self.io_uring = config.io_uring();
        self.source = config.bind_source_addr().and_then(|text| text.parse().ok());
    }

    /// Records the clients in `log`, with the `rules` of `audit-commands`. Set `proxy.catalog` first.
    ///
    /// # Errors
    /// Returns a message that names an invalid rule.
    pub fn audit(&mut self, log: AuditLog, rules: &str) -> Result<(), String> {
        self.proxy.audit = Some(Selection::parse(rules, &self.proxy.catalog)?);
        self.audit_log = Some(log);
        Ok(())
    }

    pub(crate) fn proxy_config(&self, is_inside_node: bool) -> shoal_proxy::Config {
        let mut config = self.proxy.clone();
        (config.is_inside_node, config.tls) = (is_inside_node, false);
        #[cfg(feature = "tls")]
        if self.connector.is_some() {
            config.tls = true;
        }
        config
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (f.debug_struct("Options").field("proxy", &self.proxy)).finish_non_exhaustive()
    }
}
