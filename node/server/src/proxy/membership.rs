//! The options with which the proxy acts as a member of the node's cluster.

use std::time::Duration;

use shoal_acl::NodeLogin;
use shoal_config::{Config, options};
use shoal_proxy_server::Options;

/// The least node timeout that the proxy assumes, because it checks the nodes only once per second.
const NODE_TIMEOUT_MIN: Duration = Duration::from_secs(2);

/// The node timeout, and the node's own login to other nodes, which only reads their topology.
#[derive(Default, Eq, PartialEq)]
pub(super) struct Membership {
    node_timeout: Duration,
    /// The secret of a managed cluster.
    secret: Option<Vec<u8>>,
    user: Option<Vec<u8>>,
    password: Option<Vec<u8>>,
}

impl Membership {
    pub(super) fn of(config: &Config) -> Self {
        let secret = config.read(options::CLUSTER_AUTH_SECRET);
        Self {
            node_timeout: config.cluster_node_timeout(),
            secret: secret.filter(|_| config.read(options::CLUSTER_MANAGED)),
            user: config.masteruser(),
            password: config.masterauth(),
        }
    }

    pub(super) fn apply(&self, options: &mut Options) {
        let proxy = &mut options.proxy;
        proxy.node_timeout = self.node_timeout.max(NODE_TIMEOUT_MIN);
        proxy.topology_login = self.secret.as_deref().map(NodeLogin::new);
        proxy.topology_user.clone_from(&self.user);
        proxy.topology_password.clone_from(&self.password);
    }
}
