//! Writes the keys that the [conservation check](crate::harness::ledger) follows, and limits the
//! memory of the nodes to fit them.

use core::time::Duration;
use std::collections::BTreeSet;

use shoal_resp::Frame;
use shoal_simnet::HostId;
use shoal_simworld::{Draw, Session, SimError};
use shoal_slots::Instant;

use super::Workload;
use crate::harness::cluster::{Cluster, TIMEOUT};
use crate::harness::known::Excuse;
use crate::harness::layout::Place;
use crate::harness::ledger::{Set, Witness};
use crate::harness::machine::claims;
use crate::harness::set_aside;
use crate::harness::setup::{Caution, Persistence};

/// The number of witnesses that are written before the first incident.
const INITIAL: usize = 40;
/// The length of their values if memory is finite. They then outweigh everything else in a node.
const LARGE_LEN: &str = "30000";
/// The memory in bytes that a node needs beyond its baseline and its data, such as for its clients.
const OVERHEAD: u64 = 64 * 1024;
/// The bytes that other workloads get.
const SHARED_ROOM: u64 = 768 * 1024;
const REPLY_TIMEOUT: Duration = Duration::from_millis(1500);

/// The memory of a cluster's nodes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sizes {
    /// The part of a large node that the largest shard fills at the start, unless `is_shared`.
    pub(crate) percent: u64,
    /// Whether one replica is too small for its shard's data.
    pub(crate) has_small_node: bool,
    pub(crate) uses_budget: bool,
    /// Whether other workloads store data, and may fill the nodes.
    pub(crate) is_shared: bool,
}

pub(crate) struct Witnesses {
    /// The databases and the hash tags of the keys.
    tags: Vec<(usize, String)>,
    /// The longest pause between two writes, or `None` if the cluster is idle.
    think: Option<Duration>,
    next: Instant,
    /// The index of the last write's tag, and whether the next write completes a pair with it.
    tag: usize,
    is_in_pair: bool,
    pending: Vec<Write>,
    initial: Set,
    /// The acknowledged writes that have yet to reach the disk of their node, and their times.
    unsynced: Vec<(Set, HostId, Duration)>,
}

/// A write, followed by `WAIT` or `WAITAOF` for all replicas.
struct Write {
    witness: Witness,
    session: Session,
    host: HostId,
    /// The machines of the shard, including those that are down.
    shard: Vec<HostId>,
    is_acknowledged: bool,
    sent: Duration,
    /// The machines that have had the key in memory, and those that have had it in a file.
    holders: [BTreeSet<HostId>; 2],
    /// The members of the sync set when the write was sent.
    members: BTreeSet<HostId>,
}

impl Witnesses {
    /// Writes the initial keys, until every replica has acknowledged them.
    pub(crate) fn start(
        cluster: &mut Cluster,
        draw: &mut Draw,
        memory: Option<Sizes>,
        is_idle: bool,
    ) -> Result<Self, SimError> {
        let tags = (0..draw.pick(&[3, 6, INITIAL])).map(|_| format!("t{}", draw.below(1000)));
        let databases = [0, cluster.setup.has_unsharded().into(), 0];
        let tags = Vec::from_iter(databases.into_iter().cycle().zip(tags));
        cluster.add_busy(tags.iter().take(3).map(|(db, tag)| Place::of(*db, tag)));
        let think = cluster.setup.node_timeout() * draw.pick(&[2, 4, 10]) / 5;
        let mut workload = Self {
            tags,
            think: (!is_idle).then_some(think),
            next: Instant::ORIGIN,
            tag: 0,
            is_in_pair: false,
            pending: Vec::new(),
            initial: 0,
            unsynced: Vec::new(),
        };
        let keys = (workload.tags.iter().cycle().take(INITIAL))
            .filter_map(|(db, tag)| cluster.ledger.add(*db, tag));
        let len = memory.map_or("0", |it| if it.is_shared { "10000" } else { LARGE_LEN });
        let (keys, deadline) = (Vec::from_iter(keys), cluster.world.now() + TIMEOUT);
        workload.initial = cluster.ledger.select(|_| true);
        while workload.initial != cluster.ledger.replicated {
            ensure!(
                cluster.world.now() < deadline,
                "the initial keys are not replicated"
            );
            if workload.pending.is_empty() {
                let replicated = cluster.ledger.replicated;
                for witness in keys.iter().filter(|it| it.bit & replicated == 0) {
                    workload.write(cluster, witness.clone(), len);
                }
            }
            cluster.run_for(Duration::from_millis(10))?;
            workload.watch(cluster)?;
        }
        if let Some(memory) = memory {
            limit_memory(cluster, draw, memory)?;
        }
        Ok(workload)
    }

