//! Certificates in PEM files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio_rustls::rustls::RootCertStore;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::reasons;
use super::verify::Authorities;
use crate::system_text;

/// A certificate and those between it and its authority, in the order of the file.
pub(super) fn chain(path: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    let failed = |reason: String| format!("Failed to load certificate: {path}: {reason}");
    let bytes = std::fs::read(path).map_err(|error| failed(system_text(&error)))?;
    let chain: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&bytes).collect();
    match chain {
        Ok(chain) if chain.is_empty() => Err(failed("no certificate in it".into())),
        Ok(chain) if chain.iter().any(is_version_1) => Err(failed(reasons::VERSION_1.into())),
        Ok(chain) => Ok(chain),
        Err(error) => Err(failed(error.to_string())),
    }
}

/// Version 1 knows no extensions, so that such a certificate cannot say whether it may sign others.
fn is_version_1(certificate: &CertificateDer<'_>) -> bool {
    let parsed = webpki::EndEntityCert::try_from(certificate);
    parsed.is_err_and(|error| error == webpki::Error::UnsupportedCertVersion)
}

/// The authorities in a file, and in the files of a directory.
pub(super) fn authorities(
    file: Option<&str>,
    directory: Option<&str>,
) -> Result<Authorities, String> {
    let failed =
        |reason: &str| format!("Failed to configure CA certificate(s) file/directory: {reason}");
    let mut certificates: Vec<CertificateDer<'static>> = Vec::new();
    let mut paths: Vec<PathBuf> = file.map(PathBuf::from).into_iter().collect();
    if let Some(directory) = directory {
        let entries = std::fs::read_dir(directory).map_err(|error| failed(&system_text(&error)))?;
        paths.extend(entries.flatten().map(|entry| entry.path()));
    }
    for path in &paths {
        // A directory holds other things too; what the option names must be readable.
        let optional = Some(path.as_path()) != file.map(Path::new);
        match std::fs::read(path) {
            Ok(bytes) => {
                certificates.extend(CertificateDer::pem_slice_iter(&bytes).flatten());
            }
            Err(_) if optional => {}
            Err(error) => return Err(failed(&system_text(&error))),
        }
    }
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    match roots.is_empty() {
        true => Err(failed("no certificate found")),
        false => Ok(Authorities {
            roots: Arc::new(roots),
            certificates: certificates.into(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    /// Made by `openssl x509 -req` without further options.
    const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIIBHjCBxgIUaQ1OBCnDCRGOR+5BFCCU7Zdmwd8wCgYIKoZIzj0EAwIwFDESMBAG
A1UEAwwJYXV0aG9yaXR5MCAXDTI2MTIyMTE2NDQ1NFoYDzIxMjYxMTI3MTY0NDU0
WjAPMQ0wCwYDVQQDDARub2RlMFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEWUKy
LowGHB1jkgv9+Lf64Bf5xzXGLhEezTZr99sjQ5n5ZENE9lRoQNehHykk1aOqH8b/
wyqkDaeAGOTsKWJPBzAKBggqhkjOPQQDAgNHADBEAiBiu1Sqzs179QBxjNpXr1h2
+ahGATtobHpFib5xjLkquQIgcZeUKhV1Gl7tJDJmUV59mHdSZQqcigTxkDRQmQJT
9N8=
-----END CERTIFICATE-----
";

    fn file(text: &str) -> tempfile::NamedTempFile {
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file
    }

    #[test]
    fn a_certificate_of_version_1_is_explained() {
        let file = file(VERSION_1);
        let path = file.path().to_str().unwrap();
        let error = chain(path).unwrap_err();
        let begin =
            format!("Failed to load certificate: {path}: it is an X.509 certificate of version 1");
        assert!(error.starts_with(&begin), "{error}");
        assert!(error.contains("-extfile"), "{error}");
    }

    #[test]
    fn what_is_not_there_or_empty_is_named() {
        assert_eq!(
            chain("/nowhere/node.crt").unwrap_err(),
            "Failed to load certificate: /nowhere/node.crt: No such file or directory"
        );
        let empty = file("nothing\n");
        let path = empty.path().to_str().unwrap();
        assert!(chain(path).unwrap_err().ends_with("no certificate in it"));
        let error = authorities(Some(path), None).unwrap_err();
        assert!(error.ends_with("no certificate found"), "{error}");
    }
}
