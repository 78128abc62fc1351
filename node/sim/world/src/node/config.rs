//! The redis.conf of a simulated node.

use core::time::Duration;

use shoal_config::{Config, Host};

use super::CLIENT_PORT;

/// The options that turn on self-management, except for the seeds and the founders.
#[doc(hidden)]
pub const MANAGED: &str = "cluster-name simulated\ncluster-auth require\n\
    cluster-auth-secret 0123456789abcdef0123456789abcdef\ncluster-managed yes\n\
    cluster-autopilot yes\n";

/// The secret in [`MANAGED`].
#[doc(hidden)]
pub const SECRET: &str = "0123456789abcdef0123456789abcdef";

#[doc(hidden)]
pub struct NoFiles;

impl Host for NoFiles {
    fn read(&mut self, _: &[u8]) -> Result<Vec<u8>, String> {
        Err("a simulated node reads no files; give the lines themselves".into())
    }

    fn change_dir(&mut self, path: &[u8]) -> Result<Vec<u8>, String> {
        Ok(path.to_vec())
    }
}

/// Parses the base configuration of a simulated node, followed by `lines`.
#[doc(hidden)]
pub fn config(node_timeout: Duration, lines: &str) -> Result<Config, String> {
    parse(&text(node_timeout, lines))
}

/// Returns the base configuration of a simulated node, followed by `lines`.
pub(crate) fn text(node_timeout: Duration, lines: &str) -> String {
    format!(
        "port {CLIENT_PORT}\ncluster-enabled yes\ncluster-node-timeout {}\nprotected-mode no\n\
         repl-diskless-sync-delay 0\nenable-debug-command yes\ncluster-allow-reads-when-down yes\n{lines}",
        node_timeout.as_millis()
    )
}

/// Parses a redis.conf that includes no other file.
#[doc(hidden)]
pub fn parse(text: &str) -> Result<Config, String> {
    let mut config = Config::new();
    config
        .load(None, text.as_bytes(), &mut NoFiles)
        .map_err(|error| error.to_string())?;
    Ok(config)
}
