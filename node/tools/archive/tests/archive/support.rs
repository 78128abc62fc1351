//! A source, a target and a store, on one clock.

use std::collections::BTreeMap;
use std::time::Duration;

use shoal_archive::{
    Address, ArchiveConfig, Error, Event, Listing, MemoryStore, Plan, RestoreConfig, StandbyConfig,
    Task, UnixMillis,
};
use shoal_resp::{BytesMut, Decoder, Frame, Limits};
use shoal_sim::{ArchiveProcess, HostId, Options, Slot, World};

const TICK: Duration = Duration::from_millis(10);
const CONF: &str = "save \"\"\ncluster-databases 3\n";
pub(crate) const STANDBY: &str = "standby yes\n";
pub(crate) const EMPTY_START: &str = "-empty-start";
pub(crate) const FIRST: HostId = HostId(0);
pub(crate) const LIBRARY: &str = r##"FUNCTION LOAD "#!lua name=l\nredis.register_function{function_name='f', callback=function() return 7 end, flags={'no-writes'}}""##;

/// Starts a cluster, or a standalone server if `shards` is 0.
pub(crate) fn start(nodes: u32, shards: u16, conf: &str) -> World {
    let mode = if shards == 0 {
        "cluster-enabled no\n"
    } else {
        ""
    };
    let options = Options {
        nodes,
        conf: [CONF, mode, conf].concat(),
        ..Options::default()
    };
    let mut world = match shards {
        0 => World::new(1, options),
        _ => World::preconfigured(1, options, shards).unwrap(),
    };
    world.run_for(Duration::from_secs(4)).unwrap();
    world
}

/// Starts a managed cluster of three nodes.
pub(crate) fn managed(unsharded: &str, conf: &str) -> World {
    let founders = [0, 1, 2].map(|it| HostId(it).to_string()).join(" ");
    let conf = format!(
        "{CONF}cluster-managed yes\ncluster-auth-secret 0123456789abcdef0123456789abcdef\n\
         cluster-seeds {founders}\ncluster-founders {founders}\ncluster-unsharded-databases {unsharded:?}\n\
         cluster-name test\ncluster-auth require\ncluster-autopilot yes\n{conf}"
    );
    let mut world = World::new(
        1,
        Options {
            nodes: 3,
            conf,
            ..Default::default()
        },
    );
    world.run_for(Duration::from_secs(20)).unwrap();
    world
}

pub(crate) fn node() -> Address {
    ArchiveProcess::address(FIRST)
}

/// Sends inline commands that are separated by `; `, and returns the last reply.
pub(crate) fn try_on(world: &mut World, host: HostId, commands: &str) -> Frame {
    let connection = world.connect(host).unwrap();
    world.send(
        connection,
        (commands.replace("; ", "\r\n") + "\r\n").as_bytes(),
    );
    let (mut input, mut decoder) = (BytesMut::new(), Decoder::new(Limits::default()));
    let (mut replies, deadline) = (Vec::new(), world.elapsed() + Duration::from_secs(10));
    while replies.len() < commands.split("; ").count() {
        assert!(world.elapsed() < deadline, "no reply to {commands}");
        input.extend(world.receive(connection));
        match decoder.decode(&mut input).unwrap() {
            Some(reply) => replies.push(reply),
            None => world.run_for(Duration::from_millis(1)).unwrap(),
        }
    }
    world.disconnect(connection);
    let error = replies.iter().find(|it| it.as_error().is_some());
    error.or(replies.last()).unwrap().clone()
}

#[track_caller]
pub(crate) fn on(world: &mut World, host: HostId, commands: &str) -> Frame {
    let reply = try_on(world, host, commands);
    assert!(reply.as_error().is_none(), "{commands}: {reply:?}");
    reply
}

/// Like [`on`], for the owner of the key that is the second word.
#[track_caller]
pub(crate) fn call(world: &mut World, commands: &str) -> Frame {
    let key = commands.split([' ', ';']).nth(1).unwrap();
    on(
        world,
        world.owner_of(key.as_bytes()).unwrap_or(FIRST),
        commands,
    )
}

/// Starts an atomic migration of the slot of `key`.
pub(crate) fn migrate(world: &mut World, key: &str, to: HostId) {
    let (slot, id) = (Slot::of_key(key.as_bytes()), world.id_of(to).unwrap());
    let from = world.owner_of(key.as_bytes()).unwrap();
    on(
        world,
        from,
        &format!("CLUSTER MIGRATESLOTS SLOTSRANGE {slot} {slot} NODE {id}"),
    );
}

