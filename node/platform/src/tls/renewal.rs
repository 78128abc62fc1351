//! Detects and loads renewed certificates, keys and CA certificates.

use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use shoal_config::Config;
use tokio_rustls::rustls::pki_types::CertificateDer;
use tokio_rustls::rustls::pki_types::pem::PemObject;

use super::Contexts;

/// A hash of the contents of all files that the `tls-*` options name.
///
/// Contents are compared instead of modification times, which `cp -p` and package managers keep.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fingerprint([u8; 32]);

impl Fingerprint {
    /// Reads the files, which blocks. An unreadable file counts as empty. Relative paths are
    /// resolved against `dir`.
    #[must_use]
    pub fn read(config: &Config, dir: &Path) -> Self {
        let identities = [
            config.tls_cert_file(),
            config.tls_key_file(),
            config.tls_client_cert_file(),
            config.tls_client_key_file(),
        ];
        let identities = identities.into_iter().flatten().map(|path| dir.join(path));
        let mut hash = Sha256::new();
        for path in identities.chain(ca_files(config, dir)) {
            hash.update(Sha256::digest(std::fs::read(path).unwrap_or_default()));
        }
        Self(hash.finalize().into())
    }
}

impl Contexts {
    /// Loads the files like [`Self::load`], to replace contexts that work. Also rejects a truncated
    /// CA file, and a server or client certificate that is expired or not valid yet.
    ///
    /// # Errors
    /// Returns a message for the server log.
    pub fn load_renewed(config: &Config, dir: &Path) -> Result<Self, String> {
        for path in ca_files(config, dir) {
            let bytes = std::fs::read(&path).unwrap_or_default();
            if CertificateDer::pem_slice_iter(&bytes).any(|item| item.is_err()) {
                let path = path.display();
                return Err(format!(
                    "Failed to load certificate: {path}: it is incomplete"
                ));
            }
        }
        let contexts = Self::load(config, dir)?;
        for (certificate, path) in [
            (&contexts.certificates.server, config.tls_cert_file()),
            (&contexts.certificates.client, config.tls_client_cert_file()),
        ] {
            if let Some((certificate, path)) = certificate.as_ref().zip(path) {
                let validity = certificate.check_validity();
                validity.map_err(|why| format!("Failed to load certificate: {path}: {why}"))?;
            }
        }
        Ok(contexts)
    }
}

/// Returns `tls-ca-cert-file` and the files in `tls-ca-cert-dir`, in a stable order.
fn ca_files(config: &Config, dir: &Path) -> Vec<PathBuf> {
    let entries = config
        .tls_ca_cert_dir()
        .and_then(|path| dir.join(path).read_dir().ok());
    let entries = entries.into_iter().flatten().flatten();
    let mut paths = Vec::from_iter(entries.map(|entry| entry.path()));
    paths.sort();
    paths.extend(config.tls_ca_cert_file().map(|path| dir.join(path)));
    paths
}