    fn write(&mut self, cluster: &mut Cluster, witness: Witness, offset: &str) -> Option<()> {
        let host = cluster.world.owner_of_slot(witness.slot)?;
        let shard = cluster.shard_of(host);
        let replicas = (shard.len() - 1).to_string();
        let waits_for_disks = cluster.setup.has_aof()
            && witness.bit & self.initial == 0
            && (witness.bit.ilog2() / 4).is_multiple_of(2);
        let commands: [&[&str]; 2] = [
            &["SETRANGE", &witness.key, offset, &witness.key],
            match waits_for_disks {
                true => &["WAITAOF", "1", &replicas, "1200"],
                false => &["WAIT", &replicas, "300"],
            },
        ];
        let session = Session::open_in(&mut cluster.world, host, witness.db, &commands)?;
        self.pending.push(Write {
            witness,
            session,
            host,
            shard,
            is_acknowledged: false,
            sent: cluster.world.elapsed(),
            holders: Default::default(),
            members: sync_members(cluster, host),
        });
        Some(())
    }

    /// Checks that a write reaches the AOF of an undisturbed primary in time.
    fn check_syncs(&mut self, cluster: &Cluster) -> Result<(), SimError> {
        let (ledger, now) = (&cluster.ledger, cluster.world.elapsed());
        let Some(delay) = cluster.setup.sync_delay() else {
            return Ok(());
        };
        for (bit, host, at) in self.unsynced.extract_if(.., |it| it.2 + delay < now) {
            let machine = cluster.machine(host);
            ensure!(
                ledger.visible(host) & !ledger.on_disk(host) & bit == 0
                    || machine.disk_faulted.is_some()
                    || !machine.is_undisturbed_since(at)
                    || !cluster.world.owns_slots(host),
                "{host} has not synced {} within {delay:?}",
                ledger.first_key(bit)
            );
        }
        Ok(())
    }
}

impl Write {
    /// Protects the witness according to the replies so far. Returns whether the write has ended.
    fn poll(&mut self, cluster: &mut Cluster) -> Result<bool, SimError> {
        self.witness.slot = cluster.slot_of(self.place());
        let (ledger, bit) = (&cluster.ledger, self.witness.bit);
        self.holders[0].extend(cluster.hosts_where(|it, _| ledger.in_memory(it) & bit != 0));
        self.holders[1].extend(cluster.hosts_where(|it, _| ledger.on_disk(it) & bit != 0));
        // Within one tick, a machine can store the key, acknowledge it, and be stopped or reset,
        // or its shard can migrate the key.
        let has_moved = self.holders[0]
            .iter()
            .any(|it| !self.shard.contains(it) && claims(&cluster.world, *it, self.witness.slot));
        let emptied = cluster.hosts_where(|host, it| {
            it.emptied > self.sent || has_moved && self.shard.contains(&host)
        });
        self.holders.iter_mut().for_each(|it| it.extend(&emptied));
        while let Some(reply) = self.session.poll_reply(&mut cluster.world) {
            if self.is_acknowledged {
                return self.confirm(cluster, &reply).map(|()| true);
            }
            if let Some(error) = reply.as_error() {
                let is_full = error.starts_with(b"OOM") && !cluster.memory.may_overflow;
                ensure!(
                    !is_full,
                    "{} refuses a small write for lack of memory",
                    self.host
                );
                return Ok(true);
            }
            self.acknowledge(cluster)?;
        }
        Ok(!self.session.is_open(&cluster.world)
            || cluster.world.elapsed() > self.sent + REPLY_TIMEOUT)
    }

    fn place(&self) -> Place {
        Place::of(self.witness.db, &self.witness.key)
    }

    fn is_excused(&self, cluster: &Cluster) -> bool {
        cluster
            .losses
            .excuses(self.place(), [self.sent, cluster.world.elapsed()])
    }

