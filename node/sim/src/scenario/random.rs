//! Bad days, drawn from a seed: a cluster forms, and then the network, the machines and the disks fail for a while.

use core::time::Duration;

use shoal_simnet::{Faults, HostId};

use super::draw::Draw;
use super::{Act, Nodes, Scenario, Step};
use crate::disk::{DiskFault, Loss};
use crate::world::Options;

impl Scenario {
    /// Three to thirty nodes, up to a fifth of the packets lost, some incidents.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0x5C3A_A710);
        // Small clusters are where majorities are tight, so they are drawn more often.
        let nodes = match draw.below(4) {
            0 => 3 + draw.below(28),
            _ => 3 + draw.below(8),
        };
        let shards = 3 + draw.below(nodes.div_ceil(2).saturating_sub(2).max(1));
        let mut day = Self::day(seed, nodes, u16::try_from(shards).unwrap_or(3));
        day.steps = day.draw_steps();
        day
    }

    /// Three shards with one or two replicas each, with or without a log, and clients that ask replicas to confirm what they
    /// write: that survives the failover to a replica that has confirmed it.
    ///
    /// What fails: primaries and replicas, links both ways and one way, disks that are full or broken, with manual failovers
    /// meanwhile. A write that `WAIT 1` confirmed is in the replica that confirmed it, until that starts anew or copies another one
    /// anew; in the end all replicas equal their primary.
    #[must_use]
    pub fn failovers(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0xFA11_0BE4);
        let mut day = Self::day(seed, 6 + 3 * draw.below(2), 3);
        day.options.conf = CONFS[draw.below(3) as usize].into();
        day.clients = 4;
        for _ in 0..6 + draw.below(8) {
            let act = draw.failover_incident(day.options.nodes);
            day.steps.push(Step::Act(act));
            let pause = Duration::from_millis(200) * draw.below(16);
            day.steps.push(Step::Wait(pause));
        }
        day
    }

    fn day(seed: u64, nodes: u32, shards: u16) -> Self {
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

    /// How bad the network is, and then one incident after the other.
    pub(super) fn draw_steps(&self) -> Vec<Step> {
        let mut draw = Draw::new(self.seed ^ 0x1C1D_E275);
        let mut steps = vec![Step::Act(Act::Network(Faults {
            reorder_percent: draw.percent(20),
            ..draw.weather(50, 20)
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

/// What an operator may want of a node, which may refuse.
const WISHES: [&str; 8] = [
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
    /// Something fails, or is repaired.
    fn incident(&mut self, nodes: u32) -> Act {
        match self.below(8) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced][self.below(2) as usize];
                Act::Kill(self.one(nodes), loss)
            }
            3..5 => Act::Start(self.some(nodes)),
            5 => Act::Isolate(self.one(nodes)),
            6 => Act::Isolate(self.some(nodes)),
            _ => Act::Heal,
        }
    }

    /// The same where there are data, disks and three shards.
    fn failover_incident(&mut self, nodes: u32) -> Act {
        match self.below(14) {
            0..3 => {
                let loss = [Loss::Nothing, Loss::Unsynced, Loss::Torn][self.below(3) as usize];
                // Those who are written to.
                let shard = 1 + u16::from(self.percent(3));
                Act::Kill(Nodes::primary_of(shard), loss)
            }
            3 | 4 => Act::Start(self.some(nodes)),
            5 => Act::Isolate(self.one(nodes)),
            6 => Act::Isolate(self.some(nodes)),
            7 => Act::Cut(self.one(nodes), self.one(nodes)),
            8 => {
                let wish = WISHES[self.below(8) as usize];
                let words = wish.split(' ').map(str::to_owned);
                Act::Tell(self.one(nodes), words.collect())
            }
            9 => Act::Network(self.weather(80, 15)),
            10 => {
                // Not always between two commands.
                let room = self.below(4000) as usize;
                let full = DiskFault::Full { room };
                let fault = [DiskFault::Broken, full, full][self.below(3) as usize];
                Act::Disk(self.one(nodes), Some(fault))
            }
            11 => Act::Disk((0..nodes).map(HostId).collect(), None),
            _ => Act::Heal,
        }
    }
}
