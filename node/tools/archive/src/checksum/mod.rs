//! Checksums that are equal for all copies of a key, whatever their encodings.
//!
//! Keys and hash fields that expire up to a *horizon* count as absent, because one copy can already
//! lack them.

mod remote;
mod slots;

use core::hash::{Hash, Hasher};
use core::time::Duration;
use std::hash::DefaultHasher;

use shoal_keyspace::Extensions;
use shoal_rdb::ValueType;
use shoal_slots::UnixMillis;

use crate::error::Result;
use crate::piece::{Digest, Elements, Kind, PIECE_LEN, Piece, pieces_of};
use crate::replica::Replica;
pub(crate) use remote::{Server, read};
pub(crate) use slots::SlotSums;

/// The distance of a horizon, which covers the difference between the clocks.
pub(crate) const HORIZON: Duration = Duration::from_secs(10);
const HYPERLOGLOG_MAGIC: &[u8] = b"HYLL";
/// The length above which a string is not a HyperLogLog.
const HYPERLOGLOG_LEN_MAX: usize = 32 << 10;

/// The checksum of one key.
#[derive(Clone, Copy)]
pub(crate) struct Checksum {
    pub(crate) content: u64,
    pub(crate) expiry: Option<i64>,
    /// The earliest expiry time among the hash fields that count.
    field_expiry: Option<i64>,
    /// Whether other servers give the same `content`, unlike for the value of an unknown module.
    pub(crate) is_canonical: bool,
    /// Whether `content` depends on a serialized form, in which other implementations can differ.
    pub(crate) is_opaque: bool,
}

impl Checksum {
    /// Returns whether the key or one of its fields expires up to `time`.
    pub(crate) fn changes_by(&self, time: UnixMillis) -> bool {
        let mut times = self.expiry.into_iter().chain(self.field_expiry);
        times.any(|expiry| expiry <= time.0)
    }
}

/// Computes the checksums of keys, one at a time.
pub(crate) struct KeyHasher {
    /// Loads the values whose serialized form depends on their node.
    loader: Replica,
    value: Option<Value>,
}

/// The part of the current key's value that has been added.
pub(crate) struct Value {
    digest: Digest,
    /// The start of a string, which is all of a HyperLogLog.
    text: Vec<u8>,
    /// The hash of a value that has no pieces.
    opaque: Option<u64>,
    is_canonical: bool,
    /// Whether the value has changed while it was read, and so equals no other.
    is_torn: bool,
}

impl KeyHasher {
    pub(crate) fn new(extensions: &Extensions) -> Result<Self> {
        Ok(Self {
            loader: Replica::new(0, extensions, 0, UnixMillis(0))?,
            value: None,
        })
    }

    /// Adds the current key's `DUMP` payload, or its next piece.
    pub(crate) fn add(&mut self, payload: &[u8], horizon: UnixMillis) -> Result<()> {
        let value = self.value.get_or_insert_with(|| Value::new(horizon));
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
            value.is_canonical = saved.is_some();
            value.opaque = Some(hash(saved.as_deref().unwrap_or(payload)));
            self.loader.reclaim();
        }
        Ok(())
    }

    /// Removes the unfinished value, so that other keys can precede its next piece.
    pub(crate) const fn suspend(&mut self) -> Option<Value> {
        self.value.take()
    }

    /// Makes the result of [`Self::suspend`] the current value.
    pub(crate) fn resume(&mut self, value: Option<Value>) {
        self.value = value;
    }

    /// Completes the current key. Returns `None` if it counts as absent.
    pub(crate) fn finish(
        &mut self,
        expiry: Option<i64>,
        horizon: UnixMillis,
    ) -> Result<Option<Checksum>> {
        let is_lasting = expiry.is_none_or(|time| time > horizon.0);
        let Some(value) = self.value.take().filter(|_| is_lasting) else {
            return Ok(None);
        };
        let text = &value.text;
        let content = if value.is_torn {
            Some(0)
        } else if text.starts_with(HYPERLOGLOG_MAGIC) && text.len() <= HYPERLOGLOG_LEN_MAX {
            // Each node chooses the encoding of the registers by its own options.
            self.loader.call(0, &[b"SET", b"", text])?;
            Some(self.loader.digest())
        } else {
            value.opaque.or_else(|| value.digest.finish())
        };
        Ok(content.map(|content| Checksum {
            content,
            expiry,
            field_expiry: value.digest.first_expiry.map(u64::cast_signed),
            is_canonical: value.is_canonical,
            is_opaque: value.opaque.is_some(),
        }))
    }
}

impl Value {
    fn new(horizon: UnixMillis) -> Self {
        Self {
            digest: Digest::exact(horizon.0),
            text: Vec::new(),
            opaque: None,
            is_canonical: true,
            is_torn: false,
        }
    }

    /// Returns a value whose `DUMP` payload cannot be parsed.
    fn unreadable(payload: &[u8], horizon: UnixMillis) -> Self {
        Self {
            opaque: Some(hash(payload)),
            is_canonical: false,
            ..Self::new(horizon)
        }
    }

    fn torn(horizon: UnixMillis) -> Self {
        Self {
            is_torn: true,
            ..Self::new(horizon)
        }
    }

    fn add(&mut self, piece: Piece<'_>) {
        self.digest.add(piece);
        for element in Elements(piece.body).take_while(|_| piece.kind == Kind::Text) {
            let room = HYPERLOGLOG_LEN_MAX + 1 - self.text.len();
            self.text.extend(element.name.iter().take(room));
        }
    }
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