    fn acknowledge(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        self.is_acknowledged = true;
        cluster.totals.outcome.acknowledged += 1;
        if self.is_excused(cluster) {
            return Ok(());
        }
        cluster
            .ledger
            .acknowledge(self.witness.bit, cluster.world.elapsed());
        let setup = &cluster.setup;
        let record = cluster
            .world
            .newest_record()
            .filter(|_| setup.is_synchronous());
        let copies = 1 + record.map_or(0, |it| usize::from(it.sync_options().min_replicas));
        let holders = &self.holders[usize::from(setup.persistence == Persistence::Aof("always"))];
        let members = &self.members & &sync_members(cluster, self.host);
        ensure!(
            holders.len() >= copies && members.is_subset(holders)
                || !self.session.is_alive(&cluster.world),
            "{} acknowledges {}, which only {holders:?} have stored",
            self.host,
            self.witness.key
        );
        Ok(())
    }

    /// Checks the reply to `WAIT` or `WAITAOF`.
    fn confirm(&self, cluster: &mut Cluster, reply: &Frame) -> Result<(), SimError> {
        let Witness {
            slot, bit, ref key, ..
        } = self.witness;
        let (count, holders) = match (reply, reply.as_items()) {
            (Frame::Integer(replicas), _) => (1 + replicas, &self.holders[0]),
            (_, Some([Frame::Integer(local), Frame::Integer(replicas)])) => {
                (local + replicas, &self.holders[1])
            }
            _ => return Ok(()),
        };
        ensure!(
            holders.len() as i64 >= count
                || self.is_excused(cluster)
                || !self.session.is_alive(&cluster.world),
            "{} confirms {key} with {reply:?}, but only {holders:?} have stored it",
            self.host
        );
        let has_it = |host: &HostId| cluster.ledger.in_memory(*host) & bit != 0;
        if count >= self.shard.len() as i64
            && cluster.shard_of(self.host) == self.shard
            && self.shard.iter().all(has_it)
            && cluster.world.is_served_by(slot, self.host)
        {
            cluster.ledger.replicated |= bit;
            cluster.totals.outcome.confirmed += 1;
        }
        Ok(())
    }
}

impl Workload for Witnesses {
    fn step(&mut self, cluster: &mut Cluster, draw: &mut Draw) -> Result<(), SimError> {
        if let Some(think) = self.think.filter(|_| cluster.world.now() >= self.next) {
            if !self.is_in_pair {
                self.tag = draw.below(self.tags.len() as u32) as usize;
            }
            // The second write of a pair arrives while the first is being synced and replicated.
            self.is_in_pair = !self.is_in_pair && draw.one_in(3);
            let longest = match self.is_in_pair {
                true => cluster.setup.options.disk_delay * 2,
                false => think * 4 / 3,
            };
            self.next = cluster.world.now() + longest * draw.below(100) / 100;
            let (db, tag) = &self.tags[self.tag];
            if let Some(witness) = cluster.ledger.add(*db, tag) {
                self.write(cluster, witness, "0");
            }
        }
        Ok(())
    }

    fn needs_short_ticks(&self, _: &Cluster) -> bool {
        self.is_in_pair
    }

    fn watch(&mut self, cluster: &mut Cluster) -> Result<(), SimError> {
        for mut write in core::mem::take(&mut self.pending) {
            let was_acknowledged = write.is_acknowledged;
            let has_ended = write.poll(cluster)?;
            if write.is_acknowledged && !was_acknowledged {
                self.unsynced
                    .push((write.witness.bit, write.host, cluster.world.elapsed()));
            }
            match has_ended {
                true => write.session.disconnect(&mut cluster.world),
                false => self.pending.push(write),
            }
        }
        self.check_syncs(cluster)?;
        check_owners(cluster)?;
        let (world, memory) = (&cluster.world, &cluster.memory);
        let primaries = world
            .running_hosts()
            .filter(|it| !memory.may_overflow && world.owns_slots(*it));
        for (used, limit) in primaries.filter_map(|it| memory.usage(world, it)) {
            // A plan leaves 10% free, of which its errors of measurement may take half.
            ensure!(
                used < limit / 100 * 95,
                "a plan has filled a primary with {used} of {limit} bytes"
            );
        }
        Ok(())
    }

