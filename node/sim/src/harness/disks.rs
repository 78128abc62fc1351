//! Durability checks: the primary of a single shard crashes, restarts from its disk, and is
//! compared with the writes that it acknowledged.
//!
//! A single shard has no automatic failover, so the same node receives all writes.

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::{Faults, HostId};
use shoal_slots::Instant;

use super::{Outcome, disk_fault, number_in, pick, repair_and_converge};
use crate::bug::InjectedBug;
use crate::clients::{ClientOptions, Group};
use crate::disk::Loss;
use crate::world::{Options, SimError, World};

/// The longest period of acknowledged writes that a power failure may lose with
/// `appendfsync everysec`. It is the sum of three parts:
///
/// - 2 s, the age of the oldest unsynced write at which a node blocks further writes.
/// - 100 ms for the node to detect that age.
/// - 100 ms for its last reply to reach the client.
const EVERYSEC_MAX: Duration = Duration::from_millis(2200);
/// The longest period of acknowledged writes that a process crash may lose with
/// `appendfsync everysec`, as a multiple of the duration of one fsync.
const SYNCS: u32 = 6;
/// How long the simulated data thread takes to wake up after an I/O thread has executed commands.
///
/// The delay is long enough for a reply to reach its client first. If a bug sent the reply before
/// the AOF write, a crash during this delay would lose the write, and the checks would detect that.
const WAKE_DELAY: Duration = Duration::from_millis(3);
/// The longest time that a node needs, after its disk is repaired, to retry a failed AOF write.
const RETRY_MAX: Duration = Duration::from_secs(1);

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

const PRIMARY: HostId = HostId(0);

impl DiskFaultRun {
    /// Generates a run with one primary and one or two replicas.
    #[must_use]
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Pcg64Mcg::seed_from_u64(seed ^ 0xD15C_DA11);
        let mut below = |n: u32| rng.next_u32() % n;
        let fsync = [Fsync::Always, Fsync::Everysec][below(2) as usize];
        Self {
            seed,
            options: Options {
                nodes: 2 + below(2),
                node_timeout: Duration::from_millis(1000),
                disk_delay: Duration::from_micros(SYNC_MICROS[below(8) as usize]),
                conf: fsync.conf().into(),
                ..Options::default()
            },
            fsync,
            incidents: 8 + below(10),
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
        let mut world = World::new(self.seed, self.options.clone());
        let result = self.simulate(&mut world);
        Outcome::of(&world, result)
    }

    fn simulate(&self, world: &mut World) -> Result<(), SimError> {
        world.form_cluster(1)?;
        world.inject_disk_bug();
        world.set_wake_delay(WAKE_DELAY);
        fill(world)?;
        world.add_clients(ClientOptions {
            writers: 4,
            think: Duration::from_millis(8),
            confirm: false,
            flush_every: 300,
        });
        let mut run = Run {
            fsync: self.fsync,
            has_aof: true,
            disk_delay: self.options.disk_delay,
            slow_until: Instant::ORIGIN,
            retried_by: Instant::ORIGIN,
            rng: Pcg64Mcg::seed_from_u64(self.seed ^ 0x1C1D_E275),
        };
        for _ in 0..self.incidents {
            run.incident(world)?;
            run.pause(world)?;
        }
        repair_and_converge(world)?;
        check(world, Some(world.now()))?;
        Ok(())
    }
}

/// Adds keys for snapshots to contain. Uses `SET` because `DEBUG POPULATE` is not replicated.
fn fill(world: &mut World) -> Result<(), SimError> {
    for n in 0..100 {
        world.ask(
            PRIMARY,
            &[
                "SET",
                &format!("bulk:{n}"),
                "forty bytes or so, for snapshots to carry",
            ],
        )?;
    }
    Ok(())
}

struct Run {
    fsync: Fsync,
    /// Whether the primary's AOF is enabled and complete.
    has_aof: bool,
    /// The duration of an fsync while the disks are not slowed.
    disk_delay: Duration,
    /// The time at which the primary's disk finishes the operations that were queued while it was
    /// slow.
    slow_until: Instant,
    /// The time by which the node will have retried the AOF writes that failed during the last disk
    /// fault.
    retried_by: Instant,
    rng: Pcg64Mcg,
}

impl Run {
    fn below(&mut self, n: u32) -> u32 {
        self.rng.next_u32() % n
    }

