//! The replacement for `metrics.rs` in a build without the `metrics` feature.
//!
//! [`features::check`](crate::features::check) ensures that `metrics-port` is 0.

use std::net::SocketAddr;

use shoal_config::Config;

use crate::StartError;
use crate::listeners::Ports;
use crate::local::Connector;
use crate::proxy::ProxyStats;

/// A metrics server that never listens.
pub(crate) struct Metrics;

impl Metrics {
    pub(crate) fn new(_: Connector, _: ProxyStats) -> Self {
        Self
    }

    pub(crate) fn serve(&self, _: &Config, _: &mut Ports) -> Result<Vec<SocketAddr>, StartError> {
        Ok(Vec::new())
    }
}
