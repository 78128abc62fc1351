//! Compares the primary of a single shard with the writes that it has acknowledged, after each of
//! its restarts. Such a shard has no automatic failover, so the same node receives all writes.

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{Draw, Group, SimError, World, number_in};
use shoal_slots::Instant;

use super::Workload;
use crate::harness::cluster::Cluster;

const PRIMARY: HostId = HostId(0);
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

#[derive(Default)]
pub(crate) struct Durability {
    /// Whether `appendfsync` is `always`, and not `everysec`.
    is_always: bool,
    /// The times up to which acknowledged writes must survive a process crash and a power failure.
    /// `None` without an AOF, because the last snapshot may be of any age.
    bounds: Option<[Instant; 2]>,
    /// The numbers of the primary's starts and power failures when its data was last checked.
    checked: (Option<u64>, u32),
    /// The time at which the disk finishes the operations that were queued while it was slow.
    slow_until: Instant,
    /// The time by which the node will have retried the AOF writes that have failed.
    retried_by: Instant,
}

impl Durability {
    pub(crate) fn start(cluster: &mut Cluster, is_always: bool) -> Result<Self, SimError> {
        let world = &mut cluster.world;
        world.inject_disk_bug();
        world.set_wake_delay(WAKE_DELAY);
        for key in (0..100).map(|n| format!("bulk:{n}")) {
            let value = "forty bytes or so, for snapshots to carry";
            world.exchange(PRIMARY, &["SET", &key, value])?;
        }
        Ok(Self {
            is_always,
            checked: (world.starts_of(PRIMARY), 0),
            ..Self::default()
        })
    }

    fn bounds(&self, world: &World) -> [Instant; 2] {
        // The period that may be lost ends with the last acknowledgment and not now, because a slow
        // fsync blocks all replies.
        let (now, last) = (world.now(), world.clients.history.last_acknowledged());
        let before = |by: Duration| {
            Instant::from_micros(last.as_micros().saturating_sub(by.as_micros() as u64))
        };
        let usual = world.disk_delay() * SYNCS;
        if self.is_always {
            [now, now]
        } else if world.disk_busy_until(PRIMARY) <= now && now > self.retried_by {
            [now, before(EVERYSEC_MAX)]
        } else if now > self.slow_until + usual {
            [before(usual.min(EVERYSEC_MAX)), before(EVERYSEC_MAX)]
        } else {
            [before(EVERYSEC_MAX); 2]
        }
    }
}

impl Workload for Durability {
    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        let power_losses = cluster.machine(PRIMARY).power_losses;
        let (world, setup) = (&mut cluster.world, &cluster.setup);
        if world.disk_delay() > setup.options.disk_delay {
            self.slow_until = world.disk_busy_until(PRIMARY);
        }
        if world.has_faulty_disk(PRIMARY) {
            self.retried_by = world.now() + RETRY_MAX;
        }
        self.bounds = self.bounds.filter(|_| setup.has_aof());
        if !world.is_running(PRIMARY) || world.starts_of(PRIMARY) != self.checked.0 {
            // The clients wait until the recovered data has been checked, which needs a working disk.
            world.clients.set_paused(true);
            if !world.is_running(PRIMARY)
                || world.has_faulty_disk(PRIMARY)
                || world.now() <= self.slow_until
            {
                return Ok(());
            }
            let has_lost_power = power_losses != self.checked.1;
            let until = self.bounds.map(|it| it[usize::from(has_lost_power)]);
            let found = check(world, until)?;
            world.clients.history.reset_to(&found);
            world.clients.set_paused(false);
            self.checked = (world.starts_of(PRIMARY), power_losses);
        }
        self.bounds = setup.has_aof().then(|| self.bounds(world));
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let now = cluster.world.now();
        check(&mut cluster.world, Some(now)).map(drop)
    }
}

/// Checks that the primary has all writes acknowledged by `until`, and returns the value found for
/// each key group. If `until` is `None`, writes may be lost but not partially applied.
fn check(world: &mut World, until: Option<Instant>) -> Result<Vec<(Group, u64)>, SimError> {
    let mut found = Vec::new();
    for group in world.clients.history.groups() {
        let (writer, kind) = group;
        let read = kind.read(writer);
        let read: Vec<&str> = read.iter().map(String::as_str).collect();
        let reply = world.exchange(PRIMARY, &read)?;
        let number = number_in(PRIMARY, group, &reply)?;
        let allowed = world.clients.history.allowed(group, until);
        ensure!(
            allowed.contains(number),
            "{PRIMARY} holds write {number} of key group {group:?}, expected {allowed:?}"
        );
        found.push((group, number));
    }
    Ok(found)
}
