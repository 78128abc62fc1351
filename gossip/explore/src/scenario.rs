//! What may happen, and how often.

use crate::nodes::Who;
use crate::member::Order;

/// A play: what the operator does, who fails, and how much the world may disturb. Within these bounds everything
/// happens in every order.
#[derive(Clone, Debug)]
pub struct Scenario {
    /// What it is about.
    pub name: &'static str,
    /// What the operator says, in this order, at any time.
    pub orders: Vec<(Who, Order)>,
    /// Nodes of which others may believe that they hear nothing, whether they live or not.
    pub doubted: Vec<Who>,
    /// The failure of the dead is known to every node when the play begins.
    pub known: bool,
    /// Nodes that may crash and start again.
    pub mortal: Vec<Who>,
    /// Nodes that are dead when the play begins.
    pub dead: Vec<Who>,
    /// Bounds without which there would be no end.
    pub limits: Limits,
    /// All rules hold.
    pub rules: shoal_slots::Rules,
}

/// How often something may happen.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Candidacies, of all replicas together.
    pub tries: u8,
    /// Crashes, of all nodes together.
    pub crashes: u8,
    /// States after which the search gives up.
    pub states: usize,
}
