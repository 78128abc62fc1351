//! Replaces the large values of a standby, one at a time.
//!
//! A value that cannot exist twice *displaces* its old version. The standby records that, and no
//! other value is displaced until this one is complete, even by a later follower.

use core::ops::Range;

use bytes::Bytes;
use shoal_rdb::Crc64;

use super::leftovers::unlink;
use super::memory;
use super::note::Note;
use super::room::{PAUSES_MAX, Room};
use crate::error::Result;
use crate::mark::slot_of;
use crate::piece::Piece;
use crate::restore::{Spool, Spooled};
use crate::target::Target;
use crate::writer::{Command, Entry, Writer};

/// The divisor of a node's limit for the size of a value that its margin can hold a second time.
const SPARE_DIVISOR: u64 = 64;
/// The least such size, because a part of the margin does not depend on the limit.
const SPARE_MIN: u64 = 2 << 20;

/// The large values that are still to be written.
pub(super) struct LargeValues {
    values: Vec<Value>,
    /// The [ID](Value::id) of the displaced value.
    displaced: Option<String>,
}

struct Value {
    db: u32,
    key: Bytes,
    /// The chunks of the spool that have the pieces, and the total size of those.
    chunks: Range<usize>,
    len: i64,
    /// The memory of the standby's version, if it has one.
    old_len: Option<i64>,
}

impl Value {
    fn id(&self) -> String {
        format!("{} {:016x}", self.db, Crc64::of(&self.key))
    }
}

impl LargeValues {
    pub(super) async fn new(target: &mut Target) -> Result<Self> {
        Ok(Self {
            values: Vec::new(),
            displaced: Note::DISPLACED.read(target).await?,
        })
    }

    pub(super) const fn len(&self) -> usize {
        self.values.len()
    }

    /// Records that `chunk` has the next piece.
    pub(super) async fn add(
        &mut self,
        target: &mut Target,
        chunk: usize,
        piece: &Entry,
    ) -> Result<()> {
        if Piece::begins_key(&piece.payload) {
            let (db, key) = (piece.database, Bytes::copy_from_slice(&piece.key));
            target.select(db).await?;
            let usage = [Command::new(db, &key, &[&b"MEMORY"[..], b"USAGE", &key])];
            let reply = target.exchange(&usage).await?.remove(0);
            let old_len = (!reply.is_null()).then(|| reply.as_integer().unwrap_or(0));
            self.values.push(Value {
                db,
                key,
                chunks: chunk..chunk,
                len: 0,
                old_len,
            });
        }
        if let Some(value) = self.values.last_mut() {
            value.chunks.end = chunk + 1;
            value.len += piece.payload.len() as i64;
        }
        Ok(())
    }

    /// Writes the values for which there is room.
    pub(super) async fn write(&mut self, room: &mut Room<'_>, keys: &mut Spool) -> Result<()> {
        let mut values = core::mem::take(&mut self.values);
        // Values that shrink make room for the others.
        values.sort_by_cached_key(|it| (!self.is_displaced(it), it.len - it.old_len.unwrap_or(0)));
        if !values.iter().any(|it| self.is_displaced(it)) {
            self.set_displaced(room.target, None).await?;
        }
        let total = values.len() as u64;
        for (mut value, done) in values.into_iter().zip(0..) {
            room.target
                .io()
                .progress("Rebuilding large values", done, total);
            if !self.write_value(room, keys, &mut value).await? {
                room.writer.using(room.target, Writer::sweep_own).await?;
                self.values.push(value);
            } else if self.is_displaced(&value) {
                self.set_displaced(room.target, None).await?;
            }
        }
        Ok(())
    }

    /// Returns whether the value has found room.
    async fn write_value(
        &mut self,
        room: &mut Room<'_>,
        keys: &mut Spool,
        value: &mut Value,
    ) -> Result<bool> {
        let mut staged = 0;
        for chunk in value.chunks.clone() {
            for entry in Spooled::parse(&room.target.keep_alive(keys.read(chunk)).await?.into())? {
                let is_own = entry.database == value.db && entry.key == value.key;
                let Some(piece) = Piece::parse(&entry.payload).filter(|_| is_own) else {
                    continue;
                };
                room.make().await?;
                if !piece.is_last
                    && room.writer.is_building()
                    && is_crowded(room.target, value, staged).await?
                    && !self.displace(room.target, value).await?
                {
                    return Ok(false);
                }
                staged += entry.payload.len() as u64;
                let mut pauses = 0;
                while !room.write(vec![entry.clone()]).await?.is_empty() {
                    if pauses == PAUSES_MAX {
                        return Ok(false);
                    } else if pauses == 0 || !self.displace(room.target, value).await? {
                        room.pause().await?;
                        pauses += 1;
                    }
                }
            }
        }
        Ok(true)
    }

    /// Deletes the old version, unless another value is displaced. Returns whether it has.
    async fn displace(&mut self, target: &mut Target, value: &mut Value) -> Result<bool> {
        if value.old_len.is_none() || (self.displaced.is_some() && !self.is_displaced(value)) {
            return Ok(false);
        }
        self.set_displaced(target, Some(value.id())).await?;
        unlink(target, &[(value.db, value.key.clone())]).await?;
        value.old_len = None;
        Ok(true)
    }

    fn is_displaced(&self, value: &Value) -> bool {
        self.displaced.as_ref().is_some_and(|it| *it == value.id())
    }

    async fn set_displaced(&mut self, target: &mut Target, id: Option<String>) -> Result<()> {
        if self.displaced != id {
            target.select(0).await?;
            match &id {
                Some(id) => Note::DISPLACED.set(target, id).await?,
                None => Note::DISPLACED.delete(target).await?,
            }
            self.displaced = id;
        }
        Ok(())
    }
}

/// Returns whether the old version and `staged` bytes of the new one leave no room for more.
async fn is_crowded(target: &mut Target, value: &Value, staged: u64) -> Result<bool> {
    if value.old_len.is_none() || staged <= SPARE_MIN {
        return Ok(false);
    }
    let owner = target.owner(slot_of(target.unsharded, value.db, &value.key));
    let memory::Usage { used, limit } = memory::usage(target).await?.swap_remove(owner);
    Ok(used > limit && staged > limit / SPARE_DIVISOR)
}
