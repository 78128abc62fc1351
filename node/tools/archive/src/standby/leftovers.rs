//! Finds the *leftovers* of a rebuild: the keys that the standby has, and the source no longer has.

use std::collections::BTreeSet;

use bytes::Bytes;
use shoal_observer::Info;
use shoal_rdb::Crc64;
use shoal_resp::Args;
use shoal_slots::{Slot, SlotSet};

use super::marker::strings;
use crate::connection::{Connection, text};
use crate::error::{Error, Result};
use crate::event::Plan;
use crate::format::{Record, Records};
use crate::io::Io;
use crate::mark::slot_of;
use crate::piece::Piece;
use crate::restore::Spool;
use crate::target::Target;
use crate::writer::Command;

const PARTITIONS_MAX: u64 = 4096;
/// The assumed bound on the average length of names, and the further memory for each.
const NAME_LEN_MAX: u64 = 1024;
const NAME_OVERHEAD: u64 = 96;
/// The size of the names that are deleted together.
const CHUNK_LEN: usize = 16 << 10;
/// The number of names that one request lists.
const PAGE_LEN: i64 = 5000;
/// The number of a shard's slots up to which they are listed one by one, instead of by `SCAN`.
const FEW_SLOTS: usize = 1024;

#[derive(Clone, Copy)]
pub(crate) enum Side {
    Source,
    Standby,
}

/// The names of both sides, in partitions that fit into memory. Add those of the source first.
pub(crate) struct Names(Vec<Spool>);

impl Names {
    pub(crate) fn new(io: &Io, source: Plan, partition_len: usize) -> Self {
        let len = source.bytes.min(source.keys * NAME_LEN_MAX) + source.keys * NAME_OVERHEAD;
        let count = (len / partition_len.max(1) as u64 + 1).min(PARTITIONS_MAX) as usize;
        Self(Vec::from_iter(
            (0..count).map(|_| Spool::new(io, partition_len / 4 / count)),
        ))
    }

    pub(crate) async fn add(&mut self, side: Side, db: u32, key: &[u8]) -> Result<()> {
        let index = Crc64::of(key) % self.0.len() as u64;
        let (spool, offset, args) = (&mut self.0[index as usize], side as u64, [key]);
        let args = Args::from_slices(&args);
        Record { offset, db, args }.write(&mut spool.tail);
        spool.spill().await
    }

    pub(crate) async fn into_leftovers(self, io: &Io) -> Result<Leftovers> {
        let (mut spool, mut total) = (Spool::new(io, CHUNK_LEN), 0);
        for mut partition in self.0 {
            let mut wanted = BTreeSet::new();
            for chunk in 0..partition.chunks() {
                let chunk = partition.read(chunk).await?;
                let mut records = Records::new(Spool::NAME, &chunk);
                while let Some(record) = records.next()? {
                    let name = (record.db, record.arg(0).to_vec());
                    if record.offset == Side::Source as u64 {
                        wanted.insert(name);
                    } else if !wanted.contains(&name) {
                        total += 1;
                        record.write(&mut spool.tail);
                        spool.spill().await?;
                    }
                }
            }
        }
        Ok(Leftovers {
            spool,
            total,
            read: 0,
            names: Vec::new(),
        })
    }
}

pub(crate) struct Leftovers {
    spool: Spool,
    /// The number of keys, including the deleted ones.
    pub(crate) total: u64,
    /// The number of chunks that have been read.
    read: usize,
    /// The rest of the last chunk.
    names: Vec<(u32, Bytes)>,
}

impl Leftovers {
    pub(super) const fn is_done(&self) -> bool {
        self.names.is_empty() && self.read == self.spool.chunks()
    }

    /// Deletes up to `count` keys.
    pub(super) async fn delete(&mut self, target: &mut Target, mut count: usize) -> Result<()> {
        while count > 0 && !self.is_done() {
            if self.names.is_empty() {
                let chunk = Bytes::from(self.spool.read(self.read).await?);
                let mut records = Records::new(Spool::NAME, &chunk);
                while let Some(record) = records.next()? {
                    self.names.push((record.db, chunk.slice_ref(record.arg(0))));
                }
                self.read += 1;
            }
            let names = self.names.split_off(self.names.len().saturating_sub(count));
            unlink(target, &names).await?;
            count -= names.len();
        }
        Ok(())
    }
}