/// Opens the slot of `b` for a migration from node 0 to node 1, and moves only that key.
pub(crate) fn split_slot(world: &mut World) {
    let (slot, to) = (Slot::of_key(b"b"), ArchiveProcess::address(HostId(1)));
    let [from_id, to_id] = [0, 1].map(|it| world.id_of(HostId(it)).unwrap());
    on(
        world,
        HostId(1),
        &format!("CLUSTER SETSLOT {slot} IMPORTING {from_id}"),
    );
    on(
        world,
        FIRST,
        &format!("CLUSTER SETSLOT {slot} MIGRATING {to_id}"),
    );
    on(
        world,
        FIRST,
        &format!("MIGRATE {} {} b 0 1000", to.host, to.port),
    );
}

/// Promotes a replica without the writes that it has missed since its suspension.
pub(crate) fn take_over(world: &mut World, replica: HostId) {
    on(world, replica, "CLUSTER FAILOVER TAKEOVER");
    world.resume_replication(replica).unwrap();
}

/// Returns the digest of each key that clients can read, without the markers of a standby.
pub(crate) fn contents(world: &mut World) -> BTreeMap<String, [u8; 20]> {
    let mut all = BTreeMap::new();
    for host in world.hosts() {
        if world.replication_info(host, "role").as_deref() != Some("master") {
            continue;
        }
        for db in 0..world.data(host).unwrap().keyspace().database_count().min(3) {
            let keys = on(world, host, &format!("SELECT {db}; KEYS *"));
            for key in keys
                .as_items()
                .unwrap()
                .iter()
                .map(|it| it.as_bytes().unwrap())
            {
                let digest = world.data(host).unwrap().keyspace().digest_value(db, key);
                all.insert(format!("{db}/{}", key.escape_ascii()), digest);
            }
        }
    }
    all.retain(|key, _| !key.contains("/shoal:standby:"));
    all
}

pub(crate) fn has_notice(archiver: &ArchiveProcess, part: &str) -> bool {
    let mut events = archiver.events.iter();
    events.any(|it| matches!(it, Event::Notice(text) if text.contains(part)))
}

/// Returns the reason of each [`Event::Unverified`].
pub(crate) fn unverified(events: &[Event]) -> Vec<String> {
    let reasons = events.iter().filter_map(|event| match event {
        Event::Unverified(reason) => Some(reason.clone()),
        _ => None,
    });
    reasons.collect()
}

pub(crate) struct Rig {
    pub(crate) source: World,
    pub(crate) target: World,
    pub(crate) store: MemoryStore,
    pub(crate) config: ArchiveConfig,
    pub(crate) archivers: Vec<ArchiveProcess>,
    /// The processes that are connected to the target.
    pub(crate) writers: Vec<ArchiveProcess>,
    /// The number of slots and the time in each report of stale slots of the last restore.
    pub(crate) stale: Vec<(usize, UnixMillis)>,
    /// The difference of the clocks of further writers, in milliseconds.
    pub(crate) clock_offset: i64,
    seed: u64,
}

impl Rig {
    pub(crate) fn idle(source: World, target: World) -> Self {
        let (store, config) = (MemoryStore::default(), ArchiveConfig::new(node()));
        Self {
            source,
            target,
            store,
            config,
            archivers: Vec::new(),
            writers: Vec::new(),
            stale: Vec::new(),
            clock_offset: 0,
            seed: 0,
        }
    }

    /// Returns a rig whose archive has its first snapshots.
    pub(crate) fn new(source: World, target: World) -> Self {
        let mut rig = Self::idle(source, target);
        rig.start_archiver();
        rig.checkpoint();
        rig
    }

    pub(crate) fn start_archiver(&mut self) {
        self.seed += 1;
        self.archivers.push(ArchiveProcess::new(
            Task::archive(self.config.clone(), self.seed),
            self.seed,
        ));
    }

    pub(crate) fn kill_archiver(&mut self) {
        self.archivers
            .remove(0)
            .kill(&mut self.source, &mut self.store);
    }

    pub(crate) fn spawn(&mut self, task: impl FnOnce(u64) -> Task) -> &mut ArchiveProcess {
        self.seed += 1;
        let mut process = ArchiveProcess::new(task(self.seed), self.seed);
        process.clock_offset = self.clock_offset;
        self.writers.push(process);
        self.writers.last_mut().unwrap()
    }

    pub(crate) fn start_follower(&mut self) -> &mut ArchiveProcess {
        self.spawn(|seed| Task::follow(StandbyConfig::new(node()), seed))
    }

    pub(crate) fn kill_writer(&mut self) {
        self.writers
            .pop()
            .unwrap()
            .kill(&mut self.target, &mut self.store);
    }

    pub(crate) fn now(&self) -> UnixMillis {
        ArchiveProcess::time(&self.source)
    }

    pub(crate) fn run(&mut self, millis: u64) {
        let end = self.now() + Duration::from_millis(millis);
        self.run_until(|it| it.now() >= end);
    }

