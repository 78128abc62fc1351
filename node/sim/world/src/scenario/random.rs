//! Random scenarios, in which a cluster forms and then suffers network, node and disk faults.

use core::time::Duration;

use shoal_simnet::{Faults, HostId};

use super::{Action, Nodes, Scenario, Step};
use crate::disk::{DiskFault, Loss};
use crate::draw::Draw;
use crate::world::Options;

impl Scenario {
    /// Generates a scenario with 3 to 30 nodes, up to 20% packet loss, crashes and partitions.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0x5C3A_A710);
        // Prefer small clusters, in which a few faults are enough to lose the majority of
        // primaries.
        let nodes = match draw.below(4) {
            0 => 3 + draw.below(28),
            _ => 3 + draw.below(8),
        };
        let shards = 3 + draw.below(nodes.div_ceil(2).saturating_sub(2).max(1));
        let mut base = Self::base(seed, nodes, u16::try_from(shards).unwrap_or(3));
        base.steps = base.draw_steps();
        base
    }

    /// Generates a scenario that checks that confirmed writes survive failovers.
    ///
    /// The cluster has three shards with one or two replicas each, with or without an AOF. The
    /// scenario crashes primaries, cuts links in one or both directions, makes disks full or
    /// broken, and starts manual failovers.
    ///
    /// A write confirmed by `WAIT 1` must remain on the confirming replica until that node restarts
    /// or begins a full resync. At the end, every replica must have the same data as its primary.
    #[must_use]
    pub fn failovers(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0xFA11_0BE4);
        let mut base = Self::base(seed, 6 + 3 * draw.below(2), 3);
        base.options.conf = CONFS[draw.below(3) as usize].into();
        base.clients = 4;
        for _ in 0..6 + draw.below(8) {
            let action = draw.failover_incident(base.options.nodes);
            base.steps.push(Step::Act(action));
            let pause = Duration::from_millis(200) * draw.below(16);
            base.steps.push(Step::Wait(pause));
        }
        base
    }

    fn base(seed: u64, nodes: u32, shards: u16) -> Self {
        Self {
            seed,
            options: Options {
                nodes,
                node_timeout: Duration::from_millis(1000),
                ..Options::default()
            },
            shards,
            meet: true,
            quiet: Duration::ZERO,
            ..Self::default()
        }
    }

    /// Generates random scenario steps. The first step sets the network's delay, loss and
    /// reordering. The rest are faults and repairs, each followed by a pause.
    pub(super) fn draw_steps(&self) -> Vec<Step> {
        let mut draw = Draw::new(self.seed ^ 0x1C1D_E275);
        let mut steps = vec![Step::Act(Action::Network(Faults {
            reorder_percent: draw.percent(20),
            ..draw.network_faults(50, 20)
        }))];
        for _ in 0..4 + draw.below(8) {
            steps.push(Step::Act(draw.incident(self.options.nodes)));
            let pause = Duration::from_millis(u64::from(draw.below(4000)));
            steps.push(Step::Wait(pause));
        }
        steps
    }
}

const CONFS: [&str; 3] = [
    "",
    "appendonly yes\nappendfsync everysec\n",
    "appendonly yes\nappendfsync always\n",
];

/// The commands sent to random nodes, which may refuse them.
const COMMANDS: [&str; 8] = [
    "BGSAVE",
    "BGREWRITEAOF",
    "CONFIG SET appendonly no",
    "CONFIG SET appendonly yes",
    "CLUSTER FAILOVER FORCE",
    "SHUTDOWN FAILOVER",
    "SHUTDOWN FAILOVER",
    "CLUSTER FAILOVER",
];

impl Draw {
    fn one(&mut self, nodes: u32) -> Nodes {
        HostId(self.below(nodes)).into()
    }

    /// Selects each node with probability 1/2, and at least one.
    fn some(&mut self, nodes: u32) -> Nodes {
        let hosts = (0..nodes).map(HostId);
        let drawn: Nodes = hosts.filter(|_| self.below(2) == 0).collect();
        if drawn.is_empty() {
            self.one(nodes)
        } else {
            drawn
        }
    }

    fn incident(&mut self, nodes: u32) -> Action {
        match self.below(8) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced][self.below(2) as usize];
                Action::Kill(self.one(nodes), loss)
            }
            3..5 => Action::Start(self.some(nodes)),
            5 => Action::Isolate(self.one(nodes)),
            6 => Action::Isolate(self.some(nodes)),
            _ => Action::Heal,
        }
    }

    /// Returns a random action for [`Scenario::failovers`], whose cluster has three shards. Unlike
    /// [`Self::incident`], this can also return a disk fault or an operator command.
    fn failover_incident(&mut self, nodes: u32) -> Action {
        match self.below(14) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced, Loss::Torn][self.below(3) as usize];
                // Crash primaries, because they receive the writes.
                let shard = 1 + u16::from(self.percent(3));
                Action::Kill(Nodes::primary_of(shard), loss)
            }
            3 | 4 => Action::Start(self.some(nodes)),
            5 => Action::Isolate(self.one(nodes)),
            6 => Action::Isolate(self.some(nodes)),
            7 => Action::Cut(self.one(nodes), self.one(nodes)),
            8 => {
                let command = COMMANDS[self.below(8) as usize];
                let words = command.split(' ').map(str::to_owned);
                Action::Tell(self.one(nodes), words.collect())
            }
            9 => Action::Network(self.network_faults(80, 15)),
            10 => {
                // Use a random amount of free space, so that the disk can fill up in the middle of
                // a command.
                let room = self.below(4000) as usize;
                let full = DiskFault::Full { room };
                let fault = [DiskFault::Broken, full, full][self.below(3) as usize];
                Action::Disk(self.one(nodes), Some(fault))
            }
            11 => Action::Disk((0..nodes).map(HostId).collect(), None),
            _ => Action::Heal,
        }
    }
}
