//! The login of a managed node's outbound connections to other members.

use core::net::IpAddr;

use rand_core::Rng;
use shoal_acl::{NodeHandshake, NodeLogin};
use shoal_config::{Config, options};
use shoal_slots::{ClusterView, NodeId, ViewNode};

/// The member that listens at an address, and the credentials with which to log in there.
#[derive(Clone, Debug)]
pub(crate) struct MemberLogin {
    login: NodeLogin,
    cluster_name: String,
    /// The address that the bus has authenticated. Connect to this instead of a host name.
    pub(crate) ip: IpAddr,
    /// Usually one ID. A new node can have the address of a failed one.
    ids: Vec<NodeId>,
    nonce: u64,
}

impl MemberLogin {
    /// Returns `None` unless this node is managed, and `host` and `port` are the IP address or the
    /// announced hostname and a client port of another member.
    pub(crate) fn at(
        (host, port): (&str, u16),
        config: &Config,
        view: &ClusterView,
        rng: &mut impl Rng,
    ) -> Option<Self> {
        if !config.read(options::CLUSTER_MANAGED) || host.is_empty() || port == 0 {
            return None;
        }
        let named_ip = host.parse::<IpAddr>().ok();
        let ip_of = |node: &ViewNode| node.ip.parse::<IpAddr>().ok();
        let is_there = |node: &&ViewNode| {
            [node.port, node.tls_port].contains(&port)
                && node.id != view.me().id
                && match named_ip {
                    Some(_) => ip_of(node) == named_ip,
                    None => node.hostname.eq_ignore_ascii_case(host),
                }
        };
        let members = || view.nodes().iter().filter(is_there);
        let healthiest = members().min_by_key(|node| (node.failing, node.suspected))?;
        Some(Self {
            login: NodeLogin::new(&config.read(options::CLUSTER_AUTH_SECRET)?),
            cluster_name: config.cluster_name().unwrap_or_default(),
            ip: ip_of(healthiest)?,
            ids: members().map(|node| node.id).collect(),
            nonce: rng.next_u64(),
        })
    }

    /// Starts the login on a new connection.
    pub(crate) fn begin(&mut self) -> NodeHandshake {
        self.nonce = self.nonce.wrapping_add(1);
        NodeHandshake::new(self.login.clone(), &self.cluster_name, self.ip, self.nonce)
            .expecting(self.ids.clone())
    }
}
