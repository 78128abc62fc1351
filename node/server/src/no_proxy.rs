//! The replacement for `proxy/` in a build without the `proxy` feature.
//!
//! [`features::check`](crate::features::check) ensures that `proxy-port` is 0.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use shoal_acl::{Catalog, Users};
use shoal_config::Config;
use shoal_core::Ticket;
use shoal_core::shoal_relay::Departure;
use shoal_keyspace::shoal_commands::clients::ClientFilter;
use shoal_slots::ClusterView;

use crate::StartError;
use crate::clients::ClientStream;
use crate::data::Data;
use crate::listeners::Ports;
use crate::local::Connector;
use crate::tls::Tls;

/// A proxy that never runs.
pub(crate) struct ProxyPort;

impl ProxyPort {
    pub(crate) fn new(_: Catalog, _: Connector, _: Tls) -> Self {
        Self
    }

    pub(crate) fn start(&self, _: &Config, _: &mut Ports) -> Result<Vec<SocketAddr>, StartError> {
        Ok(Vec::new())
    }

    pub(crate) fn accept_links(&self, _: &Rc<Data>) {}

    pub(crate) fn accept_clients(&self, _: &Rc<Data>) {}

    pub(crate) fn set_taken_by_node(&self, _: bool) {}

    pub(crate) fn adopt(&self, _: Box<dyn ClientStream>, _: Departure) {}

    pub(crate) fn query(&self, _: &Rc<Data>, _: Ticket, _: ClientFilter, _: bool) {}

    pub(crate) fn close_revoked(&self, _: Users, _: Users) {}

    pub(crate) fn configure(&self, _: &Config) {}

    pub(crate) fn follow_membership(&self, _: &Config) {}

    pub(crate) fn share_memory(&self, _: &mut shoal_core::DataPlane) {}

    pub(crate) fn count_connections(&self, _: &Data) {}

    pub(crate) async fn rebind(&self, _: &Config) -> io::Result<()> {
        Ok(())
    }

    pub(crate) fn handle_view(&self, _: &Arc<ClusterView>) {}

    pub(crate) async fn drain(&self, _: Duration) -> bool {
        false
    }

    pub(crate) const fn stats(&self) -> &ProxyStats {
        &ProxyStats
    }
}

#[derive(Clone)]
pub(crate) struct ProxyStats;

impl ProxyStats {
    #[cfg(feature = "metrics")]
    pub(crate) fn fields(&self) -> Vec<(&'static str, u64)> {
        Vec::new()
    }
}
