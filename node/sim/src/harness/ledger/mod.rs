//! The conservation check: no action of a node removes the last copy of a write.
//!
//! The check follows *witnesses*, which are keys that are written once and never deleted. Each value
//! ends with its key. The ledger knows which machines have each witness in memory, and in a file that
//! they could load after a power loss. An acknowledged witness must be served, unless a rollback
//! undoes it. If every replica has acknowledged it, it must keep a copy even then. If a file has had
//! it, it must keep a file. Only a fault, the exit of a process, and the operator's consent excuse
//! the loss of a last copy. A replica that migrates may drop a file that it has saved sooner than the
//! save points require of its shard.

mod files;

use core::time::Duration;

use shoal_simnet::HostId;
use shoal_simworld::{SimError, World};
use shoal_slots::{DatabaseSet, ReplOffset, Slot, SlotSet, UnixMillis};

use super::known::Excuse;
use super::setup::{Persistence, Setup};
use files::Files;

/// The start of each witness's key. Its number follows, in three digits.
const PREFIX: &str = "witness";

/// A set of witnesses, with one bit for each.
pub(super) type Set = u128;

#[derive(Clone)]
pub(super) struct Witness {
    pub(super) db: usize,
    pub(super) key: String,
    pub(super) slot: Slot,
    pub(super) bit: Set,
    /// The time of the reply to its write.
    acknowledged: Duration,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Whether the nodes load an AOF. `BGREWRITEAOF` writes one even if they do not.
    has_aof: bool,
    keys: Vec<Witness>,
    unsharded: DatabaseSet,
    machines: Vec<Copies>,
    /// The witnesses that every replica has acknowledged.
    pub(super) replicated: Set,
    /// The acknowledged witnesses that no rollback has undone. Their owners must have them.
    pub(super) promised: Set,
    /// The part of `promised` that has always had a copy that the ledger counts.
    acknowledged: Set,
    /// The witnesses that must keep a file.
    saved: Set,
}

/// The witnesses on one machine.
#[derive(Clone, Default)]
struct Copies {
    memory: Set,
    /// The part of `memory` that is not in the slots of an unfinished import.
    visible: Set,
    on_disk: Set,
    /// The copies whose loss is accepted.
    waived: Set,
    /// The part of `waived` that a former owner has.
    stranded: Set,
    /// The copies that may lose their file, but not their last copy.
    saved_early: Set,
    /// The number of the running process.
    process: Option<u64>,
    /// The state in which `memory` was read: the number and the size of the keys, the replication
    /// offset, and whether the node was loading or importing.
    version: Option<([usize; 2], ReplOffset, bool, bool)>,
    files: Files,
}

/// The copies that have disappeared since the last reading, and whose loss is excused.
#[derive(Default)]
struct Excused {
    copies: Set,
    files: Set,
    /// The witnesses that have lost a copy or a file, for each excuse.
    causes: Vec<(Excuse, Set)>,
}

impl Ledger {
    pub(super) fn new(setup: &Setup) -> Self {
        Self {
            has_aof: setup.has_aof(),
            ..Self::default()
        }
    }

    /// Gives the witnesses the slots of a new layout.
    pub(super) fn set_unsharded(&mut self, unsharded: DatabaseSet) {
        self.unsharded = unsharded;
        for Witness { db, key, slot, .. } in &mut self.keys {
            *slot = unsharded.slot_of_key(*db, key.as_bytes());
        }
    }

    /// Returns a new witness, unless there are too many.
    pub(super) fn add(&mut self, db: usize, tag: &str) -> Option<Witness> {
        let bit = Set::checked_shl(1, self.keys.len() as u32)?;
        let key = format!("{PREFIX}{:03}{{{tag}}}", self.keys.len());
        let slot = self.unsharded.slot_of_key(db, key.as_bytes());
        self.keys.push(Witness {
            db,
            key,
            slot,
            bit,
            acknowledged: Duration::MAX,
        });
        self.keys.last().cloned()
    }

    /// Returns the witnesses whose slot `accept` returns `true` for.
    pub(super) fn select(&self, accept: impl Fn(Slot) -> bool) -> Set {
        select(&self.keys, |it| accept(it.slot))
    }

    pub(super) fn witnesses(&self, set: Set) -> Vec<Witness> {
        self.keys
            .iter()
            .filter(|it| it.bit & set != 0)
            .cloned()
            .collect()
    }

