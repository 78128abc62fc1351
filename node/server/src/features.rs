//! Rejects the options that need a Cargo feature that this build lacks.

use shoal_config::{Config, options};
use shoal_core::NotApplied;

/// Fails if `config` turns on TLS, metrics or the proxy, and the build lacks that feature.
///
/// The other `tls-*` options have no effect by themselves, so they are accepted. `shoal-core`
/// rejects the commands that need `scripting`.
pub(crate) fn check(config: &Config) -> Result<(), NotApplied> {
    const TLS: (&str, bool) = ("tls", cfg!(feature = "tls"));
    const METRICS: (&str, bool) = ("metrics", cfg!(feature = "metrics"));
    const PROXY: (&str, bool) = ("proxy", cfg!(feature = "proxy"));
    for (option, is_set, (feature, is_built)) in [
        ("tls-port", config.tls_port() != 0, TLS),
        ("tls-replication", config.tls_replication(), TLS),
        ("tls-cluster", config.tls_cluster(), TLS),
        ("metrics-port", config.metrics_port() != 0, METRICS),
        ("proxy-port", config.read(options::PROXY_PORT) != 0, PROXY),
    ] {
        if is_set && !is_built {
            let reason = format!(
                "Cannot use {option}: shoal-server was built without the '{feature}' feature. \
                 Enable the feature, or remove the option"
            );
            return Err(NotApplied { option, reason });
        }
    }
    Ok(())
}
