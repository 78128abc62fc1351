//! One shard whose machines fail: the primary comes back with what its disk kept, and that is compared with what the
//! clients were told.
//!
//! There is no replica that could take the primary's place, so it is written to all the time, by itself or after a restart.

use core::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;
use shoal_simnet::{Faults, HostId};
use shoal_slots::Instant;

use super::{Outcome, disk_fault, number_in, pick, settle};
use crate::clients::{Group, Manners};
use crate::disk::Loss;
use crate::world::{Options, Sabotage, Stuck, World};

/// With `everysec`, when the power goes: writes are held back when the oldest that is not synced is two seconds old; a
/// tenth passes until the node looks, and another until the last answer has arrived.
const EVERYSEC_MAX: Duration = Duration::from_millis(2200);
/// With `everysec`, when only the process ends: what came during a few syncs, each of which takes so many times as long as usual.
const SYNCS: u32 = 6;
/// Long enough for a reply to reach its client, so that a crash exposes a reply sent too early.
const WAKE_DELAY: Duration = Duration::from_millis(3);
/// Time after a disk's repair within which a failed AOF write has been retried.
const RETRY_MAX: Duration = Duration::from_secs(1);

/// When the log is on the disk.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Fsync {
    /// Before the client is answered.
    Always,
    /// Within a second.
    Everysec,
}

impl Fsync {
    /// What a disk loses is to be seen: no replica makes up for it.
    const fn conf(self) -> &'static str {
        match self {
            Self::Always => "appendonly yes\nappendfsync always\ncluster-lost-data-patience 0\n",
            Self::Everysec => {
                "appendonly yes\nappendfsync everysec\ncluster-lost-data-patience 0\n"
            }
        }
    }
}

/// A day, as a value. [`DiskDay::from_seed`] draws one.
///
/// What fails: a primary (its disk keeps all, loses or tears what was not synced), its replicas, links, slow disks, disks that are full
/// or broken for a while, with BGSAVE, BGREWRITEAOF, FLUSHALL and `appendonly` switched meanwhile.
///
/// What holds: with `appendfsync always` everything acknowledged is there after the restart, with `everysec` all but 2.2 s before the last
/// answer, and when only the process ended all but the time of a few syncs, or everything if the disk was idle; what was flushed does not come back; no MULTI, MSET or
/// LPUSH is half there; in the end all replicas equal their primary.
#[derive(Clone, Debug)]
pub struct DiskDay {
    /// Where it comes from.
    pub seed: u64,
    /// The world.
    pub options: Options,
    /// What is promised of the log.
    pub fsync: Fsync,
    /// How often something fails, or is asked for.
    pub incidents: u32,
}

/// What a sync may take in microseconds, on quick disks and slow ones.
const SYNC_MICROS: [u64; 8] = [200, 800, 1000, 2000, 3000, 5000, 7000, 8000];

const PRIMARY: HostId = HostId(0);

impl DiskDay {
    /// A primary, one or two replicas, and what may happen to them.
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

    /// The same day with a rule broken on purpose.
    #[must_use]
    pub const fn sabotaged(mut self, sabotage: Sabotage) -> Self {
        self.options.sabotage = sabotage;
        self
    }

    /// The same day with another promise.
    pub fn promise(&mut self, fsync: Fsync) {
        self.fsync = fsync;
        self.options.conf = fsync.conf().into();
    }

    /// Lives through it.
    #[must_use]
    pub fn run(&self) -> Outcome {
        let mut world = World::new(self.seed, self.options.clone());
        let result = self.live(&mut world);
        Outcome::of(&world, result)
    }

    fn live(&self, world: &mut World) -> Result<(), Stuck> {
        world.form_cluster(1)?;
        world.sabotage_disks();
        world.set_wake_delay(WAKE_DELAY);
        fill(world)?;
        world.add_clients(Manners {
            writers: 4,
            think: Duration::from_millis(8),
            confirm: false,
            flush_every: 300,
        });
        let mut day = Day {
            fsync: self.fsync,
            logs: true,
            disk_delay: self.options.disk_delay,
            slow_until: Instant::ORIGIN,
            retried_by: Instant::ORIGIN,
            rng: Pcg64Mcg::seed_from_u64(self.seed ^ 0x1C1D_E275),
        };
        for _ in 0..self.incidents {
            day.incident(world)?;
            day.pause(world)?;
        }
        settle(world)?;
        check(world, Some(world.now()))?;
        Ok(())
    }
}

