//! The settings of a client, and its first connection.

use std::hash::{BuildHasher, RandomState};
use std::{fmt, io};

use shoal_client::{Address, Cause, Config, Credentials};
use shoal_commands::Catalog;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::connector::Connector;
use crate::engine::Handle;
use crate::login::Provider;
#[cfg(feature = "tls")]
use crate::tls::Tls;
use crate::url::Url;
use crate::{Client, Error};

/// The settings for a [`Client`].
///
/// ```no_run
/// # async fn example() -> Result<(), Box<dyn std::error::Error>> {
/// use shoal_client_tokio::{Builder, Credentials};
///
/// let client = Builder::from_url("rediss://cache.example:7000")?
///     .root_certificates(std::fs::read("ca.crt")?)
///     .configure(|config| {
///         config.credentials = Some(Credentials::user("app", "secret"));
///         config.read_from_replicas = true;
///     })
///     .connect()
///     .await?;
/// # Ok(()) }
/// ```
#[must_use = "a builder does nothing until `connect` is called"]
pub struct Builder {
    config: Config,
    catalog: Catalog,
    detects_mode: bool,
    /// Whether the application has chosen `config.protocol`.
    names_protocol: bool,
    connector: Connector,
    provider: Option<Provider>,
    seed: u64,
    #[cfg(feature = "tls")]
    tls: Option<Tls>,
}

