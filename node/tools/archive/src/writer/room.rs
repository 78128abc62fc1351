//! Refuses data that cannot fit, before it evicts the target's own keys.
//!
//! The memory of a collection depends on the target's encodings and compression, and the copy of a
//! full server needs all of an equal one. An estimate would refuse copies that fit, so only the
//! bytes that every server must store count. `watch` detects the remaining cases.

use std::collections::BTreeMap;

use super::Writer;
use crate::error::{Error, Result};
use crate::piece::{Elements, Kind, Piece};
use crate::target::Target;

/// A lower bound on the memory that keys need.
#[derive(Clone, Debug, Default)]
pub struct Demand {
    bytes: BTreeMap<u32, u64>,
    largest: u64,
}

impl Demand {
    /// Returns the demand of many small keys in one database.
    #[must_use]
    pub fn of(db: u32, bytes: u64) -> Self {
        let bytes = BTreeMap::from([(db, bytes)]);
        Self { bytes, largest: 0 }
    }

    /// Adds a key. `string_len` is the length of its value if that is a string, and otherwise 0.
    pub fn add(&mut self, db: u32, key: &[u8], string_len: usize) {
        let len = (key.len() + string_len) as u64;
        *self.bytes.entry(db).or_default() += len;
        self.largest = self.largest.max(len);
    }

    /// Adds a key with a `DUMP` payload, or one of its pieces.
    pub fn add_payload(&mut self, db: u32, key: &[u8], payload: &[u8]) {
        // The type and the footer take 11 bytes, and the length of a string at most 5.
        match (Piece::parse(payload), payload) {
            (Some(piece), _) if piece.is_last => self.add(db, key, 0),
            (Some(piece), _) if piece.kind == Kind::Text => {
                self.add(db, b"", Elements(piece.body).map(|it| it.name.len()).sum());
            }
            (Some(_), _) => {}
            (None, [0, ..]) => self.add(db, key, payload.len().saturating_sub(16)),
            (None, _) => self.add(db, key, 0),
        }
    }

    /// Returns the demand if each database goes to the one that `target_of` returns, if any.
    #[must_use]
    pub fn mapped(&self, target_of: impl Fn(u32) -> Option<u32>) -> Self {
        let mut bytes = BTreeMap::new();
        for (db, len) in &self.bytes {
            if let Some(db) = target_of(*db) {
                *bytes.entry(db).or_default() += len;
            }
        }
        Self { bytes, ..*self }
    }
}

impl Writer {
    /// Fails with [`Error::Unsuitable`] if even an empty target could not hold `demand`.
    pub async fn check_room(&mut self, demand: &Demand) -> Result<()> {
        self.retry(async |it| it.check_room(demand).await).await
    }
}

impl Target {
    pub(crate) async fn check_room(&mut self, demand: &Demand) -> Result<()> {
        let limits = self.reports().await?.into_iter().map(|it| it.memory_limit);
        let Some(limits) = limits.collect::<Option<Vec<u64>>>() else {
            return Ok(());
        };
        let check = |what: &str, needed: u64, limits: &[u64]| {
            let limit = limits.iter().copied().fold(0, u64::saturating_add);
            // A server's last write may exceed its limit.
            match needed.saturating_sub(demand.largest * limits.len() as u64) > limit {
                true => Err(Error::Unsuitable(format!(
                    "{what} needs more than {needed} bytes, but the target has memory for only \
                     {limit}, so keys would be refused or evicted. Raise its maxmemory or \
                     maxmemory-rss"
                ))),
                false => Ok(()),
            }
        };
        check("The data", demand.bytes.values().sum(), &limits)?;
        let highest = limits.iter().copied().max();
        for (db, needed) in &demand.bytes {
            if self.unsharded.is_some_and(|it| it.contains(*db as usize)) {
                let what = format!("The unsharded database {db}");
                check(&what, *needed, highest.as_slice())?;
            }
        }
        Ok(())
    }
}
