//! Key-by-key migration, which leaves a slot half migrated between its steps.

use shoal_config::options;
use shoal_resp::Frame;
use shoal_slots::{SLOT_COUNT, Slot, SlotSet};

use crate::driver::Driver;
use crate::topology::Topology;
use crate::{Error, ErrorKind, Node, request};

/// The number of keys that one `MIGRATE` moves while a migration finishes.
const BATCH_LEN: usize = 1000;
const MIGRATE_TIMEOUT_MS: &str = "60000";

/// The number of a database, and some of its keys.
type Batch = (usize, Vec<Vec<u8>>);

/// A slot that is migrating from one primary to another.
///
/// The nodes store this state, and each step rereads it. A migration therefore continues after a
/// failover of either primary.
#[derive(Clone, Copy)]
pub(crate) struct OpenSlot {
    slot: Slot,
    source: Node,
    target: Node,
}

impl OpenSlot {
    /// Marks `slot` as importing on `target`, and as migrating on its owner.
    pub(crate) fn open(driver: &Driver, slot: u16, target: Node) -> Result<(), Error> {
        let slot = parse_slot(slot)?;
        let open = driver.call(move |bridge| Self::plan(bridge.topology(), slot, target))?;
        open.set_slot(driver, target, "IMPORTING", open.source)?;
        if let Err(error) = open.set_slot(driver, open.source, "MIGRATING", target) {
            // The first error is the one that explains the failure.
            let _ = driver.command(target, &["CLUSTER", "SETSLOT", &slot.to_string(), "STABLE"]);
            return Err(error);
        }
        driver.converge(&format!("the replicas to learn that slot {slot} migrates"))
    }

    /// Moves `keys` of database 0, after checking that all of their slots are migrating.
    pub(crate) fn move_keys(driver: &Driver, keys: Vec<Vec<u8>>) -> Result<(), Error> {
        let moves = driver.call(move |bridge| {
            let topology = bridge.topology();
            let locate = |key: Vec<u8>| Ok((Self::find(topology, Slot::of_key(&key))?, key));
            keys.into_iter().map(locate).collect::<Result<Vec<_>, _>>()
        })?;
        for (open, key) in moves {
            if open.migrate(driver, 0, &[&key])?.as_bytes() == Some(b"NOKEY") {
                return Err(ErrorKind::InvalidState.error(format!(
                    "{} has no key \"{}\"; write the key before start_migration, and move it once",
                    open.source,
                    key.escape_ascii()
                )));
            }
        }
        driver.converge("the replicas to apply the moved keys")
    }

    /// Moves the remaining keys of all databases, and assigns the slot to the target.
    pub(crate) fn finish(driver: &Driver, slot: u16) -> Result<(), Error> {
        let slot = parse_slot(slot)?;
        let open = driver.call(move |bridge| {
            let open = Self::find(bridge.topology(), slot)?;
            open.check_replicas(bridge.topology())?;
            Ok(open)
        })?;
        let (source, target) = (open.source, open.target);
        driver.wait_for(&format!("the keys of slot {slot} to move"), || {
            let batch = driver.call(move |bridge| open.next_batch(bridge.topology()))?;
            let Some((database, keys)) = batch else {
                return Ok(Ok(()));
            };
            open.migrate(driver, database, &keys)?;
            Ok(Err(format!("{source} still has keys")))
        })?;
        // The source ends its migrating state when it learns of the new owner.
        open.set_slot(driver, target, "NODE", target)?;
        driver.converge(&format!("all nodes to assign slot {slot} to {target}"))
    }

    fn plan(topology: Topology<'_>, slot: Slot, target: Node) -> Result<Self, Error> {
        let mut slots = SlotSet::new();
        slots.insert(slot);
        let Some((source, _)) = topology.sources(&slots, target)?.pop() else {
            let message = format!("{target} already owns slot {slot}; pass another primary");
            return Err(ErrorKind::InvalidState.error(message));
        };
        if topology.has_sync_sets(source) {
            return Err(ErrorKind::InvalidState.error(
                "slots cannot move key by key with synchronous replication; call move_slots",
            ));
        }
        let open = Self {
            slot,
            source,
            target,
        };
        open.check_replicas(topology)?;
        Ok(open)
    }

