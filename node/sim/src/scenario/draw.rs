//! Random choices for generating scenarios.

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::{Faults, HostId};

use super::Nodes;

pub(crate) struct Draw(Pcg64Mcg);

impl Draw {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Pcg64Mcg::seed_from_u64(seed))
    }

    pub(crate) fn below(&mut self, n: u32) -> u32 {
        self.0.next_u32() % n
    }

    /// Returns one of `choices`, which must not be empty.
    pub(crate) fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.0.next_u32() as usize % choices.len()]
    }

    pub(crate) fn percent(&mut self, below: u32) -> u8 {
        u8::try_from(self.below(below)).unwrap_or(0)
    }

    /// Returns random network conditions. `delay_millis` is the upper bound for the packet delay,
    /// and `loss` is the upper bound for the percentage of lost packets.
    pub(crate) fn network_faults(&mut self, delay_millis: u32, loss: u32) -> Faults {
        Faults {
            delay_max: Duration::from_millis(u64::from(1 + self.below(delay_millis))),
            loss_percent: self.percent(loss),
            ..Faults::default()
        }
    }

    pub(crate) fn one(&mut self, nodes: u32) -> Nodes {
        HostId(self.below(nodes)).into()
    }

    /// Selects each node with probability 1/2, and at least one.
    pub(crate) fn some(&mut self, nodes: u32) -> Nodes {
        let hosts = (0..nodes).map(HostId);
        let drawn: Nodes = hosts.filter(|_| self.below(2) == 0).collect();
        if drawn.is_empty() {
            self.one(nodes)
        } else {
            drawn
        }
    }
}
