//! The clusters that receive copied data, and the processes that write to them.

use core::time::Duration;

use shoal_archive::{Error, MemoryStore, Task};
use shoal_simnet::HostId;
use shoal_simworld::{
    Draw, Keys, MANAGED, Options, Session, SimError, World, difference, keys_by_slot, libraries,
};
use shoal_slots::{DatabaseSet, Instant, SyncMode, UnixMillis};

use crate::archive::ArchiveProcess;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::workloads::{encode, words};

const DAY: Duration = Duration::from_secs(86_400);
const SAMPLE_INTERVAL: Duration = Duration::from_millis(200);

/// A cluster in a world of its own. Its first shard has a replica.
pub(super) struct Target {
    pub(super) world: World,
    /// The bytes that the keys of each node may use, if memory is finite.
    limit: Option<u64>,
    next_sample: Instant,
}

impl Target {
    /// Starts an empty cluster with the source's databases and eviction policy.
    pub(super) fn new(
        source: &Cluster,
        draw: &mut Draw,
        (nodes, shards): (u32, u16),
        unsharded: DatabaseSet,
        conf: &str,
    ) -> Result<Self, SimError> {
        let setup = &source.setup;
        let databases = (setup.unsharded.iter())
            .fold(setup.database_count() as usize, |count, db| {
                count.max(db + 1)
            });
        let is_standby = conf.contains("standby yes");
        let mut conf = format!("{conf}save \"\"\ncluster-databases {databases}\n");
        let is_about_memory = |it: &&str| {
            ["maxmemory-", "repl-backlog-size", "latency-tracking"]
                .iter()
                .any(|name| it.starts_with(name))
        };
        conf.extend(
            setup
                .options
                .conf
                .split_inclusive('\n')
                .filter(is_about_memory),
        );
        let options = Options {
            nodes,
            conf,
            ..Options::default()
        };
        let mut world = World::stopped(draw.below(u32::MAX).into(), options);
        for host in world.hosts() {
            world.set_extensions(host, setup.extensions.clone());
        }
        // No key expires on this clock, so all can be compared. A standby keeps expired keys anyway.
        if !is_standby {
            world.set_unix_time(Duration::from_millis(world.unix_millis()) - DAY);
        }
        world.allow_epoch_conflicts();
        world.start_with_spare_shards(shards, 0, unsharded)?;
        world.run_until(TIMEOUT, World::is_fully_healthy)?;
        Ok(Self {
            world,
            limit: None,
            next_sample: Instant::ORIGIN,
        })
    }

    /// Like [`Self::new`], for one managed shard of three voters.
    pub(super) fn managed(
        source: &Cluster,
        draw: &mut Draw,
        unsharded: DatabaseSet,
        conf: &str,
    ) -> Result<Self, SimError> {
        let conf = format!("{MANAGED}cluster-autopilot no\n{conf}");
        let mut target = Self::new(source, draw, (3, 1), unsharded, &conf)?;
        target.world.add_voters(&target.world.hosts())?;
        Ok(target)
    }

    /// Starts a target for restores and imports.
    pub(super) fn for_copies(source: &Cluster, draw: &mut Draw) -> Result<Self, SimError> {
        let setup = &source.setup;
        let aof = if setup.has_aof() { "yes" } else { "no" };
        let conf = &format!("appendonly {aof}\n");
        if setup.management.is_some() && draw.one_in(2) {
            let mut target = Self::managed(source, draw, setup.unsharded, conf)?;
            if setup.is_synchronous() {
                target.world.set_sync_replication(SyncMode::Yes)?;
            }
            return Ok(target);
        }
        let size = draw.pick(&[(2, 1), (3, 2), (4, 3)]);
        let unsharded = draw.pick(&[DatabaseSet::default(), setup.unsharded]);
        Self::new(source, draw, size, unsharded, conf)
    }

    /// Lets the keys of each node use `bytes`, with the same kind of limit as in the source.
    pub(super) fn limit_memory(&mut self, source: &Cluster, bytes: u64) {
        if self.limit.replace(bytes) != Some(bytes) {
            for host in self.world.hosts() {
                source.memory.limit(&mut self.world, host, bytes);
            }
        }
    }

    pub(super) fn run_for(&mut self, time: Duration) -> Result<(), SimError> {
        if self.limit.is_some() && self.next_sample <= self.world.now() {
            self.next_sample = self.world.now() + SAMPLE_INTERVAL;
            for host in self.world.hosts() {
                self.world.sample_memory(host);
            }
        }
        self.world.run_for(time)
    }

    /// Runs `process` to its end, and `after_step` after each of its steps.
    pub(super) fn finish(
        &mut self,
        process: &mut ArchiveProcess,
        store: &mut MemoryStore,
        mut after_step: impl FnMut(
            &mut Self,
            &mut ArchiveProcess,
            &mut MemoryStore,
        ) -> Result<(), SimError>,
    ) -> Result<Result<(), Error>, SimError> {
        let deadline = self.world.now() + TIMEOUT;
        loop {
            process.step(&mut self.world, store);
            after_step(self, process, store)?;
            if let Some(result) = process.result.clone() {
                return Ok(result);
            }
            ensure!(
                self.world.now() < deadline,
                "a task on the archive does not end: {:?}",
                process.events.last()
            );
            self.run_for(Duration::from_millis(if process.is_sending() {
                1
            } else {
                10
            }))?;
        }
    }