/// Something for snapshots to carry. By commands, since what `DEBUG POPULATE` makes is not replicated.
fn fill(world: &mut World) -> Result<(), Stuck> {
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

struct Day {
    fsync: Fsync,
    /// Whether the primary's log is on, and whole.
    logs: bool,
    /// How long a sync usually takes.
    disk_delay: Duration,
    /// Until when the primary's disk does what it was asked for while it was slow.
    slow_until: Instant,
    /// When the AOF writes that failed during the last disk fault have been retried.
    retried_by: Instant,
    rng: Pcg64Mcg,
}

impl Day {
    fn below(&mut self, n: u32) -> u32 {
        self.rng.next_u32() % n
    }

    /// Mostly short, so that things happen during each other.
    fn pause(&mut self, world: &mut World) -> Result<(), Stuck> {
        let most = [20, 200, 2500][self.below(3) as usize];
        let millis = u64::from(self.below(most));
        world.run_for(Duration::from_millis(millis))
    }

    fn incident(&mut self, world: &mut World) -> Result<(), Stuck> {
        match self.below(15) {
            0..3 => self.crash_primary(world)?,
            3 | 4 => self.crash_replica(world)?,
            5 => drop(world.tell(PRIMARY, &[&["BGSAVE"]])),
            6 | 7 => drop(world.tell(PRIMARY, &[&["BGREWRITEAOF"]])),
            8 => self.switch_log(world)?,
            9 => self.cut_replica(world),
            10 => self.weather(world),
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

    fn crash_primary(&mut self, world: &mut World) -> Result<(), Stuck> {
        let loss = self.loss();
        let until = self.promised(world, loss);
        world.crash(PRIMARY, loss);
        // Who starts has the disk for itself.
        world.set_disk_delay(self.disk_delay);
        let down = u64::from(self.below(1500));
        world.run_for(Duration::from_millis(down))?;
        // No client writes before it has been looked at what is there.
        world.clients.rest(true);
        if world.has_faulty_disk(PRIMARY) {
            // It starts, or gives up, and does no harm by it.
            world.restart(PRIMARY)?;
            self.pause(world)?;
            world.set_disk_fault(PRIMARY, None);
        }
        world.restart(PRIMARY)?;
        // Without a log the last snapshot is all there is; it may be any, but it is whole.
        let until = self.logs.then_some(until);
        let found = check(world, until)?;
        world.clients.ledger.begin_anew(&found);
        world.clients.rest(false);
        Ok(())
    }

    /// If the primary ends now, everything that was acknowledged up to this time is there afterwards.
    fn promised(&self, world: &World, loss: Loss) -> Instant {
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
        // While a sync takes longer than that, no client is answered any more.
        before(world.clients.ledger.last_acknowledged(), lost)
    }

    /// The disks are busy with something else for a while.
    fn slow_disks(&mut self, world: &mut World) -> Result<(), Stuck> {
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

    /// A disk is full, or broken, until an operator sees to it.
    fn faulty_disk(&mut self, world: &mut World) -> Result<(), Stuck> {
        let victim = pick(&world.hosts(), &mut self.rng).unwrap_or(PRIMARY);
        world.set_disk_fault(victim, Some(disk_fault(&mut self.rng)));
        let words: &[&str] = match self.below(4) {
            0 => &["BGSAVE"],
            1 => &["BGREWRITEAOF"],
            _ => &["PING"],
        };
        world.tell(victim, &[words]);
        self.pause(world)?;
        self.pause(world)?;
        if victim == PRIMARY && (!world.is_running(PRIMARY) || self.below(3) == 0) {
            self.crash_primary(world)?;
        }
        world.set_disk_fault(victim, None);
        self.retried_by = world.now() + RETRY_MAX;
        world.restart(victim)?;
        // After a snapshot that failed no client writes before one succeeds.
        world.tell(victim, &[&["BGSAVE", "SCHEDULE"]]);
        Ok(())
    }

    fn crash_replica(&mut self, world: &mut World) -> Result<(), Stuck> {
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

    fn weather(&mut self, world: &mut World) {
        *world.network_mut().faults_mut() = Faults {
            delay_max: Duration::from_millis(u64::from(1 + self.below(60))),
            loss_percent: u8::try_from(self.below(15)).unwrap_or(0),
            ..Faults::default()
        };
    }

    /// An operator switches the log off or on, and writes that into redis.conf when it is done.
    fn switch_log(&mut self, world: &mut World) -> Result<(), Stuck> {
        if self.logs {
            self.logs = false;
            world.tell(PRIMARY, &[&["CONFIG", "SET", "appendonly", "no"]]);
            world.append_conf(PRIMARY, "appendonly no\n");
            return Ok(());
        }
        world.tell(PRIMARY, &[&["CONFIG", "SET", "appendonly", "yes"]]);
        // Behind what slow disks have yet to do.
        for _ in 0..1000 {
            world.run_for(Duration::from_millis(50))?;
            if has_log(world)? {
                world.append_conf(PRIMARY, "appendonly yes\n");
                self.logs = true;
                return Ok(());
            }
        }
        Err(Stuck::Wrong("the log does not come back".into()))
    }
}

const fn before(time: Instant, by: Duration) -> Instant {
    Instant::from_micros(time.as_micros().saturating_sub(by.as_micros() as u64))
}

fn has_log(world: &mut World) -> Result<bool, Stuck> {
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

/// Compares what is there with what the clients were told up to a time; without a time anything whole will do.
fn check(world: &mut World, until: Option<Instant>) -> Result<Vec<(Group, u64)>, Stuck> {
    let groups = world.clients.ledger.groups();
    let mut found = Vec::new();
    for group in groups {
        let (writer, kind) = group;
        let read = kind.read(writer);
        let read: Vec<&str> = read.iter().map(String::as_str).collect();
        let reply = world.ask(PRIMARY, &read)?;
        let number = number_in(PRIMARY, group, &reply)?;
        let allowed = world.clients.ledger.allowed(group, until);
        if !allowed.contains(number) {
            let text = format!("{PRIMARY} has {number} for {group:?}, not {allowed:?}");
            return Err(Stuck::Wrong(text));
        }
        found.push((group, number));
    }
    Ok(found)
}
