//! The key that stores the progress of one slot, in that slot.
//!
//! A marker is a list of the archive's name and one [`Marker`]. Each transaction appends the new
//! value. The value that the follower expects is removed only once all writes are known to have
//! succeeded. If one has failed, or the slot was in another state, the list therefore keeps a wrong
//! shape, and the slot is rebuilt. A rebuild stores the new value at its start, behind an extra
//! element that it removes at its end.
//!
//! The conversion of a database moves its markers like any keys. They are then *strays*, which still
//! identify the archive, but store no slot's progress.

use shoal_observer::Info;
use shoal_resp::{Frame, write_command};
use shoal_slots::{DatabaseSet, Slot, SlotSet, UnixMillis};

use crate::command::OWN_KEY_PREFIX;
use crate::connection::Connection;
use crate::error::{Error, Result};
use crate::format::{decode, encode, struct_codec};
use crate::mark::{FIRST_SLOT, TrackId, slot_of};
use crate::replay::Place;
use crate::target::{Primary, Target};
use crate::writer::Command;

/// Takes the place of the old value in the first transaction of a slot.
pub(super) const EMPTY: &[u8] = b"empty";
const ARCHIVE_PREFIX: &str = "archive-";
/// The value of [`Marker::snapshot`] while a slot whose place is in the stream may lack keys.
const REBUILDING: u64 = u64::MAX;

#[derive(Clone, Copy)]
pub(crate) struct Marker {
    pub(crate) track: TrackId,
    pub(crate) place: Place,
    /// The ID of the snapshot's series, while `place` is inside it. Afterward, only the value
    /// [`REBUILDING`] matters.
    pub(super) snapshot: u64,
    /// The time that all slots had reached when the marker was written.
    pub(super) applied: Option<UnixMillis>,
}

struct_codec!(Marker: track, place, snapshot, applied);

impl Marker {
    /// Returns whether the slot may lack keys that it had at the time `applied`.
    pub(crate) const fn is_rebuilding(&self) -> bool {
        self.place.is_in_snapshot() || self.snapshot == REBUILDING
    }

    pub(super) const fn set_rebuilding(&mut self) {
        if !self.place.is_in_snapshot() {
            self.snapshot = REBUILDING;
        }
    }
}

/// A marker key that the standby has.
pub(super) struct Found {
    pub(super) db: u32,
    pub(super) key: Vec<u8>,
    /// The slot that contains the key.
    pub(super) slot: Slot,
    pub(super) is_stray: bool,
    pub(super) archive: Option<Vec<u8>>,
    /// `None` if the list has a wrong shape.
    pub(super) marker: Option<Marker>,
    /// The last value in a list of any shape.
    pub(super) origin: Option<Marker>,
}

/// The content of a standby.
#[derive(Default)]
pub(super) struct Inventory {
    pub(super) markers: Vec<Found>,
    /// The slots that have any key, with or without a marker.
    pub(super) occupied: SlotSet,
}

/// Returns the database of a slot's marker: the lowest one that can have a key in the slot.
pub(super) fn database(unsharded: Option<DatabaseSet>, slot: Slot) -> u32 {
    let unsharded = unsharded.unwrap_or_default();
    let is_elsewhere = |db: &usize| unsharded.slot_of(*db).is_some_and(|it| it != slot);
    (0..).take_while(is_elsewhere).count() as u32
}

/// Returns the slots that can have keys. Those are few if all databases are unsharded.
pub(super) async fn usable_slots(target: &mut Target) -> Result<SlotSet> {
    // No unsharded database has the first slot.
    match target
        .check_database(database(target.unsharded, FIRST_SLOT))
        .await
    {
        Err(Error::Unsuitable(_)) => {
            target.select(0).await?;
            let set = target.unsharded.unwrap_or_default();
            Ok(set.iter().filter_map(|db| set.slot_of(db)).collect())
        }
        result => result.map(|()| SlotSet::full()),
    }
}

pub(super) fn key(slot: Slot) -> Vec<u8> {
    [OWN_KEY_PREFIX.as_bytes(), b"{", &slot.tag(), b"}"].concat()
}

pub(super) fn archive_name(id: u64) -> Vec<u8> {
    format!("{ARCHIVE_PREFIX}{id:016x}").into()
}

