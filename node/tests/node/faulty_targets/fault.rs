//! The faults of a target, and the evidence that each has affected a copy.

use shoal_simnet::HostId;
use shoal_slots::Slot;

use super::target::{KEYS, OTHER, PRIMARY, REPLICA, Target};

/// Unless stated otherwise, a fault begins in the first shard, halfway through the copy.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Fault {
    /// The target is a cache that cannot hold the data, from the start.
    TooSmall,
    /// The primary evicts keys once, and refuses no command.
    Evicts,
    Full,
    /// The primary has memory again after it has refused a write.
    BrieflyFull,
    /// The user may not access one key, from the start.
    RejectsKey,
    /// The replica receives no write until the tool waits for it.
    ReplicaLags,
    /// The replica takes over without any of the writes.
    FailsOver,
    /// Like `FailsOver`, when the tool has written all keys and waits for the replica.
    FailsOverAtTheEnd,
    /// A client flushes the shard when the tool has written all keys and waits for the replica.
    FlushedAtTheEnd,
    /// Like `FlushedAtTheEnd`, but the client deletes each key, so that no statistic shows a flush.
    EmptiedAtTheEnd,
    /// Nearly all slots migrate atomically.
    MovesSlots,
    /// A slot migrates key by key, and stays open until a write is redirected.
    MovesKeys,
}

/// The course of one fault.
pub(super) struct Incident {
    fault: Fault,
    has_begun: bool,
    has_ended: bool,
    open_slot: Option<Slot>,
}

impl Incident {
    pub(super) fn prepare(fault: Fault, target: &mut Target) -> Self {
        use Fault::*;
        let mut configure = |line| {
            for host in target.world.hosts() {
                target.call(host, line);
            }
        };
        match fault {
            TooSmall => configure("CONFIG SET maxmemory 100kb maxmemory-policy allkeys-lru"),
            RejectsKey => configure("ACL SETUSER default resetkeys ~[^u]*"),
            ReplicaLags | FailsOver | FailsOverAtTheEnd | FlushedAtTheEnd | EmptiedAtTheEnd => {
                target.world.suspend_replication(REPLICA)
            }
            _ => {}
        }
        Self {
            fault,
            has_begun: false,
            has_ended: false,
            open_slot: None,
        }
    }

    /// Begins or ends the fault, if the copy has reached the point for that.
    pub(super) fn advance(&mut self, target: &mut Target) {
        if !self.has_begun && target.is_halfway() {
            assert!(target.keyspace(PRIMARY).total_keys() < KEYS / 3);
            self.has_begun = true;
            self.begin(target);
        } else if self.has_begun && !self.has_ended {
            self.has_ended = self.try_end(target);
        }
    }

    /// Returns whether the target shows the effect of the fault.
    pub(super) fn has_occurred(&self, target: &mut Target) -> bool {
        use Fault::*;
        match self.fault {
            TooSmall => target.key_count() == 0,
            // `evict` has seen the counter rise, which a follower then resets.
            Evicts => self.has_begun,
            Full => has_replied(target, PRIMARY, "OOM"),
            RejectsKey => [PRIMARY, OTHER]
                .into_iter()
                .any(|it| has_replied(target, it, "NOPERM")),
            FailsOver => target.primaries().contains(&REPLICA),
            MovesSlots => self.has_begun && target.keyspace(OTHER).total_keys() == KEYS,
            BrieflyFull | ReplicaLags | FailsOverAtTheEnd | FlushedAtTheEnd | EmptiedAtTheEnd
            | MovesKeys => self.has_ended,
        }
    }

    fn begin(&mut self, target: &mut Target) {
        let [from, to] = [PRIMARY, OTHER].map(|it| target.world.id_of(it).unwrap());
        match self.fault {
            Fault::Evicts => evict(target),
            Fault::Full | Fault::BrieflyFull => _ = target.call(PRIMARY, "CONFIG SET maxmemory 1"),
            Fault::FailsOver => fail_over(target),
            Fault::MovesSlots => {
                target.call(
                    PRIMARY,
                    &format!("CLUSTER MIGRATESLOTS SLOTSRANGE 1 8191 NODE {to}"),
                );
                target.skip_until(|it| !it.is_halfway() && it.world.is_healthy());
            }
            Fault::MovesKeys => {
                let slots = (0..8).map(|tag| Slot::of_key(tag.to_string().as_bytes()));
                let own = slots.filter(|it| it.index() < 8192);
                let slot = own
                    .min_by_key(|it| target.keyspace(PRIMARY).count_keys_in_slot(*it))
                    .unwrap();
                target.call(OTHER, &format!("CLUSTER SETSLOT {slot} IMPORTING {from}"));
                target.call(PRIMARY, &format!("CLUSTER SETSLOT {slot} MIGRATING {to}"));
                // Otherwise a fast tool could finish before the commands take effect.
                target.skip_until(|it| {
                    let view = |host| it.world.data(host).unwrap().view();
                    view(PRIMARY).migrating(slot).is_some() && view(OTHER).importing(slot).is_some()
                });
                self.open_slot = Some(slot);
            }
            _ => {}
        }
    }