    /// Returns the current source and target of a migrating slot.
    fn find(topology: Topology<'_>, slot: Slot) -> Result<Self, Error> {
        topology.check_has_slots()?;
        let source = topology.owner_of(slot)?;
        let view = topology.active(source)?;
        let Some((_, target_id)) = view.migrating().find(|(it, _)| *it == slot) else {
            let message = format!("slot {slot} is not migrating; call start_migration first");
            return Err(ErrorKind::InvalidState.error(message));
        };
        let shard = view.node(&target_id).map(|peer| peer.shard);
        let in_shard = topology
            .reachable(source)
            .filter(|(_, view)| view.myself().is_primary() && Some(view.my_shard()) == shard);
        match in_shard.max_by_key(|(_, view)| view.config_epoch()) {
            Some((target, _)) => Ok(Self {
                slot,
                source,
                target,
            }),
            None => Err(ErrorKind::InvalidState.error(format!(
                "the target of slot {slot} is down, paused or partitioned from {source}; restore \
                 it, or call wait_for_failover"
            ))),
        }
    }

    /// Returns an error if `CLUSTER SETSLOT` would wait in vain for a connected replica.
    fn check_replicas(self, topology: Topology<'_>) -> Result<(), Error> {
        for primary in [self.source, self.target] {
            let replicas = topology.replicas_of(primary);
            if let Some(replica) = replicas
                .iter()
                .find(|it| !topology.can_reach(primary, **it))
            {
                return Err(ErrorKind::InvalidState.error(format!(
                    "{replica} cannot acknowledge the state of slot {}; resume, reconnect or \
                     kill it",
                    self.slot
                )));
            }
        }
        Ok(())
    }

    /// Returns keys of the slot that the source still has.
    fn next_batch(self, topology: Topology<'_>) -> Result<Option<Batch>, Error> {
        topology.active_primary(self.source)?;
        let keyspace = topology
            .world
            .data(self.source.host)
            .map(|it| it.keyspace());
        Ok(keyspace.and_then(|keyspace| {
            let batch = |database| (database, keyspace.keys_of(database, self.slot, BATCH_LEN));
            let mut batches = (0..keyspace.database_count()).map(batch);
            batches.find(|(_, keys)| !keys.is_empty())
        }))
    }

    fn set_slot(self, driver: &Driver, on: Node, action: &str, other: Node) -> Result<(), Error> {
        let id = driver.call(move |bridge| Ok(bridge.topology().running(other)?.my_id()))?;
        let slot = self.slot.to_string();
        driver.command(on, &["CLUSTER", "SETSLOT", &slot, action, id.as_str()])?;
        Ok(())
    }

    fn migrate(
        self,
        driver: &Driver,
        database: usize,
        keys: &[impl AsRef<[u8]>],
    ) -> Result<Frame, Error> {
        let login = driver.call(move |bridge| Ok(self.login(bridge.topology())))?;
        let (ip, port) = (self.target.address().ip(), self.target.port);
        let (ip, port, database) = (ip.to_string(), port.to_string(), database.to_string());
        let head = [
            "MIGRATE",
            &ip,
            &port,
            "",
            &database,
            MIGRATE_TIMEOUT_MS,
            "REPLACE",
        ];
        let mut args = Vec::from(head.map(str::as_bytes));
        args.extend(login.iter().map(Vec::as_slice));
        args.push(b"KEYS");
        args.extend(keys.iter().map(AsRef::as_ref));
        let mut bytes = Vec::new();
        request::encode(&mut bytes, &["SELECT", &database]);
        request::encode(&mut bytes, &args);
        driver.pipeline(self.source, "MIGRATE", bytes, 2)
    }

    /// Returns the arguments with which `MIGRATE` logs in to the target.
    fn login(self, topology: Topology<'_>) -> Vec<Vec<u8>> {
        let option = |node, key| topology.config(node)?.read(key);
        let password = option(self.source, options::MASTERAUTH);
        match (option(self.source, options::MASTERUSER), password) {
            (Some(user), Some(password)) => vec![b"AUTH2".into(), user, password],
            (_, password) => match option(self.target, options::REQUIREPASS).or(password) {
                Some(password) => vec![b"AUTH".into(), password],
                None => Vec::new(),
            },
        }
    }
}

fn parse_slot(slot: u16) -> Result<Slot, Error> {
    Slot::new(slot).ok_or_else(|| {
        let message = format!("slot {slot} is not within 0..={}", SLOT_COUNT - 1);
        ErrorKind::InvalidInput.error(message)
    })
}
