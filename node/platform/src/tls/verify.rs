//! Which certificates we trust: those that our authority has signed, under whatever name, and its own.
//!
//! Nodes know each other by addresses that come and go, so Redis compares no names either: the authority given by
//! `tls-ca-cert-file` is the cluster's own, and signs for nothing else.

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

use super::reasons::webpki_error;

/// The authorities that the options name.
#[derive(Clone, Debug)]
pub(super) struct Authorities {
    /// What their signatures are checked with.
    pub(super) roots: Arc<RootCertStore>,
    /// The same, whole.
    pub(super) certificates: Arc<[CertificateDer<'static>]>,
}

impl Authorities {
    /// Whether a certificate was refused only because it is an authority's, and it is one of ours, byte for byte. That is
    /// what `openssl req -x509` makes: one certificate that is everything. Its time was in order: it is looked at before.
    fn vouch_for(&self, certificate: &CertificateDer<'_>, refusal: &Error) -> bool {
        webpki_error(refusal) == Some(&webpki::Error::CaUsedAsEndEntity)
            && self.certificates.iter().any(|own| own == certificate)
    }
}

/// Checks everything but the name of a server that we dial.
#[derive(Debug)]
pub(super) struct AnyName {
    pub(super) webpki: Arc<WebPkiServerVerifier>,
    pub(super) authorities: Authorities,
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verified = self.webpki.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        match verified {
            // The name is looked at last: all else was in order.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) => Ok(ServerCertVerified::assertion()),
            Err(error) if self.authorities.vouch_for(end_entity, &error) => {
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

/// Checks clients and peers that come to us.
#[derive(Debug)]
pub(super) struct Visitors {
    pub(super) webpki: Arc<dyn ClientCertVerifier>,
    pub(super) authorities: Authorities,
}

impl ClientCertVerifier for Visitors {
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
            Err(error) if self.authorities.vouch_for(end_entity, &error) => {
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
