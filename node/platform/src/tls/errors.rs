//! Translates rustls errors into messages that an operator can act on.

use std::io;

use tokio_rustls::rustls::pki_types::pem;
use tokio_rustls::rustls::{AlertDescription, CertificateError, Error, InconsistentKeys};

use crate::error_text;

/// The error message for an X.509 version 1 certificate, including the fix.
pub(super) const VERSION_1: &str = "it is an X.509 version 1 certificate, but version 3 is \
    required: sign it again with `openssl x509 -req -extfile FILE ...`, where FILE contains the \
    line basicConstraints=CA:FALSE";

/// Describes an invalid PEM file. Some of the parser's own messages quote a line, which is the whole
/// private key if the file has lost its line breaks.
pub(super) fn describe_pem(error: &pem::Error) -> String {
    match error {
        pem::Error::NoItemsFound => error.to_string(),
        _ => "the file is not valid PEM. Check its line breaks, and that it is complete".into(),
    }
}

/// Returns the underlying webpki error, if there is one.
pub(super) fn webpki_error(error: &Error) -> Option<&webpki::Error> {
    match error {
        Error::InvalidCertificate(CertificateError::Other(other)) => other.0.downcast_ref(),
        _ => None,
    }
}

pub(super) fn describe_key_error(error: &Error) -> String {
    match error {
        Error::InconsistentKeys(InconsistentKeys::KeyMismatch) => {
            "the key does not match the certificate".into()
        }
        // rustls reports an unsupported key type only as a general error with a message.
        Error::General(_) => "unsupported key type: use RSA with at least 2048 bits, P-256, \
            P-384, P-521 or Ed25519"
            .into(),
        _ => error.to_string(),
    }
}

/// Returns `true` if the peer closed the connection, as a peer without TLS typically does.
pub fn is_hang_up(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset
    )
}

/// Describes a handshake error on an outgoing connection.
pub(super) fn describe_connect_error(error: &io::Error) -> String {
    if is_hang_up(error) {
        return "the peer closed the connection during the TLS handshake (check tls-cluster, \
                tls-replication and tls-port on both nodes)"
            .into();
    }
    describe_io_error(error)
}

pub(super) fn describe_io_error(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    inner.map_or_else(|| error_text(error), describe_handshake_error)
}

fn describe_handshake_error(error: &Error) -> String {
    let rejected = "the peer rejected our certificate (tls-cert-file, tls-client-cert-file)";
    let reason = match error {
        Error::InvalidCertificate(reason) => match (reason, webpki_error(error)) {
            (_, Some(webpki::Error::UnsupportedCertVersion)) => VERSION_1,
            (_, Some(webpki::Error::CaUsedAsEndEntity)) => {
                "it is a CA certificate, but not a trusted one (tls-ca-cert-file, tls-ca-cert-dir)"
            }
            (CertificateError::UnsupportedSignatureAlgorithmContext { .. }, _) => {
                "its signature algorithm is weak or unsupported, such as SHA-1: sign it again \
                 with `openssl x509 -req -sha256 ...`"
            }
            (CertificateError::UnknownIssuer, _) => {
                "it is not signed by a trusted CA (tls-ca-cert-file, tls-ca-cert-dir)"
            }
            _ => return error.to_string(),
        },
        Error::NoCertificatesPresented => return "the peer sent no certificate".into(),
        Error::AlertReceived(
            AlertDescription::UnknownCA
            | AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateExpired
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateRequired,
        ) => return format!("{rejected}: {error}"),
        _ => return error.to_string(),
    };
    format!("the peer's certificate was rejected: {reason}")
}