    #[track_caller]
    pub(crate) fn run_until(&mut self, is_done: impl Fn(&Self) -> bool) {
        let deadline = self.source.elapsed() + Duration::from_secs(400);
        while !is_done(self) {
            let end = self.source.elapsed().max(self.target.elapsed()) + TICK;
            let all = self.archivers.iter().chain(&self.writers);
            assert!(
                end < deadline,
                "{:?}",
                Vec::from_iter(all.map(|it| (&it.result, it.events.last())))
            );
            for (world, processes) in [
                (&mut self.source, &mut self.archivers),
                (&mut self.target, &mut self.writers),
            ] {
                world.run_for(end - world.elapsed()).unwrap();
                processes
                    .iter_mut()
                    .for_each(|it| it.step(world, &mut self.store));
            }
        }
    }

    /// Runs only the target and the last writer, until that gets a reply that `is_awaited`. Breaks
    /// the connection instead of delivering it, so that the writer pauses before it asks again.
    pub(crate) fn interrupt_at(&mut self, is_awaited: impl Fn(&str) -> bool) {
        let writer = self.writers.last_mut().unwrap();
        let mut has_arrived = false;
        while !has_arrived {
            assert_eq!(writer.result, None);
            self.target.run_for(TICK).unwrap();
            writer.step_until_applied(&mut self.target, &mut self.store, &mut |_, _, bytes| {
                has_arrived |= is_awaited(&String::from_utf8_lossy(bytes));
                !has_arrived
            });
        }
    }

    /// Returns a whole second after all writes so far, once the archive has it.
    #[track_caller]
    pub(crate) fn checkpoint(&mut self) -> UnixMillis {
        let time = UnixMillis((self.now().secs() + 2) * 1000);
        self.run_until(|rig| {
            let last = rig.archivers.last().unwrap().events.last();
            matches!(last, Some(Event::Status(it)) if it.archived_until > Some(time))
        });
        time
    }

    /// Waits until the last follower has applied all writes so far, and compares the clusters.
    #[track_caller]
    pub(crate) fn assert_standby_catches_up(&mut self) {
        let time = self.now();
        self.run_until(|rig| {
            let mut events = rig.writers.last().unwrap().events.iter();
            let last = events.rfind(|event| !matches!(event, Event::Compared(_)));
            matches!(last, Some(Event::Applied(applied)) if *applied > time)
        });
        assert_eq!(contents(&mut self.target), contents(&mut self.source));
    }

    /// Runs the last writer to its end, and returns its events.
    pub(crate) fn join(&mut self) -> Result<Vec<Event>, Error> {
        self.run_until(|it| it.writers.last().unwrap().result.is_some());
        let process = self.writers.pop().unwrap();
        process.result.unwrap().map(|()| process.events)
    }

    pub(crate) fn list(&mut self) -> Listing {
        self.spawn(|_| Task::list());
        match self.join().unwrap().pop() {
            Some(Event::Listing(listing)) => listing,
            other => panic!("{other:?}"),
        }
    }

    /// Empties the target, and restores all keys in many partitions.
    pub(crate) fn restore(&mut self, time: UnixMillis) -> Result<Plan, Error> {
        for host in self.target.hosts() {
            try_on(&mut self.target, host, "FLUSHALL");
        }
        self.restore_with(|config| (config.until, config.partition_len) = (Some(time), 64))
    }

    pub(crate) fn restore_with(
        &mut self,
        configure: impl FnOnce(&mut RestoreConfig),
    ) -> Result<Plan, Error> {
        let mut config = RestoreConfig::new(node());
        configure(&mut config);
        self.spawn(|seed| Task::restore(config, seed));
        let events = self.join()?;
        self.stale = Vec::from_iter(events.iter().map_while(|event| match event {
            Event::Stale { slots, time } => Some((slots.len(), *time)),
            _ => None,
        }));
        match events[self.stale.len()..] {
            [Event::Plan(plan), .., Event::Restored { .. }] => Ok(plan),
            ref other => panic!("{other:?}"),
        }
    }

    #[track_caller]
    pub(crate) fn assert_restores_the_present(&mut self) {
        let time = self.checkpoint();
        self.restore(time).unwrap();
        assert_eq!(contents(&mut self.target), contents(&mut self.source));
    }

    /// Restores `time`, and returns the value of the key `b`.
    #[track_caller]
    pub(crate) fn value_at(&mut self, time: UnixMillis) -> Frame {
        self.restore(time).unwrap();
        call(&mut self.target, "GET b")
    }

    pub(crate) fn segments(&self) -> Vec<String> {
        let names = self.store.objects.keys();
        names
            .filter(|it| it.starts_with("segment/") && !it.ends_with(EMPTY_START))
            .cloned()
            .collect()
    }
}
