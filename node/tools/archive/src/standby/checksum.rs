//! Checksums of slots, which are equal for a standby and an archive that have the same keys.
//!
//! The checksum of a slot is the sum over its keys, so their order does not matter. Keys and hash
//! fields that expire up to a *horizon* count as absent, because a snapshot can already lack them.

use core::hash::{Hash, Hasher};
use std::collections::BTreeMap;
use std::hash::DefaultHasher;

use bytes::Bytes;
use shoal_keyspace::Extensions;
use shoal_rdb::ValueType;
use shoal_resp::{Args, Frame};
use shoal_slots::{Slot, SlotSet, UnixMillis};

use super::{leftovers, refusal};
use crate::command::OWN_KEY_PREFIX;
use crate::error::{Error, Result};
use crate::format::{Record, Records};
use crate::mark::slot_of;
use crate::piece::{Digest, Elements, Kind, PIECE_LEN, Piece, RangeError, RangeReader, pieces_of};
use crate::replica::Replica;
use crate::restore::Spool;
use crate::target::Target;
use crate::writer::Command;

/// The size of the names whose values are measured together.
const NAMES_LEN: usize = 64 << 10;
/// The memory of the values that one pipeline reads. A larger value is read in ranges.
const READ_LEN: usize = 256 << 10;
const HYPERLOGLOG_MAGIC: &[u8] = b"HYLL";
/// The length above which a string is not a HyperLogLog.
const HYPERLOGLOG_LEN_MAX: usize = 32 << 10;

/// Adds up keys, one at a time.
pub(super) struct Checksums {
    sums: BTreeMap<Slot, u64>,
    /// Loads the values whose serialized form depends on their node.
    loader: Replica,
    value: Option<Value>,
}

/// The part of the current key's value that has been added.
struct Value {
    digest: Digest,
    /// The start of a string, which is all of a HyperLogLog.
    text: Vec<u8>,
    /// The hash of a value that has no pieces.
    opaque: Option<u64>,
}

impl Checksums {
    pub(super) fn new(extensions: &Extensions) -> Result<Self> {
        Ok(Self {
            sums: BTreeMap::new(),
            loader: Replica::new(0, extensions, 0, UnixMillis(0))?,
            value: None,
        })
    }

    pub(super) fn of(&self, slot: Slot) -> u64 {
        self.sums.get(&slot).copied().unwrap_or(0)
    }

    /// Adds the current key's `DUMP` payload, or its next piece.
    pub(super) fn add(&mut self, payload: &[u8], horizon: UnixMillis) -> Result<()> {
        let value = self.value.get_or_insert_with(|| Value {
            digest: Digest::exact(horizon.0),
            text: Vec::new(),
            opaque: None,
        });
        if let Some(piece) = Piece::parse(payload) {
            value.add(piece);
        } else if payload.first() != Some(&ValueType::Module.id())
            && let Some(pieces) = pieces_of(payload, PIECE_LEN)
        {
            for piece in pieces {
                if let Some(piece) = Piece::parse(&piece?) {
                    value.add(piece);
                }
            }
        } else {
            // An extension can load the same content from several versions of its encoding.
            let loaded = (self.loader).call(0, &[b"RESTORE", b"", b"0", payload, b"REPLACE"]);
            let saved = loaded.ok().and_then(|_| self.loader.payload(0, b""));
            value.opaque = Some(hash(saved.as_deref().unwrap_or(payload)));
            self.loader.reclaim();
        }
        Ok(())
    }

    /// Completes the current key, and adds it to `slot`.
    pub(super) fn end_key(
        &mut self,
        slot: Slot,
        (db, key): (u32, &[u8]),
        expiry: Option<i64>,
        horizon: UnixMillis,
    ) -> Result<()> {
        let is_lasting = expiry.is_none_or(|time| time > horizon.0);
        let Some(value) = self.value.take().filter(|_| is_lasting) else {
            return Ok(());
        };
        let text = &value.text;
        let content = if text.starts_with(HYPERLOGLOG_MAGIC) && text.len() <= HYPERLOGLOG_LEN_MAX {
            // Each node chooses the encoding of the registers by its own options.
            self.loader.call(0, &[b"SET", b"", text])?;
            Some(self.loader.digest())
        } else {
            value.opaque.or_else(|| value.digest.finish())
        };
        if let Some(content) = content {
            let sum = self.sums.entry(slot).or_default();
            *sum = sum.wrapping_add(hash((db, key, expiry, content)));
        }
        Ok(())
    }

