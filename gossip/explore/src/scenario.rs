//! The definition and bounds of a scenario.

use crate::member::Command;
use crate::nodes::NodeName;

/// The operator commands and faults to explore in every order, within `limits`.
///
/// ```
/// let report = shoal_explore::Scenario::slot_migration().search();
/// assert!(report.complete && report.fault.is_none());
/// ```
#[derive(Clone, Debug)]
pub struct Scenario {
    /// The name shown in the report.
    pub name: &'static str,
    /// The operator's commands and their targets. They run in this order, at any time.
    pub orders: Vec<(NodeName, Command)>,
    /// The nodes that other nodes may flag PFAIL at any time, whether or not they are really down.
    pub doubted: Vec<NodeName>,
    /// Whether the search starts with the `dead` nodes already flagged FAIL by all other nodes.
    pub known: bool,
    /// The nodes that may crash and restart.
    pub mortal: Vec<NodeName>,
    /// The nodes that are down in the initial state.
    pub dead: Vec<NodeName>,
    /// The bounds that keep the search finite.
    pub limits: Limits,
    /// Unused. The field remains only for API compatibility; the protocol's safety rules cannot be
    /// disabled.
    pub rules: shoal_slots::Rules,
}

/// The bounds of a search.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Maximum number of election attempts, across all replicas.
    pub tries: u8,
    /// Maximum number of crashes, across all nodes.
    pub crashes: u8,
    /// Number of states after which the search stops.
    pub states: usize,
}
