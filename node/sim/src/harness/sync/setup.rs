//! The cluster and the configuration of a run.

use core::time::Duration;

use shoal_slots::SyncMode;

use crate::draw::Draw;
use crate::world::Options;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Persistence {
    None,
    Rdb,
    AofEverysec,
    AofAlways,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Topology {
    /// One shard with two replicas.
    ThreeCopies,
    /// One shard with one replica, and an arbiter.
    Arbiter,
    /// Two shards with `copies` nodes each, and optionally a third one without slots.
    Sharded { copies: u32, has_spare: bool },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Setup {
    pub(super) topology: Topology,
    pub(super) persistence: Persistence,
    pub(super) mode: SyncMode,
    pub(super) min_replicas: u32,
    pub(super) node_timeout: Duration,
    /// In a run with read leases, the lowest rate of any clock, in percent.
    pub(super) slowest_clock: Option<u32>,
}

impl Setup {
    pub(super) fn draw(draw: &mut Draw) -> Self {
        let topology = match draw.below(8) {
            0..3 => Topology::ThreeCopies,
            3..5 => Topology::Arbiter,
            _ => Topology::Sharded {
                copies: draw.pick(&[2, 2, 3]),
                has_spare: draw.below(2) == 0,
            },
        };
        Self {
            topology,
            persistence: draw.pick(&[
                Persistence::None,
                Persistence::Rdb,
                Persistence::AofEverysec,
                Persistence::AofAlways,
                Persistence::AofAlways,
            ]),
            mode: draw.pick(&[SyncMode::Yes, SyncMode::Yes, SyncMode::Yes, SyncMode::OptIn]),
            min_replicas: match topology {
                Topology::ThreeCopies => draw.pick(&[0, 1, 1, 1, 1, 2]),
                Topology::Arbiter | Topology::Sharded { .. } => draw.below(2),
            },
            node_timeout: Duration::from_millis(draw.pick(&[500, 1000])),
            slowest_clock: None,
        }
    }

    /// Returns the number of primaries with slots, and the number without.
    pub(super) fn primaries(&self) -> (u16, u16) {
        match self.topology {
            Topology::ThreeCopies => (1, 0),
            Topology::Arbiter => (1, 1),
            Topology::Sharded { has_spare, .. } => (2, has_spare.into()),
        }
    }

    pub(super) fn options(&self, draw: &mut Draw) -> Options {
        let persistence = match self.persistence {
            Persistence::None => "save \"\"",
            Persistence::Rdb => "save 3 1",
            Persistence::AofEverysec => "save \"\"\nappendonly yes\nappendfsync everysec",
            Persistence::AofAlways => "save \"\"\nappendonly yes\nappendfsync always",
        };
        let mut conf = format!(
            "{persistence}\nmin-sync-replicas {}\nrepl-backlog-size 16kb\nshutdown-timeout 1\n",
            self.min_replicas
        );
        let choices: [(&str, &[&str]); 8] = [
            ("sync-replica-timeout", &["100", "300", "1000"]),
            ("repl-diskless-sync", &["yes", "no"]),
            ("repl-diskless-sync-delay", &["0", "0", "1"]),
            ("repl-diskless-load", &["disabled", "swapdb", "on-empty-db"]),
            ("aof-use-rdb-preamble", &["yes", "no"]),
            ("cluster-allow-replica-migration", &["yes", "no", "no"]),
            ("cluster-allow-reads-when-down", &["yes", "no"]),
            ("cluster-require-full-coverage", &["yes", "no", "no"]),
        ];
        for (name, values) in choices {
            conf.extend([name, " ", draw.pick(values), "\n"]);
        }
        Options {
            nodes: match self.topology {
                Topology::ThreeCopies | Topology::Arbiter => 3,
                Topology::Sharded { copies, has_spare } => copies * (2 + u32::from(has_spare)),
            },
            node_timeout: self.node_timeout,
            disk_delay: Duration::from_millis(draw.pick(&[1, 3, 15])),
            conf,
            ..Options::default()
        }
    }
}