pub(super) async fn read_all(target: &mut Target) -> Result<Inventory> {
    let mut all = Inventory::default();
    for primary in &mut target.primaries {
        let Some(unsharded) = target.unsharded else {
            all.read_markers(&mut primary.connection, None, 0, vec![key(FIRST_SLOT)])
                .await?;
            continue;
        };
        let info = Info::from(&primary.connection.query("INFO keyspace").await?);
        for (db, len) in info.databases() {
            primary.connection.query(&format!("SELECT {db}")).await?;
            all.read_database(primary, unsharded, db, len).await?;
        }
        primary.connection.query("SELECT 0").await?;
    }
    target.check_unchanged().await?;
    Ok(all)
}

impl Inventory {
    /// Adds the selected database `db`, which has `len` keys.
    async fn read_database(
        &mut self,
        Primary {
            connection, slots, ..
        }: &mut Primary,
        unsharded: DatabaseSet,
        db: u32,
        len: u64,
    ) -> Result<()> {
        let slot = |key: &[u8]| unsharded.slot_of_key(db as usize, key);
        let (is_small, mut names) = (len <= slots.len() as u64, Vec::new());
        if is_small {
            let keys = connection.query("KEYS *").await?;
            for name in strings(&keys).filter(|it| slots.contains(slot(it))) {
                self.occupied.insert(slot(name));
                if name.starts_with(OWN_KEY_PREFIX.as_bytes()) && name == key(Slot::of_key(name)) {
                    names.push(name.to_vec());
                }
            }
        } else {
            names.extend(Slot::all().map(key).filter(|it| slots.contains(slot(it))));
        }
        let mut unknown = SlotSet::from_iter(names.iter().map(|it| slot(it)));
        self.read_markers(connection, Some(unsharded), db, names)
            .await?;
        unknown.subtract(&self.occupied);
        let mut commands = Vec::new();
        for slot in &unknown {
            let slot = slot.to_string();
            write_command(
                &mut commands,
                &[b"CLUSTER", b"COUNTKEYSINSLOT", slot.as_bytes()],
            );
        }
        connection.send(commands);
        for slot in &unknown {
            if connection.success().await?.as_integer() > Some(0) {
                self.occupied.insert(slot);
            }
        }
        Ok(())
    }

    /// Adds those of the markers `keys` that the selected database `db` has.
    async fn read_markers(
        &mut self,
        connection: &mut Connection,
        unsharded: Option<DatabaseSet>,
        db: u32,
        keys: Vec<Vec<u8>>,
    ) -> Result<()> {
        let mut commands = Vec::new();
        for key in &keys {
            write_command(&mut commands, &[b"LRANGE", key, b"0", b"2"]);
        }
        connection.send(commands);
        for key in keys {
            let list = connection.success().await?;
            let items = Vec::from_iter(strings(&list));
            if let [first, rest @ ..] = &items[..] {
                let archive = first
                    .starts_with(ARCHIVE_PREFIX.as_bytes())
                    .then(|| first.to_vec());
                let marker = match rest {
                    [only] if archive.is_some() => decode(only),
                    _ => None,
                };
                let slot = slot_of(unsharded, db, &key);
                let is_stray = slot != Slot::of_key(&key) || db != database(unsharded, slot);
                self.occupied.insert(slot);
                self.markers.push(Found {
                    db,
                    key,
                    slot,
                    is_stray,
                    archive,
                    marker,
                    origin: rest.iter().rev().find_map(|it| decode(it)),
                });
            }
        }
        Ok(())
    }
}

pub(super) fn strings(reply: &Frame) -> impl Iterator<Item = &[u8]> {
    reply
        .as_items()
        .into_iter()
        .flatten()
        .filter_map(Frame::as_bytes)
}

/// Returns the time that all slots have reached. A failover or a restart can take one shard back, so
/// a marker counts only for its own shard.
pub(super) fn applied(found: &[Found], target: &Target, usable: &SlotSet) -> Option<UnixMillis> {
    let primaries = target
        .primaries
        .iter()
        .filter(|it| it.slots.intersects(usable));
    let times = primaries.map(|primary| {
        let own = found.iter().filter(|it| primary.slots.contains(it.slot));
        own.filter_map(|it| it.marker?.applied).max()
    });
    times.min()?
}