impl Builder {
    /// Starts from a URL of the form `redis://[[user]:password@]host[:port][/database][?options]`,
    /// or from `host:port`. The scheme `rediss` selects TLS, and `valkey` and `valkeys` are aliases.
    /// Write a `%` in a password as `%25`. `unix:///path/to/socket[?options]` names a Unix socket, as
    /// do the schemes `redis+unix` and `valkey+unix`.
    ///
    /// | Option | Meaning |
    /// | --- | --- |
    /// | `node=host:port` | Another node of the cluster to try if the first is down. May be repeated. |
    /// | `db=3` | The database, in place of the one in the path |
    /// | `user=app`, `pass=secret` | The login. `username` and `password` are aliases. Write a `@` as `%40`. With `pass`, `app@host` names the user too. |
    /// | `protocol=2` | RESP2 instead of RESP3, for a server older than Redis 6. `protocol=3` selects RESP3 for [the `redis` crate](crate#the-redis-crate) too. `resp2` and `resp3` are aliases. |
    /// | `cluster=yes`, `cluster=no` | Whether the server is in cluster mode. By default, the client finds out. |
    ///
    /// The other settings are the defaults of [`Config`], except for RESP3 and that the limits per node are
    /// 1,048,576 outstanding requests and 512 MiB. A request that is not written yet is held twice.
    ///
    /// # Errors
    /// Fails if the URL is invalid.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        let mut url = Url::parse(url)?;
        (url.config.max_requests, url.config.max_request_bytes) = (1 << 20, 512 << 20);
        #[cfg(not(feature = "tls"))]
        if url.uses_tls {
            return Err(Error::config(
                "TLS needs the feature `tls` of shoal-client-tokio",
            ));
        }
        let connector = match url.uses_unix_socket {
            true => Connector::unix(url.config.seed_node.clone())?,
            false => Connector::tcp(),
        };
        Ok(Self {
            connector,
            detects_mode: url.detects_mode,
            names_protocol: url.names_protocol,
            #[cfg(feature = "tls")]
            tls: url.uses_tls.then(Tls::default),
            ..Self::new(url.config)
        })
    }

    /// Starts from `config`, without TLS. The client ignores [`Config::ordered_replies`] and
    /// [`Config::limits_per_node`], because it always keeps nodes independent of each other.
    pub fn new(config: Config) -> Self {
        Self {
            config,
            catalog: Catalog::default(),
            detects_mode: false,
            names_protocol: true,
            connector: Connector::tcp(),
            provider: None,
            seed: RandomState::new().hash_one(()),
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Changes the settings, such as the login, the timeouts and the limits.
    pub fn configure(mut self, change: impl FnOnce(&mut Config)) -> Self {
        change(&mut self.config);
        self
    }

    /// Calls `provide` for the login of each new connection, instead of using fixed credentials. A
    /// password or a token can then change while the client runs. An open connection keeps its
    /// login until [`Client::reconnect`] or [`Config::max_connection_age`] replaces it.
    ///
    /// If `provide` fails or a node refuses the login, requests are retried as after any failure to
    /// connect, and subscriptions are restored once a login succeeds. Each attempt calls `provide`
    /// within [`Config::connect_timeout`], so it should cache whatever is slow to fetch.
    pub fn credentials_provider<F>(
        mut self,
        provide: impl Fn() -> F + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = io::Result<Credentials>> + Send + 'static,
    {
        self.provider = Some(Provider::new(provide));
        self
    }

    /// Sets the commands that the client knows, such as those of the nodes' extensions. The default
    /// is the built-in commands.
    ///
    /// An unknown command is sent to the primary that owns its first argument, and counts as a
    /// write, unless it is a read of the bundled JSON and Bloom extensions that starts with a key.
    pub fn catalog(mut self, catalog: Catalog) -> Self {
        self.catalog = catalog;
        self
    }

    /// Enables TLS, and trusts the certificates in a PEM file instead of those of the system.
    #[cfg(feature = "tls")]
    pub fn root_certificates(mut self, pem: impl Into<Vec<u8>>) -> Self {
        self.tls.get_or_insert_default().roots = Some(pem.into());
        self
    }

    /// Enables TLS, and presents a certificate. Both arguments are the contents of PEM files.
    #[cfg(feature = "tls")]
    pub fn client_certificate(
        mut self,
        chain: impl Into<Vec<u8>>,
        key: impl Into<Vec<u8>>,
    ) -> Self {
        self.tls.get_or_insert_default().identity = Some((chain.into(), key.into()));
        self
    }

    /// Enables TLS, and requires `name` in the certificate of every node. By default, a certificate
    /// must contain the host that the cluster announces for the node, which is often an IP address.
    #[cfg(feature = "tls")]
    pub fn server_name(mut self, name: impl Into<String>) -> Self {
        self.tls.get_or_insert_default().server_name = Some(name.into());
        self
    }

    /// Opens connections with `connect` instead of TCP, for example to use a tunnel,
    /// another TLS library or a simulator. If TLS is enabled, it runs on top of these connections.
    pub fn connector<F, S>(mut self, connect: impl Fn(Address) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = io::Result<S>> + Send + 'static,
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        self.connector = Connector::new(connect);
        self
    }

    /// Fixes the random retry times and the choice of replicas, for a reproducible simulation.
    pub const fn random_seed(mut self, seed: u64) -> Self {
        self.seed = seed;
        self
    }

    /// Connects, and loads the slot map. The client's tasks run on the current tokio runtime, which
    /// needs I/O and timers.
    ///
    /// # Errors
    /// Fails if the TLS settings are invalid, or if no node accepts the connection and the login.
    /// A node that is loading its data or running a long script does not.
    pub async fn connect(self) -> Result<Client, Error> {
        let (mut config, connector) = (self.config, self.connector);
        #[cfg(feature = "tls")]
        let connector = match self.tls {
            Some(tls) => tls.wrap(connector)?,
            None => connector,
        };
        config.credentials.take_if(|_| self.provider.is_some());
        let connector = match self.provider {
            Some(provider) => provider.wrap(connector),
            None => connector,
        };
        loop {
            let catalog = self.catalog.clone();
            match Handle::connect(config.clone(), catalog, connector.clone(), self.seed).await {
                Ok(handle) => return Ok(Client::new(handle, self.names_protocol)),
                Err(cause) => {
                    let may_switch = self.detects_mode && !config.standalone;
                    let Some(node) = standalone_server(&cause).filter(|_| may_switch) else {
                        return Err(Error::unreachable(&cause));
                    };
                    // Separate servers cannot replace each other.
                    if !config.extra_seed_nodes.is_empty() {
                        let reason = "is not in cluster mode, so the URL must name only one node";
                        return Err(Error::config(format!("{node} {reason}")));
                    }
                    config.standalone = true;
                }
            }
        }
    }
}

/// Returns the server whose error shows that it is not in cluster mode.
fn standalone_server(cause: &Cause) -> Option<&Address> {
    match cause {
        Cause::Rejected(node, text) if text.starts_with("ERR unknown command") => Some(node),
        // In the handshake, the error is the reply to READONLY.
        Cause::Rejected(node, text) | Cause::Handshake(node, text) => {
            text.contains("cluster support disabled").then_some(node)
        }
        _ => None,
    }
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("config", &self.config)
            .finish_non_exhaustive()
    }
}