    /// Protects a witness whose write has been acknowledged.
    pub(super) fn acknowledge(&mut self, bit: Set, now: Duration) {
        self.keys[bit.trailing_zeros() as usize].acknowledged = now;
        self.promised |= bit;
        self.acknowledged |= bit & self.totals().0;
    }

    /// Returns the witnesses that were not acknowledged before `time`.
    pub(super) fn acknowledged_since(&self, time: Duration) -> Set {
        select(&self.keys, |it| it.acknowledged >= time)
    }

    /// Returns the witnesses in `slots` that a node lacks now, or has only in an unfinished import.
    pub(super) fn missing_from(&self, world: &World, host: HostId, slots: &SlotSet) -> Set {
        let keyspace = world.data(host).map(|it| it.keyspace());
        select(&self.keys, |Witness { db, key, slot, .. }| {
            slots.contains(*slot)
                && keyspace.is_none_or(|it| {
                    it.hidden_slots().contains(*slot)
                        || !it.contains(*db, key.as_bytes(), UnixMillis(0))
                })
        })
    }

    pub(super) fn on_disk(&self, host: HostId) -> Set {
        self.machines
            .get(host.0 as usize)
            .map_or(0, |it| it.on_disk)
    }

    /// Returns the key of the first witness of a set that is not empty.
    pub(super) fn first_key(&self, set: Set) -> &str {
        &self.keys[set.trailing_zeros() as usize].key
    }

    pub(super) fn in_memory(&self, host: HostId) -> Set {
        self.machines.get(host.0 as usize).map_or(0, |it| it.memory)
    }

    /// Returns the witnesses that a node has in memory, outside of unfinished imports.
    pub(super) fn visible(&self, host: HostId) -> Set {
        self.machines
            .get(host.0 as usize)
            .map_or(0, |it| it.visible)
    }

    /// Accepts the loss of these copies on `host`.
    pub(super) fn waive(&mut self, host: HostId, set: Set) {
        if let Some(copies) = self.machines.get_mut(host.0 as usize) {
            copies.waived |= set & (copies.memory | copies.on_disk);
        }
    }

    /// Accepts the loss of these copies on `host`, because their owner in another shard has crashed.
    pub(super) fn strand(&mut self, host: HostId, set: Set) {
        self.waive(host, set);
        if let Some(copies) = self.machines.get_mut(host.0 as usize) {
            copies.stranded |= set & copies.waived;
        }
    }

    /// Accepts that `replica` replaces its file, although the save points of `primary` have not made
    /// it save the same witnesses yet.
    pub(super) fn leave_saving_to(&mut self, primary: HostId, replica: HostId) {
        let unsaved = self.in_memory(primary) & !self.on_disk(primary);
        if let Some(copies) = self.machines.get_mut(replica.0 as usize) {
            copies.saved_early |= unsaved;
        }
    }

    /// Returns the witnesses that have a [stranded](Self::strand) copy. New replicas may have more.
    pub(super) fn stranded(&self) -> Set {
        self.machines
            .iter()
            .fold(0, |set, copies| set | copies.stranded)
    }

    /// Accepts that these witnesses are no longer served. The replicated ones must keep a copy.
    pub(super) const fn undo(&mut self, set: Set) {
        self.promised &= !set;
        self.acknowledged &= !set;
        self.saved &= self.replicated | self.acknowledged;
    }

    /// Ends the protection of these witnesses.
    pub(super) const fn release(&mut self, set: Set) {
        self.replicated &= !set;
        self.undo(set);
    }

    /// Checks the changes since the last call, and returns the excuses that they need.
    pub(super) fn check(&mut self, world: &World, setup: &Setup) -> Result<Vec<Excuse>, SimError> {
        let is_persistent = setup.persistence != Persistence::None;
        let mut excused = self.read(world, false);
        let (held, on_disk) = self.totals();
        let gone = (self.replicated | self.acknowledged) & !held | self.saved & !on_disk;
        let lost = (self.replicated | self.acknowledged) & !held & !excused.copies;
        ensure!(
            lost == 0,
            "the last copy of {} keys is gone, such as {}",
            lost.count_ones(),
            self.first_key(lost)
        );
        let mut unsaved = self.saved & !on_disk & !excused.files;
        // A replica that leaves can have synced a write before the others have to.
        if let (Persistence::Aof("everysec"), Some(delay)) = (setup.persistence, setup.sync_delay())
        {
            let recent = self.acknowledged_since(world.elapsed().saturating_sub(delay));
            excused.causes.push((Excuse::SavedEarly, unsaved & recent));
            unsaved &= !(recent & self.acknowledged);
        }
        ensure!(
            unsaved == 0,
            "the last file with {} saved keys is gone, such as {}",
            unsaved.count_ones(),
            self.first_key(unsaved)
        );
        self.settle(&excused);
        // A node that is still loading has not hidden the keys of an unfinished import yet. The stored
        // part of a failed write is truncated again.
        let machines = (0..).map(HostId).zip(&self.machines);
        for (_, copies) in machines
            .filter(|it| is_persistent && world.has_loaded(it.0) && !world.may_cut_writes(it.0))
        {
            self.saved |= copies.on_disk & copies.visible & !copies.waived;
        }
        self.saved &= self.replicated | self.acknowledged;
        let needed = excused
            .causes
            .into_iter()
            .filter(|(_, set)| set & gone != 0);
        Ok(needed.map(|(excuse, _)| excuse).collect())
    }

