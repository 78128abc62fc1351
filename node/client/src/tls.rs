//! TLS settings, and connections that use them.

use std::io;
use std::sync::Arc;

use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::{CryptoProvider, ring};
use tokio_rustls::rustls::pki_types::pem::PemObject;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use tokio_rustls::rustls::{self, CertificateError, ClientConfig, RootCertStore};

use crate::Error;
use crate::connector::Connector;

/// The TLS settings of a [`Builder`](crate::Builder). Certificates and keys are in PEM format.
#[derive(Default)]
pub(crate) struct Tls {
    pub(crate) roots: Option<Vec<u8>>,
    /// The client's certificate chain and its key.
    pub(crate) identity: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) server_name: Option<String>,
}

impl Tls {
    /// Returns a connector that performs a handshake on each connection of `inner`.
    pub(crate) fn wrap(self, inner: Connector) -> Result<Connector, Error> {
        let tls = TlsConnector::from(Arc::new(self.client_config()?));
        let server_name = self.server_name;
        Ok(Connector::new(move |address| {
            let name = server_name.as_ref().unwrap_or(&address.host).clone();
            let (tls, connecting) = (tls.clone(), inner.connect(address));
            async move {
                let name = ServerName::try_from(name).map_err(io::Error::other)?;
                let stream = tls.connect(name, connecting.await?).await;
                stream.map_err(describe)
            }
        }))
    }

    fn client_config(&self) -> Result<ClientConfig, Error> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.roots {
            Some(pem) => certificates(pem, "root certificates")?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err(Error::config(
                "there is no usable root certificate; pass one to `Builder::root_certificates`",
            ));
        }
        // `ClientConfig::builder` would panic if the program has two providers and no default.
        let provider = CryptoProvider::get_default().cloned();
        #[expect(deprecated, reason = "ring lacks only post-quantum algorithms")]
        let provider = provider.unwrap_or_else(|| Arc::new(ring::default_provider()));
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(Error::config)?
            .with_root_certificates(roots);
        let Some((chain, key)) = &self.identity else {
            return Ok(builder.with_no_client_auth());
        };
        // The parser's message can quote a line of the key.
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|_| Error::config("the client key is not an unencrypted key in PEM format"))?;
        builder
            .with_client_auth_cert(certificates(chain, "client certificate")?, key)
            .map_err(|error| Error::config(format!("invalid client certificate or key: {error}")))
    }
}

fn describe(error: io::Error) -> io::Error {
    use CertificateError::{NotValidForName, NotValidForNameContext};
    let advice = match error.get_ref().and_then(|inner| inner.downcast_ref()) {
        Some(rustls::Error::InvalidCertificate(
            NotValidForName | NotValidForNameContext { .. },
        )) => "; to expect one name from all nodes, use `Builder::server_name`",
        _ => "",
    };
    io::Error::other(format!("TLS handshake failed: {error}{advice}"))
}

fn certificates(pem: &[u8], name: &str) -> Result<Vec<CertificateDer<'static>>, Error> {
    let parsed: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let parsed = parsed.ok().filter(|certificates| !certificates.is_empty());
    parsed.ok_or_else(|| Error::config(format!("invalid {name}: expected the text of a PEM file")))
}