    /// Adds the keys that the standby has in `slots`. Leaves any database selected, and objects in
    /// temporary storage.
    pub(super) async fn read(
        &mut self,
        target: &mut Target,
        slots: &SlotSet,
        horizon: UnixMillis,
    ) -> Result<()> {
        let mut names = Spool::new(target.io(), NAMES_LEN);
        leftovers::list(target, slots, async |_, db, key| {
            if !key.starts_with(OWN_KEY_PREFIX.as_bytes()) {
                let (offset, args) = (0, [key]);
                let args = Args::from_slices(&args);
                Record { offset, db, args }.write(&mut names.tail);
            }
            names.spill().await
        })
        .await?;
        for chunk in 0..names.chunks() {
            let chunk = Bytes::from(target.keep_alive(names.read(chunk)).await?);
            let mut records = Records::new(Spool::NAME, &chunk);
            let mut by_database = BTreeMap::<u32, Vec<Bytes>>::new();
            while let Some(record) = records.next()? {
                let key = Bytes::copy_from_slice(record.arg(0));
                by_database.entry(record.db).or_default().push(key);
            }
            for (db, keys) in by_database {
                target.select(db).await?;
                self.read_keys(target, db, &keys, horizon).await?;
            }
        }
        Ok(())
    }

    /// Adds some keys of the selected database.
    async fn read_keys(
        &mut self,
        target: &mut Target,
        db: u32,
        mut keys: &[Bytes],
        horizon: UnixMillis,
    ) -> Result<()> {
        let usages = ask(target, db, keys, &["MEMORY", "USAGE"]).await?;
        let mut lens = (usages.iter())
            .map(|usage| usage.as_integer().unwrap_or(0) as usize)
            .peekable();
        while let Some(first_len) = lens.next() {
            let (mut count, mut total) = (1, first_len);
            while let Some(len) = lens.next_if(|len| total.saturating_add(*len) <= READ_LEN) {
                (count, total) = (count + 1, total + len);
            }
            let group = keys.split_off(..count).unwrap_or_default();
            let expiries = ask(target, db, group, &["PEXPIRETIME"]).await?;
            let is_read =
                total > READ_LEN && self.read_ranges(target, db, &group[0], horizon).await?;
            let payloads = match is_read {
                true => vec![Frame::Null],
                false => ask(target, db, group, &["DUMP"]).await?,
            };
            for ((key, expiry), payload) in group.iter().zip(expiries).zip(payloads) {
                if let Some(payload) = payload.as_bytes() {
                    self.add(payload, horizon)?;
                }
                let expiry = expiry.as_integer().filter(|time| *time >= 0);
                let slot = slot_of(target.unsharded, db, key);
                self.end_key(slot, (db, key), expiry, horizon)?;
            }
        }
        Ok(())
    }

    /// Adds a large value. Returns `false` if only `DUMP` can read its type.
    async fn read_ranges(
        &mut self,
        target: &mut Target,
        db: u32,
        key: &Bytes,
        horizon: UnixMillis,
    ) -> Result<bool> {
        let slot = slot_of(target.unsharded, db, key);
        let mut reader = RangeReader::new(key.clone(), READ_LEN, READ_LEN);
        while let Some(request) = reader.request() {
            target.ping_if_due().await?;
            let args = Vec::from_iter(request.iter().map(|arg| &arg[..]));
            let connection = target.connection_for(slot);
            match reader.handle(&connection.call(&args).await?, connection.io.unix().0) {
                Ok(()) => {}
                Err(RangeError::Type) => return Ok(false),
                Err(RangeError::Reply(text)) => {
                    return Err(Error::Refused(connection.address.clone(), text));
                }
            }
            while let Some(piece) = reader.pop() {
                self.add(&piece, horizon)?;
            }
        }
        Ok(true)
    }
}

impl Value {
    fn add(&mut self, piece: Piece<'_>) {
        self.digest.add(piece);
        for element in Elements(piece.body).take_while(|_| piece.kind == Kind::Text) {
            let room = HYPERLOGLOG_LEN_MAX + 1 - self.text.len();
            self.text.extend(element.name.iter().take(room));
        }
    }
}

/// Executes `command` for each of `keys`, which is its last argument. Fails at any error reply.
async fn ask(target: &mut Target, db: u32, keys: &[Bytes], command: &[&str]) -> Result<Vec<Frame>> {
    let commands = keys.iter().map(|key| {
        let words = command.iter().map(|word| word.as_bytes());
        Command::new(db, key, &Vec::from_iter(words.chain([&key[..]])))
    });
    target.ping_if_due().await?;
    let replies = target.exchange(&Vec::from_iter(commands)).await?;
    for (key, reply) in keys.iter().zip(&replies) {
        if let Some(error) = reply.as_error() {
            return Err(refusal(target, slot_of(target.unsharded, db, key), error));
        }
    }
    Ok(replies)
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