    /// Advances virtual time by a random amount, usually a short one so that consecutive faults
    /// overlap.
    fn pause(&mut self, world: &mut World) -> Result<(), SimError> {
        let most = [20, 200, 2500][self.below(3) as usize];
        let millis = u64::from(self.below(most));
        world.run_for(Duration::from_millis(millis))
    }

    fn incident(&mut self, world: &mut World) -> Result<(), SimError> {
        match self.below(15) {
            0..3 => self.crash_primary(world)?,
            3 | 4 => self.crash_replica(world)?,
            5 => drop(world.send_commands(PRIMARY, &[&["BGSAVE"]])),
            6 | 7 => drop(world.send_commands(PRIMARY, &[&["BGREWRITEAOF"]])),
            8 => self.toggle_aof(world)?,
            9 => self.cut_replica(world),
            10 => self.degrade_network(world),
            11 => self.slow_disks(world)?,
            12 | 13 => self.faulty_disk(world)?,
            _ => {
                world.network_mut().heal();
                *world.network_mut().faults_mut() = Faults::default();
            }
        }
        Ok(())
    }

    fn loss(&mut self) -> Loss {
        [Loss::Nothing, Loss::Unsynced, Loss::Torn][self.below(3) as usize]
    }

    fn crash_primary(&mut self, world: &mut World) -> Result<(), SimError> {
        let loss = self.loss();
        let until = self.durable_until(world, loss);
        world.crash(PRIMARY, loss);
        // Restore the normal disk speed before the node restarts.
        world.set_disk_delay(self.disk_delay);
        let down = u64::from(self.below(1500));
        world.run_for(Duration::from_millis(down))?;
        // Pause the clients until the recovered data has been checked.
        world.clients.set_paused(true);
        if world.has_faulty_disk(PRIMARY) {
            // Start the node once on the faulty disk. It may run or exit, but must not damage its
            // files.
            world.restart(PRIMARY)?;
            self.pause(world)?;
            world.set_disk_fault(PRIMARY, None);
        }
        world.restart(PRIMARY)?;
        // Without an AOF, the node loads its last RDB snapshot, which may be of any age. Pass
        // `None` in that case, so that `check` accepts lost writes and rejects only partially
        // applied ones.
        let until = self.has_aof.then_some(until);
        let found = check(world, until)?;
        world.clients.history.reset_to(&found);
        world.clients.set_paused(false);
        Ok(())
    }

    /// Returns the time up to which acknowledged writes must survive if the primary crashes now.
    fn durable_until(&self, world: &World, loss: Loss) -> Instant {
        let usual = world.disk_delay() * SYNCS;
        let quick = world.now() > self.slow_until + usual;
        let is_disk_idle = world.disk_busy_until(PRIMARY) <= world.now()
            && !world.has_faulty_disk(PRIMARY)
            && world.now() > self.retried_by;
        let lost = match (self.fsync, loss) {
            (Fsync::Always, _) => return world.now(),
            (Fsync::Everysec, Loss::Nothing) if is_disk_idle => return world.now(),
            (Fsync::Everysec, Loss::Nothing) if quick => usual.min(EVERYSEC_MAX),
            (Fsync::Everysec, _) => EVERYSEC_MAX,
        };
        // The writes that may be lost are those of the period `lost` before the last acknowledged
        // write. The period does not end at the current time, because a slow fsync blocks all
        // replies, so the last acknowledgment may be long past.
        before(world.clients.history.last_acknowledged(), lost)
    }

    /// Slows all disks for a while, and sometimes crashes the primary meanwhile.
    fn slow_disks(&mut self, world: &mut World) -> Result<(), SimError> {
        world.set_disk_delay(Duration::from_millis(u64::from(500 + self.below(4500))));
        let millis = u64::from(self.below(8000));
        world.run_for(Duration::from_millis(millis))?;
        if self.below(2) == 0 {
            self.crash_primary(world)?;
        }
        self.slow_until = world.disk_busy_until(PRIMARY);
        world.set_disk_delay(self.disk_delay);
        Ok(())
    }

