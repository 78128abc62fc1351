//! Builds TLS acceptors and connectors from the configured certificates, keys, CAs and ciphers.

use std::fmt;
use std::path::Path;
use std::sync::Arc;

use shoal_config::{Config, TlsAuthClients};
use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::crypto::CryptoProvider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::server::{NoClientAuth, NoServerSessionStorage, WebPkiClientVerifier};
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::certificate::{Certificate, Certificates};
use super::sessions::Sessions;
use super::verify::{Authorities, ClientVerifier, ServerVerifier};
use super::{ciphers, errors, files, keys};

/// The TLS acceptors (server side) and the TLS connector (client side) of a node.
#[derive(Clone)]
#[non_exhaustive]
pub struct Contexts {
    /// The acceptor for clients, which requires a certificate according to `tls-auth-clients`.
    pub clients: TlsAcceptor,
    /// The cluster bus acceptor, which always requires a certificate; `None` without `tls-cluster`.
    pub peers: Option<TlsAcceptor>,
    /// The connector for outgoing connections to other nodes.
    pub connector: TlsConnector,
    /// The serial numbers and validity periods of the certificates in use.
    pub certificates: Certificates,
}

#[derive(Debug)]
struct Identity {
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    /// The path of the key file, for error messages.
    path: String,
}

impl Identity {
    fn load(dir: &Path, cert: &str, key: &str, password: Option<&str>) -> Result<Self, String> {
        let key = resolve(dir, key);
        Ok(Self {
            chain: files::chain(&resolve(dir, cert))?,
            key: keys::load(&key, password)?,
            path: key,
        })
    }

    /// Formats the error message for a private key that rustls rejects.
    fn key_error(path: &str, error: &tokio_rustls::rustls::Error) -> String {
        let reason = errors::describe_key_error(error);
        format!("Failed to load private key: {path}: {reason}")
    }
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self {
            chain: self.chain.clone(),
            key: self.key.clone_key(),
            path: self.path.clone(),
        }
    }
}

/// The settings shared by the server and client configurations.
struct Common {
    provider: Arc<CryptoProvider>,
    versions: Vec<&'static SupportedProtocolVersion>,
    /// The trusted CAs; `None` if none is configured and no peer needs to be verified.
    authorities: Option<Authorities>,
    /// The name that a server's certificate must have, unless it has that of the dialed host. `None`
    /// skips the check of names.
    other_name: Option<ServerName<'static>>,
}

impl fmt::Debug for Contexts {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Contexts").finish_non_exhaustive()
    }
}

impl Contexts {
    /// Loads the files named by the `tls-*` options. Relative paths are resolved against `dir`.
    ///
    /// # Errors
    /// Returns a message for the server log if a file or an option is missing or invalid.
    pub fn load(config: &Config, dir: &Path) -> Result<Self, String> {
        let cert = config
            .tls_cert_file()
            .ok_or("No tls-cert-file configured!")?;
        let key = config.tls_key_file().ok_or("No tls-key-file configured!")?;
        let password = config.tls_key_file_pass();
        let identity = Identity::load(dir, &cert, &key, password.as_deref())?;
        let common = Common::load(config, dir)?;
        let clients = common.server(config, identity.clone(), config.tls_auth_clients())?;
        // Give the cluster bus a separate server configuration with its own session cache. With a
        // shared cache, a client without a certificate could resume its TLS session on the bus
        // port.
        let peers = config
            .tls_cluster()
            .then(|| common.server(config, identity.clone(), TlsAuthClients::Yes))
            .transpose()?;
        let client_identity = client_identity(config, dir)?;
        let leaf = |identity: &Identity| Certificate::parse(identity.chain.first()?);
        let authorities = common
            .authorities
            .iter()
            .flat_map(|it| it.certificates.iter());
        let certificates = Certificates {
            server: leaf(&identity),
            client: client_identity.as_ref().and_then(leaf),
            ca: authorities
                .filter_map(|it| Certificate::parse(it))
                .min_by_key(|it| it.not_after),
        };
        let client = common.client(Some(client_identity.unwrap_or(identity)))?;
        Ok(Self {
            certificates,
            clients: Arc::new(clients).into(),
            peers: peers.map(|peers| Arc::new(peers).into()),
            connector: Arc::new(client).into(),
        })
    }

    /// Creates a TLS connector for outgoing connections, without any acceptors. The connector
    /// presents a client certificate only if `tls-client-cert-file` is set.
    ///
    /// # Errors
    /// Returns a message for the user if a file or an option is missing or invalid.
    pub fn connector(config: &Config) -> Result<TlsConnector, String> {
        let dir = Path::new("");
        let client = Common::load(config, dir)?.client(client_identity(config, dir)?)?;
        Ok(Arc::new(client).into())
    }

