//! Crashes and disk faults in a single shard.

use core::time::Duration;

use shoal_simworld::InjectedBug;

use super::*;
use crate::harness::workloads::{Durability, Writers};

/// The `appendfsync` policy of a [`DiskFaultRun`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fsync {
    /// The AOF is synced before the reply is sent.
    Always,
    /// The AOF is synced once per second.
    Everysec,
}

impl Fsync {
    /// Returns the redis.conf lines for this `appendfsync` policy.
    ///
    /// By default, a restarted primary that has lost data waits for a replica to take over. That
    /// failover would hide the data loss from the checks, so `cluster-lost-data-patience 0`
    /// disables the wait.
    const fn conf(self) -> &'static str {
        match self {
            Self::Always => "appendonly yes\nappendfsync always\ncluster-lost-data-patience 0\n",
            Self::Everysec => {
                "appendonly yes\nappendfsync everysec\ncluster-lost-data-patience 0\n"
            }
        }
    }
}

/// A randomized fault-injection run that checks durability. See [`DiskFaultRun::from_seed`].
///
/// The run crashes the primary and its replicas, cuts links, and makes disks slow, full or broken.
/// A crash of the primary may keep, lose or truncate its unsynced writes. Meanwhile the run sends
/// `BGSAVE`, `BGREWRITEAOF` and `FLUSHALL`, and toggles `appendonly`.
///
/// The run checks these guarantees:
///
/// - With `appendfsync always`, every acknowledged write survives a restart.
/// - With `everysec`, only writes acknowledged in the 2.2 s before the last reply may be lost.
/// - With `everysec`, a process crash loses only the writes made during the last few fsyncs.
/// - With `everysec`, a process crash loses nothing if the disk was idle.
/// - Flushed keys do not reappear.
/// - No `MULTI`, `MSET` or `LPUSH` is applied in part.
/// - At the end, every replica has the same data as its primary.
#[derive(Clone, Debug)]
pub struct DiskFaultRun {
    /// The random seed.
    pub seed: u64,
    /// The configuration of the simulated cluster.
    pub options: Options,
    /// The `appendfsync` policy whose guarantees are checked.
    pub fsync: Fsync,
    /// The number of faults and operator commands to inject.
    pub incidents: u32,
}

const SYNC_MICROS: [u64; 8] = [200, 800, 1000, 2000, 3000, 5000, 7000, 8000];

impl DiskFaultRun {
    /// Generates a run with one primary and one or two replicas.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut draw = Draw::new(seed ^ 0xD15C_DA11);
        let fsync = draw.pick(&[Fsync::Always, Fsync::Everysec]);
        Self {
            seed,
            options: Options {
                nodes: 2 + draw.below(2),
                node_timeout: Duration::from_millis(1000),
                disk_delay: Duration::from_micros(draw.pick(&SYNC_MICROS)),
                conf: fsync.conf().into(),
                ..Options::default()
            },
            fsync,
            incidents: 8 + draw.below(10),
        }
    }

    /// Returns the run with a deliberate bug, which the checks should detect.
    #[must_use]
    pub const fn with_bug(mut self, bug: InjectedBug) -> Self {
        self.options.sabotage = bug;
        self
    }

    /// Sets the `appendfsync` policy that the nodes use and that the run checks. This overwrites
    /// [`Options::conf`].
    pub fn set_fsync(&mut self, fsync: Fsync) {
        self.fsync = fsync;
        self.options.conf = fsync.conf().into();
    }

    /// Runs the simulation.
    #[must_use]
    pub fn run(&self) -> Outcome {
        self.plan().execute().outcome
    }

    pub(super) fn plan(&self) -> Plan {
        self.draw_plan(&mut Draw::new(self.seed ^ 0x1C1D_E275))
    }

    pub(super) fn draw_plan(&self, draw: &mut Draw) -> Plan {
        let is_always = self.fsync == Fsync::Always;
        let mut setup = Setup::with_options(self.options.clone(), 1);
        setup.meets = true;
        setup.persistence = Persistence::Aof(if is_always { "always" } else { "everysec" });
        let faults = incidents! {
            Crash, Crash, Crash, Crash, Crash, Snapshot, Snapshot, Snapshot, ToggleAof, CutLink,
            DegradeNetwork, SlowDisks, FailDisk, FailDisk,
        };
        let mut mix = Mix::new(faults, setup.node_timeout());
        mix.durations = Vec::from([20, 200, 2500].map(Duration::from_millis));
        mix.roles.push(Role::Primary);
        let mut schedule = mix.draw(self.incidents, draw);
        for entry in &mut schedule {
            if entry.incident == Incident::Fault(SlowDisks) {
                entry.lasts = Duration::from_millis(draw.below(8000).into());
            }
        }
        Plan::new(self.seed, setup, schedule, move |cluster, _| {
            let durability = Durability::start(cluster, is_always)?;
            let writers = Writers::start(cluster, 4, 8, 300);
            Ok(vec![Box::new(writers), Box::new(durability)])
        })
    }
}
