//! The checksum of a slot is the sum over its keys, so their order does not matter.

use std::collections::BTreeMap;

use shoal_keyspace::Extensions;
use shoal_slots::{Slot, UnixMillis};

use super::{Checksum, KeyHasher, hash};
use crate::error::Result;
use crate::io::Io;
use crate::piece::Piece;
use crate::restore::{Spool, Spooled};
use crate::writer::Entry;

#[derive(Default)]
pub(crate) struct SlotSums(BTreeMap<Slot, u64>);

impl SlotSums {
    /// Adds up evaluated `keys`. `place` returns the slot and the horizon of each key that counts.
    pub(crate) async fn of_spool(
        io: &Io,
        extensions: &Extensions,
        keys: &mut Spool,
        place: impl Fn(&Entry) -> Option<(Slot, UnixMillis)>,
    ) -> Result<Self> {
        let mut hasher = KeyHasher::new(extensions)?;
        let mut sums = Self::default();
        for chunk in 0..keys.chunks() {
            io.progress("Comparing", chunk as u64, keys.chunks() as u64);
            for entry in Spooled::parse(&keys.read(chunk).await?.into())? {
                let Some((slot, horizon)) = place(&entry) else {
                    continue;
                };
                hasher.add(&entry.payload, horizon)?;
                if Piece::ends_key(&entry.payload)
                    && let Some(checksum) = hasher.finish(entry.expires, horizon)?
                {
                    sums.add(slot, entry.database, &entry.key, checksum);
                }
            }
        }
        Ok(sums)
    }

    pub(crate) fn add(&mut self, slot: Slot, db: u32, key: &[u8], checksum: Checksum) {
        let sum = self.0.entry(slot).or_default();
        *sum = sum.wrapping_add(hash((db, key, checksum.expiry, checksum.content)));
    }

    pub(crate) fn of(&self, slot: Slot) -> u64 {
        self.0.get(&slot).copied().unwrap_or(0)
    }
}