    /// Like [`Self::connector`], but a server's certificate must also be valid for the host name
    /// that is connected to, or for `seed`. That is the host from which the client learns the
    /// addresses of the other nodes, which may share its certificate.
    ///
    /// # Errors
    /// Returns a message for the user if a file or an option is missing or invalid.
    pub fn connector_checking_names(config: &Config, seed: &str) -> Result<TlsConnector, String> {
        let dir = Path::new("");
        let mut common = Common::load(config, dir)?;
        let name = ServerName::try_from(seed.to_owned());
        common.other_name = Some(name.map_err(|error| format!("{seed}: {error}"))?);
        Ok(Arc::new(common.client(client_identity(config, dir)?)?).into())
    }
}

/// Loads the separate certificate for outgoing connections, if one is configured.
fn client_identity(config: &Config, dir: &Path) -> Result<Option<Identity>, String> {
    let files = config
        .tls_client_cert_file()
        .zip(config.tls_client_key_file());
    files
        .map(|(cert, key)| {
            let password = config.tls_client_key_file_pass();
            Identity::load(dir, &cert, &key, password.as_deref())
        })
        .transpose()
}

fn resolve(dir: &Path, path: &str) -> String {
    dir.join(path).to_string_lossy().into_owned()
}

impl Common {
    fn load(config: &Config, dir: &Path) -> Result<Self, String> {
        let file = config.tls_ca_cert_file().map(|path| resolve(dir, &path));
        let directory = config.tls_ca_cert_dir().map(|path| resolve(dir, &path));
        let named = file.is_some() || directory.is_some();
        let needed = config.tls_auth_clients() != TlsAuthClients::No
            || config.tls_cluster()
            || config.tls_replication();
        if needed && !named {
            return Err(
                "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when \
                        tls-cluster, tls-replication or tls-auth-clients are enabled!"
                    .into(),
            );
        }
        let authorities = named
            .then(|| files::authorities(file.as_deref(), directory.as_deref()))
            .transpose()?;
        let suites = config.tls_ciphersuites();
        let provider = ciphers::provider(config.tls_ciphers().as_deref(), suites.as_deref())?;
        Ok(Self {
            provider: Arc::new(provider),
            versions: ciphers::versions(config.tls_protocols().as_deref())?,
            authorities,
            other_name: None,
        })
    }

    fn server(
        &self,
        config: &Config,
        Identity { chain, key, path }: Identity,
        wanted: TlsAuthClients,
    ) -> Result<ServerConfig, String> {
        let text = |error: tokio_rustls::rustls::Error| error.to_string();
        let mut server = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .map_err(text)?
            .with_client_cert_verifier(self.client_verifier(wanted)?)
            .with_single_cert(chain, key)
            .map_err(|error| Identity::key_error(&path, &error))?;
        server.ignore_client_order = config.tls_prefer_server_ciphers();
        if config.tls_session_caching() {
            let (size, lifetime) = (
                config.tls_session_cache_size(),
                config.tls_session_cache_timeout(),
            );
            server.session_storage = Arc::new(Sessions::new(size, lifetime));
        } else {
            server.session_storage = Arc::new(NoServerSessionStorage {});
            server.send_tls13_tickets = 0;
        }
        Ok(server)
    }

    /// Returns the certificate verifier for incoming connections.
    fn client_verifier(
        &self,
        wanted: TlsAuthClients,
    ) -> Result<Arc<dyn ClientCertVerifier>, String> {
        let authorities = match &self.authorities {
            Some(authorities) if wanted != TlsAuthClients::No => authorities.clone(),
            _ => return Ok(Arc::new(NoClientAuth)),
        };
        let roots = authorities.roots.clone();
        let mut verifier =
            WebPkiClientVerifier::builder_with_provider(roots, self.provider.clone());
        if wanted == TlsAuthClients::Optional {
            verifier = verifier.allow_unauthenticated();
        }
        let webpki = verifier.build().map_err(|error| error.to_string())?;
        Ok(Arc::new(ClientVerifier {
            webpki,
            authorities,
        }))
    }

    fn client(&self, identity: Option<Identity>) -> Result<ClientConfig, String> {
        let text = |error: tokio_rustls::rustls::Error| error.to_string();
        // If no CA is configured, every handshake with this configuration fails. A node makes no
        // outgoing TLS connections in that case, because `load` requires a CA if `tls-cluster` or
        // `tls-replication` is enabled.
        let authorities = self.authorities.clone();
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&self.versions)
            .map_err(text)?;
        let builder = match authorities {
            Some(authorities) => {
                let provider = self.provider.clone();
                let roots = authorities.roots.clone();
                let webpki = WebPkiServerVerifier::builder_with_provider(roots, provider)
                    .build()
                    .map_err(|error| error.to_string())?;
                let verifier = ServerVerifier {
                    other_name: self.other_name.clone(),
                    webpki,
                    authorities,
                };
                builder
                    .dangerous()
                    .with_custom_certificate_verifier(Arc::new(verifier))
            }
            None => builder.with_root_certificates(RootCertStore::empty()),
        };
        let Some(Identity { chain, key, path }) = identity else {
            return Ok(builder.with_no_client_auth());
        };
        builder
            .with_client_auth_cert(chain, key)
            .map_err(|error| Identity::key_error(&path, &error))
    }
}