    fn verify(&mut self, cluster: &mut Cluster, _: &mut Draw) -> Result<(), SimError> {
        let mut files = set_aside::files(cluster);
        for (host, _) in files.extract_if(.., |(_, path)| path.contains("forgotten-")) {
            cluster.tolerate(host, Excuse::FileOfForgottenNode);
        }
        for (host, path) in &files {
            let is_empty = set_aside::is_empty(cluster, *host, path);
            ensure!(!is_empty, "{host} has set nothing aside in {path}");
        }
        if let Some((host, _)) = files.first() {
            let has_lost_writes = !cluster.losses.is_empty();
            let excuse = cluster
                .excuse_for_files
                .or(has_lost_writes.then_some(Excuse::FileAfterFault));
            let needless = || SimError::Wrong(format!("planned changes have led to {files:?}"));
            cluster.tolerate(*host, excuse.ok_or_else(needless)?);
        }
        let is_cautious = cluster.setup.caution == Caution::Survival;
        let promised = cluster.ledger.promised | if is_cautious { self.initial } else { 0 };
        read_back(cluster, promised)?;
        let undone = cluster.ledger.replicated & !promised;
        if undone != 0 {
            cluster.memory.enlarge(&mut cluster.world);
        }
        set_aside::bring_back(cluster, undone)?;
        // A former owner's old snapshot can have keys that their next owner has lost in a crash.
        let ledger = &cluster.ledger;
        read_back(cluster, undone & ledger.replicated & !ledger.stranded())
    }
}

/// Returns the members of the sync set that `primary` leads.
fn sync_members(cluster: &Cluster, primary: HostId) -> BTreeSet<HostId> {
    let world = &cluster.world;
    let set = world
        .id_of(primary)
        .and_then(|id| world.newest_record()?.sync_entry(&id));
    let ids = set.into_iter().flat_map(|it| it.members.keys());
    ids.filter_map(|id| cluster.host_of(*id)).collect()
}

/// Checks that no owner of a slot tells a client that a promised witness does not exist.
fn check_owners(cluster: &mut Cluster) -> Result<(), SimError> {
    for host in Vec::from_iter(cluster.world.running_hosts()) {
        let (world, ledger) = (&mut cluster.world, &cluster.ledger);
        let lacking = ledger.promised & !ledger.visible(host);
        if lacking == 0 || !world.owns_slots(host) {
            continue;
        }
        let missing = lacking & ledger.select(|slot| claims(world, host, slot));
        // Without synchronous replication, a former primary can serve a stale read.
        let is_current = |slot, place| {
            world.is_served_by(slot, host)
                && !cluster.losses.may_have_undone(place, [world.elapsed(); 2])
        };
        if let Some(Witness { db, key, slot, .. }) = ledger.witnesses(missing).first()
            && (cluster.setup.is_synchronous() || is_current(*slot, Place::of(*db, key)))
        {
            let replies =
                world.send_commands(host, &[&["SELECT", &db.to_string()], &["EXISTS", key]]);
            ensure!(
                replies.get(1) != Some(&Frame::Integer(0)),
                "{host} has lost the acknowledged key {key}"
            );
        }
    }
    Ok(())
}

/// Reads witnesses as a client.
fn read_back(cluster: &mut Cluster, set: Set) -> Result<(), SimError> {
    for Witness { db, key, .. } in cluster.ledger.witnesses(set) {
        let value = cluster.ask_key_in(db, &format!("GET {key}"))?;
        ensure!(
            value
                .as_bytes()
                .is_some_and(|it| it.ends_with(key.as_bytes())),
            "the owner of its slot lacks the value of {key}"
        );
    }
    Ok(())
}

fn limit_memory(cluster: &mut Cluster, draw: &mut Draw, memory: Sizes) -> Result<(), SimError> {
    let size = |host| {
        cluster
            .world
            .data(host)
            .map_or(0, |it| it.keyspace().memory_used() as u64)
    };
    let (largest, fullest) =
        (cluster.hosts().into_iter().map(|it| (size(it), it)).max()).ok_or(SimError::TimedOut)?;
    // A further database gets its slot tables once it is sharded, and has keys.
    let others = 1..cluster.setup.database_count() as usize;
    let sharded = others
        .filter(|it| !cluster.setup.stays_unsharded(*it))
        .count() as u64;
    let large = match memory.is_shared {
        true => largest + SHARED_ROOM + sharded * cluster.memory.tables,
        false => OVERHEAD + largest * 100 / memory.percent,
    };
    let small = match memory.has_small_node {
        true => OVERHEAD + largest.midpoint(cluster.memory.tables),
        false => large,
    };
    cluster.memory.uses_budget = memory.uses_budget;
    cluster.memory.may_overflow |= memory.is_shared;
    let victim = cluster.pick(draw, |it| {
        cluster.shard_of(fullest).contains(&it) && !cluster.world.owns_slots(it)
    });
    for host in cluster.hosts() {
        let limit = if Some(host) == victim { small } else { large };
        cluster.memory.limit(&mut cluster.world, host, limit);
    }
    cluster.memory.limits = Some([large, small]);
    Ok(())
}
