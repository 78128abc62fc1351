//! Certificate verification. A peer's certificate is trusted if a configured CA signed it, or if it
//! is itself a configured CA certificate.
//!
//! Like Redis, a node does not check host names, because node addresses change. The CA in
//! `tls-ca-cert-file` is assumed to sign certificates for this cluster only.

use std::sync::Arc;

use tokio_rustls::rustls::client::WebPkiServerVerifier;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::errors::webpki_error;

#[derive(Clone, Debug)]
pub(super) struct Authorities {
    /// The trust anchors for signature verification.
    pub(super) roots: Arc<RootCertStore>,
    /// The complete CA certificates, for comparison with a peer's certificate.
    pub(super) certificates: Arc<[CertificateDer<'static>]>,
}

impl Authorities {
    /// Returns `true` if a peer's `certificate` should be accepted despite the verification
    /// `error`, because it is itself one of the configured CA certificates. This lets all nodes
    /// share one self-signed certificate from `openssl req -x509`.
    ///
    /// Only the error `CaUsedAsEndEntity` is overridden. An expired certificate is still rejected,
    /// because webpki checks the validity period first and reports a different error.
    fn is_configured_ca(&self, certificate: &CertificateDer<'_>, error: &Error) -> bool {
        webpki_error(error) == Some(&webpki::Error::CaUsedAsEndEntity)
            && self.certificates.iter().any(|own| own == certificate)
    }
}

/// A server certificate verifier that accepts other host names than the one that was dialed.
#[derive(Debug)]
pub(super) struct ServerVerifier {
    /// The only other name that is accepted. `None` accepts any name.
    pub(super) other_name: Option<ServerName<'static>>,
    pub(super) webpki: Arc<WebPkiServerVerifier>,
    pub(super) authorities: Authorities,
}

impl ServerCertVerifier for ServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verify = |name: &ServerName<'_>| {
            (self.webpki).verify_server_cert(end_entity, intermediates, name, ocsp_response, now)
        };
        match verify(server_name) {
            // webpki checks the name last, so all other checks have passed.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => match &self.other_name {
                // A certificate that is itself trusted identifies its server without a name.
                Some(name)
                    if !self
                        .authorities
                        .certificates
                        .iter()
                        .any(|own| own == end_entity) =>
                {
                    verify(name)
                }
                _ => Ok(ServerCertVerified::assertion()),
            },
            Err(error) if self.authorities.is_configured_ca(end_entity, &error) => {
                Ok(ServerCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}

/// A certificate verifier for incoming connections from clients and nodes.
#[derive(Debug)]
pub(super) struct ClientVerifier {
    pub(super) webpki: Arc<dyn ClientCertVerifier>,
    pub(super) authorities: Authorities,
}

impl ClientCertVerifier for ClientVerifier {
    fn offer_client_auth(&self) -> bool {
        self.webpki.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.webpki.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.webpki.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .webpki
            .verify_client_cert(end_entity, intermediates, now);
        match verified {
            Err(error) if self.authorities.is_configured_ca(end_entity, &error) => {
                Ok(ClientCertVerified::assertion())
            }
            other => other,
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls12_signature(message, cert, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.webpki.verify_tls13_signature(message, cert, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.webpki.supported_verify_schemes()
    }
}