    /// Starts to migrate a slot that the source's clients use, if there is a second shard.
    pub(super) fn move_slot(&mut self, source: &Cluster, draw: &mut Draw) -> Option<()> {
        let slot = draw
            .pick(&source.busy.concat())
            .slot(&self.world.newest_layout().unsharded);
        let owner = self.world.owner_of_slot(slot)?;
        let id = self
            .world
            .id_of(self.primaries().into_iter().find(|it| *it != owner)?)?;
        let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}");
        self.world.send_as_operator(owner, &command);
        Some(())
    }

    pub(super) fn primaries(&self) -> Vec<HostId> {
        self.world
            .running_hosts()
            .filter(|it| self.world.owns_slots(*it))
            .collect()
    }

    /// Describes the keys that clients can read.
    pub(super) fn keys(&self) -> Keys {
        let primaries = self.primaries().into_iter();
        primaries
            .flat_map(|host| self.keys_of(host, host))
            .collect()
    }

    /// Checks that each connected replica has the keys that clients can read on its primary.
    pub(super) fn check_replicas(&self) -> Result<(), SimError> {
        let world = &self.world;
        let replicas = world.replicas();
        // The data plane of a former primary learns of its demotion last.
        let is_connected = |host| {
            let status = world.data(host).map(|data| data.replication_status());
            world.is_in_sync(host) && status.is_some_and(|status| status.primary.is_some())
        };
        for (replica, primary) in replicas.filter(|(replica, _)| is_connected(*replica)) {
            let difference = difference(
                &self.keys_of(primary, primary),
                &self.keys_of(replica, primary),
            );
            ensure!(
                difference.is_none(),
                "a copy has succeeded before the replica {replica} had it: {difference:?}"
            );
        }
        Ok(())
    }

    /// Describes the keys that `host` has in the slots of `owner`.
    fn keys_of(&self, host: HostId, owner: HostId) -> Keys {
        let slots = self
            .world
            .data(host)
            .map(|data| keys_by_slot(data.keyspace()));
        let slots = slots.into_iter().flatten();
        let owned = slots.filter(|(slot, _)| self.world.owner_of_slot(*slot) == Some(owner));
        owned.flat_map(|(_, keys)| keys).collect()
    }

    /// Returns the Unix time in milliseconds at which a key expires.
    pub(super) fn expiry(&self, db: usize, key: &[u8]) -> Option<i64> {
        let keyspace = self.world.data(self.owner_of(db, key)?)?.keyspace();
        keyspace.dump_key(db, key, UnixMillis(0))?.expire_at
    }

    /// Executes the command `name` for a key, with the further arguments `rest`.
    pub(super) fn execute(
        &mut self,
        db: usize,
        name: &str,
        key: &[u8],
        rest: &[&str],
    ) -> Result<(), SimError> {
        let args = [name.as_bytes(), key]
            .into_iter()
            .chain(rest.iter().map(|arg| arg.as_bytes()));
        let session = self.send(db, key, words(args));
        let mut session = session.ok_or_else(|| SimError::Wrong("a key has no primary".into()))?;
        let deadline = self.world.now() + TIMEOUT;
        let reply = loop {
            match session.poll_reply(&mut self.world) {
                Some(reply) => break reply,
                None => self.run_for(Duration::from_millis(1))?,
            }
            ensure!(self.world.now() < deadline, "{name} gets no reply");
        };
        session.disconnect(&mut self.world);
        ensure!(reply.as_error().is_none(), "{name} fails: {reply:?}");
        Ok(())
    }

    /// Sends a command to the primary of `key`, if there is one, without waiting for the reply.
    pub(super) fn send(&mut self, db: usize, key: &[u8], args: Vec<Vec<u8>>) -> Option<Session> {
        let owner = self.owner_of(db, key)?;
        let session = Session::open_in(&mut self.world, owner, db, &[])?;
        session.send(&mut self.world, &encode(&[args]));
        Some(session)
    }

    fn owner_of(&self, db: usize, key: &[u8]) -> Option<HostId> {
        let slot = self.world.newest_layout().unsharded.slot_of_key(db, key);
        self.world.owner_of_slot(slot)
    }

    /// Returns a new RDB file of a node.
    pub(super) fn snapshot(&mut self, host: HostId) -> Result<Vec<u8>, SimError> {
        let read = |world: &World| world.durable_file(host, "dump.rdb").map(Vec::from);
        // A former replica still has the file of its full resync.
        let old = read(&self.world);
        self.world.command(host, &["BGSAVE", "SCHEDULE"]);
        self.world.run_until(TIMEOUT, |it| read(it) != old)?;
        Ok(read(&self.world).unwrap_or_default())
    }

    /// Deletes all keys and libraries.
    pub(super) fn flush(&mut self) -> Result<(), SimError> {
        for host in self.primaries() {
            self.world.command(host, &["FLUSHALL"]);
            self.world.command(host, &["FUNCTION", "FLUSH"]);
        }
        // A managed cluster deletes its libraries only once the voters have stored that change.
        let deadline = self.world.now() + TIMEOUT;
        for host in self.primaries() {
            while libraries(&mut self.world, host).is_some_and(|it| !it.is_empty()) {
                ensure!(
                    self.world.now() < deadline,
                    "the target keeps its libraries"
                );
                self.run_for(Duration::from_millis(20))?;
            }
        }
        self.settle()
    }

    /// Waits until the nodes agree on the slots and on the data.
    pub(super) fn settle(&mut self) -> Result<(), SimError> {
        let deadline = self.world.now() + TIMEOUT;
        while !self.world.is_fully_healthy() || !self.world.replicas_caught_up() {
            ensure!(self.world.now() < deadline, "the target does not recover");
            self.run_for(Duration::from_millis(20))?;
        }
        Ok(())
    }
}

pub(super) fn spawn(draw: &mut Draw, task: impl FnOnce(u64) -> Task) -> ArchiveProcess {
    let seed = draw.below(u32::MAX).into();
    let mut process = ArchiveProcess::new(task(seed), seed);
    process.has_faults = true;
    process
}