    fn try_end(&self, target: &mut Target) -> bool {
        match (self.fault, self.open_slot) {
            (Fault::BrieflyFull, _) if has_replied(target, PRIMARY, "OOM") => {
                target.call(PRIMARY, "CONFIG SET maxmemory 0");
            }
            (Fault::ReplicaLags, _) if awaits_replica(target) => {
                target.world.resume_replication(REPLICA).unwrap();
            }
            (Fault::FailsOverAtTheEnd, _) if awaits_replica(target) => fail_over(target),
            (Fault::FlushedAtTheEnd, _) if awaits_replica(target) => {
                target.call(PRIMARY, "FLUSHALL");
                target.world.resume_replication(REPLICA).unwrap();
            }
            (Fault::EmptiedAtTheEnd, _) if awaits_replica(target) => {
                delete_each_key(target);
                target.world.resume_replication(REPLICA).unwrap();
            }
            (_, Some(slot)) if has_replied(target, PRIMARY, "ASK") => finish_move(target, slot),
            _ => return false,
        }
        true
    }
}

fn has_replied(target: &mut Target, host: HostId, code: &str) -> bool {
    target.counter(host, "errorstats", &format!("errorstat_{code}:count=")) > 0
}

/// Returns whether the tool has written all keys, and has asked more than once for the replica.
fn awaits_replica(target: &mut Target) -> bool {
    target.key_count() >= KEYS && target.counter(PRIMARY, "commandstats", "cmdstat_wait:calls=") > 1
}

/// Evicts keys with a TTL. A standby does that only while it lacks its option, and the target of
/// `import --follow` only once that command's lease has ended.
fn evict(target: &mut Target) {
    let standby = if target.is_standby { "yes" } else { "no" };
    target.call(PRIMARY, "CONFIG SET standby no");
    target.call(PRIMARY, "CLIENT IMPORT-LEASE ACQUIRE other 1");
    target.call(
        PRIMARY,
        "CONFIG SET maxmemory-policy volatile-random maxmemory 1",
    );
    target.skip_until(|it| it.counter(PRIMARY, "stats", "evicted_keys:") > 0);
    target.call(
        PRIMARY,
        &format!("CONFIG SET maxmemory 0 standby {standby}"),
    );
}

fn delete_each_key(target: &mut Target) {
    let keyspace = target.keyspace(PRIMARY);
    let keys = Slot::all().flat_map(|slot| keyspace.keys_of(0, slot, KEYS));
    for key in Vec::from_iter(keys.map(|key| key.escape_ascii().to_string())) {
        target.call(PRIMARY, &format!("DEL {key}"));
    }
    assert_eq!(target.keyspace(PRIMARY).total_keys(), 0);
}

fn fail_over(target: &mut Target) {
    target.call(REPLICA, "CLUSTER FAILOVER TAKEOVER");
    target.skip_until(|it| !it.primaries().contains(&PRIMARY));
    target.world.resume_replication(REPLICA).unwrap();
    target.skip_until(|it| it.world.is_fully_healthy());
    assert_eq!(target.keyspace(REPLICA).total_keys(), 0);
}

fn finish_move(target: &mut Target, slot: Slot) {
    let (address, to) = (
        target.address().replace(':', " "),
        target.world.id_of(OTHER).unwrap(),
    );
    let operator = target.world.connect(PRIMARY).unwrap();
    for key in target.keyspace(PRIMARY).keys_of(0, slot, KEYS) {
        let line = format!("MIGRATE {address} {} 0 5000\r\n", key.escape_ascii());
        target.world.send(operator, line.as_bytes());
    }
    target.skip_until(|it| it.keyspace(PRIMARY).count_keys_in_slot(slot) == 0);
    for host in [OTHER, PRIMARY] {
        target.call(host, &format!("CLUSTER SETSLOT {slot} NODE {to}"));
    }
}