/// Deletes keys, given with their databases.
pub(super) async fn unlink(target: &mut Target, names: &[(u32, Bytes)]) -> Result<()> {
    for run in names.chunk_by(|one, other| one.0 == other.0) {
        target.select(run[0].0).await?;
        let commands = (run.iter()).map(|(db, key)| Command::new(*db, key, &[&b"UNLINK"[..], key]));
        for ((db, key), reply) in run
            .iter()
            .zip(target.exchange(&Vec::from_iter(commands)).await?)
        {
            if let Some(error) = reply.as_error() {
                return Err(super::refusal(
                    target,
                    slot_of(target.unsharded, *db, key),
                    error,
                ));
            }
        }
    }
    target.select(0).await
}

/// Passes the last record of each of `keys` to `visit`.
pub(crate) async fn list_spool(
    keys: &mut Spool,
    mut visit: impl AsyncFnMut(Record<'_>) -> Result<()>,
) -> Result<()> {
    for chunk in 0..keys.chunks() {
        let chunk = keys.read(chunk).await?;
        let mut records = Records::new(Spool::NAME, &chunk);
        while let Some(record) = records.next()? {
            if Piece::ends_key(record.arg(3)) {
                visit(record).await?;
            }
        }
    }
    Ok(())
}

/// Passes each key of `slots` to `visit` at least once, with its slot and database.
pub(crate) async fn list(
    target: &mut Target,
    slots: &SlotSet,
    mut visit: impl AsyncFnMut(Slot, u32, &[u8]) -> Result<()>,
) -> Result<()> {
    for index in 0..target.primaries.len() {
        let (primary, unsharded) = (&mut target.primaries[index], target.unsharded);
        let own = primary.slots.intersection(slots);
        let info = Info::from(&primary.connection.query("INFO keyspace").await?);
        for (db, len) in info.databases() {
            target.select(db).await?;
            let is_selective =
                unsharded.is_some() && own.len() <= FEW_SLOTS && len > PAGE_LEN as u64;
            let mut pages = match is_selective {
                true => small_slots(&mut target.primaries[index].connection, &own).await?,
                false => None,
            };
            let mut cursor = Some("0".to_owned());
            while let Some(request) = match &mut pages {
                Some(slots) => slots
                    .pop()
                    .map(|it| format!("CLUSTER GETKEYSINSLOT {it} {PAGE_LEN}")),
                None => cursor
                    .take()
                    .map(|it| format!("SCAN {it} COUNT {PAGE_LEN}")),
            } {
                let reply = target.primaries[index].connection.query(&request).await?;
                let keys = match reply.as_items() {
                    Some([next, keys]) if pages.is_none() => {
                        cursor = Some(text(next).to_owned()).filter(|it| it != "0");
                        keys
                    }
                    _ => &reply,
                };
                let work = async {
                    for key in strings(keys) {
                        let slot = slot_of(unsharded, db, key);
                        if own.contains(slot) {
                            visit(slot, db, key).await?;
                        }
                    }
                    Ok::<_, Error>(())
                };
                target.keep_alive(work).await?;
            }
        }
    }
    target.select(0).await
}

/// Returns those of `slots` that have keys in the selected database, unless one exceeds a page, or
/// the node refuses to count.
async fn small_slots(connection: &mut Connection, slots: &SlotSet) -> Result<Option<Vec<Slot>>> {
    let lines = Vec::from_iter(
        slots
            .iter()
            .map(|it| format!("CLUSTER COUNTKEYSINSLOT {it}")),
    );
    connection.send_lines(&Vec::from_iter(lines.iter().map(String::as_str)));
    let (mut occupied, mut are_small) = (Vec::new(), true);
    for slot in slots {
        let count = connection.final_reply().await?.as_integer();
        occupied.extend((count > Some(0)).then_some(slot));
        are_small &= count.is_some_and(|count| count <= PAGE_LEN);
    }
    Ok(are_small.then_some(occupied))
}