    /// Makes a random disk full or broken for a while.
    fn faulty_disk(&mut self, world: &mut World) -> Result<(), SimError> {
        let victim = pick(&world.hosts(), &mut self.rng).unwrap_or(PRIMARY);
        world.set_disk_fault(victim, Some(disk_fault(&mut self.rng)));
        let words: &[&str] = match self.below(4) {
            0 => &["BGSAVE"],
            1 => &["BGREWRITEAOF"],
            _ => &["PING"],
        };
        world.send_commands(victim, &[words]);
        self.pause(world)?;
        self.pause(world)?;
        if victim == PRIMARY && (!world.is_running(PRIMARY) || self.below(3) == 0) {
            self.crash_primary(world)?;
        }
        world.set_disk_fault(victim, None);
        self.retried_by = world.now() + RETRY_MAX;
        world.restart(victim)?;
        // Request a new snapshot. If the fault made a snapshot fail, the node refuses writes until
        // one succeeds.
        world.send_commands(victim, &[&["BGSAVE", "SCHEDULE"]]);
        Ok(())
    }

    fn crash_replica(&mut self, world: &mut World) -> Result<(), SimError> {
        let (replica, loss) = (self.replica(world), self.loss());
        world.crash(replica, loss);
        self.pause(world)?;
        world.restart(replica)
    }

    fn replica(&mut self, world: &World) -> HostId {
        let replicas = u32::try_from(world.hosts().len() - 1).unwrap_or(1);
        HostId(1 + self.below(replicas))
    }

    fn cut_replica(&mut self, world: &mut World) {
        let replica = self.replica(world);
        world.network_mut().cut(PRIMARY, replica);
        if self.below(2) == 0 {
            world.network_mut().cut(replica, PRIMARY);
        }
    }

    fn degrade_network(&mut self, world: &mut World) {
        *world.network_mut().faults_mut() = Faults {
            delay_max: Duration::from_millis(u64::from(1 + self.below(60))),
            loss_percent: u8::try_from(self.below(15)).unwrap_or(0),
            ..Faults::default()
        };
    }

    /// Toggles the primary's AOF, and updates redis.conf once the change is complete.
    fn toggle_aof(&mut self, world: &mut World) -> Result<(), SimError> {
        if self.has_aof {
            self.has_aof = false;
            world.send_commands(PRIMARY, &[&["CONFIG", "SET", "appendonly", "no"]]);
            world.append_conf(PRIMARY, "appendonly no\n");
            return Ok(());
        }
        world.send_commands(PRIMARY, &[&["CONFIG", "SET", "appendonly", "yes"]]);
        // Poll for up to 50 s until the AOF is ready. Enabling it starts an AOF rewrite, which may
        // have to wait for earlier operations on a slow disk.
        for _ in 0..1000 {
            world.run_for(Duration::from_millis(50))?;
            if is_aof_ready(world)? {
                world.append_conf(PRIMARY, "appendonly yes\n");
                self.has_aof = true;
                return Ok(());
            }
        }
        Err(SimError::Wrong("the AOF was not re-enabled in time".into()))
    }
}

const fn before(time: Instant, by: Duration) -> Instant {
    Instant::from_micros(time.as_micros().saturating_sub(by.as_micros() as u64))
}

fn is_aof_ready(world: &mut World) -> Result<bool, SimError> {
    let reply = world.ask(PRIMARY, &["INFO", "persistence"])?;
    let text = String::from_utf8_lossy(reply.as_bytes().unwrap_or_default());
    let fields = [
        "aof_enabled:1",
        "aof_rewrite_in_progress:0",
        "aof_rewrite_scheduled:0",
        "aof_last_bgrewrite_status:ok",
    ];
    Ok(fields.iter().all(|line| text.contains(line)))
}

/// Checks that the primary has all writes acknowledged by `until`, and returns the value found for
/// each key group. If `until` is `None`, writes may be lost but not partially applied.
fn check(world: &mut World, until: Option<Instant>) -> Result<Vec<(Group, u64)>, SimError> {
    let groups = world.clients.history.groups();
    let mut found = Vec::new();
    for group in groups {
        let (writer, kind) = group;
        let read = kind.read(writer);
        let read: Vec<&str> = read.iter().map(String::as_str).collect();
        let reply = world.ask(PRIMARY, &read)?;
        let number = number_in(PRIMARY, group, &reply)?;
        let allowed = world.clients.history.allowed(group, until);
        if !allowed.contains(number) {
            let text = format!(
                "{PRIMARY} holds write {number} of key group {group:?}, expected {allowed:?}"
            );
            return Err(SimError::Wrong(text));
        }
        found.push((group, number));
    }
    Ok(found)
}