/// Returns the slots that may lack keys, or mix two states.
pub(super) fn incomplete(all: &Inventory, target: &Target, usable: &SlotSet) -> SlotSet {
    let is_complete = |it: &Found| it.marker.is_some_and(|it| !it.is_rebuilding());
    let mut slots = SlotSet::new();
    for primary in &target.primaries {
        let own = Vec::from_iter(
            all.markers
                .iter()
                .filter(|it| primary.slots.contains(it.slot)),
        );
        // A slot without a marker is known to be empty only once the shard has been current.
        if own
            .iter()
            .all(|it| it.origin.is_none_or(|it| it.applied.is_none()))
        {
            let loaded = own.iter().filter(|it| is_complete(it) && !it.is_stray);
            let loaded = SlotSet::from_iter(loaded.map(|it| it.slot));
            let expected = match target.unsharded {
                Some(_) => primary.slots.intersection(usable),
                None => SlotSet::from_iter([FIRST_SLOT]),
            };
            slots = slots.union(&expected.difference(&loaded));
        }
    }
    for found in all.markers.iter().filter(|it| !is_complete(it)) {
        slots.insert(found.slot);
        // A conversion has moved the keys of the marker's former slot.
        if found.is_stray {
            return slots.union(&all.occupied);
        }
    }
    slots
}

/// Records that the keys of `slots` correspond to no place in the archive.
pub(super) async fn invalidate(target: &mut Target, slots: &SlotSet) -> Result<()> {
    edit_all(target, slots, &[&[b"RPUSH", b"invalid"]]).await
}

/// Removes one value from the marker of each slot. Returns the slots that did not have theirs.
pub(super) async fn remove_old_values(
    target: &mut Target,
    values: &[(Slot, impl AsRef<[u8]>)],
) -> Result<SlotSet> {
    let edits = (values.iter()).map(|(slot, value)| {
        let remove: [&[u8]; 3] = [b"LREM", b"1", value.as_ref()];
        edit(target, *slot, &[&remove])
    });
    let replies = execute(target, Vec::from_iter(edits)).await?;
    let is_removed =
        |reply: &Frame| (reply.as_items().unwrap_or_default()).contains(&Frame::Integer(1));
    let missing = (values.iter().zip(&replies)).filter(|(_, reply)| !is_removed(reply));
    Ok(missing.map(|((slot, _), _)| *slot).collect())
}

pub(super) fn unexpected(target: &mut Target, slot: Slot) -> Error {
    (target.connection_for(slot)).unavailable("a slot has an unexpected marker")
}

/// Gives `slots` the marker `new`, which is invalid until [`end_rebuild`] with the same `token`.
pub(super) async fn begin_rebuild(
    target: &mut Target,
    slots: &SlotSet,
    archive: u64,
    token: &str,
    new: Marker,
) -> Result<()> {
    let push: [&[u8]; 4] = [
        b"RPUSH",
        &archive_name(archive),
        token.as_bytes(),
        &encode(&new),
    ];
    edit_all(target, slots, &[&[b"DEL"], &push]).await
}

pub(super) async fn end_rebuild(target: &mut Target, slots: &SlotSet, token: &str) -> Result<()> {
    let tokens = Vec::from_iter(slots.iter().map(|slot| (slot, token)));
    match remove_old_values(target, &tokens).await?.first() {
        Some(slot) => Err(unexpected(target, slot)),
        None => Ok(()),
    }
}

async fn edit_all(target: &mut Target, slots: &SlotSet, commands: &[&[&[u8]]]) -> Result<()> {
    let edits = Vec::from_iter(slots.iter().map(|slot| edit(target, slot, commands)));
    execute(target, edits).await.map(drop)
}

/// Returns a transaction in which each command gets the slot's marker as its first argument.
fn edit(target: &Target, slot: Slot, commands: &[&[&[u8]]]) -> (Slot, Command) {
    let (key, db, mut bytes) = (key(slot), database(target.unsharded, slot), Vec::new());
    write_command(&mut bytes, &[b"MULTI"]);
    write_command(&mut bytes, &[b"SELECT", db.to_string().as_bytes()]);
    for args in commands {
        write_command(&mut bytes, &[&[args[0], &key], &args[1..]].concat());
    }
    write_command(&mut bytes, &[b"SELECT", b"0"]);
    write_command(&mut bytes, &[b"EXEC"]);
    (slot, Command::encoded(slot, bytes, commands.len() + 4))
}

async fn execute(target: &mut Target, edits: Vec<(Slot, Command)>) -> Result<Vec<Frame>> {
    let (slots, transactions): (Vec<_>, Vec<_>) = edits.into_iter().unzip();
    let replies = target.exchange(&transactions).await?;
    let mut pairs = slots.into_iter().zip(&replies);
    match pairs.find_map(|(slot, reply)| Some((slot, reply.as_error()?))) {
        Some((slot, error)) => Err(super::refusal(target, slot, error)),
        None => Ok(replies),
    }
}
