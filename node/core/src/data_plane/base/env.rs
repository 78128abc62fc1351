//! The node's configuration and what it knows about its surroundings.

use std::sync::Arc;

use rand_pcg::Pcg64Mcg;
use shoal_config::{Commit, Config};
use shoal_keyspace::Extensions;
use shoal_slots::{ClusterView, NodeId, Now, ReplId, ViewNode};

use super::{CertificateInfo, Names, PendingChanges, ProcessInfo, Settings};

/// The options, the cluster view, the facts about the process, and the random numbers.
pub(crate) struct Env {
    pub(crate) config: Config,
    pub(crate) settings: Settings,
    pub(crate) names: Names,
    pub(crate) view: Arc<ClusterView>,
    /// The voters of the cluster, as last reported by the control plane.
    pub(crate) voters: Vec<NodeId>,
    /// Bytes in the buffers of cluster bus links, as last reported by the control plane.
    pub(crate) bus_buffers: u64,
    pub(crate) process: ProcessInfo,
    pub(crate) commit: Commit,
    /// The server, client and CA certificates, for `INFO tls`.
    pub(crate) certificates: [Option<CertificateInfo>; 3],
    pub(crate) io_threads: usize,
    pub(crate) run_id: ReplId,
    pub(crate) started: Now,
    pub(crate) rng: Pcg64Mcg,
    /// `CONFIG SET` changes that the driver has not applied yet.
    pub(crate) pending_options: PendingChanges,
}

impl Env {
    pub(crate) fn new(
        config: Config,
        extensions: Extensions,
        run_id: ReplId,
        rng: Pcg64Mcg,
        started: Now,
    ) -> Self {
        let me = ViewNode::new(NodeId::ZERO, "", config.port());
        Self {
            settings: Settings::of(&config),
            names: Names::of(&config, extensions),
            config,
            view: Arc::new(ClusterView::builder(me).build()),
            voters: Vec::new(),
            bus_buffers: 0,
            process: ProcessInfo::default(),
            commit: Commit::default(),
            certificates: Default::default(),
            io_threads: 1,
            run_id,
            started,
            rng,
            pending_options: PendingChanges::new(),
        }
    }

    /// Returns the configuration without the changes that the driver has not applied yet.
    pub(crate) fn applied_config(&self) -> Config {
        let mut config = self.config.clone();
        config.revert(self.pending_options.values().flatten().cloned().collect());
        config
    }
}
