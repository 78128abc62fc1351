//! The TLS configuration of a client, which follows renewals of its files.

use std::os::unix::fs::MetadataExt;
use std::sync::{Mutex, PoisonError};
use std::time::SystemTime;

use shoal_config::{Config, SetContext};
use shoal_platform::tls::Contexts;
use tokio_rustls::TlsConnector;

/// The inode, the size and the modification time of a file.
type Stamp = Option<(u64, u64, SystemTime)>;

pub(super) struct Certificates {
    files: Files,
    loaded: Mutex<(Vec<Stamp>, TlsConnector)>,
}

pub(super) struct Files {
    /// The option of a node that would name each file, and the path.
    pub(super) paths: Vec<(&'static str, String)>,
    /// The host that the user has named. A server's certificate must be valid for it, or for that
    /// server's own address. `None` accepts any name.
    pub(super) seed: Option<String>,
}

impl Certificates {
    pub(super) fn load(files: Files) -> Result<Self, String> {
        let loaded = Mutex::new((files.stamps(), files.read()?));
        Ok(Self { files, loaded })
    }

    /// Returns the connector for a new connection. While the files are invalid, as in the middle of
    /// a renewal, their last valid content applies.
    pub(super) fn connector(&self) -> TlsConnector {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let stamps = self.files.stamps();
        if stamps != loaded.0
            && let Ok(connector) = self.files.read()
        {
            *loaded = (stamps, connector);
        }
        loaded.1.clone()
    }
}

impl Files {
    fn stamps(&self) -> Vec<Stamp> {
        Vec::from_iter(self.paths.iter().map(|(_, path)| {
            // A pipe can be read only once.
            let file = std::fs::metadata(path)
                .ok()
                .filter(std::fs::Metadata::is_file)?;
            Some((file.ino(), file.len(), file.modified().ok()?))
        }))
    }

    fn read(&self) -> Result<TlsConnector, String> {
        let options = self
            .paths
            .iter()
            .map(|(name, path)| (name.as_bytes(), path.as_bytes()));
        let mut config = Config::new();
        config
            .update(&Vec::from_iter(options), SetContext::default())
            .map_err(|error| error.to_string())?;
        match &self.seed {
            Some(seed) => Contexts::connector_checking_names(&config, seed),
            None => Contexts::connector(&config),
        }
    }
}