    /// Accepts all changes since the last call, because a fault has caused them.
    pub(super) fn excuse(&mut self, world: &World) {
        let excused = self.read(world, true);
        self.settle(&excused);
    }

    fn settle(&mut self, excused: &Excused) {
        let (held, _) = self.totals();
        self.replicated &= held;
        self.acknowledged &= held;
        // The remaining files may be those of former owners, which nothing has to keep.
        self.saved &= !excused.files;
    }

    /// Returns the witnesses that have any copy, and those that have a file.
    fn totals(&self) -> (Set, Set) {
        let add =
            |(held, on_disk), it: &Copies| (held | it.memory | it.on_disk, on_disk | it.on_disk);
        self.machines.iter().fold((0, 0), add)
    }

    fn read(&mut self, world: &World, is_fault: bool) -> Excused {
        let mut excused = Excused::default();
        if self.keys.is_empty() {
            return excused;
        }
        (self.machines).resize(world.options().nodes as usize, Copies::default());
        for (host, copies) in (0..).map(HostId).zip(&mut self.machines) {
            let (memory, on_disk, process) = (copies.memory, copies.on_disk, copies.process);
            copies.on_disk = copies.files.read(world, host, self.has_aof);
            copies.read_memory(world, host, &self.keys);
            let waived = if is_fault { Set::MAX } else { copies.waived };
            let exited = if process == copies.process { 0 } else { memory };
            let files = on_disk & !copies.on_disk & waived;
            let early = on_disk & !copies.on_disk & copies.saved_early;
            let dropped = files | memory & !copies.memory & waived;
            excused.files |= files | early;
            excused.copies |= dropped | exited;
            let causes = [
                (Excuse::Exit, exited),
                (Excuse::SavedEarly, early),
                (Excuse::CrashOfNewOwner, dropped & copies.stranded),
                (Excuse::Consent, dropped & !copies.stranded),
            ];
            excused
                .causes
                .extend(causes.into_iter().filter(|(_, set)| *set != 0));
            copies.waived &= copies.memory | copies.on_disk;
            copies.stranded &= copies.waived;
            copies.saved_early &= copies.memory | copies.on_disk;
        }
        excused
    }
}

impl Copies {
    fn read_memory(&mut self, world: &World, host: HostId, keys: &[Witness]) {
        let data = world.data(host);
        let process = data.and(world.starts_of(host));
        let version = data.map(|data| {
            let (keyspace, status) = (data.keyspace(), data.replication_status());
            let is_importing = !keyspace.hidden_slots().is_empty();
            (
                [keyspace.total_keys(), keyspace.memory_used()],
                status.offset,
                status.loading,
                is_importing,
            )
        });
        // Without a replica, the offset need not advance, and two writes can cancel out.
        let is_alone = data.is_some_and(|data| {
            let status = data.replication_status();
            status.primary.is_none() && status.replicas_online == 0
        });
        if is_alone || (process, version) != (self.process, self.version) {
            (self.process, self.version) = (process, version);
            let keyspace = data.map(|it| it.keyspace());
            self.memory = select(keys, |Witness { db, key, .. }| {
                keyspace.is_some_and(|it| it.contains(*db, key.as_bytes(), UnixMillis(0)))
            });
            let hidden = keyspace.map(|it| it.hidden_slots());
            self.visible =
                self.memory & !hidden.map_or(0, |slots| select(keys, |it| slots.contains(it.slot)));
        }
    }
}

fn select(keys: &[Witness], accept: impl Fn(&Witness) -> bool) -> Set {
    let accepted = keys.iter().filter(|it| accept(it));
    accepted.fold(0, |set, it| set | it.bit)
}
