//! The configuration of a simulation.

use core::time::Duration;

use shoal_simnet::Faults;

use crate::bug::InjectedBug;

/// The configuration of a [`World`](crate::World).
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of nodes.
    pub nodes: u32,
    /// The `cluster-node-timeout` of every node.
    pub node_timeout: Duration,
    /// The delay, loss and reordering of the network.
    pub faults: Faults,
    /// The duration of a disk sync.
    pub disk_delay: Duration,
    /// Additional lines for every node's redis.conf.
    pub conf: String,
    /// The deliberate bug to inject into the simulated driver or disks.
    pub sabotage: InjectedBug,
    /// Ignored: safety rules can no longer be disabled.
    pub rules: shoal_slots::Rules,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            nodes: 6,
            node_timeout: Duration::from_secs(2),
            faults: Faults::default(),
            disk_delay: Duration::from_millis(3),
            conf: String::new(),
            sabotage: InjectedBug::None,
            rules: shoal_slots::Rules::ALL,
        }
    }
}
