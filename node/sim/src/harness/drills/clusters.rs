//! The clusters in which drills take place.

use core::time::Duration;

use shoal_simworld::Draw;
use shoal_slots::{DatabaseSet, SyncMode};

use crate::harness::presets::recommended_setup;
use crate::harness::setup::{Management, Persistence, Policy, Setup};

#[derive(Clone, Copy, Debug)]
pub(super) enum Kind {
    /// Three shards of two nodes, as in Redis: no voters, and snapshots.
    Plain,
    /// Two shards of three nodes, with voters and `appendfsync everysec`.
    Voters,
    /// The same with synchronous replication and `appendfsync always`.
    Synchronous,
    /// Two managed shards of two nodes, with unsharded databases.
    Managed,
    /// Three nodes with `recommended.conf`.
    Recommended,
    /// The same with the file's lines for synchronous replication.
    RecommendedSync,
}

impl Kind {
    pub(super) fn setup(self, draw: &mut Draw) -> Setup {
        match self {
            Self::Plain => unmanaged(draw, (3, 2), Persistence::Snapshots("2 1")),
            Self::Voters => unmanaged(draw, (2, 3), Persistence::Aof("everysec")),
            Self::Synchronous => {
                let mut setup = unmanaged(draw, (2, 3), Persistence::Aof("always"));
                setup.synchronize(SyncMode::Yes, 1);
                setup.set("sync-read-lease", draw.pick(&[0, 100]));
                setup
            }
            Self::Managed => managed(draw),
            Self::Recommended => recommended(draw, false),
            Self::RecommendedSync => recommended(draw, true),
        }
    }
}

fn unmanaged(draw: &mut Draw, size: (u16, u32), persistence: Persistence) -> Setup {
    let mut setup = Setup::draw(draw, size);
    setup.tick = Duration::from_millis(10);
    setup.persist(persistence);
    setup
}

fn managed(draw: &mut Draw) -> Setup {
    let mut setup = unmanaged(draw, (1, 4), Persistence::Aof("everysec"));
    setup.manage(Management {
        zones: 0,
        has_hostnames: false,
        policy: Policy {
            shards: Some(2),
            replicas: 1,
            balance: "slots",
        },
        fixed_shards: None,
        grace: Duration::from_secs(1),
    });
    setup.unsharded = (0..=3).collect();
    setup.set("cluster-unsharded-databases", setup.unsharded);
    setup
}

fn recommended(draw: &mut Draw, is_synchronous: bool) -> Setup {
    let mut setup = recommended_setup(draw, is_synchronous);
    setup.options.nodes = 3;
    setup.convertible = DatabaseSet::from_iter([0, 1]);
    // A vote does not move early into a zone that has one.
    setup
        .management
        .iter_mut()
        .for_each(|management| management.zones = 0);
    setup
}
