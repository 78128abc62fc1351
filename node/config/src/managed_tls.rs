//! The defaults of a managed node with a `tls-port`, which encrypts all its ports and links.

use crate::config::Config;
use crate::options::{self, Id};
use crate::value::Value;

/// The options whose defaults change.
pub(crate) const IMPLIED: [Id; 3] = [Id::PORT, Id::TLS_CLUSTER, Id::TLS_REPLICATION];

pub(crate) fn applies_to(config: &Config) -> bool {
    config.read(options::CLUSTER_MANAGED) && config.tls_port() != 0
}

/// Gives the [`IMPLIED`] options their defaults, unless they are `stated`.
pub(crate) fn apply_defaults(config: &mut Config, stated: &[Id]) {
    for id in [Id::TLS_CLUSTER, Id::TLS_REPLICATION] {
        if !stated.contains(&id) {
            config.put(id, Value::Bool(true));
        }
    }
    // Links without TLS connect to `port`.
    let needs_port = !config.tls_cluster() || !config.tls_replication();
    if !needs_port && !stated.contains(&Id::PORT) && config.has_default(Id::PORT) {
        config.put(Id::PORT, Value::Number(0));
    }
}
